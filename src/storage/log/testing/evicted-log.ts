/** Test fixtures for tiering: a log on a simulated disk, before and after it has evicted its archived segments. */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { basename } from "node:path";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, seededRandom, silentObserver } from "#base";
import type { Observer } from "#base";
import { noSideState } from "../format/control-entries.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { encodeRemovals, offsetsOf, partsIn } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import { commit, contentOf, fill, MemoryArchive, put, settle } from "./tiered-log.ts";

export const SEGMENT_BYTES = 12_000;

export async function newDisk(): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  return disk;
}

export async function open(
  disk: FaultDisk,
  source?: MemoryArchive,
  localBytes = 1,
  options: Partial<LogOptions> = {},
): Promise<Log> {
  const log = await openOn(disk, { segmentBytesMax: SEGMENT_BYTES, ...options });
  log.setCommitIndex(log.lastIndex);
  log.retention.reclaim.start();
  if (source !== undefined) log.tiering.start({ source, localBytes });
  return log;
}

export async function archived(rounds = 40, busyBytes = 1_500, segmentBytesMax = SEGMENT_BYTES) {
  const disk = await newDisk();
  const clock = new ManualClock();
  const reasons: unknown[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (_, __, fields) => void reasons.push(fields?.["reason"]),
  };
  const log = await open(disk, undefined, 0, { clock, segmentBytesMax, observer });
  await fill(log, rounds, busyBytes);
  const source = await MemoryArchive.of(log);
  const content = await contentOf(log);
  log.tiering.start({ source, localBytes: 1 });
  const segments = segmentsOf(disk, log);
  return { disk, clock, log, source, content, reasons, segments };
}

/** The entries of a segment, both included. */
export interface Range {
  readonly from: number;
  readonly to: number;
}

/** The segments of a log that has evicted none. Tests take their indexes and counts from these. */
function segmentsOf(disk: FaultDisk, log: Log): [Range, Range, ...Range[]] {
  const firsts = localOf(disk);
  const all = firsts.map((from, at) => ({ from, to: (firsts[at + 1] ?? log.lastIndex + 1) - 1 }));
  return all as [Range, Range, ...Range[]];
}

export function overlapping(segments: readonly Range[], { from, to }: Range): Range[] {
  return segments.filter((each) => each.from <= to && from <= each.to);
}

/** The first index of each segment that has a `.log` file. */
export function localOf(disk: FaultDisk): number[] {
  return filesOf(disk, ".log").map((path) => Number.parseInt(basename(path), 10));
}

/** The rule of a log above its limit: it evicts every segment but the newest ones, and those in `except`. */
export function assertEvicted(
  disk: FaultDisk,
  segments: readonly Range[],
  except: Range[] = [],
): void {
  assert.ok(
    segments.length > limits.unevictedSegmentsMin + except.length,
    "too few segments to evict",
  );
  assert.deepEqual(
    localOf(disk),
    [...except, ...segments.slice(-limits.unevictedSegmentsMin)].map(({ from }) => from),
  );
}

export async function evicted(...sizes: Parameters<typeof archived>) {
  const made = await archived(...sizes);
  await settle(made.log);
  assertEvicted(made.disk, made.segments);
  return made;
}

export function filesOf(disk: FaultDisk, end = ""): string[] {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(end));
  return names.sort().map((name) => `${DIRECTORY}/${name}`);
}

export function hasText(disk: FaultDisk, text: string): boolean {
  return filesOf(disk).some((path) => Buffer.from(disk.medium.bytes(path)).includes(text));
}

/** The different disks after a kill and after a power failure at each call of `work` that changes something. */
export async function crashesIn(
  disk: FaultDisk,
  work: () => Promise<unknown>,
): Promise<FaultDisk[]> {
  const disks: FaultDisk[] = [];
  disk.onCall = (call) => {
    if (!["sync", "syncDirectory", "rename", "unlink"].includes(call.kind)) return;
    disks.push(
      disk.clone().kill(),
      disk.clone().crash(),
      disk.clone().crash({ keep: "none", directories: "all" }),
    );
  };
  await work();
  disk.onCall = undefined;
  assert.ok(disks.length > 10);
  disks.push(disk.clone().crash({ keep: "none" }));
  // A start deletes temporary files, whatever they contain.
  const keyOf = (each: FaultDisk): string =>
    filesOf(each)
      .map((path) =>
        path.endsWith(".tmp") ? path : `${path} ${hash("md5", each.medium.bytes(path))}`,
      )
      .join();
  return [...new Map(disks.map((each) => [keyOf(each), each])).values()];
}

/** Removes all records before an entry, and begins the log and the archive there. */
export async function removeBefore(log: Log, source: MemoryArchive, index: number): Promise<void> {
  source.first = await log.entries.committed.stateAt(index, noSideState);
  const parts = source.entries.slice(0, index - 1).flatMap(partsIn);
  const removals = parts.map((part) => ({
    ...part,
    offset: offsetsOf(part.batch).to,
    removedBytes: 0,
  }));
  put(log, ENTRY_TYPE.removal, encodeRemovals(removals));
  put(
    log,
    ENTRY_TYPE.logStart,
    encodeLogStart(
      { ...log.control.logStart, index, offset: source.first.nextOffset },
      log.control.featureLevel,
    ),
  );
  await commit(log);
}
