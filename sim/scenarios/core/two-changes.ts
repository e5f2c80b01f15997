import { ENTRY_TYPE } from "../../../src/base/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { memberOf } from "../../core/replica.ts";
import { Lab } from "./lab.ts";

/**
 * A leader gets a request for a second change of members while the first is in its log but not
 * applied. Each change alone keeps overlapping majorities; both together may not.
 */
export function twoChanges(): readonly Violation[] {
  const lab = new Lab(5);
  lab.campaign(1);
  lab.deliver();
  lab.change(1, [{ kind: "remove", member: memberOf(5) }]);
  lab.change(1, [{ kind: "remove", member: memberOf(4) }]);
  const raft = lab.raft(1);
  const entries = raft.entries(raft.appliedIndex + 1, raft.lastIndex + 1, 10_000);
  if (typeof entries === "string") throw new Error("the unapplied entries are not in memory");
  const changes = entries.filter(({ type }) => type === ENTRY_TYPE.configuration).length;
  if (changes !== 1) {
    const message = `the log of 1 contains ${changes} changes of members that are not applied`;
    lab.violations.push({ rule: "I8", message });
  }
  lab.deliver();
  return lab.violations;
}
