/**
 * Determines which damaged ranges of a segment must be repaired, and whether there are replicas to repair them from.
 */
import { isSoleVoter } from "#base";
import type { Configuration } from "#base";
import type { DiskFile } from "../disk/disk.ts";
import { type DamagedRange, FENCE_BYTES, writeFence } from "../format/entry.ts";
import type { ResolvedLogOptions } from "../options.ts";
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
 * Returns the damaged ranges that lie entirely before `index`, the log start. Clients cannot read those entries, so the
 * damage matters only if another server copies the whole segment.
 */
export function lossesBefore({ damage }: Segment, index: number): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex < index);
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
  for (const { fence, position } of damage) {
    if (fence === undefined) continue;
    const bytes = new Uint8Array(FENCE_BYTES);
    writeFence(bytes, 0, fence, salt);
    await file.write(bytes, position);
  }
}
