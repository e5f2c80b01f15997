import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";
import { lead } from "./late-acknowledgement.ts";

/**
 * A follower has entries that its leader does not have, and gets an append that ends before them.
 * It may commit and acknowledge only up to the end of the append. A second append begins below its
 * commit index and reaches into the differing entries, which were never compared.
 */
export function lowProbe(): readonly Violation[] {
  const lab = new Lab(3);
  lab.campaign(1);
  lab.deliver();
  // An entry that all replicas have, so that the differing entries of 2 begin after a common part.
  lab.propose(1, "common");
  lab.deliver(({ kind }) => kind === "appendEntries");
  lab.lose();
  for (let i = 0; i < 4; i++) lab.propose(1, `only at 2: ${i}`);
  lab.deliver(({ kind, to }) => kind === "appendEntries" && to === 2);
  lab.lose();
  lab.crash(1);
  // 3 cannot win against the longer log of 2: it leads by a vote of 1, which lost its last entries.
  const common = lab.raft(3).lastIndex;
  lab.storage(1).cut(common + 1);
  lab.restart(1);
  lead(lab, 3, among(1, 3));
  for (let i = 0; i < 4; i++) lab.propose(3, `agreed ${i}`);
  lab.deliver(among(1, 3));
  const { term } = lab.raft(3);
  lab.lose();
  for (const end of [common + 1, common + 3]) {
    const entries = lab.raft(3).entries(common, end, 1_000);
    if (typeof entries === "string") throw new Error("the common entries are not in memory");
    lab.hand({
      kind: "appendEntries",
      from: 3,
      to: 2,
      term,
      previousIndex: common - 1,
      previousTerm: lab.storage(2).term(common - 1) ?? 0,
      entries,
      commit: lab.raft(3).commitIndex,
      damageId: 0,
      repairIndex: 0,
    });
  }
  return lab.violations;
}
