import type { Violation } from "../../checkers/index.ts";
import { memberOf } from "../../core/replica.ts";
import { Lab, type MessageFilter } from "./lab.ts";

/**
 * Two changes of members are committed, but 3 has not applied them. If it campaigned with its old
 * configuration, its majority could miss all new members.
 */
export function slowApplier(): readonly Violation[] {
  const lab = new Lab(3, { asynchronousStorage: true, preVote: false, checkQuorum: false });
  lab.campaign(1);
  lab.deliver();
  lab.heldApplying.add(3);
  for (const id of [4, 5]) {
    lab.add(id);
    lab.change(1, [{ kind: "addVoter", member: memberOf(id) }]);
    for (let i = 0; i < 3; i++) {
      lab.deliver();
      lab.tick(1);
    }
    lab.deliver();
  }
  if (lab.raft(1).configuration.voters.length !== 5) {
    throw new Error("the cluster does not have five voters");
  }
  const votes = (...ids: readonly number[]): MessageFilter => {
    return (m) => m.kind.startsWith("requestVote") && ids.includes(m.from) && ids.includes(m.to);
  };
  lab.campaign(3);
  lab.deliver(votes(2, 3));
  lab.lose();
  lab.campaign(4);
  lab.deliver(votes(1, 4, 5));
  if (lab.raft(4).role !== "leader") throw new Error("the new members did not elect 4");
  return lab.violations;
}
