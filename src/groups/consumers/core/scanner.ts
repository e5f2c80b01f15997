/**
 * Scans the log for the records of lanes that are *behind*, meaning that some of their record offsets are not in
 * memory. This happens when a lane exceeds the limit on cached offsets. It also happens after a leader change, because
 * the stored state has each lane's record count, but not all its offsets.
 */
import { firstIndexWhere } from "#base";
import { countSkipped, forgetRange, requeue, remember } from "./lanes.ts";

import { indexAt } from "./records.ts";
import type { Budget, KeyRange, SourceRecords } from "./records.ts";
import type { Lane, Source } from "./state.ts";

/**
 * Searches the next range of the log for the lane's first record. If the range contains records that other lanes are
 * searching for, their offsets are added to those lanes too. Returns false if the range is not in memory yet.
 */
export function scanFor(lane: Lane, records: SourceRecords, budget: Budget): boolean {
  const { source } = lane;
  // If records that the lane has yet to find were deleted, forget their outcomes immediately. Waiting for
  // `dropMissing` at the end of the scan would be too late: the lane can advance past those records sooner, and job
  // lookups would then report them as successful.
  if (lane.scanFrom < records.lowest) {
    forgetRange(source, { from: lane.scanFrom, to: records.lowest });
  }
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

export function furthestBehind({ behind }: Source): Lane | undefined {
  let furthest: Lane | undefined;
  for (const lane of behind) if (lane.scanFrom < (furthest?.scanFrom ?? Infinity)) furthest = lane;
  return furthest;
}

/**
 * Forgets the outcomes of deleted or erased records before the scan moves past them. Otherwise they would be
 * reported as successful. Scanning `range` can advance any lane in `Source.behind`, so all those lanes are checked.
 */
function markMissing(source: Source, range: KeyRange, lowest: number): void {
  const { behind, cursor } = source;
  for (const { scanFrom } of behind) {
    if (scanFrom < lowest) forgetRange(source, { from: scanFrom, to: lowest });
  }
  const { from, to } = range;

  const missingBelow = (offset: number): number =>
    offset - from - indexAt(range, offset) - (range.gapsBelow(offset) - range.gapsBelow(from));
  const missing = missingBelow(to);
  if (missing === 0) return;
  const endOf = (count: number): number =>
    from + firstIndexWhere(to - from, (length) => missingBelow(from + length) >= count);
  // The records between two holes keep their outcomes.
  for (let count = 0; count < missing;) {
    const first = endOf(count + 1) - 1;
    if (first >= cursor) return;
    count = missingBelow(range.offsets[indexAt(range, first)] ?? to);
    forgetRange(source, { from: first, to: Math.min(endOf(count), cursor) });
  }
}

function scan(source: Source, { from, to, offsets, keys }: KeyRange, lowest: number): void {
  const end = Math.min(to, source.cursor);
  // Add offsets only to lanes whose own scan has reached this range. Any other lane may have undiscovered records
  // before the range, and those must be added first.
  const isServed = ({ scanFrom }: Lane): boolean => Math.max(scanFrom, lowest) >= from;
  const full = new Set<Lane>();
  for (let at = 0; at < offsets.length; at++) {
    const offset = offsets[at] as number;
    if (offset >= end) break;
    const lane = source.lanes.get(keys[at] as number);
    // A keyless record matches no lane here. It needs no scan, because it is the only record in its lane.
    if (lane === undefined || lane.known >= lane.count || offset < lane.scanFrom) continue;
    if (!isServed(lane) || full.has(lane)) continue;
    const hadHead = lane.hasHead;
    // One range can have the heads of more lanes than fit into an entry, so each is stored with its lane's next change.
    if (!hadHead && lane.changedBytes === 0) lane.storedFrom = lane.from;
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

/**
 * Called after a completed scan. Any of the lane's records that the scan did not find have been deleted or erased, so
 * this removes them from the lane and counts them as skipped.
 */
function dropMissing(lane: Lane): void {
  const { source } = lane;
  const missing = lane.count - lane.known;
  // The scan has marked them. Marking up to the cursor would also hide the success of all the records after them.
  countSkipped(source, missing, lane.from);
  if (source.rows.size > 0) source.suspects.add({ from: 0, to: source.cursor });
  source.pending -= missing;
  source.behind.delete(lane);
  lane.count -= missing;
  source.group.context.changes.lane(lane);
  requeue(lane);
}
