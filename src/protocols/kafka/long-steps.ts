/**
 * Runs the CPU-heavy parts of requests ("long steps") one per event loop turn. With `setImmediate` alone, the steps of
 * hundreds of requests would run in the same turn, and delay small requests and Raft's heartbeats.
 */
import { RoundRobinQueue } from "#base";
import type { Sharer } from "#base";
import * as limits from "./limits.ts";

/** The long steps that are waiting to run, at most one per running request. Clients are served round robin. */
const waiting = new RoundRobinQueue<() => void>();

/** Resolves in a later turn of the event loop, in which no other long step runs. */
export function ownTurn(sender: Sharer): Promise<void> {
  return new Promise((resolve) => {
    waiting.push(sender, resolve);
    if (waiting.length === 1) setImmediate(next);
  });
}

/** Whether any long steps are queued in `ownTurn`. */
export function areStepsWaiting(): boolean {
  return waiting.length > 0;
}

function next(): void {
  waiting.shift()?.();
  if (waiting.length > 0) setImmediate(next);
}

/**
 * Makes a loop over a request's elements yield to the event loop periodically. In each iteration, call `if
 * (pacer.isDue()) await pacer.pause()`.
 */
export class Pacer {
  readonly #sender: Sharer;
  #count = 0;

  constructor(sender: Sharer) {
    this.#sender = sender;
  }

  /** Counts one element. Returns true if the caller must `pause` before processing that element. */
  isDue(): boolean {
    return ++this.#count > limits.kafkaElementsPerTurn;
  }

  pause(): Promise<void> {
    this.#count = 1;
    return ownTurn(this.#sender);
  }
}
