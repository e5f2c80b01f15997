/**
 * The committed log, from the messages between replicas, and what each switch may drop. It uses no code of
 * the log. The rules of the subject:
 *
 * - L1: a read returns the committed record that was appended at an offset, or none. The offsets of a
 *   stream rise strictly, also across servers (`readers.ts`).
 * - L2: reading from the start gives the latest value of each key, on every replica, or an error.
 * - L3: a record is missing only if it was aborted, erased, removed, replaced by a committed one, or an
 *   expired tombstone before the last record. Topics that have not enabled compaction lose no record.
 * - L4: records younger than the minimum lag are all there.
 * - L5: replicas return equal bytes at equal commit indexes, and no dropped record (`readers.ts`).
 * - L6: after an erasure, no read and no new copy has the content. After `reclaim()`, no file has it
 *   (`operator.ts`).
 * - L7: a copy has at most one record for each key. Without writes and faults, each key ends with one
 *   record, and each deleted key with none, unless its tombstone is the last record (`run.ts`).
 * - L8: a due round that fits into a term finishes despite frequent elections, even beside one that does not
 *   (`elections.ts`).
 *
 * W1 to W5 judge the consumers (`workers.ts`), and T4 compares the tables of replicas, with their copies.
 */
import type { TopicPartition } from "../../src/base/index.ts";
import { CommittedChain, type Report } from "../checkers/index.ts";
import type { EntryFacts, PartFacts, RecordFacts, RoundFacts } from "./entries.ts";

/**
 * `state` is compacted, `mixed` also has retention, and `former` is a `compact` topic without
 * `compaction.enabled`, as old logs have them. `busy` has only retention, and exists in the subject `years`.
 */
export const TOPICS = { state: "state", mixed: "mixed", former: "former", busy: "busy" } as const;
export const PERMANENT: readonly string[] = [TOPICS.state, TOPICS.former];

export function isCompacted({ topic }: Partition): boolean {
  return topic === TOPICS.state || topic === TOPICS.mixed;
}

/** The settings of the compacted topics. */
export interface Ages {
  readonly lagMsMin: number;
  readonly deleteRetentionMs: number;
}

type State = "open" | "committed" | "aborted" | "marker";

export interface Stored extends RecordFacts {
  readonly appendedAt: number;
  state: State;
  /** The entries that erased it, and that switched to a copy without it. Infinity until then. */
  erasedIndex: number;
  droppedIndex: number;
  /** The time of the first switch to a copy with this record. */
  copiedAt: number;
}

export interface Partition {
  readonly topic: string;
  readonly topicId: number;
  readonly number: number;
  /** By offset. */
  readonly records: Stored[];
  /** By producer id. */
  readonly open: Map<number, Stored[]>;
  lowestOffset: number;
  /** The end of the current copy. */
  compactedTo: number;
  /** The last switch. */
  switchIndex: number;
  /** The switches and erasures, which change the bytes of a read. */
  readonly changes: number[];
}

interface Copy {
  readonly records: Map<number, RecordFacts>;
  end: number;
}

export interface LedgerListener {
  appended(to: Partition, record: Stored): void;
  /** It is aborted, erased, removed or dropped. */
  gone(from: Partition, record: Stored): void;
}

export class Ledger extends CommittedChain<EntryFacts> {
  readonly partitions: Partition[] = [];
  listener: LedgerListener | undefined;
  /** Gets the `erasedValues` of each range that is forgotten. */
  onForgotten: ((values: readonly string[]) => void) | undefined;
  readonly #report: Report;
  readonly #count: (name: string) => void;
  readonly #ages: Ages;
  /** By topic id. */
  readonly #topics = new Map<number, Partition[]>();
  /** Those that have not become current, by id. */
  readonly #copies = new Map<number, Copy>();

  constructor(ages: Ages, report: Report, count: (name: string) => void) {
    super();
    this.#ages = ages;
    this.#report = report;
    this.#count = count;
    this.#create("default", 1);
  }

  partition(of: { readonly topicId: number; readonly partition: number }): Partition | undefined {
    return this.#topics.get(of.topicId)?.[of.partition];
  }

  named({ topic, partition }: TopicPartition): Partition {
    const found = this.partitions.find((each) => each.topic === topic && each.number === partition);
    if (found === undefined) throw new Error(`the creation of ${topic} is not committed`);
    return found;
  }

  /** The parts of erased values by which files can be searched for them. */
  get erasedValues(): string[] {
    const records = this.partitions.flatMap((partition) => partition.records);
    return marksOf(records.filter(({ erasedIndex }) => erasedIndex < Infinity));
  }

  protected override apply(facts: EntryFacts): void {
    switch (facts.kind) {
      case "create":
        if (facts.name in TOPICS) this.#create(facts.name, facts.partitions);
        break;
      case "delete":
        if (this.#topics.get(facts.topicId)?.some((each) => survivorsOf(each).length > 0)) {
          this.#report("L3", `entry ${this.index} deletes a topic that has records`);
        }
        break;
      case "remove":
        for (const removal of facts.removals) this.#remove(this.partition(removal), removal.offset);
        for (const range of facts.erasures ?? []) this.#erase(this.partition(range), range);
        for (const range of facts.forgotten ?? []) this.#forget(this.partition(range), range);
        break;
      case "append":
        for (const part of facts.parts) this.#add(part, facts.appendedAt);
        break;
      case "begin":
        this.#count("rounds");
        this.#copies.set(this.index, { records: new Map(), end: facts.offset });
        break;
      case "switch":
        this.#switch(facts);
        break;
      case "cancel":
        this.#count("cancels");
        break;
      case "change":
        break;
    }
  }

  #create(topic: string, count: number): void {
    const partitions = Array.from({ length: count }, (_, number): Partition => {
      const offsets = { lowestOffset: 0, compactedTo: 0, switchIndex: 0 };
      return {
        topic,
        topicId: this.index,
        number,
        records: [],
        open: new Map(),
        changes: [],
        ...offsets,
      };
    });
    this.#topics.set(this.index, partitions);
    this.partitions.push(...partitions);
  }

  #remove(from: Partition | undefined, offset: number): void {
    if (from === undefined) return;
    if (PERMANENT.includes(from.topic)) {
      this.#report("L3", `entry ${this.index} removes the records of ${nameOf(from)}`);
    }
    for (const record of from.records.slice(from.lowestOffset, offset)) this.#gone(from, record);
    from.lowestOffset = Math.max(from.lowestOffset, offset);
    this.#count("removals");
  }

  #erase(of: Partition | undefined, range: { readonly from: number; readonly to: number }): void {
    if (of === undefined) return;
    for (const record of of.records.slice(range.from, range.to)) {
      record.erasedIndex = Math.min(record.erasedIndex, this.index);
      this.#gone(of, record);
    }
    of.changes.push(this.index);
    this.#count(range.from < of.compactedTo ? "erasuresInCopies" : "otherErasures");
  }

  #forget(of: Partition | undefined, range: { readonly from: number; readonly to: number }): void {
    if (of === undefined) return;
    const records = of.records.slice(range.from, range.to);
    const live = records.find(
      ({ offset, droppedIndex }) => offset >= of.lowestOffset && droppedIndex === Infinity,
    );
    if (live !== undefined) {
      this.#report(
        "Y4",
        `entry ${this.index} forgets the erasure of the live offset ${live.offset} of ${nameOf(of)}`,
      );
    }
    this.#count("forgottenRanges");
    this.onForgotten?.(marksOf(records));
  }

  #add(part: PartFacts, appendedAt: number): void {
    const copy = this.#copies.get(part.topicId);
    const to = this.partition(part);
    if (part.from !== (copy?.end ?? to?.records.length ?? part.from)) {
      this.#report("T5", `entry ${this.index} does not continue topic ${part.topicId}`);
    } else if (copy !== undefined) {
      for (const record of part.records) copy.records.set(record.offset, record);
      copy.end = part.to;
    } else if (to !== undefined) {
      this.#append(to, part, appendedAt);
    }
  }

  #append(to: Partition, { records, producerId, marker }: PartFacts, appendedAt: number): void {
    const state = marker ? "marker" : producerId === undefined ? "committed" : "open";
    const never = { erasedIndex: Infinity, droppedIndex: Infinity, copiedAt: Infinity };
    const stored = records.map((record): Stored => ({ appendedAt, state, ...record, ...never }));
    to.records.push(...stored);
    if (marker === undefined) for (const record of stored) this.listener?.appended(to, record);
    if (producerId === undefined) return;
    const open = to.open.get(producerId) ?? [];
    if (marker === undefined) {
      to.open.set(producerId, [...open, ...stored]);
      return;
    }
    to.open.delete(producerId);
    this.#count(`${marker}Markers`);
    for (const record of open) {
      record.state = marker === "commit" ? "committed" : "aborted";
      if (marker === "abort") this.#gone(to, record);
    }
  }

  #switch(facts: RoundFacts): void {
    const of = this.partition(facts);
    const copy = this.#copies.get(facts.copyId);
    const fail = (rule: string, what: string): void => {
      const where = `${of && nameOf(of)} below ${facts.offset}`;
      this.#report(rule, `entry ${this.index} switches to a copy of ${where} that ${what}`);
    };
    if (of === undefined || !isCompacted(of) || copy?.end !== facts.offset) {
      fail("L3", copy?.end === facts.offset ? "is not allowed" : `ends at ${copy?.end}`);
      return;
    }
    /** By key: the last record that is not erased. */
    const latest = new Map<string | null, Stored>();
    for (const record of of.records.slice(of.lowestOffset, facts.offset).reverse()) {
      const { key } = record;
      const kept = copy.records.get(record.offset);
      const problem =
        kept === undefined
          ? this.#drop(of, record, latest.has(key), facts.appendedAt)
          : problemOfKept(record, kept, latest.get(key));
      if (problem !== undefined) fail(problem[0], `${problem[1]} at ${record.offset}`);
      if (kept !== undefined) record.copiedAt = Math.min(record.copiedAt, facts.appendedAt);
      if (record.state !== "committed" || key === null) continue;
      if (record.erasedIndex === Infinity && !latest.has(key)) latest.set(key, record);
    }
    this.#copies.delete(facts.copyId);
    of.compactedTo = facts.offset;
    of.switchIndex = this.index;
    of.changes.push(this.index);
    this.#count("switches");
  }

  #drop(of: Partition, record: Stored, isReplaced: boolean, nowMs: number): Problem {
    if (record.droppedIndex < Infinity) return undefined;
    record.droppedIndex = this.index;
    this.#gone(of, record);
    if (record.state === "open") return ["L3", "passes an open transaction"];
    if (record.state === "aborted") this.#count("droppedAborted");
    if (record.state !== "committed" || record.erasedIndex < Infinity) return undefined;
    const ageMs = nowMs - record.appendedAt;
    if (ageMs < this.#ages.lagMsMin) return ["L4", `lacks a record of ${ageMs} ms`];
    if (isReplaced) {
      this.#count("droppedReplaced");
      return undefined;
    }
    if (record.key === null || record.value !== null) return ["L3", "lacks the record"];
    if (record === lastRecordOf(of)) return ["L3", "lacks the last record"];
    this.#count("expiredTombstones");
    const isExpired = nowMs - record.copiedAt >= this.#ages.deleteRetentionMs;
    return isExpired ? undefined : ["L3", "lacks a tombstone that has not expired"];
  }

  #gone(from: Partition, record: Stored): void {
    if (record.state !== "marker") this.listener?.gone(from, record);
  }
}

function marksOf(records: readonly Stored[]): string[] {
  return records.flatMap(({ value }) => value?.match(/<v\d+>/) ?? []);
}

type Problem = readonly [rule: string, what: string] | undefined;

/** `later`: the last record with the same key, if that is another one. */
function problemOfKept(record: Stored, kept: RecordFacts, later: Stored | undefined): Problem {
  if (record.state !== "committed") return ["L1", `has a record that is ${record.state}`];
  if (record.droppedIndex < Infinity) return ["L5", "has a dropped record again"];
  if (record.erasedIndex < Infinity) {
    return isBlank(kept) ? undefined : ["L6", "has erased content"];
  }
  if (kept.content !== record.content) return ["L1", `has ${kept.content} for ${record.content}`];
  if (later === undefined) return undefined;
  if (later.droppedIndex < Infinity) return ["L2", "lets a deleted key return"];
  return ["L7", "has a replaced record"];
}

/** An erased record in a batch. */
export function isBlank({ key, value }: RecordFacts): boolean {
  return key === null && value === null;
}

/** The last committed record, even if it is gone. */
export function lastRecordOf({ records }: Partition): Stored | undefined {
  return records.findLast(({ state }) => state === "committed");
}

/** The records that readers get now. */
export function survivorsOf({ records, lowestOffset }: Partition): Stored[] {
  return records
    .slice(lowestOffset)
    .filter(({ state }) => state === "committed")
    .filter(({ erasedIndex, droppedIndex }) => Math.min(erasedIndex, droppedIndex) === Infinity);
}

export function nameOf({ topic, number }: Partition): string {
  return `${topic}-${number}`;
}
