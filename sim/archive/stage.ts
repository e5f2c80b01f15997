import type { WriterLimits } from "../../src/storage/archive/index.ts";
import { below, chance } from "../../src/base/index.ts";
import type { Report, Violation } from "../checkers/index.ts";
import { drawSwarm, type Swarm, type World } from "../world/index.ts";
import { Auditor } from "./auditor.ts";
import { Bucket, type StoreFaults } from "./bucket.ts";
import { History } from "./history.ts";

/** What a seed selects. Rates are per simulated minute. */
export interface Mixture {
  readonly swarm: Swarm;
  readonly storeFaults: StoreFaults;
  readonly outages: number;
  readonly backups: number;
  /** Objects that the store of the running archive loses or damages. */
  readonly harms: number;
  /** 0: the leader only compares listings, and the store flips no bits. */
  readonly scrubBytesPerSecond: number;
  /** Otherwise, as on disks without room, a server keeps nothing for the archive. */
  readonly holds: boolean;
  /**
   * A single server beside the cluster. A `successor` has `archive-restore`: it starts with an empty disk and
   * takes the archive over. Two `successors` also take it from each other. A `copy` has the cluster's id and an
   * earlier state of its log.
   */
  readonly rival: "none" | "successor" | "successors" | "copy";
  readonly intervalMs: number;
  readonly retentionMs: number;
  readonly limits: Partial<WriterLimits>;
}

/** A fifth of the seeds treat their small load as heavy, so that packs replace the tail. */
export function earlyPackLimits({ seed }: World): Partial<WriterLimits> {
  return seed % 10 < 8
    ? {}
    : { earlyPackBytesMin: seed % 2 === 0 ? 1 : 1_000, earlyPackSidesMin: 0 };
}

function drawMixture(world: World): Mixture {
  const random = world.random("mixture");
  const pick = <T>(of: readonly [T, ...T[]]): T => of[below(random, of.length)] ?? of[0];
  const share = (): number => pick([0, 0, 0.02, 0.1]);
  const rival = pick(["none", "none", "none", "successor", "successors", "copy"] as const);
  const swarm = drawSwarm(random);
  return {
    swarm: {
      ...swarm,
      // Faults that mostly keep the cluster from committing would leave the archive nothing to do.
      network: { ...swarm.network, lossChance: Math.min(swarm.network.lossChance, 0.01) },
      syncMsMean: Math.min(swarm.syncMsMean, 20),
      transfers: pick([0, 10, 30]),
      // A log that has deleted the archive's last entry cannot be compared with it.
      fullDisks: rival === "none" ? swarm.fullDisks : 0,
      load: pick([3, 6]),
      tiny: true,
      tickMs: 50,
      topics: false,
    },
    storeFaults: {
      delayMsMean: pick([2, 10, 40]),
      refused: share(),
      unanswered: share(),
      late: share(),
      slow: share() / 2,
      cut: share(),
      isUnordered: chance(random, 0.5),
    },
    outages: pick([0, 3, 8]),
    backups: pick([0, 0, 10]),
    // A server without a log cannot start from a damaged archive, so nothing could repair it after a take-over.
    harms: rival === "none" ? pick([0, 4, 12]) : 0,
    scrubBytesPerSecond: pick([0, 1e6]),
    holds: rival !== "none" || chance(random, 0.5),
    rival,
    intervalMs: pick([200, 1_000]),
    retentionMs: pick([0, 0, 3_000, 10_000]),
    limits: {
      tailObjectsMax: pick([4, 20]),
      tailEpochsMax: pick([3, 64]),
      packIntervalMs: pick([300, 1_000]),
      maintenanceIntervalMs: pick([1_000, 3_000]),
      pendingErasuresMax: pick([2, 1_000]),
      rewriteBytesPerSecond: pick([20_000, 1e6]),
      examinedPacksMax: pick([2, 600]),
      sweepIntervalMs: 4_000,
      checkIntervalMs: 5_000,
      scrubRoundMs: 20_000,
      headPollMs: 1_000,
      pageRowsMax: pick([3, 4_096]),
      ...earlyPackLimits(world),
    },
  };
}

/** What the parts of a run share. */
export class Stage {
  readonly world: World;
  readonly mixture: Mixture;
  readonly history: History = new History();
  readonly archive: Auditor;
  readonly backups: Auditor;
  /** The list of the cluster, once that exists. */
  violations: Violation[] = [];
  readonly counts: Record<string, number> = {};

  constructor(world: World, mixture: Mixture = drawMixture(world)) {
    this.world = world;
    this.mixture = mixture;
    const auditor = (name: string): Auditor =>
      new Auditor(
        new Bucket(world, name, this.mixture.storeFaults),
        this.history,
        (rule, message) => this.report(rule, `${name}: ${message}`),
      );
    this.archive = auditor("archive");
    this.backups = auditor("backups");
  }

  readonly report: Report = (rule, message) => void this.violations.push({ rule, message });

  /** Whether no server can delete a record before it is in a pack. */
  get isLossless(): boolean {
    return this.mixture.holds && this.mixture.swarm.fullDisks === 0;
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }
}
