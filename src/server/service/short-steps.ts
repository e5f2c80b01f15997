import { RoundRobinQueue } from "#base";
import type { Sharer } from "#base";
import * as limits from "./limits.ts";

/**
 * Limits the short steps of requests, such as starting one or writing its response, per event loop turn. Node handles
 * all readable sockets in one turn, and one commit can complete a thousand requests. Each step is cheap, but together
 * they would delay Raft's heartbeats.
 *
 * A connection or call has at most one waiting step, so their limits bound the queue.
 */
export class ShortSteps {
  readonly #waiting = new RoundRobinQueue<() => void>();
  #takenInTurn = 0;
  #firstTakenAtMs = 0;
  #willEndTurn = false;

  /** Returns true if a step may run now. Otherwise, pass the step to `defer`. No step overtakes a deferred one. */
  tryTake(): boolean {
    this.#scheduleEnd();
    return this.#waiting.length === 0 && this.#take();
  }

  /** Runs a step in a later turn. Clients are served round robin, and each client's steps in order. */
  defer(sender: Sharer, step: () => void): void {
    this.#waiting.push(sender, step);
    this.#scheduleEnd();
  }

  #scheduleEnd(): void {
    if (this.#willEndTurn) return;
    this.#willEndTurn = true;
    setImmediate(this.#endTurn);
  }

  #take(): boolean {
    const nowMs = performance.now();
    if (this.#takenInTurn === 0) this.#firstTakenAtMs = nowMs;
    if (nowMs - this.#firstTakenAtMs > limits.shortStepsMsPerTurn) return false;
    return this.#takenInTurn++ < limits.shortStepsPerTurn;
  }

  /** Spends the rest of this turn's budget on deferred steps. */
  readonly #endTurn = (): void => {
    while (this.#waiting.length > 0 && this.#take()) this.#waiting.shift()?.();
    this.#takenInTurn = 0;
    this.#willEndTurn = false;
    if (this.#waiting.length > 0) this.#scheduleEnd();
  };
}

/** The steps of all protocols, because they share the event loop. */
export const shortSteps: ShortSteps = new ShortSteps();
