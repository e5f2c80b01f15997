import { fork, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import type { RunOptions } from "../outcome.ts";

export interface StormProcessOptions {
  /** The name of a bug to plant. */
  readonly bug: string | undefined;
  readonly stormMsMax: number;
  /** Kills the process. */
  readonly signal: AbortSignal;
}

/** The worker's response to a storm. */
export interface Verdict {
  /** The first violation, if there is one. */
  readonly failure?: string;
}

/**
 * Runs storms one at a time in a child process, so that a crash or an endless loop fails only one
 * storm. The process is reused while its storms pass, which keeps the JIT warm.
 */
export class StormProcess implements Disposable {
  readonly #options: StormProcessOptions;
  #child: ChildProcess | undefined;
  #finish: (failure: string | undefined) => void = () => undefined;

  constructor(options: StormProcessOptions) {
    this.#options = options;
  }

  /** Resolves with the reason why the storm failed, or with undefined if it passed. */
  async run(storm: RunOptions): Promise<string | undefined> {
    const { stormMsMax } = this.#options;
    const timer = setTimeout(
      () => this.#finish(`no result after ${stormMsMax / 1_000} s`),
      stormMsMax,
    );
    const failure = await new Promise<string | undefined>((resolve) => {
      this.#finish = resolve;
      this.#child ??= this.#start();
      this.#child.send(storm);
    });
    clearTimeout(timer);
    // A failed storm can leave work behind, which must not affect the next one.
    if (failure !== undefined) this.#stop();
    return failure;
  }

  [Symbol.dispose](): void {
    this.#stop();
  }

  #start(): ChildProcess {
    const { bug, signal } = this.#options;
    const args = bug === undefined ? [] : [bug];
    const child = fork(join(import.meta.dirname, "worker.ts"), args, {
      signal,
      killSignal: "SIGKILL",
    });
    const finish = (failure: string | undefined): void => {
      if (child === this.#child) this.#finish(failure);
    };
    child.on("message", (verdict) => finish((verdict as Verdict).failure));
    child.on("error", (error) => finish(error.message));
    child.on("exit", (code, name) =>
      finish(`the process crashed (${name ?? `exit code ${code}`})`),
    );
    return child;
  }

  #stop(): void {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
  }
}
