import type { Disk } from "../disk/disk.ts";
import { type Indexes, OffsetIndex } from "./indexes.ts";
import { PartsIndex, TAIL_FIELDS } from "./parts-index.ts";
import { readReplaceable } from "./segment-files.ts";

/** The members of `Segment` that are needed here. */
interface IndexedSegment {
  readonly sizeBytes: number;
  readonly loadedIndexes: Indexes | undefined;
  path(extension: "index" | "parts"): string;
}

/**
 * Returns the file positions that a segment's indexes point to, in order. Readers begin at these positions, so a scan
 * that ignored them would report readable entries as damaged. Missing or damaged indexes are not rebuilt, because that
 * takes a scan.
 */
export async function indexedStarts(disk: Disk, segment: IndexedSegment): Promise<Float64Array> {
  const { loadedIndexes, sizeBytes } = segment;
  const stored = loadedIndexes ? undefined : await readReplaceable(disk, segment.path("index"));
  const offsets = loadedIndexes?.offsets ?? (stored && OffsetIndex.decode(stored, 0, sizeBytes));
  const parts = loadedIndexes?.parts ?? (await loadParts(disk, segment.path("parts"), sizeBytes));
  const partRows = parts?.tailFrom(0).rows ?? new Float64Array(0);
  const positions = new Set(partRows.filter((_, at) => at % TAIL_FIELDS === TAIL_FIELDS - 1));
  for (let at = 0; at < (offsets?.rows ?? 0); at++) positions.add(offsets?.row(at)?.position ?? 0);
  return Float64Array.from(positions).sort();
}

/** Reads a whole `.parts` file. Returns undefined if it is missing, unreadable or damaged. */
export async function loadParts(
  disk: Disk,
  path: string,
  segmentBytes: number,
): Promise<PartsIndex | undefined> {
  try {
    const file = await disk.open(path, "read");
    return await PartsIndex.load(file, segmentBytes).finally(() => file.close());
  } catch {
    return undefined;
  }
}
