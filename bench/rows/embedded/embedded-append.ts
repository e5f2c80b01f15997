import { rm } from "node:fs/promises";
import { join } from "node:path";
import { openLog } from "../../../src/clients/embedded/open-log.ts";
import { syncedWritesPerSecond } from "../../support/raw-writes.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs } from "../../support/statistics.ts";
import { Checker, VALUE_BYTES, VALUE_POOL } from "../../support/values.ts";

const BATCH_RECORDS = 500;
/** One batch is encoded while the previous one is fsynced. Each still has its own fsync. */
const IN_FLIGHT = 2;

/** Created once and used repeatedly: batch n has the values of the records from 500 n on. */
const BATCHES: readonly (readonly { readonly value: Buffer }[])[] = Array.from(
  { length: VALUE_POOL.length / BATCH_RECORDS },
  (_, n) =>
    VALUE_POOL.slice(n * BATCH_RECORDS, (n + 1) * BATCH_RECORDS).map((value) => ({ value })),
);

/** Appends to an embedded log, compared to writing and fsyncing the same bytes directly. */
async function run(context: RowContext): Promise<RowResult[]> {
  const batches = context.quick ? 1_000 : 4_000;
  let groupBytes = 0;
  const ours = async (): Promise<number> => {
    const done = await append(context, batches);
    groupBytes = done.groupBytes;
    return done.recordsPerSecond;
  };
  const raw = async (): Promise<number> => {
    const writes = { bytes: groupBytes, count: batches };
    return BATCH_RECORDS * (await syncedWritesPerSecond(context.directory, writes));
  };
  const measured = await inPairs(pairsOf(context), ours, raw);
  const note =
    `the limit is fs.write + fs.fdatasync of ${groupBytes} bytes, one after the other; ` +
    `${batches} batches a round, ${IN_FLIGHT} appends in flight, one fsync for each`;
  const named = {
    row: `embedded append, ${VALUE_BYTES} B x ${BATCH_RECORDS}, fsync per batch`,
    unit: "records/s",
    note,
  };
  return [ratedAgainst(named, measured, { is: ">=", bound: 0.5 })];
}

interface Appended {
  readonly recordsPerSecond: number;
  /** The size of one batch in the file, including all overhead. */
  readonly groupBytes: number;
}

async function append(context: RowContext, batches: number): Promise<Appended> {
  const directory = join(context.directory, "log");
  const records = batches * BATCH_RECORDS;
  const log = await openLog(directory);
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < batches) {
      const n = next++;
      const from = n * BATCH_RECORDS;
      const { baseOffset } = await log.append(BATCHES[n % BATCHES.length] ?? []);
      if (baseOffset !== from) throw new Error(`got offset ${baseOffset} instead of ${from}`);
    }
  };
  const startMs = performance.now();
  await Promise.all(Array.from({ length: IN_FLIGHT }, lane));
  const seconds = (performance.now() - startMs) / 1000;
  const groupBytes = Math.round(log.storage.entries.sizeBytes / batches);
  await log.close();
  if (context.check) await check(directory, records);
  await rm(directory, { recursive: true });
  return { recordsPerSecond: records / seconds, groupBytes };
}

async function check(directory: string, count: number): Promise<void> {
  const checker = new Checker("embedded append");
  const log = await openLog(directory);
  for await (const { offset, value } of log.records()) checker.take(value, offset);
  await log.close();
  checker.end(count);
}

export const row: Row = { run };
