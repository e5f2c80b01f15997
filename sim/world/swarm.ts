import { below, chance, type Random } from "../../src/base/index.ts";
import type { NetworkOptions } from "./network.ts";

/** The faults of a run and their strength. Rates are per simulated minute. */
export interface Swarm {
  readonly network: NetworkOptions;
  /** The mean duration of an fsync. */
  readonly syncMsMean: number;
  readonly crashes: number;
  readonly powerCuts: number;
  readonly pauses: number;
  readonly partitions: number;
  readonly clogs: number;
  readonly resets: number;
  readonly transfers: number;
  readonly membershipChanges: number;
  readonly damages: number;
  readonly diskErrors: number;
  /** Client operations per simulated second. */
  readonly load: number;
  /** Small segments, small messages and early compaction, which make rare paths likely. */
  readonly tiny: boolean;
  /** The length of a tick. Heartbeats and elections take the same time whatever it is. */
  readonly tickMs: number;
  /** Disks that are temporarily full. */
  readonly fullDisks: number;
  /** How often the kernel writes dirty pages back by itself. */
  readonly writeBacks: number;
  /** Changes of the retention, and deletions of old records. */
  readonly deletions: number;
  /**
   * The rate limit of a catch-up. Logs are small: with a low limit, a replica that lost its disk is
   * behind for seconds. 0: no limit.
   */
  readonly catchUpBytesPerSecond: number;
  /** The mean duration of disk calls other than writes and fsyncs; other events run meanwhile. */
  readonly readMs: number;
  /** Otherwise only fsyncs vary, and each call takes effect at its completion, which scripts rely on. */
  readonly variesDiskDelays: boolean;
  /** Clients also create, delete and use topics. */
  readonly topics: boolean;
  /** The newest records that a log keeps in memory, in runs with topics. Default: a few. */
  readonly tailCacheBytesMax?: number;
  /** The size at which a segment is closed. Default: a few KiB, or less with `tiny`. */
  readonly segmentBytesMax?: number;
  /** The replicas sort their segments by partition. Default: `World.sorts`. */
  readonly sorts?: boolean | undefined;
}

/**
 * Selects the mixture of a run: with all faults at once, errors that need only two of them would be
 * hidden.
 */
export function drawSwarm(random: Random): Swarm {
  const rate = (p: number, max: number): number => (chance(random, p) ? 1 + below(random, max) : 0);
  const pick = <T>(of: readonly [T, ...T[]]): T => of[below(random, of.length)] ?? of[0];
  return {
    network: {
      delayMsMin: pick([0.1, 0.5, 2]),
      delayMsMean: pick([0.5, 2, 10, 40]),
      lossChance: pick([0, 0, 0.01, 0.05, 0.2]),
      duplicateChance: pick([0, 0.01, 0.1]),
      ordered: chance(random, 0.5),
    },
    syncMsMean: pick([0.5, 1.5, 20, 100, 400]),
    crashes: rate(0.7, 12),
    powerCuts: rate(0.5, 5),
    pauses: rate(0.4, 6),
    partitions: rate(0.7, 10),
    clogs: rate(0.4, 10),
    resets: rate(0.4, 20),
    transfers: rate(0.3, 6),
    membershipChanges: rate(0.4, 6),
    damages: rate(0.3, 4),
    diskErrors: rate(0.3, 3),
    load: pick([2, 5, 10, 20]),
    tiny: chance(random, 0.4),
    tickMs: pick([10, 25, 50, 50]),
    fullDisks: rate(0.3, 4),
    writeBacks: rate(0.5, 60),
    deletions: rate(0.5, 20),
    catchUpBytesPerSecond: pick([0, 64 * 1_024]),
    readMs: pick([0, 0, 0.1, 3]),
    variesDiskDelays: true,
    topics: chance(random, 0.4),
  };
}

/** No faults except those of a script, on a fast network and fast disks. */
export const QUIET: Swarm = {
  network: {
    delayMsMin: 0.5,
    delayMsMean: 0.5,
    lossChance: 0,
    duplicateChance: 0,
    ordered: true,
  },
  syncMsMean: 1,
  readMs: 0,
  variesDiskDelays: false,
  crashes: 0,
  powerCuts: 0,
  pauses: 0,
  partitions: 0,
  clogs: 0,
  resets: 0,
  transfers: 0,
  membershipChanges: 0,
  damages: 0,
  diskErrors: 0,
  load: 1,
  tiny: true,
  tickMs: 10,
  fullDisks: 0,
  writeBacks: 0,
  deletions: 0,
  catchUpBytesPerSecond: 0,
  topics: true,
  sorts: false,
};
