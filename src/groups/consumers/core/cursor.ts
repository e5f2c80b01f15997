/** Advances a source's cursor, which visits each record once and adds it to the lane for its key. */
import { addRecord, countSkipped, hasCapacityForLane, laneKeyOf, openLane } from "./lanes.ts";
import * as limits from "./limits.ts";
import { sizeOf } from "./ranges.ts";
import { indexAt } from "./records.ts";
import type { Budget, KeyRange, SourceRecords } from "./records.ts";
import { wantedBelow } from "./redrive.ts";
import type { Lane, Source } from "./state.ts";

/**
 * Advances the cursor until a record needs a new lane, and returns that lane. The caller must add it to a list. If no
 * lane was opened, returns the reason why the cursor stopped. The cursor does not move beyond `to`.
 */
export function advance(
  source: Source,
  records: SourceRecords,
  budget: Budget,
  hasReservedLane?: (source: Source) => boolean,
  to: number = Infinity,
): Lane | "end" | "reading" | "paused" {
  const { group, lanes } = source;
  const { changes, nowMs } = group.context;
  // With `order: "partition"`, a source has only one lane. While that lane is open, `Offer` advances the cursor as it
  // leases the records.
  if (group.order === "partition" && lanes.size > 0) return "end";
  const end = Math.min(records.end, to);
  skipTo(source, Math.min(records.lowest, end));
  while (source.cursor < end) {
    const range = records.keysAt(source.cursor, "cursor");
    if (range === undefined) return "reading";
    const { offsets, keys } = range;
    for (let at = indexAt(range, source.cursor); at < offsets.length; at++) {
      const offset = offsets[at] as number;
      if (offset >= end) break;
      if (--budget.steps < 0 || !changes.hasCapacity) return "paused";
      if (offset > source.cursor) skipTo(source, offset, range);
      const key = laneKeyOf(group, offset, keys[at] as number);
      const known = lanes.get(key);
      if (known === undefined) {
        group.lacksLane = !hasCapacityForLane(group) && !hasReservedLane?.(source);
      }
      if (known === undefined && group.lacksLane) {
        // The lane limit has been reached. Check again on a timer, because this group is not notified when other groups
        // close their lanes and free up capacity.
        group.wakeAt(nowMs + limits.laneCapacityCheckMs);
        return "end";
      }
      source.cursor = offset + 1;
      if (known === undefined) {
        const lane = openLane(source, key, offset);
        changes.lane(lane);
        return lane;
      }
      addRecord(known, offset);
    }
    skipTo(source, Math.min(range.to, end), range);
    if (--budget.steps < 0) return "paused";
  }
  return "end";
}

/**
 * Moves the cursor past offsets that have no record. Deleted or erased records count as skipped. Gaps, such as those
 * left by compaction or aborted transactions, do not.
 */
export function skipTo(source: Source, offset: number, range?: KeyRange): void {
  if (offset <= source.cursor) return;
  const gaps =
    range === undefined
      ? offset - source.cursor - sizeOf(wantedBelow(source, offset))
      : range.gapsBelow(offset) - range.gapsBelow(source.cursor);
  if (gaps > 0) source.group.context.changes.source(source);
  countSkipped(source, offset - source.cursor - gaps, { from: source.cursor, to: offset });
  source.cursor = offset;
}
