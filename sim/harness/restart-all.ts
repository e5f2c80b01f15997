import { below } from "../../src/base/index.ts";
import type { Play } from "./play.ts";

/** Restarts all members at the same time, so that later checks see only what the disks have. */
export async function restartAll(play: Play): Promise<void> {
  const { cluster, world } = play;
  await play.until("all members agree", () => cluster.hasConverged(), cluster.settleMs);
  if (play.violations.length > 0) return;
  const random = world.random("final restart");
  const members = cluster.members();
  // The members take turns, so that each run has all three kinds of stop.
  const first = below(random, 3);
  world.note("final restart");
  for (const [at, machine] of members.entries()) {
    const how = (["graceful", "kill", "power"] as const)[(first + at) % 3] ?? "kill";
    if (how === "graceful") {
      cluster.stop(machine);
    } else {
      machine.crash(how);
      cluster.restartLater(machine, below(random, 500));
    }
  }
  const isBack = (): boolean =>
    members.every(({ isStopping }) => !isStopping) && cluster.hasConverged();
  await play.until("all members agree after the final restart", isBack, cluster.settleMs);
  cluster.count("finalRestarts");
}
