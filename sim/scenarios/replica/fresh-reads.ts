import type { PeerMessage } from "../../../src/cluster/replica/index.ts";
import type { Violation } from "../../checkers/index.ts";
import type { ReplicaMachine } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

/** A linearizable read. */
interface FreshRead {
  /** The high watermark of its replica when the read completed. */
  seen: number | undefined;
}

function readAt({ replica }: ReplicaMachine): FreshRead {
  const read: FreshRead = { seen: undefined };
  replica?.readBarrier().then(
    () => (read.seen = replica.partitions.default.highWatermark),
    () => undefined,
  );
  return read;
}

/** The read returns at least `least` records, or has no response yet. */
function expectFresh(lab: ReplicaLab, reads: readonly FreshRead[], least: number) {
  for (const { seen } of reads) {
    const isFresh = seen === undefined || seen >= least;
    lab.expect("I9", isFresh, `a read returned ${seen ?? 0} of ${least} records`);
  }
}

function othersThan(lab: ReplicaLab, ...machines: readonly ReplicaMachine[]): ReplicaMachine[] {
  return lab.cluster.machines.filter((machine) => !machines.includes(machine));
}

/** Pauses and isolates these replicas until the others have a new leader and one more record. */
async function leftBehind(lab: ReplicaLab, ...behind: readonly ReplicaMachine[]): Promise<number> {
  const ids = new Set(behind.map(({ replicaId }) => replicaId));
  lab.cluster.isLost = ({ from, to }) => ids.has(from) !== ids.has(to);
  const pausedMs = 3_000;
  const untilMs = lab.world.nowMs + pausedMs;
  for (const { process } of behind) process.pause(pausedMs);
  await lab.until("another replica leads", () => {
    const leader = lab.cluster.leader();
    return leader !== undefined && !behind.includes(leader) && leader.replica?.isLeading === true;
  });
  const [offset] = await lab.append(1);
  await lab.run(untilMs - lab.world.nowMs + 5);
  if (behind[0]?.replica?.status.role !== "leader") {
    throw new Error("the paused leader no longer regards itself as leader");
  }
  return (offset ?? 0) + 1;
}

/**
 * A leader is paused while the responses to a round of reads are on their way; another replica
 * leads and commits. Those responses must not confirm a read that arrives after the pause.
 */
export async function readAfterAPause(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(3);
  const late: PeerMessage[] = [];
  lab.cluster.isLost = ({ to, kind }, envelope) => {
    if (to !== old.replicaId || kind !== "heartbeatResponse") return false;
    late.push(envelope);
    return true;
  };
  readAt(old);
  await lab.run(20);
  if (late.length === 0) throw new Error("no round of reads is open");
  const least = await leftBehind(lab, old);
  const read = readAt(old);
  await lab.run(5);
  for (const envelope of late) lab.cluster.hand(envelope);
  await lab.run(30);
  expectFresh(lab, [read], least);
  lab.cluster.isLost = undefined;
  await lab.until("the read completes", () => read.seen !== undefined);
  expectFresh(lab, [read], least);
  return lab.violations;
}

/**
 * Two of five replicas, the leader included, are isolated while the others continue. A read at
 * either of the two needs the confirmation of a third replica.
 */
export async function readByAMinority(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(5);
  const old = await lab.leader();
  await lab.append(3);
  const [follower] = othersThan(lab, old);
  if (follower === undefined) throw new Error("the cluster has no follower");
  const least = await leftBehind(lab, old, follower);
  const reads: FreshRead[] = [];
  for (let i = 0; i < 10; i++) {
    reads.push(readAt(old), readAt(follower));
    await lab.run(50);
    expectFresh(lab, reads, least);
  }
  lab.cluster.isLost = undefined;
  await lab.until("all reads complete", () => reads.every(({ seen }) => seen !== undefined));
  expectFresh(lab, reads, least);
  return lab.violations;
}

/**
 * A replaced leader has entries that no other replica has, and becomes a follower. The response to
 * its read names an index within those entries. This must not commit them, and the read must wait
 * for the entries of the new leader.
 */
export async function readOverADivergentLog(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const [last] = await lab.append(1);
  const isOld = (id: number): boolean => id === old.replicaId;
  lab.cluster.isLost = ({ from, to }) => isOld(from) || isOld(to);
  const value = new TextEncoder().encode("only at the old leader");
  for (let i = 0; i < 10; i++) old.replica?.appends.append({ value }).catch(() => undefined);
  await lab.successorOf(old);
  const [, offset] = await lab.append(2);
  const least = (offset ?? 0) + 1;
  lab.cluster.isLost = ({ to, kind }) => isOld(to) && kind === "appendEntries";
  await lab.until("the old leader follows", () => {
    return old.replica?.status.leader === lab.cluster.leader()?.replicaId;
  });
  const read = readAt(old);
  await lab.run(200);
  lab.expect(
    "I9",
    read.seen === undefined,
    `the read returned ${read.seen ?? 0} records too early`,
  );
  const committed = old.replica?.partitions.default.highWatermark ?? 0;
  lab.expect(
    "I9",
    committed === (last ?? 0) + 1,
    `the follower has ${committed} committed records, its own included`,
  );
  lab.cluster.isLost = undefined;
  await lab.until("the read completes", () => read.seen !== undefined);
  expectFresh(lab, [read], least);
  await lab.untilAgreed();
  const held = (await lab.drain()) ?? [];
  const texts = new Set(held.map(({ values }) => values.join()));
  lab.expect("I9", texts.size === 1, "the replicas have different records");
  return lab.violations;
}

/**
 * A read waits at the leader of four replicas, which can reach only one of them. It keeps waiting
 * while the removal of an unreachable replica is proposed; when the removal is in force, two of
 * three are a majority and the read completes.
 */
export async function readWhileMembersChange(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(4);
  const leader = await lab.leader();
  await lab.append(3);
  const [heard, slow, removed] = othersThan(lab, leader);
  if (heard === undefined || slow === undefined || removed === undefined) {
    throw new Error("the cluster does not have four replicas");
  }
  const held: PeerMessage[] = [];
  lab.cluster.isLost = ({ from, to, kind }, envelope) => {
    if (to !== leader.replicaId || from === heard.replicaId) return false;
    if (from === slow.replicaId && kind === "appendEntriesResponse") held.push(envelope);
    return true;
  };
  const read = readAt(leader);
  await lab.run(50);
  lab.expect("I9", read.seen === undefined, "two of four replicas confirmed a read");
  const change = leader.replica?.members.remove(removed.replicaId);
  await lab.run(50);
  lab.expect(
    "I9",
    read.seen === undefined,
    "a configuration that is not in force yet confirmed a read",
  );
  for (const envelope of held) lab.cluster.hand(envelope);
  await lab.answer(change ?? Promise.resolve());
  await lab.until("the read completes", () => read.seen !== undefined, 1_000);
  expectFresh(lab, [read], 3);
  lab.cluster.isLost = undefined;
  await lab.append(1);
  return lab.violations;
}
