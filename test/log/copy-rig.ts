/** Writes records with keys and rounds of compaction, and says without the log what readers must get. */
import assert from "node:assert/strict";
import {
  asTransactional,
  batchEndOffset,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
} from "../../src/base/index.ts";
import type { Entry, EntryType, TopicSettings } from "../../src/base/index.ts";
import {
  encodeLogStart,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  offsetsOf,
} from "../../src/storage/log/index.ts";
import type {
  CommittedPartition,
  Log,
  Partition,
  PartitionId,
} from "../../src/storage/log/index.ts";
import { beginCopy, fillCopy, switchToCopy } from "./rounds.ts";
import type { Put, RoundOptions, Switch } from "./rounds.ts";

/** The partition after an entry. A record is "offset key=value", "offset key", or only its offset if it is erased. */
export interface Snapshot {
  readonly lowest: number;
  readonly records: readonly string[];
}

export const COMPACT: TopicSettings = { "cleanup.policy": "compact" };
/** The first entry is the feature level, and the second one creates the topic. */
export const PLACE: PartitionId = { topicId: 2, partition: 1 };
const OTHER: PartitionId = { topicId: 2, partition: 0 };
const PADDING = ".".repeat(60);

export class CopyRig {
  log: Log;
  /** By index − 1. */
  readonly entries: Entry[] = [];
  readonly snapshots: Snapshot[] = [];

  constructor(log: Log, settings: TopicSettings = COMPACT) {
    this.log = log;
    this.put(ENTRY_TYPE.featureLevel, Uint8Array.of(4, 0, 0, 0));
    const change = { kind: "create", name: "prices", partitions: 2, settings } as const;
    this.put(ENTRY_TYPE.topic, encodeTopicChange(change));
  }

  /** The model after the last entry. */
  get model(): Snapshot {
    return this.snapshots.at(-1) ?? { lowest: 0, records: [] };
  }

  /** The row after the last entry. */
  get row(): Partition {
    return this.log.topics.partition(PLACE) ?? assert.fail("the topic is deleted");
  }

  put(type: EntryType, payload: Uint8Array, after: Snapshot = this.model): void {
    const { log } = this;
    const appendedAt = Math.max(Date.UTC(2026, 5, 1), log.lastAppendedAt + 1);
    const place = { index: log.lastIndex + 1, term: 1, baseOffset: log.nextOffset, appendedAt };
    const entry = { ...place, type, recordCount: 0, payload };
    assert.equal(log.entries.conflictWith(entry), undefined);
    log.append(entry);
    this.entries.push(entry);
    this.snapshots.push(after);
  }

  /** One batch. A text is "key=value", or "key" for a tombstone. */
  write(...texts: readonly string[]): void {
    const { nextOffset } = this.row;
    const { lowest, records } = this.model;
    const added = texts.map((text, at) => `${nextOffset + at} ${text}`);
    const payload = encodeParts([{ ...PLACE, batch: keyedBatch(texts, nextOffset) }]);
    this.put(ENTRY_TYPE.topicRecords, payload, { lowest, records: [...records, ...added] });
  }

  /** Commits records of the other partition and removes them, until there is another segment. */
  async roll(): Promise<void> {
    for (
      const { segmentCount } = this.log.entries;
      this.log.entries.segmentCount === segmentCount;
    ) {
      const offset = this.log.topics.partition(OTHER)?.nextOffset ?? 0;
      const batch = keyedBatch([`other=${"x".repeat(500)}`], offset);
      this.put(ENTRY_TYPE.topicRecords, encodeParts([{ ...OTHER, batch }]));
      const removal = { ...OTHER, offset: offset + 1, removedBytes: 0 };
      this.put(ENTRY_TYPE.removal, encodeRemovals([removal]));
      await this.commit();
    }
  }

  removeBefore(offset: number, removedBytes = 0): void {
    const records = this.model.records.filter((each) => offsetOf(each) >= offset);
    const after = { lowest: Math.max(offset, this.model.lowest), records };
    this.put(ENTRY_TYPE.removal, encodeRemovals([{ ...PLACE, offset, removedBytes }]), after);
  }

  erase(offset: number): void {
    const records = this.model.records.map((each) =>
      offsetOf(each) === offset ? `${offset}` : each,
    );
    const payload = encodeRemovals([], [{ ...PLACE, from: offset, to: offset + 1 }]);
    this.put(ENTRY_TYPE.removal, payload, { lowest: this.model.lowest, records });
  }

  begin(): Promise<number> {
    return beginCopy(this.log, this.#put, PLACE);
  }

  /** Commits all entries first. */
  async fill(options: RoundOptions = {}): Promise<Switch> {
    await this.commit();
    return fillCopy(this.log, this.#put, options);
  }

  /** Does not commit the switch. */
  async switchTo(step: Switch, dropTombstones = false): Promise<void> {
    const { lowest, records } = this.model;
    const below = records.filter((each) => offsetOf(each) < step.offset);
    const last = new Map(below.map((each) => [keyOf(each), each]));
    const stays = (each: string): boolean => {
      if (offsetOf(each) >= step.offset) return true;
      const isLast = keyOf(each) !== undefined && last.get(keyOf(each)) === each;
      return isLast && (!dropTombstones || each.includes("="));
    };
    const after = { lowest, records: records.filter(stays) };
    await switchToCopy(this.log, (type, payload) => this.put(type, payload, after), step);
  }

  /** A whole round, committed. */
  async round(options: RoundOptions = {}): Promise<void> {
    await this.begin();
    await this.switchTo(await this.fill(options), options.dropTombstones);
    await this.commit();
  }

  async commit(index: number = this.log.lastIndex): Promise<void> {
    await this.log.sync();
    this.log.setCommitIndex(index);
  }

  async truncate(fromIndex: number): Promise<void> {
    await this.log.sync();
    await this.log.truncation.removeFrom(fromIndex);
    this.forgetFrom(fromIndex);
  }

  forgetFrom(index: number): void {
    this.entries.length = this.snapshots.length = index - 1;
  }

  /** Commits all entries, deletes the segments that are not needed, and rewrites the others. */
  async free(): Promise<void> {
    const { log } = this;
    await this.commit();
    await log.retention.topics.findFirstNeededIndex();
    const start = log.retention.logStartAt(0);
    this.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
    await this.commit();
    while ((await log.retention.startAt(start)) > 0);
    await log.retention.reclaim.run();
  }

  /** Compares a read with the model after the last committed entry. */
  async check(skipped = 0, maxBytes = 1_000, log: Log = this.log): Promise<void> {
    const { lowest, records } = this.snapshots[log.committedTopics.index - 1] as Snapshot;
    assert.equal(readsOf(log).lowestOffset, lowest);
    const from = lowest + skipped;
    const wanted = records.filter((each) => offsetOf(each) >= from);
    assert.deepEqual(await readAllRecords(log, from, maxBytes), wanted, `from ${from}`);
  }

  readonly #put: Put = (type, payload) => this.put(type, payload);
}

export function readsOf(log: Log): CommittedPartition {
  return log.records.partition(
    log.committedTopics.table.partition(PLACE) ?? assert.fail("no topic"),
  );
}

/** The records from `from` on, as a `Snapshot` has them. */
export async function readAllRecords(log: Log, from = 0, maxBytes = 1_000): Promise<string[]> {
  const reads = readsOf(log);
  const options = { maxBytes, limitOffset: reads.stableOffset };
  const records: string[] = [];
  for (let next = from; next < options.limitOffset;) {
    const batches = await reads.readBatches(next, options);
    assert.ok(batches.length > 0);
    for (const batch of batches) {
      const start = offsetsOf(batch).from;
      assert.ok(start === next || (start < next && next === from), "batches are consecutive");
      for (const { offset, key, value } of decodeBatch(batch)) {
        const valueText = value === null ? "" : `=${textOf(value).slice(0, -PADDING.length)}`;
        const text = key === null ? "" : ` ${textOf(key)}${valueText}`;
        if (offset >= from) records.push(`${offset}${text}`);
      }
      next = batchEndOffset(batch);
    }
  }
  return records;
}

/** With a `producer`, the batch belongs to its transaction. */
export function keyedBatch(
  texts: readonly string[],
  baseOffset: number,
  producer?: { readonly id: number; readonly epoch: number },
): Uint8Array {
  const records = texts.map((text) => {
    const [key = "", value] = text.split("=");
    return {
      key: Buffer.from(key),
      value: value === undefined ? null : Buffer.from(value + PADDING),
    };
  });
  const stamp = producer && { ...producer, sequence: 0 };
  const batch = encodeBatch(records, { nowMs: 1, baseOffset, leaderEpoch: 1, stamp });
  if (producer !== undefined) asTransactional(batch);
  return batch;
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString();
}

function offsetOf(record: string): number {
  return parseInt(record, 10);
}

function keyOf(record: string): string | undefined {
  return record.split(/[ =]/)[1];
}
