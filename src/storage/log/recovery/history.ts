import { ENTRY_TYPE } from "#base";
import type { Entry } from "#base";
import { WRITE_FLOW } from "#threads";
import { controlAfter, controlOf } from "../format/control-entries.ts";
import type { Control, SideState } from "../format/control-entries.ts";
import { type DamagedRange, withPayload } from "../format/entry.ts";
import { decodeLogStart } from "../format/log-start.ts";
import type { LogStart } from "../format/log-start.ts";
import { isSkip } from "../format/skip-entry.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { changesTopicTable, type PastTopics } from "../topics/committed-topics.ts";
import { isPlaceholder, topicsIn } from "../topics/log-state.ts";
import { TopicTable } from "../topics/topic-table.ts";
import { skipLostTopics } from "./lost-topics.ts";

/**
 * Restores `state` from the segment's `.side` file, and applies the segment's entries to it. Returns the control state
 * after the last entry, or undefined if the `.side` file is damaged or the segment is sparse. Damaged entries are
 * skipped, and recorded in `segment.damage`.
 */
export async function replay(segment: Segment, state: SideState): Promise<Control | undefined> {
  const side = await segment.readSide();
  if (side === undefined) return undefined;
  let control = controlOf(side);
  let isSparse = false as boolean;
  state.restore(side.state);
  const { damage } = await segment.scan({
    flow: WRITE_FLOW,
    onEntry: (entry) => {
      isSparse = isSkip(entry);
      if (isSparse) return true;
      control = controlAfter(control, entry);
      state.apply(entry);
      return false;
    },
  });
  if (isSparse) return undefined;
  await skipLostTopics(segment, damage, state);
  const lost = damage.filter(({ fence }) => fence === undefined);
  if (lost.length > 0) segment.noteDamage(lost);
  return control;
}

/**
 * Returns the log start as of the entry `upToIndex`, or undefined if it cannot be read. Scanning one segment is enough,
 * because each segment's `.side` file stores the log start that results from all earlier entries.
 */
export async function lastLogStart(
  segments: SegmentList,
  upToIndex: number,
): Promise<LogStart | undefined> {
  const segment = segments.forIndex(upToIndex + 1) ?? segments.first;
  let start = (await segment.readSide())?.logStart;
  await segment.scan({
    onEntry: ({ index, type, payload }) => {
      if (index > upToIndex) return true;
      if (type === ENTRY_TYPE.logStart) start = decodeLogStart(payload);
      return undefined;
    },
  });
  return start;
}

/**
 * Computes the topic table as of entry `upToIndex`. Also returns the later entries that change the table, and the first
 * damaged range that had to be skipped.
 *
 * The replay starts at the nearest intact `.side` file before that point, and the result is undefined if there is no
 * usable one. `repaired` supplies good copies of entries that are still damaged on disk.
 */
export async function topicsBefore(
  segments: SegmentList,
  upToIndex: number,
  repaired: readonly Entry[] = [],
): Promise<PastTopics | undefined> {
  const { all } = segments;
  let first = Math.max(
    0,
    all.findLastIndex(({ firstIndex }) => firstIndex <= upToIndex + 1),
  );
  let side = await (all[first] as Segment).readSide();
  while (side === undefined && all[first - 1]?.isCold === false) {
    side = await (all[--first] as Segment).readSide();
  }
  // The state before entry 1 is empty, so its `.side` file is not needed.
  if (side === undefined && all[first]?.firstIndex !== 1) return undefined;
  if (side !== undefined && isPlaceholder(side) && side.firstIndex <= upToIndex) return undefined;
  const table = new TopicTable();
  if (side !== undefined) table.restore(topicsIn(side.state));
  const later: Entry[] = [];
  let lacked: DamagedRange | undefined;
  const onEntry = (entry: Entry): void => {
    if (entry.index <= upToIndex) {
      table.apply(entry);
    }
    // Copy the payload, because it is a view into the scan's larger read buffer.
    else if (changesTopicTable(entry)) {
      later.push(withPayload(entry, new Uint8Array(entry.payload)));
    }
  };
  const onDamage = (range: DamagedRange): void => {
    const { fence, fromIndex, toIndex } = range;
    if (fence !== undefined) return;
    const found = repaired.filter(({ index }) => fromIndex <= index && index <= toIndex);
    found.forEach(onEntry);
    if (found.length > toIndex - fromIndex) return;
    lacked ??= range;
    // Mark the table as incomplete, because the lost entries may have created topics.
    table.lost([]);
  };
  for (const segment of all.slice(first)) {
    // A sparse segment is scanned only if the `.side` file after it is damaged. Its skip entries cannot be replayed, so
    // treat everything from the first one to the end of the segment as damaged.
    const untilSkip = (entry: Entry, position: number): boolean => {
      if (isSkip(entry)) {
        const { end, sizeBytes: endPosition } = segment;
        const from = { fromIndex: entry.index, fromOffset: entry.baseOffset, position };
        onDamage({ ...from, toIndex: end.index - 1, toOffset: end.offset, endPosition });
      } else {
        onEntry(entry);
      }
      return isSkip(entry);
    };
    await segment.scan({ onEntry: untilSkip, onDamage });
  }
  return { index: upToIndex, topics: table.encode(), later, lacked };
}

/**
 * Returns the highest commit index that can be inferred from the sealed segments, or `known` if that is higher.
 *
 * Recovery must never replay a sparse segment, so the commit index must reach the end of every sparse segment. That is
 * safe, because skip entries replace only committed entries. The `.side` header after a sparse segment stores a high
 * enough commit index. If a header is lost, this also scans the segments beyond the stored commit index, to check
 * whether any of them is sparse. In a log that never commits (`openLog`), those are all segments.
 */
export async function provenCommitIndex(
  sealed: readonly Segment[],
  known: number,
  hasLostHeader: boolean,
): Promise<number> {
  const stored = sealed.reduce((most, { head }) => Math.max(most, head.commitIndex), known);
  if (!hasLostHeader) return stored;
  for (const segment of sealed.filter(({ end }) => end.index - 1 > stored).reverse()) {
    let isSparse = false as boolean;
    await segment.scan({ onEntry: (entry) => (isSparse = isSkip(entry)) });
    if (isSparse) return segment.end.index - 1;
  }
  return stored;
}
