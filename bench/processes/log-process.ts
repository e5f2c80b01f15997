import { argv } from "node:process";
import { openLog } from "../../src/clients/embedded/open-log.ts";
import type { EmbeddedLog } from "../../src/clients/embedded/open-log.ts";
import { residentMB } from "../support/processes.ts";
import { valueOf } from "../support/values.ts";
import { answerParent } from "./answer-parent.ts";

/** A program that only has an embedded log. The row ends it regularly or kills it. */
const directory = argv[2] ?? "";
let log: EmbeddedLog | undefined;

function opened(): EmbeddedLog {
  if (log === undefined) throw new Error("the log is not open");
  return log;
}

async function open({ fsync }: { fsync: boolean }): Promise<{ ms: number; residentMB: number }> {
  const startMs = performance.now();
  log = await openLog(directory, { fsync });
  return { ms: performance.now() - startMs, residentMB: residentMB(process.pid) };
}

interface Filling {
  readonly bytes: number;
  readonly batchRecords: number;
}

/** Appends until the log has grown by this number of bytes. A few batches share an fsync. */
async function fill({ bytes, batchRecords }: Filling) {
  const lanes = Math.max(4, Math.round(5_000 / batchRecords));
  const end = opened().storage.entries.sizeBytes + bytes;
  let next = opened().nextOffset;
  const lane = async (): Promise<void> => {
    while (opened().storage.entries.sizeBytes < end) {
      const values = Array.from({ length: batchRecords }, (_, n) => ({ value: valueOf(next + n) }));
      next += batchRecords;
      await opened().append(values);
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
}

answerParent(
  {
    open,
    fill,
    sizeBytes: () => opened().storage.entries.sizeBytes,
    nextOffset: () => opened().nextOffset,
  },
  async () => log?.close(),
);
