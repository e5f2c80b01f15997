import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { GROUP_ERROR } from "./error-codes.ts";
import { Groups } from "./groups.ts";
import * as limits from "./limits.ts";
import { GroupTable } from "./table.ts";
import { Lab } from "./testing/lab.ts";

const MiB = 1024 * 1024;
const LONG = "x".repeat(limits.groupOffsetTextBytesMax);

/** Commits as a client that is no member, and returns the number of the request. */
function commit(
  lab: Lab,
  subject: string,
  group: string,
  count: number,
  metadata = LONG,
  topicId = 7,
): number {
  lab.subject = subject;
  const offsets = Array.from({ length: count }, (_, partition) => ({
    topicId,
    partition,
    offset: 1,
    leaderEpoch: -1,
    metadata,
  }));
  return lab.commit("", -1, { group, offsets });
}

/** Commits for new groups until that is refused. */
function fill(lab: Lab, subject: string, count = 25): void {
  for (let n = 0; lab.committed(commit(lab, subject, `${subject}-${n}`, count)) === 0; n++) {
    assert.ok(n < 1_000, "a share has a limit");
  }
  assert.equal(lab.committed(), GROUP_ERROR.invalidCommitSize);
}

/** Joins a group alone. Returns the member's id, or the error. */
function join(lab: Lab, subject: string, group: string, bytes = 10): string | number {
  lab.subject = subject;
  lab.join({ group, version: 3, protocols: [{ name: "range", metadata: new Uint8Array(bytes) }] });
  const { errorCode, memberId } = lab.reply("join");
  return errorCode === 0 ? memberId : errorCode;
}

function assign(lab: Lab, group: string, memberId: string | number, bytes: number): number {
  const assignments = [{ memberId: String(memberId), assignment: new Uint8Array(bytes) }];
  return lab.sync(String(memberId), 1, { group, assignments });
}

test("each refusal by the size of one group is reported", () => {
  const lab = new Lab();
  const refused: string[] = [];
  lab.groups = new Groups({
    initialDelayMs: 0,
    onRejected: (...given) => refused.push(given.join(" ")),
  });
  lab.groups.elected(lab.table, 0);
  assert.equal(join(lab, "joins", "a", limits.groupEntryBytesMax), GROUP_ERROR.groupFull);
  assign(lab, "b", join(lab, "assigns", "b"), limits.groupEntryBytesMax);
  commit(lab, "commits", "c", Math.ceil(limits.groupEntryBytesMax / LONG.length));
  lab.subject = "crowds";
  for (let count = 0; count <= limits.groupMembersMax; count++) lab.join();
  assert.equal(lab.reply("join").errorCode, GROUP_ERROR.groupFull);
  assert.deepEqual(
    refused,
    ["joins", "assigns", "commits", "crowds"].map((subject) => `group_size ${subject}`),
  );
});

describe("shares of the table of groups", () => {
  test("a subject alone gets 3 MiB for offsets, and can still update them and add members", () => {
    const lab = new Lab();
    fill(lab, "alice");
    const bytes = lab.table.bytesByOwner.of("alice");
    assert.ok(bytes >= 3 * MiB && bytes < 3.2 * MiB, String(bytes));
    assert.ok((lab.groups.usage?.offsetsRatio ?? 0) >= 1);
    assert.equal(lab.committed(commit(lab, "alice", "alice-0", 25)), 0);
    assert.equal(typeof join(lab, "alice", "alice-0"), "string");
  });

  test("after ten subjects have filled theirs, the next one has room, also under a new leader", () => {
    const lab = new Lab();
    for (let n = 0; n < 10; n++) fill(lab, `greedy-${n}`);
    lab.table.restore(lab.table.encode());
    lab.changeLeader();
    assert.equal(lab.groups.usage?.subject, "greedy-0");
    assert.equal(
      lab.committed(commit(lab, "greedy-0", "more", 1, "")),
      GROUP_ERROR.invalidCommitSize,
    );
    for (let n = 0; n < 100; n++) {
      assert.equal(lab.committed(commit(lab, "bob", `bob-${n}`, 12, "")), 0);
    }
    assert.equal(
      lab.reply("sync", assign(lab, "bob-0", join(lab, "bob", "bob-0"), 100)).errorCode,
      0,
    );
    assert.ok(lab.table.bytes < limits.groupTableBytesMax);
  });

  test("commits that are in flight together count", () => {
    const lab = new Lab();
    lab.isSlow = true;
    for (let n = 0; n < 20; n++) commit(lab, "alice", `g${n}`, 100);
    lab.decide();
    assert.ok(lab.table.bytes < 3.5 * MiB);
    assert.equal(lab.table.bytesByOwner.of(""), 0);
  });

  test("a text that gets shorter pays for no further offsets, however often a commit repeats it", () => {
    const lab = new Lab();
    fill(lab, "alice");
    const offset = { topicId: 7, partition: 0, offset: 1, leaderEpoch: -1, metadata: "" };
    const offsets = [offset, offset, offset, { ...offset, partition: 99, metadata: LONG }];
    assert.equal(
      lab.committed(lab.commit("", -1, { group: "alice-0", offsets })),
      GROUP_ERROR.invalidCommitSize,
    );
  });

  test("assignments count, also of members that were admitted before", () => {
    const lab = new Lab();
    const members = Array.from({ length: 20 }, (_, n) => join(lab, "alice", `g${n}`));
    const codes = members.map(
      (id, n) => lab.reply("sync", assign(lab, `g${n}`, id, 1_000_000)).errorCode,
    );
    assert.equal(codes.filter((code) => code === 0).length, 6);
    assert.equal(join(lab, "alice", "more"), GROUP_ERROR.groupFull);
    assert.equal(lab.reply("sync", assign(lab, "own", join(lab, "bob", "own"), 100)).errorCode, 0);
  });

  test("members that never complete their rebalance count", () => {
    const lab = new Lab();
    let count = 0;
    while (count < 200 && typeof join(lab, "alice", `g${count}`, 1_000_000) === "string") count++;
    assert.equal(count, 66);
    assert.equal(typeof join(lab, "bob", "own", 100_000), "string");
  });

  test("a subject cannot fill the share of another by the groups that both may use", () => {
    const lab = new Lab();
    for (let n = 0; n < 20; n++) commit(lab, "bob", `shared-${n}`, 1, "");
    for (let n = 0; n < 20; n++) {
      commit(lab, "alice", `shared-${n}`, 50, LONG, 8);
      commit(lab, "bob", `shared-${n}`, 1, "");
    }
    assert.equal(lab.committed(commit(lab, "bob", "own", 100)), 0);
  });

  test("a group of a subject with a full share goes to the next subject that uses it", () => {
    const lab = new Lab();
    fill(lab, "former");
    assert.equal(lab.committed(commit(lab, "present", "former-0", 26)), 0);
    assert.equal(lab.table.owner("former-0"), "present");
  });

  test("groups without an owner stay usable, and get one by their next commit or heartbeat", () => {
    const lab = new Lab();
    const member = join(lab, "", "live");
    assign(lab, "live", member, 10);
    fill(lab, "");
    lab.changeLeader();
    lab.subject = "stranger";
    lab.heartbeat("unknown", 1, { group: "live" });
    assert.equal(lab.table.owner("live"), "");
    lab.subject = "bob";
    assert.equal(lab.heartbeat(String(member), 1, { group: "live" }), 0);
    assert.equal(lab.committed(commit(lab, "bob", "-0", 26)), 0);
    assert.deepEqual([lab.table.owner("live"), lab.table.owner("-0")], ["bob", "bob"]);
  });

  test("a table that changes between the steps of its encoding is encoded as it is at the end", () => {
    const lab = new Lab();
    fill(lab, "alice");
    let steps = 0;
    for (const encoding = lab.table.prepareEncoding(); encoding.next().done !== true;) {
      commit(lab, "alice", "alice-0", 1, String(++steps).padEnd(LONG.length));
    }
    const table = new GroupTable();
    table.restore(lab.table.encode());
    assert.ok(steps > 5);
    assert.equal(
      table.offset("alice-0", { topicId: 7, partition: 0 })?.metadata.trim(),
      String(steps),
    );
  });

  test("the owner is in the encoded table, and is no offset", () => {
    const lab = new Lab();
    commit(lab, "bob", "g", 1);
    const encoded = lab.table.encode();
    const table = new GroupTable();
    table.restore(encoded);
    assert.equal(encoded.length, table.bytes);
    assert.deepEqual(
      [table.owner("g"), [...table.offsets("g")].length, [...table.topicIds]],
      ["bob", 1, [7]],
    );
  });
});

describe("groups without members and offsets", () => {
  const visit = (lab: Lab, group: string): void => {
    const memberId = String(join(lab, "alice", group));
    lab.send({ kind: "leave", version: 2, members: [{ memberId, instanceId: null }] }, group);
  };

  test("take no share, and the oldest give way", () => {
    const lab = new Lab();
    commit(lab, "alice", "kept", 1);
    const names = Array.from({ length: 400 }, (_, n) => String(n).padEnd(8_000, "-"));
    for (const name of names) visit(lab, name);
    assert.equal(lab.table.bytesByOwner.total, lab.table.bytesOf("kept"));
    assert.ok(lab.table.bytes < limits.groupsUnusedBytesMax + 2 * LONG.length);
    assert.deepEqual(
      ["kept", names[0], names[399]].map((name = "") => lab.table.has(name)),
      [true, false, true],
    );
  });

  test("are forgotten after ten minutes", () => {
    const lab = new Lab();
    commit(lab, "alice", "kept", 1);
    visit(lab, "old");
    lab.pass(limits.groupUnusedMs - 1);
    visit(lab, "young");
    assert.equal(lab.groups.describe("old")?.groupState, "Empty");
    lab.pass(1);
    commit(lab, "alice", "other", 1);
    assert.deepEqual([...lab.table.groupIds], ["kept", "young", "other"]);
    lab.table.forgetUnused(2 * limits.groupUnusedMs);
    assert.deepEqual([...lab.table.groupIds], ["kept", "other"]);
  });
});
