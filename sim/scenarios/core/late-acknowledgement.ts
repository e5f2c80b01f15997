import type { Violation } from "../../checkers/index.ts";
import { among, Lab } from "./lab.ts";

/**
 * An acknowledgement of an earlier leadership arrives during a later one of the same leader. Its
 * index belongs to other entries by then; if it counted, two replicas would be a majority.
 */
export function lateAcknowledgement(): readonly Violation[] {
  const lab = new Lab(5);
  lab.campaign(1);
  lab.deliver();
  // 2 gets many entries, and its acknowledgement is delayed.
  for (let i = 0; i < 6; i++) lab.propose(1, `lost ${i}`);
  lab.deliver(({ kind, to }) => kind === "appendEntries" && to === 2);
  const late = lab.take(({ kind, from }) => kind === "appendEntriesResponse" && from === 2);
  lab.lose();
  // The others elect another leader, and all but 2 have its entries.
  lead(lab, 3, among(3, 4, 5));
  lab.deliver(among(1, 3, 4, 5));
  lab.lose();
  // 1 leads again; its proposals reach only 4.
  lead(lab, 1, among(1, 3, 4, 5));
  lab.deliver(among(1, 3, 4, 5));
  for (let i = 0; i < 6; i++) lab.propose(1, `new ${i}`);
  lab.deliver(among(1, 4));
  for (const message of late) lab.hand(message);
  return lab.violations;
}

/** Campaigns until the replica leads; the first attempt may only inform it of the newer term. */
export function lead(lab: Lab, id: number, meant: ReturnType<typeof among>): void {
  for (let round = 0; round < 3 && lab.raft(id).role !== "leader"; round++) {
    lab.campaign(id);
    lab.deliver((message) => meant(message) && message.kind.startsWith("request"));
  }
  if (lab.raft(id).role !== "leader") throw new Error(`replica ${id} does not lead`);
}
