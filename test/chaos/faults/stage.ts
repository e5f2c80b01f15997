import { below, chance } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { Histories } from "../load/histories.ts";
import type { Lab, Place } from "../lab.ts";
import type { Waits } from "../waits.ts";
import type { Watch } from "../watch.ts";
import { waitUnless } from "../wait.ts";

/**
 * Faults of one track are sequential; those of different tracks overlap. For example, a leader is
 * killed during a partition, while the disk of another server is restored. A `repair` and a `spell` are alone.
 */
export const TRACKS = [
  "network",
  "process",
  "disk",
  "clients",
  "upgrade",
  "repair",
  "spell",
] as const;
export type Track = (typeof TRACKS)[number];

export function isAlone(track: Track): boolean {
  return track === "repair" || track === "spell";
}

/** A fault, from its beginning to its end. */
export interface Fault {
  readonly kind: string;
  readonly track: Track;
  /** The description in the report. */
  readonly title: string;
  /** What this machine lacks for the fault; undefined if it is possible. */
  readonly missing?: (lab: Lab) => string | undefined;
  /** Causes the fault, waits, and undoes it. Returns false if there was no suitable server. */
  readonly run: (stage: Stage) => Promise<boolean>;
}

/** A fault that happened. */
export interface FaultEvent {
  readonly kind: string;
  readonly track: Track;
  target: string;
  readonly beganMs: number;
  /** Undefined while the fault lasts. */
  endedMs: number | undefined;
}

export interface StageDeps {
  readonly lab: Lab;
  readonly watch: Watch;
  readonly waits: Waits;
  readonly histories: Histories;
  readonly random: Random;
  /** Aborted at the end of the faults, which ends all waiting. */
  readonly signal: AbortSignal;
}

/** The state and the tools of a running fault. */
export class Stage {
  readonly lab: Lab;
  readonly watch: Watch;
  readonly waits: Waits;
  readonly histories: Histories;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** The affected servers, for the report. */
  target = "";

  constructor({ lab, watch, waits, histories, random, signal }: StageDeps) {
    this.lab = lab;
    this.watch = watch;
    this.waits = waits;
    this.histories = histories;
    this.random = random;
    this.signal = signal;
  }

  get isOver(): boolean {
    return this.signal.aborted;
  }

  /** Waits for a random time in this range, or until the end of the faults. */
  async hold(msMin: number, msMax: number): Promise<void> {
    await waitUnless(msMin + below(this.random, msMax - msMin), this.signal);
  }

  /**
   * Waits until the condition is true, the faults end, or the time limit passes. Returns whether it
   * is true.
   */
  async until(isSo: () => boolean, patienceMs: number): Promise<boolean> {
    const end = performance.now() + patienceMs;
    while (!isSo()) {
      if (this.isOver || performance.now() > end) return false;
      await waitUnless(50, this.signal);
    }
    return true;
  }

  /** A server that answers and is not affected by another fault; often the leader. */
  pick(): Place | undefined {
    const free = this.lab.core.filter(
      ({ at, server, holder }) =>
        server !== undefined && holder === undefined && this.watch.status(at) !== undefined,
    );
    const leader = this.watch.leader();
    if (leader !== undefined && free.includes(leader) && chance(this.random, 0.4)) return leader;
    return free[below(this.random, free.length)];
  }

  /** Reserves a server for one fault until the work is done. */
  async holding(
    kind: string,
    work: (place: Place, isLeader: boolean) => Promise<void>,
  ): Promise<boolean> {
    const place = this.pick();
    if (place === undefined) return false;
    const isLeader = place === this.watch.leader();
    place.holder = kind;
    this.target = isLeader ? `${place.name}, the leader` : place.name;
    try {
      await work(place, isLeader);
    } finally {
      place.holder = undefined;
    }
    return true;
  }
}
