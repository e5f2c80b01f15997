import { errorText, hasCode, isError, onAbort } from "#base";
import type { ProglogError } from "#base";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { changedMeanwhile } from "../recovery/repair.ts";
import type { RepairLock } from "../recovery/repair.ts";
import type { SegmentList } from "../segment/segment-list.ts";

export interface LaneDeps {
  readonly options: ResolvedLogOptions;
  readonly segments: SegmentList;
  readonly repairLock: RepairLock;
  /** Called after a failed fsync of the log's directory. */
  readonly onFailed: (error: ProglogError) => void;
}

/** Runs the passes of one kind of cleanup, one after another: in the background, or for a caller. */
export class Lane {
  readonly #deps: LaneDeps;
  /** Resolves with the pause until the next pass in the background. */
  readonly #pass: () => Promise<number>;
  readonly #stop = new AbortController();
  #cancelTimer: (() => void) | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #callers = 0;
  /** Whether the running pass is that of a caller, which gets its errors. */
  #isForCaller = false;
  /** Each ends a running pause. */
  readonly #pauses = new Set<() => void>();

  constructor(deps: LaneDeps, pass: () => Promise<number>) {
    this.#deps = deps;
    this.#pass = pass;
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Whether a caller waits. A pass in the background then hurries too: timers do not keep the process alive. */
  get isHurried(): boolean {
    return this.#callers > 0;
  }

  start(): void {
    if (this.#cancelTimer === undefined) this.#after(limits.reclaimPauseMs);
  }

  /** Runs a pass without pauses, after `first` if that is given. */
  async run(first?: () => Promise<void>): Promise<void> {
    this.#callers += 1;
    for (const end of this.#pauses) end();
    try {
      await first?.();
      await this.#inTurn(true);
    } finally {
      this.#callers -= 1;
    }
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#cancelTimer?.();
    for (const end of this.#pauses) end();
    await this.#last;
  }

  /** Ends early if a caller waits, or if the signal is aborted. */
  async pause(ms: number, signal: AbortSignal = this.signal): Promise<void> {
    if (ms === 0 || this.isHurried || signal.aborted) return;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        this.#pauses.delete(end);
        for (const cancel of cancels) cancel();
        resolve();
      };
      const cancels = [this.#deps.options.clock.after(ms, end), onAbort(signal, end)];
      this.#pauses.add(end);
    });
  }

  /** Runs the part of a pass that concerns one segment. In the background, its failure does not stop the others. */
  async attempt(work: () => Promise<boolean>): Promise<boolean> {
    const { segments } = this.#deps;
    const { first } = segments;
    try {
      return await work();
    } catch (error) {
      if (isMissingFile(error) && segments.first !== first) return false;
      if (this.#isForCaller || hasCode(error, "STORAGE_FAILED")) throw error;
      this.#report(error);
      return false;
    }
  }

  #inTurn(isForCaller: boolean): Promise<number> {
    const done = this.#last.then(() => {
      this.#isForCaller = isForCaller;
      return this.#passBesideDeletions();
    });
    this.#last = done.catch(() => undefined);
    return done;
  }

  /**
   * Deletions wait only for a rewrite that has begun, not for the search that comes before it. Each
   * repetition follows the deletion of a segment.
   */
  async #passBesideDeletions(): Promise<number> {
    const { segments, repairLock } = this.#deps;
    while (!this.signal.aborted) {
      const { first } = segments;
      const { cuts } = repairLock;
      try {
        return await this.#pass();
      } catch (error) {
        if (!isMissingFile(error)) throw error;
        if (segments.first !== first) continue;
        throw repairLock.hasCutSince(cuts) ? changedMeanwhile() : error;
      }
    }
    return limits.reclaimPauseMs;
  }

  #after(ms: number): void {
    if (this.signal.aborted) return;
    this.#cancelTimer = this.#deps.options.clock.after(ms, () => void this.#turn());
  }

  async #turn(): Promise<void> {
    const pauseMs = await this.#inTurn(false).catch((error: unknown) => this.#report(error));
    this.#after(pauseMs ?? limits.reclaimPauseMs);
  }

  #report(error: unknown): undefined {
    const { options, onFailed } = this.#deps;
    if (hasCode(error, "STORAGE_FAILED")) onFailed(error);
    // Otherwise the segment was changed or deleted meanwhile. The next pass looks at it again.
    else if (!hasCode(error, "UNAVAILABLE"))
      options.observer.log("warn", "log.rewrite-failed", { reason: errorText(error) });
  }
}

function isMissingFile(error: unknown): boolean {
  return isError(error) && "code" in error && error.code === "ENOENT";
}
