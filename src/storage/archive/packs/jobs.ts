import type { Job } from "#base";
import type { SideState } from "#storage/log";
import { mergeJobs } from "./merge-job.ts";
import { checkJob, framesJob } from "./stored.ts";
import { packJob, putJob, tailJob } from "./upload-jobs.ts";

/** The jobs of an archive, for the list of a thread. `newState` is that of `LogSourceOptions`. */
export function archiveJobs(newState: () => SideState): readonly Job<never, unknown>[] {
  return [packJob(newState), tailJob, ...mergeJobs, putJob, checkJob, framesJob];
}
