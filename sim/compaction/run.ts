/**
 * The subject `compaction`: replicas whose compactor has small limits, with writers, transactions, erasures,
 * streams and a group of consumers. `ledger.ts` lists the rules.
 */
import { collectRejections, Nemesis, Play, worldOf } from "../harness/index.ts";
import { DEFAULT_MINUTES, type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import type { ReplicaCluster } from "../replica/cluster.ts";
import { finale } from "../replica/finale.ts";
import { removeAndFree } from "../replica/freed-space.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { Ambush } from "./ambush.ts";
import { lastRecordOf, nameOf, PERMANENT, survivorsOf, isCompacted } from "./ledger.ts";
import { drawMixture } from "./mixture.ts";
import { Operator } from "./operator.ts";
import { Readers } from "./readers.ts";
import type { Server } from "./server.ts";
import { Stage } from "./stage.ts";
import { Workers } from "./workers.ts";
import { FORMER, MIXED, STATE, TARGETS, Writers } from "./writers.ts";

const READS_PER_MINUTE = 400;
const STREAMS_PER_MINUTE = 100;
const SETTLE_MS = 40_000;
const BEHIND_ENTRIES_MIN = 4;
const LOOK_MS = 100;
const LINES_SHOWN = 120;

export async function runCompaction(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const stage = new Stage(world, options.replicas, drawMixture(world.random("mixture")));
  const run = new CompactionRun(stage, options.isStrict);
  const violations = await run.watch(async () => {
    await run.storm(60_000 * options.minutes);
    await run.settle();
    await finale(run.play);
    await run.readAll();
    if (options.minutes >= DEFAULT_MINUTES) await run.removeAndFree();
  });
  return resultOf(run, violations);
}

export function resultOf(run: CompactionRun, violations: RunResult["violations"]): RunResult {
  const { stage } = run;
  const { world } = stage;
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: run.play.events,
    appends: run.writers.appends,
    acknowledged: run.writers.acknowledged,
    topicRecords: stage.ledger.partitions.reduce((sum, { records }) => sum + records.length, 0),
    leaders: stage.cluster.watch.elections.leaders.size,
    counts: { ...stage.counts, ...stage.cluster.counts },
  };
}

export class CompactionRun {
  readonly stage: Stage;
  readonly play: Play<ReplicaCluster>;
  readonly writers: Writers;
  readonly readers: Readers;
  readonly operator: Operator;
  #workers: Workers | undefined;

  constructor(stage: Stage, isStrict = false) {
    this.stage = stage;
    this.play = new Play(stage.cluster, isStrict);
    this.writers = new Writers(stage);
    this.readers = new Readers(stage);
    this.operator = new Operator(stage);
    stage.cluster.onChange = () => stage.follow();
  }

  /** Creates the topics and plays. Resolves with the violations, among them all errors that were thrown. */
  async watch(play: () => Promise<void>): Promise<RunResult["violations"]> {
    const { violations } = this.play;
    const restore = collectRejections((error) => violations.push(violationOf(error)));
    try {
      await this.repeat("the topics are created", () =>
        this.stage.atLeader((served) => this.operator.createTopics(served)),
      );
      const { cluster, servers } = this.stage;
      cluster.onChange = ({ number }) => this.#changed(servers[number - 1] as Server);
      if (violations.length === 0) await play();
    } catch (error) {
      violations.push(violationOf(error));
    }
    const found = [...violations];
    await new Promise(setImmediate);
    restore();
    return found;
  }

  async storm(ms: number): Promise<void> {
    const { stage, readers } = this;
    const { cluster } = stage;
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    stage.isStormy = true;
    this.#workers = new Workers(stage);
    for (let i = 0; i < stage.mixture.group.workers; i++) this.#workers.start();
    this.writers.start();
    this.operator.start();
    new Ambush(stage, this.operator, readers).start();
    const target = () => stage.pick(...TARGETS);
    stage.every(READS_PER_MINUTE, () => void readers.readOnce(stage.anyServer, target()));
    stage.every(STREAMS_PER_MINUTE, () => void readers.follow(stage.anyServer, target()));
    await this.play.run(ms);
    stage.isStormy = false;
    cluster.endFaults();
    nemesis.stop();
  }

  /** L7 and W5. Then all members are read, and their files are searched. */
  async settle(): Promise<void> {
    const { stage, play } = this;
    await play.until("all members agree", () => stage.cluster.hasConverged(), SETTLE_MS);
    let problem = this.#unsettled();
    // The backlog of the rounds grows with the storm, so the time counts from their last progress.
    // That is bounded, because nothing is appended to these partitions any more.
    for (let ms = 0; problem !== undefined && ms < SETTLE_MS; ms += LOOK_MS) {
      const compacted = this.#compactedOffsets;
      await play.run(LOOK_MS);
      if (play.violations.length > 0) return;
      if (this.#compactedOffsets > compacted) ms = 0;
      problem = this.#unsettled();
    }
    if (problem !== undefined) stage.report(problem[0], `without writes and faults, ${problem[1]}`);
    await this.readAll();
  }

  /** Damage that a read finds is repaired, so a failed one is repeated. */
  async readAll(): Promise<void> {
    const { stage, play } = this;
    const { cluster, servers } = stage;
    await play.until("all members agree", () => cluster.hasConverged(), SETTLE_MS);
    for (const { number, name } of cluster.members()) {
      const server = servers[number - 1] as Server;
      await this.repeat(
        `${name} has no pending erasure`,
        // Each call restarts the search for erased records, so an early retry would keep a long search from ending.
        () => this.operator.reclaim(server, SETTLE_MS),
      );
      for (const target of [STATE, MIXED, FORMER]) {
        await this.repeat(`${name} is read`, () => this.readers.readAll(server, target, SETTLE_MS));
      }
    }
  }

  /** X4. Its wait would double the cost of a short storm. */
  removeAndFree(): Promise<void> {
    return removeAndFree(this.play, { keptTopics: PERMANENT });
  }

  /** Until the attempt has a result. */
  async repeat<T>(what: string, attempt: () => Promise<T | undefined>): Promise<T | undefined> {
    const { play, stage } = this;
    const endMs = stage.world.nowMs + SETTLE_MS;
    const isSound = (): boolean => play.violations.length === 0;
    while (isSound()) {
      const result = await play.answer(attempt(), SETTLE_MS);
      if (result !== undefined) return result;
      const message = `not reached without faults: ${what}; ${stage.cluster.describe()}`;
      if (isSound()) play.expect("I11", stage.world.nowMs < endMs, message);
      await play.run(LOOK_MS);
    }
    return undefined;
  }

  get #compactedOffsets(): number {
    return this.stage.ledger.partitions.reduce((sum, { compactedTo }) => sum + compactedTo, 0);
  }

  #unsettled(): readonly [rule: string, what: string] | undefined {
    for (const of of this.stage.ledger.partitions) {
      if (of.open.size > 0) return ["K5", `a transaction in ${nameOf(of)} stays open`];
      if (!isCompacted(of)) continue;
      const keys = new Set<string>();
      const lastOffset = lastRecordOf(of)?.offset;
      for (const { offset, key, value } of survivorsOf(of)) {
        if (key === null) continue;
        if (value === null && offset !== lastOffset) {
          return ["L7", `${nameOf(of)} keeps a tombstone of ${key}`];
        }
        if (keys.has(key)) return ["L7", `${nameOf(of)} keeps two records of ${key}`];
        keys.add(key);
      }
    }
    const unfinished = this.#workers?.checker.unfinished;
    return unfinished && ["W5", `the consumers do not finish ${unfinished.name}`];
  }

  /** A server that catches up with a switch is read at each of its steps. */
  #changed(server: Server): void {
    const { stage } = this;
    stage.follow();
    const index = server.served?.replica.consensus.commitIndex ?? Infinity;
    for (const target of [STATE, MIXED]) {
      if (index + BEHIND_ENTRIES_MIN > stage.ledger.named(target).switchIndex) continue;
      stage.count("readsBehindASwitch");
      void this.readers.readAll(server, target, LOOK_MS);
    }
  }
}
