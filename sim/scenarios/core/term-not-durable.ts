import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";

/**
 * The votes of the others arrive before a candidate's own term and vote are durable, and its power
 * fails. After the restart it may campaign for the same term again and get the same votes, so
 * anything that it sent as leader could be sent twice in one term with different content.
 */
export function termNotDurable(): readonly Violation[] {
  const lab = new Lab(3, { asynchronousStorage: true });
  lab.heldStorage.add(1);
  lab.campaign(1);
  lab.deliver(({ kind }) => kind.startsWith("requestVote"));
  lab.propose(1, "of the first life");
  lab.deliver(among(1, 2));
  lab.crash(1);
  lab.lose();
  lab.heldStorage.delete(1);
  lab.restart(1);
  lab.campaign(1);
  lab.deliver(among(1, 3));
  lab.propose(1, "of the second life");
  lab.deliver();
  return lab.violations;
}
