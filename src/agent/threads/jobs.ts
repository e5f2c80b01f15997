import type { Job } from "#base";
import { ProducerTable } from "#cluster/replica";
import { archiveJobs } from "#storage/archive";

/** The jobs that a thread of the pool can run. */
export const JOBS: readonly Job<never, unknown>[] = [...archiveJobs(() => new ProducerTable())];
