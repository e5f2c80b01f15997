import { encodeConsumeRequest } from "../../../src/api/codecs/index.ts";
import { ProglogError } from "../../../src/base/index.ts";
import { consume } from "../../../src/server/service/consume.ts";
import type { Violation } from "../../checkers/index.ts";
import type { Host } from "../../cluster/host.ts";
import { collectRejections } from "../../harness/index.ts";
import { violationOf } from "../../outcome.ts";
import { FleetLab } from "./fleet-lab.ts";

/**
 * Two servers each create a cluster of their own, and discover each other afterwards. Each must
 * keep its cluster id, its voters and its records.
 */
export async function twoBootstraps(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 2, expect: 1 });
  const [a, b] = lab.cluster.machines as [Host, Host];
  lab.cluster.isolate(a);
  const leads = ({ replica }: Host): boolean => replica?.isLeading === true;
  await runPast(lab, "each server leads its own cluster", () => leads(a) && leads(b));
  const ids = [a, b].map((host) => clusterIdOf(host));
  const value = (host: Host): Uint8Array => new TextEncoder().encode(`of ${host.name}`);
  const appended = [a, b].map((host) => lab.services(host).log.append({ value: value(host) }));
  lab.cluster.network.healAll();
  await runPast(lab, "the servers have discovered each other", () => false, 15_000);
  if (!lab.violations.every(isByScript)) return lab.violations;
  for (const answer of appended) await answer;
  lab.violations.length = 0;
  for (const [at, host] of [a, b].entries()) {
    const { voters, learners } = (host.replica ?? missing(host)).status.configuration;
    lab.expect("X2", clusterIdOf(host) === ids[at], `${host.name} changed its cluster`);
    const isAlone = voters.length === 1 && learners.length === 0;
    lab.expect("X2", isAlone, `${host.name} has added a member of another cluster`);
    lab.expect(
      "X2",
      host.replica?.partitions.default.highWatermark === 1,
      `${host.name} has records of another cluster`,
    );
  }
  return lab.violations;
}

/** A follower returns with an empty disk. The leader rejects it at first, and then lets it replace its former replica. */
export async function replacedDisk(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  const { cluster } = lab;
  const leader = await lab.leader();
  await lab.until("all members agree", () => cluster.hasConverged());
  const follower = cluster.machines.find((host) => host !== leader) as Host;
  follower.crash("power");
  follower.replaceDisk(0);
  cluster.restart(follower);
  const restore = collectRejections((error) => lab.violations.push(violationOf(error)));
  await lab
    .until("the new replica votes", () => cluster.hasConverged(), cluster.settleMs)
    .finally(restore);
  return lab.violations;
}

/**
 * A voter is paused, and gossip reports it as failed. It must stay a voter, and continue after the
 * pause.
 */
export async function calledFailed(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  const leader = await lab.leader();
  await lab.append(leader, "before");
  const paused = lab.cluster.machines.find((host) => host !== leader) as Host;
  // From now on, gossip reports the voter as failed.
  lab.cluster.rumours = { lieChance: 1, splitChance: 0 };
  paused.process.pause(20_000);
  await lab.run(20_000);
  const { voters } = (leader.replica ?? missing(leader)).status.configuration;
  lab.expect("X2", voters.length === 3, `a paused voter was removed; ${voters.length} are left`);
  lab.cluster.rumours = { lieChance: 0, splitChance: 0 };
  await lab.append(leader, "after");
  await lab.until("all members agree", () => lab.cluster.hasConverged());
  lab.expect(
    "X2",
    lab.cluster.exits.length === 0,
    `servers stopped: ${lab.cluster.exits.join(", ")}`,
  );
  return lab.violations;
}

/**
 * A server is removed while it is down. After its restart it must not disturb the others; it must
 * learn of its removal and stop. With an empty disk it joins as a new server.
 */
export async function removedComesBack(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 4, expect: 4 });
  await lab.until("all servers are voters", () => lab.cluster.hasConverged());
  const leader = await lab.leader();
  const removed = lab.cluster.machines.find((host) => host !== leader) as Host;
  const { name, replicaId } = removed;
  lab.cluster.crash(removed, "power");
  const { methods } = lab.services(leader);
  await lab.answer(methods.ask("RemoveMember", { name, force: false }));
  await lab.append(leader, "without the removed server");
  const term = leader.replica?.consensus.term;
  lab.cluster.restart(removed);
  await lab.until("the server learns that it was removed", () => {
    return lab.cluster.exits.includes(`${name} REMOVED`);
  });
  lab.expect(
    "X2",
    leader.replica?.consensus.term === term,
    "a removed server disturbed the others",
  );
  await lab.until("the server joins with a new id", () => lab.cluster.hasConverged());
  lab.expect("X2", removed.replicaId !== replicaId, `the removed id ${replicaId} is a voter again`);
  return lab.violations;
}

/**
 * A leader is isolated while another one leads and appends. It must not report the new record as
 * absent: the read waits, or fails with an unknown result.
 */
export async function exLeaderIsAsked(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  const old = await lab.leader();
  await lab.append(old, "before the isolation");
  const other = lab.cluster.machines.find((host) => host !== old) as Host;
  lab.cluster.isolate(old);
  // The isolated server still regards itself as leader.
  const early = ask(lab, old, 1);
  await lab.until("another server leads", () => {
    return lab.cluster.machines.some((host) => host !== old && host.replica?.isLeading === true);
  });
  const offset = await lab.append(other, "after the isolation");
  lab.expect("I9", offset === 1, `the record was appended at ${String(offset)} instead of 1`);
  const late = ask(lab, old, 1);
  await lab.run(4_000);
  for (const answer of [early, late]) {
    lab.expect(
      "I9",
      answer.code !== "OFFSET_OUT_OF_RANGE",
      "a replaced leader reported the record as absent",
    );
  }
  lab.cluster.network.healAll();
  await lab.until(
    "the old leader returns the record",
    () => ask(lab, old, 1).code === undefined,
    5_000,
  );
  return lab.violations;
}

/** The error code of a read, once it is known. */
function ask(lab: FleetLab, host: Host, offset: number): { code: string | undefined } {
  const answer: { code: string | undefined } = { code: undefined };
  const range = { log: "", linearizable: false, minOffset: undefined, maxRecords: 0, maxBytes: 0 };
  const request = Buffer.from(encodeConsumeRequest({ ...range, offset }));
  const { signal } = new AbortController();
  consume(lab.services(host).tails, request, () => signal, undefined).catch((error: unknown) => {
    answer.code = ProglogError.from(error).code;
  });
  return answer;
}

/** Continues although the script itself violates a rule. */
async function runPast(
  lab: FleetLab,
  what: string,
  isEnough: () => boolean,
  ms = 20_000,
): Promise<void> {
  const untilMs = lab.world.nowMs + ms;
  while (lab.world.nowMs < untilMs && !isEnough()) {
    if (!lab.violations.every(isByScript)) return;
    lab.violations.length = 0;
    await lab.run(Math.min(500, untilMs - lab.world.nowMs), isEnough);
  }
  if (ms === 20_000 && !isEnough()) lab.expect("I11", false, `not reached in time: ${what}`);
}

/**
 * Two clusters with one name, and two leaders in one term, follow from the script's two bootstraps.
 */
function isByScript({ rule }: Violation): boolean {
  return rule === "B1" || rule === "I1";
}

function clusterIdOf({ data }: Host): string | undefined {
  return data?.directory.meta.clusterId;
}

function missing({ name }: Host): never {
  throw new Error(`${name} is not running`);
}

/** Each fsync takes two seconds from the first start on, and a server makes two before it agrees to a cluster. */
export async function slowBootstrap(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  const { machines } = lab.cluster;
  lab.cluster.addedSyncMs = () => 2_000;
  const belong = (): boolean => machines.every(({ clusterId }) => clusterId !== "");
  await lab.until("all servers belong to a cluster", belong, 120_000);
  return lab.violations;
}

/**
 * The links to the leader drop large messages, and all appends are large and forwarded. The leader's log
 * therefore has no entry whose commit could stall.
 */
export async function cutOffLeader(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  await lab.until("all servers agree", () => lab.cluster.hasConverged());
  const leader = await lab.leader();
  lab.cluster.network.dropsLarge = (_, to) => to === leader.number;
  let isStored = false;
  for (let round = 0; round < 4 && !isStored; round++) {
    const appends = lab.cluster.machines
      .filter((host) => host !== leader)
      .map((host) => lab.services(host).log.append({ value: new Uint8Array(3_000) }));
    const outcomes = await lab.answer(Promise.allSettled(appends));
    isStored = outcomes?.every(({ status }) => status === "fulfilled") === true;
    await lab.run(1_000);
  }
  lab.expect("B4", isStored, "no large append succeeds while the links to the leader drop them");
  return lab.violations;
}

/**
 * The links from the leader drop large messages, and one write of the leader is slow, as when it begins a
 * segment. Four times that write would explain the stalled commit for longer than clients wait.
 */
export async function mutedLeader(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  await lab.until("all servers agree", () => lab.cluster.hasConverged());
  const leader = await lab.leader();
  lab.cluster.network.dropsLarge = (from) => from === leader.number;
  lab.cluster.addedSyncMs = () => 15_000;
  const append = lab.services(leader).log.append({ value: new Uint8Array(3_000) });
  append.catch(() => undefined);
  await lab.run(1_000);
  lab.cluster.addedSyncMs = () => 0;
  const isReplaced = (): boolean => ![leader, undefined].includes(lab.cluster.leader());
  await lab.run(30_000, isReplaced);
  lab.expect("B4", isReplaced(), "the leader stays while its links drop its entries");
  return lab.violations;
}

/** An idempotent producer sends a record through a follower, and retries it there and at the leader. */
export async function forwardedRetry(): Promise<readonly Violation[]> {
  const lab = new FleetLab({ hosts: 3, expect: 3 });
  await lab.until("all servers agree", () => lab.cluster.hasConverged());
  const leader = await lab.leader();
  const follower = lab.cluster.machines.find((host) => host !== leader) as Host;
  const producer = await lab.answer((leader.replica ?? missing(leader)).appends.createProducer(""));
  lab.expect("X2", producer !== undefined, "no producer is created");
  const stamp = producer && { ...producer, sequence: 0 };
  for (const host of [follower, follower, leader]) {
    const append = lab.services(host).log.append({ value: Buffer.from("once") }, { stamp });
    const offset = (await lab.answer(append))?.baseOffset;
    lab.expect("X2", offset !== undefined, `the append at ${host.name} fails`);
    lab.expect("P1", offset === 0, `a retry at ${host.name} is stored again at offset ${offset}`);
  }
  return lab.violations;
}
