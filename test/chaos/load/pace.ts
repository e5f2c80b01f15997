import { below } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import { waitUnless } from "../wait.ts";

const LOOK_MS = 250;
const UTILIZATION_MAX = 0.5;
const STEP = 1.2;
const FACTOR_MAX = 15;
const SYNC_MS_PER_REST = 10;
const REST_PER_SEARCH = 3;

/**
 * Lengthens the pauses of all clients while this process is busy. They share one event loop, and if that were
 * saturated, each call would take seconds, and the run would measure itself.
 */
export class Pace {
  readonly #syncMs: () => number;
  #factor = 1;

  /** `syncMs`: the current delay of all disks. */
  constructor(syncMs: () => number) {
    this.#syncMs = syncMs;
  }

  async regulate(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const before = performance.eventLoopUtilization();
      await waitUnless(LOOK_MS, signal);
      const isBusy = performance.eventLoopUtilization(before).utilization > UTILIZATION_MAX;
      const factor = isBusy ? this.#factor * STEP : this.#factor / STEP;
      this.#factor = Math.min(FACTOR_MAX, Math.max(1, factor));
    }
  }

  /**
   * A random pause, which is below `msMax` on an idle machine. It is repeated while all disks are slow,
   * because clients that give up and send again would otherwise build a backlog.
   */
  async rest(random: Random, msMax: number, signal: AbortSignal): Promise<void> {
    for (let n = 0; n <= this.#syncMs() / SYNC_MS_PER_REST && !signal.aborted; n++) {
      await waitUnless(below(random, msMax) * this.#factor, signal);
    }
  }
}

/**
 * The pause after an erasure that began at `beganMs` of `performance.now`. Each one searches all segments, so
 * without this, the servers of a long run would do little else.
 */
export function restAfterSearch(beganMs: number, signal: AbortSignal): Promise<void> {
  return waitUnless(REST_PER_SEARCH * (performance.now() - beganMs), signal);
}
