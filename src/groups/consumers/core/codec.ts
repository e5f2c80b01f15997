/**
 * The records of `CONSUMERS_TOPIC`. A record holds new values, not commands, so replay makes no decisions. Numbers are
 * varints, and strings are encoded by `FieldWriter`.
 *
 * ```text
 * record   version u8 · items
 * 1 group    id · name · topic · topic id · owner · order u8 · epoch
 * 2 deleted  id
 * 3 source   group id · partition · cursor · skipped · redrive topic id · redrive to · cleared u8
 * 4 lane     key · flags u8 · from · count · leased to − from · since · [trouble] · [lease] · [run]
 * 5 closed   key
 * 6 controls paused u8 · has choice u8 · [settled ranges · redriven ranges]
 * 7 cancelled replaces u8 · ranges
 * 8 hidden   key · cancelled to
 * 9 marks    count · (letter ranges · partition count · end offset…)…
 * 10 postponed key
 * ranges   count · (from · length)…
 * run      count · (offset − the offset before it)…, for the leased records after `from`
 * trouble  suspect to · ended serial · failures · expiries · expired probes · not before · error
 * lease    serial · its from − from · its to − from · [worker · request id · lease ms · endless u8]
 * ```
 *
 * A lane item belongs to the preceding source item. A lease that omits its worker has the previous lease's worker.
 *
 * A controls item belongs to the preceding group item. It is omitted if the group is not paused and has no `Choice` of
 * dead letters.
 *
 * A cancelled item adds to, or replaces, the cancelled offsets of the preceding source item. They last until the source
 * is cleared.
 *
 * A hidden item and a postponed item each follow the item of the lane with that key.
 *
 * A marks item belongs to the preceding group item, which has no marks without it.
 *
 * Retry policies are stored in a record header. For each lease that names a worker, the header holds attempts · minimum
 * delay · maximum delay. −1 means unspecified, and −2 means unlimited.
 *
 * `Outcomes` are stored in another header. For each source, it holds unknown below · dead below · generation ·
 * discarded ranges. Records of release 0.3.0 have neither header, and those up to 0.6.0 lack the second.
 *
 * An error text can quote the failed record, and must be erased with it. The lane item therefore holds the placeholder
 * `ERROR_APART`, and a separate state record repeats the lane with the real text. Erasing that state record loses only
 * the text.
 */
import { FieldReader, FieldWriter, ProglogError } from "#base";
import type { ConsumerOrder } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { OffsetSet } from "./offset-set.ts";
import { numbersIn, rangesIn } from "./ranges.ts";
import { shifted } from "./values.ts";
import type {
  GrantValue,
  GroupValue,
  LaneValue,
  LeaseValue,
  Outcomes,
  Ranges,
  RedriveMark,
  RetryPolicy,
  SourceValue,
  StoredGroup,
  StoredGroups,
  StoredSource,
} from "./values.ts";

const VERSION = 1;
/** The placeholder for a lane's error text, which is stored in a separate state record. */
export const ERROR_APART = "the text of the error is not available";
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
const FLAG = { front: 1, doomed: 2, trouble: 4, lease: 8, probe: 16, grant: 32, run: 64 } as const;
const FLAGS_KNOWN = 127;
const POLICY_FIELDS = ["attempts", "delayMsMin", "delayMsMax"] as const;
const NOT_STATED = -1;
const NO_LIMIT = -2;
const ORDERS: readonly ConsumerOrder[] = ["key", "partition", "none"];

/** Upper bounds of the encoded sizes. A varint has at most 8 bytes, and a UTF-16 unit at most 3. */
export const SOURCE_BYTES_MAX = 50;
export const RANGE_BYTES_MAX = 16;
export const DELETED_BYTES_MAX = 9;
/** The overhead of the separate state record that holds a lane's error text: its version, key and framing. */
const ERROR_RECORD_BYTES_MAX = 64;

export function groupBytesMax({ name, topic, owner, choice, marks = [] }: GroupValue): number {
  const redriveBytes = RANGE_BYTES_MAX * rangesIn(choice) + 8 * numbersIn(marks);
  return 41 + name.length + topic.length + 3 * owner.length + redriveBytes;
}

export function laneBytesMax(lane: LaneValue): number {
  const { error, lease, from, leasedTo, count, cancelledTo = 0 } = lane;
  const { worker = "", requestId = "" } = lease?.grant ?? {};
  // Leased offsets are stored as varint deltas. A delta of n takes at most n bytes, so all deltas together take at most
  // `leasedTo - from` bytes.
  const runBytes =
    leasedTo > from + 1
      ? 2 + Math.min(leasedTo - from, 8 * count, 8 * baseLimits.runRecordsMax)
      : 0;
  const leaseBytes = lease === undefined ? 0 : 55 + 3 * (worker.length + requestId.length);
  const itemBytes = (cancelledTo > from ? 17 : 0) + (lane.wasPostponed === true ? 9 : 0);
  const bytes = 92 + runBytes + leaseBytes + itemBytes;
  if (error === "") return bytes;
  const textBytes = ERROR_APART.length + Math.min(3 * error.length, baseLimits.laneErrorBytesMax);
  return 2 * bytes + textBytes + SOURCE_BYTES_MAX + ERROR_RECORD_BYTES_MAX;
}

/** Encodes changes to the consumer groups as one state record, in the format described at the top of this file. */
export class StateWriter {
  readonly #fields: FieldWriter;
  #outcomes: FieldWriter | undefined;
  #grant: GrantValue | undefined;
  readonly #policies: GrantValue["policy"][] = [];

  constructor(bytesExpected?: number) {
    this.#fields = new FieldWriter(bytesExpected);
    this.#fields.u8(VERSION);
  }

  group(group: GroupValue): void {
    const fields = this.#fields;
    fields.u8(ITEM.group);
    fields.varint(group.id);
    fields.shortText(group.name);
    fields.shortText(group.topic);
    fields.varint(group.topicId);
    fields.text(group.owner);
    fields.u8(ORDERS.indexOf(group.order));
    fields.varint(group.epoch);
    const { isPaused = false, choice } = group;
    if (!isPaused && choice === undefined) return;
    fields.u8(ITEM.controls);
    fields.u8(isPaused ? 1 : 0);
    fields.u8(choice === undefined ? 0 : 1);
    for (const ranges of choice === undefined ? [] : [choice.settled, choice.redriven]) {
      writeRanges(fields, ranges);
    }
  }

  marks(marks: readonly RedriveMark[]): void {
    if (marks.length === 0) return;
    const fields = this.#fields;
    fields.u8(ITEM.marks);
    fields.varint(marks.length);
    for (const { letters, ends } of marks) {
      writeRanges(fields, letters);
      fields.varint(ends.length);
      for (const end of ends) fields.varint(end);
    }
  }

  deleted(groupId: number): void {
    this.#fields.u8(ITEM.deleted);
    this.#fields.varint(groupId);
  }

  /** `isCleared` tells replay to drop the lanes that earlier records stored for this source. */
  source(groupId: number, source: SourceValue, isCleared: boolean): void {
    const fields = this.#fields;
    fields.u8(ITEM.source);
    fields.varint(groupId);
    fields.varint(source.partition);
    fields.varint(source.cursor);
    fields.varint(source.skipped);
    fields.varint(source.redriveTopicId);
    fields.varint(source.redriveTo);
    fields.u8(isCleared ? 1 : 0);
  }

  /**
   * Encodes the `Outcomes` of the source that was just written. Outcomes are matched to sources by position, so a state
   * record must have them for either all of its sources or none.
   */
  outcomesOfSource({ unknownBelow, deadBelow, generation, discarded }: Outcomes): void {
    const fields = (this.#outcomes ??= new FieldWriter(SOURCE_BYTES_MAX));
    fields.varint(unknownBelow);
    fields.varint(deadBelow);
    fields.varint(generation);
    writeRanges(fields, discarded);
  }

  cancelled(ranges: Ranges, replaces: boolean): void {
    this.#fields.u8(ITEM.cancelled);
    this.#fields.u8(replaces ? 1 : 0);
    writeRanges(this.#fields, ranges);
  }

  lane(lane: LaneValue, error: string = lane.error): void {
    const fields = this.#fields;
    const { lease, from, leasedLater, cancelledTo = 0 } = lane;
    const hasTrouble = isTroubled(lane);
    let flags = (lane.hasHead ? FLAG.front : 0) | (lane.isDoomed ? FLAG.doomed : 0);
    if (hasTrouble) flags |= FLAG.trouble;
    if (leasedLater !== undefined) flags |= FLAG.run;
    if (lease !== undefined) {
      flags |= FLAG.lease | (lease.isProbe ? FLAG.probe : 0);
      if (lease.grant !== this.#grant) flags |= FLAG.grant;
    }
    fields.u8(ITEM.lane);
    fields.varint(lane.key);
    fields.u8(flags);
    fields.varint(from);
    fields.varint(lane.count);
    fields.varint(lane.leasedTo - from);
    fields.varint(lane.sinceMs);
    if (hasTrouble) this.#trouble(lane, error);
    if (lease !== undefined) this.#lease(lease, from);
    if (leasedLater !== undefined) this.#run(leasedLater, from);
    if (cancelledTo <= from) return;
    fields.u8(ITEM.hidden);
    fields.varint(lane.key);
    fields.varint(cancelledTo);
  }

  postponed(key: number): void {
    this.#fields.u8(ITEM.postponed);
    this.#fields.varint(key);
  }

  closed(key: number): void {
    this.#fields.u8(ITEM.closed);
    this.#fields.varint(key);
  }

  finish(): Uint8Array {
    return this.#fields.finishAsView();
  }

  outcomes(): Uint8Array | undefined {
    return this.#outcomes?.finishAsView();
  }

  /** Encodes the retry policies of the leases written so far. Returns undefined if none of them has a retry policy. */
  policies(): Uint8Array | undefined {
    if (this.#policies.every((policy) => policy === undefined)) return undefined;
    const fields = new FieldWriter();
    for (const policy of this.#policies) {
      for (const name of POLICY_FIELDS) {
        const value = policy?.[name] ?? NOT_STATED;
        fields.varint(value === Infinity ? NO_LIMIT : value);
      }
    }
    return fields.finishAsView();
  }

  #run(offsets: readonly number[], from: number): void {
    const fields = this.#fields;
    fields.varint(offsets.length);
    offsets.forEach((offset, at) => fields.varint(offset - (offsets[at - 1] ?? from)));
  }

  #trouble(lane: LaneValue, error: string): void {
    const fields = this.#fields;
    fields.varint(lane.suspectTo);
    fields.varint(lane.endedSerial);
    fields.varint(lane.failures);
    fields.varint(lane.expiries);
    fields.varint(lane.expiredProbes);
    fields.varint(lane.notBeforeMs);
    fields.shortText(error);
  }

  #lease({ serial, from, to, grant }: LeaseValue, laneFrom: number): void {
    const fields = this.#fields;
    fields.varint(serial);
    fields.varint(from - laneFrom);
    fields.varint(to - laneFrom);
    if (grant === this.#grant) return;
    this.#grant = grant;
    this.#policies.push(grant.policy);
    fields.shortText(grant.worker);
    fields.shortText(grant.requestId);
    fields.varint(grant.leaseMs);
    fields.u8(grant.isEndless ? 1 : 0);
  }
}

function isTroubled(lane: LaneValue): boolean {
  const sum = lane.suspectTo + lane.endedSerial + lane.failures + lane.expiries;
  return sum > 0 || lane.notBeforeMs !== 0 || lane.error !== "";
}

export interface ReplayOptions {
  readonly policies?: Uint8Array | null | undefined;
  readonly outcomes?: Uint8Array | null | undefined;
  /**
   * True if this state record only supplies an error text for the preceding one. Replay then leaves the source's
   * `Outcomes` unchanged.
   */
  readonly isError?: boolean;
  /** Replay adds this many milliseconds to every timestamp in the state record. */
  readonly shiftMs?: number;
}

/**
 * Applies the record at `offset`. Throws `UNSUPPORTED_FORMAT` for a record that this version does not understand:
 * ignoring it could redeliver finished records or lose unfinished ones.
 */
export function replay(
  groups: StoredGroups,
  record: Uint8Array,
  offset: number,
  options: ReplayOptions = {},
): void {
  const readerOf = (bytes: Uint8Array): FieldReader =>
    new FieldReader(bytes, (why) => unsupported(offset, why));
  const fields = readerOf(record);
  const policies = options.policies ? readerOf(options.policies) : undefined;
  const outcomes = options.outcomes ? readerOf(options.outcomes) : undefined;
  const version = fields.u8();
  if (version !== VERSION) throw fields.malformed(`has unsupported version ${version}`);
  let group: StoredGroup | undefined;
  let source: StoredSource | undefined;
  let grant: GrantValue | undefined;
  while (!fields.isAtEnd) {
    const item = fields.u8();
    if (item === ITEM.group) {
      const value = readGroup(fields);
      const sources = groups.get(value.id)?.sources ?? new Map<number, StoredSource>();
      group = { value, sources };
      groups.set(value.id, group);
    } else if (item === ITEM.controls && group !== undefined) {
      group.value = { ...group.value, ...readControls(fields) };
    } else if (item === ITEM.marks && group !== undefined) {
      group.value = { ...group.value, marks: readMarks(fields) };
    } else if (item === ITEM.deleted) {
      groups.delete(fields.varint());
    } else if (item === ITEM.source) {
      source = replaySource(groups, fields, outcomes && readOutcomes(outcomes), options);
    } else if (item === ITEM.lane && source !== undefined) {
      const lane = readLane(fields, grant, policies, options.shiftMs ?? 0);
      grant = lane.lease?.grant ?? grant;
      const previous = source.lanes.get(lane.key);
      const isSame =
        lane.error === ERROR_APART && previous?.from === lane.from && previous.error !== "";
      source.lanes.set(lane.key, isSame ? { ...lane, error: previous.error } : lane);
    } else if (item === ITEM.hidden && source !== undefined) {
      const lane = source.lanes.get(fields.varint());
      if (lane === undefined) throw fields.malformed("hides the records of a missing lane");
      source.lanes.set(lane.key, { ...lane, cancelledTo: fields.varint() });
    } else if (item === ITEM.postponed && source !== undefined) {
      const lane = source.lanes.get(fields.varint());
      if (lane === undefined) throw fields.malformed("postpones a missing lane");
      source.lanes.set(lane.key, { ...lane, wasPostponed: true });
    } else if (item === ITEM.closed && source !== undefined) {
      source.lanes.delete(fields.varint());
    } else if (item === ITEM.cancelled && source !== undefined) {
      if (fields.u8() !== 0 || source.cancelled === undefined) source.cancelled = new OffsetSet();
      for (const range of readRanges(fields)) source.cancelled.add(range);
    } else {
      throw fields.malformed(`has an unexpected item of kind ${item}`);
    }
  }
}

function readGroup(fields: FieldReader): GroupValue {
  const id = fields.varint();
  const name = fields.shortText();
  const topic = fields.shortText();
  const topicId = fields.varint();
  const owner = fields.text();
  const order = ORDERS[fields.u8()];
  if (order === undefined) throw fields.malformed("has an unknown ordering mode");
  return { id, name, topic, topicId, owner, order, epoch: fields.varint() };
}

function readControls(fields: FieldReader): Pick<GroupValue, "isPaused" | "choice"> {
  const isPaused = fields.u8() !== 0;
  if (fields.u8() === 0) return { isPaused };
  return { isPaused, choice: { settled: readRanges(fields), redriven: readRanges(fields) } };
}

function readMarks(fields: FieldReader): RedriveMark[] {
  const marks = [];
  for (let count = fields.varint(); count > 0; count--) {
    const letters = readRanges(fields);
    const ends = [];
    for (let left = fields.varint(); left > 0; left--) ends.push(fields.varint());
    marks.push({ letters, ends });
  }
  return marks;
}

function writeRanges(fields: FieldWriter, ranges: Ranges): void {
  fields.varint(ranges.length);
  for (const { from, to } of ranges) {
    fields.varint(from);
    fields.varint(to - from);
  }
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
  const ranges = [];
  for (let count = fields.varint(); count > 0; count--) {
    const from = fields.varint();
    ranges.push({ from, to: from + fields.varint() });
  }
  return ranges;
}

function replaySource(
  groups: StoredGroups,
  fields: FieldReader,
  written: Outcomes | undefined,
  { isError = false }: ReplayOptions,
): StoredSource {
  // The group can be unknown if the state record that defined it was deleted after a state rewrite. Ignoring this
  // source is then safe, because the rewrite stored the group's full state later in the log.
  const sources = groups.get(fields.varint())?.sources;
  const value: SourceValue = {
    partition: fields.varint(),
    cursor: fields.varint(),
    skipped: fields.varint(),
    redriveTopicId: fields.varint(),
    redriveTo: fields.varint(),
  };
  const known = fields.u8() === 0 ? sources?.get(value.partition) : undefined;
  const outcomes = isError ? known?.outcomes : written;
  const lanes = known?.lanes ?? new Map<number, LaneValue>();
  const source: StoredSource = { value, lanes, ...(outcomes && { outcomes }) };
  if (known?.cancelled !== undefined) source.cancelled = known.cancelled;
  sources?.set(value.partition, source);
  return source;
}

function readLane(
  fields: FieldReader,
  previous: GrantValue | undefined,
  policies: FieldReader | undefined,
  shiftMs: number,
): LaneValue {
  const key = fields.varint();
  const flags = fields.u8();
  if (flags > FLAGS_KNOWN) throw fields.malformed("has a lane (record queue) with unknown flags");
  const hasTrouble = (flags & FLAG.trouble) !== 0;
  const from = fields.varint();
  return {
    key,
    from,
    hasHead: (flags & FLAG.front) !== 0,
    isDoomed: (flags & FLAG.doomed) !== 0,
    count: fields.varint(),
    leasedTo: from + fields.varint(),
    sinceMs: shifted(fields.varint(), shiftMs),
    suspectTo: hasTrouble ? fields.varint() : 0,
    endedSerial: hasTrouble ? fields.varint() : 0,
    failures: hasTrouble ? fields.varint() : 0,
    expiries: hasTrouble ? fields.varint() : 0,
    expiredProbes: hasTrouble ? fields.varint() : 0,
    notBeforeMs: hasTrouble ? shifted(fields.varint(), shiftMs) : 0,
    error: hasTrouble ? fields.shortText() : "",
    lease:
      (flags & FLAG.lease) === 0 ? undefined : readLease(fields, flags, from, previous, policies),
    ...((flags & FLAG.run) !== 0 && { leasedLater: readRun(fields, from) }),
  };
}

function readRun(fields: FieldReader, from: number): number[] {
  const offsets: number[] = [];
  for (let count = fields.varint(); count > 0; count--) {
    offsets.push((offsets.at(-1) ?? from) + fields.varint());
  }
  return offsets;
}

function readLease(
  fields: FieldReader,
  flags: number,
  laneFrom: number,
  previous: GrantValue | undefined,
  policies: FieldReader | undefined,
): LeaseValue {
  const serial = fields.varint();
  const from = laneFrom + fields.varint();
  const to = laneFrom + fields.varint();
  const grant = (flags & FLAG.grant) === 0 ? previous : readGrant(fields, policies);
  if (grant === undefined) throw fields.malformed("has a lease without a worker");
  return { serial, from, to, isProbe: (flags & FLAG.probe) !== 0, grant };
}

function readGrant(fields: FieldReader, policies: FieldReader | undefined): GrantValue {
  return {
    worker: fields.shortText(),
    requestId: fields.shortText(),
    leaseMs: fields.varint(),
    isEndless: fields.u8() !== 0,
    ...(policies && { policy: readPolicy(policies) }),
  };
}

function readPolicy(fields: FieldReader): GrantValue["policy"] {
  let policy: Partial<RetryPolicy> | undefined;
  for (const name of POLICY_FIELDS) {
    const value = fields.varint();
    if (value !== NOT_STATED) policy = { ...policy, [name]: value === NO_LIMIT ? Infinity : value };
  }
  return policy;
}

function unsupported(offset: number, why: string): ProglogError {
  return new ProglogError(
    "UNSUPPORTED_FORMAT",
    `record ${offset} of the consumer group state ${why}: a newer version of proglog may have written it, so upgrade this server`,
  );
}
