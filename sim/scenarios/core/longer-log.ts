import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";

/**
 * A replaced leader has the longest log, but its last entry has an older term than the committed
 * entry of the others. It must not be elected: terms are compared first, lengths only within a
 * term.
 */
export function longerLog(): readonly Violation[] {
  const lab = new Lab(3, { preVote: false, checkQuorum: false });
  lab.campaign(1);
  lab.deliver();
  for (const value of ["a", "b", "c"]) lab.propose(1, value);
  lab.lose();
  lab.campaign(2);
  lab.deliver(among(2, 3));
  lab.propose(2, "committed");
  lab.deliver(among(2, 3));
  lab.lose();
  lab.crash(1);
  lab.restart(1);
  // Its first campaign uses the term of the new leader, for which the others have voted already.
  for (let round = 0; round < 2; round++) {
    lab.campaign(1);
    lab.deliver(among(1, 3));
  }
  return lab.violations;
}
