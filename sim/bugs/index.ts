/**
 * # bugs: planted mistakes that the simulator must find
 *
 * Each planted bug is a known mistake, from the literature or from the issues of other projects, as one
 * substitution in the source. The simulator is loaded with the changed file, and a recorded finder must
 * find the bug: a seed, or a script of `sim/scenarios`. No build of proglog contains the bugs.
 *
 * Invariants: a substitution matches exactly once, or it is an error, so that no bug is lost when the code
 * around it changes; a bug counts as found only if it breaks its recorded rule; a bug that nothing finds
 * shows a gap in the faults or in the checkers.
 */
import { ARCHIVE_BUGS } from "./archive-bugs.ts";
import type { Bug, Mistake } from "./bug.ts";
import { COMPACTION_BUGS } from "./compaction-bugs.ts";
import { CONSUMER_BUGS } from "./consumer-bugs.ts";
import { CORE_BUGS } from "./core-bugs.ts";
import { DELAY_BUGS } from "./delay-bugs.ts";
import { DELETION_BUGS } from "./deletion-bugs.ts";
import { DISK_BUGS } from "./disk-bugs.ts";
import { FOUND_BY } from "./found-by.ts";
import { GREEDY_BUGS } from "./greedy-bugs.ts";
import { GROUP_BUGS } from "./group-bugs.ts";
import { JOB_BUGS } from "./job-bugs.ts";
import { QUEUE_BUGS } from "./queue-bugs.ts";
import { REPLICA_BUGS } from "./replica-bugs.ts";
import { SERVER_BUGS } from "./server-bugs.ts";
import { SLOW_BUGS } from "./slow-bugs.ts";
import { TIERING_BUGS } from "./tiering-bugs.ts";
import { TOPIC_BUGS } from "./topic-bugs.ts";
import { TRANSACTION_BUGS } from "./transaction-bugs.ts";
import { UPGRADE_BUGS } from "./upgrade-bugs.ts";
import { YEARS_BUGS } from "./years-bugs.ts";

export type { Mistake } from "./bug.ts";
export { sourceWith } from "./substitution.ts";
export { sweep } from "./sweep.ts";
export { bugLine } from "./table.ts";
export { findAgain, plant } from "./workshop.ts";

export const MISTAKES: readonly Mistake[] = [
  ...CORE_BUGS,
  ...REPLICA_BUGS,
  ...DISK_BUGS,
  ...TOPIC_BUGS,
  ...SERVER_BUGS,
  ...SLOW_BUGS,
  ...GREEDY_BUGS,
  ...UPGRADE_BUGS,
  ...GROUP_BUGS,
  ...CONSUMER_BUGS,
  ...DELAY_BUGS,
  ...ARCHIVE_BUGS,
  ...TRANSACTION_BUGS,
  ...COMPACTION_BUGS,
  ...TIERING_BUGS,
  ...YEARS_BUGS,
  ...QUEUE_BUGS,
  ...JOB_BUGS,
  ...DELETION_BUGS,
];

/** The bugs that have a finder. */
export const BUGS: readonly Bug[] = MISTAKES.flatMap((mistake) => {
  const foundBy = FOUND_BY[mistake.name];
  return foundBy === undefined ? [] : [{ ...mistake, foundBy }];
});

export function bugNamed(name: string): Bug | undefined {
  return BUGS.find((bug) => bug.name === name);
}
