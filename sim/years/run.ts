/**
 * The subject `years`: the clients and checkers of `compaction`, with a busy expiring topic beside permanent records.
 * Its servers merge segments all the time, and catch up by pieces. Y1 and Y2 hold for each `ReplicaCluster`.
 *
 * - Y1: a skip stands for committed entries, with their term and offsets. All their records were removed by the
 *   entry that it needs (`sim/replica/full-log.ts`).
 * - Y2: no merge of segments or packs fails its proof.
 * - Y3: after the faults, twice the expired traffic adds at most a fixed amount to the files and bytes of a server,
 *   to the packs, and to a join (`growth.ts`).
 * - Y4: a forgotten range has no live record, and no pack has its content. In the end, no object has erased content. L6 says the same
 *   of the disks.
 * - Y5: a restore within the archive's retention is exact. Any other one is exact or rejected (`restores.ts`).
 * - Y6: the run had merges, pieces and forgotten ranges, and with an archive also merges of packs.
 *
 * L1 to L3 hold for each read, also at a server that is behind. T4 compares each server's state with a replay of all
 * entries.
 */
import { below, chance, DEFAULT_TARGET, type Random } from "../../src/base/index.ts";
import { NO_STORE_FAULTS } from "../archive/bucket.ts";
import { drawMixture, type Mixture } from "../compaction/mixture.ts";
import { resultOf } from "../compaction/run.ts";
import { worldOf } from "../harness/index.ts";
import { DEFAULT_MINUTES, type RunOptions, type RunResult } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { checkGrowth } from "./growth.ts";
import { restore, restoreAny } from "./restores.ts";
import { BUSY, type Storage, YearsSite } from "./site.ts";
import { startTraffic } from "./traffic.ts";

const STORAGES: readonly Storage[] = ["disks", "archive", "archive", "tiering"];
const RESTORES_PER_MINUTE = 30;
const OUTAGE_MS_MAX = 3_000;
const READ_MS = 40_000;

export async function runYears(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const random = world.random("mixture");
  const storage = STORAGES[below(random, STORAGES.length)] as Storage;
  const site = new YearsSite(world, options.replicas, drawYears(random), storage);
  const phases = [
    () => site.begin(),
    () => storm(site, 60_000 * options.minutes),
    () => site.settle(),
    () => checkGrowth(site),
    () => judge(site),
    () => finale(site.play),
    () => judge(site),
    () => (options.minutes >= DEFAULT_MINUTES ? site.removeAndFree() : undefined),
  ];
  const violations = await site.watch(async () => {
    for (const phase of phases) if (site.isSound) await phase();
  });
  return resultOf(site, violations);
}

function drawYears(random: Random): Mixture {
  const drawn = drawMixture(random);
  const { swarm } = drawn;
  return {
    ...drawn,
    swarm: { ...swarm, tiny: true, syncMsMean: Math.min(swarm.syncMsMean, 2) },
    // Most segments must have few live records, or none.
    batches: 100,
    ballast: 10 * below(random, 2),
    transactionals: 0,
    erasures: 30,
    crowdedRanges: 1 + below(random, 3),
    stragglers: chance(random, 0.7) ? 20 : 0,
    keepsDefault: chance(random, 0.5),
  };
}

async function storm(site: YearsSite, ms: number): Promise<void> {
  const { stage, bucket } = site;
  const share = (): number => stage.pick(0, 0, 0.02);
  bucket.faults = {
    ...NO_STORE_FAULTS,
    refused: share(),
    unanswered: share(),
    late: share(),
    cut: share(),
  };
  stage.every(stage.pick(0, 0, 15), () => {
    bucket.downUntilMs = stage.world.nowMs + stage.below(OUTAGE_MS_MAX);
  });
  stage.every(RESTORES_PER_MINUTE, () => void restoreAny(site));
  startTraffic(site);
  await site.storm(ms);
  bucket.faults = NO_STORE_FAULTS;
  bucket.downUntilMs = 0;
}

async function judge(site: YearsSite): Promise<void> {
  const { stage, play, objects } = site;
  await site.readAll();
  for (const server of site.members) {
    for (const target of [BUSY, DEFAULT_TARGET]) {
      await site.repeat(`${server.machine.name} is read`, () =>
        site.readers.readAll(server, target, READ_MS),
      );
    }
  }
  await site.until("Y4", () => objects.withValue(stage.ledger.erasedValues));
  if (site.isSound && objects.head !== undefined) {
    await play.answer(restore(site, objects.head.packsEnd - 1));
  }
  const { merges = 0, pieces = 0 } = stage.cluster.counts;
  const { packMerges = 0 } = stage.counts;
  const hasAll = merges > 0 && pieces > 0 && (packMerges > 0 || site.storage === "disks");
  const counts = `${merges} merges, ${pieces} pieces and ${packMerges} merges of packs`;
  if (site.isSound) play.expect("Y6", hasAll, `the run had ${counts}`);
}
