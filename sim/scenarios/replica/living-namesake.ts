import { ProglogError } from "../../../src/base/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/** Longer than the silence after which a replica may be replaced. */
const LONG_MS = 15_000;

/**
 * Followers do not exchange messages. A new leader is asked to add a replica with the name of a
 * live one that had no reason to contact it yet; later it is paused, and asked again before it has
 * read the messages of the pause. It must refuse both times, because the name is taken.
 */
export async function livingNamesake(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.run(LONG_MS);
  const [next, other] = lab.cluster.machines.filter((machine) => machine !== old);
  if (next === undefined || other === undefined) {
    throw new Error("the cluster does not have three replicas");
  }
  // The new leader is elected by the two others before the third contacts it.
  lab.cluster.isLost = ({ from, to }) => from === other.replicaId && to === next.replicaId;
  old.replica?.consensus.transferLeadership(next.replicaId);
  await lab.until("another replica leads", () => next.replica?.isLeading === true);
  const letIn = (replicaId: number): Promise<string> => {
    const { replica } = next;
    if (replica === undefined) return Promise.resolve("gone");
    return replica.members.addLearner({ replicaId, name: other.name }).then(
      () => "added",
      (error: unknown) => ProglogError.from(error).code,
    );
  };
  const atOnce = await lab.answer(letIn(98));
  lab.expect(
    "X2",
    atOnce === "CONFIGURATION",
    `just elected, the leader answered ${atOnce ?? "nothing"}`,
  );
  lab.cluster.isLost = undefined;
  await lab.run(1_000);
  // All machines pause, like virtual machines on one suspended host. Messages are read after the
  // timers.
  lab.cluster.isLost = ({ to }) => to === next.replicaId;
  for (const { process } of lab.cluster.machines) process.pause(LONG_MS);
  await lab.run(LONG_MS + 50);
  const heldUp = await lab.answer(letIn(99));
  lab.expect(
    "X2",
    heldUp === "CONFIGURATION",
    `after a pause, the leader answered ${heldUp ?? "nothing"}`,
  );
  if (lab.violations.length > 0) return lab.violations;
  lab.cluster.isLost = undefined;
  await lab.append(1);
  const { learners } = (await lab.leader()).replica?.status.configuration ?? { learners: [] };
  lab.expect(
    "X2",
    learners.length === 0,
    `${learners.length} replicas with a taken name were added`,
  );
  return lab.violations;
}
