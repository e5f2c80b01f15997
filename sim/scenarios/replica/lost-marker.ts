import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A follower that was down needs entries that its leader has deleted. The marker that replaces them
 * is lost without a broken connection. The leader must send it again instead of waiting forever.
 */
export async function lostMarker(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const away = await lab.follower();
  await lab.append(5);
  lab.cluster.crash(away, "kill");
  await lab.append(120);
  const { replica } = leader;
  if (replica === undefined) throw new Error("the leader is not running");
  await lab.deleteBefore(100);
  await lab.run(3_000);
  let lost = 0;
  lab.cluster.isLost = ({ to, kind }) => {
    if (to !== away.replicaId || kind !== "installSnapshot") return false;
    lost += 1;
    return lost === 1;
  };
  lab.cluster.restart(away);
  await lab.until("the follower has the same log as its leader", () => {
    return away.replica?.status.commitIndex === replica.status.lastIndex;
  });
  if (lost === 0) throw new Error("no marker was sent");
  return lab.violations;
}
