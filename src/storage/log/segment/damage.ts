/** Determines which damage in a segment needs a repair, and whether other replicas can provide one. */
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
 * The damage in a segment that must be repaired. Damaged fences contain no data. Entries before the
 * log start, `fromIndex`, are not needed, and other replicas may have deleted them. In the active
 * segment all entries are needed, because the log's state is computed from them.
 */
export function lossesIn({ damage }: Segment, fromIndex = 0): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex >= fromIndex);
}

/** The damage before the log start `index`. It affects only servers that copy the whole segment. */
export function lossesBefore({ damage }: Segment, index: number): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex < index);
}

/** Overwrites damaged fences, whose content follows from the frames around them. The caller fsyncs. */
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
