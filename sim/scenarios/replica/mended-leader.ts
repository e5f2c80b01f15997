import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * Milliseconds between two appends: with 0.3 the segment ends during the repair, with 3 an append
 * is always waiting.
 */
const PAUSES_MS = [0.3, 3];

/**
 * A leader finds a bad sector in the segment that it writes to, and restores the entries from the
 * other replicas. Appends during the repair must succeed, and a restart must find all of them.
 */
export async function mendedLeader(): Promise<readonly Violation[]> {
  for (const pauseMs of PAUSES_MS) {
    const violations = await mendWhileAppending(pauseMs);
    if (violations.length > 0) return violations;
  }
  return [];
}

async function mendWhileAppending(pauseMs: number): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  await lab.append(5);
  await lab.run(100);
  lab.damageRecord(leader, "value 1 of 5");
  await lab.answer(Promise.resolve(leader.log?.repairs.verify()));
  lab.expect(
    "I11",
    leader.log?.repairs.tailDamage.length === 1,
    "the damage is not in the active segment",
  );
  let isAsked = false;
  lab.cluster.isLost = ({ from, kind }) => {
    isAsked ||= from === leader.replicaId && kind === "fetchEntries";
    return false;
  };
  await lab.until("the leader requests the entries from the others", () => isAsked);
  for (let left = 20; left > 0; left--) {
    leader.replica?.appends.append({ value: null }).catch(() => undefined);
    await lab.run(pauseMs);
  }
  await lab.until("the segment is repaired", () => leader.log?.repairs.damage.length === 0);
  await lab.append(3);
  lab.cluster.crash(leader, "kill");
  lab.cluster.restart(leader);
  await lab.until("the leader runs again", () => leader.replica !== undefined);
  lab.expect(
    "I10",
    leader.replica?.status.damaged === false,
    "the replica lost entries that it had acknowledged",
  );
  await lab.untilAgreed();
  return lab.violations;
}
