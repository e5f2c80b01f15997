/** Writes transactions into a log, and says without the log what each kind of reader must get. */
import assert from "node:assert/strict";
import {
  asTransactional,
  batchEndOffset,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  isGapBatch,
  isMarkerBatch,
} from "../../src/base/index.ts";
import type {
  EntryType,
  Isolation,
  TopicSettings,
  TransactionResult,
} from "../../src/base/index.ts";
import {
  encodeEnd,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  encodeTransaction,
  NEW_PRODUCER_ID,
  offsetsOf,
  successorOf,
} from "../../src/storage/log/index.ts";
import type {
  CommittedPartition,
  Log,
  Partition,
  TransactionRow,
} from "../../src/storage/log/index.ts";

/** A partition as "topic/number". */
export type Place = `${string}/${number}`;

/** What an offset has. */
interface Slot {
  /** The value, or the result in a marker. */
  text: string;
  state: "visible" | "open" | "aborted" | "marker";
  readonly writer?: string | undefined;
}

interface ModelPartition {
  readonly slots: Slot[];
  lowest: number;
  /** The transactional ids that have added it. */
  readonly added: Set<string>;
}

type Model = Map<Place, ModelPartition>;

export const ISOLATIONS = [undefined, "committed", "uncommitted"] as const;
export const GAP = "gap";
export const ERASED = "erased";

export class TransactionRig {
  log: Log;
  term = 1;
  /** The earliest time of the next entry. */
  nowMs: number = Date.UTC(2026, 5, 1);
  /** The change of the model by each entry. */
  #steps: { readonly index: number; readonly change: (model: Model) => void }[] = [];
  #records = 0;

  constructor(log: Log) {
    this.log = log;
    this.put(ENTRY_TYPE.featureLevel, Uint8Array.of(3, 0, 0, 0));
  }

  /** An entry of `default` must have one record. */
  put(type: EntryType, payload: Uint8Array, change?: (model: Model) => void): void {
    const { log } = this;
    const index = log.lastIndex + 1;
    const place = {
      index,
      term: this.term,
      baseOffset: log.nextOffset,
      appendedAt: this.#nextTime,
    };
    const entry = { ...place, type, recordCount: type === ENTRY_TYPE.records ? 1 : 0, payload };
    assert.equal(log.entries.conflictWith(entry), undefined);
    log.append(entry);
    if (change !== undefined) this.#steps.push({ index, change });
  }

  get #nextTime(): number {
    return Math.max(this.nowMs, this.log.lastAppendedAt + 1);
  }

  async commit(index: number = this.log.lastIndex): Promise<void> {
    await this.log.sync();
    this.log.setCommitIndex(index);
  }

  async truncate(fromIndex: number): Promise<void> {
    await this.log.sync();
    await this.log.truncation.removeFrom(fromIndex);
    this.#steps = this.#steps.filter(({ index }) => index < fromIndex);
  }

  /** Replaces a topic with the same name. */
  create(name: string, partitions = 1, settings: TopicSettings = {}): void {
    const payload = encodeTopicChange({ kind: "create", name, partitions, settings });
    this.put(ENTRY_TYPE.topic, payload, (model) => {
      for (let partition = 0; partition < partitions; partition++) {
        model.set(`${name}/${partition}`, { slots: [], lowest: 0, added: new Set() });
      }
    });
  }

  /** The id must have no open transaction. */
  init(transactionalId: string): void {
    const known = this.log.topics.transactions.named(transactionalId)?.producer;
    const producer = known === undefined ? { id: NEW_PRODUCER_ID, epoch: 0 } : successorOf(known);
    const init = { producer, transactionalId, owner: "owner", timeoutMs: 60_000, previous: known };
    this.put(ENTRY_TYPE.transaction, encodeTransaction({ kind: "init", ...init }));
  }

  add(writer: string, place: Place): void {
    const { producer } = this.row(writer);
    const payload = encodeTransaction({ kind: "add", producer, partitions: [this.at(place)] });
    this.put(ENTRY_TYPE.transaction, payload, (model) => of(model, place).added.add(writer));
  }

  addOffsets(writer: string, offsets: Uint8Array): void {
    const { producer } = this.row(writer);
    this.put(ENTRY_TYPE.transaction, encodeTransaction({ kind: "offsets", producer, offsets }));
  }

  /** Appends one batch, without a transaction if `writer` is undefined. */
  produce(writer: string | undefined, place: Place, count = 1, bytes = 20): void {
    const texts = Array.from({ length: count }, () => `${this.#records++}`.padEnd(bytes, "."));
    const { topicId, partition, nextOffset: baseOffset } = this.at(place);
    const stamp = writer === undefined ? undefined : { ...this.row(writer).producer, sequence: 0 };
    const records = texts.map((text) => ({ value: Buffer.from(text) }));
    const batch = encodeBatch(records, { nowMs: 1, stamp, baseOffset, leaderEpoch: 1 });
    if (writer !== undefined) asTransactional(batch);
    this.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition, batch }]), (model) => {
      const { slots, added } = of(model, place);
      const state = writer === undefined ? "visible" : "open";
      for (const text of texts) slots.push({ text, state, writer });
      if (writer !== undefined) added.add(writer);
    });
  }

  /** With `isRenamed`, the id continues with a new producer id. */
  end(writer: string, result: TransactionResult, isRenamed = false): void {
    const row = this.row(writer);
    const next = isRenamed ? { id: NEW_PRODUCER_ID, epoch: 0 } : row.producer;
    const options = { result, next, term: this.term, appendedAt: this.#nextTime };
    this.put(ENTRY_TYPE.transaction, encodeEnd(this.log.topics, row, options), (model) => {
      for (const { slots, added } of model.values()) {
        if (!added.delete(writer)) continue;
        for (const slot of slots) {
          if (slot.state !== "open" || slot.writer !== writer) continue;
          slot.state = result === "commit" ? "visible" : "aborted";
        }
        slots.push({ text: result, state: "marker" });
      }
    });
  }

  removeBefore(place: Place, offset: number): void {
    const { topicId, partition, appendedBytes: removedBytes } = this.at(place);
    const payload = encodeRemovals([{ topicId, partition, offset, removedBytes }]);
    this.put(ENTRY_TYPE.removal, payload, (model) => (of(model, place).lowest = offset));
  }

  erase(place: Place, from: number, to: number): void {
    const { topicId, partition } = this.at(place);
    this.put(
      ENTRY_TYPE.removal,
      encodeRemovals([], [{ topicId, partition, from, to }]),
      (model) => {
        for (const slot of of(model, place).slots.slice(from, to)) {
          if (slot.state !== "marker") slot.text = ERASED;
        }
      },
    );
  }

  row(writer: string): TransactionRow {
    return this.log.topics.transactions.named(writer) ?? assert.fail(`${writer} has no row`);
  }

  /** The partition after the last entry. */
  at(place: Place, table = this.log.topics): Partition {
    const [name = "", partition] = place.split("/");
    return table.named(name)?.partitions[Number(partition)] ?? assert.fail(`there is no ${place}`);
  }

  reads(place: Place): CommittedPartition {
    return this.log.records.partition(this.at(place, this.log.committedTopics.table));
  }

  /** What a reader gets for each offset from `from` on. */
  async read(
    place: Place,
    isolation?: Isolation,
    { from = this.reads(place).lowestOffset, maxBytes = 1_000 } = {},
  ): Promise<string[]> {
    const reads = this.reads(place);
    const options = { maxBytes, limitOffset: reads.highWatermark, isolation };
    const texts: string[] = [];
    for (let next = from; ;) {
      const batches = await reads.readBatches(next, options);
      if (batches.length === 0) return texts;
      for (const batch of batches) {
        const skipped = next - offsetsOf(batch).from;
        assert.ok(skipped === 0 || (skipped > 0 && next === from), "batches are consecutive");
        texts.push(...textsOf(batch).slice(skipped));
        next = batchEndOffset(batch);
      }
    }
  }

  /** Compares all kinds of reads with the model after the last committed entry. */
  async check(choose: (below: number) => number = () => 0): Promise<void> {
    const model: Model = new Map();
    for (const { index, change } of this.#steps) if (index <= this.log.commitIndex) change(model);
    for (const [place, { slots, lowest }] of model) {
      const open = slots.findIndex(({ state }) => state === "open");
      const stable = open < 0 ? slots.length : Math.max(open, lowest);
      const { lowestOffset, stableOffset, highWatermark } = this.reads(place);
      assert.deepEqual([lowestOffset, stableOffset, highWatermark], [lowest, stable, slots.length]);
      for (const isolation of ISOLATIONS) {
        const from = lowest + choose(2) * choose(slots.length - lowest + 1);
        const end = isolation === "uncommitted" ? slots.length : stable;
        const wanted = slots.slice(from, end).map(({ text, state }) => {
          if (state === "marker") return isolation === undefined ? GAP : text;
          return state === "aborted" && isolation !== "uncommitted" ? GAP : text;
        });
        const maxBytes = [100_000, 400, 1][choose(3)];
        const found = await this.read(place, isolation, { from, maxBytes });
        assert.deepEqual(found, wanted, `${place} from ${from}, ${isolation ?? "native"}`);
      }
    }
  }
}

function of(model: Model, place: Place): ModelPartition {
  return model.get(place) ?? assert.fail(`the model has no ${place}`);
}

function textsOf(batch: Uint8Array): string[] {
  const { from, to } = offsetsOf(batch);
  if (isGapBatch(batch)) return Array.from({ length: to - from }, () => GAP);
  return decodeBatch(batch).map(({ key, value }) => {
    if (value === null) return ERASED;
    if (isMarkerBatch(batch)) return key?.[3] === 1 ? "commit" : "abort";
    return Buffer.from(value).toString();
  });
}
