/**
 * Determines which damaged ranges of a segment must be repaired, and whether there are replicas to repair them from.
 */
import { isSoleVoter } from "#base";
import type { Configuration, Observer } from "#base";
import type { DiskFile } from "../disk/disk.ts";
import { type DamagedRange, FENCE_BYTES, writeFence } from "../format/entry.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { endOf } from "../sorted/restored-frames.ts";
import type { Segment } from "./segment.ts";

/** Whether other replicas have the log, so that its lost entries can be recovered from them. */
export function isShared(configuration: Configuration, { replicaId }: ResolvedLogOptions): boolean {
  return !isSoleVoter(configuration, replicaId || (configuration.voters[0]?.replicaId ?? 0));
}

/**
 * Returns the damaged ranges of a segment that must be repaired. Damaged fences are excluded, because they contain no
 * data. So are entries before `fromIndex`, the log start: they are not needed, and other replicas may have deleted
 * them. Omit `fromIndex` for the active segment, because the log's state is computed from all its entries.
 */
export function lossesIn({ damage }: Segment, fromIndex = 0): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex >= fromIndex);
}

/**
 * Whether a rewrite of the segment must wait for the repair of these ranges. Damage below the log start is carried into
 * the new file instead, because all other replicas may have deleted those entries. A file must have its last entry.
 */
export function blocksRewrite(
  segment: Segment,
  logStartIndex: number,
  damage: readonly DamagedRange[] = segment.damage,
): boolean {
  const neededIndex = Math.min(logStartIndex, segment.end.index - 1);
  return damage.some(({ fence, toIndex }) => fence === undefined && toIndex >= neededIndex);
}

/**
 * Returns the damaged ranges that lie entirely before `index`, the log start. Clients cannot read those entries, so the
 * damage matters only if another server copies the whole segment.
 */
export function lossesBefore({ damage }: Segment, index: number): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex < index);
}

/** Counts newly found damaged ranges, and logs them as one event. A sorted chunk can have thousands of them. */
export function reportDamage(
  observer: Observer,
  event: "log.damage-found" | "log.scrub-found-damage",
  segment: Segment,
  ranges: readonly DamagedRange[],
): void {
  const [first] = ranges;
  if (first === undefined) return;
  const { position, fromOffset } = first;
  const { toOffset } = ranges.at(-1) as DamagedRange;
  const fields = { file: segment.path("log"), position, fromOffset, toOffset };
  observer.count("log_scrub_damaged_ranges_total", ranges.length);
  observer.log("error", event, { ...fields, ranges: ranges.length });
}

/** Describes damage that has cost no entries, such as in a `.side` file or in the metadata of a sorted chunk. */
export function rangeWithoutEntries(
  { start }: Segment,
  position: number,
  endPosition: number,
): DamagedRange {
  const { index, offset } = start;
  const entries = { fromIndex: index, toIndex: index - 1, fromOffset: offset, toOffset: offset };
  return { ...entries, position, endPosition };
}

/**
 * Verifies the sorted chunks that begin in a byte range of a segment, and returns the damaged ones. `Sorter` then sorts
 * the file again. The entries of those chunks can be intact.
 */
export function damagedChunks(
  segment: Segment,
  from: number = 0,
  to: number = Infinity,
): Promise<DamagedRange[]> {
  return segment.withStoredFile(async (file, sorted) => {
    const damaged: DamagedRange[] = [];
    for (const chunk of sorted?.frames.chunks ?? []) {
      const { position } = chunk;
      if (position < from || position >= to || (await sorted?.check(file, chunk))) continue;
      damaged.push(rangeWithoutEntries(segment, position, endOf(chunk)));
    }
    return damaged;
  });
}

/** Scans a local segment, records its damage, and returns the damaged ranges, including those that cost no entries. */
export async function verifyFile(
  segment: Segment,
  signal: AbortSignal | undefined,
): Promise<readonly DamagedRange[]> {
  const { damage, endPosition, tornBytes } = await segment.scan({ signal });
  segment.noteDamage(damage);
  if (damage.length > 0 || !segment.isSorted) return damage;
  const chunks = await damagedChunks(segment);
  // A sorted file always ends with a fence, and its chunks can hide that it has lost its last bytes.
  if (tornBytes === 0 || chunks.length > 0) return chunks;
  return [rangeWithoutEntries(segment, endPosition, endPosition + tornBytes)];
}

/**
 * Repairs damaged fences in place, with the content that the scan has reconstructed from the neighbouring frames. The
 * caller must fsync the file.
 */
export async function rewriteFences(
  file: DiskFile,
  damage: readonly DamagedRange[],
  salt: Uint8Array,
): Promise<void> {
  for (const { fence, position, endPosition } of damage) {
    if (fence === undefined) continue;
    const bytes = new Uint8Array(endPosition - position);
    for (let at = 0; at + FENCE_BYTES <= bytes.length; at += FENCE_BYTES) {
      writeFence(bytes, at, fence, salt);
    }
    await file.write(bytes, position);
  }
}
