import { BackgroundLoop, type Clock } from "../../../src/base/index.ts";
import type { CallGate } from "./call-gate.ts";

interface Timer {
  dueAtMs: number;
  readonly callback: () => void;
}

/** The loop that is setting a timer right now, and the method that does so. */
let caller: { readonly loop: BackgroundLoop; readonly method: "start" | "pause" } | undefined;

// A log keeps its loops private, and `Clock.after` does not name its caller. These wrappers only record the caller, so
// loops with other clocks are not affected.
for (const method of ["start", "pause"] as const) {
  const original = Reflect.get(BackgroundLoop.prototype, method);
  function recordCaller(this: BackgroundLoop, ...parameters: unknown[]): unknown {
    caller = { loop: this, method };
    try {
      return Reflect.apply(original, this, parameters);
    } finally {
      caller = undefined;
    }
  }
  Reflect.set(BackgroundLoop.prototype, method, recordCaller);
}

/**
 * A clock that never starts a background loop, so that an operation can run one step of a chosen loop. A pause within a
 * step is a call that can be held. Other timers fire only on request.
 */
export class LoopClock implements Clock {
  /** The loops that have planned a step, by name. */
  readonly loops: Map<string, BackgroundLoop> = new Map();
  readonly #gate: CallGate;
  readonly #timers = new Set<Timer>();
  #nowMs: number;

  constructor(gate: CallGate, nowMs: number) {
    this.#gate = gate;
    this.#nowMs = nowMs;
  }

  now(): number {
    return this.#nowMs;
  }

  monotonic(): number {
    return this.#nowMs;
  }

  after(ms: number, callback: () => void): () => void {
    if (caller?.method === "pause") return this.#pause(caller.loop, callback);
    const timer = { dueAtMs: this.#nowMs + ms, callback };
    if (caller === undefined) this.#timers.add(timer);
    else this.loops.set(caller.loop.name, caller.loop);
    return () => void this.#timers.delete(timer);
  }

  /** Lets backoffs and grace periods expire. Timers keep their remaining time, so a held call does not time out. */
  skip(ms: number): void {
    this.#nowMs += ms;
    for (const timer of this.#timers) timer.dueAtMs += ms;
  }

  /** Fires the earliest timer. Returns false if none is due within `withinMs`. */
  fireNext(withinMs: number = Infinity): boolean {
    const [timer] = [...this.#timers].sort((a, b) => a.dueAtMs - b.dueAtMs);
    if (timer === undefined || timer.dueAtMs > this.#nowMs + withinMs) return false;
    this.#timers.delete(timer);
    this.#nowMs = timer.dueAtMs;
    timer.callback();
    return true;
  }

  /** Runs steps of a loop as its timer would. */
  async step(name: string, count: number = 1): Promise<void> {
    const loop = this.loops.get(name);
    for (let done = 0; loop !== undefined && done < count; done++) {
      loop.wake();
      await loop.run(() => undefined);
    }
  }

  #pause({ name }: BackgroundLoop, callback: () => void): () => void {
    let isCancelled = false;
    const run = (): Promise<void> => Promise.resolve();
    void this.#gate.perform({ kind: "pause", target: name, run, fail: run }).then(() => {
      if (!isCancelled) callback();
    });
    return () => void (isCancelled = true);
  }
}
