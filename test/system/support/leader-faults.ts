import { setTimeout as sleep } from "node:timers/promises";
import { below, chance, type Random } from "../../../src/base/index.ts";
import type { ClusterProcesses } from "./cluster.ts";
import type { Front } from "./front.ts";

/**
 * Faults of the leader: its process is killed and restarted, it is paused, or it is partitioned
 * while it is running.
 */
export const FAULTS = ["kill", "pause", "cut"] as const;
export type Fault = (typeof FAULTS)[number];

/** After a pause or partition of this length, the process is no longer the leader. */
const STANDSTILL_MS = 1_500;

/** Causes faults of leaders, one at a time. */
export class LeaderFaults {
  readonly counts: Record<Fault, number> = { kill: 0, pause: 0, cut: 0 };
  readonly #cluster: ClusterProcesses;
  readonly #fronts: readonly Front[];
  readonly #random: Random;

  constructor(cluster: ClusterProcesses, fronts: readonly Front[], random: Random) {
    this.#cluster = cluster;
    this.#fronts = fronts;
    this.#random = random;
  }

  /** Causes a fault of the current leader, waits for `progress` of the others, and undoes it. */
  async strike(fault: Fault, progress: () => Promise<unknown>): Promise<void> {
    const at = await this.#cluster.leader();
    const front = this.#fronts[at];
    if (front === undefined) throw new Error(`there is no front of server ${at}`);
    await sleep(below(this.#random, 100));
    this.counts[fault] += 1;
    switch (fault) {
      case "kill":
        await this.#cluster.end(at, "SIGKILL");
        await progress();
        await this.#cluster.run(at);
        return;
      case "pause":
        this.#cluster.server(at).signal("SIGSTOP");
        await sleep(STANDSTILL_MS);
        await progress();
        this.#cluster.server(at).signal("SIGCONT");
        return;
      case "cut":
        front.cut();
        await sleep(STANDSTILL_MS);
        await progress();
        front.mend(chance(this.#random, 0.5) ? "late" : "lost");
    }
  }
}

/** The given number of each fault, in random order. */
export function plan(random: Random, counts: Readonly<Record<Fault, number>>): Fault[] {
  const faults = FAULTS.flatMap((fault) => Array.from({ length: counts[fault] }, () => fault));
  for (let i = faults.length - 1; i > 0; i--) {
    const j = below(random, i + 1);
    const a = faults[i];
    const b = faults[j];
    if (a === undefined || b === undefined) continue;
    faults[i] = b;
    faults[j] = a;
  }
  return faults;
}
