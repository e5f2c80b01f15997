/** Raises the log's feature level for the groups. Below some levels they work too, but keep some state only in memory. */
import { detach } from "#base";
import type { Dispatcher } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { Topics } from "#server/service";
import * as limits from "./limits.ts";
import type { StateRewriter } from "./rewriter.ts";

export async function requireLevel(topics: Topics, level: number, reason: string): Promise<void> {
  // Entries commit in order, so an uncommitted level is enough.
  if ((topics.featureLevel ?? Infinity) < level) await topics.requireLevel?.(level, reason);
}

/** Raises the log to the level if the cluster allows it. A failure is ignored. */
export async function tryLevel(topics: Topics, level: number, reason: string): Promise<void> {
  if (topics.levelRejection?.(level) !== undefined) return;
  await requireLevel(topics, level, reason).catch(failureOf);
}

/** Stores the state that is waiting for `Context.wantedLevel`, for example after `proglog cluster finalize`. */
export class UnstoredState {
  readonly #context: Dispatcher["context"];
  readonly #topics: Topics;
  readonly #rewriter: StateRewriter;
  readonly #requestRound: () => void;
  #riseAtMs = 0;

  constructor(core: Dispatcher, topics: Topics, rewriter: StateRewriter, requestRound: () => void) {
    this.#context = core.context;
    this.#topics = topics;
    this.#rewriter = rewriter;
    this.#requestRound = requestRound;
  }

  /** Call it after each round. A rise needs a response from every server, so no worker waits for it. */
  check(): void {
    const context = this.#context;
    const { wantedLevel, featureLevel, nowMs } = context;
    // A running rewrite may have begun below the level.
    if (wantedLevel === 0 || this.#rewriter.isRunning) return;
    if (featureLevel >= wantedLevel) {
      context.wantedLevel = 0;
      detach(this.#rewriter.start());
    } else if (nowMs >= this.#riseAtMs) {
      this.#riseAtMs = nowMs + limits.levelRetryMs;
      detach(tryLevel(this.#topics, wantedLevel, "the state of a job").then(this.#requestRound));
    }
  }
}
