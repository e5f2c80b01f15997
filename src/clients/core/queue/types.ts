/** The public types of `client.queue()`. */
import type { CancellableState, Priority, RetentionLimit } from "#base";
import type { SignalOptions, TopicRetention } from "../admin/options.ts";
import type {
  ConsumerCloseOptions,
  ConsumerOptions,
  RunOptions,
} from "../worker/consumer-types.ts";

/** The options of `client.queue()`. The call rejects if an existing topic contradicts `retention` or `backlogBytesMax`. */
export interface QueueSettings extends SignalOptions {
  /**
   * The consumer group that the queue's workers share.
   * @defaultValue `<name>-workers`, with hyphens for any dots
   */
  readonly group?: string | undefined;
  /**
   * How long a finished job is kept, counted from when it was added or became due. Unfinished jobs stay until they end,
   * unless you set `keepUnfinished: false`.
   * @defaultValue one week
   */
  readonly retention?: TopicRetention | undefined;
  /**
   * How long a dead job is kept, counted from when it died. This is the retention of the dead-letter queue, so setting
   * it needs the permission `administer` for that topic.
   * @defaultValue until the job is retried or cancelled
   */
  readonly deadRetention?: TopicRetention | undefined;
  /**
   * While the unfinished jobs are larger than this, `add` rejects with `RESOURCE_EXHAUSTED`. A job that was added with a
   * delay counts only once it is due.
   * @defaultValue no limit
   */
  readonly backlogBytesMax?: RetentionLimit | undefined;
  /**
   * If false, this call creates nothing, and a missing topic is an error.
   * @defaultValue `true`
   */
  readonly create?: boolean | undefined;
}

/** Exponential backoff: the delay after a failure doubles from `delayMsMin` to `delayMsMax`, with up to 20% jitter. */
export interface Backoff {
  readonly delayMsMin?: number | undefined;
  readonly delayMsMax?: number | undefined;
}

/** The compiler prints these texts as the expected type, so that its error names the equivalent. */
export interface BullMqAdvice {
  readonly jobId: "not an option: use id";
  readonly delay: "not an option: use delayMs";
  readonly repeat: "not an option: use schedule(id, data, { cron })";
  readonly removeOnComplete: "not an option: use queue(name, { retention })";
  readonly removeOnFail: "not an option: discard dead jobs with cancelAll()";
  readonly name: "not an option: put the name into the data";
  readonly opts: "not an option: put the options beside data";
  readonly pattern: "not an option: use cron";
  readonly every: "not an option: use everyMs";
  readonly tz: "not an option: use timeZone";
  readonly limiter: "not an option: use ratePerSecond";
}

/** Makes BullMQ's options type errors, even in an object that is not a literal. */
export type WithoutBullMq<Name extends keyof BullMqAdvice> = {
  readonly [Each in Name]?: BullMqAdvice[Each];
};

/** The options of one job. */
export interface AddOptions extends WithoutBullMq<
  "jobId" | "delay" | "repeat" | "removeOnComplete" | "removeOnFail"
> {
  /**
   * Up to 256 bytes. While a job with this id is unfinished, another one is not added. Ids that begin with `proglog:`
   * are reserved.
   * @defaultValue a random UUID
   */
  readonly id?: string | undefined;
  /**
   * Workers get the most urgent waiting job first.
   * @defaultValue `"normal"`
   */
  readonly priority?: Priority | undefined;
  /** Jobs with the same key run one at a time, and in order if they have the same priority. */
  readonly key?: string | undefined;
  /** The job waits this long, up to 366 days. A negative delay means now. */
  readonly delayMs?: number | undefined;
  /** The job waits until this time, by the leader's clock. A number is in milliseconds since 1970. */
  readonly at?: Date | number | undefined;
  /**
   * The number of failures after which the job is dead. It can be higher or lower than the worker's. A redriven job
   * gets as many again.
   * @defaultValue the worker's `attempts`
   */
  readonly attempts?: number | undefined;
  /** @defaultValue the worker's `backoff` */
  readonly backoff?: Backoff | undefined;
}

/** An item of `addAll()`. */
export interface NewJob<Data> extends AddOptions, WithoutBullMq<"name" | "opts"> {
  readonly data: Data;
}

/**
 * The result of `add`. Passed to a call, it means exactly that job, even after its id is reused. It can be stored as
 * JSON. For a duplicate, it means the job that had the id.
 */
export interface AddedJob {
  readonly id: string;
  /** True if nothing was added, because an unfinished job has this id. */
  readonly duplicate: boolean;
  /**
   * Never set, because only one group of a topic holds its ids.
   * @deprecated
   */
  readonly heldBy?: string;
  /** Identifies the job. It is included in JSON, but is not enumerable, so copy it explicitly: `{ id, reference }`. */
  readonly reference?: string;
}

/**
 * The last four states are _ended_. `delayed` includes postponed jobs. A job is `unknown` if it was never added, or
 * the server has forgotten it.
 */
export type QueueJobState =
  "waiting" | "delayed" | "active" | "retrying" | "finished" | "dead" | "cancelled" | "unknown";

/**
 * A job at the time of a call. Fields that are not known are absent. Passed to a call, this object means exactly this
 * job, even after its id is reused. A copy means the newest job with the id.
 */
export interface QueueJob<Data> {
  /** A job that was added without an id, such as one from a schedule, gets one that begins with `proglog:`. */
  readonly id: string;
  readonly state: QueueJobState;
  /** Absent once the job is deleted, or if the data is not valid JSON or does not match the queue's `schema`. */
  readonly data?: Data;
  readonly priority?: Priority;
  readonly key?: string;
  /** The attempts so far, including a running one. Absent for a finished job. */
  readonly attempts?: number;
  /** For an active job: the last value that its handler passed to `progress()`. */
  readonly progress?: unknown;
  /**
   * The last error, or why the server has cancelled the job. For a dead job, it needs the permission `consume` for the
   * dead-letter queue.
   */
  readonly error?: string;
  /** For a delayed or retrying job: when it is due. */
  readonly nextAttemptAt?: Date;
  readonly addedAt?: Date;
}

/**
 * An id, which means its newest job, or a job from `add`, `get`, `list`, `wait` or a handler, which means exactly that
 * one.
 */
export type QueueJobReference =
  string | { readonly id: string; readonly reference?: string | null | undefined };

export interface QueueListOptions extends SignalOptions {
  readonly state: Exclude<QueueJobState, "cancelled" | "unknown">;
}

export interface CancelAllOptions extends SignalOptions {
  readonly state: CancellableState;
}

/** Set either `cron` or `everyMs`. The options `priority`, `key`, `tenant`, `attempts` and `backoff` apply to each job. */
export interface QueueScheduleOptions
  extends
    Pick<AddOptions, "priority" | "key" | "attempts" | "backoff">,
    WithoutBullMq<"pattern" | "every" | "tz"> {
  /** A cron expression such as `0 9 * * MON`. With six fields, the first is the second. */
  readonly cron?: string | undefined;
  /** An interval from one second to 366 days. The jobs are due at its multiples since 1970, so the first can come sooner. */
  readonly everyMs?: number | undefined;
  /**
   * The time zone of `cron`, such as `Europe/Berlin`.
   * @defaultValue `"UTC"`
   */
  readonly timeZone?: string | undefined;
  /**
   * By default, the schedule's jobs run one at a time, and none is added while another one is waiting or retrying. With
   * `"skip"`, none is added while the previous one is running either. With `"allow"`, every occurrence adds a job, and
   * they can run together.
   */
  readonly overlap?: "allow" | "skip" | undefined;
  readonly tenant?: string | undefined;
}

/** An item of `schedules()`, with the options that the schedule has. */
export interface QueueSchedule<Data> {
  readonly id: string;
  /** Absent if it is not valid JSON, or does not match the queue's `schema`. */
  readonly data?: Data;
  readonly cron?: string;
  readonly everyMs?: number;
  readonly timeZone?: string;
  readonly overlap?: "allow" | "skip";
  readonly priority?: Priority;
  readonly key?: string;
  readonly tenant?: string;
  readonly attempts?: number;
  readonly backoff?: Backoff;
  /** When the next job is due. */
  readonly nextAt: Date;
  /** Why the last occurrence added no job. */
  readonly problem?: string;
}

/** A queue, as `client.queue()` returns it. A handler's `add` infers the type of its data from this one's. */
export interface TargetQueue {
  readonly group: string;
  readonly add: (data: never) => Promise<AddedJob>;
}

/** The job that a handler gets. `postpone`, `reject` and `add` take effect when the handler returns. */
export interface ActiveJob<Data> {
  readonly id: string;
  readonly data: Data;
  readonly key: string | undefined;
  readonly priority: Priority;
  /** The attempt number, starting at 1. It increases after each failure, and after a worker has crashed with the job. */
  readonly attempt: number;
  /** When the job was added, even if it had a delay. */
  readonly addedAt: Date;
  /** For a job that a schedule has added: the schedule's id, and the time for which the job was planned. */
  readonly schedule: { readonly id: string; readonly at: Date } | undefined;
  /** Aborted when the lease is lost, or the handler or `close` times out. Another worker may then get the job. */
  readonly signal: AbortSignal;
  /**
   * Reports up to 1 KiB of JSON, which `get` returns as `progress` while the job is active. Await the promise before
   * you block the event loop. It throws for a value that is too large, or that JSON cannot represent.
   */
  readonly progress: (value: unknown) => Promise<void>;
  /** Runs the job again after this delay of up to 7 days, without counting an attempt. A negative delay means now. */
  readonly postpone: (delayMs: number) => void;
  /** Makes the job dead, without further attempts. An `Error` also goes to `onError`. */
  readonly reject: (reason?: string | Error) => void;
  /**
   * Adds a job to a queue in the same cluster, in the commit that finishes this one, and therefore exactly once. Nothing
   * is added if the handler throws, postpones or rejects. The new job can have this job's id.
   *
   * @throws `INVALID_ARGUMENT` for invalid data or options.
   */
  readonly add: <Target extends TargetQueue>(
    queue: Target,
    data: Parameters<Target["add"]>[0],
    options?: AddOptions,
  ) => { readonly id: string };
}

/** The job that `onError` gets. */
export interface FailedJob<Data> extends Pick<
  ActiveJob<Data>,
  "id" | "key" | "priority" | "attempt"
> {
  /** Undefined if the data is invalid, or could not be decoded. */
  readonly data: Data | undefined;
}

/** The options of `work()`: those of `consumer()` and `run()`, with these differences. */
export interface WorkOptions<Data>
  extends
    Omit<ConsumerOptions, "backoff" | "onError">,
    Omit<RunOptions, "onError">,
    WithoutBullMq<"limiter" | "removeOnComplete" | "removeOnFail"> {
  /**
   * The maximum number of concurrent handlers, from 0 to 1,000.
   * @defaultValue 10
   */
  readonly concurrency?: number | undefined;
  /**
   * The number of failures after which a job is dead, unless it has its own. A job that keeps crashing its workers
   * dies even with `Infinity`.
   * @defaultValue 10
   */
  readonly attempts?: number | undefined;
  /**
   * The delay after a failure, unless the job has its own `backoff`. A function returns milliseconds, up to 7 days.
   * An attempt also fails if the server rejects the jobs that its handler has added. The function is not called for
   * such a failure, and the default delay applies.
   * @defaultValue 1 s to 5 min
   */
  readonly backoff?: Backoff | ((job: ActiveJob<Data>, error: Error) => number) | undefined;
  /**
   * Receives non-fatal errors, such as those of handlers. `job` is undefined for an error that is not tied to a
   * running job, such as a lost connection.
   * @defaultValue logs a warning
   */
  readonly onError?: ((error: unknown, job?: FailedJob<Data>) => unknown) | undefined;
  /**
   * Called once a job's death has committed, in the worker that ran its last attempt. `close()` waits for it.
   *
   * It runs at most once, so do not rely on it alone: also check `list({ state: "dead" })`. The callback misses a job that
   * dies by crashing its workers, has invalid data, is skipped by an operator, or is redriven within moments. It also
   * misses a death if this process stops or loses its connection first.
   */
  readonly onDead?: ((job: ActiveJob<Data>, error: Error) => unknown) | undefined;
}

/** A running worker, returned by `queue.work()`. */
export interface QueueWorker extends AsyncDisposable {
  /**
   * The maximum number of concurrent handlers. You can assign 0 to 1,000 at any time. Running jobs continue, so 0 pauses
   * this worker once they have ended.
   */
  concurrency: number;
  /**
   * Resolves once the worker is closed. Rejects for a fatal error, such as `PERMISSION_DENIED` or a deleted queue. If
   * nothing handles that rejection, Node ends the process, so that it does not stay up without its worker.
   */
  readonly done: Promise<void>;
  /**
   * Shuts down gracefully: stops taking jobs, waits for running handlers, and commits their results. If you call it from
   * a handler, it returns before the shutdown is complete.
   */
  close(options?: ConsumerCloseOptions): Promise<void>;
}
