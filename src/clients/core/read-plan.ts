/**
 * Computes where a partition read starts and ends, and which records it omits. Each client fetches the offsets itself.
 */
import {
  acknowledgedEnd,
  describeValue,
  heldRange,
  invalid,
  isDate,
  offsetOutOfRange,
} from "#base";
import type { HeldRange, Offsets, PartitionEnds, ProglogError } from "#base";
import { type ConsistencyOptions, isLinearizable, type OwnEnd, type Position } from "./reads.ts";

export interface KnownOffsets {
  readonly partition: number;
  /** The offsets reported by one server, which may lag behind the others. */
  readonly offsets: Pick<Offsets, "lowest" | "atTimestamp"> & PartitionEnds;
  /**
   * The partition's end offsets from a linearizable request. Set only if the client made one after fetching `offsets`.
   */
  readonly latest?: PartitionEnds | undefined;
  /** The read must include the records below this offset: see `neededEnd`. */
  readonly needed: number;
}

export interface PlanOptions extends ConsistencyOptions {
  readonly follow?: boolean | undefined;
}

export interface ReadPlan {
  readonly start: number;
  /** The read ends before this offset. `Infinity` with `follow`. */
  readonly end: number;
  /** The committed records that the read leaves out, because they are behind an open transaction. */
  readonly heldBack: readonly HeldRange[];
}

/**
 * Returns the timestamp of `from` if it is a `Date`, or undefined if it is not an object. Throws `INVALID_ARGUMENT` for
 * an invalid `Date` or any other object. Without this check, `planRead` would treat such a value as a time after the
 * last record.
 */
export function startTimeMs(from: unknown): number | undefined {
  if (typeof from !== "object" || from === null) return undefined;
  if (!isDate(from)) throw invalidPosition(from);
  const timeMs = from.getTime();
  if (Number.isNaN(timeMs)) throw invalid('"from" is an invalid Date');
  return timeMs;
}

export function invalidPosition(from: unknown): ProglogError {
  return invalid(`"from" must be "start", "end", an offset or a Date, not ${describeValue(from)}`);
}

/** Computes a read's start and end offsets. Use `checkStart` to verify that the start offset is in range. */
export function planRead(
  known: KnownOffsets,
  from: Position,
  { follow, consistency }: PlanOptions,
): ReadPlan {
  const { partition, offsets, latest = offsets, needed } = known;
  const { lowest, next, stable = next, atTimestamp } = offsets;
  const { stable: latestStable = latest.next } = latest;
  const visibleEnd = isLinearizable({ follow, consistency })
    ? acknowledgedEnd(latest)
    : latestStable;
  // If this is beyond the last stable offset, the read waits for open transactions.
  const readEnd =
    consistency === "linearizable" ? logEndOf(known) : Math.max(stable, needed, visibleEnd);
  let start: number;
  if (from === "start") start = lowest;
  else if (from === "end") start = readEnd;
  // If the server found no record at or after the requested time, start at that server's end offset. The server may be
  // lagging, so starting any later could skip a matching record.
  else if (typeof from === "object") start = atTimestamp ?? next;
  else start = from;
  const end = follow === true ? Infinity : readEnd;
  // With `from: "end"`, the caller wants no existing records, so report none as blocked by an open transaction.
  const position = from === "end" ? Infinity : Math.max(start, end);
  return { start, end, heldBack: heldRange(partition, latest, position) };
}

/**
 * Whether an offset is past the highest known end offset. The offset may still be valid, because it can come from a
 * server that is further ahead. Fetch the linearizable end offsets (`latest`) before rejecting it as out of range.
 */
export function isBeyondEnd(offset: number, known: KnownOffsets): boolean {
  return offset > logEndOf(known);
}

/**
 * Throws `OFFSET_OUT_OF_RANGE` unless `start` is between the partition's lowest offset and its end offset, inclusive.
 */
export function checkStart(start: number, known: KnownOffsets): void {
  const bounds = { lowestOffset: known.offsets.lowest, highWatermark: logEndOf(known) };
  if (start < bounds.lowestOffset || start > bounds.highWatermark) {
    throw offsetOutOfRange(start, bounds);
  }
}

/**
 * Returns the offset after the last record that a read must include. A read must include the record at `minOffset`, and
 * this client's own appends unless the topic has been recreated since. The end offset of the server being read is not
 * enough, because that server may not have replicated these records yet.
 */
export function neededEnd(
  own: OwnEnd | undefined,
  topicEpoch: number | undefined,
  minOffset = -1,
): number {
  const written = own !== undefined && own.topicEpoch === topicEpoch ? own.next : 0;
  return Math.max(written, minOffset + 1);
}

function logEndOf({ offsets, latest = offsets, needed }: KnownOffsets): number {
  return Math.max(offsets.next, needed, latest.next);
}
