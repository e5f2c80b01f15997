import type { Mistake } from "./bug.ts";

/** Mistakes in job ids, cancellation and priorities. */
export const JOB_BUGS: readonly Mistake[] = [
  {
    name: "id-ignores-redrive",
    file: "src/groups/consumers/driver/job-ids/group-endings.ts",
    find: 'return "redriven";',
    replace: 'return "ended";',
    why: "an id starts a second job while its first is being redriven",
  },
  {
    name: "reused-id-forgets-call",
    file: "src/groups/consumers/driver/job-ids/job-plans.ts",
    find: "previous.hasToken || previous.wasDelayed",
    replace: "previous.wasDelayed",
    why: "a client's retry does not find its job after another call has reused the id",
  },
  {
    name: "rewrite-drops-cancellations",
    file: "src/groups/consumers/core/dispatcher.ts",
    find: "if (source.cancelled !== undefined) this.context.changes.cancelled(source);",
    replace: "",
    why: "a cancelled job returns after a rewrite of the state and an election",
  },
  {
    name: "priority-skips-read",
    file: "src/groups/consumers/core/priorities.ts",
    find: 'return this.#awaitRead(source, source.cursor, "cursor");',
    replace: "return undefined;",
    why: "a job in memory overtakes a more urgent one that must be read first",
  },
  {
    name: "key-runs-at-two-priorities",
    file: "src/groups/consumers/core/priorities.ts",
    find: "!isEarly && !isRunning",
    replace: "!isEarly",
    why: "two workers run jobs with the same key at once",
  },
];
