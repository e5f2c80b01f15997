/** Converts the ways in which programs name a job to the form that servers take. */
import {
  checkChange,
  decodeReceipt,
  describeValue,
  hasCode,
  invalid,
  limits,
  ProglogError,
  rejected,
} from "#base";
import type { JobPosition as Reference } from "#base";
import type { JobReference } from "./job-types.ts";

/** Converts a number to a string, and null to undefined. `checkChange` validates the result. */
export function jobIdOf(given: JobReference["jobId"] | bigint): string | undefined {
  if (typeof given !== "number" && typeof given !== "bigint") return given ?? undefined;
  // Otherwise all jobs whose id failed to parse would be duplicates of "NaN".
  if (Number.isFinite(Number(given))) return String(given);
  throw rejected(`jobId must be a string or a finite number, not ${describeValue(given)}`);
}

/** Returns undefined for the result of a delayed or deduplicated append that the server could not name. */
export function referenceOf(
  given: (JobReference & { readonly cron?: unknown; readonly duplicate?: unknown }) | undefined,
  defaultPartition: number | undefined,
): Reference | undefined {
  // A database returns null for the fields that a stored result did not have.
  const partition = given?.partition ?? defaultPartition;
  const offset = given?.offset ?? undefined;
  const receipt = given?.receipt ?? "";
  if (isWhole(offset) && (partition === undefined || isWhole(partition))) {
    if (receipt === "") return { partition, offset };
    // Validate it here, because the server would reject the whole long poll, which other waits share.
    decodeReceipt(receipt);
    return { partition, offset, receipt };
  }
  if (typeof given?.cron === "string" && given.cron !== "") {
    throw invalid("a schedule is not a job: use pending(id) or cancel(id)");
  }
  if (
    offset === undefined &&
    typeof receipt === "string" &&
    receipt.length <= limits.scheduleTextBytesMax
  ) {
    if (receipt !== "") return { receipt };
    const jobId = jobIdOf(given?.jobId);
    if (jobId !== undefined) {
      checkChange({ jobId, record: { value: null } });
      return { jobId };
    }
    if (typeof given?.duplicate === "boolean") return undefined;
  }
  throw invalid(
    "a job must be the result of produce(), { jobId }, or an object with an integer offset and an optional integer partition",
  );
}

function isWhole(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}

export function describeJob({ offset, jobId }: Reference): string {
  if (offset !== undefined) return `offset ${offset}`;
  return jobId === undefined ? "a delayed job" : `the job ${JSON.stringify(jobId)}`;
}

/**
 * Repeats a rejected lookup without receipts, because the HTTP API of release 0.7.0 rejects unknown fields. If the
 * request was invalid for another reason, it is rejected again. Either all references have an offset, or none has.
 */
export async function withFallback<T>(
  jobs: readonly Reference[],
  lookUp: (jobs: readonly Reference[]) => Promise<T>,
): Promise<T> {
  try {
    return await lookUp(jobs);
  } catch (error) {
    if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
    if (
      jobs.every(({ jobId }) => jobId !== undefined) &&
      /\b(offset|job_id)\b/.test(error.message)
    ) {
      throw jobIdUnsupported(error);
    }
    if (!jobs.some(({ offset, receipt }) => offset !== undefined && receipt !== undefined)) {
      throw error;
    }
    return lookUp(jobs.map(({ partition, offset }) => ({ partition, offset })));
  }
}

export function jobIdUnsupported(cause: ProglogError): ProglogError {
  const message = "jobId requires a proglog version newer than 0.7.0: upgrade all servers first";
  return new ProglogError(cause.code, message, { cause, notAppended: true });
}

/** Replaces the error with which release 0.8.0 rejects a request that it does not understand. */
export function needsUpgrade(feature: string, cause: ProglogError): ProglogError {
  const message = `${feature} requires a proglog version newer than 0.8.0: upgrade all servers first`;
  return new ProglogError(cause.code, message, { cause, notAppended: true });
}
