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
   * @defaultValue `<name>-workers`, with hyphens for any dots. A name of over 92 characters is shortened, and gets a hash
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
   * Stores how each job ends, with its handler's return value. The setting stays with the queue, and applies to all its
   * workers. Turning it on needs the permission `consume`, so pass it in the processes of the workers too.
   * @defaultValue the queue's setting, which is off at first
   */
  readonly outcomes?: boolean | undefined;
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
   * Cancels the unfinished job with this `id`, and adds this one instead. If that job is running, it continues, and this
   * one runs after it.
   * @defaultValue `false`
   */
  readonly replace?: boolean | undefined;
  /**
   * Up to 256 bytes, such as a customer's id. Within a priority, tenants take turns. The jobs without one count as one
   * tenant.
   */
  readonly tenant?: string | undefined;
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
 * The result of `add`. Passed to a call, it means exactly that job, even after its id is reused. It can be copied, or
 * stored as JSON. For a duplicate, it means the job that had the id.
 */
export interface AddedJob {
  readonly id: string;
  /** True if nothing was added, because an unfinished job has this id. */
  readonly duplicate: boolean;
  /** Identifies the job. It is an ordinary field, but `console.log` omits it. */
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
export interface QueueJob<Data, Result = unknown> {
  /** A job that was not added with `add`, such as one from a schedule, may have an id that begins with `proglog:`. */
  readonly id: string;
  readonly state: QueueJobState;
  /** Absent once the job is deleted, or if the data is not valid JSON or does not match the queue's `schema`. */
  readonly data?: Data;
  readonly priority?: Priority;
  readonly key?: string;
  readonly tenant?: string;
  /** The attempts so far, including a running one. */
  readonly attempts?: number;
  /** For an active job: the last value that its handler passed to `progress()`. */
  readonly progress?: unknown;
  /** For a finished job of a queue that stores outcomes: what its handler has returned, after a round trip through JSON. */
  readonly result?: Result;
  /**
   * The last error, or why the server has cancelled the job. For a dead job, it needs the permission `consume` for the
   * dead-letter queue.
   */
  readonly error?: string;
  /** The message in `error`, without the class, the causes and the stack. */
  readonly errorMessage?: string;
  /** For a delayed or retrying job: when it is due. */
  readonly nextAttemptAt?: Date;
  readonly addedAt?: Date;
  /** For an ended job that has run: when its first attempt began. */
  readonly startedAt?: Date;
  readonly endedAt?: Date;
}

/** The options of `outcomes()`. */
export interface OutcomesOptions extends SignalOptions {
  /**
   * The `cursor` of the last outcome that you have processed.
   * @defaultValue the stream begins with the oldest stored outcome
   */
  readonly after?: string | undefined;
  /**
   * If true, the stream keeps waiting for jobs to end.
   * @defaultValue `false`
   */
  readonly follow?: boolean | undefined;
}

/** An item of `outcomes()`: a job's ending, or a `count` of endings, as after `cancelAll`. */
export interface QueueOutcome<Result = unknown> extends Pick<
  QueueJob<unknown, Result>,
  "key" | "tenant" | "attempts" | "result" | "errorMessage" | "addedAt" | "startedAt"
> {
  /** Pass it as `after` to resume behind this item, even in another process. */
  readonly cursor: string;
  readonly state: "finished" | "dead" | "cancelled";
  readonly endedAt: Date;
  /** Absent if the item has a `count`. */
  readonly id?: string;
  /** The number of jobs, if the item does not name one. It then has none of the other optional fields. */
  readonly count?: number;
}

/** The result of `stats()`. The three totals count since the queue was created, or migrated from release 0.9.0. */
export interface QueueStats {
  readonly paused: boolean;
  /** The number of connected workers. */
  readonly workers: number;
  /** Since when the oldest waiting job has been due. Undefined if no job is waiting. */
  readonly oldestWaitingAt: Date | undefined;
  readonly finished: number;
  /** A job that is retried and dies again counts twice. */
  readonly dead: number;
  readonly cancelled: number;
}

/**
 * An id, which means its newest job, or a job from `add`, `get`, `list`, `wait` or a handler, which means exactly that
 * one.
 */
export type QueueJobReference =
  string | { readonly id: string; readonly reference?: string | null | undefined };

export interface TenantOptions extends SignalOptions {
  /** Limits the call to the jobs of this tenant. */
  readonly tenant?: string | undefined;
}

export interface QueueListOptions extends TenantOptions {
  readonly state: Exclude<QueueJobState, "cancelled" | "unknown">;
}

export interface CancelAllOptions extends SignalOptions {
  readonly state: CancellableState;
  /** Limits the call to the jobs of this tenant. `undefined` is rejected, so that a missing value cannot cancel all jobs. */
  readonly tenant?: string;
}

/** Set either `cron` or `everyMs`. The options `priority`, `key`, `tenant`, `attempts` and `backoff` apply to each job. */
export interface QueueScheduleOptions
  extends
    Pick<AddOptions, "priority" | "key" | "tenant" | "attempts" | "backoff">,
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
  readonly tenant: string | undefined;
  readonly priority: Priority;
  /** The attempt number, starting at 1. It increases after each failure, and after a worker has crashed with the job. */
  readonly attempt: number;
  /** When the job was added, even if it had a delay. */
  readonly addedAt: Date;
  /** For a job that a schedule has added: the schedule's id, and the time for which the job was planned. */
  readonly schedule: { readonly id: string; readonly at: Date } | undefined;
  /** The job's `attempts`, or else the worker's. Crashes do not count towards it, so `attempt` can exceed it. */
  readonly attemptsMax: number;
  /**
   * Aborted when the job is cancelled, with the code `CANCELLED` in its `reason`. It is also aborted when the lease is
   * lost, or the handler or `close` times out. Another worker may then get the job.
   */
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

/** What a handler returns. It has no result if it postpones or rejects its job. */
// oxlint-disable-next-line typescript/no-invalid-void-type -- handlers write `return job.postpone()`
export type HandlerResult<Result> = Result | void | PromiseLike<Result | void>;

/** The job that `onError` gets. */
export interface FailedJob<Data> extends Pick<
  ActiveJob<Data>,
  "id" | "key" | "tenant" | "priority" | "attempt"
> {
  /** Undefined if the data is invalid, or could not be decoded. */
  readonly data: Data | undefined;
}

/** The options of `work()`: those of `consumer()` and `run()`, with these differences. */
export interface WorkOptions<Data, Result = unknown>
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
   * Limits the running jobs and the starts per second of each tenant, across all workers. A tenant at its limit delays
   * no other. Jobs without a tenant are not limited.
   * @defaultValue no limits
   */
  readonly perTenant?:
    | { readonly concurrency?: number | undefined; readonly ratePerSecond?: number | undefined }
    | undefined;
  /**
   * The number of failures after which a job is dead, unless it has its own. A job that keeps crashing its workers
   * dies even with `Infinity`.
   * @defaultValue 10
   */
  readonly attempts?: number | undefined;
  /**
   * The delay after a failure, unless the job has its own `backoff`. A function returns milliseconds, up to 7 days,
   * or -1 to make the job dead. It can be async. If it throws or takes longer than `leaseMs`, `onError` gets an error,
   * and the default delay applies.
   *
   * An attempt also fails if the server rejects the jobs that its handler has added. The function is not called for
   * such a failure, and the default delay applies.
   * @defaultValue 1 s to 5 min
   */
  readonly backoff?:
    Backoff | ((job: ActiveJob<Data>, error: Error) => number | PromiseLike<number>) | undefined;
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
  /**
   * Called with the handler's return value once the job has committed as finished. `close()` waits for it.
   *
   * It is missed if this process stops or loses its connection or lease first. To see every job, use `outcomes()`.
   */
  readonly onFinished?: ((job: ActiveJob<Data>, result: Result) => unknown) | undefined;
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
