/** Advances a source's cursor, which visits each record once and adds it to the lane for its key. */
import { nextRedrivenPlace, openRedriven } from "./held-jobs.ts";
import { addRecord, hasCapacityForLane, laneKeyOf, openLane, skipRange } from "./lanes.ts";
import * as limits from "./limits.ts";
import { indexAt } from "./records.ts";
import type { Budget, KeyRange, SourceRecords } from "./records.ts";
import type { Lane, Source } from "./state.ts";
import { hasRoomForFailures } from "./table/eviction.ts";

/** Whether `advance` may have something to do. */
export function isBehind(source: Source, records: SourceRecords): boolean {
  return source.cursor < records.end || nextRedrivenPlace(source) <= source.cursor;
}

/**
 * Advances the cursor until a record needs a new lane, and returns that lane. The caller must add it to a list. If no
 * lane was opened, returns the reason why the cursor stopped. A redriven job gets its lane when the cursor
 * reaches its place.
 */
export function advance(
  source: Source,
  records: SourceRecords,
  budget: Budget,
  hasReservedLane?: (source: Source) => boolean,
): Lane | "end" | "reading" | "paused" {
  const { group, lanes } = source;
  const { changes, nowMs } = group.context;
  const place = nextRedrivenPlace(source);
  if (place <= source.cursor) return openRedriven(source, budget);
  // With `order: "partition"`, a source has only one lane. While that lane is open, `Offer` advances the cursor as it
  // leases the records.
  if (group.order === "partition" && lanes.has(0)) return "end";
  // Any record may fail, and then needs a row. A partition without held jobs continues, so that others cannot stop it.
  const isTableFull = source.held.size > 0 && !hasRoomForFailures(group);
  const end = Math.min(records.end, place);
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
        group.lacksRow = isTableFull && source.rows.get(offset) === undefined;
      }
      if (known === undefined && (group.lacksLane || group.lacksRow)) {
        // Check again on a timer, because this group is not notified when other groups free up capacity.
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
  return place <= source.cursor ? openRedriven(source, budget) : "end";
}

/**
 * Moves the cursor past offsets that have no record. Deleted or erased records count as skipped. Gaps, such as those
 * left by compaction or aborted transactions, do not.
 */
export function skipTo(source: Source, offset: number, range?: KeyRange): void {
  if (offset <= source.cursor) return;
  const { cursor, hidden, group } = source;
  const gaps = range
    ? range.gapsBelow(offset) - range.gapsBelow(cursor)
    : hidden.sizeIn(cursor, offset);
  group.context.changes.source(source);
  if (gaps < offset - cursor) {
    skipRange(source, offset - cursor - gaps, { from: cursor, to: offset });
  }
  // Compaction may have removed a job that has a row.
  else if (source.rows.next(hidden.skip(cursor)) < offset) {
    source.suspects.add({ from: cursor, to: offset });
  }
  source.cursor = offset;
}
