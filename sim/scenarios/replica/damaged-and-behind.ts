import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A follower was down and finds a bad sector in its last segment. The other replicas have deleted
 * those entries meanwhile, so they cannot be restored; a marker replaces them.
 */
export async function damagedAndBehind(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  await lab.append(5);
  await lab.run(100);
  const machine = await lab.follower();
  lab.cluster.crash(machine, "kill");
  lab.damageRecord(machine, "value 1 of 5");
  machine.wasDamaged = true;
  const before = (await lab.append(60)).at(-10) as number;
  await lab.deleteBefore(before);
  await lab.until(
    "the leader has deleted the entries",
    () => (leader.log?.entries.firstIndex ?? 0) > 10,
    60_000,
  );
  lab.cluster.restart(machine);
  await lab.until("the follower runs again", () => machine.replica !== undefined);
  lab.expect(
    "I10",
    machine.replica?.status.damaged === true,
    "the follower does not report the damage",
  );
  await lab.until("the follower is repaired, and has the same log as its leader", () => {
    return lab.cluster.hasConverged();
  });
  return lab.violations;
}
