import { below, chance, type ConsumerOrder, type Random } from "../../src/base/index.ts";
import { LANE_LIMITS, type LaneLimits } from "../../src/groups/consumers/core/index.ts";
import type { CompactionOptions } from "../../src/cluster/replica/index.ts";
import { drawSwarm, type Swarm } from "../world/index.ts";
import { TOPICS, type Ages } from "./ledger.ts";

/** What a seed selects. Rates are per simulated minute. */
export interface Mixture extends Ages {
  readonly swarm: Swarm;
  readonly limits: NonNullable<CompactionOptions["limits"]>;
  /** `segment.bytes`: the dirty bytes that make a round due. */
  readonly dirtyBytes: number;
  /** `max.compaction.lag.ms`, above the minimum. */
  readonly waitMs: number;
  readonly batches: number;
  /** Batches for the topic that is not compacted. */
  readonly ballast: number;
  readonly tombstoneShare: number;
  /** The number of writers with transactions. */
  readonly transactionals: number;
  readonly group: {
    readonly topic: string;
    readonly order: ConsumerOrder;
    readonly workers: number;
  };
  readonly laneLimits: LaneLimits;
  readonly erasures: number;
  readonly removals: number;
  readonly settingChanges: number;
  /** A server rewrites its segments at once. */
  readonly reclaims: number;
  /** The share of the entries `begin` and `switch` that a fault follows. */
  readonly ambushShare: number;
  /** The share of the messages of a catch-up that lose their last entries. */
  readonly cutShare: number;
  /** A follower is down while the others compact. */
  readonly stragglers: number;
  /** The records of `default` are permanent. */
  readonly keepsDefault?: boolean;
  /** The number of erased ranges from which the leader forgets some. */
  readonly crowdedRanges?: number;
}

export function drawMixture(random: Random): Mixture {
  const pick = <T>(...of: readonly [T, ...T[]]): T => of[below(random, of.length)] ?? of[0];
  const swarm = drawSwarm(random);
  const { network } = swarm;
  const smallLanes = { laneOffsetsMax: pick(1, 3), groupLanesMax: 16, rewriteStepBytes: 300 };
  return {
    swarm: {
      ...swarm,
      // A round needs several commits in a row, and few would end in a slower cluster.
      network: {
        ...network,
        delayMsMean: Math.min(network.delayMsMean, 10),
        lossChance: Math.min(network.lossChance, 0.01),
      },
      syncMsMean: Math.min(swarm.syncMsMean, pick(2, 20)),
      readMs: Math.min(swarm.readMs, 0.4),
      damages: 2 * swarm.damages,
      fullDisks: 2 * swarm.fullDisks,
      membershipChanges: pick(0, 0, 15),
      tiny: chance(random, 0.8),
      tickMs: 50,
      topics: true,
      tailCacheBytesMax: pick(1_024, 16_384),
    },
    limits: {
      intervalMs: pick(100, 300),
      recentMs: pick(0, 0, 200),
      keyTableBytesMax: pick(128, 128, 256, 4_096),
      recordsMax: pick(64, 4_096, 4_096),
      stepBytes: pick(300, 4_096),
      spanRecordsMin: pick(2, 1_024),
      batchBytesMax: pick(200, 600, 4_096),
      bytesPerSecond: pick(0, 16_384),
      uncommittedBytesMax: pick(600, 8_192),
      retryMs: 300,
    },
    lagMsMin: pick(0, 0, 600),
    deleteRetentionMs: pick(0, 900),
    dirtyBytes: pick(600, 2_000),
    waitMs: pick(400, 1_000),
    batches: pick(400, 900),
    ballast: pick(40, 40, 500),
    tombstoneShare: pick(0.05, 0.25),
    transactionals: pick(1, 1, 2),
    group: {
      topic: pick(TOPICS.state, TOPICS.mixed),
      order: pick("key", "key", "partition", "none"),
      workers: pick(1, 1, 2),
    },
    laneLimits: pick<LaneLimits>(smallLanes, LANE_LIMITS),
    erasures: pick(20, 60),
    removals: pick(0, 20),
    settingChanges: pick(0, 0, 20),
    reclaims: pick(15, 60),
    ambushShare: pick(0, 0.15, 0.3),
    cutShare: pick(0, 0.6),
    stragglers: pick(0, 0, 15),
  };
}
