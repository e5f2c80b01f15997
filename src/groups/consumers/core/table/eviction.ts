/** Keeps the rows and the spans within their memory. */
import { limitError } from "#base";
import type { ProglogError } from "#base";
import { lowestInLanes } from "../lanes.ts";
import { addSpan, removeSpan, spanCountOf } from "../spans.ts";
import type { Context, Group, Source } from "../state.ts";
import type { RowHeap } from "./row-heap.ts";
import { evict } from "./transitions.ts";

/** How long an ended job keeps its row, unless its room is needed. */
export const ENDED_ROW_MS: number = 24 * 3_600_000;
/** Dead jobs outlast the ended jobs of other groups, unless they take more than this fraction of the memory. */
const DEAD_ROWS_FRACTION = 1 / 2;
/** A group may have this fraction of the rows as held jobs although its share is full. */
const RESERVED_ROWS_FRACTION = 1 / 64;
/** The group that gives way is chosen again after this many rows. */
const EVICTED_ROWS_PER_CHOICE = 512;
/** The most spans that are merged at a time. */
const MERGED_SPANS_MAX = 8_192;

/** Whether the group may have `count` more rows that cannot be evicted. */
export function hasRoomForRows({ topic, owner, context }: Group, count: number): boolean {
  return context.table.byTopic.admits(topic, count) && context.table.byOwner.admits(owner, count);
}

/**
 * Whether the group may lease a record that has no row, and needs one if it fails. A few held jobs must not stop the
 * group, because the ids that fill its share may be behind that record.
 */
export function hasRoomForFailures(group: Group): boolean {
  const { waiting, retrying, postponed, redriven } = group.heldCounts;
  const { byTopic, rowsMax } = group.context.table;
  const reserve = rowsMax * RESERVED_ROWS_FRACTION;
  // The cursor makes a row for each job that it diverts, and must not fill the shares of other topics with them.
  const mayDivert = waiting < reserve || hasRoomForRows(group, -reserve);
  const mayUseReserve = mayDivert && retrying + postponed + redriven < reserve;
  return hasRoomForRows(group, 1) || (mayUseReserve && byTopic.total < rowsMax + reserve);
}

export function tableFull({ topic, context: { table } }: Group, what: string): ProglogError {
  return limitError(
    "job_ids",
    `${what} cannot be stored: the topic "${topic}" has ${table.byTopic.of(topic)} unfinished ids and retries, which is its share of the ${table.rowsMax} that fit into the server's memory. Let its workers catch up, or give the servers more memory with the setting memory-limit`,
  );
}

/** Frees the rows of up to `countMax` jobs that ended a day ago. Returns whether more are due. */
export function expireRows(group: Group, countMax: number): boolean {
  const { endedRows, context } = group;
  const isDue = (): boolean => endedRows.firstAtMs <= context.wallMs - ENDED_ROW_MS;
  for (let left = countMax; left > 0 && isDue(); left--) evict(group, endedRows.first);
  return isDue();
}

/** Evicts up to `countMax` of the rows that exceed the limit. The group that has the most to spare gives way first. */
export function evictExcess({ table, groups }: Context, countMax: number): void {
  let left = Math.min(countMax, table.rows.size - table.rowsMax);
  while (left > 0) {
    const all = [...groups.values()];
    const dead = all.reduce((sum, { deadRows }) => sum + deadRows.size, 0);
    const sparesDead = dead <= table.rowsMax * DEAD_ROWS_FRACTION;
    const group =
      (sparesDead ? largest(all, ({ endedRows }) => endedRows.size) : undefined) ??
      largest(all, (each) => heapsOf(each).reduce((sum, { size }) => sum + size, 0));
    const heap = group && heapsOf(group).find(({ size }) => size > 0);
    if (group === undefined || heap === undefined) return;
    for (let count = Math.min(left, heap.size, EVICTED_ROWS_PER_CHOICE); count > 0; count--) {
      evict(group, heap.first);
      left -= 1;
    }
  }
}

/** Least useful first. */
function heapsOf({ endedRows, deadRows, followedRows }: Group): RowHeap[] {
  return [endedRows, deadRows, followedRows];
}

/** Returns whether the group may store `count` more spans. At the limit, its owner's oldest spans are merged. */
export function makeRoomForSpans({ context, owner }: Group, count: number): boolean {
  if (context.spans.admits(owner, count)) return true;
  const sources = [...context.groups.values()]
    .filter((group) => group.owner === owner)
    .flatMap(({ partitions }) => partitions)
    .filter((source) => spanCountOf(source) > 1)
    .sort((one, other) => spanCountOf(other) - spanCountOf(one));
  return sources.some((source) => mergeOldest(source) && context.spans.admits(owner, count));
}

/** Merges the older half of the spans that the cursor and all lanes have passed. Returns false if there are none. */
function mergeOldest(source: Source): boolean {
  const passed = Math.min(source.cursor, lowestInLanes(source));
  const ends = [source.cancelled, source.forgotten]
    .flatMap((spans) => spans.within(0, passed, 2 * MERGED_SPANS_MAX))
    .map(({ to }) => to)
    .sort((one, other) => one - other);
  if (ends.length < 2) return false;
  const range = { from: 0, to: ends[Math.min(ends.length >> 1, MERGED_SPANS_MAX)] as number };
  removeSpan(source, "cancelled", range);
  addSpan(source, "forgotten", range);
  return true;
}

export function spansFull({ name }: Group): ProglogError {
  return limitError(
    "job_ids",
    `the group "${name}" cannot store more separate ranges of cancelled, redriven or discarded jobs: let its workers catch up, or give the servers more memory with the setting memory-limit`,
    { details: { retryable: "false" } },
  );
}

function largest(groups: readonly Group[], sizeOf: (group: Group) => number): Group | undefined {
  let found: Group | undefined;
  for (const group of groups) if (sizeOf(group) > (found ? sizeOf(found) : 0)) found = group;
  return found;
}
