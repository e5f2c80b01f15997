import { ProglogError } from "../../base/index.ts";
import type { AppendOptions, Clock, ConfigurationMember } from "../../base/index.ts";
import * as limits from "../limits.ts";

/** The current leader and changes of it, implemented by `Replica`. */
export interface LeaderView {
  readonly decides: boolean;
  readonly leader: ConfigurationMember | undefined;
  /** Registers a listener that is called when the leader changes, and on other changes. */
  onChange(listener: () => void): () => void;
}

type Moved = (hasMoved: boolean) => void;

/**
 * Retries appends during an election for a short time, so that clients need not retry. It retries
 * only appends that certainly were not appended, and none of a stream, because later appends of the
 * stream have been refused by then.
 */
export class LeaderWait {
  readonly #view: LeaderView;
  readonly #clock: Clock;
  #changes = 0;
  readonly #waiting = new Set<Moved>();

  /** Subscribes to the view for its whole lifetime. */
  constructor(view: LeaderView, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
    view.onChange(() => {
      this.#changes += 1;
      if (!this.#knowsLeader()) return;
      for (const resolve of [...this.#waiting]) resolve(true);
    });
  }

  /** Increases with each reported change. */
  get changes(): number {
    return this.#changes;
  }

  /**
   * Repeats an attempt that failed with `caught`; `seenFirst` is the value of `changes` before it.
   * Settles like the last attempt.
   */
  async again<T>(
    caught: unknown,
    seenFirst: number,
    attempt: () => Promise<T>,
    { signal, stream }: AppendOptions,
  ): Promise<T> {
    const endMs = this.#clock.monotonic() + limits.leaderWaitMs;
    let [error, seen] = [caught, seenFirst];
    for (;;) {
      if (!isElsewhere(error) || stream !== undefined) throw error;
      const leftMs = endMs - this.#clock.monotonic();
      if (leftMs <= 0 || !(await this.#moved(seen, leftMs, signal))) throw error;
      seen = this.#changes;
      try {
        return await attempt();
      } catch (again) {
        error = again;
      }
    }
  }

  /**
   * Waits until a leader is known after `changes` has moved from `seen`. Returns false after `ms`
   * or an abort.
   */
  #moved(seen: number, ms: number, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#changes !== seen && this.#knowsLeader()) return Promise.resolve(true);
    if (signal?.aborted === true || this.#waiting.size >= limits.proposalsMax) {
      return Promise.resolve(false);
    }
    return new Promise((resolve) => {
      const end: Moved = (hasMoved) => {
        cancel();
        signal?.removeEventListener("abort", giveUp);
        this.#waiting.delete(end);
        resolve(hasMoved);
      };
      const giveUp = (): void => end(false);
      const cancel = this.#clock.after(ms, giveUp);
      signal?.addEventListener("abort", giveUp);
      this.#waiting.add(end);
    });
  }

  #knowsLeader(): boolean {
    return this.#view.decides || this.#view.leader !== undefined;
  }
}

/**
 * The append was refused because another server leads or no leader is known; nothing was appended.
 */
function isElsewhere(error: unknown): boolean {
  return error instanceof ProglogError && error.code === "NOT_LEADER" && error.notAppended;
}
