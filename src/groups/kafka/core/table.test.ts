/** The replicated table: its encoding, its size, and malformed bytes. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { FieldWriter, ProglogError } from "#base";
import {
  encodeDeletedEntry,
  encodeGroupEntry,
  encodeOffsetsEntry,
  NEGATIVE_TOPIC_IDS,
} from "./entry-codec.ts";
import type { OffsetChange, StoredGroup } from "./stored.ts";
import { GroupTable } from "./table.ts";

const text = fc.string({ unit: "grapheme", maxLength: 6 });
const u32 = fc.nat({ max: 2 ** 31 - 1 });
const bytes = fc.uint8Array({ maxLength: 8 });
const change: fc.Arbitrary<OffsetChange> = fc.record({
  topicId: fc.nat({ max: 3 }),
  partition: fc.nat({ max: 3 }),
  offset: fc.maxSafeNat(),
  leaderEpoch: fc.integer({ min: -1, max: 9 }),
  metadata: fc.option(text),
});
const group: fc.Arbitrary<StoredGroup> = fc.record({
  generation: u32,
  protocolType: text,
  protocol: text,
  leader: text,
  members: fc.array(
    fc.record({
      id: text,
      instanceId: fc.option(text),
      clientId: text,
      clientHost: text,
      sessionTimeoutMs: u32,
      rebalanceTimeoutMs: u32,
      protocols: fc.array(fc.record({ name: text, metadata: bytes }), { maxLength: 2 }),
      assignment: bytes,
    }),
    { maxLength: 3 },
  ),
});
const groupId = fc.constantFrom("a", "b", "ä", "\u{feff}c");
const payload = fc.oneof(
  fc.tuple(groupId, group).map(([id, of]) => encodeGroupEntry(id, of)),
  fc
    .tuple(groupId, fc.array(change, { maxLength: 6 }))
    .map(([id, changes]) => encodeOffsetsEntry(id, changes)),
  groupId.map(encodeDeletedEntry),
);
const payloads = fc.array(payload, { maxLength: 20, size: "max" });

function tableOf(entries: readonly Uint8Array[]): GroupTable {
  const table = new GroupTable();
  for (const [at, each] of entries.entries()) table.apply({ payload: each, appendedAt: at });
  return table;
}

function isRefused(action: () => void): void {
  assert.throws(action, (error: unknown) => {
    return error instanceof ProglogError && error.code === "UNSUPPORTED_FORMAT";
  });
}

describe("the table of groups", () => {
  test("is restored from its bytes, and knows its size", () => {
    fc.assert(
      fc.property(payloads, (entries) => {
        const table = tableOf(entries);
        const encoded = table.encode();
        assert.equal(encoded.length, table.bytes);
        const restored = new GroupTable();
        restored.restore(encoded);
        assert.deepEqual(restored.encode(), encoded);
        assert.equal(restored.bytes, table.bytes);
        for (const id of table.groupIds) assert.deepEqual(restored.group(id), table.group(id));
      }),
    );
  });

  test("equal tables have equal bytes, whatever their history is", () => {
    const one = (id: string, partition: number): Uint8Array => {
      const offset = { topicId: 1, partition, offset: 5, leaderEpoch: -1, metadata: "" };
      return encodeOffsetsEntry(id, [offset]);
    };
    const entries = [one("a", 0), one("b", 1), one("b", 0), one("a", 1)];
    const tables = [entries, [encodeDeletedEntry("c"), ...entries.toReversed()]].map((each) => {
      const table = new GroupTable();
      for (const payload of each) table.apply({ payload, appendedAt: 1 });
      return table.encode();
    });
    assert.deepEqual(tables[0], tables[1]);
  });

  test("malformed bytes are refused, and leave the table as it is", () => {
    fc.assert(
      fc.property(payloads, fc.nat(), fc.nat({ max: 255 }), (entries, at, value) => {
        const encoded = tableOf(entries).encode();
        const table = tableOf(entries.slice(0, 1));
        const before = table.encode();
        if (encoded.length > 0) {
          isRefused(() => table.restore(encoded.subarray(0, at % encoded.length || 1)));
          isRefused(() => table.restore(Uint8Array.of(...encoded, 0)));
          assert.deepEqual(table.encode(), before);
          // Another byte gives another valid table, or an error.
          const changed = encoded.with(at % encoded.length, value);
          try {
            table.restore(changed);
            assert.deepEqual(table.encode(), changed);
          } catch (error) {
            assert.ok(error instanceof ProglogError, String(error));
            assert.deepEqual(table.encode(), before);
          }
        }
      }),
    );
  });

  test("malformed entries are refused", () => {
    fc.assert(
      fc.property(payload, fc.nat(), (entry, at) => {
        isRefused(() => tableOf([entry.subarray(0, at % entry.length)]));
        isRefused(() => tableOf([Uint8Array.of(...entry, 0)]));
        isRefused(() => tableOf([entry.with(0, 2)]));
        isRefused(() => tableOf([entry.with(1, 9)]));
      }),
    );
  });

  test("the offsets of a deleted topic go with it", () => {
    const table = new GroupTable();
    const offsets = [1, 2].map((topicId) => {
      return { topicId, partition: 0, offset: 5, leaderEpoch: -1, metadata: "x" };
    });
    const entry = { payload: encodeOffsetsEntry("a", offsets), appendedAt: 1 };
    table.apply(entry);
    table.deleteTopics(new Set([1]));
    assert.deepEqual(
      [...table.offsets("a")].map(({ topicId }) => topicId),
      [2],
    );
    assert.equal(table.encode().length, table.bytes);
  });
});

test("an offset that is committed again keeps its position for a list that is read in parts", () => {
  const commit = (partition: number, offset: number): Uint8Array =>
    encodeOffsetsEntry("a", [{ topicId: 1, partition, offset, leaderEpoch: -1, metadata: "" }]);
  const table = tableOf([commit(0, 1), commit(1, 1)]);
  const bytesBefore = table.bytes;
  const seen: number[] = [];
  for (const { partition } of table.offsets("a")) {
    seen.push(partition);
    if (seen.length < 5) table.apply({ payload: commit(partition, 2), appendedAt: 9 });
  }
  assert.deepEqual(seen, [0, 1]);
  assert.equal(table.bytes, bytesBefore);
});

test("an offset that 0.2.0 has stored beside an earlier negative one replaces it", () => {
  const writer = new FieldWriter();
  // The version, one group "a" without members, and two offsets.
  for (const number of [1, 1]) writer.u32(number);
  writer.text("a");
  for (const number of [0, 2]) writer.u32(number);
  for (const [topicId, offset] of [
    [1, 5],
    [1 + NEGATIVE_TOPIC_IDS, 2],
  ] as const) {
    writer.u64(topicId);
    for (const number of [0, -1]) writer.u32(number);
    for (const number of [offset, 0]) writer.u64(number);
    writer.text("");
  }
  const table = new GroupTable();
  table.restore(writer.finish());
  assert.deepEqual(
    [...table.offsets("a")].map(({ topicId, offset }) => [topicId, offset]),
    [[1, 5]],
  );
  assert.equal(table.encode().length, table.bytes);
});
