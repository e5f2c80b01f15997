import { join } from "node:path";
import { limits } from "../../../src/base/index.ts";
import { Child } from "../../processes/child.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs } from "../../support/statistics.ts";

const GB = 1e9;
const TOPICS = 10_000;
/** What an opening after a kill scans. Small batches are the worst case. */
const LAST_SEGMENT = { bytes: 0.95 * limits.segmentBytesMax, batchRecords: 10 };

interface Subject {
  readonly directory: string;
  /** 0: all records are in `default`. */
  readonly topics: number;
}

/** The time to open a log with many topics, compared to one of the same size without topics. */
async function run(context: RowContext): Promise<RowResult[]> {
  const size = context.full ? 10 : 1;
  const many = { directory: join(context.directory, "many"), topics: TOPICS };
  const none = { directory: join(context.directory, "none"), topics: 0 };
  const compare = async (end: string, open: (subject: Subject) => Promise<number>) =>
    ratedAgainst(
      {
        row: `open ${size} GB with ${TOPICS} topics after ${end}`,
        unit: "ms",
        note: "in fresh processes, files in the page cache; the limit is a log without topics",
      },
      await inPairs(
        pairsOf(context),
        () => open(many),
        () => open(none),
      ),
      { is: "<=", bound: 1.5 },
    );
  for (const { directory, topics } of [many, none]) {
    await using child = await Child.start("log-process", [directory]);
    await child.call("open", { fsync: true });
    await child.call("fill", { bytes: size * GB, batchRecords: 500, topics });
  }
  const clean = await compare("a clean stop", openAndClose);
  for (const subject of [many, none]) await openAndKill(subject, LAST_SEGMENT);
  return [clean, await compare("kill -9", openAndKill)];
}

/** Returns the milliseconds of the opening. */
async function openAndClose({ directory }: Subject): Promise<number> {
  await using child = await Child.start("log-process", [directory]);
  return ((await child.call("open", { fsync: true })) as { ms: number }).ms;
}

/** Returns the milliseconds of the opening. */
async function openAndKill(
  { directory, topics }: Subject,
  appended = { bytes: 1, batchRecords: 10 },
): Promise<number> {
  const child = await Child.start("log-process", [directory]);
  const { ms } = (await child.call("open", { fsync: true })) as { ms: number };
  await child.call("fill", { ...appended, topics });
  await child.kill();
  return ms;
}

export const row: Row = { run };
