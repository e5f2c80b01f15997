import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A follower's disk is reset to an earlier, intact state: an old copy of a volume was restored, or
 * a drive reported a sync too early and lost its power. The disk shows no damage; the leader
 * detects it by the entries that the follower acknowledged.
 */
export async function diskFromBefore(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const machine = await lab.follower();
  await lab.append(3);
  await lab.run(200);
  const before = machine.disk.clone();
  await lab.append(5);
  await lab.run(200);
  lab.cluster.crash(machine, "kill");
  machine.disk = before;
  machine.wasDamaged = true;
  let appends = 0;
  lab.cluster.isLost = ({ to, kind }) => {
    if (to === machine.replicaId && kind === "appendEntries") appends += 1;
    return false;
  };
  lab.cluster.restart(machine);
  await lab.run(300);
  await lab.append(1);
  await lab.until("the follower has the same log as its leader", () => {
    const { status } = machine.replica ?? {};
    return status?.commitIndex === lab.replica(leader).status.lastIndex && !status.damaged;
  });
  lab.expect("I11", appends < 100, `the catch-up took ${appends} appends`);
  return lab.violations;
}
