/** The heavy steps of background work, in a form that can run in another thread. */
import { throwIfAborted } from "./abort.ts";

/**
 * A function of plain data: input and output must survive a structured clone. It decides nothing, and keeps nothing
 * between calls except in a `JobSession`. So the simulator can run the same function in its one thread.
 */
export interface Job<Input, Output> {
  /** Unique in `src/agent/threads/jobs.ts`, by which a thread finds the job. */
  readonly name: string;
  run(
    input: Input,
    signal: AbortSignal | undefined,
    session?: JobSession,
  ): Output | Promise<Output>;
}

/**
 * Jobs that run in the same thread, and keep data there that is too large to send with each. If that thread dies, all
 * later jobs of the session reject. A job in another thread gets that thread's own object for the session.
 */
export class JobSession {
  /** Data kept between jobs. Only jobs set it, so the caller sees it only if they ran in the caller's thread. */
  kept: unknown;
  readonly #listeners: (() => void)[] = [];

  onEnd(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** The caller must call this after its last job has settled, because the thread stays until then. */
  end(): void {
    for (const listener of this.#listeners.splice(0)) listener();
    this.kept = undefined;
  }
}

export interface JobOptions {
  /**
   * Buffers of the input that the caller gives away. Any other buffer is copied whole, even if the input has only a
   * small view of it. The buffers of the output are always given to the caller.
   */
  readonly transfer?: readonly ArrayBuffer[] | undefined;
  /** Is passed on to the job. */
  readonly signal?: AbortSignal | undefined;
  readonly session?: JobSession | undefined;
}

export interface JobRunner {
  /**
   * Settles like the job, and only when that has ended, even after an abort. So no job still writes to a file or to
   * shared memory when its caller continues. Rejects with `UNAVAILABLE` if the job's thread has died.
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
