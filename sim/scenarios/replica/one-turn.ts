import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A leader is paused while the others elect another one. In the first turn after the pause, it gets
 * a request for a change of members and a message of the new leader, whose entry replaces its own.
 */
export async function oneTurn(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(5);
  old.process.pause(3_000);
  old.run(() => {
    old.replica?.members.addLearner({ replicaId: 99, name: "r99" }).catch(() => undefined);
  }, true);
  await lab.until("another replica leads", () => lab.cluster.leader() !== old);
  await lab.run(4_000);
  await lab.append(1);
  await lab.untilAgreed();
  return lab.violations;
}
