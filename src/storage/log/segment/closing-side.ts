import { durably } from "../disk/disk-errors.ts";
import type { Control } from "../format/control-entries.ts";
import { markerAt, type Side } from "../format/side-file.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { segmentPath, writeSide } from "./segment-files.ts";
import type { Segment } from "./segment.ts";

/**
 * Builds a snapshot of the log's current state, in the form of the `.side` file for a segment that would begin after
 * the last entry.
 */
export function closingSide(
  { state }: ResolvedLogOptions,
  active: Segment,
  { control, commitIndex }: { readonly control: Control; readonly commitIndex: number },
): Side {
  return {
    ...markerAt(active.end, control, commitIndex, state.encode()),
    salt: active.head.salt,
    previousFirstIndex: active.firstIndex,
    previousBytes: active.sizeBytes,
    previousDefaultBytes: active.defaultBytes,
  };
}

/**
 * Writes the snapshot from `closingSide`, so that the next startup need not scan the active segment. Does nothing if
 * the active segment is empty, because its own `.side` file already contains the same state.
 */
export async function writeClosingSide(
  options: ResolvedLogOptions,
  active: Segment,
  at: { readonly control: Control; readonly commitIndex: number },
): Promise<void> {
  const { disk, directory } = options;
  const { end } = active;
  if (end.index === active.firstIndex) return;
  const path = segmentPath(directory, end.index, "side");
  await writeSide(disk, path, closingSide(options, active, at));
  await durably(disk.syncDirectory(directory));
}
