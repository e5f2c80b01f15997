import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * Milliseconds between the marker's departure and the power failure: before, during and after its
 * installation.
 */
const CRASHES_AFTER_MS = [0, 2, 4, 8, 16];

/**
 * A follower was down and needs entries that its leader has deleted, so it gets a marker and the
 * entries after it. Its power fails a little later in each round; it must continue from what its
 * disk has.
 */
export async function crashInCatchUp(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const away = await lab.follower();
  let crashes = 0;
  for (const ms of CRASHES_AFTER_MS) {
    const behind = away.replica?.status.lastIndex ?? 0;
    lab.cluster.crash(away, "kill");
    await lab.append(60);
    const { replica } = leader;
    if (replica === undefined) throw new Error("the leader does not run");
    const before = replica.partitions.default.highWatermark - 10;
    await lab.deleteBefore(before);
    const hasDeleted = (): boolean => (leader.log?.entries.firstIndex ?? 0) > behind + 1;
    await lab.until("the leader has deleted the entries", hasDeleted, 60_000);
    let isCut = false;
    lab.cluster.isLost = ({ to, kind }) => {
      if (isCut || to !== away.replicaId || kind !== "installSnapshot") return false;
      isCut = true;
      lab.world.after(ms, () => {
        crashes += 1;
        lab.cluster.crash(away, "power");
        lab.world.after(100, () => lab.cluster.restart(away));
      });
      return false;
    };
    lab.cluster.restart(away);
    const earlier = crashes;
    await lab.until("the follower's power fails", () => crashes > earlier);
    await lab.until("the follower has the same log as its leader", () => {
      const status = away.replica?.status;
      return status?.commitIndex === replica.status.lastIndex && !status.damaged;
    });
  }
  return lab.violations;
}
