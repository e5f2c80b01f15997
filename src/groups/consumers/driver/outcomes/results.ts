/** Prepares a worker's results for a group that stores outcomes. */
import type { ProglogError, WorkResult } from "#base";
import { readToken } from "#groups/consumers/core";
import type { Found, Group, Token } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { attempt, type Call } from "../call.ts";
import * as baseLimits from "../../../../base/limits.ts";
import { type Ending, identityOf } from "./outcomes.ts";

export interface PreparedResults {
  readonly results: readonly WorkResult[];
  /** For each `done` result. */
  readonly endings: NonNullable<Call["endings"]>;
}

/** Reads the records of the finished jobs, because a round cannot wait for that. A bad result kills its job. */
export async function prepareResults(
  groups: ActiveGroups,
  group: Group,
  given: readonly WorkResult[],
): Promise<PreparedResults> {
  const results = given.map(checked);
  const endings = new Map<WorkResult, Ending & { readonly token: Token }>();
  const { records } = groups.use(group);
  for (const each of results) {
    const { offset, outcome, result } = each;
    const token = outcome === "done" ? readToken(group, each.lease) : undefined;
    if (token === undefined || offset < token.from || offset >= token.to) continue;

    const found: Found | ProglogError =
      attempt(() => records.of(token.source).recordAt(offset, "front")) ??
      (await records.fetch(token.source, offset).catch(failureOf));
    // The worker repeats the call, and its result is not lost.
    const error = "kind" in found ? (found.kind === "unreadable" ? found.error : undefined) : found;
    if (error?.retryable === true) throw error;
    endings.set(each, {
      job: "record" in found ? identityOf(found.record) : undefined,
      result,
      token,
    });
  }
  return { results, endings };
}

function checked(given: WorkResult): WorkResult {
  const { lease, offset, outcome, result } = given;
  const problem = outcome === "done" && result !== undefined ? problemOf(result) : undefined;
  if (problem === undefined) return given;
  return {
    lease,
    offset,
    outcome: "reject",
    error: `the job's result cannot be stored: ${problem}`,
  };
}

function problemOf(result: string): string | undefined {
  const bytes = Buffer.byteLength(result);
  const bytesMax = baseLimits.delayedRecordBytesMax;
  if (bytes > bytesMax) return `it has ${bytes} bytes, and at most ${bytesMax} are allowed`;
  try {
    JSON.parse(result);
    return undefined;
  } catch {
    return "it is not valid JSON";
  }
}
