/** The core answers as Apache Kafka 4.4.0 does: the same raw requests, in the same order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Lab, subscription } from "./testing/lab.ts";

const REFUSED = {
  kind: "join",
  generationId: -1,
  protocolType: null,
  protocolName: "",
  leader: "",
  skipAssignment: false,
  members: [],
};

test("the raw requests about groups get Kafka's answers", () => {
  const lab = new Lab(3_000);
  assert.equal(lab.heartbeat("x", 1), 25, "heartbeat, unknown group");
  assert.equal(lab.heartbeat("x", 1, { group: "" }), 24, "heartbeat, no name of the group");
  lab.sync("x", 1);
  assert.equal(lab.reply("sync").errorCode, 25, "sync, unknown group");

  lab.join({ memberId: "unknown" });
  assert.deepEqual(lab.reply("join"), { ...REFUSED, errorCode: 25, memberId: "unknown" });
  lab.join({ group: "" });
  assert.deepEqual(lab.reply("join"), { ...REFUSED, errorCode: 24, memberId: "" });
  lab.join({ protocols: [] });
  assert.deepEqual(lab.reply("join"), { ...REFUSED, errorCode: 23, memberId: "" });
  lab.join({ sessionTimeoutMs: 1 });
  assert.deepEqual(lab.reply("join"), { ...REFUSED, errorCode: 26, memberId: "" });

  lab.join();
  const member = lab.reply("join").memberId;
  assert.match(member, /^raw-uuid\d+$/);
  assert.deepEqual(lab.reply("join"), { ...REFUSED, errorCode: 79, memberId: member });
  lab.join({ memberId: member });
  lab.pass(3_000);
  assert.deepEqual(lab.reply("join"), {
    kind: "join",
    errorCode: 0,
    generationId: 1,
    protocolType: "consumer",
    protocolName: "range",
    leader: member,
    skipAssignment: false,
    memberId: member,
    members: [{ memberId: member, groupInstanceId: null, metadata: subscription("orders") }],
  });

  assert.equal(lab.heartbeat(member, 1), 0, "heartbeat before sync");
  lab.commit(member, 1);
  assert.equal(lab.committed(), 27, "commit in CompletingRebalance");
  lab.sync(member, 2);
  assert.equal(lab.reply("sync").errorCode, 22, "sync, wrong generation");
  const assignment = Uint8Array.of(0, 0);
  const assignments = [{ memberId: member, assignment }];
  lab.sync(member, 1, { protocolType: "consumer", protocolName: "range", assignments });
  const synced = { errorCode: 0, protocolType: "consumer", protocolName: "range", assignment };
  assert.deepEqual(lab.reply("sync"), { kind: "sync", ...synced });

  lab.commit(member, 1);
  assert.equal(lab.committed(), 0, "commit, stable");
  lab.commit(member, 0);
  assert.equal(lab.committed(), 22, "commit, old generation");
  lab.commit("", -1);
  assert.equal(lab.committed(), 25, "simple commit while members exist");
  const offset = { topicId: 7, partition: 0, offset: 5, leaderEpoch: -1, metadata: "" };
  lab.commit(member, 1, { offsets: [{ ...offset, topicId: undefined }] });
  assert.equal(lab.committed(), 3, "commit, unknown topic");
  lab.commit(member, 1, { offsets: [{ ...offset, metadata: "x".repeat(5_000) }] });
  assert.equal(lab.committed(), 12, "commit, long text");

  lab.join();
  const other = lab.reply("join").memberId;
  assert.equal(lab.reply("join").errorCode, 79);
  const joined = lab.join({ memberId: other });
  assert.equal(lab.heartbeat(member, 1), 27, "heartbeat while preparing");
  lab.commit(member, 1);
  assert.equal(lab.committed(), 0, "commit while preparing");
  lab.send({ kind: "delete" });
  assert.equal(lab.reply("delete").errorCode, 68, "delete, active group");

  lab.leave([[member], ["zz"]]);
  assert.deepEqual(lab.reply("leave"), {
    kind: "leave",
    errorCode: 0,
    members: [
      { memberId: member, groupInstanceId: null, errorCode: 0 },
      { memberId: "zz", groupInstanceId: null, errorCode: 25 },
    ],
  });
  assert.equal(lab.reply("join", joined).generationId, 2);
  assert.equal(lab.reply("join", joined).leader, other);
  lab.leave([[other]], 1);
  assert.deepEqual(lab.reply("leave"), { kind: "leave", errorCode: 0, members: [] });

  lab.commit("", -1);
  assert.equal(lab.committed(), 0, "simple commit, empty group");
  lab.commit(member, 1);
  assert.equal(lab.committed(), 25, "commit with a generation, empty group");
  lab.commit("q", 3, { group: "nogroup" });
  assert.equal(lab.committed(), 22, "commit, unknown group");

  const stored = { offset: 5, leaderEpoch: -1, metadata: "m", committedAt: lab.nowMs };
  assert.deepEqual(lab.table.offset("g", { topicId: 7, partition: 0 }), stored);
  assert.equal(lab.table.offset("g", { topicId: 7, partition: 7 }), undefined);
  assert.deepEqual([...lab.table.offsets("g")], [{ topicId: 7, partition: 0, ...stored }]);
  assert.deepEqual([...lab.table.offsets("nogroup")], []);

  assert.equal(lab.groups.describe("nogroup"), undefined);
  const empty = { groupId: "g", groupState: "Empty", protocolType: "consumer" };
  assert.deepEqual(lab.groups.describe("g"), { ...empty, protocolData: "", members: [] });
  assert.deepEqual([...lab.groups.list()], [empty]);

  lab.send({ kind: "deleteOffsets", partitions: [{ topic: "orders", topicId: 7, partition: 0 }] });
  assert.deepEqual(lab.reply("deleteOffsets"), {
    kind: "deleteOffsets",
    errorCode: 0,
    errorCodes: [0],
  });
  lab.send({ kind: "delete" });
  assert.equal(lab.reply("delete").errorCode, 0);
  lab.send({ kind: "delete" }, "nogroup");
  assert.equal(lab.reply("delete").errorCode, 69);
  assert.deepEqual([lab.groups.size, lab.table.bytes], [0, 0], "nothing is left");
});
