/** The heavy steps of background work, in a form that can run in another thread. */
import { throwIfAborted } from "./abort.ts";

/**
 * A function that can run in a worker thread, so its input and output must survive a structured clone. A job leaves all
 * decisions to its caller, and keeps no state between calls except in a `JobSession`. This lets the single-threaded
 * simulator run the same function.
 */
export interface Job<Input, Output> {
  /** A worker thread looks up the job by this name, which must be unique in `src/agent/threads/jobs.ts`. */
  readonly name: string;
  run(
    input: Input,
    signal: AbortSignal | undefined,
    session?: JobSession,
  ): Output | Promise<Output>;
}

/**
 * Pins a series of jobs to one thread, so that they can share data that is too large to send with each job. If that
 * thread dies, all later jobs of the session reject. A job in a worker thread receives that thread's own `JobSession`
 * instance, not the caller's.
 */
export class JobSession {
  /** Data kept between jobs. Only jobs set it, so the caller sees it only if they ran in the caller's thread. */
  kept: unknown;
  readonly #listeners: (() => void)[] = [];

  onEnd(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Ends the session. Call this after its last job has settled, or the session keeps its worker thread alive. */
  end(): void {
    for (const listener of this.#listeners.splice(0)) listener();
    this.kept = undefined;
  }
}

export interface JobOptions {
  /**
   * Input buffers whose ownership moves to the job. Any other buffer is copied in full, even if the input holds only a
   * small view of it. Output buffers are always transferred to the caller.
   */
  readonly transfer?: readonly ArrayBuffer[] | undefined;
  /** Passed to the job's `run`. */
  readonly signal?: AbortSignal | undefined;
  readonly session?: JobSession | undefined;
}

export interface JobRunner {
  /**
   * Settles with the job's outcome, and only after the job has finished, even if it was aborted. A job therefore never
   * writes to a file or shared memory after its caller continues. Rejects with `UNAVAILABLE` if its thread has died.
   */
  run<Input, Output>(job: Job<Input, Output>, input: Input, options?: JobOptions): Promise<Output>;
}

/** Runs each job immediately in the caller's thread. */
export const sameThread: JobRunner = {
  async run(job, input, options) {
    throwIfAborted(options?.signal);
    return job.run(input, options?.signal, options?.session);
  },
};
