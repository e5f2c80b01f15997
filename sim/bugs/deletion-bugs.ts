import type { Mistake } from "./bug.ts";

/** Mistakes that show only if a topic is deleted during background work. */
export const DELETION_BUGS: readonly Mistake[] = [
  {
    name: "review-outlives-queue",
    file: "src/groups/consumers/driver/job-ids/row-reviews.ts",
    find: "table.sizeOf(UNSURE) > 0 && exists()",
    replace: "table.sizeOf(UNSURE) > 0",
    unguarded: {
      find: 'import { detach } from "#base";',
      replace: "const detach = (_work: unknown): void => undefined;",
    },
    why: "deleting a queue just after a job has died crashes the server",
  },
  {
    name: "delays-outlive-queue",
    file: "src/groups/consumers/driver/delays/delayed-topic.ts",
    find: "ids.every((id) => topics.withId(id) !== undefined)",
    replace: "ids.some((id) => topics.withId(id) !== undefined)",
    why: "deleting a queue makes the leader reload all groups, which fails the calls on other queues",
  },
];
