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
  {
    name: "new-leader-forgets-running-ids",
    file: "src/groups/consumers/core/running-ids.ts",
    find: "if (id !== undefined) hold(lane, offset, id);",
    replace: "",
    why: "two workers run jobs with the same id at once after an election",
  },
  {
    name: "earlier-job-holds-no-id",
    file: "src/groups/consumers/driver/job-ids/id-meanings.ts",
    find: 'if (ending === "redriven") return row;',
    replace: "",
    why: "a redriven job does not get back an id that was reused",
  },
  {
    name: "redrive-moves-earlier-ones",
    file: "src/groups/consumers/core/redrive-marks.ts",
    find: "last !== undefined && ends.every((end, at) => end === last.ends[at])",
    replace: "last !== undefined",
    why: "each redrive sends the earlier ones to the end of the queue",
  },
  {
    name: "due-jobs-always-go-first",
    file: "src/groups/consumers/core/choose-leases.ts",
    find: "group.isRetryNext = !isRetry(lane);",
    replace: "group.isRetryNext = true;",
    why: "jobs that poll starve the waiting ones",
  },
  {
    name: "bulk-cancel-skips-lanes",
    file: "src/groups/consumers/core/bulk-cancel.ts",
    find: "if (range !== undefined) queued.push(...unknownIn(source, range, this.#next, to));",
    replace: "",
    why: "after an election, `cancelJobs` misses the jobs that are queued behind their key",
  },
  {
    name: "deposed-leader-invites-repeat",
    file: "src/groups/consumers/driver/leadership.ts",
    find: "if (each !== this.#appending) each.reject(error);",
    replace: "each.reject(error);",
    why: "a repeated `cancelJob` returns false for a job that it has cancelled",
  },
  {
    name: "combined-lease-before-commit",
    file: "src/groups/consumers/driver/leadership.ts",
    find: "await log.extend(append, record, this.#withoutErased(errors).map(recordOfError));",
    replace:
      "log.extend(append, record, []).catch((caught) => this.#options.session.fail(failureOf(caught)));",
    why: "a worker runs a job whose entry is lost",
  },
];
