import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * Leadership is transferred to a replica that is being removed and never learns of it. The removal
 * must end the transfer, so that appends succeed again.
 */
export async function removedSuccessor(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const { replica } = await lab.leader();
  const { replicaId } = await lab.follower();
  lab.cluster.isLost = ({ kind }) => kind === "timeoutNow";
  await lab.append(1);
  const last = replica?.status.lastIndex ?? 0;
  const removed = replica?.members.remove(replicaId);
  await lab.until("the change is proposed", () => (replica?.status.lastIndex ?? 0) > last);
  replica?.consensus.transferLeadership(replicaId);
  await lab.answer(removed ?? Promise.resolve());
  const { length } = replica?.status.configuration.voters ?? [];
  lab.expect("X2", length === 2, "the replica was not removed");
  const offsets = await lab.append(1);
  lab.expect("X2", offsets.length === 1, "appends fail after the removal");
  return lab.violations;
}
