import type { Violation } from "../../checkers/index.ts";
import { ENTRY_BYTES } from "../../core/replica.ts";
import { among, Lab } from "./lab.ts";

/**
 * Figure 8 of the Raft paper: an entry of an old term reaches a majority and is overwritten later.
 * A leader that commits it by counting copies, without an entry of its own term, loses a committed
 * entry. Five replicas without pre-votes, with one entry per message.
 */
export function figure8(): readonly Violation[] {
  const lab = new Lab(5, { messageBytesMax: ENTRY_BYTES / 2 });
  // (a) 1 leads, and its second entry reaches only 2.
  lab.campaign(1);
  lab.deliver();
  lab.propose(1, "old");
  lab.deliver(among(1, 2));
  lab.lose();
  // (b) 1 stops; 5 leads by the votes of 3 and 4, and its first entry reaches no other replica.
  lab.crash(1);
  lab.campaign(5);
  lab.deliver(({ kind }) => kind.startsWith("requestVote"));
  lab.lose();
  // (c) 5 stops; 1 leads again, and sends the old entry to 3, but not yet its own first one.
  lab.crash(5);
  lab.restart(1);
  // The first campaign only informs it of the newer term.
  lab.campaign(1);
  lab.deliver(({ kind }) => kind.startsWith("requestVote"));
  lab.lose();
  lab.campaign(1);
  lab.deliver(({ kind }) => kind.startsWith("requestVote"));
  lab.deliver(among(1, 2));
  for (let old = false; !old;) {
    const [next, ...others] = lab.take(among(1, 3));
    if (next === undefined) throw new Error("the old entry was not sent to 3");
    lab.messages.push(...others);
    lab.hand(next);
    old = lab.raft(3).lastIndex === lab.raft(1).lastIndex - 1;
  }
  lab.deliver((message) => message.kind === "appendEntriesResponse" && message.to === 1);
  lab.lose();
  // (d) 1 stops; 5 has the later entry, leads by the votes of 3 and 4, and overwrites the old one.
  lab.crash(1);
  lab.restart(5);
  for (let round = 0; round < 2; round++) {
    lab.campaign(5);
    lab.deliver(among(3, 4, 5));
  }
  // What is committed now must stay.
  lab.restart(1);
  lab.propose(5, "new");
  lab.deliver();
  lab.tick(5, 2);
  lab.deliver();
  return lab.violations;
}
