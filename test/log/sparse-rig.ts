/** A log with a few permanent records among many removed ones, and a copy of such a log by pieces. */
import assert from "node:assert/strict";
import { FaultDisk } from "../../sim/disk/index.ts";
import { ENTRY_TYPE, seededRandom, SPARSE_LEVEL } from "../../src/base/index.ts";
import { cursorOfMarker, isSkip } from "../../src/storage/log/index.ts";
import type { Log, LogOptions, SparseSnapshot } from "../../src/storage/log/index.ts";
import { TransactionRig } from "./transaction-rig.ts";
import { openOn, prepare } from "./workload.ts";

export const SEGMENT_BYTES = 6_000;

export async function newLog(
  options: Partial<LogOptions> = {},
): Promise<{ readonly disk: FaultDisk; readonly log: Log }> {
  const disk = new FaultDisk({ random: seededRandom(1), callsMax: 100_000 });
  await prepare(disk);
  return { disk, log: await openOn(disk, { segmentBytesMax: SEGMENT_BYTES, ...options }) };
}

/** The topic `kept` stays, and `busy` is for `addTraffic`. */
export function rigOf(log: Log, level: number = SPARSE_LEVEL): TransactionRig {
  const rig = new TransactionRig(log);
  rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(level, 0, 0, 0));
  rig.create("kept");
  rig.create("busy");
  rig.init("writer");
  return rig;
}

/** One permanent record, an aborted and a committed one, each followed by `count` records that are then removed. */
export async function addTraffic(rig: TransactionRig, count: number, bytes = 500): Promise<void> {
  const addBusy = (): void => {
    for (let n = 0; n < count; n++) rig.produce(undefined, "busy/0", 1, bytes);
  };
  rig.produce(undefined, "kept/0");
  addBusy();
  for (const result of ["abort", "commit"] as const) {
    rig.produce("writer", "kept/0");
    addBusy();
    rig.term += 1;
    rig.end("writer", result);
  }
  addBusy();
  rig.removeBefore("busy/0", rig.at("busy/0").nextOffset);
  await rig.commit();
}

/** Opens the log of a rig again, as a replica does: it knows only the commit index that was stored. */
export async function reopen(
  rig: TransactionRig,
  disk: FaultDisk,
  options: Partial<LogOptions> = {},
): Promise<Log> {
  rig.log = await openOn(disk, { segmentBytesMax: SEGMENT_BYTES, ...options });
  await rig.log.startAsOf(rig.log.commitIndex);
  return rig.log;
}

/** The finished piece from `fromIndex` to the end of its segment; undefined if that segment is not sparse. */
export async function pieceOf(
  source: Log,
  log: Log,
  fromIndex: number,
): Promise<SparseSnapshot | undefined> {
  if (!source.entries.isSparseAt(fromIndex)) return undefined;
  const marker = (await source.entries.markerAfter(fromIndex)) ?? assert.fail();
  const end = cursorOfMarker(marker);
  const piece = await log.truncation.beginSparseSnapshot(fromIndex);
  while (piece.cursor.index < end.index) {
    const options = { maxBytes: 1_000, toIndex: end.index - 1 };
    await piece.write(await source.entries.read(piece.cursor.index, options), end);
  }
  await piece.finish(marker);
  return piece;
}

/** Brings a log from `fromIndex` on up to `lastIndex` of another one, as a leader does. Returns the number of pieces. */
export async function catchUp(
  source: Log,
  log: Log,
  { fromIndex = log.lastIndex + 1, lastIndex = source.lastIndex } = {},
): Promise<number> {
  let pieces = 0;
  for (let next = fromIndex; next <= lastIndex; next = log.lastIndex + 1) {
    const piece = await pieceOf(source, log, next);
    if (piece === undefined) {
      const [entry] = await source.entries.read(next, { maxBytes: 1, toIndex: next });
      assert.ok(entry !== undefined && !isSkip(entry));
      if (next <= log.lastIndex) await log.truncation.removeFrom(next);
      log.append(entry);
      await log.sync();
      log.setCommitIndex(next);
    } else {
      await log.truncation.installSparseSnapshot(piece).finally(() => piece.drop());
      pieces += 1;
    }
  }
  return pieces;
}
