/**
 * Reads the state records of version 1, which releases 0.3.0 to 0.9.0 wrote. Groups, sources, lanes and leases are
 * encoded as in `core/codec.ts`, with these differences:
 *
 * ```text
 * 1 group     ends after the epoch
 * 3 source    group id · partition · cursor · skipped · redrive topic id · redrive to · cleared u8
 * 4 lane      its trouble also has: not before · error
 * 6 controls  paused u8 · has choice u8 · [settled ranges · redriven ranges]
 * 7 cancelled replaces u8 · ranges
 * 8 hidden    key · cancelled to
 * 9 marks     count · (letter ranges · partition count · end offset…)…
 * 10 postponed key
 * ranges      count · (from · length)…
 * ```
 *
 * The header `policies` has the retry policy of each lease that names a worker. The header `outcomes` has, for each
 * source: unknown below · dead below · generation · discarded ranges. Release 0.3.0 wrote neither, and releases up to
 * 0.6.0 lack the second. Later records of a batch each repeat one lane with the text of its error.
 */
import type { DecodedRecord, FieldReader } from "#base";
import {
  OffsetSet,
  readGroupHead,
  readLease,
  readRun,
  shifted,
  stateReader,
} from "#groups/consumers/core";
import type { GrantValue, GroupValue, LaneValue, Ranges } from "#groups/consumers/core";

const ITEM = {
  group: 1,
  deleted: 2,
  source: 3,
  lane: 4,
  closed: 5,
  controls: 6,
  cancelled: 7,
  hidden: 8,
  marks: 9,
  postponed: 10,
} as const;
const FLAG = { front: 1, doomed: 2, trouble: 4 } as const;
const FLAGS_KNOWN = 127;
/** Stands for the text of an error that a later record has. */
export const ERROR_APART = "the text of the error is not available";

export interface OldLane extends LaneValue {
  readonly notBeforeMs: number;
  readonly wasPostponed: boolean;
  readonly error: string;
}

/** A passed record succeeded, unless it has a dead letter or is below `unknownBelow`. */
export interface Outcomes {
  readonly unknownBelow: number;
  readonly deadBelow: number;
  /** Each dead letter has it. It changed when the group was reset. */
  readonly generation: number;
  readonly discarded: Ranges;
}

export interface OldSource {
  cursor: number;
  skipped: number;
  /** For the dead letters: their topic, and the end of the redriven ones. The cursor and the lanes read those. */
  redriveTopicId: number;
  redriveTo: number;
  outcomes: Outcomes | undefined;
  cancelled: OffsetSet;
  readonly lanes: Map<number, OldLane>;
}

export interface OldGroup {
  value: GroupValue;
  /** Without it, all letters below `redriveTo` were redriven. With it, the cursor saw only those in `redriven`. */
  choice?: { readonly settled: Ranges; readonly redriven: Ranges } | undefined;
  /** For each redrive: its letters, and the ends of the partitions at that time. */
  marks: { readonly letters: Ranges; readonly ends: readonly number[] }[];
  readonly sources: Map<number, OldSource>;
}

export type OldGroups = Map<number, OldGroup>;

export function replayOld(
  groups: OldGroups,
  { offset, value, headers }: DecodedRecord,
  { isError, shiftMs }: { readonly isError: boolean; readonly shiftMs: number },
): void {
  if (value === null) return;
  const [policies, outcomes] = ["policies", "outcomes"].map((name) => {
    const bytes = headers.find(({ key }) => key === name)?.value;
    return bytes ? stateReader(bytes, offset) : undefined;
  });
  const fields = stateReader(value, offset);
  const version = fields.u8();
  if (version !== 1) throw fields.malformed(`has unsupported version ${version}`);
  let group: OldGroup | undefined;
  let source: OldSource | undefined;
  let grant: GrantValue | undefined;
  while (!fields.isAtEnd) {
    const item = fields.u8();
    if (item === ITEM.group) {
      const head = readGroupHead(fields);
      const sources = groups.get(head.id)?.sources ?? new Map<number, OldSource>();
      group = { value: head, marks: [], sources };
      groups.set(head.id, group);
    } else if (item === ITEM.controls && group !== undefined) {
      group.value = { ...group.value, isPaused: fields.u8() !== 0 };
      if (fields.u8() !== 0) {
        group.choice = { settled: readRanges(fields), redriven: readRanges(fields) };
      }
    } else if (item === ITEM.marks && group !== undefined) {
      group.marks = listOf(fields, () => ({
        letters: readRanges(fields),
        ends: listOf(fields, () => fields.varint()),
      }));
    } else if (item === ITEM.deleted) {
      groups.delete(fields.varint());
    } else if (item === ITEM.source) {
      source = replaySource(groups, fields);
      if (!isError) source.outcomes = outcomes && readOutcomes(outcomes);
    } else if (item === ITEM.lane && source !== undefined) {
      const lane = readLane(fields, grant, policies, shiftMs);
      grant = lane.lease?.grant ?? grant;
      const previous = source.lanes.get(lane.key);
      const isSame =
        lane.error === ERROR_APART && previous?.from === lane.from && previous.error !== "";
      source.lanes.set(lane.key, isSame ? { ...lane, error: previous.error } : lane);
    } else if ((item === ITEM.hidden || item === ITEM.postponed) && source !== undefined) {
      const lane = source.lanes.get(fields.varint());
      if (lane === undefined) throw fields.malformed("refers to a missing lane");
      const change =
        item === ITEM.hidden ? { cancelledTo: fields.varint() } : { wasPostponed: true };
      source.lanes.set(lane.key, { ...lane, ...change });
    } else if (item === ITEM.closed && source !== undefined) {
      source.lanes.delete(fields.varint());
    } else if (item === ITEM.cancelled && source !== undefined) {
      if (fields.u8() !== 0) source.cancelled = new OffsetSet();
      for (const range of readRanges(fields)) source.cancelled.add(range);
    } else {
      throw fields.malformed(`has an unexpected item of kind ${item}`);
    }
  }
}

function replaySource(groups: OldGroups, fields: FieldReader): OldSource {
  const sources = groups.get(fields.varint())?.sources;
  const partition = fields.varint();
  const values = {
    cursor: fields.varint(),
    skipped: fields.varint(),
    redriveTopicId: fields.varint(),
    redriveTo: fields.varint(),
  };
  const known = fields.u8() === 0 ? sources?.get(partition) : undefined;
  const source = {
    outcomes: undefined,
    cancelled: new OffsetSet(),
    lanes: new Map(),
    ...known,
    ...values,
  };
  sources?.set(partition, source);
  return source;
}

function readLane(
  fields: FieldReader,
  previous: GrantValue | undefined,
  policies: FieldReader | undefined,
  shiftMs: number,
): OldLane {
  const key = fields.varint();
  const flags = fields.u8();
  if (flags > FLAGS_KNOWN) throw fields.malformed("has a lane (record queue) with unknown flags");
  const hasTrouble = (flags & FLAG.trouble) !== 0;
  const trouble = (): number => (hasTrouble ? fields.varint() : 0);
  const from = fields.varint();
  return {
    key,
    from,
    hasHead: (flags & FLAG.front) !== 0,
    isDoomed: (flags & FLAG.doomed) !== 0,
    count: fields.varint(),
    leasedTo: from + fields.varint(),
    sinceMs: shifted(fields.varint(), shiftMs),
    suspectTo: trouble(),
    endedSerial: trouble(),
    failures: trouble(),
    expiries: trouble(),
    expiredProbes: trouble(),
    notBeforeMs: shifted(trouble(), shiftMs),
    error: hasTrouble ? fields.shortText() : "",
    lease: readLease(fields, flags, from, previous, policies),
    leasedLater: readRun(fields, flags, from),
    cancelledTo: 0,
    wasPostponed: false,
  };
}

function readOutcomes(fields: FieldReader): Outcomes {
  return {
    unknownBelow: fields.varint(),
    deadBelow: fields.varint(),
    generation: fields.varint(),
    discarded: readRanges(fields),
  };
}

function readRanges(fields: FieldReader): Ranges {
  return listOf(fields, () => {
    const from = fields.varint();
    return { from, to: from + fields.varint() };
  });
}

function listOf<T>(fields: FieldReader, read: () => T): T[] {
  const items: T[] = [];
  for (let count = fields.varint(); count > 0; count--) items.push(read());
  return items;
}
