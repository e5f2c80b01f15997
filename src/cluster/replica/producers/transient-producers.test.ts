import assert from "node:assert/strict";
import { test } from "node:test";
import { type ProducerIdentity, TRANSIENT_PRODUCER_ID_MIN } from "#base";
import { decision, Feed } from "../testing/producer-feed.ts";
import { ProducerPartitions } from "./producer-partitions.ts";
import { ProducerTable } from "./producers.ts";

const register = (feed: Feed, subject?: string, nowMs = 1_000): ProducerIdentity =>
  feed.add(feed.table.nextTransient(feed.lastIndex + 1, nowMs, subject));

test("transient producers replace each other, the least recently used of the largest owner first", () => {
  const feed = new Feed(new ProducerTable(100));
  const [quiet, other, first, busy] = [
    feed.create(),
    register(feed, "b"),
    register(feed),
    register(feed),
  ];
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

test("a restored log assigns other ids at the same indexes", () => {
  assert.notEqual(register(new Feed()).id, register(new Feed(), undefined, 2_000).id);
});

test("transient producers leave half of the room for batches to others", () => {
  const rows = new ProducerPartitions(() => undefined, 6_400);
  const producer = { id: TRANSIENT_PRODUCER_ID_MIN, epoch: 0, owner: "" };
  const batch = {
    baseSequence: 0,
    recordCount: 1,
    baseOffset: 0,
    index: 1,
    term: 1,
    appendedAt: 0,
  };
  const room = { isAlone: true, nowMs: 0 };
  for (let topicId = 1; topicId < 200; topicId++) {
    rows.beginRound(0);
    const partition = { topicId, partition: 0 };
    if (rows.reserve(producer, partition, room)) rows.add(producer, partition, batch);
  }
  assert.equal(rows.bytes, 3_200);
  assert.ok(rows.reserve({ ...producer, id: 7 }, { topicId: 1, partition: 0 }, room));
});
