import type { Job } from "#base";

/** The jobs that a thread of the pool can run. */
export const JOBS: readonly Job<never, unknown>[] = [];
