import { below, chance, type Random } from "../../src/base/index.ts";
import { LANE_LIMITS, type LaneLimits } from "../../src/groups/consumers/core/index.ts";
import type { World } from "../world/index.ts";
import type { CommittedLog, Partition } from "./log.ts";

/** The lasting faults of the network and of the log. */
export interface Faults {
  readonly delayMsMean: number;
  readonly commitMsMean: number;
  readonly readMsMean: number;
  /** For each message: that it is lost, that it is seconds late, and that a request is repeated. */
  readonly messageChance: number;
  /** That an append fails, although it may be committed, also later. */
  readonly unknownChance: number;
}

export const NO_FAULTS: Faults = {
  delayMsMean: 1,
  commitMsMean: 2,
  readMsMean: 1,
  messageChance: 0,
  unknownChance: 0,
};

/**
 * Some promises hold only without other faults. `poison` has no fault besides poison records, and
 * `elections` none besides crashes of the leader. `sparse` has all faults and few, slow records, so
 * that seconds pass without an entry.
 */
export type Weather = "storm" | "sparse" | "poison" | "elections";

/** What the parts of a run share. */
export class Stage {
  readonly world: World;
  readonly log: CommittedLog;
  readonly random: Random;
  readonly weather: Weather;
  readonly laneLimits: LaneLimits;
  /** The state topic claims a size at which followers replay it before they are elected. */
  readonly hasLargeState: boolean;
  /** If set, the job table is so small that dead jobs lose their rows, and redrives join in parts. */
  readonly rowsMax: number | undefined;
  /** The topic's retention waits for its workers, so the leader copies the held jobs. */
  readonly copiesHeldJobs: boolean;
  readonly counts: Record<string, number> = {};
  faults: Faults = NO_FAULTS;
  /** Until then, the disk is full. */
  fullUntilMs = 0;
  /** Called just before a server reads from its disk. */
  beforeRead: ((partition: Partition, offset: number) => void) | undefined;

  constructor(world: World, log: CommittedLog) {
    this.world = world;
    this.log = log;
    this.random = world.random("consumers");
    this.weather = this.pick("storm", "storm", "storm", "sparse", "poison", "elections");
    const small = { laneOffsetsMax: this.pick(1, 3), groupLanesMax: 16, rewriteStepBytes: 300 };
    this.laneLimits = this.pick(small, small, LANE_LIMITS);
    const ofTable = world.random("job table");
    this.hasLargeState = chance(ofTable, 0.5);
    this.rowsMax = chance(ofTable, 0.3) ? 2 + below(ofTable, 10) : undefined;
    this.copiesHeldJobs = chance(ofTable, 0.5);
    if (!this.isRough) return;
    this.faults = {
      delayMsMean: this.pick(1, 10, 50),
      commitMsMean: this.pick(2, 20, 100),
      readMsMean: this.pick(1, 20, 300),
      messageChance: this.pick(0, 0.003, 0.02),
      unknownChance: this.pick(0, 0.005, 0.03),
    };
  }

  get isRough(): boolean {
    return this.weather === "storm" || this.weather === "sparse";
  }

  pick<T>(...of: readonly [T, ...T[]]): T {
    return of[this.below(of.length)] as T;
  }

  below(end: number): number {
    return below(this.random, end);
  }

  chance(of: number): boolean {
    return chance(this.random, of);
  }

  /** A time with this mean. */
  around(msMean: number): number {
    return (msMean * (1 + this.below(200))) / 100;
  }

  count(name: string, by = 1): void {
    this.counts[name] = (this.counts[name] ?? 0) + by;
  }

  fault(name: string): void {
    this.world.note(name);
    this.count("faults");
  }

  /** Whether a fault with this chance happens now. */
  strikes(name: string, of: number): boolean {
    if (!this.chance(of)) return false;
    this.fault(name);
    return true;
  }

  /** Carries one message. */
  send(arrive: () => void): void {
    const { delayMsMean, messageChance } = this.faults;
    if (this.strikes("lost", messageChance / 2)) return;
    const isLate = this.strikes("late", messageChance);
    this.world.after(this.around(isLate ? 3_000 : delayMsMean), arrive);
  }
}
