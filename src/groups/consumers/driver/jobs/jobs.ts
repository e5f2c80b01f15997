import {
  abortError,
  decodeReceipt,
  limitError,
  onAbort,
  ProglogError,
  Quota,
  rejected,
  reported,
} from "#base";
import type { JobPosition, JobReport } from "#base";
import { findPartition } from "#server/service";
import type { ConsumerKey } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import * as limits from "../limits.ts";
import { JobView } from "./job-lookup.ts";
import type { Finding, Job, JobCaller, Read } from "./job-lookup.ts";
import { LetterIndexes } from "./letter-index.ts";

type WhenCommitted = <T>(read: () => T) => Promise<T>;

/** A `waitFor` call that is blocked until one of its jobs may have ended. */
interface Wait {
  readonly findings: readonly Finding[];
  readonly end: (error?: ProglogError) => void;
}

/** Reports job states, and waits for jobs to finish. Results reflect everything committed before the call. */
export class Jobs {
  readonly #groups: ActiveGroups;
  readonly #whenCommitted: WhenCommitted;
  readonly #indexes = new LetterIndexes();
  readonly #watched = new Quota(limits.watchedJobsMax);
  readonly #waits = new Set<Wait>();
  #cancelCheck: (() => void) | undefined;
  #ended: ProglogError | undefined;

  constructor(groups: ActiveGroups, whenCommitted: WhenCommitted) {
    this.#groups = groups;
    this.#whenCommitted = whenCommitted;
  }

  stateOf(key: ConsumerKey, position: JobPosition, caller: JobCaller): Promise<JobReport> {
    return this.#watching(key, [position], caller, async (jobs) => {
      const [finding] = await this.#find(key, jobs, caller);
      return reportOf(position, finding as Finding);
    });
  }

  /**
   * Waits until at least one of the jobs has ended, and returns the ended jobs. Returns an empty list if no job ends
   * within `waitMs`.
   */
  waitFor(
    key: ConsumerKey,
    positions: readonly JobPosition[],
    waitMs: number,
    caller: JobCaller,
  ): Promise<JobReport[]> {
    const { clock } = this.#groups.deps;
    const untilMs = clock.monotonic() + waitMs;
    return this.#watching(key, positions, caller, async (jobs) => {
      for (;;) {
        const findings = await this.#find(key, jobs, caller);
        const ended = findings.flatMap((finding, at) =>
          finding.mayHaveEnded === undefined ? reportOf(positions[at] as JobPosition, finding) : [],
        );
        const leftMs = untilMs - clock.monotonic();
        if (ended.length > 0 || leftMs <= 0) return ended;
        await this.#changeOf(findings, leftMs, caller.signal);
      }
    });
  }

  /**
   * Called after a commit. Schedules a check of whether any job that a client is waiting for has finished. The more
   * such jobs there are, the longer the check is delayed, so that one check covers more commits.
   */
  committed(): void {
    if (this.#waits.size === 0) return;
    const pauseMs = Math.floor(this.#watched.total / limits.jobChecksPerMs);
    this.#cancelCheck ??= this.#groups.deps.clock.after(pauseMs, () => {
      this.#cancelCheck = undefined;
      for (const { findings, end } of this.#waits) if (findings.some(mayHaveEnded)) end();
    });
  }

  close(error: ProglogError): void {
    this.#ended = error;
    this.#cancelCheck?.();
    for (const { end } of this.#waits) end(error);
  }

  async #watching<T>(
    key: ConsumerKey,
    positions: readonly JobPosition[],
    { subject, signal }: JobCaller,
    use: (jobs: readonly (Job | "lost")[]) => Promise<T>,
  ): Promise<T> {
    const { topics, observer, isKafkaGroup } = this.#groups.deps;
    if (!this.#watched.admits(subject, positions.length)) {
      throw reported(observer, tooManyJobs(), subject);
    }
    this.#watched.add(subject, positions.length);
    try {
      await topics.readBarrier(signal);
      const jobs = positions.map((position) => this.#jobAt(key.topic, position));
      if (
        this.#groups.find(key.group, key.topic) === undefined &&
        (await isKafkaGroup(key.group))
      ) {
        throw rejected(
          `"${key.group}" is a Kafka group, which stores only offsets: run proglog group describe to see them`,
        );
      }
      return await use(jobs);
    } finally {
      this.#watched.add(subject, -positions.length);
    }
  }

  #jobAt(topic: string, { partition, offset, receipt = "" }: JobPosition): Job | "lost" {
    const { topics } = this.#groups.deps;
    const hasReceipt = receipt !== "";
    // Check this first, because the job's topic or partition may have been lost with it.
    if (hasReceipt) {
      const entry = decodeReceipt(receipt);
      // A topic's id is the index of the entry that created it.
      const isRecreated = (topics.named(topic)?.id ?? 0) > entry.index;
      if (isRecreated || !topics.hasEntry(entry)) return "lost";
    }
    if (partition === undefined && (topics.named(topic)?.partitionCount ?? 1) > 1) {
      throw rejected(`the topic "${topic}" has several partitions: specify the job's partition`);
    }
    return { log: findPartition(topics, { topic, partition: partition ?? 0 }), offset, hasReceipt };
  }

  async #find(
    key: ConsumerKey,
    jobs: readonly (Job | "lost")[],
    caller: JobCaller,
  ): Promise<Finding[]> {
    let found: (Finding | Read)[] = [];
    for (let pass = 0; pass < limits.jobLookupPassesMax; pass++) {
      found = await this.#whenCommitted(() => {
        const view = new JobView(this.#groups, this.#indexes, key, caller);
        return jobs.map((job, at) => (typeof found[at] === "object" ? found[at] : view.look(job)));
      });
      if (found.every((each) => typeof each === "object")) return found;
      for (const each of found) if (typeof each === "function") await each();
    }
    throw new ProglogError("UNAVAILABLE", "the state of the job keeps changing: try again");
  }

  #changeOf(
    findings: readonly Finding[],
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#ended !== undefined) throw this.#ended;
      if (signal?.aborted === true) throw abortError(signal);
      const end = (error?: ProglogError): void => {
        this.#waits.delete(wait);
        cancelTimer();
        release();
        if (error === undefined) resolve();
        else reject(error);
      };
      const wait = { findings, end };
      const cancelTimer = this.#groups.deps.clock.after(Math.ceil(waitMs), () => end());
      const release = onAbort(signal, end);
      this.#waits.add(wait);
      // A job may have ended while the lookup was reading records. This wait was not registered at that time, so
      // schedule the check that it missed.
      if (findings.some(mayHaveEnded)) this.committed();
    });
  }
}

function mayHaveEnded(finding: Finding): boolean {
  return finding.mayHaveEnded?.() === true;
}

function reportOf(
  { partition = 0, offset, receipt = "" }: JobPosition,
  finding: Finding,
): JobReport {
  const { state, attempts = 0, error = "", nextAttemptAtMs = 0 } = finding;
  return {
    state,
    partition,
    offset,
    ...(receipt !== "" && { receipt }),
    ...(attempts > 0 && { attempts }),
    ...(error !== "" && { error }),
    ...(nextAttemptAtMs > 0 && { nextAttemptAtMs }),
  };
}

function tooManyJobs(): ProglogError {
  return limitError(
    "job_waits",
    `this client is waiting for too many jobs (all clients share a limit of ${limits.watchedJobsMax}): wait for fewer jobs at a time`,
  );
}
