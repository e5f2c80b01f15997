import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { seededRandom, below, ProglogError, silentObserver } from "#base";
import type { ConfigurationMember, Random } from "#base";
import type { Proposal } from "#cluster/replica";
import type { PeerCalls } from "#cluster/transport";
import { Bootstrapper } from "./bootstrapper.ts";
import { untilTurn } from "../../../test/support/until.ts";

type Handler = Parameters<PeerCalls["handle"]>[1];

/** The disk and the process of a server. The process can be killed, and calls or their responses can be lost. */
class Machine {
  readonly member: ConfigurationMember;
  /** The running instance; replaced by the next start. */
  file: Uint8Array | undefined;
  clusterId = "";
  members: readonly string[] = [];
  handlers = new Map<string, Handler>();
  process: Bootstrapper | undefined;
  life = 0;
  /** Writing the cluster id fails. */
  broken: ProglogError | undefined;
  readonly failures: string[] = [];
  /** The servers that gossip shows to this one. */
  view: readonly Machine[] = [];

  constructor(name: string, replicaId: number) {
    this.member = { name, replicaId };
  }
}

interface World {
  readonly random: Random;
  readonly expect: number;
  /** One in this many calls is lost, and one in this many saves kills the server. */
  readonly lossIn: number;
  readonly killIn: number;
}

const text = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);
const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Waits a random number of event loop turns, so that operations happen in any order. */
async function takeTurns({ random }: World): Promise<void> {
  for (let turns = below(random, 4); turns >= 0; turns--) await turn();
}

async function start(machine: Machine, machines: readonly Machine[], world: World): Promise<void> {
  const life = ++machine.life;
  const isAlive = (): boolean => machine.life === life;
  const handlers = new Map<string, Handler>();
  const { random, lossIn, killIn } = world;
  const isLost = (): boolean => lossIn > 0 && below(random, lossIn) === 0;
  const unavailable = (): never => {
    throw new ProglogError("UNAVAILABLE", "it cannot be reached");
  };
  const opening = Bootstrapper.open({
    own: machine.member,
    expect: world.expect,
    observer: silentObserver,
    random,
    clock: {
      now: () => 0,
      monotonic: () => 0,
      after: (_ms, callback) => {
        let isCancelled = false;
        void takeTurns(world).then(() => {
          if (!isCancelled) callback();
        });
        return () => (isCancelled = true);
      },
    },
    calls: {
      handle: (method, handler) => void handlers.set(method, handler),
      call: async (to, method, payload) => {
        await takeTurns(world);
        const other = machines.find(({ member }) => member.replicaId === to.replicaId);
        const handler = other?.handlers.get(method);
        if (!isAlive() || handler === undefined || isLost()) unavailable();
        const identity = {
          clusterName: "c",
          clusterId: "",
          featureLevelMax: 0,
          damaged: false,
          committedIndex: 0,
        };
        const answer = await handler?.(payload, { ...identity, ...machine.member });
        await takeTurns(world);
        if (!isAlive() || isLost() || answer === undefined) return unavailable();
        return answer;
      },
    },
    seen: () => machine.view.map(({ member }) => member),
    hasState: () => machine.clusterId !== "",
    store: {
      load: () => Promise.resolve(machine.file),
      save: async (bytes) => {
        await takeTurns(world);
        if (!isAlive()) return unavailable();
        const isKilled = killIn > 0 && below(random, killIn) === 0;
        // The process dies just before the file is replaced, or just after.
        if (!isKilled || below(random, 2) === 0) machine.file = bytes;
        if (isKilled) {
          void stop(machine).then(() => start(machine, machines, world));
          return unavailable();
        }
      },
    },
    adopt: (proposal: Proposal) => {
      if (!isAlive()) return Promise.resolve();
      if (machine.broken !== undefined) return Promise.reject(machine.broken);
      assert.ok(machine.clusterId === "" || machine.clusterId === proposal.clusterId);
      machine.clusterId = proposal.clusterId;
      machine.members = proposal.members.map(({ name }) => name);
      return Promise.resolve();
    },
    onFailure: ({ code }) => void machine.failures.push(code),
  });
  const opened = await opening.catch((error: unknown) => {
    // The process was killed during its start.
    if (isAlive()) throw error;
  });
  if (!isAlive() || opened === undefined) {
    await opened?.close();
    return;
  }
  machine.handlers = handlers;
  machine.process = opened;
  opened.begin();
}

async function stop(machine: Machine): Promise<void> {
  machine.life += 1;
  machine.handlers = new Map();
  const { process } = machine;
  machine.process = undefined;
  await process?.close().catch(() => undefined);
}

function machinesOf(count: number): Machine[] {
  return Array.from({ length: count }, (_, at) => new Machine("abcdefg".charAt(at), at + 1));
}

function see(machines: readonly Machine[], views: Readonly<Record<string, string>>): void {
  for (const machine of machines) {
    const seen = views[machine.member.name] ?? "";
    machine.view = machines.filter(
      (other) => other !== machine && seen.includes(other.member.name),
    );
  }
}

const clusterIds = (machines: readonly Machine[]): Set<string> =>
  new Set(machines.map(({ clusterId }) => clusterId).filter((id) => id !== ""));

describe("servers with the same --bootstrap-expect", () => {
  test("become one cluster, which the first by name proposes", async () => {
    const machines = machinesOf(4);
    see(machines, { a: "abcd", b: "abcd", c: "abcd", d: "abcd" });
    const world = { random: seededRandom(1), expect: 3, lossIn: 0, killIn: 0 };
    await Promise.all(machines.map((machine) => start(machine, machines, world)));
    await untilTurn(() => machines.slice(0, 3).every(({ clusterId }) => clusterId !== ""));
    assert.equal(clusterIds(machines).size, 1);
    assert.deepEqual(machines[0]?.members, ["a", "b", "c"]);
    assert.equal(machines[3]?.clusterId, "");
    await Promise.all(machines.map(stop));
  });

  test("a server that joins a cluster while it asks the others proposes none", async () => {
    const machines = machinesOf(2);
    see(machines, { a: "b" });
    const world = { random: seededRandom(1), expect: 2, lossIn: 0, killIn: 0 };
    const [a, b] = machines as [Machine, Machine];
    await start(b, machines, world);
    const ask = b.handlers.get("bootstrapAsk") ?? assert.fail("it answers");
    b.handlers.set("bootstrapAsk", (payload, caller) => {
      a.clusterId = "of its leader";
      return ask(payload, caller);
    });
    await start(a, machines, world);
    await untilTurn(() => a.clusterId !== "");
    for (let turns = 0; turns < 300; turns++) await turn();
    assert.equal(a.file, undefined);
    assert.equal(b.file, undefined);
    await Promise.all(machines.map(stop));
  });

  for (const [disk, error] of [
    ["fails", new ProglogError("STORAGE_FAILED", "EIO")],
    ["has no room", new ProglogError("RESOURCE_EXHAUSTED", "ENOSPC")],
  ] as const) {
    test(`a server whose disk ${disk} when it learns of the cluster reports the failure`, async () => {
      const machines = machinesOf(2);
      see(machines, { a: "b" });
      const world = { random: seededRandom(1), expect: 2, lossIn: 0, killIn: 0 };
      const [a, b] = machines as [Machine, Machine];
      b.broken = error;
      await start(b, machines, world);
      await start(a, machines, world);
      // It receives the decision before it asks.
      a.handlers.delete("bootstrapOutcome");
      await untilTurn(() => a.clusterId !== "" && b.failures.length > 0);
      assert.deepEqual(b.failures, ["STORAGE_FAILED"]);
      assert.equal(b.clusterId, "");
      await Promise.all(machines.map(stop));
    });
  }

  test("a server without the decision gets it from another member if the proposer has lost its disk", async () => {
    const machines = machinesOf(3);
    see(machines, { a: "bc", b: "ac", c: "ab" });
    const world = { random: seededRandom(1), expect: 3, lossIn: 0, killIn: 0 };
    const [a, b, c] = machines as [Machine, Machine, Machine];
    await start(b, machines, world);
    await start(c, machines, world);
    // It agrees, and the decision does not reach it.
    c.handlers.delete("bootstrapDecide");
    const grants = c.handlers.get("bootstrapGrant") ?? assert.fail("it answers");
    c.handlers.set("bootstrapGrant", (payload, caller) => {
      a.handlers.delete("bootstrapOutcome");
      return grants(payload, caller);
    });
    await start(a, machines, world);
    await untilTurn(() => b.clusterId !== "");
    await stop(a);
    await untilTurn(() => c.clusterId !== "");
    assert.equal(clusterIds(machines).size, 1);
    await Promise.all(machines.map(stop));
  });

  test("a decision from a server that only has the replica id of the proposer is ignored", async () => {
    const machines = machinesOf(3);
    see(machines, { a: "bc" });
    const world = { random: seededRandom(1), expect: 3, lossIn: 0, killIn: 0 };
    const [a, b, c] = machines as [Machine, Machine, Machine];
    await start(b, machines, world);
    await start(c, machines, world);
    const decide = b.handlers.get("bootstrapDecide") ?? assert.fail("it answers");
    const grant = b.handlers.get("bootstrapGrant") ?? assert.fail("it answers");
    let stateAfter: string | undefined;
    b.handlers.set("bootstrapGrant", async (payload, caller) => {
      const answer = await grant(payload, caller);
      const { clusterId } = JSON.parse(text(payload)) as Proposal;
      const committed = Buffer.concat([Buffer.from(clusterId, "hex"), Buffer.of(2)]);
      await decide(committed, { ...caller, name: c.member.name });
      stateAfter = text(b.file);
      return answer;
    });
    await start(a, machines, world);
    await untilTurn(() => stateAfter !== undefined);
    assert.match(stateAfter ?? "", /"kind":"granted"/);
    await untilTurn(() => machines.every(({ clusterId }) => clusterId !== ""));
    assert.equal(clusterIds(machines).size, 1);
    await Promise.all(machines.map(stop));
  });

  test("a disk that fails before the proposal is reported once, as a ProglogError", async () => {
    const failures: ProglogError[] = [];
    let failed: () => void = () => undefined;
    const hasFailed = new Promise<void>((resolve) => (failed = resolve));
    const other = { name: "b", replicaId: 2 };
    const bootstrapper = await Bootstrapper.open({
      own: { name: "a", replicaId: 1 },
      expect: 2,
      observer: silentObserver,
      calls: { handle: () => undefined, call: () => Promise.resolve(Uint8Array.of(0, 2)) },
      clock: {
        now: () => 0,
        monotonic: () => 0,
        after: (_ms, callback) => {
          const timer = setImmediate(callback);
          return () => clearImmediate(timer);
        },
      },
      seen: () => [other],
      hasState: () => false,
      store: {
        load: () => Promise.resolve(undefined),
        save: () => Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" })),
      },
      adopt: () => Promise.resolve(),
      onFailure: (error) => {
        failures.push(error);
        failed();
      },
    });
    bootstrapper.begin();
    await hasFailed;
    // A failure that is not a ProglogError would be an unhandled rejection.
    await bootstrapper.close();
    assert.deepEqual(
      failures.map(({ code }) => code),
      ["STORAGE_FAILED"],
    );
  });

  test("a promise of an earlier replica in the same directory is not binding", async () => {
    const machines = machinesOf(2);
    see(machines, { a: "b" });
    const world = { random: seededRandom(1), expect: 2, lossIn: 0, killIn: 0 };
    await Promise.all(machines.map((machine) => start(machine, machines, world)));
    await untilTurn(() => machines.every(({ clusterId }) => clusterId !== ""));
    const { file } = machines[1] ?? assert.fail("it is there");
    await Promise.all(machines.map(stop));
    const next = new Machine("b", 7);
    next.file = file;
    await start(next, [next], world);
    assert.equal(next.clusterId, "");
    assert.notEqual(next.file, file);
    await stop(next);
  });

  for (let seed = 1; seed <= 40; seed++) {
    test(`five, expect 3, split views, losses and kills: one cluster id (seed ${seed})`, async () => {
      const machines = machinesOf(5);
      // Three servers propose: a with a, b, c; b with b, c, d; c with c, d, e.
      see(machines, { a: "abc", b: "bcd", c: "cde", d: "bcde", e: "cde" });
      const random = seededRandom(seed);
      const world = { random, expect: 3, lossIn: 8, killIn: 12 };
      await Promise.all(machines.map((machine) => start(machine, machines, world)));
      // After the first cluster exists, continue as long again, in which a second one could appear.
      await untilTurn(() => clusterIds(machines).size > 0);
      for (let turns = 0; turns < 300; turns++) await turn();
      assert.equal(clusterIds(machines).size, 1);
      const [made] = machines.filter(({ members }) => members.length > 0);
      const named = machines.filter(({ member }) => made?.members.includes(member.name));
      // Each server that agreed learns the outcome in the end.
      await untilTurn(() => named.every(({ clusterId }) => clusterId !== ""));
      assert.equal(clusterIds(machines).size, 1);
      await Promise.all(machines.map(stop));
    });
  }
});
