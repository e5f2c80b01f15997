/**
 * Finds the erased records in the source of a mirror or export. Reads return them as blank records, but producers can
 * write blank records too, and those must still be copied.
 */
import { hasErasedRecords, isCompressed, isGapBatch, MAY_BE_INCOMPLETE, ProglogError } from "#base";
import type { DecodedRecord, SearchOptions } from "#base";
import type { Topic } from "#clients/node";
import { isUnreadable, openBatch } from "#storage/compression";

/** Whether the blank record at an offset was erased. */
export type ErasureCheck = (offset: number) => boolean | Promise<boolean>;

export function isBlank(record: Pick<DecodedRecord, "key" | "value" | "headers">): boolean {
  return record.key === null && record.value === null && record.headers.length === 0;
}

/** The offsets of the erased records in a batch, from `from` on. */
export async function erasedOffsets(
  batch: Uint8Array,
  from: number,
  isErased: ErasureCheck,
): Promise<ReadonlySet<number>> {
  const erased = new Set<number>();
  // Rely on `hasErasedRecords` only for compressed batches. Erasing a blank placeholder record does not rewrite its
  // batch, so the flag stays unset. Placeholders are never compressed, so scanning every uncompressed batch finds them.
  if (isGapBatch(batch) || (isCompressed(batch) && !hasErasedRecords(batch))) return erased;
  // Inspect the records, because `hasErasedRecords` is also true for a batch that the server only trimmed to an offset
  // range. A batch that cannot be decoded has not been rewritten by an erasure, so it has no erased records.
  const cursor = await openBatch(batch).catch((error: unknown) => {
    if (!isUnreadable(error)) throw error;
    return undefined;
  });
  cursor?.skipTo(from);
  while (cursor?.next() === true) {
    const { offset, keyStart, valueStart, headerCount } = cursor;
    const hasContent = keyStart >= 0 || valueStart >= 0 || headerCount > 0;
    if (!hasContent && (await isErased(offset))) erased.add(offset);
  }
  return erased;
}

interface SearchedRange {
  readonly from: number;
  readonly to: number;
  /**
   * The offsets of the records that their producer wrote without content. Any other blank record in the range was
   * erased. Caching the erased offsets instead would miss later erasures.
   */
  readonly writtenBlank: ReadonlySet<number>;
}

/**
 * An `ErasureCheck` that queries a running cluster. It uses a search, because ordinary reads do not say whether a
 * record was erased. The last result is cached, so checks of nearby offsets need no further request.
 */
export function erasureCheckIn(source: Topic, signal: AbortSignal): ErasureCheck {
  let range: SearchedRange = { from: 0, to: 0, writtenBlank: new Set() };
  return async (offset) => {
    // The first search needs no leader. The second is for a server that does not have the record yet.
    for (const consistency of ["stale", "linearizable"] as const) {
      if (offset >= range.from && offset < range.to) break;
      range = await searchFrom(source, offset, { consistency, signal });
    }
    return !range.writtenBlank.has(offset);
  };
}

async function searchFrom(
  source: Topic,
  from: number,
  options: SearchOptions,
): Promise<SearchedRange> {
  const query = { ...options, from, recordBytesMax: 1, ...MAY_BE_INCOMPLETE };
  try {
    for await (const page of source.search(query)) {
      const to = page.from[0] ?? from;
      if (to === from) continue;
      const blank = page.records.filter((each) => isBlank(each) && !each.isCut && !each.isErased);
      return { from, to, writtenBlank: new Set(blank.map(({ offset }) => offset)) };
    }
  } catch (error) {
    // Servers before 0.3.0 cannot search.
    if (ProglogError.from(error).code !== "UNKNOWN_METHOD") throw error;
  }
  // Without proof of an erasure, the record is copied.
  return { from, to: from, writtenBlank: new Set([from]) };
}
