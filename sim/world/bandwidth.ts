import type { World } from "./world.ts";

/** A disk or a connection that transfers bytes at a limited rate, first in, first out. */
export class Bandwidth {
  /** A change applies to later transfers. */
  bytesPerSecond: number = Infinity;
  readonly #world: World;
  #busyUntilMs = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Queues a transfer, and returns the milliseconds until it is complete. */
  use(bytes: number): number {
    const { nowMs } = this.#world;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + (1_000 * bytes) / this.bytesPerSecond;
    return this.#busyUntilMs - nowMs;
  }
}
