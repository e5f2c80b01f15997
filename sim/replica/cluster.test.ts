import assert from "node:assert/strict";
import { test } from "node:test";
import type { Random } from "../../src/base/index.ts";
import { Play } from "../harness/index.ts";
import { QUIET, World } from "../world/index.ts";
import { ReplicaCluster } from "./cluster.ts";

/** Constant draws that select a branch of `changeMembership`. */
const ADD: Random = { u32: () => 0 };
const REMOVE: Random = { u32: () => 2 ** 31 };
/** Makes `damage` zero both copies of `raft.state`, so that the replica cannot vote. */
const LOSE_VOTE: Random = { u32: () => 2 ** 30 };

for (const { history, changes, voters, disks } of [
  { history: "no membership change", changes: [], voters: 5, disks: 2 },
  { history: "a removal", changes: [REMOVE], voters: 4, disks: 1 },
  { history: "two removals", changes: [REMOVE, REMOVE], voters: 3, disks: 1 },
  { history: "a removal and an addition", changes: [REMOVE, ADD], voters: 5, disks: 2 },
]) {
  test(`after ${history}, a storm may damage ${disks} of ${voters} voters, and they recover`, async () => {
    const cluster = new ReplicaCluster(new World(1), 5, QUIET);
    const play = new Play(cluster);
    const untilAgreed = () => play.until("all members agree", () => cluster.hasConverged());
    await untilAgreed();
    for (const change of changes) {
      cluster.changeMembership(change);
      await untilAgreed();
    }
    assert.equal(cluster.members().length, voters);

    const damaged = cluster.members().filter((machine) => cluster.damage(machine, LOSE_VOTE));
    for (const machine of damaged) cluster.restart(machine);
    await play.until("the damage is found", () => damaged.every(({ status }) => status?.damaged));
    await untilAgreed();
    assert.deepEqual(play.violations, []);
    assert.equal(damaged.length, disks);
  });
}
