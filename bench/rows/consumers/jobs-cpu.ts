import { join } from "node:path";
import { JOBS_RELEASE, unpackRelease } from "../../support/release.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { compareJobCosts } from "./job-costs.ts";

async function run(context: RowContext): Promise<RowResult[]> {
  const agentUrl = unpackRelease(join(context.directory, "release"), JOBS_RELEASE);
  const results: RowResult[] = [];
  for (const calls of ["without ids", "with ids"] as const) {
    const rest = `${calls}, CPU time, against ${JOBS_RELEASE}`;
    const compared = await compareJobCosts(context, {
      ours: { calls },
      theirs: { calls, agentUrl },
      rows: { enqueue: `enqueue ${rest}`, handle: `handle ${rest}` },
      ratioMax: 1.05,
    });
    results.push(...compared);
  }
  return results;
}

export const row: Row = { run };
