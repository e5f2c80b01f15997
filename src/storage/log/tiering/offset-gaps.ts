import { isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import { decodeSkip, isSkip } from "../format/skip-entry.ts";
import { offsetsOf } from "../format/topic-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { batchesOf } from "../replace/coverage.ts";
import type { LiveRange } from "../replace/coverage.ts";
import { PartitionMap } from "../topics/partition-map.ts";

/** Live offsets without records, and what lies between the batches around them. */
export interface OffsetGap extends LiveRange {
  readonly cause: "hole" | "lost-skip" | "nothing";
}

interface Seen {
  /** The offset after the last batch. */
  readonly end: number;
  /** The numbers of entries in holes, and of lost skips, before that batch. */
  readonly holes: number;
  readonly lostSkips: number;
  readonly gaps: OffsetGap[];
}

/** Finds the offsets for which some entries have no records. Unlike `Coverage`, it names each range. */
export class OffsetGaps {
  readonly #seen = new PartitionMap<Seen>();
  #holes = 0;
  #lostSkips = 0;

  /** Entries must be added in order. */
  add(entry: Entry, isInHole = false): void {
    if (isInHole) this.#holes += 1;
    else if (isSkip(entry) && decodeSkip(entry).isLost) this.#lostSkips += 1;
    for (const part of batchesOf(entry)) {
      if (isEmptiedBatch(part.batch)) continue;
      const { from, to } = offsetsOf(part.batch);
      const gaps = this.#seen.get(part)?.gaps ?? [];
      const gap = this.#gapBefore(part, from);
      if (gap.from < gap.to) gaps.push(gap);
      this.#seen.set(part, { end: to, holes: this.#holes, lostSkips: this.#lostSkips, gaps });
    }
  }

  within(range: LiveRange): OffsetGap[] {
    return [...(this.#seen.get(range)?.gaps ?? []), this.#gapBefore(range, range.to)]
      .map((gap) => ({
        ...gap,
        from: Math.max(gap.from, range.from),
        to: Math.min(gap.to, range.to),
      }))
      .filter(({ from, to }) => from < to);
  }

  #gapBefore({ topicId, partition }: PartitionId, to: number): OffsetGap {
    const { end = 0, holes = 0, lostSkips = 0 } = this.#seen.get({ topicId, partition }) ?? {};
    const withoutHole = this.#lostSkips > lostSkips ? "lost-skip" : "nothing";
    return { topicId, partition, from: end, to, cause: this.#holes > holes ? "hole" : withoutHole };
  }
}
