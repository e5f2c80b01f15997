/** Fills the servers' disks and frees them again, while the storm goes on. */
import type { Stage } from "../queues/stage.ts";

/** Large enough for the writes that may use it, and for the rewrite of a segment. */
export const RESERVE_BYTES: number = 512 * 1024;
/** The free parts of the reserve at which new jobs are rejected, at which dead letters wait too, and at which leases stop. */
const LEVELS = [0.7, 0.7, 0.4, 0.2] as const;
const SPELLS_PER_MINUTE = 6;
const SPELL_MS_MIN = 600;
const SPELL_MS_MAX = 2_500;

export class Disks {
  readonly #stage: Stage;
  #spells = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** Whether every running server knows that its own disk is full. */
  get areFull(): boolean {
    return this.#stage.cluster.machines.every(({ isUp, log }) => !isUp || log?.space.isFull);
  }

  start(): void {
    const stage = this.#stage;
    stage.every(SPELLS_PER_MINUTE, () => this.fill(stage.pick(...LEVELS), stage.chance(0.25)));
  }

  /** Begins a spell. One full voter is enough for the leader to reject new jobs. */
  async fill(freeRatio: number = LEVELS[0], isOnlyOne = false): Promise<void> {
    const stage = this.#stage;
    if (!stage.isStormy) return;
    const { machines } = stage.cluster;
    const spell = ++this.#spells;
    const first = stage.below(machines.length);
    this.#limit(isOnlyOne ? machines.slice(first, first + 1) : machines, freeRatio * RESERVE_BYTES);
    stage.world.after(SPELL_MS_MIN + stage.below(SPELL_MS_MAX - SPELL_MS_MIN), () => {
      if (spell === this.#spells && stage.isStormy) this.#limit(machines, Infinity);
    });
    // The servers measure their free space meanwhile.
    await stage.sleep(20);
  }

  #limit(machines: Stage["cluster"]["machines"], freeBytes: number): void {
    this.#stage.world.note(`${machines.length} disks have ${freeBytes} bytes free`);
    for (const machine of machines) {
      machine.limitDisk(freeBytes);
      if (machine.isUp) machine.run(() => void machine.log?.space.refresh(), true);
    }
  }
}
