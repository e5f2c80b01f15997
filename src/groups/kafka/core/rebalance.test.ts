/** Members join, get their assignments, and leave. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as limits from "./limits.ts";
import { Lab, protocols } from "./testing/lab.ts";

const bytes = (...of: number[]): Uint8Array => Uint8Array.of(...of);

/** A stable group with these members; the first one leads. */
function stable(lab: Lab, count: number): { ids: string[]; generation: number } {
  const members = Array.from({ length: count }, () => lab.enter());
  const ids = members.map(({ id }) => id);
  // Each further member waits for the earlier ones to join again.
  for (const id of ids) {
    if (lab.groups.describe("g")?.groupState !== "Stable") lab.join({ memberId: id });
  }
  const generation = lab.reply("join", lab.last).generationId;
  const assignments = ids.map((memberId, at) => ({ memberId, assignment: bytes(at) }));
  for (const id of ids.slice(1)) lab.sync(id, generation);
  lab.sync(ids[0] ?? "", generation, { assignments });
  assert.equal(lab.groups.describe("g")?.groupState, "Stable");
  return { ids, generation };
}

describe("a rebalance", () => {
  test("the first one waits for members that start together, but not forever", () => {
    const lab = new Lab(3_000);
    const first = lab.enter({ rebalanceTimeoutMs: 8_000 });
    lab.pass(2_000);
    const second = lab.enter({ rebalanceTimeoutMs: 8_000 });
    lab.pass(1_500);
    assert.ok(lab.isWaiting(first.request), "a member was added in the first 3 s");
    const third = lab.enter({ rebalanceTimeoutMs: 8_000 });
    lab.pass(2_500);
    assert.ok(lab.isWaiting(first.request), "and another one in the next 3 s");
    lab.enter({ rebalanceTimeoutMs: 8_000 });
    lab.pass(2_000);
    for (const { request } of [first, second, third]) {
      assert.equal(lab.reply("join", request).generationId, 1);
    }
    assert.equal(lab.reply("join", first.request).members.length, 4);
    assert.equal(lab.reply("join", second.request).members.length, 0, "only the leader assigns");
  });

  test("a single member waits only for the initial delay", () => {
    const lab = new Lab(3_000);
    const { request } = lab.enter();
    lab.pass(2_999);
    assert.ok(lab.isWaiting(request));
    lab.pass(1);
    assert.equal(lab.reply("join", request).errorCode, 0);
  });

  test("all members get the assignment of the leader, once it is committed", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 3);
    for (const [at, id] of ids.entries()) {
      lab.sync(id, generation);
      assert.deepEqual(lab.reply("sync").assignment, bytes(at));
    }
    const first = lab.join({ memberId: ids[0] ?? "" });
    assert.ok(lab.isWaiting(first), "a leader that joins again has seen new partitions");
    assert.equal(lab.heartbeat(ids[1] ?? "", generation), 27);
    for (const id of ids.slice(1)) lab.join({ memberId: id });
    lab.isSlow = true;
    const follower = lab.sync(ids[1] ?? "", generation + 1);
    const leader = lab.sync(ids[0] ?? "", generation + 1);
    assert.ok(lab.isWaiting(follower) && lab.isWaiting(leader));
    lab.decide();
    assert.deepEqual(lab.reply("sync", follower).assignment, bytes(), "the leader left it out");
  });

  test("a follower with equal protocols gets the present generation at once", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 2);
    lab.join({ memberId: ids[1] ?? "" });
    assert.equal(lab.reply("join").generationId, generation);
    lab.join({ memberId: ids[1] ?? "", protocols: protocols("range", "sticky") });
    assert.ok(lab.isWaiting(), "other protocols need a rebalance");
  });

  test("the protocol with the most votes wins, among those that all support", () => {
    const lab = new Lab(3_000);
    const first = lab.enter({ protocols: protocols("a", "b", "c") });
    lab.enter({ protocols: protocols("c", "b") });
    lab.enter({ protocols: protocols("c", "b", "a") });
    lab.join({ protocols: protocols("a") });
    assert.equal(lab.reply("join").errorCode, 23, "not all support it");
    lab.join({ protocolType: "connect" });
    assert.equal(lab.reply("join").errorCode, 23);
    lab.pass(10_000);
    assert.equal(lab.reply("join", first.request).protocolName, "c");
  });

  test("members that do not join again are removed after the rebalance timeout", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 2);
    const { id, request } = lab.enter({ rebalanceTimeoutMs: 7_000 });
    lab.pass(6_999);
    assert.ok(lab.isWaiting(request));
    lab.pass(1);
    assert.deepEqual(
      lab.reply("join", request).members.map(({ memberId }) => memberId),
      [id],
    );
    assert.equal(lab.heartbeat(ids[0] ?? "", 9), 25);
  });

  test("members that do not ask for their assignment are removed after the rebalance timeout", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 2);
    for (const id of ids) lab.join({ memberId: id, protocols: protocols("sticky", "range") });
    const generation = lab.reply("join").generationId;
    const follower = lab.sync(ids[1] ?? "", generation);
    lab.pass(5_000);
    assert.equal(lab.reply("sync", follower).errorCode, 27, "the leader was late");
    lab.join({ memberId: ids[1] ?? "" });
    assert.equal(lab.reply("join").leader, ids[1]);
  });

  test("the same applies when the leader has assigned already", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 2);
    for (const id of ids) lab.join({ memberId: id, protocols: protocols("sticky", "range") });
    const { generationId, leader } = lab.reply("join");
    lab.sync(leader, generationId);
    lab.pass(4_999);
    assert.equal(lab.heartbeat(leader, generationId), 0);
    lab.pass(1);
    assert.equal(lab.heartbeat(leader, generationId), 27);
    assert.equal(lab.groups.describe("g")?.members.length, 1);
  });

  test("a repeated request of a member gets 25 for the one that it replaces", () => {
    const lab = new Lab(3_000);
    const { id, request } = lab.enter();
    const again = lab.join({ memberId: id });
    assert.equal(lab.reply("join", request).errorCode, 25);
    lab.pass(3_000);
    const sync = lab.reply("join", again).generationId;
    lab.isSlow = true;
    const first = lab.sync(id, sync);
    lab.sync(id, sync);
    assert.equal(lab.reply("sync", first).errorCode, 25);
    lab.decide();
    assert.equal(lab.reply("sync").errorCode, 0);
  });

  test("a join that was answered, but got lost, is answered again", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    const answer = lab.reply("join");
    lab.join({ memberId: id });
    assert.deepEqual(lab.reply("join"), answer);
  });

  test("a cooperative rebalance is two ordinary ones", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 2);
    // The second member gives a partition up, and joins again at once.
    const revoked = protocols("range").map((each) => ({ ...each, metadata: bytes(9) }));
    lab.join({ memberId: ids[1] ?? "", protocols: revoked });
    lab.commit(ids[0] ?? "", generation);
    assert.equal(lab.committed(), 0, "members commit before they give partitions up");
    lab.join({ memberId: ids[0] ?? "" });
    assert.equal(lab.reply("join").generationId, generation + 1);
    assert.deepEqual(lab.reply("join").members[1]?.metadata, bytes(9));
  });
});

describe("a session", () => {
  test("ends without heartbeats, and the others start a rebalance", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 2);
    lab.pass(9_000);
    assert.equal(lab.heartbeat(ids[0] ?? "", generation), 0);
    lab.pass(1_000);
    assert.equal(lab.heartbeat(ids[0] ?? "", generation), 27);
    assert.equal(lab.heartbeat(ids[1] ?? "", generation), 25);
  });

  test("does not end while a join waits, and begins again with its answer", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 2);
    const waiting = lab.join({ memberId: ids[0] ?? "", rebalanceTimeoutMs: 60_000 });
    for (let i = 0; i < 6; i++) {
      lab.pass(9_000);
      lab.heartbeat(ids[1] ?? "", 2);
      assert.ok(lab.isWaiting(waiting));
    }
    lab.pass(6_000);
    assert.equal(lab.reply("join", waiting).errorCode, 0);
    lab.pass(4_999);
    assert.equal(lab.heartbeat(ids[0] ?? "", lab.reply("join", waiting).generationId), 0);
  });

  test("a new member whose client is gone does not block the group", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 2);
    const { request } = lab.enter({ rebalanceTimeoutMs: 2 ** 31 - 1 });
    for (let i = 0; i < 34; i++) {
      lab.pass(9_000);
      for (const id of ids) lab.heartbeat(id, 2);
    }
    assert.equal(lab.reply("join", request).errorCode, 25, "after five minutes");
  });

  test("an id that is not used expires, and the group waits for it until then", () => {
    const lab = new Lab();
    lab.join();
    const pending = lab.reply("join").memberId;
    const { request } = lab.enter({ rebalanceTimeoutMs: 60_000 });
    lab.pass(9_999);
    assert.ok(lab.isWaiting(request));
    lab.pass(1);
    assert.equal(lab.reply("join", request).errorCode, 0);
    lab.join({ memberId: pending });
    assert.equal(lab.reply("join").errorCode, 25);
  });

  test("version 0 has no rebalance timeout: the session timeout is used", () => {
    const lab = new Lab();
    const { ids } = stable(lab, 1);
    const join = lab.join({ version: 0, rebalanceTimeoutMs: -1 });
    lab.pass(5_000);
    lab.heartbeat(ids[0] ?? "", 1);
    lab.pass(4_999);
    assert.ok(lab.isWaiting(join));
    lab.pass(1);
    assert.equal(lab.reply("join", join).errorCode, 0);
  });
});

describe("a leave", () => {
  test("several members that leave together cause one rebalance", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 3);
    lab.leave([[ids[0] ?? ""], [ids[1] ?? ""]]);
    assert.equal(lab.heartbeat(ids[2] ?? "", generation), 27);
    lab.join({ memberId: ids[2] ?? "" });
    assert.equal(lab.reply("join").generationId, generation + 1);
    assert.equal(lab.reply("join").leader, ids[2]);
  });

  test("the last member leaves an empty group with its offsets", () => {
    const lab = new Lab();
    const { ids, generation } = stable(lab, 1);
    lab.commit(ids[0] ?? "", generation);
    lab.leave([[ids[0] ?? ""]]);
    assert.equal(lab.groups.describe("g")?.groupState, "Empty");
    assert.equal(lab.groups.size, 0, "it is only in the table");
    assert.equal([...lab.table.offsets("g")].length, 1);
    lab.enter();
    assert.equal(lab.reply("join").generationId, generation + 2, "generations go on");
  });

  test("an id that was not used can be given back", () => {
    const lab = new Lab();
    lab.join();
    lab.leave([[lab.reply("join").memberId]]);
    assert.equal(lab.reply("leave").members[0]?.errorCode, 0);
    assert.equal(lab.groups.size, 0);
  });
});

describe("limits", () => {
  test("a full group refuses new members with 81, and keeps its own", () => {
    const lab = new Lab(3_000);
    const { id } = lab.enter();
    for (let i = 1; i < limits.groupMembersMax; i++) lab.join();
    lab.join();
    assert.equal(lab.reply("join").errorCode, 81);
    lab.join({ memberId: id });
    assert.ok(lab.isWaiting());
  });

  test("subscriptions and assignments fit into one entry", () => {
    const lab = new Lab();
    const large = [{ name: "range", metadata: new Uint8Array(limits.groupEntryBytesMax) }];
    lab.join({ protocols: large });
    assert.equal(lab.reply("join").errorCode, 81);
    const { id } = lab.enter();
    const assignment = new Uint8Array(limits.groupEntryBytesMax);
    lab.sync(id, 1, { assignments: [{ memberId: id, assignment }] });
    assert.equal(lab.reply("sync").errorCode, -1);
  });

  test("a rebalance timeout of 0 does not keep the server busy", () => {
    const lab = new Lab();
    lab.join({ instanceId: "a", rebalanceTimeoutMs: 0 });
    const { memberId } = lab.reply("join");
    lab.sync(memberId, 1, { instanceId: "a" });
    // The only member does not join the rebalance that the new one begins, and the new one leaves.
    const { id } = lab.enter({ rebalanceTimeoutMs: 0 });
    lab.leave([[id]]);
    lab.pass(500);
    assert.ok(lab.groups.nextAtMs >= 1_000);
  });

  test("an overlong name is refused", () => {
    const lab = new Lab();
    const name = "x".repeat(limits.groupNameCharsMax + 1);
    lab.join({ instanceId: name });
    assert.equal(lab.reply("join").errorCode, 42);
    lab.join({ group: name });
    assert.equal(lab.reply("join").errorCode, 24);
  });
});
