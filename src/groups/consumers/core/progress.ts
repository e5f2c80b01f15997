/** Keeps the progress that running handlers report. It is only in memory, and ends with the lease. */
import * as limits from "./limits.ts";
import type { Lane } from "./state.ts";

/**
 * A new value shows that the handler is not stuck. Does nothing unless the record is leased, or if the owner's share of
 * the memory is used up.
 */
export function setProgress(lane: Lane, offset: number, text: string): void {
  if (offset < lane.from || offset >= (lane.lease?.to ?? 0)) return;
  if (lane.progress?.get(offset) === text) return;
  const { context, owner, slow } = lane.source.group;
  const more = costOf(text) - costOf(lane.progress?.get(offset));
  if (more > 0 && !context.progressChars.admits(owner, more)) return;
  context.progressChars.add(owner, more);
  (lane.progress ??= new Map()).set(offset, text);
  lane.progressAtMs = context.nowMs;
  slow.delete(lane);
}

/** Forgets the progress of the lane's records below `to`. */
export function clearProgress(lane: Lane, to: number): void {
  const { progress, source } = lane;
  if (progress === undefined) return;
  for (const [offset, text] of progress) {
    if (offset >= to) continue;
    source.group.context.progressChars.add(source.group.owner, -costOf(text));
    progress.delete(offset);
  }
  if (progress.size === 0) lane.progress = undefined;
}

function costOf(text: string | undefined): number {
  return text === undefined ? 0 : limits.progressOverheadChars + text.length;
}
