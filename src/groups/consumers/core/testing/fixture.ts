/** A test fixture that runs one consumer group in memory. Arrays stand in for the partitions and the state topic. */
import assert from "node:assert/strict";
import { JOB_ID_HEADER } from "#base";
import type { ConsumerOrder, WorkOutcome } from "#base";
import { emptyState, replay } from "../codec.ts";
import { Dispatcher } from "../dispatcher.ts";
import { type StateEntry, takeEntry } from "../entries.ts";
import { Offer } from "../choose-leases.ts";
import type { Offered, Poll } from "../choose-leases.ts";
import type { Found, KeyRange, SourceRecords } from "../records.ts";
import { applyResult } from "../results.ts";
import type { Verdict } from "../results.ts";
import type { Group, LaneLimits, Source } from "../state.ts";
import type { StoredState } from "../values.ts";

export const POLL: Poll = {
  worker: "w",
  requestId: "",
  maxLeases: 10,
  runRecords: 1,
  leaseMs: 1_000,
  attempts: 3,
  isEndless: false,
  delayMsMin: 100,
  delayMsMax: 400,
};

export class ArrayRecords implements SourceRecords {
  /** The key hash at each offset, or undefined for an erased record. */
  keys: (number | undefined)[] = [];
  /** The job id at each offset, if the record has one. */
  ids: (string | undefined)[] = [];
  /** The offsets that never had a record, as opposed to erased ones. */
  readonly gaps: Set<number> = new Set<number>();
  lowest = 0;
  isCompacted = false;
  rangeRecords = 100;
  isInMemory: () => boolean = () => true;

  get end(): number {
    return this.keys.length;
  }

  addGap(length: number): void {
    for (let count = 0; count < length; count++) this.gaps.add(this.keys.push(undefined) - 1);
  }

  exists(offset: number): boolean {
    return offset >= this.lowest && this.keys[offset] !== undefined;
  }

  keysAt(offset: number): KeyRange | undefined {
    assert.ok(offset >= this.lowest && offset < this.end);
    if (!this.isInMemory()) return undefined;
    const from = offset - (offset % this.rangeRecords);
    const to = Math.min(this.end, from + this.rangeRecords);
    const all = Array.from({ length: to - from }, (_, at) => from + at);
    const offsets = all.filter((each) => this.exists(each));
    const keys = offsets.map((each) => this.keys[each] as number);
    const gapsBelow = (end: number): number =>
      all.filter((each) => each < end && this.gaps.has(each)).length;
    return { from, to, offsets, keys, gapsBelow };
  }

  recordAt(offset: number): Found | undefined {
    if (!this.isInMemory()) return undefined;
    if (!this.exists(offset)) return { kind: "gone" };
    const id = this.ids[offset];
    const headers =
      id === undefined ? [] : [{ key: JOB_ID_HEADER, value: new TextEncoder().encode(id) }];
    const record = { offset, term: 1, timestampMs: 1, key: null, value: null, headers };
    return { kind: "record", record, bytes: 100 };
  }
}

export class Fixture {
  core: Dispatcher = new Dispatcher();
  readonly partitions: ArrayRecords[];
  readonly letters: ArrayRecords = new ArrayRecords();
  /** The simulated state topic, indexed by offset. Records below `lowest` are treated as deleted. */
  readonly log: Uint8Array[] = [];
  lowest = 0;
  nowMs = 1_000;
  /** If set, the wall clock is manual, and shows this time. */
  manualMs: number | undefined;
  hasPriorities = false;
  laneLimits: LaneLimits | undefined;

  constructor(order: ConsumerOrder, partitionCount = 1) {
    this.partitions = Array.from({ length: partitionCount }, () => new ArrayRecords());
    this.begin();
    const value = { name: "g", topic: "t", topicId: 5, owner: "", order, epoch: 77 };
    this.core.create(value, new Array<number>(partitionCount).fill(0));
    this.commit();
  }

  get group(): Group {
    return this.core.get("g", "t") ?? assert.fail("the group exists");
  }

  get records(): ArrayRecords {
    return this.partitions[0] as ArrayRecords;
  }

  readonly recordsOf = ({ partition }: Source): ArrayRecords =>
    this.partitions[partition] ?? this.letters;

  begin(): void {
    const { nowMs, manualMs } = this;
    const manual = { isManual: manualMs !== undefined, skippedMs: manualMs };
    this.core.begin({ nowMs, wallMs: manualMs ?? nowMs, offset: this.log.length, ...manual });
  }

  commit(): StateEntry {
    const { bytes } = this.core.context.changes;
    const entry = takeEntry(this.core.context);
    assert.ok(entry.record.length <= 1 + bytes, "the estimate of an entry is an upper bound");
    this.log.push(entry.complete?.() ?? entry.record);
    this.begin();
    return entry;
  }

  stored(): StoredState {
    const stored: StoredState = emptyState();
    for (const [offset, record] of this.log.entries()) {
      if (offset >= this.lowest) replay(stored, record, offset);
    }
    return stored;
  }

  /** Simulates a leader change: discards uncommitted changes, and restores the group from its stored state. */
  failOver(): void {
    this.core = new Dispatcher(this.laneLimits, undefined, this.stored());
    this.begin();
    Array.from(this.core.restore());
  }

  pass(ms: number): void {
    this.nowMs += ms;
    this.begin();
    this.core.expire(this.nowMs);
  }

  offer(poll: Partial<Poll> = {}): Offered[] {
    const offer = new Offer(this.group, this.recordsOf, this.hasPriorities);
    return offer.take({ ...POLL, ...poll });
  }

  lease(poll: Partial<Poll> = {}): Offered[] {
    const offered = this.offer(poll);
    this.commit();
    return offered;
  }

  report({ token, to }: Offered, outcome: WorkOutcome = "done", offset: number = to - 1): Verdict {
    return applyResult(this.group, { lease: token, offset, outcome }, POLL);
  }
}
