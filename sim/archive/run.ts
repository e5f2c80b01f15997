/**
 * The subject `archive`: replicas with their logs and the archive's writers, a store that refuses,
 * delays and loses requests and harms objects, backups, restores, and servers that compete for the archive.
 * `auditor.ts` lists the rules.
 */
import { isIncomplete } from "../../src/storage/archive/index.ts";
import { below, DEFAULT_TARGET, ProglogError, type Random } from "../../src/base/index.ts";
import { collectRejections, Nemesis, Play, worldOf } from "../harness/index.ts";
import { DEFAULT_MINUTES, type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { removeAndFree } from "../replica/freed-space.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { ReplicaCluster } from "../replica/cluster.ts";
import type { ReplicaMachine } from "../replica/machine.ts";
import { Archiver, CLUSTER_ID, isExpected } from "./archiver.ts";
import { NO_STORE_FAULTS } from "./bucket.ts";
import { HARM_KINDS } from "./harm.ts";
import { ask, Load, reclaim } from "./load.ts";
import { Operator } from "./operator.ts";
import { Repairs } from "./repairs.ts";
import { Rival } from "./rival.ts";
import { Stage } from "./stage.ts";

const RESTORES_PER_MINUTE = 12;
const HARMED_COPIES_PER_MINUTE = 6;
const RIVAL_KILLS_PER_MINUTE = 6;
const OUTAGE_MS_MAX = 8_000;
/** After the faults. It allows for the longest backoff, twice. */
const SETTLE_MS = 90_000;
/** More than the scrub takes for an object. */
const SCRUB_MS = 500;
const LOOK_MS = 500;
const LINES_SHOWN = 80;

export async function runArchive(options: RunOptions): Promise<RunResult> {
  const run = new ArchiveRun(new Stage(worldOf(options)), options.replicas);
  const { stage, cluster, play, load } = run;
  const { world, violations } = stage;
  const restore = collectRejections((error) => violations.push(violationOf(error)));
  try {
    // A short storm needs its few segments for the other traffic.
    if (options.minutes >= DEFAULT_MINUTES) load.startBursts();
    await run.storm(60_000 * options.minutes);
    await run.settle();
    await finale(play);
    if (violations.length === 0) await run.settle(false);
    if (options.minutes >= DEFAULT_MINUTES) {
      await removeAndFree(play, { heldIndex: () => run.heldIndex });
    }
  } catch (error) {
    violations.push(violationOf(error));
  } finally {
    restore();
  }
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: play.events,
    appends: load.appends,
    acknowledged: load.acknowledged,
    topicRecords: load.topicRecords,
    leaders: cluster.watch.elections.leaders.size,
    counts: { ...stage.counts, ...cluster.counts },
  };
}

export class ArchiveRun {
  readonly stage: Stage;
  readonly cluster: ReplicaCluster;
  readonly play: Play<ReplicaCluster>;
  readonly load: Load;
  readonly archivers: Archiver[] = [];
  readonly rivals: readonly [Rival, Rival];
  readonly repairs: Repairs;
  readonly operator: Operator;
  readonly #random: Random;

  constructor(stage: Stage, replicas: number) {
    const { world } = (this.stage = stage);
    const { swarm } = stage.mixture;
    this.#random = world.random("run");
    this.cluster = new ReplicaCluster(world, replicas, swarm, (machine) => {
      const archiver = new Archiver(stage, machine);
      this.archivers.push(archiver);
      return archiver;
    });
    stage.violations = this.cluster.violations;
    this.cluster.logStart.ordered(Infinity);
    // Packs give way to the event loop between their steps, so it runs after every event.
    this.play = new Play(this.cluster, true);
    this.rivals = [new Rival(stage, 100), new Rival(stage, 101)];
    this.repairs = new Repairs(stage);
    this.operator = new Operator(stage);
    this.load = new Load(world, swarm.load, () => {
      const serving = this.rivals.filter(({ isServing }) => isServing);
      return [
        this.cluster.leader() ?? [],
        serving[below(this.#random, serving.length)]?.machine ?? [],
      ].flat();
    });
  }

  /** A rival may have taken the archive. This cluster then keeps its segments while it has space. */
  get heldIndex(): number {
    const { mixture, archive } = this.stage;
    if (!mixture.holds) return Infinity;
    return mixture.rival === "none" ? archive.packsEnd : 0;
  }

  async storm(ms: number): Promise<void> {
    const { stage, cluster } = this;
    const { world, mixture, archive } = stage;
    const random = this.#random;
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    const anyArchiver = (): Archiver =>
      this.archivers[below(random, this.archivers.length)] as Archiver;
    const rivals = this.rivals.slice(
      0,
      { none: 0, copy: 1, successor: 1, successors: 2 }[mixture.rival],
    );
    const stops = [
      world.every(random, RESTORES_PER_MINUTE, () => void this.operator.restoreAny(archive)),
      world.every(
        random,
        HARMED_COPIES_PER_MINUTE,
        () => void this.operator.restoreHarmed(archive),
      ),
      world.every(random, mixture.harms, () => void this.repairs.harmAny(false)),
      world.every(random, mixture.backups, () => this.#backUp(anyArchiver())),
      world.every(random, mixture.outages, () => {
        archive.bucket.downUntilMs = world.nowMs + below(random, OUTAGE_MS_MAX);
        world.note("store down", archive.bucket.downUntilMs);
      }),
      ...rivals.map((rival) => world.every(random, RIVAL_KILLS_PER_MINUTE, () => rival.restart())),
      world.every(random, 20, () =>
        ask(anyArchiver().machine, (_, log, machine) => reclaim(log, machine)),
      ),
    ];
    for (const { machine } of rivals) world.after(below(random, ms), () => machine.start());
    await this.play.run(ms);
    for (const stop of stops) stop();
    this.load.stop();
    cluster.endFaults();
    nemesis.stop();
  }

  #backUp(archiver: Archiver): void {
    const { stage } = this;
    const operator = this.operator;
    const check = async (index: number | undefined): Promise<void> => {
      if (index === undefined) return;
      stage.count("backups");
      const refusal = await operator.restore(stage.backups, { kind: "index", index });
      // Only the retention of a later backup can take it away.
      if (refusal?.code === "INVALID_ARGUMENT" && stage.mixture.retentionMs === 0) {
        stage.report("A1", `a finished backup is not exact: ${refusal.message}`);
      }
      await operator.restoreAny(stage.backups);
    };
    archiver.machine.run(() => {
      void archiver.backUp().then(check, (error: unknown) => {
        if (!(error instanceof ProglogError && isExpected(error.code, error.message))) throw error;
      });
    }, true);
  }

  /** First only the store stays down. Then the archive must catch up, and become whole and clean. */
  async settle(harmsAgain: boolean = this.stage.mixture.harms > 0): Promise<void> {
    const { stage, cluster, play, load } = this;
    const { archive, backups } = stage;
    archive.bucket.downUntilMs = Infinity;
    let hasAppended = false;
    await this.#until("A5", () => {
      const leader: ReplicaMachine | undefined = cluster.leader();
      if (hasAppended) return cluster.hasConverged() ? undefined : cluster.describe();
      if (leader !== undefined) {
        ask(leader, (replica) =>
          load.append(replica, DEFAULT_TARGET).then(() => (hasAppended = true)),
        );
      }
      return `no append commits while the store is down; ${cluster.describe()}`;
    });
    archive.bucket.downUntilMs = 0;
    archive.bucket.faults = backups.bucket.faults = NO_STORE_FAULTS;
    const all = [...this.archivers, ...this.rivals];
    for (const { machine, writer } of all) ask(machine, async () => writer?.flush());
    const isArchived = (): boolean => all.some(({ hasCaughtUp }) => hasCaughtUp);
    await this.#until("I11", async () => {
      if (isArchived() || (await this.#abandonedEnd()) !== undefined) return undefined;
      const problems = all.map(
        ({ machine, writer }) => `${machine.name}: ${writer?.status.problem}`,
      );
      return `no leader has archived its log; ${problems.join("; ")}`;
    });
    const index = isArchived() ? undefined : await this.#abandonedEnd();
    if (index !== undefined) {
      stage.count("abandonedArchives");
      const refusal = await play.answer(this.operator.restore(archive, { kind: "index", index }));
      if (refusal !== undefined) stage.report("A4", `an abandoned archive: ${refusal.message}`);
      return;
    }
    await this.#until("A10", async () => {
      for (const rival of this.rivals) {
        if (rival.isServing && (await rival.isReplaced())) {
          return `${rival.machine.name} serves without its archive`;
        }
      }
      return undefined;
    });
    await this.#restoreWhenWhole();
    if (play.violations.length > 0) return;
    for (const auditor of [archive, backups]) {
      await play.answer(this.operator.restoreEmptiest(auditor));
    }
    if (!harmsAgain) return;
    await this.repairs.harmAny(true);
    await this.#restoreWhenWhole();
  }

  async #restoreWhenWhole(): Promise<void> {
    const { stage, play, repairs } = this;
    const { archive } = stage;
    const leader = (): Archiver | undefined =>
      this.archivers.find(({ hasCaughtUp }) => hasCaughtUp);
    await this.#until("A9", () => repairs.undone(leader(), ["lost", "shortened"]));
    if ((await repairs.undone(leader(), HARM_KINDS)) !== undefined) {
      // The next leader must continue the scrub. It finds a flipped bit in its next round at the latest.
      leader()?.claimAgain();
      const scrubMs = SCRUB_MS * archive.bucket.direct.objects.size;
      const roundMs = Math.max(SETTLE_MS, stage.mixture.limits.scrubRoundMs ?? 0);
      await this.#until("A9", () => repairs.undone(leader(), HARM_KINDS), roundMs + scrubMs);
    }
    await repairs.putBack();
    if (archive.harms.length > 0) {
      await this.#until("A9", () => (leader() ? undefined : "no leader has archived its log"));
    }
    await this.#until("A3", async () => {
      const view = await archive.look();
      return archive.bucket.inFlight > 0 ? "requests continue" : view && archive.leftover(view);
    });
    if (play.violations.length > 0) return;
    const refusal = await play.answer(this.operator.restore(archive, { kind: "end" }));
    if (refusal !== undefined) stage.report("A4", `after the faults: ${refusal.message}`);
  }

  /**
   * The last index of an archive whose owner has lost its disk during the first upload. No server may continue such a
   * part, because it can be of any age. The refusal advises a restore to an index, so that must work.
   */
  async #abandonedEnd(): Promise<number | undefined> {
    const { stage, rivals } = this;
    if (!stage.mixture.rival.startsWith("successor")) return undefined;
    const view = await stage.archive.look();
    if (view === undefined || view.nextIndex === 0) return undefined;
    const hasOwner = [CLUSTER_ID, ...rivals.map(({ clusterId }) => clusterId)].includes(
      view.head.owner,
    );
    return !hasOwner && isIncomplete(view.head, view.nextIndex) ? view.nextIndex - 1 : undefined;
  }

  /** Runs until `missing` returns nothing. Its last text is the message of the violation. */
  async #until(
    rule: string,
    missing: () => Promise<string | undefined> | string | undefined,
    msMax = SETTLE_MS,
  ): Promise<void> {
    const { play, stage } = this;
    const endMs = stage.world.nowMs + msMax;
    while (play.violations.length === 0) {
      const what = await missing();
      if (what === undefined) return;
      if (stage.world.nowMs >= endMs) stage.report(rule, `after the faults: ${what}`);
      await play.run(LOOK_MS);
    }
  }
}
