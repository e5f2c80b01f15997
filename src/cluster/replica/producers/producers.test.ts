import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import { decision, Feed } from "../testing/producer-feed.ts";
import { decodeProducerCreated, encodeProducerCreated } from "./codec.ts";
import { ProducerTable } from "./producers.ts";

test("a producer's id is the index of the entry that created it", () => {
  const feed = new Feed();
  feed.records(2);
  const producer = feed.create();
  assert.deepEqual(producer, { id: 2, epoch: 0 });
  assert.equal(decision(feed.table, { ...producer, sequence: 0 }), "append");
});

test("the next sequence is appended, the last five batches are duplicates, other sequences are refused", () => {
  const feed = new Feed();
  const producer = feed.create();
  for (let i = 0; i < 7; i++) feed.records(10, { ...producer, sequence: i * 10 });
  const at = (sequence: number, count = 10): string | number =>
    decision(feed.table, { ...producer, sequence }, count);
  assert.equal(at(70), "append");
  assert.deepEqual(
    [20, 30, 40, 50, 60].map((sequence) => at(sequence)),
    [20, 30, 40, 50, 60],
  );
  assert.equal(at(10), "DUPLICATE_SEQUENCE", "older than the remembered batches");
  assert.equal(at(60, 9), "DUPLICATE_SEQUENCE", "the same sequence with another record count");
  assert.equal(at(65, 5), "DUPLICATE_SEQUENCE", "within a batch");
  assert.equal(at(80), "SEQUENCE_GAP");
});

test("a duplicate gets the answer of the first attempt", () => {
  const feed = new Feed();
  feed.records(4);
  const producer = feed.create();
  feed.records(3, { ...producer, sequence: 0 });
  const decided = feed.table.decide({ ...producer, sequence: 0 }, 3, 0);
  assert.ok(decided.kind === "duplicate");
  assert.deepEqual(decided.batch, {
    baseSequence: 0,
    recordCount: 3,
    baseOffset: 4,
    index: 3,
    term: 3,
    appendedAt: 1000,
  });
});

test("a producer that was never created, or an epoch that was never assigned, is unknown", () => {
  const feed = new Feed();
  const producer = feed.create("a");
  assert.equal(decision(feed.table, { id: 77, epoch: 0, sequence: 0 }), "UNKNOWN_PRODUCER");
  assert.equal(
    decision(feed.table, { id: producer.id, epoch: 1, sequence: 0 }),
    "UNKNOWN_PRODUCER",
  );
});

test("a known name keeps its id and gets the next epoch, which starts at 0 and fences the old one", () => {
  const feed = new Feed();
  const first = feed.create("a");
  feed.records(1, { ...first, sequence: 0 });
  const second = feed.create("a");
  assert.deepEqual(second, { id: first.id, epoch: 1 });
  assert.equal(decision(feed.table, { ...first, sequence: 1 }), "PRODUCER_FENCED");
  assert.equal(decision(feed.table, { ...first, sequence: 0 }), "PRODUCER_FENCED");
  assert.equal(decision(feed.table, { ...second, sequence: 1 }), "SEQUENCE_GAP");
  assert.equal(decision(feed.table, { ...second, sequence: 0 }), "append");
});

test("producers without a name never share an id", () => {
  const feed = new Feed();
  assert.notEqual(feed.create("").id, feed.create("").id);
});

test("a name with no epochs left gets a new id, and the old id becomes unknown", () => {
  const feed = new Feed();
  let last = feed.create("a");
  for (let epoch = 1; epoch <= 32_767; epoch++) last = feed.create("a");
  assert.deepEqual(last, { id: 1, epoch: 32_767 });
  const next = feed.create("a");
  assert.deepEqual(next, { id: feed.lastIndex, epoch: 0 });
  assert.equal(decision(feed.table, { ...last, sequence: 0 }), "UNKNOWN_PRODUCER");
  assert.equal(feed.table.size, 1);
});

test("five batches may be unanswered; the sixth is refused until the first is committed", () => {
  const feed = new Feed();
  const producer = feed.create();
  const first = feed.records(1, { ...producer, sequence: 0 });
  for (let i = 1; i < 5; i++) feed.records(1, { ...producer, sequence: i });
  const sixth = { ...producer, sequence: 5 };
  assert.equal(decision(feed.table, sixth, 1, first.index - 1), "TOO_MANY_IN_FLIGHT");
  assert.equal(
    decision(feed.table, { ...producer, sequence: 6 }, 1, first.index - 1),
    "TOO_MANY_IN_FLIGHT",
    "the one after the sixth is refused the same way",
  );
  assert.equal(decision(feed.table, { ...producer, sequence: 0 }, 1, first.index - 1), 0);
  assert.equal(decision(feed.table, sixth, 1, first.index), "append");
});

test("sequences wrap from 2^31-1 to 0", () => {
  // Batches are small, so the test restores a table near the wrap.
  const feed = new Feed();
  const producer = feed.create();
  feed.records(4, { ...producer, sequence: 0 });
  const bytes = feed.table.encode();
  const baseSequenceAt = 8 + 21;
  bytes.set([0xfd, 0xff, 0xff, 0x7f], baseSequenceAt);
  const table = new ProducerTable();
  table.restore(bytes);
  const at = (sequence: number, count = 4): string | number =>
    decision(table, { ...producer, sequence }, count);
  assert.equal(at(2_147_483_645), 0, "the batch 2^31-3..0 is a duplicate");
  assert.equal(at(1), "append");
  assert.equal(at(2), "SEQUENCE_GAP");
  assert.equal(at(0), "DUPLICATE_SEQUENCE", "within the batch that wraps");
  assert.equal(at(2_147_483_000), "DUPLICATE_SEQUENCE");
});

test("the least recently used producer is forgotten first, with its name", () => {
  const feed = new Feed(new ProducerTable(2));
  const a = feed.create("a");
  const b = feed.create("b");
  feed.records(1, { ...a, sequence: 0 });
  const c = feed.create("c");
  assert.equal(decision(feed.table, { ...b, sequence: 0 }), "UNKNOWN_PRODUCER");
  assert.equal(decision(feed.table, { ...a, sequence: 1 }), "append");
  assert.equal(decision(feed.table, { ...c, sequence: 0 }), "append");
  assert.equal(feed.create("b").epoch, 0);
  assert.equal(feed.table.size, 2);
});

test("an entry that would have been refused changes nothing", () => {
  const feed = new Feed();
  const producer = feed.create();
  feed.records(1, { ...producer, sequence: 0 });
  const before = feed.table.encode();
  feed.records(1, { ...producer, sequence: 5 });
  feed.records(1, { ...producer, epoch: 9, sequence: 1 });
  feed.records(1, { id: 1234, epoch: 0, sequence: 0 });
  feed.records(1);
  assert.deepEqual(feed.table.encode(), before);
});

test("a `producerCreated` payload has the documented format", () => {
  const payload = encodeProducerCreated({ id: 0x0102030405, epoch: 0x0607, name: "é" });
  assert.deepEqual([...payload], [5, 4, 3, 2, 1, 0, 0, 0, 7, 6, 2, 0, 0xc3, 0xa9]);
  assert.deepEqual(decodeProducerCreated(payload), { id: 0x0102030405, epoch: 0x0607, name: "é" });
  for (const bytes of [
    payload.subarray(0, 13),
    payload.subarray(0, 5),
    new Uint8Array(14).fill(255),
  ]) {
    assert.throws(() => decodeProducerCreated(bytes), isUnsupported);
  }
});

test("an encoded table has the documented format", () => {
  const feed = new Feed();
  feed.records(258);
  const producer = feed.create("é");
  feed.records(3, { ...producer, sequence: 0 });
  const u64 = (value: number): number[] => [value & 255, value >> 8, 0, 0, 0, 0, 0, 0];
  const batch = [0, 0, 0, 0, 3, 0, 0, 0, ...u64(258), ...u64(3), ...u64(3), ...u64(1000)];
  assert.deepEqual(
    [...feed.table.encode()],
    [1, 0, 0, 0, 1, 0, 0, 0, ...u64(2), ...u64(3), 0, 0, 2, 0, 1, 0xc3, 0xa9, ...batch],
  );
});

test("an empty array is the empty table, and the empty table has no bytes", () => {
  const feed = new Feed();
  assert.equal(feed.table.encode().length, 0);
  feed.create("a");
  feed.table.restore(new Uint8Array(0));
  assert.equal(feed.table.size, 0);
  assert.equal(feed.table.nextIdentity("a", 2).id, 0);
});

test("a table with another version, truncated, too long or out of order is refused", () => {
  const feed = new Feed();
  const producer = feed.create("name");
  feed.records(1, { ...producer, sequence: 0 });
  feed.create("other");
  const bytes = feed.table.encode();
  const table = new ProducerTable();
  for (let length = 1; length < bytes.length; length++) {
    assert.throws(() => table.restore(bytes.subarray(0, length)), isUnsupported);
  }
  assert.throws(() => table.restore(new Uint8Array([...bytes, 0])), isUnsupported);
  assert.throws(() => table.restore(bytes.with(0, 2)), isUnsupported);
  assert.throws(() => table.restore(bytes.with(16, 9)), isUnsupported);
});

function isUnsupported(error: unknown): boolean {
  return error instanceof ProglogError && error.code === "UNSUPPORTED_FORMAT";
}

// --- owners ---------------------------------------------------------------------------------------

test("another subject's producer is reported as unknown", () => {
  const feed = new Feed();
  const producer = feed.create("orders", "alice");
  feed.records(1, { ...producer, sequence: 0 });
  const by = (subject: string | undefined, sequence: number): unknown =>
    feed.table.decide({ ...producer, sequence }, 1, Infinity, subject);
  assert.deepEqual(by("alice", 1), { kind: "append" });
  for (const subject of ["bob", "anonymous", "", undefined]) {
    for (const sequence of [0, 1, 5]) {
      const unknown = new ProducerTable().decide({ ...producer, sequence }, 1, Infinity, subject);
      assert.deepEqual(by(subject, sequence), unknown);
    }
  }
});

test("each subject has its own producer of a name, and a new one fences only that", () => {
  const feed = new Feed();
  const alice = feed.create("orders", "alice");
  const bob = feed.create("orders", "bob");
  assert.notEqual(bob.id, alice.id);
  const again = feed.create("orders", "alice");
  assert.deepEqual(again, { id: alice.id, epoch: 1 });
  const at = (stamp: typeof alice, subject: string): unknown =>
    decision(feed.table, { ...stamp, sequence: 0 }, 1, Infinity, subject);
  assert.deepEqual(
    [at(alice, "alice"), at(again, "alice"), at(bob, "bob")],
    ["PRODUCER_FENCED", "append", "append"],
  );
});

test("a name without an owner goes to the first subject that uses it, and fences all it replaces", () => {
  const feed = new Feed();
  const own = feed.create("orders", "alice");
  const open = feed.create("orders");
  const next = feed.create("orders", "alice");
  assert.deepEqual(next, { id: open.id, epoch: 1 });
  assert.equal(feed.table.size, 1);
  const at = (stamp: typeof own): unknown =>
    decision(feed.table, { ...stamp, sequence: 0 }, 1, Infinity, "alice");
  assert.deepEqual(
    [at(own), at(open), at(next)],
    ["UNKNOWN_PRODUCER", "PRODUCER_FENCED", "append"],
  );
});

test("a producer created by a version without owners fences the earlier one with its name", () => {
  const feed = new Feed();
  const before = feed.create("orders", "alice");
  feed.records(1, { ...before, sequence: 0 });
  // A stored log can have a producer without an owner after one that has the same name.
  const after = feed.create("orders");
  assert.notEqual(after.id, before.id);
  const at = (table: ProducerTable, stamp: typeof before, sequence: number): unknown =>
    decision(table, { ...stamp, sequence }, 1, Infinity, "alice");
  const restored = new ProducerTable();
  restored.restore(feed.table.encode());
  for (const table of [feed.table, restored]) {
    assert.deepEqual([at(table, before, 1), at(table, after, 0)], ["PRODUCER_FENCED", "append"]);
  }
  const next = feed.create("orders", "alice");
  assert.deepEqual(next, { id: after.id, epoch: 1 });
  assert.deepEqual(
    [before, after, next].map((producer) => at(feed.table, producer, 0)),
    ["UNKNOWN_PRODUCER", "PRODUCER_FENCED", "append"],
  );
});

test("producers of clients without a certificate are stored like those of released versions", () => {
  const { table } = new Feed();
  for (const subject of [undefined, "", "anonymous"]) {
    assert.deepEqual(table.nextIdentity("a", 7, subject), { id: 0, epoch: 0, name: "a" });
    assert.deepEqual(table.nextIdentity("", 7, subject), { id: 0, epoch: 0, name: "" });
  }
});

test("a client's name that looks like one with an owner has no owner", () => {
  const feed = new Feed();
  const name = feed.table.nextIdentity("orders", 1, "alice").name;
  const producer = feed.create(name);
  assert.equal(decision(feed.table, { ...producer, sequence: 0 }), "append");
  assert.deepEqual(feed.create(name), { id: producer.id, epoch: 1 });
  assert.equal(feed.create("orders", "alice").epoch, 0);
});

test("a subject that creates more producers than fit loses its own", () => {
  const feed = new Feed(new ProducerTable(10, 4));
  const others = ["alice", "carol"].map((subject) => ({ subject, ...feed.create("", subject) }));
  const bobs = Array.from({ length: 50 }, () => feed.create("", "bob"));
  assert.equal(feed.table.size, 10);
  for (const { subject, ...producer } of others) {
    const stamp = { ...producer, sequence: 0 };
    assert.equal(decision(feed.table, stamp, 1, Infinity, subject), "append");
  }
  assert.deepEqual(
    bobs.map(({ id }) => feed.table.get(id) !== undefined),
    bobs.map((_, at) => at >= 42),
  );
});
