import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";

/**
 * Two of three replicas have an entry, one of them loses the end of its log, and the other is down.
 * The third never had the entry: the damaged one must not elect it.
 */
export function damagedVoter(): readonly Violation[] {
  const lab = new Lab(3);
  lab.campaign(1);
  lab.deliver();
  lab.propose(1, "acknowledged");
  lab.deliver(among(1, 2));
  lab.lose();
  lab.crash(1);
  lab.crash(2);
  lab.storage(2).cut(lab.raft(3).lastIndex + 1);
  lab.storage(2).damaged = true;
  lab.restart(2);
  for (let round = 0; round < 3; round++) {
    lab.campaign(3);
    lab.deliver(among(2, 3));
  }
  lab.lose();
  // If 3 leads now without the entry, it appends another one at that index.
  if (lab.raft(3).role === "leader") {
    lab.propose(3, "another");
    lab.deliver(among(2, 3));
  }
  return lab.violations;
}

/**
 * A damaged replica that counts as repaired too early: an entry is committed with the help of a
 * replica that has lost its vote, while the candidate that received this vote leads.
 */
export function forgottenVote(): readonly Violation[] {
  const lab = new Lab(3);
  lab.campaign(1);
  lab.deliver();
  // 3 leads the next term by a vote of 2; no other replica has received that yet.
  lab.campaign(3);
  lab.deliver((m) => m.kind.startsWith("requestVote") && m.to !== 1 && m.from !== 1);
  const late = lab.take(() => true);
  // 2 loses its term and its vote, and follows 1 again.
  lab.crash(2);
  lab.storage(2).forgetVote();
  lab.storage(2).damaged = true;
  lab.restart(2);
  for (let i = 0; i < 4; i++) {
    lab.tick(1);
    lab.deliver(among(1, 2));
  }
  lab.propose(1, "after the lost vote");
  lab.deliver(among(1, 2));
  // The messages of 3 arrive now.
  for (const message of late) if (message.to === 2) lab.hand(message);
  const { lastIndex } = lab.raft(3);
  for (let i = 0; i < 4; i++) {
    lab.deliver();
    lab.tick(3);
  }
  if (lab.raft(3).commitIndex < lastIndex) {
    lab.violations.push({ rule: "I11", message: "3 leads, but no replica can follow it" });
  }
  return lab.violations;
}
