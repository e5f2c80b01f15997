/** Static members keep their assignment when they restart (KIP-345, KIP-814). */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Lab, protocols } from "./testing/lab.ts";

/** A stable group with the static members "a", which leads, and "b". */
function two(lab: Lab): { a: string; b: string; generation: number } {
  lab.join({ instanceId: "a" });
  const a = lab.reply("join").memberId;
  lab.join({ instanceId: "b" });
  lab.join({ memberId: a, instanceId: "a" });
  const b = lab.reply("join", lab.last - 1).memberId;
  const generation = lab.reply("join").generationId;
  const assignments = [a, b].map((memberId, at) => ({ memberId, assignment: Uint8Array.of(at) }));
  lab.sync(b, generation, { instanceId: "b" });
  lab.sync(a, generation, { instanceId: "a", assignments });
  return { a, b, generation };
}

describe("a static member", () => {
  test("returns without a rebalance, and its former id is refused", () => {
    const lab = new Lab();
    const { a, b, generation } = two(lab);
    lab.isSlow = true;
    const join = lab.join({ instanceId: "b" });
    assert.ok(lab.isWaiting(join), "its id is not committed yet");
    lab.decide();
    const { memberId, errorCode, generationId, leader } = lab.reply("join", join);
    assert.deepEqual([errorCode, generationId, leader], [0, generation, a]);
    lab.sync(memberId, generation, { instanceId: "b" });
    assert.deepEqual(lab.reply("sync").assignment, Uint8Array.of(1));
    assert.equal(lab.heartbeat(a, generation, { instanceId: "a" }), 0);
    assert.equal(lab.heartbeat(b, generation, { instanceId: "b" }), 82);
    lab.sync(b, generation, { instanceId: "b" });
    assert.equal(lab.reply("sync").errorCode, 82);
    lab.commit(b, generation, { instanceId: "b" });
    assert.equal(lab.committed(), 82);
    lab.join({ memberId: b, instanceId: "b" });
    assert.equal(lab.reply("join").errorCode, 82);
    lab.leave([[b, "b"]]);
    assert.equal(lab.reply("leave").members[0]?.errorCode, 82);
    assert.equal(lab.heartbeat(a, generation, { instanceId: "other" }), 25);
  });

  test("a leader that returns does not assign again", () => {
    const lab = new Lab();
    two(lab);
    lab.join({ instanceId: "a", version: 9 });
    const present = lab.reply("join");
    assert.equal(present.skipAssignment, true);
    assert.equal(present.leader, present.memberId);
    assert.equal(present.members.length, 2, "it watches the topics of all members");
    lab.join({ instanceId: "a", version: 8 });
    const older = lab.reply("join");
    assert.equal(older.leader, present.memberId, "the answer names another leader");
    assert.deepEqual([older.skipAssignment, older.members.length], [false, 0]);
  });

  test("is replaced in every state", () => {
    const lab = new Lab();
    const { a, b, generation } = two(lab);
    // Preparing: the former request gets 82, and the new one takes part.
    lab.join({ memberId: a, instanceId: "a" });
    const former = lab.join({ memberId: b, instanceId: "b", protocols: protocols("x", "range") });
    assert.equal(lab.reply("join", former).generationId, generation + 1);
    // Completing: the generation is given up.
    const sync = lab.sync(b, generation + 1, { instanceId: "b" });
    const next = lab.join({ instanceId: "b" });
    assert.equal(lab.reply("sync", sync).errorCode, 82);
    assert.ok(lab.isWaiting(next));
    const again = lab.join({ instanceId: "b" });
    assert.equal(lab.reply("join", next).errorCode, 82);
    lab.join({ memberId: a, instanceId: "a" });
    assert.equal(lab.reply("join", again).generationId, generation + 2);
  });

  test("starts a rebalance if it no longer supports the protocol", () => {
    const lab = new Lab();
    lab.join({ instanceId: "a", protocols: protocols("x", "y") });
    const { memberId } = lab.reply("join");
    lab.sync(memberId, 1);
    lab.join({ instanceId: "a", protocols: protocols("y") });
    assert.equal(lab.reply("join").generationId, 2);
    assert.equal(lab.reply("join").protocolName, "y");
  });

  test("gets 16 if its new id was not committed, and can return again", () => {
    const lab = new Lab();
    const { generation } = two(lab);
    lab.isSlow = true;
    const join = lab.join({ instanceId: "b" });
    lab.decide(false);
    assert.equal(lab.reply("join", join).errorCode, 16);
    lab.isSlow = false;
    lab.join({ instanceId: "b" });
    assert.equal(lab.reply("join").generationId, generation);
  });

  test("shares an entry with others that return while one is being committed", () => {
    const lab = new Lab();
    const { generation } = two(lab);
    lab.isSlow = true;
    const first = lab.join({ instanceId: "b" });
    const others = ["a", "b"].map((instanceId) => lab.join({ instanceId }));
    assert.equal(lab.entries.length, 1);
    lab.decide();
    assert.equal(lab.reply("join", first).errorCode, 82, "its successor has come already");
    assert.equal(lab.entries.length, 1);
    lab.decide();
    for (const join of others) assert.equal(lab.reply("join", join).generationId, generation);
    assert.equal(lab.entries.length, 0);
  });

  test("takes part in a rebalance that begins before its new id is committed", () => {
    const lab = new Lab();
    const { a, generation } = two(lab);
    lab.isSlow = true;
    const join = lab.join({ instanceId: "b" });
    lab.join({ memberId: a, instanceId: "a" });
    assert.equal(lab.reply("join", join).generationId, generation + 1);
    lab.decide();
  });

  test("stays in the group during a rebalance until its session ends", () => {
    const lab = new Lab();
    const { a } = two(lab);
    const join = lab.join({ memberId: a, instanceId: "a", rebalanceTimeoutMs: 5_000 });
    lab.pass(5_000);
    assert.equal(lab.reply("join", join).members.length, 2);
  });

  test("an administrator removes it by its name", () => {
    const lab = new Lab();
    const { a, generation } = two(lab);
    lab.leave([
      ["", "b"],
      ["", "c"],
    ]);
    assert.deepEqual(
      lab.reply("leave").members.map(({ errorCode }) => errorCode),
      [0, 25],
    );
    assert.equal(lab.heartbeat(a, generation, { instanceId: "a" }), 27);
  });
});
