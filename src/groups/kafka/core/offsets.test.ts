/** Commits, and what members may still do with the offsets of their topics. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { ReplyAction } from "./action.ts";
import {
  changedPartitionsIn,
  decodeEntry,
  encodeDeletedEntry,
  encodeOffsetsEntry,
  ownerChange,
} from "./entry-codec.ts";
import * as limits from "./limits.ts";
import { GroupTable } from "./table.ts";
import { Lab } from "./testing/lab.ts";

const offset = { topicId: 7, partition: 0, offset: 5, leaderEpoch: -1, metadata: "" };

describe("commits", () => {
  test("those that wait share an entry", () => {
    const lab = new Lab();
    lab.isSlow = true;
    const requests = [1, 2, 3, 4].map((next) => {
      return lab.commit("", -1, { offsets: [{ ...offset, offset: next }] });
    });
    assert.equal(lab.entries.length, 1);
    lab.decide();
    assert.deepEqual(
      requests.map((request) => lab.isWaiting(request)),
      [false, true, true, true],
    );
    const entry = decodeEntry(lab.entries[0]?.payload ?? new Uint8Array());
    assert.deepEqual(entry.kind === "offsets" && entry.changes.map((each) => each.offset), [4]);
    lab.decide();
    assert.deepEqual(
      requests.map((request) => lab.committed(request)),
      [0, 0, 0, 0],
    );
    assert.equal(lab.table.offset("g", offset)?.offset, 4);
  });

  test("a member finds the offsets that were accepted before its assignment", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    lab.isSlow = true;
    lab.commit(id, 1);
    lab.commit(id, 1, { offsets: [{ ...offset, offset: 6 }] });
    lab.join({ memberId: id });
    lab.sync(id, 2);
    const kinds = lab.entries.map(({ payload }) => decodeEntry(payload).kind);
    assert.deepEqual(kinds, ["offsets", "offsets", "group"]);
  });

  test("those of a transaction are only checked, and their entry creates a deleted group with its owner", () => {
    const lab = new Lab();
    const request = { kind: "commit", request: 1, version: 3, isTransactional: true } as const;
    const sender = { memberId: "", instanceId: null, generationId: -1 };
    lab.table.apply({
      payload: encodeOffsetsEntry("g", [ownerChange("alice"), offset]),
      appendedAt: 1,
    });
    const actions = lab.groups.handle(
      "g",
      { ...request, ...sender, offsets: [offset] },
      0,
      "alice",
    );
    const [{ body } = assert.fail(), ...others] = actions as ReplyAction[];
    assert.deepEqual(others, []);
    assert.ok(body.kind === "commit" && body.entry !== undefined);
    assert.deepEqual(changedPartitionsIn(body.entry), [offset]);
    lab.table.apply({ payload: encodeDeletedEntry("g"), appendedAt: 1 });
    lab.table.apply({ payload: body.entry, appendedAt: 1 });
    assert.deepEqual([lab.table.owner("g"), lab.table.offset("g", offset)?.offset], ["alice", 5]);
  });

  test("a commit that is not in the log gets 16", () => {
    const lab = new Lab();
    lab.isSlow = true;
    const offsets = [{ ...offset, topicId: undefined }, offset];
    lab.commit("", -1, { offsets });
    lab.decide(false);
    assert.deepEqual(lab.reply("commit").errorCodes, [3, 16]);
  });

  test("a commit keeps the session of its member", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    for (let i = 0; i < 3; i++) {
      lab.pass(9_000);
      lab.commit(id, 1);
      assert.equal(lab.committed(), 0);
    }
  });

  test("a negative offset replaces the stored one, and is kept with its text", () => {
    const lab = new Lab();
    lab.commit("", -1, { offsets: [offset, { ...offset, partition: 1 }] });
    for (const next of [-2, -1, 0, Number.MIN_SAFE_INTEGER, 3]) {
      lab.commit("", -1, { offsets: [{ ...offset, offset: next, metadata: "text" }] });
      const restored = new GroupTable();
      restored.restore(lab.table.encode());
      for (const table of [lab.table, restored]) {
        const stored = table.offset("g", offset);
        assert.deepEqual([stored?.offset, stored?.metadata], [next, "text"]);
        assert.deepEqual([...table.topicIds], [7]);
        assert.equal(table.bytes, table.encode().length);
      }
    }
  });

  test("a commit that fits into no entry gets 28", () => {
    const lab = new Lab();
    const metadata = "x".repeat(limits.groupOffsetTextBytesMax);
    const offsets = Array.from({ length: 600 }, (_, partition) => {
      return { ...offset, partition, metadata };
    });
    lab.commit("", -1, { offsets });
    assert.equal(lab.committed(), 28);
  });
});

describe("deletions", () => {
  test("offsets of topics that members read are kept", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    lab.commit(id, 1);
    const partitions = ["orders", "stock", "none"].map((topic, at) => {
      return { topic, topicId: [7, 8, undefined][at], partition: 0 };
    });
    lab.send({ kind: "deleteOffsets", partitions });
    assert.deepEqual(lab.reply("deleteOffsets").errorCodes, [86, 0, 3]);
    lab.send({ kind: "deleteOffsets", partitions }, "nogroup");
    assert.equal(lab.reply("deleteOffsets").errorCode, 69);
    assert.ok(!lab.table.has("nogroup"));
  });

  test("a deleted group takes the commits with it that were accepted before", () => {
    const lab = new Lab();
    lab.isSlow = true;
    lab.commit("", -1);
    lab.commit("", -1);
    lab.send({ kind: "delete" });
    const later = lab.commit("", -1, { offsets: [{ ...offset, partition: 1 }] });
    lab.decide();
    lab.decide();
    assert.equal(lab.committed(later), 0);
    assert.deepEqual(
      [...lab.table.offsets("g")].map(({ partition }) => partition),
      [1],
    );
  });
});
