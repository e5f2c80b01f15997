import { rm } from "node:fs/promises";
import { join } from "node:path";
import { openLog } from "../../../src/clients/embedded/open-log.ts";
import type { EmbeddedLog } from "../../../src/clients/embedded/open-log.ts";
import { paced } from "../../support/pace.ts";
import { rated, ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, percentile } from "../../support/statistics.ts";
import { Checker, valueOf } from "../../support/values.ts";

const GB = 1e9;
const RECORD = { value: Buffer.alloc(1_000, "x") };
const KEPT = "kept";
const KEPT_RECORDS = 100;
const EXPIRED = "expired";
/** Records that are appended at the same time while the log is filled. */
const LANES = 256;
const APPENDS_PER_SECOND = 200;
/** Below this size, only the active segment of a log has expired records. */
const ROUND_END_BYTES = 0.15 * GB;

/**
 * A topic that is kept forever, with expired records behind its first one: what appends wait while
 * their space is given back, how much that is, and what it does to reads of the topic.
 */
async function run(context: RowContext): Promise<RowResult[]> {
  const size = context.full ? 10 : 1;
  const seconds = context.quick ? 2 : 5;
  const directory = join(context.directory, "log");
  const filledBytes = await fill(directory, size * GB);
  const readBeforeMs = await readKept(directory);
  const waits = await inPairs(
    pairsOf(context),
    () => appendsP99(join(context.directory, "round"), true, seconds),
    () => appendsP99(join(context.directory, "round"), false, seconds),
  );
  await using log = await openLog(directory, { reclaimBytesPerSecond: 0 });
  await log.engine.reclaim();
  const percent = 100 * (1 - log.engine.sizeBytes / filledBytes);
  await log.close();
  const readAfterMs = await readKept(directory);
  const place = `${size} GB of expired records of 1,000 B`;
  const read = { value: readAfterMs, limit: readBeforeMs, ratio: readAfterMs / readBeforeMs };
  return [
    ratedAgainst(
      {
        row: `${APPENDS_PER_SECOND} appends/s while segments are rewritten, p99`,
        unit: "ms",
        note: `in an embedded log with 1 GB of expired records of 1,000 B, until it is rewritten, for at most ${seconds} s; the limit is the same log at rest`,
      },
      waits,
      { is: "<=", bound: 1.5 },
    ),
    rated(
      {
        row: `space reclaimed from ${place}`,
        unit: "%",
        note: `a topic with ${KEPT_RECORDS} records between them is kept forever`,
      },
      percent,
      { is: ">=", bound: 85 },
    ),
    ratedAgainst(
      {
        row: `${KEPT_RECORDS} records of a permanent topic`,
        unit: "ms",
        note: "the median of five reads from the page cache; the limit is the same before the expiry",
      },
      read,
      { is: "<=", bound: 1.1 },
    ),
  ];
}

/** Appends the records of both topics and removes those of one. Returns the size of the log before. */
async function fill(directory: string, bytes: number): Promise<number> {
  await using log = await openLog(directory, { fsync: false, reclaimBytesPerSecond: 0 });
  const kept = log.topic(KEPT);
  const expired = log.topic(EXPIRED);
  const fillTo = async (sizeBytes: number): Promise<void> => {
    while (log.engine.sizeBytes < sizeBytes) await expired.append([RECORD]);
  };
  for (let n = 0; n < KEPT_RECORDS; n++) {
    await kept.append([{ value: valueOf(n) }]);
    const end = ((n + 1) * bytes) / KEPT_RECORDS;
    await Promise.all(Array.from({ length: LANES }, () => fillTo(end)));
  }
  const { sizeBytes } = log.engine;
  await expired.truncateFront(expired.nextOffset);
  return sizeBytes;
}

/** The 99th percentile of the time that an append takes. Rewriting is fast, so each round fills its own log. */
async function appendsP99(
  directory: string,
  isRewriting: boolean,
  seconds: number,
): Promise<number> {
  await rm(directory, { recursive: true, force: true });
  await fill(directory, GB);
  await using log = await openLog(directory, isRewriting ? {} : { reclaimBytesPerSecond: 0 });
  if (isRewriting) await untilRewriting(log);
  const topic = log.topic(EXPIRED);
  const ms: number[] = [];
  const appended: Promise<void>[] = [];
  const rewritten = new AbortController();
  const append = (): void => {
    if (isRewriting && log.engine.sizeBytes < ROUND_END_BYTES) rewritten.abort();
    const startMs = performance.now();
    appended.push(topic.append([RECORD]).then(() => void ms.push(performance.now() - startMs)));
  };
  await paced(APPENDS_PER_SECOND, seconds, append, rewritten.signal);
  await Promise.all(appended);
  return percentile(ms, 0.99);
}

/** Resolves when the first segment has been rewritten, and others follow. */
async function untilRewriting({ engine }: EmbeddedLog): Promise<void> {
  const { reclaimedBytes } = engine.reclaimStatus;
  while (engine.reclaimStatus.reclaimedBytes === reclaimedBytes) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/** The median time of five reads of the whole topic. */
async function readKept(directory: string): Promise<number> {
  await using log = await openLog(directory, { reclaimBytesPerSecond: 0 });
  const times: number[] = [];
  for (let round = 0; round < 5; round++) {
    const startMs = performance.now();
    const checker = new Checker("kept topic");
    for await (const { value, offset } of log.topic(KEPT).records()) checker.take(value, offset);
    checker.end(KEPT_RECORDS);
    times.push(performance.now() - startMs);
  }
  return percentile(times, 0.5);
}

export const row: Row = { run };
