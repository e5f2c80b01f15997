import { limits } from "../../../src/base/index.ts";
import { openLog } from "../../../src/clients/embedded/open-log.ts";
import { Child } from "../../processes/child.ts";
import { rated } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";
import { Checker } from "../../support/values.ts";

const MB = 1e6;

/**
 * The number of records per batch, for most of the log and for the segment that is scanned after a
 * kill. Small batches are the worst case.
 */
const BULK_BATCH_RECORDS = 500;
const LAST_BATCH_RECORDS = 10;

/** The largest part of the last segment that may have to be scanned. */
const LAST_SEGMENT_BYTES = 0.95 * limits.segmentBytesMax;

interface Opened {
  readonly ms: number;
  readonly residentMB: number;
}

/** The time to open a long log, after both kinds of end. */
async function run(context: RowContext): Promise<RowResult[]> {
  const [name, bytes] = context.full ? ["10 GB", 10_000 * MB] : ["1 GB", 1_000 * MB];
  const { clean, killed, checked } = await openings(context.directory, bytes, context);
  const how = `median of ${clean.length} openings in fresh processes, files in the page cache${checked}`;
  const memory = `${Math.round(median(clean.map(({ residentMB }) => residentMB)))} MB of memory`;
  const last = `the last segment is ${Math.round(LAST_SEGMENT_BYTES / MB)} MB of batches of ${LAST_BATCH_RECORDS} records`;
  return [
    rated(
      { row: `open ${name} after a clean stop`, unit: "ms", note: `${how}; ${memory}` },
      median(clean.map(({ ms }) => ms)),
      { is: "<", bound: 200 },
    ),
    rated(
      {
        row: `open ${name} after kill -9`,
        unit: "ms",
        note: `${how}; ${last}; worst ${Math.round(worst(killed))} ms`,
      },
      median(killed.map(({ ms }) => ms)),
      { is: "<", bound: 2_000 },
    ),
  ];
}

const worst = (opened: readonly Opened[]): number => Math.max(...opened.map(({ ms }) => ms));

async function openings(directory: string, bytes: number, context: RowContext) {
  const times = context.quick ? 3 : 5;
  {
    await using builder = await Child.start("log-process", [directory]);
    await builder.call("open", { fsync: false });
    await builder.call("fill", { bytes, batchRecords: BULK_BATCH_RECORDS });
  }
  const clean: Opened[] = [];
  for (let n = 0; n < times; n++) {
    await using child = await Child.start("log-process", [directory]);
    clean.push((await child.call("open", { fsync: true })) as Opened);
  }
  const first = await Child.start("log-process", [directory]);
  await first.call("open", { fsync: true });
  await first.call("fill", { bytes: LAST_SEGMENT_BYTES, batchRecords: LAST_BATCH_RECORDS });
  let nextOffset = (await first.call("nextOffset")) as number;
  await first.kill();
  const killed: Opened[] = [];
  for (let n = 0; n < times; n++) {
    const child = await Child.start("log-process", [directory]);
    killed.push((await child.call("open", { fsync: true })) as Opened);
    const kept = (await child.call("nextOffset")) as number;
    if (kept < nextOffset) throw new Error(`${nextOffset} records were durable, ${kept} are there`);
    await child.call("fill", { bytes: 1, batchRecords: LAST_BATCH_RECORDS });
    nextOffset = (await child.call("nextOffset")) as number;
    await child.kill();
  }
  if (context.check) await check(directory, nextOffset);
  return { clean, killed, checked: context.check ? `, ${nextOffset} records checked` : "" };
}

/**
 * Several writers append in parallel, but each batch begins with the record that belongs to its
 * first offset.
 */
async function check(directory: string, count: number): Promise<void> {
  const checker = new Checker("open log");
  await using log = await openLog(directory);
  for await (const { value, offset } of log.records()) checker.take(value, offset);
  checker.end(Math.max(count, log.nextOffset));
}

export const row: Row = { run };
