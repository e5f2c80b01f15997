import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";

/**
 * The power of a candidate fails before the end of its log, its term and its vote are durable. The
 * votes of a replica with a slow disk arrive after the restart, when the candidate campaigns for
 * the same term again. They were given to the lost log, which had a committed entry, and must not
 * count.
 */
export function lateVotes(): readonly Violation[] {
  const lab = new Lab(5, { asynchronousStorage: true, preVote: true });
  lab.campaign(1);
  lab.deliver();
  lab.heldStorage.add(4);
  lab.propose(1, "committed");
  lab.deliver(({ kind, to }) => kind === "appendEntries" && to === 4);
  lab.deliver(among(1, 2, 3));
  lab.lose();
  lab.crash(1);
  lab.restart(1);
  lab.campaign(4);
  lab.deliver(({ kind }) => kind === "requestPreVote");
  const late = lab.take(({ from }) => from === 2);
  lab.deliver(({ kind }) => kind === "requestPreVoteResponse");
  lab.deliver(({ kind, to }) => kind === "requestVote" && to === 2);
  late.push(...lab.take(({ from }) => from === 2));
  lab.crash(4);
  lab.lose();
  lab.heldStorage.delete(4);
  lab.restart(4);
  lab.campaign(4);
  lab.deliver(among(4, 5));
  for (const message of late) {
    lab.hand(message);
    lab.deliver(among(4, 5));
  }
  return lab.violations;
}

/** The grant of a pre-vote arrives when its receiver is a candidate. The sender then wins the same term. */
export function latePreVote(): readonly Violation[] {
  const lab = new Lab(3, { preVote: true });
  lab.campaign(1);
  lab.deliver(({ kind }) => kind === "requestPreVote");
  const late = lab.take(({ from }) => from === 3);
  lab.deliver(({ kind }) => kind === "requestPreVoteResponse");
  for (const message of late) lab.hand(message);
  lab.lose();
  lab.campaign(3);
  lab.deliver(among(2, 3));
  return lab.violations;
}
