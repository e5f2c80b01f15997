/** The methods for jobs and delayed records, which all topic classes of both clients inherit. */
import { closable, withFields } from "#base";
import type { ClosableStream } from "#base";
import type { AdminPorts } from "../admin/admin.ts";
import type { SignalOptions } from "../admin/options.ts";
import type { ChangeQueue, JobTarget } from "../change-queue.ts";
import { PendingCalls } from "../pending.ts";
import type { PendingRecord, RescheduleOptions } from "../pending.ts";
import type { PriorityTopics } from "../priorities.ts";
import type {
  CancelJobsOptions,
  Job,
  JobCounts,
  JobInfo,
  JobRecord,
  JobReference,
  JobsOptions,
  ListedState,
  WaitForJobOptions,
} from "./job-types.ts";
import type { JobCalls } from "./jobs.ts";
import type { JobArgument, JobLookup } from "./lookup-types.ts";

/** What the job methods need from their client. All its topics share one instance. */
export interface JobPorts {
  readonly admin: AdminPorts;
  readonly jobs: JobCalls;
  readonly changes: ChangeQueue;
  readonly priorities: PriorityTopics;
}

interface JobHandle extends JobTarget {
  readonly ports: JobPorts;
}

/** Replaces the bytes of a record with its decoded value. */
type Decode = (record: Pick<JobRecord, "value">) => Promise<unknown>;

/** The methods for jobs and delayed records. In a typed topic, the records that they return have decoded values. */
export class TopicJobs<Pending = PendingRecord, Stored = JobRecord> {
  readonly #of: JobHandle;
  readonly #decode: Decode | undefined;

  /** @private A typed topic passes the topic that it wraps. */
  constructor(of: JobHandle | TopicJobs, decode?: Decode) {
    this.#of = #of in of ? of.#of : of;
    this.#decode = decode;
  }

  /**
   * Cancels the delayed record or schedule with this id, if any. Afterwards, the record is either already
   * in the topic or never will be.
   *
   * @throws `UNKNOWN_LOG` if the topic does not exist.
   * @example
   * ```ts
   * await client.topic("mails").cancel("remind-ada");
   * ```
   */
  async cancel(id: string, options: SignalOptions = {}): Promise<void> {
    const { ports } = this.#of;
    ports.admin.warnings.ofOptions("cancel()", options, { signal: true });
    const { signal } = options;
    await ports.priorities.inOrder(this.#of.topic, signal, () =>
      ports.changes.submit(this.#of, [{ id, cancel: true }], signal),
    );
  }

  /** Returns the delayed record or schedule with this id, if any. Requires the `consume` permission. */
  async pending(id: string, options: SignalOptions = {}): Promise<Pending | undefined> {
    const record = await this.#pending.get(id, options);
    return record && this.#decoded<Pending>(record);
  }

  /**
   * Changes when a delayed record is due. `delayMs: 0` makes it due now. Resolves to true if the record
   * was still pending.
   *
   * @throws `UNKNOWN_LOG` if the topic does not exist.
   * @example
   * ```ts
   * const wasPending = await client.topic("mails").reschedule("remind-ada", { delayMs: 0 });
   * ```
   */
  reschedule(id: string, options: RescheduleOptions): Promise<boolean> {
    return this.#pending.reschedule(id, options);
  }

  /** Like `cancel`, but resolves with whether the record was pending. With very many pending records, it is slower. */
  tryCancel(id: string, options: SignalOptions = {}): Promise<boolean> {
    return this.#pending.tryCancel(id, options);
  }

  /**
   * Returns the state of a job in a worker group. `job` is a {@link JobReference}, such as a result of `produce()` or
   * `{ jobId }`. An argument of that type always gives a {@link JobInfo}. Do not pass the type parameters.
   */
  jobState<Given, Declared, In extends string = "call", Out extends string = In>(
    group: string,
    job: JobArgument<Given, In>,
    options?: SignalOptions,
  ): Promise<JobLookup<Given, Declared, Out>>;
  jobState(group: string, job: JobReference, options: SignalOptions = {}): Promise<JobInfo> {
    return this.#jobs.state(this.#of, group, job, options);
  }

  /** Like `jobState`, but waits until the job is `finished`, `dead`, `cancelled` or `unknown`. */
  waitForJob<Given, Declared, In extends string = "call", Out extends string = In>(
    group: string,
    job: JobArgument<Given, In>,
    options?: WaitForJobOptions,
  ): Promise<JobLookup<Given, Declared, Out>>;
  waitForJob(group: string, job: JobReference, options: WaitForJobOptions = {}): Promise<JobInfo> {
    return this.#jobs.wait(this.#of, group, job, options);
  }

  /**
   * Stops a delayed, waiting or retrying job, and resolves with whether it did. An active job is not cancelled. A
   * delayed one is cancelled for all groups.
   *
   * @throws `UNKNOWN_GROUP` if the group does not exist, unless the job is delayed.
   */
  cancelJob(group: string, job: JobReference, options: SignalOptions = {}): Promise<boolean> {
    return this.#jobs.change("CancelJob", this.#of, group, job, options);
  }

  /**
   * Stops all of the group's jobs in one state, in all partitions, and resolves with their number. Running jobs,
   * schedules and later appends are left alone. Dead jobs are discarded, and delayed ones are cancelled for all groups.
   * A call that fails midway has stopped some jobs, and is not retried automatically.
   *
   * @throws `UNKNOWN_GROUP` if the group does not exist.
   * @example
   * ```ts
   * const stopped = await client.topic("mails").cancelJobs("senders", { state: "waiting" });
   * ```
   */
  cancelJobs(group: string, options: CancelJobsOptions): Promise<number> {
    return this.#jobs.cancelAll(this.#of.topic, group, options);
  }

  /**
   * Counts the group's jobs by state, in all partitions, without reading the backlog.
   *
   * @example
   * ```ts
   * const { waiting, dead } = await client.topic("mails").jobCounts("senders");
   * ```
   */
  jobCounts(group: string, options: SignalOptions = {}): Promise<JobCounts> {
    return this.#jobs.counts(this.#of.topic, group, options);
  }

  /** Redrives a dead job, or runs a retrying one now. Resolves with whether it did. */
  retryJob(group: string, job: JobReference, options: SignalOptions = {}): Promise<boolean> {
    return this.#jobs.change("RetryJob", this.#of, group, job, options);
  }

  /**
   * Lists the group's jobs in one state, from all partitions. It reads in pages, so a job whose state changes meanwhile
   * can be missed or repeated. In a typed topic, an invalid record is returned, not thrown.
   */
  jobs<State extends ListedState>(
    group: string,
    options: JobsOptions<State>,
  ): ClosableStream<Job<State, Stored>> {
    const jobs = this.#jobs.list(this.#of.topic, group, options);
    const decoded =
      this.#decode === undefined ? jobs : closable(this.#allDecoded(jobs), () => void jobs.close());
    return decoded as ClosableStream<Job<State, Stored>>;
  }

  async *#allDecoded(
    jobs: AsyncIterable<{ readonly record: JobRecord }>,
  ): AsyncGenerator<unknown, void, undefined> {
    for await (const job of jobs) {
      yield withFields(job, { record: await this.#decoded(job.record) });
    }
  }

  async #decoded<Decoded>(record: Pick<JobRecord, "value">): Promise<Decoded> {
    return (this.#decode === undefined ? record : await this.#decode(record)) as Decoded;
  }

  get #jobs(): JobCalls {
    return this.#of.ports.jobs;
  }

  get #pending(): PendingCalls {
    const { ports, topic, create } = this.#of;
    return new PendingCalls(ports.admin, topic, create);
  }
}
