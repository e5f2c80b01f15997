/** Changes of the leader, and the cost of many members and groups. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { GroupRequest } from "./event.ts";
import { Groups } from "./groups.ts";
import { GroupTable } from "./table.ts";
import { Lab } from "./testing/lab.ts";

const heartbeat = {
  ...({ kind: "heartbeat", request: 1, memberId: "m", instanceId: null } as const),
  generationId: 1,
};

describe("a change of the leader", () => {
  test("a stable group goes on without a rebalance", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    const assignments = [{ memberId: id, assignment: Uint8Array.of(1) }];
    lab.sync(id, 1, { assignments });
    lab.commit(id, 1);
    lab.pass(9_000);
    lab.changeLeader();
    lab.pass(9_999);
    assert.equal(lab.heartbeat(id, 1), 0, "sessions begin again");
    lab.sync(id, 1);
    assert.deepEqual(lab.reply("sync").assignment, Uint8Array.of(1));
    assert.equal(lab.table.offset("g", { topicId: 7, partition: 0 })?.offset, 5);
    lab.pass(10_000);
    assert.equal(lab.groups.describe("g")?.groupState, "Empty");
  });

  test("everything that waits gets 16, and nothing stays", () => {
    const lab = new Lab(3_000);
    const join = lab.enter().request;
    lab.join();
    lab.isSlow = true;
    const commits = [1, 2].map(() => lab.commit("", -1, { group: "h" }));
    lab.send({ kind: "delete" }, "h");
    const { groups } = lab;
    lab.act(groups.deposed(lab.nowMs));
    assert.equal(lab.reply("join", join).errorCode, 16);
    assert.deepEqual(
      commits.map((request) => lab.committed(request)),
      [16, 16],
    );
    assert.equal(lab.reply("delete").errorCode, 16);
    assert.deepEqual([groups.nextAtMs, groups.size, groups.heldBytes], [Infinity, 0, 0]);
    lab.decide();
    assert.deepEqual(groups.handle("g", heartbeat, 0), [
      { kind: "reply", request: 1, body: { kind: "heartbeat", errorCode: 16 } },
    ]);
  });

  test("a rebalance that was not committed is repeated", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    lab.join({ memberId: id });
    lab.isSlow = true;
    const sync = lab.sync(id, 2);
    lab.changeLeader();
    lab.isSlow = false;
    assert.equal(lab.reply("sync", sync).errorCode, 16);
    lab.sync(id, 2);
    assert.equal(lab.reply("sync").errorCode, 22);
    lab.join({ memberId: id });
    assert.equal(lab.reply("join").generationId, 2);
  });

  test("while the groups are read, heartbeats succeed and other requests get 14", () => {
    const groups = new Groups();
    groups.load();
    const codeOf = (request: GroupRequest): unknown => {
      const [action] = groups.handle("g", request, 0);
      return action?.kind === "reply" && "errorCode" in action.body && action.body.errorCode;
    };
    assert.equal(codeOf(heartbeat), 0);
    assert.equal(codeOf({ kind: "delete", request: 2 }), 14);
    groups.elected(new GroupTable(), 0);
    assert.throws(() => groups.elected(new GroupTable(), 0), /deposed before/);
  });
});

describe("many members", () => {
  test("a group that cannot store that it is empty stays in memory", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    lab.isSlow = true;
    lab.leave([[id]]);
    lab.decide(false);
    assert.equal(lab.groups.describe("g")?.members.length, 0);
    assert.equal(lab.groups.size, 1);
  });

  test("heartbeats ask for no earlier or later tick", () => {
    const lab = new Lab();
    const { id } = lab.enter();
    lab.sync(id, 1);
    lab.pass(6_000);
    assert.equal(lab.groups.nextAtMs, 10_000);
    lab.heartbeat(id, 1);
    assert.equal(lab.groups.nextAtMs, 10_000, "the early tick is harmless");
    lab.pass(4_000);
    assert.equal(lab.groups.nextAtMs, 16_000);
  });
});
