/**
 * Finds the records of lanes that are behind: lanes with more records than they remember, and lanes of
 * an earlier leader, of which only the number of records is stored.
 */
import type { Budget } from "./cursor.ts";
import { countSkipped, requeue, remember } from "./lanes.ts";
import { markUnknown } from "./outcomes.ts";
import type { KeyRange, SourceRecords } from "./records.ts";
import type { Lane, Source } from "./state.ts";

/**
 * Scans one range of records for a lane whose head is unknown. All other lanes that are behind within that range catch
 * up too. Returns false if the records are not in memory.
 */
export function scanFor(lane: Lane, records: SourceRecords, budget: Budget): boolean {
  const { source } = lane;
  // Mark the outcomes now, because a lane can pass missing records long before `dropMissing` counts them.
  if (lane.scanFrom < records.lowest) markUnknown(source.outcomes, records.lowest);
  lane.scanFrom = Math.max(lane.scanFrom, records.lowest);
  budget.steps -= 1;
  if (lane.scanFrom < source.cursor) {
    const range = records.keysAt(lane.scanFrom, "scan");
    if (range === undefined) return false;
    budget.steps -= range.offsets.length + source.behind.size;
    markMissing(source, range, records.lowest);
    scan(source, range, records.lowest);
  }
  if (lane.scanFrom >= source.cursor && lane.known < lane.count) dropMissing(lane);
  return true;
}

/** Marks the outcomes of missing records as unknown, for all lanes that the scan of a range serves. */
function markMissing({ behind, cursor, outcomes }: Source, range: KeyRange, lowest: number): void {
  for (const { scanFrom } of behind) if (scanFrom < lowest) markUnknown(outcomes, lowest);
  const { from, to, offsets } = range;
  const gaps = range.gapsBelow(to) - range.gapsBelow(from);
  if (offsets.length + gaps === to - from) return;
  // The contiguous records at the end of the range keep their known outcomes.
  let end = to;
  for (let at = offsets.length - 1; offsets[at] === end - 1; at--) end -= 1;
  markUnknown(outcomes, Math.min(end, cursor));
}

function scan(source: Source, { from, to, offsets, keys }: KeyRange, lowest: number): void {
  const end = Math.min(to, source.cursor);
  // Skip lanes whose scan position is before this range, because they may have earlier records that are not found yet.
  const isServed = ({ scanFrom }: Lane): boolean => Math.max(scanFrom, lowest) >= from;
  const full = new Set<Lane>();
  for (let at = 0; at < offsets.length; at++) {
    const offset = offsets[at] as number;
    if (offset >= end) break;
    const lane = source.lanes.get(keys[at] as number);
    // A record without a key has a lane of its own, which is never behind.
    if (lane === undefined || lane.known >= lane.count || offset < lane.scanFrom) continue;
    if (!isServed(lane) || full.has(lane)) continue;
    const hadHead = lane.hasHead;
    if (!remember(lane, offset)) {
      lane.scanFrom = offset;
      full.add(lane);
    } else if (!hadHead) {
      requeue(lane);
    }
  }
  for (const lane of source.behind) {
    if (lane.known >= lane.count) source.behind.delete(lane);
    else if (isServed(lane) && !full.has(lane)) lane.scanFrom = Math.max(lane.scanFrom, end);
  }
}

/** The records that the scan has not found were removed or erased after the cursor had counted them. */
function dropMissing(lane: Lane): void {
  const { source } = lane;
  const missing = lane.count - lane.known;
  countSkipped(source, missing, { from: lane.from, to: source.cursor });
  source.pending -= missing;
  source.behind.delete(lane);
  lane.count -= missing;
  source.group.context.changes.lane(lane);
  requeue(lane);
}
