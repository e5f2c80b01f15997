/** Reports reads that stop at an open transaction, and so miss committed records that follow it. */
import type { HeldRange } from "./gen/messages.ts";
import * as limits from "./limits.ts";

export interface IncompleteRead {
  readonly topic: string;
  /**
   * The offset ranges that the read missed because of an open transaction. At most the first 32 affected partitions are
   * listed.
   */
  readonly heldBack: readonly HeldRange[];
  /** The text of the warning. */
  readonly message: string;
}

export interface IncompleteOptions {
  /**
   * Called if an open transaction makes the read end before later committed records. Throw to fail the
   * read.
   * @defaultValue logs a warning
   */
  readonly onIncomplete?: ((read: IncompleteRead) => void) | undefined;
}

export interface Offsets {
  /** The lowest offset that can be read. */
  readonly lowest: number;
  /** One past the highest committed offset. */
  readonly next: number;
  /** The first offset appended at or after the requested time, if there is one. */
  readonly atTimestamp: number | undefined;
  /** The first offset of the oldest open transaction. Reads cannot pass it. Absent if no transaction is open. */
  readonly stable?: number;
}

/** A partition's end offsets, as reported to a client. */
export interface PartitionEnds {
  readonly next: number;
  readonly stable?: number | undefined;
  /**
   * The offset after the last record that is neither aborted nor in an open transaction. If it is absent,
   * the client must assume that committed records extend up to `next`.
   */
  readonly visibleEnd?: number | undefined;
}

/**
 * Returns the offset range that a read could not reach because it stopped at an open transaction. `position` is the
 * offset at which the read ended. The result has one range, or is empty if the read missed nothing.
 */
export function heldRange(partition: number, ends: PartitionEnds, position: number): HeldRange[] {
  const { next, stable = next, visibleEnd: to = next } = ends;
  const from = Math.max(stable, position);
  return from < to ? [{ partition, from, to }] : [];
}

/**
 * The offset up to which a read must go to include every acknowledged record. The records of an open transaction are
 * not acknowledged, so the read passes the last stable offset only if committed records follow it.
 */
export function acknowledgedEnd({ next, stable = next, visibleEnd = next }: PartitionEnds): number {
  return Math.max(stable, visibleEnd);
}

/** A partition's end offsets, as stored by a server or an embedded log. */
export interface StoredEnds {
  readonly highWatermark: number;
  readonly stableOffset: number;
  /** See `PartitionEnds`. Absent for the topic `default`, which has no transactions. */
  readonly visibleEnd?: number | undefined;
}

export function partitionEnds(stored: StoredEnds): PartitionEnds {
  const { highWatermark: next, stableOffset: stable } = stored;
  return stable < next ? { next, stable, visibleEnd: stored.visibleEnd } : { next };
}

/**
 * Options that suppress the warning when a read stops early at an open transaction. Use them if the caller knows which
 * offset it must reach, or will read again later.
 */
export const MAY_BE_INCOMPLETE: IncompleteOptions = { onIncomplete: () => undefined };

/**
 * Reports that an open transaction kept a read from reaching `ranges`, by calling `onIncomplete` or logging a warning.
 * Every incomplete read is reported. If repeated warnings were suppressed, the user could mistake a later incomplete
 * read for a complete one.
 */
export function reportIncomplete(
  topic: string,
  ranges: readonly HeldRange[],
  { onIncomplete }: IncompleteOptions,
  warn: (text: string) => void,
): void {
  const [first] = ranges;
  if (first === undefined) return;
  const others = ranges.length > 1 ? ", and in other partitions" : "";
  const message =
    `"${topic}" has an open transaction, so this read is incomplete: it is missing committed records ` +
    `in partition ${first.partition} from offset ${first.from} onwards${others}. ` +
    `Retry once the transaction has ended. To see the transaction, run proglog topic describe ${topic}`;
  if (onIncomplete === undefined) warn(message);
  else onIncomplete({ topic, heldBack: ranges.slice(0, limits.heldRangesMax), message });
}
