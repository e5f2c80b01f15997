import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesOfSnapshot, type ProducerIdentity, TRANSIENT_PRODUCER_ID_MIN } from "#base";
import * as limits from "../limits.ts";
import { decision, Feed, FIRST_BATCH } from "../testing/producer-feed.ts";
import { ProducerPartitions } from "./producer-partitions.ts";
import { ProducerTable } from "./producers.ts";
import { TransientProducers } from "./transient-producers.ts";

const register = (feed: Feed, subject?: string, nowMs = 1_000): ProducerIdentity =>
  feed.add(feed.table.nextTransient(feed.lastIndex + 1, nowMs, subject));

test("transient producers replace each other, the least recently used of the largest owner first", () => {
  const feed = new Feed(new ProducerTable(100));
  const quiet = feed.create();
  const other = register(feed, "b");
  const first = register(feed);
  const busy = register(feed);
  for (let sequence = 0; sequence < 300; sequence++) {
    register(feed);
    feed.records(1, { sequence, ...busy });
    if (sequence === 150) feed.table.restore(feed.table.encode());
  }
  assert.equal(feed.table.size, 51);
  assert.equal(decision(feed.table, { sequence: 0, ...quiet }), "append");
  assert.equal(decision(feed.table, { sequence: 0, ...other }, 1, Infinity, "b"), "append");
  assert.equal(decision(feed.table, { sequence: 300, ...busy }), "append");
  assert.equal(decision(feed.table, { sequence: 0, ...first }), "PRODUCER_FENCED");
});

test("in a full table, transient producers make room for others", () => {
  const feed = new Feed(new ProducerTable(100));
  feed.table.onDropped = () => assert.fail("a producer was evicted");
  for (let count = 0; count < 95; count++) {
    register(feed);
    const merged = feed.table.makeRoom();
    if (merged !== undefined) feed.add(merged);
    feed.create();
  }
  assert.equal(feed.table.makeRoom(), undefined);
});

test("the retries of producers that were replaced to make room are rejected", () => {
  const feed = new Feed(new ProducerTable(100));
  const stamps = [register(feed), register(feed)].map((each) => ({ sequence: 0, ...each }));
  for (const stamp of stamps) feed.records(1, stamp);
  for (let count = 0; count < 30; count++) register(feed);
  for (let count = feed.table.size; count < 100; count++) feed.create();
  const retry = () => stamps.map((stamp) => decision(feed.table, stamp));
  assert.deepEqual(retry(), [0, 1]);
  feed.add(feed.table.makeRoom() ?? assert.fail("the table is not full"));
  assert.deepEqual(retry(), ["PRODUCER_FENCED", "UNKNOWN_PRODUCER"]);
});

test("a restored log assigns other ids at the same indexes", () => {
  assert.notEqual(register(new Feed()).id, register(new Feed(), undefined, 2_000).id);
});

test("transient producers leave half of the room for batches to others", () => {
  const rows = new ProducerPartitions(() => undefined, 6_400);
  const producer = { id: TRANSIENT_PRODUCER_ID_MIN, epoch: 0, owner: "" };
  const room = { isAlone: true, nowMs: 0 };
  for (let topicId = 1; topicId < 200; topicId++) {
    rows.beginRound(0);
    const partition = { topicId, partition: 0 };
    if (rows.reserve(producer, partition, room)) rows.add(producer, partition, FIRST_BATCH);
  }
  assert.equal(rows.bytes, 3_200);
  assert.ok(rows.reserve({ ...producer, id: 7 }, { topicId: 1, partition: 0 }, room));
});

test("transient rows that are no longer recent do not evict a quiet producer's row", () => {
  const rows = new ProducerPartitions(() => undefined, 6_400);
  const partition = { topicId: 1, partition: 0 };
  let nowMs = 0;
  const append = (id: number, epoch = 0): boolean => {
    rows.beginRound((nowMs += limits.producerPartitionKeptMs));
    const producer = { id, epoch, owner: "" };
    return (
      rows.admitsTransient(producer, partition) &&
      rows.add(producer, partition, { ...FIRST_BATCH, appendedAt: nowMs })
    );
  };
  append(7);
  for (let count = 0; count < 200; count++) {
    append(TRANSIENT_PRODUCER_ID_MIN + count);
    if (count % 30 === 0) rows.restore(bytesOfSnapshot(rows.snapshot()), () => "");
  }
  assert.ok(rows.has({ id: 7, epoch: 0 }, partition), "the quiet row remains");
  assert.ok(append(TRANSIENT_PRODUCER_ID_MIN, 1), "a reused id needs no room");
  nowMs += limits.transientRowCountedMs;
  assert.ok(append(TRANSIENT_PRODUCER_ID_MIN + 200), "abandoned rows stop counting");
});

test("an id is reused early only if its producer is idle and rows accumulate", () => {
  const transient = new TransientProducers(new Map(), 100);
  const id = TRANSIENT_PRODUCER_ID_MIN;
  const producer = { id, epoch: 0, name: "", owner: "", lastIndex: 1, batches: [] };
  const { producerPartitionKeptMs: idleMs, transientReuseRatio } = limits;
  const isReused = (nowMs: number, rowsRatio = transientReuseRatio): boolean =>
    transient.create("", 2, nowMs, 0, rowsRatio).id === id;
  transient.add(producer, 0);
  transient.used(producer, 1);
  assert.deepEqual(
    [isReused(idleMs), isReused(idleMs + 1, 0), isReused(idleMs + 1)],
    [false, false, true],
  );
  transient.clear();
  transient.add(producer, undefined);
  assert.deepEqual([isReused(5 * idleMs), isReused(6 * idleMs)], [false, true], "after a restore");
});
