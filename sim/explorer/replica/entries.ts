/** Each function appends entries to a log, and applies their meaning to its model. */
import assert from "node:assert/strict";
import {
  asTransactional,
  CopyBatchBuilder,
  encodeBatch,
  ENTRY_TYPE,
  RecordCursor,
} from "../../../src/base/index.ts";
import type { TopicSettings, TransactionResult } from "../../../src/base/index.ts";
import {
  checkCompaction,
  DEFAULT_PARTITION,
  encodeCompaction,
  encodeEnd,
  encodeLogStart,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  encodeTransaction,
  NEW_PRODUCER_ID,
} from "../../../src/storage/log/index.ts";
import type { LogStart, Partition, TransactionRow } from "../../../src/storage/log/index.ts";
import * as model from "../model/content.ts";
import type { ModelledLog } from "./history.ts";

/** The topic of transactions, and the compacted one. */
export const LEDGER = "ledger";
export const PRICES = "prices";
const TRANSACTIONAL_ID = "writer";
/** All surviving records fit into one batch. */
const COPY_BATCH_BYTES = 1_000;

interface RecordOptions {
  readonly bytes?: number;
  readonly key?: string;
  readonly value?: string;
}

export function nextOffsetOf({ history }: ModelledLog, topic: string): number {
  return model.topicOf(history.contentAt(), topic).slots.length;
}

export function createTopic(target: ModelledLog, name: string, settings: TopicSettings = {}): void {
  target.put(
    ENTRY_TYPE.topic,
    encodeTopicChange({ kind: "create", name, partitions: 1, settings }),
  );
}

/** A record of `LEDGER` begins or continues a transaction. */
export function produce(target: ModelledLog, topic: string, options: RecordOptions = {}): void {
  const baseOffset = nextOffsetOf(target, topic);
  const { bytes = 0, key, value = `<${topic} ${baseOffset} t${target.history.term}>` } = options;
  const stamp = topic === LEDGER ? { ...transactionOf(target).producer, sequence: 0 } : undefined;
  const record = {
    key: key === undefined ? null : Buffer.from(key),
    value: Buffer.from(value.padEnd(bytes)),
  };
  const batch = encodeBatch([record], { nowMs: 1, stamp, baseOffset, leaderEpoch: 1 });
  if (stamp !== undefined) asTransactional(batch);
  const change = model.append(topic, { value, key, status: stamp && "open" });
  if (topic === "default") {
    target.put(ENTRY_TYPE.records, batch, change, value);
    return;
  }
  const { topicId, partition } = partitionOf(target, topic);
  target.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition, batch }]), change, value);
}

/** Appends a little more than one segment. */
export function fillSegment(target: ModelledLog): void {
  for (const topic of ["busy", "default", "busy"]) produce(target, topic, { bytes: 700 });
}

export function erase(target: ModelledLog, topic: string, offset: number): void {
  const { topicId, partition } =
    topic === "default" ? DEFAULT_PARTITION : partitionOf(target, topic);
  const payload = encodeRemovals([], [{ topicId, partition, from: offset, to: offset + 1 }]);
  target.put(ENTRY_TYPE.removal, payload, model.erase(topic, offset));
}

export function removeBefore(target: ModelledLog, topic: string, offset: number): void {
  const { topicId, partition, lowestOffset, nextOffset, appendedBytes } = partitionOf(
    target,
    topic,
  );
  if (offset <= lowestOffset) return;
  const removedBytes = Math.round(appendedBytes * (offset / nextOffset));
  const payload = encodeRemovals([{ topicId, partition, offset, removedBytes }]);
  target.put(ENTRY_TYPE.removal, payload, model.removeBefore(topic, offset));
}

export function putLogStart(target: ModelledLog, start: LogStart): void {
  target.put(
    ENTRY_TYPE.logStart,
    encodeLogStart(start, target.log.control.featureLevel),
    model.removeBefore("default", start.offset),
  );
}

/** Commits the removal of everything that is older than a record of `default`. Deletes no segment. */
export async function expireBefore(target: ModelledLog, offset: number): Promise<void> {
  const { log, history } = target;
  const content = history.contentAt();
  const { sequence } = model.topicOf(content, "default").slots[offset] ?? assert.fail();
  for (const [name, { slots }] of Object.entries(content.topics)) {
    if (name === "default" || name === PRICES) continue;
    removeBefore(target, name, slots.filter((slot) => slot.sequence < sequence).length);
  }
  await target.commit();
  await log.retention.topics.findFirstNeededIndex();
  putLogStart(target, log.retention.logStartAt(Math.max(offset, log.control.logStart.offset)));
  await target.commit();
}

export function initTransactions(target: ModelledLog): void {
  const payload = encodeTransaction({
    kind: "init",
    producer: { id: NEW_PRODUCER_ID, epoch: 0 },
    transactionalId: TRANSACTIONAL_ID,
    owner: "owner",
    timeoutMs: 60_000,
    previous: undefined,
  });
  target.put(ENTRY_TYPE.transaction, payload);
}

/** Adds a record to the transaction, and ends it. */
export function endTransaction(target: ModelledLog, result: TransactionResult): void {
  const { log, history, machine } = target;
  produce(target, LEDGER);
  const row = transactionOf(target);
  const end = { result, next: row.producer, term: history.term, appendedAt: machine.clock.now() };
  target.put(
    ENTRY_TYPE.transaction,
    encodeEnd(log.topics, row, end),
    model.endTransaction(LEDGER, result),
  );
}

/** Commits each step of a round of compaction. The model selects the surviving records. */
export async function compact(target: ModelledLog): Promise<void> {
  const { history, machine } = target;
  produce(target, PRICES, { key: "a" });
  const { topicId, partition, lowestOffset, nextOffset, appendedBytes } = partitionOf(
    target,
    PRICES,
  );
  const id = { topicId, partition };
  target.put(
    ENTRY_TYPE.compaction,
    encodeCompaction({ kind: "begin", ...id, offset: lowestOffset }),
  );
  const copyId = history.lastIndex;
  await target.commit();

  const change = model.compact(PRICES);
  const builder = new CopyBatchBuilder(lowestOffset, COPY_BATCH_BYTES);
  for (const [baseOffset, { key = "", value, status }] of model
    .topicOf(change(history.contentAt()), PRICES)
    .slots.entries()) {
    if (baseOffset < lowestOffset || status === "hidden") continue;
    const record = { key: Buffer.from(key), value: Buffer.from(value) };
    const cursor = new RecordCursor();
    cursor.open(encodeBatch([record], { nowMs: 1, baseOffset }));
    assert.ok(cursor.next() && builder.add(cursor));
  }
  const origin = { ...id, appendedAt: machine.clock.now() };
  for (const batch of builder.finish(history.term)) {
    target.put(
      ENTRY_TYPE.topicRecords,
      encodeParts([{ topicId: copyId, partition: 0, origin, batch }]),
    );
  }
  await target.commit();

  const removed = { removedBytes: appendedBytes, removedRecords: 0, tombstones: undefined };
  const step = { kind: "switch", ...id, copyId, offset: nextOffset, ...removed } as const;
  checkCompaction(step, target.log.topics);
  target.put(ENTRY_TYPE.compaction, encodeCompaction(step), change);
  await target.commit();
}

function partitionOf({ log }: ModelledLog, topic: string): Partition {
  return log.topics.named(topic)?.partitions[0] ?? assert.fail(`the log lacks the topic ${topic}`);
}

function transactionOf({ log }: ModelledLog): TransactionRow {
  return log.topics.transactions.named(TRANSACTIONAL_ID) ?? assert.fail("the log lacks a producer");
}
