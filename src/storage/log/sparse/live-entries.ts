/** Reads the entries of a segment that have live records, and as few others as its indexes allow. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { assert } from "#base";
import type { Entry } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { blocksOf } from "../cold/blocks.ts";
import type { Block, Indexed } from "../cold/blocks.ts";
import { indexAfter } from "../format/skip-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Reader } from "../read/reader.ts";
import type { Pace } from "../segment/replacement.ts";
import { Coverage } from "./coverage.ts";
import type { LiveRange } from "./coverage.ts";

/** A block with batches of a partition up to the offset `end`. */
type Wanted = Block & { readonly id: PartitionId | undefined };

/** Blocks that touch, and are read together. */
interface Stretch {
  readonly from: number;
  to: number;
  readonly position: number;
  endPosition: number;
  /** The blocks whose last entry, at `to`, is large and probably belongs to another partition. */
  doubted: Wanted[];
}

/**
 * The entries with these offsets and the lost skips, in order, together with some entries between them. They
 * are only as complete as the indexes are, so the caller must prove that nothing is missing.
 *
 * A gap of up to `gapBytesMax` between two wanted blocks is read too, which saves a request.
 */
export async function* liveEntries(
  segment: Indexed,
  ranges: Iterable<LiveRange>,
  reader: Pick<Reader, "entries">,
  pace: Pick<Pace, "stepBytes">,
  gapBytesMax: number = -Infinity,
): AsyncGenerator<readonly Entry[], void> {
  const found = new Coverage();
  let next = segment.start.index;
  async function* read(from: number, to: number, bytes: number): AsyncGenerator<Entry[], void> {
    for (next = Math.max(next, from); next < to;) {
      const maxBytes = Math.min(pace.stepBytes(), bytes);
      const entries = await reader.entries(next, { maxBytes, toIndex: to - 1 });
      const last = entries.at(-1);
      assert(last !== undefined, "a sealed segment has all its entries, or a read of them fails");
      next = indexAfter(last);
      for (const entry of entries) found.add(entry);
      yield entries;
    }
  }
  const stretches = stretchesOf(await wantedIn(segment, ranges), gapBytesMax);
  for (const { from, to, position, endPosition, doubted } of stretches) {
    yield* read(from, to, Math.max(endPosition - position, baseLimits.indexIntervalBytes));
    const isMissing = ({ id, end }: Wanted): boolean => id !== undefined && found.endOf(id) < end;
    if (doubted.some(isMissing)) yield* read(to, to + 1, baseLimits.indexIntervalBytes);
  }
}

/** The size of the blocks with these offsets, and the number of their stretches. See `blocksOf` for `recordBytes`. */
export async function liveBlockBytes(
  segment: Indexed,
  ranges: Iterable<LiveRange>,
  recordBytes: number,
): Promise<{ readonly bytes: number; readonly stretches: number }> {
  const stretches = stretchesOf(await wantedIn(segment, ranges, recordBytes), -Infinity);
  const bytes = stretches.reduce(
    (sum, { position, endPosition }) => sum + endPosition - position,
    0,
  );
  return { bytes, stretches: stretches.length };
}

async function wantedIn(
  segment: Indexed,
  ranges: Iterable<LiveRange>,
  recordBytes = 0,
): Promise<Wanted[]> {
  const wanted: Wanted[] = [];
  let looks = 0;
  for (const range of ranges) {
    if (++looks % limits.looksPerTurn === 0) await nextTurn();
    for (let offset = range.from; offset < range.to;) {
      const blocks = await segment.reading(() => blocksOf(segment, range, offset, recordBytes));
      for (const block of blocks)
        wanted.push({ ...block, id: range, end: Math.min(block.end, range.to) });
      offset = blocks.at(-1)?.end ?? Infinity;
    }
  }
  const { givenUp } = await segment.reading(() => segment.abortedRanges());
  for (const { from, to, position } of givenUp)
    wanted.push({ from, to, likelyTo: to, position, bytes: 0, end: 0, id: undefined });
  return wanted.sort((a, b) => a.from - b.from);
}

function stretchesOf(wanted: readonly Wanted[], gapBytesMax: number): Stretch[] {
  const stretches: Stretch[] = [];
  for (const block of wanted) {
    const { from, to, likelyTo, position, bytes } = block;
    let last = stretches.at(-1);
    if (last === undefined || (from > last.to && position - last.endPosition > gapBytesMax))
      stretches.push((last = { from, to: from, position, endPosition: position, doubted: [] }));
    if (likelyTo > last.to) {
      last.to = likelyTo;
      last.doubted = [];
    }
    last.endPosition = Math.max(last.endPosition, position + bytes);
    if (to > last.to) last.doubted.push(block);
  }
  return stretches;
}
