/**
 * Whole clusters: the guarantees of SWIM and Serf must hold for all members, whatever the network
 * does.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { type GossipEvent, PROFILES } from "../../src/cluster/gossip/index.ts";
import type { Cluster } from "./index.ts";
import { type SimulatedMember, startCluster } from "./index.ts";
import { measureSpeed } from "./measure.ts";

const { probeIntervalMs, gossipIntervalMs } = PROFILES.lan;

/** The longest time from a failure to its first detection, the suspicion included. */
function detectionMsMax(members: number): number {
  const shortest = 4 * Math.max(1, Math.log10(members)) * probeIntervalMs;
  // Another probe may be in progress; a round of probes takes one interval for each member.
  return (2 * members - 1) * probeIntervalMs + 6 * shortest;
}

/** The rounds of gossip in which news reaches all members: the logarithm, with a margin. */
function roundsMax(members: number): number {
  return 3 * Math.ceil(Math.log2(members + 1));
}

for (const members of [5, 20, 100]) {
  describe(`${members} members`, () => {
    const seeds = members > 50 ? [1] : [1, 2, 3];
    const speeds = seeds.map((seed) => () => measureSpeed(members, seed));
    for (const [index, measure] of speeds.entries()) {
      test(`all members learn of a join, a leave and a failure in time, seed ${seeds[index] ?? 0}`, () => {
        const speed = measure();
        assert.ok(speed.detectedMs <= detectionMsMax(members), `${speed.detectedMs} ms`);
        const rounds = [speed.joinToldMs, speed.leaveToldMs, speed.failureToldMs].map(
          (ms) => ms / gossipIntervalMs,
        );
        assert.ok(Math.max(...rounds) <= roundsMax(members), `${rounds.join(", ")} rounds`);
      });
    }
  });
}

interface Told {
  readonly ms: number;
  readonly by: string;
  readonly kind: string;
  readonly about: string;
}

/** A cluster that records the events of its members after its start. */
function watched(
  members: number,
  seed: number,
  loss = 0,
): { readonly cluster: Cluster; readonly told: Told[] } {
  const told: Told[] = [];
  const clock: { ms: () => number } = { ms: () => NaN };
  const onEvent = (event: GossipEvent, at: SimulatedMember): void => {
    if (!("member" in event)) return;
    told.push({ ms: clock.ms(), by: at.name, kind: event.kind, about: event.member.name });
  };
  const cluster = startCluster(members, { seed, loss, onEvent });
  clock.ms = () => cluster.nowMs;
  told.length = 0;
  return { cluster, told };
}

/** Asserts that every live member soon lists all others as alive. */
function assertAllAlive(cluster: Cluster, msMax: number): void {
  const took = cluster.runUntil(() => cluster.converged(), msMax, 200);
  assert.notEqual(took, undefined, "a live member is not listed as alive");
}

describe("live members", () => {
  test("an idle cluster suspects no member", () => {
    const { cluster, told } = watched(30, 1);
    cluster.run(300_000);
    assert.deepEqual(told, []);
  });

  test("a member that all others suspect refutes it", () => {
    for (const kind of ["suspect", "dead"] as const) {
      const { cluster } = watched(20, 2);
      for (const { name } of cluster.live()) {
        if (name === "m7") continue;
        cluster.with(name, (gossip) => {
          const accusation = { kind, name: "m7", incarnation: 1, from: "x" } as const;
          gossip.step({ kind: "packet", from: cluster.get(name).address, messages: [accusation] });
        });
      }
      assertAllAlive(cluster, 30_000);
      cluster.run(60_000);
      assert.ok(cluster.converged());
      assert.equal(cluster.get("m7").gossip.status().incarnation, 2, "once");
    }
  });

  test("a pause of two seconds is not reported as a failure; after a minute the member returns", () => {
    const { cluster, told } = watched(10, 3);
    for (let turn = 0; turn < 10; turn++) {
      cluster.pause(`m${turn}`, 2_000);
      cluster.run(5_000);
    }
    assert.deepEqual(told, []);
    cluster.pause("m3", 60_000);
    cluster.run(60_000);
    assert.ok(told.some(({ kind, about }) => kind === "failed" && about === "m3"));
    assertAllAlive(cluster, 60_000);
  });

  test("both sides of a partition report the other as failed, and find each other afterwards", () => {
    const { cluster } = watched(12, 4);
    const names = [...cluster.members.keys()];
    cluster.network.partition(names.slice(0, 7), names.slice(7));
    cluster.run(120_000);
    assert.equal(cluster.get("m0").gossip.status().membersByStatus.failed, 5);
    assert.equal(cluster.get("m8").gossip.status().membersByStatus.failed, 7);
    cluster.network.partition();
    assertAllAlive(cluster, 180_000);
  });

  test("with a third of all packets lost, all members are listed as alive again and again", () => {
    const { cluster } = watched(20, 5, 0.3);
    cluster.run(120_000);
    cluster.network.options = { ...cluster.network.options, loss: 0 };
    assertAllAlive(cluster, 30_000);
  });

  test("a killed member that restarts without any state is accepted again", () => {
    const { cluster, told } = watched(8, 6);
    for (const downMs of [500, 20_000, 100_000]) {
      cluster.kill("m5");
      cluster.run(downMs);
      cluster.add("m5");
      cluster.join("m5", "m2");
      assertAllAlive(cluster, 30_000);
      cluster.run(30_000);
      assert.ok(cluster.converged());
    }
    assert.ok(!told.some(({ kind }) => kind === "leave"));
  });
});

describe("a member that restarts at another address", () => {
  for (const members of [2, 3, 6]) {
    test(`is accepted by ${members - 1} others as soon as they have detected the crash`, () => {
      for (const downMs of [100, 3_000, 15_000, 100_000]) {
        const lost: string[] = [];
        const cluster = startCluster(members, {
          seed: 15,
          onEvent: ({ kind }, { name }) => {
            if (kind === "conflict-lost") lost.push(name);
          },
        });
        const name = `m${members - 1}`;
        cluster.kill(name);
        cluster.run(downMs);
        cluster.move(name);
        cluster.join(name, "m0");
        const isBack = (): boolean =>
          cluster.converged() &&
          cluster.live().every(({ gossip }) => gossip.member(name)?.address.port === 7_947);
        const took = cluster.runUntil(isBack, 60_000);
        const mayTake = detectionMsMax(members) + 1_000;
        assert.ok(took !== undefined && took <= mayTake, `after ${downMs} ms: ${took} ms`);
        cluster.run(60_000);
        assert.ok(isBack());
        assert.deepEqual(lost, [], "the restarted member stopped because of its earlier process");
      }
    });
  }

  test("is accepted when all members restart at once", () => {
    const { cluster } = watched(3, 16);
    const names = ["m0", "m1", "m2"];
    for (const name of names) cluster.kill(name);
    cluster.run(1_000);
    for (const name of names) cluster.move(name);
    for (const name of names) cluster.join(name, "m0");
    assertAllAlive(cluster, 10_000);
  });
});

describe("members that left", () => {
  test("are listed as left by all members, and no failure is reported", () => {
    const { cluster, told } = watched(20, 7);
    cluster.with("m4", (gossip) => gossip.leave());
    cluster.run(60_000);
    assert.deepEqual(
      new Set(told.map(({ kind, about }) => `${kind} ${about}`)),
      new Set(["leave m4"]),
    );
    assert.equal(told.length, 20);
  });

  test("stay listed as left after a partition ends", () => {
    for (const seed of [8, 9, 10]) {
      const { cluster, told } = watched(10, seed);
      cluster.network.partition([], ["m9"]);
      cluster.run(1_000);
      cluster.with("m4", (gossip) => gossip.leave());
      cluster.run(90_000);
      cluster.network.partition();
      cluster.run(200_000);
      const returned = told.filter(({ kind, about }) => kind === "join" && about === "m4");
      assert.deepEqual(returned, []);
      assert.equal(cluster.get("m9").statusOf("m4"), "left");
      assert.ok(cluster.converged());
    }
  });

  test("can return later with the same name and a low incarnation", () => {
    for (const awayMs of [5_000, 100_000]) {
      const { cluster } = watched(8, 11);
      cluster.with("m4", (gossip) => gossip.leave());
      cluster.run(awayMs);
      cluster.add("m4", 7_947);
      cluster.join("m4", "m1");
      assertAllAlive(cluster, 30_000);
      cluster.run(30_000);
      assert.ok(cluster.converged());
    }
  });
});

describe("all members", () => {
  test("receive an event and answer a query, also with packet loss", () => {
    for (const loss of [0, 0.1]) {
      const heard = new Set<string>();
      const answers = new Set<string>();
      const clusters: Cluster[] = [];
      const cluster = startCluster(40, {
        seed: 12,
        loss,
        onEvent: (event, at) => {
          if (event.kind === "user") heard.add(at.name);
          if (event.kind === "query-response") answers.add(event.from);
          if (event.kind === "query") {
            clusters[0]?.with(at.name, (gossip) => gossip.respond(event.query, new Uint8Array(3)));
          }
        },
      });
      clusters.push(cluster);
      cluster.with("m1", (gossip) => {
        gossip.userEvent("deploy", Uint8Array.of(1));
        gossip.query({ name: "load", payload: new Uint8Array(), relayFactor: 2 });
      });
      cluster.run(8_000);
      assert.equal(heard.size, 40);
      assert.equal(answers.size, 40);
    }
  });

  test("have the same events in two runs with one seed", () => {
    const run = (): Told[] => {
      const { cluster, told } = watched(10, 13, 0.2);
      cluster.kill("m3");
      cluster.run(30_000);
      cluster.with("m5", (gossip) => gossip.leave());
      cluster.run(30_000);
      return told;
    };
    assert.deepEqual(run(), run());
  });

  test("keep the known one of two members with one name; the other stops", () => {
    const lost: string[] = [];
    const cluster = startCluster(6, {
      seed: 14,
      onEvent: (event, at) => {
        if (event.kind === "conflict-lost") lost.push(`${at.name}:${at.address.port}`);
      },
    });
    cluster.addTwin("m2", 9_999);
    cluster.join("m2", "m0");
    cluster.run(30_000);
    assert.deepEqual(new Set(lost), new Set(["m2:9999"]));
    assert.equal(cluster.get("m0").gossip.member("m2")?.address.port, 7_946);
  });
});
