import { PassThrough } from "node:stream";
import type { ClientSession } from "../client-session.ts";
import type { ClientTable } from "../client-table.ts";
import type { ThrottleClock } from "../throttle.ts";

/** Runs each timer at its exact time, including those that other timers set. */
export class SteppedClock implements ThrottleClock {
  #nowMs = 0;
  readonly #timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();

  monotonic(): number {
    return this.#nowMs;
  }

  after(ms: number, callback: () => void): () => void {
    const timer = { atMs: this.#nowMs + Math.max(1, ms), callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  advance(ms: number): void {
    const endMs = this.#nowMs + ms;
    for (;;) {
      const [first] = [...this.#timers].sort((a, b) => a.atMs - b.atMs);
      if (first === undefined || first.atMs > endMs) break;
      this.#timers.delete(first);
      this.#nowMs = first.atMs;
      first.callback();
    }
    this.#nowMs = endMs;
  }
}

/** A session on a connection of its own. */
export function sessionIn(table: ClientTable, clientId: string, principal = ""): ClientSession {
  return table.connectionOf(new PassThrough()).session(principal, clientId);
}
