import type { Violation } from "../../checkers/index.ts";
import { segmentNames } from "../../replica/disk-log.ts";
import { DIRECTORY, type ReplicaMachine } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * The end of a follower's log is damaged and repaired from the others on a slow disk, while its
 * leader continues to append. The follower must not append until the repaired log is in place.
 */
export async function mendedEnd(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const follower = await damagedEnd(lab);
  const { disk } = follower;
  lab.cluster.restart(follower);
  await lab.until(
    "the follower reports the damage",
    () => follower.replica?.status.damaged === true,
  );
  const path = segmentNames(disk, DIRECTORY, "durable").at(-1) ?? "";
  const holds = [1, 2, 3, 4].map((nth) => disk.hold({ kind: "open", path, nth }));
  for (const hold of holds) {
    await lab.run(1_000);
    await lab.append(1);
    hold.release();
  }
  await lab.until("the follower is repaired, and all replicas have the same log", () =>
    lab.cluster.hasConverged(),
  );
  return lab.violations;
}

/**
 * A read finds damage in the segment that the leader writes to. The leader must continue to append
 * on its slow disk, and the segment must be repaired.
 */
export async function mendedBehindLeader(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const next = lab.cluster.members().find((each) => each !== old);
  if (next === undefined) throw new Error("the cluster has no follower");
  await lab.append(70);
  // After a restart, the records are read from the disk instead of memory.
  lab.cluster.crash(next, "kill");
  lab.cluster.restart(next);
  await lab.untilAgreed();
  old.replica?.consensus.transferLeadership(next.replicaId);
  await lab.until("the replica leads", () => next.replica?.isLeading === true);
  const path = segmentNames(next.disk, DIRECTORY, "durable").at(-1) ?? "";
  next.disk.medium.flipBit(`${DIRECTORY}/${path}`, 8 * 300);
  const isFound = (): boolean => (next.log?.repairs.tailDamage.length ?? 0) > 0;
  for (let offset = 50; offset < 70 && !isFound(); offset++) {
    await lab.answer(next.replica?.reader().read(offset, 1) ?? Promise.resolve([]));
  }
  lab.expect("X2", isFound(), "no read has found the damage");
  const holds = [1, 2, 3, 4].map((nth) => next.disk.hold({ kind: "open", path, nth }));
  for (const hold of holds) {
    await lab.run(1_000);
    await lab.append(1);
    hold.release();
  }
  await lab.append(20);
  await lab.until("the segment is repaired", () => next.log?.repairs.damage.length === 0);
  return lab.violations;
}

/** A follower that is down, with a flipped bit in its last segment. */
async function damagedEnd(lab: ReplicaLab): Promise<ReplicaMachine> {
  const leader = await lab.leader();
  const follower = lab.cluster.members().find((each) => each !== leader);
  if (follower === undefined) throw new Error("the cluster has no follower");
  await lab.append(70);
  await lab.untilAgreed();
  await lab.run(1_000);
  lab.cluster.crash(follower, "kill");
  const active = segmentNames(follower.disk, DIRECTORY, "durable").at(-1) ?? "";
  follower.disk.medium.flipBit(`${DIRECTORY}/${active}`, 8 * 300);
  follower.wasDamaged = true;
  return follower;
}
