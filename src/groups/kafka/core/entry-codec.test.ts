/** The bytes are those that version 0.2.0 has stored. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeEntry, decodeGroup, encodeGroupEntry, encodeOffsetsEntry } from "./entry-codec.ts";

function bytesOf(...fields: string[]): Uint8Array {
  return Uint8Array.from(Buffer.from(fields.join("").replaceAll(" ", ""), "hex"));
}

test("an entry with offsets has the released bytes", () => {
  const changes = [
    { topicId: 2 ** 32 + 1, partition: 2, leaderEpoch: -1, offset: 3, metadata: "\uFEFFé" },
    { topicId: 4, partition: 5, leaderEpoch: 6, offset: 0, metadata: null },
  ];
  const bytes = bytesOf(
    "01 02 0100000067 02000000",
    "0100000001000000 02000000 ffffffff 0300000000000000 05000000efbbbfc3a9",
    "0400000000000000 05000000 06000000 0000000000000000 ffffffff",
  );
  assert.deepEqual(encodeOffsetsEntry("g", changes), bytes);
  assert.deepEqual(decodeEntry(bytes), { kind: "offsets", groupId: "g", changes });
});

test("an entry with members has the released bytes", () => {
  const member = {
    id: "m",
    instanceId: null,
    clientId: "",
    clientHost: "h",
    sessionTimeoutMs: 2,
    rebalanceTimeoutMs: 3,
    protocols: [{ name: "p", metadata: Uint8Array.of(0xaa) }],
    assignment: Uint8Array.of(0xbb),
  };
  const group = { generation: 1, protocolType: "c", protocol: "p", leader: "m", members: [member] };
  const content = [
    "01000000 0100000063 0100000070 010000006d 01000000",
    "010000006d ffffffff 00000000 0100000068 02000000 03000000",
    "01000000 0100000070 01000000aa 01000000bb",
  ];
  assert.deepEqual(encodeGroupEntry("g", group), bytesOf("01 01 0100000067", ...content));
  const stored = bytesOf(...content);
  const decoded = decodeGroup(stored);
  // A view would keep the whole input in memory.
  stored.fill(0);
  assert.deepEqual(decoded, group);
});

test("the error for a malformed entry names the fault", () => {
  const faults = {
    "is truncated": "01 03 0200000067",
    "has extra bytes": "01 03 0100000067 00",
    "contains a null where a string is required": "01 03 ffffffff",
    "contains a string that is not UTF-8": "01 03 01000000c3",
    "contains a number greater than 2^53": "01 02 00000000 01000000 0000000000002000",
  };
  for (const [why, hex] of Object.entries(faults)) {
    const message = `a consumer group entry ${why}`;
    assert.throws(() => decodeEntry(bytesOf(hex)), { code: "UNSUPPORTED_FORMAT", message });
  }
});
