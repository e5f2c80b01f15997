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
 * The side and control state at the end of a segment, computed from its `.side` file and entries. Returns undefined if
 * the `.side` file is damaged, or the segment is sparse. Lost entries are noted in the segment.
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
 * The log start that is in effect after the entry `upToIndex`. Reads at most one segment, because
 * its `.side` file has the state before it. Undefined if it cannot be read.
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
 * The topics after the entry `upToIndex`, and the first damaged range that was skipped. Reads from the
 * segment with that entry to the end, or from an earlier one if the state before it is damaged.
 * `repaired` has entries that are still damaged on the disk. Undefined if there is no state to start from.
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
    // Copied, because the payload is a view of a larger buffer.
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
    // The lost entries may have created topics.
    table.lost([]);
  };
  for (const segment of all.slice(first)) {
    // The scan reaches a skip only if the state after its segment is damaged. The rest of that segment then counts as
    // lost.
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
 * The commit index that the sealed segments prove, if it is above `known`. Only committed entries are skipped, and
 * recovery must never replay them. The `.side` file after a sparse segment stores the commit index, but that file can
 * be damaged, so the few segments above the commit index are also searched for a skip.
 */
export async function provenCommitIndex(
  sealed: readonly Segment[],
  known: number,
): Promise<number> {
  const stored = sealed.reduce((most, { head }) => Math.max(most, head.commitIndex), known);
  for (const segment of sealed.filter(({ end }) => end.index - 1 > stored).reverse()) {
    let isSparse = false as boolean;
    await segment.scan({ onEntry: (entry) => (isSparse = isSkip(entry)) });
    if (isSparse) return segment.end.index - 1;
  }
  return stored;
}
