/** The topic methods that report the state of a record in a worker group. */
import {
  abortError,
  checkConsumerName,
  checkSignal,
  decodeReceipt,
  describeValue,
  hasCode,
  invalid,
  limits,
  onAbort,
  ProglogError,
} from "#base";
import type { JobPosition, JobReport, JobState } from "#base";
import type { AdminPorts } from "../admin/admin.ts";
import { checkOptions } from "../admin/options.ts";
import type { SignalOptions } from "../admin/options.ts";
import { JobWaits } from "./job-waits.ts";
import type { Poll } from "./job-waits.ts";

/** The state of a record in a worker group. */
export interface JobStatus {
  /**
   * `unknown` if there is no such record, if the group has skipped it, or if the data that would show its outcome has
   * been deleted.
   */
  readonly state: JobState;
  /** The attempts so far, including a running one. Absent for a finished job. */
  readonly attempts?: number;
  /** The last error. To see a dead letter's error, you need the permission `consume` for the dead-letter queue. */
  readonly error?: string;
  /** For a retrying or postponed job: when its next attempt is due. */
  readonly nextAttemptAt?: Date;
}

export interface WaitForJobOptions extends SignalOptions {
  /**
   * After this time, the call rejects with `DEADLINE_EXCEEDED`. The job continues.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number | undefined;
}

/** `partition` is the topic handle's partition. It is the default for a position that names no partition. */
interface JobTopic {
  readonly topic: string;
  readonly partition?: number | undefined;
}

/** Implements `jobState` and `waitForJob`. One instance serves all topics of a client. */
export class JobCalls {
  readonly #ports: AdminPorts;
  readonly #waits = new Map<string, JobWaits>();

  constructor(ports: AdminPorts) {
    this.#ports = ports;
  }

  async state(
    of: JobTopic,
    group: string,
    given: JobPosition,
    options: SignalOptions,
  ): Promise<JobStatus> {
    checkOptions("jobState()", options, { signal: true });
    checkConsumerName(group);
    const report = await withFallback([checkedPosition(given, of)], ([position]) => {
      const request = { log: of.topic, group, ...(position as JobPosition) };
      return this.#ports.call("GetJobState", request, options.signal);
    });
    return statusOf(report);
  }

  wait(
    of: JobTopic,
    group: string,
    given: JobPosition,
    options: WaitForJobOptions,
  ): Promise<JobStatus> {
    return new Promise((resolve, reject) => {
      checkOptions("waitForJob()", options, { timeoutMs: true, signal: true });
      checkConsumerName(group);
      const position = checkedPosition(given, of);
      const { timeoutMs = Infinity, signal } = options;
      if (typeof timeoutMs !== "number" || !(timeoutMs >= 0)) {
        throw invalid(
          `timeoutMs must be a non-negative number of milliseconds, not ${describeValue(timeoutMs)}`,
        );
      }
      checkSignal(signal);
      if (signal?.aborted === true) throw abortError(signal);
      const waits = this.#waitsFor(of.topic, group, position);
      const end = (outcome: JobReport | ProglogError): void => {
        waits.remove(wait);
        clearTimeout(timer);
        release();
        if (outcome instanceof ProglogError) reject(outcome);
        else resolve(statusOf(outcome));
      };
      const timeOut = (): void => {
        const message = `no outcome for offset ${position.offset} of "${of.topic}" arrived within ${timeoutMs} ms: check that the server is reachable and that the group "${group}" has a worker, or increase the timeout`;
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
   * number would then fail the `waitForJob` calls for the valid partitions too.
   */
  #waitsFor(log: string, group: string, { partition }: JobPosition): JobWaits {
    const key = `${log} ${group} ${partition}`;
    const poll: Poll = (positions, waitMs, signal) =>
      withFallback(positions, async (jobs) => {
        const request = { log, group, jobs, waitMs };
        return (await this.#ports.call("WaitForJobs", request, signal)).jobs;
      });
    const waits = this.#waits.get(key) ?? new JobWaits(poll, () => this.#waits.delete(key));
    this.#waits.set(key, waits);
    return waits;
  }
}

/**
 * Repeats a rejected lookup without receipts, because the HTTP API of release 0.7.0 rejects unknown fields. If the
 * request was invalid for another reason, it is rejected again.
 */
async function withFallback<T>(
  positions: readonly JobPosition[],
  lookUp: (positions: readonly JobPosition[]) => Promise<T>,
): Promise<T> {
  try {
    return await lookUp(positions);
  } catch (error) {
    const hasReceipts = positions.some(({ receipt }) => receipt !== undefined);
    if (!hasReceipts || !hasCode(error, "INVALID_ARGUMENT")) throw error;
    return lookUp(positions.map(({ partition, offset }) => ({ partition, offset })));
  }
}

function checkedPosition(given: Partial<JobPosition> | undefined, of: JobTopic): JobPosition {
  const { partition = of.partition, offset } = given ?? {};
  const isWhole = (value: unknown): value is number =>
    Number.isSafeInteger(value) && Number(value) >= 0;
  if (isWhole(offset) && (partition === undefined || isWhole(partition))) {
    // A database returns null for a position that was stored without a receipt.
    const receipt = given?.receipt ?? "";
    if (receipt === "") return { partition, offset };
    // Validate it here, because the server would reject the whole long poll, which other waits share.
    decodeReceipt(receipt);
    return { partition, offset, receipt };
  }
  throw invalid(
    "a job's position must be the result of produce(), or an object with an integer offset and an optional integer partition. Delayed and deduplicated appends do not return a position",
  );
}

function statusOf({ state, attempts, error, nextAttemptAtMs }: JobReport): JobStatus {
  return {
    state,
    ...(attempts !== undefined && { attempts }),
    ...(error !== undefined && { error }),
    ...(nextAttemptAtMs !== undefined && { nextAttemptAt: new Date(nextAttemptAtMs) }),
  };
}
