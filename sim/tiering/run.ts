/**
 * The subject `tiering`: the clients and checkers of `compaction`, on replicas that evict most of their log
 * into a store with faults. Its rules:
 *
 * - E1: every live entry is on a server's disk, or in an intact, listed and verified pack of its own archive.
 *   A server with cold segments begins no new archive. A new server may lack what the archive lacked at its
 *   join, but only until it votes. A lost pack is uploaded again if one follower has its entries.
 * - E2: a read equals the ledger, or is `UNAVAILABLE`. L1 to L6 report that. No voter counts entries as
 *   lost. In the end, no object has erased content.
 * - E3: an eviction changes no offset, log start or state of a group, also if a crash interrupts it. I6, T3, T4 and
 *   W1 to W5 report that. A server whose disk was not damaged finds no damage.
 * - E4: while the store is down, servers start, elect a leader, append, and read new records and groups.
 * - E5: after the faults, the segments on each disk are within `local-bytes`. With 0, none stays cold.
 */
import {
  below,
  CONSUMERS_TOPIC,
  DEFAULT_TARGET,
  type TopicPartition,
  withFetches,
} from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { keyNumber } from "../../src/storage/archive/packs/row.ts";
import { Bucket, type HeldRequests, NO_STORE_FAULTS } from "../archive/bucket.ts";
import { earlyPackLimits } from "../archive/stage.ts";
import { drawMixture } from "../compaction/mixture.ts";
import { CompactionRun, resultOf } from "../compaction/run.ts";
import type { Server } from "../compaction/server.ts";
import { Stage, worldsError } from "../compaction/stage.ts";
import { FORMER, MIXED, STATE } from "../compaction/writers.ts";
import type { DiskCall } from "../disk/faults.ts";
import { worldOf } from "../harness/index.ts";
import { DEFAULT_MINUTES, type RunOptions, type RunResult } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { Objects, valueIn } from "./objects.ts";
import { CLUSTER_ID, Tier } from "./tier.ts";

const LOOK_MS = 200;
/** It allows for the longest backoff of the archive's writer. */
const SETTLE_MS = 60_000;
/** A server that fetches its segments back crashes after about every second one, for at most this time. */
const FETCH_CRASHES_MS = 60_000;
const OUTAGE_MS_MAX = 3_000;
/** Such a record is most of its pack, which is then worth a rewrite. */
const LARGE_BYTES = 1_800;
/** More than the archive's retention and a round of its maintenance. */
const REWRITE_MS = 2_400;
/** More than the leader waits until it replaces a server. */
const SLOW_COPY_MS = 15_000;
const GROUPS: TopicPartition = { topic: CONSUMERS_TOPIC, partition: 0 };

export async function runTiering(options: RunOptions): Promise<RunResult> {
  const run = new TieringRun(options);
  return resultOf(run.base, await run.base.watch(() => run.play(60_000 * options.minutes)));
}

class TieringRun {
  readonly base: CompactionRun;
  readonly #stage: Stage;
  readonly #objects: Objects;
  readonly #bucket: Bucket;
  readonly #tiers: Tier[] = [];
  #beginsTiering = false;
  /** The share of the steps of evictions and fetches that a crash follows. */
  #crashShare = 0;
  #erasedBeforeFetch: readonly string[] = [];

  constructor(options: RunOptions) {
    const world = worldOf(options);
    const random = world.random("tiering");
    const drawn = drawMixture(world.random("mixture"));
    const { syncMsMean } = drawn.swarm;
    const swarm = {
      ...drawn.swarm,
      tiny: true,
      tailCacheBytesMax: 1_024,
      syncMsMean: Math.min(syncMsMean, 2),
    };
    this.#objects = new Objects(random);
    this.#bucket = new Bucket(world, "bucket", NO_STORE_FAULTS, this.#objects.store);
    const shared = {
      bucket: this.#bucket,
      localBytes: 4_096 << below(random, 2),
      retentionMs: below(random, 4) === 0 ? 0 : 500,
      limits: earlyPackLimits(world),
      beginsTiering: () => this.#beginsTiering,
      onDiskCall: (tier: Tier, call: DiskCall) => this.#onDiskCall(tier, call),
      count: (name: string) => this.#stage.count(name),
    };
    const mixture = { ...drawn, swarm, batches: 400, ballast: 40 * below(random, 3) };
    this.#stage = new Stage(world, options.replicas, mixture, (machine) => {
      const tier = new Tier(machine, shared);
      this.#tiers.push(tier);
      return tier;
    });
    // Packs give way to the event loop between their steps, so it runs after every event.
    this.base = new CompactionRun(this.#stage, true);
  }

  async play(stormMs: number): Promise<void> {
    const { base } = this;
    const { world } = this.#stage;
    const stopAudits = world.every(world.random("audits"), 60_000 / LOOK_MS, () => this.#audit());
    const phases = [
      () => this.#storm(stormMs),
      () => this.#evictAll(),
      () => base.settle(),
      () => this.#until("E2", () => this.#objects.withValue(this.#stage.ledger.erasedValues)),
      // One of them for each seed, to keep it short.
      this.#stage.pick(
        () => this.#withoutStore(),
        () => this.#fetchBack(),
        () => this.#rewriteBehindFollower(),
      ),
      () => {
        stopAudits();
        return this.#loseEvictedPack();
      },
      () => finale(base.play),
      () => base.readAll().then(() => this.#audit()),
      () => (stormMs >= 60_000 * DEFAULT_MINUTES ? base.removeAndFree() : undefined),
      () => this.#withoutArchive(),
    ];
    for (const phase of phases) if (base.play.violations.length === 0) await phase();
  }

  async #storm(ms: number): Promise<void> {
    const stage = this.#stage;
    const bucket = this.#bucket;
    const { world } = stage;
    const share = (): number => stage.pick(0, 0, 0.02);
    const shares = { refused: share(), unanswered: share(), late: share(), cut: share() };
    bucket.faults = { ...NO_STORE_FAULTS, ...shares, delayMsMean: stage.pick(1, 5) };
    this.#objects.spoiltShare = stage.pick(0, 0, 0.1);
    this.#crashShare = stage.pick(0, 0.02);
    stage.every(stage.pick(0, 0, 15), () => {
      bucket.downUntilMs = world.nowMs + stage.below(OUTAGE_MS_MAX);
    });
    // Compaction soon drops the aborted records of the other topics.
    stage.every(40, () => void this.#abortSome());
    stage.every(100, () => void this.base.readers.readOnce(stage.anyServer, FORMER));
    stage.every(20, () => void this.base.operator.erase(FORMER));
    const oddity = stage.pick("none", "none", "gap", "foreign");
    const stranger = this.#tiers[0] as Tier;
    if (oddity === "foreign") stranger.clusterId = "another cluster";
    const repairs = oddity === "gap" ? await this.#makeGap() : [];
    this.#beginsTiering = true;
    if (oddity === "gap" && stage.chance(0.5)) await this.#replaceAcrossGap();
    await this.base.storm(ms);
    for (const held of repairs) held.release();
    stranger.clusterId = CLUSTER_ID;
    bucket.faults = NO_STORE_FAULTS;
    bucket.downUntilMs = this.#objects.spoiltShare = this.#crashShare = 0;
  }

  /** Returns the uploads that would fill it. */
  async #makeGap(): Promise<HeldRequests[]> {
    const { play, writers } = this.base;
    for (let i = 0; i < 5; i++) await play.answer(writers.addBallast());
    await play.run(SETTLE_MS, () => (this.#objects.head?.rows.length ?? 0) > 2);
    const prefix = `packs/${keyNumber(this.#objects.makeGap()?.before.index ?? 0)}`;
    return this.#tiers.map(({ machine }) => this.#bucket.hold(machine.process, "put", prefix));
  }

  /** The new server catches up long before the entries of the gap reach it. */
  async #replaceAcrossGap(): Promise<void> {
    const { cluster, world } = this.#stage;
    if (this.#members.length < 3) return;
    await this.base.play.run(SETTLE_MS, () => this.#objects.head?.isOnlyCopy === true);
    cluster.replace(this.#follower.machine);
    const untilMs = world.nowMs + SLOW_COPY_MS;
    cluster.isLost = (_, message) =>
      message.kind === "fetchedEntries" && message.entries.length > 0 && world.nowMs < untilMs;
    await this.#until("E1", () => (cluster.hasConverged() ? undefined : cluster.describe()));
    cluster.isLost = undefined;
  }

  async #abortSome(): Promise<void> {
    const { writers } = this.base;
    const transaction = await writers.init("aborter", LOOK_MS);
    if (transaction) await writers.append(FORMER, [writers.value(0)], transaction);
  }

  #onDiskCall({ machine }: Tier, { kind, path }: DiskCall): void {
    const stage = this.#stage;
    if (kind === "rename" && path.includes(".fetch")) {
      const found = valueIn(machine.disk.medium.bytes(path), this.#erasedBeforeFetch);
      if (found !== undefined) stage.report("E2", `${machine.name} fetches the erased ${found}`);
    }
    const isStep = /cold\.list|\.fetch/.test(path) || (kind === "unlink" && path.endsWith(".log"));
    if (!isStep || machine.replica === undefined || !stage.chance(this.#crashShare)) return;
    stage.world.after(stage.below(3), () => {
      if (!machine.isUp) return;
      stage.count("crashesInSteps");
      stage.cluster.crash(machine, stage.pick("kill", "power"));
      stage.cluster.restartLater(machine, 100);
    });
  }

  #audit(): void {
    const stage = this.#stage;
    for (const tier of this.#tiers) {
      const { name, replica, log, wasDamaged } = tier.machine;
      if (replica === undefined || log === undefined) continue;
      if (!wasDamaged && log.repairs.damage.length > 0) stage.report("E3", `${name} finds damage`);
      if (tier.isVoter && log.tiering.status.lostSegments > 0) {
        stage.report("E2", `${name} counts entries as lost`);
      }
      const unsafe = tier.unsafeEviction(this.#objects);
      if (unsafe !== undefined) stage.report("E1", unsafe);
    }
  }

  get #members(): Tier[] {
    const members = this.#stage.cluster.members();
    return this.#tiers.filter(({ machine }) => members.includes(machine));
  }

  async #evictAll(): Promise<void> {
    const { cluster, counts } = this.#stage;
    await this.#until("E5", () => {
      if (!cluster.hasConverged()) return cluster.describe();
      const large = this.#members.find(({ closedBytes, localBytes }) => closedBytes > localBytes);
      return large && `${large.machine.name} keeps ${large.closedBytes} bytes`;
    });
    counts["coldSegments"] = this.#members.flatMap(({ coldRanges }) => coldRanges).length;
  }

  /** All servers start again, so that they have nothing in memory. */
  async #withoutStore(): Promise<void> {
    const stage = this.#stage;
    const { writers, readers, play } = this.base;
    await this.#replaceFollower();
    this.#bucket.downUntilMs = Infinity;
    for (const tier of this.#members) this.#restart(tier);
    const readsLocally = (target: TopicPartition, first: "lowest" | "newest") =>
      stage.atLeader(async ({ replica }) => {
        const records = recordsAt(replica, target);
        if (records === undefined) return true;
        const from = first === "lowest" ? records.lowestOffset : records.highWatermark - 1;
        for (let at = from; at < records.highWatermark; at += 4) {
          await records.readBatches(at, { maxBytes: 1, limitOffset: records.highWatermark });
        }
        return true;
      });
    await this.#until(
      "E4",
      async () => {
        if (!(await play.answer(writers.append(FORMER, [writers.value(0)])))) {
          return "no append commits";
        }
        if (!(await play.answer(readsLocally(FORMER, "newest")))) return "a new record is not read";
        return (await play.answer(readsLocally(GROUPS, "lowest")))
          ? undefined
          : "the groups are not read";
      },
      SETTLE_MS / 6,
    );
    await play.answer(readers.readAll(stage.leader ?? stage.anyServer, FORMER, SETTLE_MS / 6));
    this.#audit();
    this.#bucket.downUntilMs = 0;
  }

  async #replaceFollower(): Promise<void> {
    const tier = this.#follower;
    if (this.#members.length > 2) this.#stage.cluster.replace(tier.machine);
    await this.#evictAll();
    await this.#readAt(tier, [STATE, MIXED, FORMER]);
    // It fetches the state of the groups in the background.
    await this.base.play.run(5 * LOOK_MS);
  }

  /** A follower turns tiering off, while the packs still have a record that is erased. */
  async #fetchBack(): Promise<void> {
    const { writers, operator, play } = this.base;
    await this.#addBallast();
    const uploads = this.#tiers.map(({ machine }) =>
      this.#bucket.hold(machine.process, "put", "packs/"),
    );
    await play.answer(operator.erase(FORMER));
    // The fence of a later entry tells the next start that the erasure is committed.
    for (let i = 0; i < 2; i++) await play.answer(writers.append(FORMER, [writers.value(0)]));
    await play.until("all members agree", () => this.#stage.cluster.hasConverged());
    const tier = this.#follower;
    this.#erasedBeforeFetch = this.#stage.ledger.erasedValues;
    tier.localBytes = 0;
    this.#restart(tier);
    this.#crashShare = this.#stage.pick(0, 0.02);
    await this.#untilFetched(tier);
    for (const held of uploads) held.release();
    await this.#readAt(tier, [STATE, MIXED, FORMER]);
  }

  /** Packs lose records before a follower hears of their removal. It turns tiering off meanwhile. */
  async #rewriteBehindFollower(): Promise<void> {
    const { stage, writers, play } = this.base;
    const { cluster } = stage;
    const value = Buffer.alloc(LARGE_BYTES);
    const append = () => stage.atLeader(({ replica }) => replica.appends.append({ value }));
    for (let i = 0; i < 3; i++) await play.answer(append());
    await this.#addBallast();
    const tier = this.#follower;
    const { replicaId, name, number } = tier.machine;
    cluster.isLost = ({ to }) => to === replicaId;
    await play.answer(
      stage.atLeader(({ replica }) =>
        replica.retention.removeBefore(DEFAULT_TARGET, replica.partitions.default.highWatermark),
      ),
    );
    for (let i = 0; i < 3; i++) await play.answer(writers.addBallast());
    await play.run(REWRITE_MS);
    tier.localBytes = 0;
    this.#restart(tier);
    await play.run(5 * LOOK_MS);
    const read = stage.ask(stage.servers[number - 1], async ({ replica }) => {
      for (
        let at = replica.partitions.default.lowestOffset;
        at < replica.partitions.default.highWatermark;
        at++
      ) {
        await withFetches(() => replica.reader().read(at, 1)).catch((error: unknown) => {
          const { code } = worldsError(error);
          play.expect("E2", code === "UNAVAILABLE", `${name} fails at ${at} with ${code}`);
        });
      }
    });
    await play.answer(read);
    cluster.isLost = undefined;
    await this.#untilFetched(tier);
  }

  /** Only one follower still has the entries of the pack. It may be down when the readers need them. */
  async #loseEvictedPack(): Promise<void> {
    const { stage, play, writers } = this.base;
    const keeper = this.#members.find(({ localBytes }) => localBytes === 0) ?? this.#follower;
    const others = this.#members.filter((tier) => tier !== keeper);
    if (others.length < 2) return;
    keeper.localBytes = Number.MAX_SAFE_INTEGER;
    this.#restart(keeper);
    for (let i = 0; i < 8; i++) {
      await play.answer(writers.append(FORMER, [writers.value(0)]));
      await play.answer(writers.addBallast());
    }
    await this.#evictAll();
    const lost = this.#objects.lose(({ before, after }) => {
      const lacksSome = ({ coldRanges }: Tier): boolean =>
        coldRanges.some(([from, end]) => from < after.index && before.index < end);
      return !lacksSome(keeper) && others.every(lacksSome);
    });
    if (lost === undefined) return;
    stage.count("evictedPacksLost");
    if (stage.chance(0.5)) {
      stage.cluster.crash(keeper.machine, "kill");
      stage.cluster.restartLater(keeper.machine, OUTAGE_MS_MAX);
    }
    for (const tier of others) await this.#readAt(tier, [FORMER]);
    await this.#until("E1", () =>
      this.#objects.doubt(CLUSTER_ID, lost.before.index, lost.after.index),
    );
    this.#audit();
  }

  get #follower(): Tier {
    const leader = this.#stage.cluster.leader();
    return this.#members.find(({ machine }) => machine !== leader) ?? (this.#tiers[0] as Tier);
  }

  /** Makes the earlier records cold. */
  async #addBallast(): Promise<void> {
    for (let i = 0; i < 6; i++) await this.base.play.answer(this.base.writers.addBallast());
    await this.#evictAll();
  }

  /** E5 holds after the faults. Crashes between the downloads are faults, so they end before its limit begins. */
  async #untilFetched(tier: Tier): Promise<void> {
    const { machine } = tier;
    const { play, stage } = this.base;
    const isDone = (): boolean => machine.replica !== undefined && tier.coldRanges.length === 0;
    const endMs = stage.world.nowMs + FETCH_CRASHES_MS;
    while (this.#crashShare > 0 && stage.world.nowMs < endMs && !isDone()) {
      await play.run(LOOK_MS);
      if (play.violations.length > 0) return;
    }
    this.#crashShare = 0;
    await this.#until("E5", () => (isDone() ? undefined : `${machine.name} keeps cold segments`));
  }

  async #readAt({ machine }: Tier, targets: readonly TopicPartition[]): Promise<void> {
    const { base } = this;
    const server = this.#stage.servers[machine.number - 1] as Server;
    for (const target of targets) {
      await base.repeat(`${machine.name} is read`, () =>
        base.readers.readAll(server, target, SETTLE_MS),
      );
    }
  }

  /** As if the volume of the archive were not mounted. */
  async #withoutArchive(): Promise<void> {
    const { cluster } = this.#stage;
    const leader = this.#tiers.find(({ machine }) => machine === cluster.leader());
    if (leader === undefined) return;
    this.#objects.clear();
    leader.writer?.setLeading(false);
    leader.writer?.setLeading(true);
    await this.base.play.run(LOOK_MS);
    const isBegun = leader.coldRanges.length > 0 && this.#objects.has("head");
    this.base.play.expect("E1", !isBegun, `${leader.machine.name} begins a new archive`);
  }

  #restart({ machine }: Tier): void {
    const { cluster } = this.#stage;
    cluster.crash(machine, "kill");
    cluster.restart(machine);
  }

  /** Runs until `missing` returns nothing. Its last text is the message of the violation. */
  async #until(
    rule: string,
    missing: () => Promise<string | undefined> | string | undefined,
    msMax = SETTLE_MS,
  ): Promise<void> {
    const { play, stage } = this.base;
    const endMs = stage.world.nowMs + msMax;
    while (play.violations.length === 0) {
      const what = await missing();
      if (what === undefined) return;
      const problems = this.#tiers.flatMap(({ writer }) => writer?.status.problem ?? []);
      play.expect(rule, stage.world.nowMs < endMs, [what, ...problems].join("; "));
      await play.run(LOOK_MS);
    }
  }
}
