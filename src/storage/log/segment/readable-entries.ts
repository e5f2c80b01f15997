/**
 * An entry can have batches of many partitions, and a sorted chunk stores them in different runs. If one of those runs
 * is damaged, so is the entry, but clients can still read its other batches. This file finds everything in a damaged
 * segment that clients can read, so that tools do not call it lost and a repair does not drop it.
 */
import { type Entry, hasErasedRecords } from "#base";
import type { DamagedRange } from "../format/entry.ts";
import { type TopicPart, withoutTrailer } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { type EntryPlace, type Run, RunCursor } from "../sorted/chunk-format.ts";
import type { SortedChunk } from "../sorted/chunk-format.ts";
import { endOf } from "../sorted/restored-frames.ts";
import { isAbortMarker, rebuiltContent } from "./rebuilt-entry.ts";
import type { ScanResult } from "./scan.ts";
import type { Segment } from "./segment.ts";

/** The batches of one entry that are in intact runs. */
export interface IntactParts extends EntryPlace {
  readonly parts: TopicPart[];
}

/**
 * Yields a local segment's entries in order, in steps. A damaged entry is replaced by one with its intact batches, or
 * omitted if it has none. Such a substitute lacks the entry's other effects, so only a sparse segment, which is never
 * replayed, may store it.
 */
export async function* readableIn(
  segment: Segment,
  signal: AbortSignal | undefined,
): AsyncGenerator<Entry[], void> {
  const survivors = new Survivors(segment);
  for (let result: ScanResult | undefined; result?.isDone !== true;) {
    const found: (Entry | DamagedRange)[] = [];
    result = await segment.scan({
      position: result?.endPosition ?? 0,
      cursor: result?.cursor ?? segment.start,
      bytesMax: limits.copyStepBytes,
      signal,
      onEntry: (entry) => void found.push(entry),
      onDamage: (range) => {
        if (range.fence === undefined) found.push(range);
      },
    });
    let entries: Entry[] = [];
    for (const each of found) {
      if ("payload" in each) {
        entries.push(each);
        continue;
      }
      yield entries;
      entries = [];
      yield* survivors.of(each);
    }
    yield entries;
  }
}

/** Adds the batches of an intact run to `byIndex`, under the index of their entry. They share memory with `bytes`. */
export function addIntactParts(
  byIndex: Map<number, IntactParts>,
  run: Run,
  bytes: Uint8Array,
): void {
  const { topicId, partition } = run;
  for (const cursor = new RunCursor(run, bytes); cursor.next();) {
    const { index, baseOffset, appendedAt } = cursor;
    const part = { topicId, partition, batch: bytes.subarray(cursor.start, cursor.end) };
    const known = byIndex.get(index) ?? { index, baseOffset, appendedAt, parts: [] };
    known.parts.push(hasErasedRecords(part.batch) ? withoutTrailer(part) : part);
    byIndex.set(index, known);
  }
}

/** Rebuilds damaged entries from intact runs. One chunk can have thousands of damaged ranges, so it stays loaded. */
class Survivors {
  readonly #segment: Segment;
  #loaded: { readonly chunk: SortedChunk; readonly byIndex: Map<number, IntactParts> } | undefined;

  constructor(segment: Segment) {
    this.#segment = segment;
  }

  /** Yields the substitutes for a damaged range, chunk by chunk. */
  async *of(range: DamagedRange): AsyncGenerator<Entry[], void> {
    const segment = this.#segment;
    const chunks = (await segment.sortedFile())?.frames.chunks ?? [];
    for (const chunk of chunks) {
      if (endOf(chunk) <= range.position || chunk.position >= range.endPosition) continue;
      const byIndex = await this.#load(chunk);
      // A read that meets the damage rebuilds the index in memory, without the damaged entries.
      const aborted = (await segment.storedAbortedRanges()) ?? (await segment.abortedRanges());
      const termAt = await this.#termsOf(range);
      const entries: Entry[] = [];
      for (const { parts, ...place } of partsWithin(byIndex, range)) {
        // An index that was built without this entry does not know which records it aborted. The marker must then
        // count as lost, or those records would look committed.
        if (aborted.lastDamagedIndex > 0 && parts.some(isAbortMarker)) continue;
        const header = { ...place, term: termAt(place.index), recordCount: 0 };
        entries.push({ ...header, ...rebuiltContent(parts, aborted) });
      }
      yield entries;
    }
  }

  /** Returns a function that gives damaged entries the same terms as `SparseWriter` gives the skips between them. */
  async #termsOf({ toIndex }: DamagedRange): Promise<(index: number) => number> {
    const { start, end } = this.#segment;
    const { offsets } = await this.#segment.indexes();
    const termAt = (index: number): number => offsets.rowForIndex(index)?.term ?? start.term;
    const hasLastTerm = toIndex === end.index - 1 && termAt(toIndex) !== end.term;
    return hasLastTerm ? () => end.term : termAt;
  }

  async #load(chunk: SortedChunk): Promise<Map<number, IntactParts>> {
    if (this.#loaded?.chunk === chunk) return this.#loaded.byIndex;
    const byIndex = new Map<number, IntactParts>();
    await this.#segment.withStoredFile(async (file, sorted) => {
      await sorted?.visitRuns(file, chunk, (run, bytes) => addIntactParts(byIndex, run, bytes));
    });
    this.#loaded = { chunk, byIndex };
    return byIndex;
  }
}

function partsWithin(
  byIndex: ReadonlyMap<number, IntactParts>,
  { fromIndex, toIndex }: DamagedRange,
): IntactParts[] {
  // A range can be one entry, or millions of them if it includes a skip entry, so iterate over the smaller set.
  const length = toIndex + 1 - fromIndex;
  if (length < byIndex.size) {
    return Array.from({ length }, (_, at) => byIndex.get(fromIndex + at) ?? []).flat();
  }
  return [...byIndex.values()]
    .filter(({ index }) => fromIndex <= index && index <= toIndex)
    .sort((a, b) => a.index - b.index);
}
