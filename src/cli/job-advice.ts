/** Explains why `proglog job cancel` or `proglog job retry` has changed nothing. */
import type { JobReference, JobStatus } from "#clients/node";
import type { Jobs } from "./job-state.ts";

/** It does not throw if the lookup fails, because the command itself has succeeded. */
export async function whyUnchanged(
  { topic, group }: Jobs,
  job: JobReference,
  signal: AbortSignal,
): Promise<string> {
  return await topic
    .jobState(group, job, { signal })
    .then(reasonOf, () => "see the reason with proglog job state");
}

function reasonOf({ state, nextAttemptAt, letterOffset }: JobStatus): string {
  if (state === "unknown") return "no such job is known; find it with proglog job list";
  if (state === "active") return "the job is running; wait for it with proglog job wait";
  if (state === "dead" && letterOffset !== undefined) {
    return `the job is dead; unless it is discarded already, proglog group discard GROUP --offset ${letterOffset} discards it`;
  }
  if (state === "waiting" && nextAttemptAt !== undefined) {
    return "the job was added with a delay; to start it now, call queue.retry() or topic.reschedule()";
  }
  return `the job is ${state}`;
}
