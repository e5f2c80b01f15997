import assert from "node:assert/strict";
import { test } from "node:test";
import {
  asTransactional,
  checkBatchChecksum,
  decodeBatch,
  emptyBatch,
  encodeBatch,
  ENTRY_TYPE,
  MARKER_BYTES,
  markerBatch,
  readBatchHeader,
} from "#base";
import type { EntryType } from "#base";
import { encodeParts, encodeTopicChange, PART_HEAD_BYTES } from "../format/topic-entry.ts";
import {
  decodeTransaction,
  encodeTransaction,
  NEW_PRODUCER_ID,
} from "../format/transaction-entry.ts";
import type { TransactionChange } from "../format/transaction-entry.ts";
import * as baseLimits from "../../../base/limits.ts";
import { transactionsIn } from "./table-layout.ts";
import { TopicTable } from "./topic-table.ts";
import { encodeEnd, successorOf } from "./transaction-end.ts";
import type { TransactionRow } from "./transaction-table.ts";

/** A table with the topic 1. Each entry is applied to a decoded copy too, which must stay equal. */
function newTable(partitions = 2) {
  const table = new TopicTable();
  let index = 0;
  const put = (type: EntryType, payload: Uint8Array): number => {
    const copy = new TopicTable();
    copy.restore(table.encode());
    index += 1;
    const entry = {
      index,
      term: 1,
      type,
      baseOffset: 0,
      appendedAt: index,
      recordCount: 0,
      payload,
    };
    for (const each of [table, copy]) each.apply(entry);
    assert.deepEqual(copy.encode(), table.encode());
    assert.equal(
      transactionsIn(table.encode()).oldestOpenIndex,
      table.transactions.oldestOpenIndex,
    );
    return index;
  };
  const change = (head: TransactionChange): number =>
    put(ENTRY_TYPE.transaction, encodeTransaction(head));
  const init = (transactionalId: string, owner = "", dropped: number[] = []): TransactionRow => {
    const producer = { id: NEW_PRODUCER_ID, epoch: 0 };
    change({ kind: "init", producer, transactionalId, owner, timeoutMs: 5, dropped });
    return table.transactions.named(transactionalId) as TransactionRow;
  };
  const produce = ({ producer }: TransactionRow, partition = 0): void => {
    const baseOffset = table.partition({ topicId: 1, partition })?.nextOffset ?? 0;
    const options = { nowMs: 1, baseOffset, stamp: { ...producer, sequence: 0 } };
    const batch = asTransactional(encodeBatch([{ value: null }, { value: null }], options));
    put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId: 1, partition, batch }]));
  };
  const end = (row: TransactionRow, result: "abort" | "commit"): void => {
    const options = { result, next: successorOf(row.producer), previous: row.producer };
    put(ENTRY_TYPE.transaction, encodeEnd(table, row, { ...options, term: 1, appendedAt: 1 }));
  };
  put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "create", name: "a", partitions, settings: {} }));
  return { table, transactions: table.transactions, put, change, init, produce, end };
}

const FIRST = { topicId: 1, partition: 0 };

test("each kind of entry is decoded as it was encoded, and malformed ones are refused", () => {
  const producer = { id: 2 ** 40, epoch: 32_766 };
  const previous = { id: 7, epoch: 1 };
  const aborted = [{ ...FIRST, firstOffset: 2 ** 50 }];
  const changes: TransactionChange[] = [
    {
      kind: "init",
      producer,
      transactionalId: "ü",
      owner: "o",
      timeoutMs: 9,
      previous,
      dropped: [3],
    },
    { kind: "add", producer, partitions: [FIRST, { topicId: 5, partition: 9 }] },
    { kind: "offsets", producer, offsets: Uint8Array.of(1, 2) },
    { kind: "end", producer, result: "abort", next: previous, previous: undefined, aborted },
    { kind: "end", producer, result: "commit", next: producer, previous, aborted: [] },
  ];
  for (const change of changes) {
    const payload = encodeTransaction(change);
    assert.deepEqual(decodeTransaction(payload), change);
    for (const bad of [payload.subarray(0, -1), payload.with(4, 4), payload.with(5, 4)]) {
      assert.throws(() => decodeTransaction(bad), { code: "UNSUPPORTED_FORMAT" });
    }
  }
});

test("a marker is Kafka's control batch, and stays one without its record", () => {
  const options = { producer: { id: 9, epoch: 2 }, offset: 4, leaderEpoch: 3, timestampMs: 5 };
  const marker = markerBatch({ ...options, result: "commit" });
  const header = readBatchHeader(marker);
  checkBatchChecksum(marker, header);
  const { attributes, baseSequence, producerId, baseOffset } = header;
  assert.deepEqual([attributes, baseSequence, producerId, baseOffset], [0x30, -1, 9, 4]);
  const [record] = decodeBatch(marker);
  assert.deepEqual([record?.key, record?.value], [Uint8Array.of(0, 0, 0, 1), new Uint8Array(6)]);
  assert.equal(marker.length, MARKER_BYTES);
  assert.equal(readBatchHeader(emptyBatch(marker)).attributes, 0x30);
});

test("the oldest transaction with records in a partition holds its stable offset", () => {
  const { table, transactions, change, init, produce, end } = newTable();
  const stable = (): number | undefined => table.partition(FIRST)?.stableOffset;
  const x = init("x");
  const y = init("y");
  change({ kind: "add", producer: x.producer, partitions: [FIRST] });
  produce(y);
  produce(x);
  produce(y);
  assert.deepEqual([stable(), [...transactions.open]], [0, [x, y]]);
  end(y, "commit");
  assert.equal(stable(), 2);
  end(x, "abort");
  assert.equal(stable(), 8);
  assert.equal(transactions.countsOf(FIRST)?.visibleEnd, 6);
  assert.deepEqual([x.lastResult, x.producer.epoch, x.previous?.epoch], ["abort", 1, 0]);
  assert.equal(table.appliedRecords, 6, "markers are no records");
});

test("owners get their shares back, also of a deleted topic, and rows are in the order of use", () => {
  const { table, transactions, put, change, init, produce, end } = newTable();
  const { encodedBytes } = table;
  const x = init("x", "ann");
  const y = init("y", "bob");
  produce(x, 1);
  change({ kind: "offsets", producer: x.producer, offsets: new Uint8Array(100) });
  assert.deepEqual([transactions.openBytes.of("ann"), transactions.openBytes.of("bob")], [164, 0]);
  assert.equal(table.encodedBytes, encodedBytes, "transactions take no room from topics");
  put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: 1 }));
  assert.deepEqual([transactions.openBytes.total, x.open?.partitions.size], [128, 0]);
  end(x, "commit");
  assert.deepEqual([transactions.openBytes.total, [...transactions.all]], [0, [y, x]]);
  init("z", "ann", [y.producer.id]);
  assert.deepEqual([transactions.ids.of("ann"), transactions.idBytes.of("bob")], [2, 0]);
  assert.equal(transactions.ofProducer(y.producer.id), undefined);
});

test("after the last epoch comes a new producer id", () => {
  const last = { id: 5, epoch: baseLimits.transactionEpochMax };
  assert.deepEqual(successorOf(last), { id: NEW_PRODUCER_ID, epoch: 0 });
});

test("the end of the largest transaction fits into an entry", () => {
  const markers = baseLimits.transactionPartitionsMax * (PART_HEAD_BYTES + MARKER_BYTES + 20);
  assert.ok(markers + 2 * baseLimits.transactionOffsetBytesMax < baseLimits.entryPayloadBytesMax);
});
