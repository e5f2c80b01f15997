import { membersOf } from "../../../src/base/index.ts";
import type { PeerMessage } from "../../../src/cluster/replica/index.ts";
import type { Violation } from "../../checkers/index.ts";
import type { ReplicaMachine } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

/** Deletes everything before an offset, and waits until its segments are removed. */
async function deleteBefore(lab: ReplicaLab, offset: number): Promise<void> {
  await lab.deleteBefore(offset);
  await lab.run(3_000);
}

async function untilLevel(lab: ReplicaLab, machine: ReplicaMachine): Promise<void> {
  await lab.until("the follower has the same log as its leader", () => {
    const { lastIndex } = lab.cluster.leader()?.replica?.status ?? {};
    return lastIndex !== undefined && machine.replica?.status.commitIndex === lastIndex;
  });
}

/** The names of the members in a machine's configuration. */
function namesAt({ replica }: ReplicaMachine): readonly string[] {
  return replica === undefined
    ? []
    : membersOf(replica.status.configuration).map(({ name }) => name);
}

/**
 * A follower's disk is slow to write a change of members when the follower gets a marker with other
 * members, because its leader has deleted the next entries. The two must be applied, and written,
 * in order.
 */
export async function markerWhileApplying(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const slow = lab.cluster.machines.find((each) => each !== leader);
  if (leader.replica === undefined || slow?.replica === undefined) {
    throw new Error("a replica is not running");
  }
  const { members } = leader.replica;
  await lab.append(5);
  const hold = slow.disk.hold({ kind: "write", path: /raft\.state/, touching: 0 });
  const added = { replicaId: 99, name: "r99" };
  await lab.answer(members.addLearner(added));
  await lab.run(100);
  const isHeld = namesAt(leader).includes("r99") && !namesAt(slow).includes("r99");
  if (!isHeld) throw new Error("the disk does not hang while the follower applies the change");
  lab.cluster.isLost = ({ to, kind }) => to === slow.replicaId && kind === "appendEntries";
  await lab.answer(members.remove(99));
  await lab.append(120);
  await deleteBefore(lab, 100);
  let markers = 0;
  lab.cluster.isLost = ({ to, kind }) => {
    if (to === slow.replicaId && kind === "installSnapshot") markers += 1;
    return false;
  };
  await lab.until("the leader sends a marker to the follower", () => markers > 0);
  await lab.run(50);
  hold.release();
  await untilLevel(lab, slow);
  for (let life = 0; life < 2; life++) {
    const names = namesAt(slow);
    lab.expect("X2", !names.includes("r99"), `the follower has the members ${names.join()}`);
    lab.cluster.crash(slow, "power");
    lab.cluster.restart(slow);
    await untilLevel(lab, slow);
  }
  await lab.append(1);
  await lab.untilAgreed();
  return lab.violations;
}

/**
 * A follower gets the same marker several times: twice at once, after further entries, as a leader,
 * and after another deletion. It must install only the first one, and no position may decrease.
 */
export async function lateMarkers(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const away = lab.cluster.machines.find((each) => each !== leader);
  if (away === undefined) throw new Error("the cluster has no follower");
  lab.cluster.crash(away, "kill");
  await lab.append(120);
  await deleteBefore(lab, 100);
  const markers: PeerMessage[] = [];
  lab.cluster.isLost = ({ to, kind }, envelope) => {
    if (to === away.replicaId && kind === "installSnapshot") markers.push(envelope);
    return false;
  };
  lab.cluster.restart(away);
  await lab.until("the leader sends a marker to the follower", () => markers.length > 0);
  const handAgain = async (when: string): Promise<void> => {
    const before = placeOf(away);
    for (let i = 0; i < 2; i++) for (const marker of markers) lab.cluster.hand(marker);
    await lab.run(20);
    const after = placeOf(away);
    const isBack = after.some((value, at) => value < (before[at] ?? 0));
    lab.expect(
      "X2",
      !isBack,
      `${when} the follower went back from ${before.join()} to ${after.join()}`,
    );
  };
  await handAgain("at once");
  lab.cluster.isLost = undefined;
  await untilLevel(lab, away);
  await lab.append(60);
  await untilLevel(lab, away);
  await handAgain("after further entries");
  leader.replica?.consensus.transferLeadership(away.replicaId);
  await lab.until("the follower leads", () => away.replica?.isLeading === true);
  await handAgain("as a leader");
  await lab.append(1);
  await deleteBefore(lab, 150);
  away.replica?.consensus.transferLeadership(leader.replicaId);
  await lab.until("the replica follows again", () => leader.replica?.isLeading === true);
  await lab.append(1);
  await untilLevel(lab, away);
  await handAgain("after another deletion");
  lab.cluster.crash(away, "power");
  lab.cluster.restart(away);
  await lab.append(1);
  await lab.untilAgreed();
  return lab.violations;
}

/** Positions that must not decrease. */
function placeOf({ replica }: ReplicaMachine): readonly number[] {
  if (replica === undefined) return [];
  const { status } = replica;
  const { lowestOffset, highWatermark } = replica.partitions.default;
  return [lowestOffset, highWatermark, status.commitIndex, status.term, status.lastIndex];
}
