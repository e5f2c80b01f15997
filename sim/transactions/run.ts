/**
 * The subject `transactions`: replicas with Kafka's port and the coordinator of groups, and workers that
 * copy records exactly once, with the requests of three kinds of clients. `ledger.ts` lists the rules.
 */
import { below, chance, type Random } from "../../src/base/index.ts";
import { collectRejections, Nemesis, Play, worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { type DiskCluster, startStorageFaults } from "../replica/storage-faults.ts";
import type { Broker, Served } from "./broker.ts";
import { createTopics, Operator, WORKERS } from "./operator.ts";
import { Producer } from "./producer.ts";
import { Readers } from "./readers.ts";
import { ClientNetwork } from "./route.ts";
import { DIALECTS, Session, type Dialect } from "./session.ts";
import { Stage } from "./stage.ts";

const READS_PER_MINUTE = 900;
const FETCHES_PER_MINUTE = 120;
const RESTART_MS_MAX = 1_500;
const SETTLE_MS = 30_000;
const LOOK_MS = 250;
/** A scan is restarted after an interval of this length in which none of its reads completes. */
const SCAN_STALL_MS = 2_000;
/** The last late request has arrived by then, and may have opened a transaction. */
const LATE_MS = 2_500;
/** For the interval of the leader's checks, and the commit of an abort. */
const TIMEOUT_SLACK_MS = 1_500;
const LINES_SHOWN = 120;

export async function runTransactions(options: RunOptions): Promise<RunResult> {
  const run = new TransactionsRun(new Stage(worldOf(options), options.replicas));
  const { stage, play, producers } = run;
  const { world, cluster, ledger } = stage;
  const violations = await run.watch(async () => {
    await run.storm(60_000 * options.minutes);
    await run.settle();
    await finale(play);
    await run.readAll();
  });
  const { commits, aborts, records } = ledger.ended;
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: play.events,
    appends: producers.reduce((sum, { attempts }) => sum + attempts, 0),
    acknowledged: producers.reduce((sum, producer) => sum + producer.commits, 0),
    topicRecords: records,
    leaders: cluster.watch.elections.leaders.size,
    counts: { commits, aborts, ...stage.counts, ...cluster.counts },
  };
}

export class TransactionsRun {
  readonly stage: Stage;
  readonly play: Play<DiskCluster>;
  readonly network: ClientNetwork;
  readonly readers: Readers;
  /** All that were started. */
  readonly producers: Producer[] = [];
  readonly #random: Random;
  /** By worker: the last producer. */
  readonly #current: (Producer | undefined)[] = [];
  #isStormOver = false;

  constructor(stage: Stage) {
    this.stage = stage;
    this.#random = stage.world.random("run");
    // The coordinator gives way to the event loop between its steps, so that runs after every event.
    this.play = new Play(stage.cluster, true);
    this.network = new ClientNetwork(stage);
    this.readers = new Readers(this.network);
    stage.cluster.onChange = ({ number }) => {
      stage.follow();
      this.readers.checkStableOffsets(stage.brokers[number - 1] as Broker);
    };
  }

  /** Creates the topics and plays. Resolves with the violations, among them all errors that were thrown. */
  async watch(play: () => Promise<void>): Promise<RunResult["violations"]> {
    const { violations } = this.play;
    const restore = collectRejections((error) => violations.push(violationOf(error)));
    try {
      await this.#atLeader("the topics are created", createTopics);
      await play();
    } catch (error) {
      violations.push(violationOf(error));
    }
    const found = [...violations];
    this.network.close();
    await new Promise(setImmediate);
    restore();
    return found;
  }

  async storm(ms: number): Promise<void> {
    const { stage, readers } = this;
    const { world, cluster, mixture } = stage;
    const random = this.#random;
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    for (let worker = 0; worker < WORKERS; worker++) this.#start(worker);
    const stops = [
      ...new Operator(this.network).start(),
      world.every(random, READS_PER_MINUTE, () => readers.readAny()),
      world.every(random, FETCHES_PER_MINUTE, () => void readers.fetchAny()),
      world.every(random, mixture.takeOvers, () => this.#start(below(random, WORKERS))),
      world.every(random, mixture.vanishings, () => {
        const producer = this.#current[below(random, WORKERS)];
        if (producer !== undefined) producer.isGone = true;
      }),
    ];
    await this.play.run(ms);
    for (const stop of stops) stop();
    this.#isStormOver = true;
    for (const producer of this.producers) producer.isGone = true;
    stage.mixture = { ...mixture, lateShare: 0, unansweredShare: 0, abortShare: 0, stallShare: 0 };
    cluster.endFaults();
    nemesis.stop();
  }

  /** All producers are gone. Their transactions must time out, and each worker must be able to go on. */
  async settle(): Promise<void> {
    const { play } = this;
    await play.run(LATE_MS);
    await this.awaitTimeouts();
    await this.#atLeader("the topics are created", createTopics);
    for (let worker = 0; worker < WORKERS; worker++) this.#start(worker);
    const last = this.producers.slice(-WORKERS);
    const isDone = (producer: Producer): boolean => (producer.isGone ||= producer.commits > 0);
    await play.until(
      "each worker commits",
      () => last.filter(isDone).length === WORKERS,
      SETTLE_MS,
    );
    play.expect(
      "I11",
      play.violations.length > 0 || last.every(({ commits }) => commits > 0),
      "a new producer is fenced",
    );
    await this.readAll();
  }

  /** Reads everything at all members. Damage that a read finds is repaired, so a failed one is repeated. */
  async readAll(): Promise<void> {
    const { stage, play } = this;
    const { cluster, brokers } = stage;
    await play.until("all members agree", () => cluster.hasConverged(), SETTLE_MS);
    for (const { number, name } of cluster.members()) {
      await this.#repeat(`${name} is read`, () => this.#scan(brokers[number - 1] as Broker));
    }
  }

  /**
   * Reads everything at one server. Resolves with undefined if the scan fails, stalls or exceeds `SETTLE_MS`. Hundreds
   * of tiny segments take seconds on a slow disk, so a scan that makes progress must not be restarted.
   */
  async #scan(broker: Broker): Promise<true | undefined> {
    const { play, stage } = this;
    const endMs = stage.world.nowMs + SETTLE_MS;
    const progress = { reads: 0, hasFailed: false };
    const scan = this.readers.readAll(broker, () => (progress.reads += 1));
    scan.catch(() => (progress.hasFailed = true));
    while (stage.world.nowMs < endMs) {
      const readsBefore = progress.reads;
      if (await play.answer(scan, SCAN_STALL_MS)) return true;
      if (progress.hasFailed || progress.reads === readsBefore) break;
    }
    return undefined;
  }

  /** K5. After an election, the wait begins again. */
  async awaitTimeouts(): Promise<void> {
    const { stage, play } = this;
    const { cluster, ledger, mixture } = stage;
    const termOf = (): number | undefined => cluster.leader()?.status?.term;
    await this.#repeat("one leader stays", async () => {
      // A commit shows that the pauses of the leader and of a majority are over.
      await this.#atLeader("an append commits", ({ replica }) =>
        replica.appends.append({ value: Buffer.from("x") }),
      );
      const term = termOf();
      await play.run(mixture.timeoutMs + TIMEOUT_SLACK_MS, () => ledger.open.size === 0);
      if (ledger.open.size === 0 || play.violations.length > 0) return true;
      if (term !== termOf() || !cluster.hasConverged()) return undefined;
      const ids = [...ledger.open.keys()].join();
      stage.report("K5", `the transactions of the producers ${ids} outlast their timeout`);
      return true;
    });
  }

  #atLeader(what: string, call: (served: Served) => Promise<unknown>): Promise<void> {
    return this.#repeat(what, () => {
      const { leader } = this.stage;
      if (leader === undefined) return Promise.resolve(undefined);
      const answer = new Promise((resolve) => leader.ask((served) => call(served).then(resolve)));
      return this.play.answer(answer, 4 * LOOK_MS);
    });
  }

  /** Until the attempt has a result. */
  async #repeat(what: string, attempt: () => Promise<unknown>): Promise<void> {
    const { play, stage } = this;
    const endMs = stage.world.nowMs + SETTLE_MS;
    while (play.violations.length === 0 && (await attempt()) === undefined) {
      const message = `not reached without faults: ${what}; ${stage.cluster.describe()}`;
      play.expect("I11", stage.world.nowMs < endMs, message);
      await play.run(LOOK_MS);
    }
  }

  /** The worker's last producer goes on until it is fenced. When the new one ends, another one starts. */
  #start(worker: number): void {
    const { stage } = this;
    const random = this.#random;
    const dialects = Object.keys(DIALECTS);
    const dialect = dialects[below(random, dialects.length)] as Dialect;
    const producer = new Producer(stage, new Session(this.network, worker, dialect), random);
    this.producers.push(producer);
    this.#current[worker] = producer;
    const isLast = (): boolean => this.#current[worker] === producer && !this.#isStormOver;
    void producer.run().then(async () => {
      await stage.sleep(chance(random, 0.5) ? 0 : below(random, RESTART_MS_MAX));
      if (isLast()) this.#start(worker);
    });
  }
}
