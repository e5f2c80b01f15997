import { chance, type Clock, type Random } from "../../src/base/index.ts";
import type { World } from "./world.ts";

/** An external input of a process. */
interface Waiting {
  readonly action: () => void;
  readonly isClient: boolean;
}

/**
 * The process of one machine, with its successive lives. All timers, disk calls and messages of the
 * process pass through here, so that a paused process receives nothing until it continues, and an
 * ended one never does.
 */
export class Process {
  /** An event has run here since the last observation. */
  isTouched = false;
  /** Includes the machine's wall clock; its timers end with the current life. */
  readonly clock: Clock;
  /**
   * The current error of the machine's wall clock, in addition to its constant skew. Survives a
   * restart of the process.
   */
  clockErrorMs = 0;
  readonly #world: World;
  readonly #random: Random;
  #isUp = false;
  #life = 0;
  #pausedUntilMs = 0;
  #waiting: Waiting[] = [];

  /** `skewMs`: the constant error of the wall clock. */
  constructor(world: World, random: Random, skewMs: number) {
    this.#world = world;
    this.#random = random;
    this.clock = this.#clockOf(world.clock(skewMs));
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /** The number of the current life; callbacks of earlier ones never run. */
  get life(): number {
    return this.#life;
  }

  begin(): number {
    this.#isUp = true;
    this.isTouched = true;
    this.#life += 1;
    return this.#life;
  }

  end(): void {
    this.#isUp = false;
    this.#life += 1;
    this.#waiting = [];
    this.#pausedUntilMs = 0;
  }

  pause(ms: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, this.#world.nowMs + ms);
    const life = this.#life;
    this.#world.after(ms, () => {
      if (life === this.#life && this.#pausedUntilMs <= this.#world.nowMs) this.#resume();
    });
  }

  /** Runs an action now or after the pause, but never in another life. */
  run(life: number, action: () => void, isClient = false): void {
    if (life !== this.#life) return;
    if (this.#pausedUntilMs > this.#world.nowMs) {
      this.#waiting.push({ action, isClient });
    } else {
      this.isTouched = true;
      action();
    }
  }

  #resume(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    // Inputs from clients and from replicas use different connections, so either can be read first.
    if (chance(this.#random, 0.5)) waiting.sort((a, b) => Number(b.isClient) - Number(a.isClient));
    for (const { action, isClient } of waiting) this.run(this.#life, action, isClient);
  }

  #clockOf(machine: Clock): Clock {
    return {
      now: () => machine.now() + this.clockErrorMs,
      monotonic: () => machine.monotonic(),
      after: (ms, callback) => {
        const life = this.#life;
        let isLive = true;
        const cancel = this.#world.after(Math.max(0, ms), () => {
          this.run(life, () => {
            if (isLive) callback();
          });
        });
        return () => {
          isLive = false;
          cancel();
        };
      },
    };
  }
}
