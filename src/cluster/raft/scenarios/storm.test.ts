/**
 * Random tests of the core alone: lost, repeated and reordered messages, slow storage, crashes that
 * lose undurable state, configuration changes. After every step, `RaftCluster` checks that a term has
 * one leader, a replica one vote per term, and an index one entry. After the storm, all logs must
 * agree.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { below, chance, type Random, seededRandom } from "#base";
import { RaftCluster, operations } from "../testing/cluster.ts";
import { newEntry } from "../testing/entries.ts";

const STEPS = 600;

function storm(cluster: RaftCluster, random: Random, ids: readonly number[]): string[] {
  const acknowledged: string[] = [];
  const pick = (): number => ids[below(random, ids.length)] ?? 1;
  for (let step = 0; step < STEPS; step++) {
    const id = pick();
    const seat = cluster.seat(id);
    const dice = below(random, 100);
    if (seat.isDown) {
      if (dice < 20) cluster.restart(id);
      continue;
    }
    if (dice < 35) cluster.work(id);
    else if (dice < 55) cluster.store(id);
    else if (dice < 80) deliverOne(cluster, random);
    else if (dice < 90) cluster.tick(id);
    else if (dice < 96) seat.raft.propose([newEntry(`${step}`)]);
    else if (dice < 97) seat.raft.readIndex();
    else if (dice < 98) change(cluster, random, id);
    else if (dice < 99) seat.raft.transferLeadership(pick());
    else cluster.crash(id);
    acknowledged.push(...cluster.appliedBy(id).slice(acknowledged.length));
  }
  return acknowledged;
}

/** Delivers a random message; sometimes loses it, or also keeps it for later. */
function deliverOne(cluster: RaftCluster, random: Random): void {
  const message = cluster.messages[below(random, cluster.messages.length)];
  if (message === undefined) return;
  if (!chance(random, 0.1)) cluster.takeOut((other) => other === message);
  if (!chance(random, 0.1)) cluster.deliver(message);
}

function change(cluster: RaftCluster, random: Random, id: number): void {
  const words = ["l4", "v4", "r4", "l5", "v5", "r5", "l3", "v3"];
  const count = 1 + below(random, 2);
  const chosen = Array.from({ length: count }, () => words[below(random, words.length)] ?? "v3");
  cluster
    .raft(id)
    .proposeConfiguration({ version: 2, transition: "auto", operations: operations(...chosen) });
}

describe("storms", () => {
  for (let seed = 1; seed <= 40; seed++) {
    test(`seed ${seed}`, () => {
      const random = seededRandom(seed);
      const cluster = new RaftCluster([1, 2, 3], {
        random,
        asynchronousStorage: chance(random, 0.7),
        preVote: chance(random, 0.5),
        checkQuorum: chance(random, 0.5),
        messageBytesMax: 1 + below(random, 4),
        inflightMessagesMax: 1 + below(random, 4),
        electionTimeoutTicks: 5,
      });
      const ids = [1, 2, 3, 4, 5];
      for (const id of [4, 5]) cluster.add(id);
      const told = storm(cluster, random, ids);

      for (const id of ids) if (cluster.seat(id).isDown) cluster.restart(id);
      cluster.run();
      cluster.pass(100);
      const { leader } = cluster;
      assert.notEqual(leader, 0, "a healed cluster elects a leader");
      cluster.propose(leader, "after the storm");
      cluster.pass(3);
      const log = cluster.appliedBy(leader);
      assert.ok(log.at(-1)?.endsWith(":after the storm") ?? false);
      assert.deepEqual(log.slice(0, told.length), told, "applied entries are in the final log");
      for (const [id, progress] of cluster.raft(leader).progress) {
        assert.equal(progress.match, cluster.raft(leader).lastIndex);
        assert.deepEqual(cluster.log(id), cluster.log(leader));
      }
    });
  }
});
