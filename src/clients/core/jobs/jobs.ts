/** The topic methods that report, list, cancel and retry the jobs of a worker group. */
import {
  abortError,
  cancellableStateOf,
  checkConsumerName,
  checkSignal,
  deadTopicOf,
  describeValue,
  hasCode,
  invalid,
  limits,
  onAbort,
  ProglogError,
  readable,
} from "#base";
import type {
  ClosableStream,
  JobPage,
  JobPosition as Reference,
  JobReport,
  ListedJob,
  TopicPartition,
} from "#base";
import type { AdminPorts } from "../admin/admin.ts";
import { checkOptions } from "../admin/options.ts";
import type { SignalOptions } from "../admin/options.ts";
import { streamOf } from "../reads.ts";
import type {
  CancelJobsOptions,
  Job,
  JobCounts,
  JobInfo,
  JobRecord,
  JobReference,
  JobsOptions,
  JobStatus,
  ListedState,
  WaitForJobOptions,
} from "./job-types.ts";
import { JobWaits } from "./job-waits.ts";
import type { Poll } from "./job-waits.ts";
import { MissingGroups } from "./missing-groups.ts";
import { describeJob, referenceOf, withFallback } from "./references.ts";

const LISTED_STATES: readonly ListedState[] = ["waiting", "active", "retrying", "dead"];

type Content = Pick<ListedJob, "key" | "value" | "headers" | "timestampMs">;

/** Reads the record at an offset, or the next one. It must wait for a server that lags. */
export type ReadJob = (
  from: TopicPartition,
  offset: number,
  signal: AbortSignal,
) => Promise<Content & { readonly offset: number }>;

/** `partition` is the topic handle's partition. It is the default for a position that names no partition. */
interface JobTopic {
  readonly topic: string;
  readonly partition?: number | undefined;
}

/** One instance serves all topics of a client. */
export class JobCalls {
  readonly #ports: AdminPorts;
  readonly #read: ReadJob;
  readonly #missing: MissingGroups;
  readonly #waits = new Map<string, JobWaits>();

  constructor(ports: AdminPorts, read: ReadJob) {
    this.#ports = ports;
    this.#read = read;
    this.#missing = new MissingGroups(ports.warnings);
  }

  async state(
    of: JobTopic,
    group: string,
    given: JobReference,
    options: SignalOptions,
  ): Promise<JobInfo> {
    checkOptions("jobState()", options, { signal: true });
    checkConsumerName(group);
    const reference = referenceOf(given, of.partition);
    if (reference === undefined) return { state: "unknown" };
    const report = await withFallback([reference], ([job]) => {
      const request = { log: of.topic, group, ...job };
      return this.#missing.watch(request, this.#ports.call("GetJobState", request, options.signal));
    });
    return statusOf(report);
  }

  async change(
    method: "CancelJob" | "RetryJob",
    of: JobTopic,
    group: string,
    given: JobReference,
    options: SignalOptions,
  ): Promise<boolean> {
    checkOptions(method === "CancelJob" ? "cancelJob()" : "retryJob()", options, { signal: true });
    checkConsumerName(group);
    const job = referenceOf(given, of.partition);
    if (job === undefined) {
      // A bare false would suggest that the job has already run.
      this.#ports.warnings.once(
        "a delayed or deduplicated job from below feature level 8 cannot be cancelled or retried by its result: while it is delayed, use cancel(result.id)",
      );
      return false;
    }
    return (await this.#ports.call(method, { log: of.topic, group, ...job }, options.signal))
      .changed;
  }

  async cancelAll(log: string, group: string, options: CancelJobsOptions): Promise<number> {
    checkOptions("cancelJobs()", options, { state: true, signal: true });
    checkConsumerName(group);
    const request = { log, group, state: cancellableStateOf(options.state) };
    return (await this.#ports.call("CancelJobs", request, options.signal)).cancelled;
  }

  async counts(log: string, group: string, options: SignalOptions): Promise<JobCounts> {
    checkOptions("jobCounts()", options, { signal: true });
    checkConsumerName(group);
    const request = { log, group };
    const { waiting, delayed, active, retrying, dead } = await this.#missing.watch(
      request,
      this.#ports.call("GetJobCounts", request, options.signal),
    );
    return { waiting, delayed, active, retrying, dead };
  }

  list<State extends ListedState>(
    log: string,
    group: string,
    options: JobsOptions<State>,
  ): ClosableStream<Job<State>> {
    const jobs = streamOf({ ...options }, (signal) => this.#listed(log, group, options, signal));
    return jobs as ClosableStream<Job<State>>;
  }

  async *#listed(
    log: string,
    group: string,
    options: JobsOptions,
    signal: AbortSignal,
  ): AsyncGenerator<JobStatus & { readonly record: JobRecord }, void, undefined> {
    checkOptions("jobs()", options, { state: true, search: true, signal: true });
    checkConsumerName(group);
    const { state, search } = options;
    if (!LISTED_STATES.includes(state)) {
      throw invalid(
        `state must be one of ${LISTED_STATES.join(", ")}, not ${describeValue(state)}`,
      );
    }
    if (search !== undefined && typeof search !== "string") {
      throw invalid(`search must be a string, not ${describeValue(search)}`);
    }
    let after: string | undefined;
    while (after !== "") {
      const request = { log, group, state, search, after };
      const page: JobPage = await this.#missing.watch(
        request,
        this.#ports.call("ListJobs", request, signal),
      );
      for (const job of page.jobs) {
        if (signal.aborted) throw abortError(signal);
        const { key, value, headers, timestampMs } =
          job.omitted === true ? await this.#contentOf(log, group, job, signal) : job;
        const record = {
          key,
          value,
          headers,
          ...(timestampMs !== 0 && { timestampMs }),
          ...namesOf(job.status),
        };
        yield { ...statusOf(job.status), record: readable(record) };
      }
      after = page.next;
    }
  }

  /** Reads a record that was too large for a page. If it has been deleted, the job is listed without its content. */
  async #contentOf(
    log: string,
    group: string,
    job: ListedJob,
    signal: AbortSignal,
  ): Promise<Content> {
    const { partition, letterOffset, noPosition } = job.status;
    if (noPosition === true) return job;
    const offset = letterOffset ?? job.status.offset;
    const from =
      letterOffset === undefined
        ? { topic: log, partition }
        : { topic: deadTopicOf({ topic: log, name: group }), partition: 0 };
    try {
      const record = await this.#read(from, offset, signal);
      return record.offset === offset ? record : job;
    } catch (error) {
      if (hasCode(error, "OFFSET_OUT_OF_RANGE")) return job;
      throw error;
    }
  }

  wait(
    of: JobTopic,
    group: string,
    given: JobReference,
    options: WaitForJobOptions,
  ): Promise<JobInfo> {
    return new Promise((resolve, reject) => {
      checkOptions("waitForJob()", options, { timeoutMs: true, signal: true });
      checkConsumerName(group);
      const position = referenceOf(given, of.partition);
      const { timeoutMs = Infinity, signal } = options;
      if (typeof timeoutMs !== "number" || !(timeoutMs >= 0)) {
        throw invalid(
          `timeoutMs must be a non-negative number of milliseconds, not ${describeValue(timeoutMs)}`,
        );
      }
      checkSignal(signal);
      if (signal?.aborted === true) throw abortError(signal);
      if (position === undefined) {
        resolve({ state: "unknown" });
        return;
      }
      const waits = this.#waitsFor(of.topic, group, position);
      const end = (outcome: JobReport | ProglogError): void => {
        waits.remove(wait);
        clearTimeout(timer);
        release();
        if (outcome instanceof ProglogError) reject(outcome);
        else resolve(statusOf(outcome));
      };
      const timeOut = (): void => {
        const message = `no outcome for ${describeJob(position)} of "${of.topic}" arrived within ${timeoutMs} ms: check that the server is reachable and that the group "${group}" has a worker, or increase the timeout`;
        end(new ProglogError("DEADLINE_EXCEEDED", message));
      };
      const wait = { position, timeoutMs, end };
      const timer = timeoutMs > limits.timerMsMax ? undefined : setTimeout(timeOut, timeoutMs);
      const release = onAbort(signal, end);
      waits.add(wait);
    });
  }

  /**
   * Returns the `JobWaits` for a group and partition. Partitions do not share long polls, because one invalid partition
   * number would then fail the `waitForJob` calls for the valid partitions too. The same goes for jobs without an
   * offset, which older servers reject.
   */
  #waitsFor(log: string, group: string, { partition, offset }: Reference): JobWaits {
    const key = `${log} ${group} ${partition} ${offset === undefined}`;
    const poll: Poll = (positions, waitMs, signal) =>
      withFallback(positions, async (jobs) => {
        const request = { log, group, jobs, waitMs };
        return (
          await this.#missing.watch(request, this.#ports.call("WaitForJobs", request, signal))
        ).jobs;
      });
    const waits = this.#waits.get(key) ?? new JobWaits(poll, () => this.#waits.delete(key));
    this.#waits.set(key, waits);
    return waits;
  }
}

function namesOf({
  jobId,
  partition,
  offset,
  noPosition,
}: JobReport): Pick<JobStatus, "jobId" | "partition" | "offset"> {
  return {
    ...(jobId !== undefined && { jobId }),
    ...(noPosition !== true && { partition, offset }),
  };
}

function statusOf(report: JobReport): JobInfo {
  const { state, attempts, error, nextAttemptAtMs, letterOffset, progress, receipt } = report;
  const status: JobStatus = {
    state,
    ...namesOf(report),
    ...(report.noPosition === true && receipt !== undefined && { receipt }),
    ...(attempts !== undefined && { attempts }),
    ...(error !== undefined && { error }),
    ...(nextAttemptAtMs !== undefined && { nextAttemptAt: new Date(nextAttemptAtMs) }),
    ...(letterOffset !== undefined && { letterOffset }),
    ...(progress !== undefined && { progress: parseProgress(progress) }),
  };
  return status as JobInfo;
}

/** A worker with another client can report text that is not JSON, which must not hide the job's state. */
function parseProgress(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
