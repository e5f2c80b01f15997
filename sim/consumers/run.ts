import {
  batchBaseOffset,
  batchEndOffset,
  CONSUMERS_TOPIC,
  decodeBatch,
  HELD_TOPIC,
} from "../../src/base/index.ts";
import type { Violation } from "../checkers/index.ts";
import { worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { Turn } from "../world/index.ts";
import { type GroupPlan, LeaseChecker, type Place } from "./checker.ts";
import { CommittedLog, type Partition } from "./log.ts";
import { Operator } from "./operator.ts";
import { failure } from "./server.ts";
import { Servers } from "./servers.ts";
import { NO_FAULTS, Stage } from "./stage.ts";
import { StateChecker } from "./state-checker.ts";
import { type Crew, type Nature, OUTPUTS, TOPIC, WorkerProcess } from "./worker.ts";

/** The time for the backlog after the faults. Poison and slow records take several leases each. */
const CALM_MS = 1_800_000;
/** Until then, a call whose message was lost can still wait for its timeout. */
const TIMEOUTS_MS = 31_000;
const RESUME_MS = 2_000;
const EVENTS_MAX = 2_000_000;
/** Only `#remove` deletes records, and it waits for no group. */
const SHORT_RETENTION = { "retention.unfinished": "keep", "retention.ms": "200" };

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Runs one seed: workers of several groups, and the servers that lease records to them. */
export async function runConsumers(options: RunOptions): Promise<RunResult> {
  const run = new ConsumerRun(options);
  // The driver throws failed assertions outside of any promise, to end its process.
  process.setUncaughtExceptionCaptureCallback((error) => run.failed(error));
  try {
    await run.storm(options.minutes * 60_000);
    await run.calm();
  } catch (error) {
    run.failed(error);
  }
  try {
    return await run.end();
  } finally {
    process.setUncaughtExceptionCaptureCallback(null);
  }
}

class ConsumerRun implements Crew {
  readonly stage: Stage;
  readonly servers: Servers;
  readonly natures: Nature[] = [];
  readonly #violations: Violation[] = [];
  readonly #turn: Turn;
  readonly #groups: LeaseChecker[] = [];
  readonly #operators: Operator[] = [];
  /** Operators and handlers also use the controls of groups. Without them, the rules for letters are stricter. */
  readonly #hasControls: boolean;
  readonly #state: StateChecker;
  readonly #workers: WorkerProcess[] = [];
  readonly #partitions: number;
  readonly #keys: number;
  readonly #stops: (() => void)[] = [];
  #events = 0;

  constructor(options: RunOptions) {
    const log = new CommittedLog();
    const stage = (this.stage = new Stage(worldOf(options), log));
    const report = (rule: string, message: string): void => this.#report(rule, message);
    this.#turn = new Turn(options.isStrict ?? false);
    this.#partitions = stage.pick(1, 1, 3);
    this.#keys = stage.pick(2, 8, 60);
    this.#state = new StateChecker(stage.laneLimits.groupLanesMax, log, (text) =>
      report("W6", text),
    );
    log.create(TOPIC, this.#partitions, stage.copiesHeldJobs ? SHORT_RETENTION : {});
    log.create(OUTPUTS, 2);
    log.listeners.push({
      appended: (to, batch) => this.#appended(to, batch),
      changed: () => {
        const lowest = log.topics.get(CONSUMERS_TOPIC)?.partitions[0]?.lowest;
        this.#state.removedBefore(lowest ?? 0);
        this.#state.checkErrors();
      },
    });
    this.servers = new Servers(stage, options.replicas);
    const hasOnlyPoison = stage.weather === "poison";
    const hasNoExpiries = stage.weather === "elections";
    const choosesLetters = (this.#hasControls = stage.chance(0.5));
    for (const name of ["billing", "search"].slice(0, stage.pick(1, 1, 2))) {
      const plan: GroupPlan = {
        name,
        order: stage.pick("key", "key", "partition", "partition", "none"),
        attempts: hasOnlyPoison ? 3 : stage.pick(2, 3, Infinity),
        leaseMs: hasNoExpiries ? 30_000 : stage.pick(2_000, 4_000),
      };
      const group = new LeaseChecker(
        options.subject === "batches" ? this.#withBatches(plan) : plan,
        {
          hasOnlyPoison,
          hasNoExpiries,
          choosesLetters,
          hasSmallTable: stage.rowsMax !== undefined,
        },
        report,
      );
      this.#operators.push(new Operator(this, group));
      this.#groups.push(group);
      for (let count = stage.pick(1, 2, 3); count > 0; count--) this.#start(group);
    }
  }

  /** A supervisor starts another process. */
  ended(worker: WorkerProcess): void {
    this.#workers.splice(this.#workers.indexOf(worker), 1);
    this.stage.world.after(this.stage.around(500), () => this.#start(worker.checker));
  }

  failed(error: unknown): void {
    this.#violations.push(violationOf(error));
  }

  async storm(ms: number): Promise<void> {
    const { stage, servers } = this;
    const { world, weather } = stage;
    const every = (perMinute: number, action: () => void): void => {
      this.#stops.push(world.every(stage.random, perMinute, action));
    };
    const fault = (name: string, perMinuteMax: number, action: () => void): void => {
      every(stage.pick(0, perMinuteMax / 3, perMinuteMax), () => {
        stage.fault(name);
        action();
      });
    };
    const batchMax = weather === "sparse" ? 1 : stage.pick(4, 16);
    every(weather === "sparse" ? 12 : 60, () => {
      this.#produce(1 + stage.below(batchMax), () => this.#nature());
    });
    every(stage.pick(0, 10, 30), () => void servers.leader?.consumers.rewrite());
    every(stage.pick(0, 6), () => this.#anyOperator().redriveAll());
    if (this.#hasControls) {
      every(stage.pick(0, 20), () => this.#anyOperator().setPaused(stage.chance(0.3)));
      every(stage.pick(10, 40), () => this.#anyOperator().choose());
      every(60, () => this.#anyOperator().retry());
    }
    if (weather !== "poison") {
      every(stage.pick(4, 20), () => servers.elect(weather === "elections" || stage.chance(0.4)));
    }
    if (weather === "storm") {
      fault("kill", 12, () => this.#any()?.kill());
      fault("pause", 12, () => this.#any()?.process.pause(stage.around(3_000)));
      fault("close", 12, () => this.#any()?.close(stage.pick(100, 25_000)));
      fault("full", 4, () => (stage.fullUntilMs = world.nowMs + stage.around(2_000)));
      fault("skip", 20, () => this.#skip());
      fault("retention", 3, () => this.#remove());
      fault("erasure", 6, () => this.#erase());
      fault("restart", 6, () => {
        const server = servers.any();
        if (server !== servers.leader) servers.restart(server);
      });
    }
    await this.#run(ms, () => false);
  }

  /** The faults end, and all records must finish. Then the leader crashes once more. */
  async calm(): Promise<void> {
    const { stage, servers } = this;
    for (const stop of this.#stops) stop();
    const stopOperators = stage.world.every(stage.random, this.#hasControls ? 120 : 0, () => {
      for (const operator of this.#operators) {
        operator.setPaused(false);
        operator.retry();
      }
    });
    const hadLosses = stage.faults.messageChance > 0;
    stage.faults = NO_FAULTS;
    await this.#run(hadLosses ? TIMEOUTS_MS : 8_000, () => false);
    await this.#settle(CALM_MS, "after the faults");
    // Processes that the last records have ended or blocked are back by then.
    await this.#run(7_000, () => false);
    stopOperators();
    this.#produce(8, () => "plain");
    await this.#run(stage.around(8), () => false);
    servers.elect(true);
    await this.#run(RESUME_MS, () => servers.leader !== undefined);
    await this.#settle(RESUME_MS, "after an election");
  }

  async end(): Promise<RunResult> {
    const { world, counts } = this.stage;
    const violations = [...this.#violations];
    const { calls = 0, answers = 0, ...others } = counts;
    const result = {
      simulatedMs: world.nowMs,
      violations,
      transcript: world.transcript.hash(),
      lastEvents: violations.length > 0 ? world.transcript.tail(40) : [],
      events: this.#events,
      appends: calls,
      acknowledged: answers,
      topicRecords: this.natures.length,
      leaders: this.servers.term,
      counts: others,
    };
    this.servers.close();
    await this.#turn.loop();
    return result;
  }

  #withBatches(plan: GroupPlan): GroupPlan {
    const { stage } = this;
    const order = stage.pick("key", plan.order);
    const size = stage.pick(undefined, 4, 20);
    const single = size === undefined ? undefined : 1;
    return {
      ...plan,
      order,
      size,
      perKey: order === "key" ? stage.pick(single, 3, 20) : undefined,
      ratePerSecond: stage.pick(undefined, undefined, 15, 40),
      groupConcurrency: stage.pick(undefined, undefined, 1, 3),
    };
  }

  #report(rule: string, message: string): void {
    this.#violations.push({ rule, message: `${message} (${this.stage.weather})` });
  }

  async #run(ms: number, isEnough: () => boolean): Promise<void> {
    const { world } = this.stage;
    const untilMs = world.nowMs + ms;
    const next = (): boolean => {
      if (this.#violations.length > 0 || isEnough() || !world.step(untilMs)) return false;
      if (++this.#events === EVENTS_MAX) this.#report("W5", "the run does not come to rest");
      return true;
    };
    await this.#turn.loop();
    await this.#turn.run(next, () => undefined);
    await this.#turn.loop();
  }

  async #settle(ms: number, when: string): Promise<void> {
    await this.#run(ms, () => this.#problem() === undefined);
    const problem = this.#violations.length > 0 ? undefined : this.#problem();
    if (problem !== undefined) this.#report(problem.rule, `${ms} ms ${when}: ${problem.message}`);
  }

  #problem(): Violation | undefined {
    for (const { unfinished, plan } of this.#groups) {
      if (unfinished === undefined) continue;
      const rule = unfinished.isHandled ? "W3" : "W5";
      return { rule, message: `${plan.name} has not finished ${unfinished.name}` };
    }
    const { leftover } = this.#state;
    if (leftover !== undefined) return { rule: "W6", message: `${leftover} is still stored` };
    for (const { plan } of this.#groups) {
      const summary = this.servers.leader?.consumers.table?.summary({
        group: plan.name,
        topic: TOPIC,
      });
      if (summary?.lagRecords === 0 && summary.leasedRecords === 0) continue;
      return {
        rule: "W6",
        message: `the leader has a lag of ${summary?.lagRecords} for ${plan.name}`,
      };
    }
    return undefined;
  }

  #start(group: LeaseChecker): void {
    this.#workers.push(new WorkerProcess(this, group));
  }

  #any(): WorkerProcess | undefined {
    return this.#workers[this.stage.below(Math.max(1, this.#workers.length))];
  }

  #anyGroup(): LeaseChecker {
    return this.#groups[this.stage.below(this.#groups.length)] as LeaseChecker;
  }

  #anyPartition(): Partition {
    return this.stage.log.partition(TOPIC, this.stage.below(this.#partitions));
  }

  #nature(): Nature {
    const { stage } = this;
    if (stage.weather === "sparse") return stage.pick("slow", "slow", "plain");
    if (stage.weather === "poison") return stage.chance(0.02) ? "poison" : "plain";
    if (this.#hasControls && stage.chance(0.1)) return stage.pick("sleeps", "rejects", "rejects");
    if (stage.chance(0.1)) return stage.pick("flaky", "flaky", "postpones", "fails", "rejects");
    return stage.isRough && stage.chance(0.03) ? stage.pick("slow", "blocks", "poison") : "plain";
  }

  #produce(count: number, natureOf: () => Nature): void {
    const { stage } = this;
    const { partition } = this.#anyPartition();
    const records = Array.from({ length: count }, () => {
      const key = stage.chance(0.1)
        ? null
        : encoder.encode(`k${partition}.${stage.below(this.#keys)}`);
      return { key, value: encoder.encode(String(this.natures.push(natureOf()) - 1)) };
    });
    stage.log.produce(TOPIC, partition, records);
  }

  #appended({ topic, partition }: Partition, batch: Uint8Array): void {
    if (topic === CONSUMERS_TOPIC) {
      this.#state.appended(batch);
      return;
    }
    for (const record of decodeBatch(batch)) {
      if (topic === HELD_TOPIC) this.stage.count(record.headers.length > 0 ? "copies" : "errors");
      const place = { topic, partition, offset: record.offset };
      const text = decoder.decode(record.value ?? undefined);
      const key = record.key === null ? undefined : decoder.decode(record.key);
      for (const group of this.#groups) {
        const { name } = group.plan;
        if (topic === TOPIC) {
          group.produced(place, Number(text), key);
        } else if (topic === OUTPUTS && text.startsWith(`${name} `)) {
          this.stage.count("outputs");
          group.output(text.slice(name.length + 1));
        } else if (topic === `${TOPIC}.${name}.dead`) {
          this.stage.count("deadLetters");
          const error = record.headers.find((header) => header.key === "proglog-error")?.value;
          group.deadLetter(place, Number(text), key, decoder.decode(error ?? undefined));
        }
      }
    }
  }

  #anyOperator(): Operator {
    return this.#operators[this.stage.below(this.#operators.length)] as Operator;
  }

  #skip(): void {
    const group = this.#anyGroup();
    const key = { group: group.plan.name, topic: TOPIC };
    const table = this.servers.leader?.consumers.table;
    const described = table?.describe(key, 1);
    const lane = described?.lanes[0];
    if (described === undefined || lane === undefined) return;
    const place = { ...lane, topic: lane.redriven ? described.deadTopic : TOPIC };
    const skip = group.skipped(place);
    table?.skip(key, place).catch((error: unknown) => {
      // After other errors, the outcome is unknown.
      if (failure(error).code === "INVALID_ARGUMENT") skip.rejected();
    });
  }

  #remove(): void {
    const from = this.#anyPartition();
    const offset = from.lowest + this.stage.below(from.end - from.lowest + 1);
    for (const place of placesIn(from, from.lowest, offset)) {
      for (const group of this.#groups) group.at(place).isGone = true;
    }
    this.stage.log.removeBefore(from, offset);
  }

  #erase(): void {
    const from = this.#anyPartition();
    const index = from.batches.length - 1 - this.stage.below(5);
    const batch = from.batches[index];
    if (batch === undefined) return;
    for (const place of placesIn(from, batchBaseOffset(batch), batchEndOffset(batch))) {
      for (const group of this.#groups) group.erased(place);
    }
    this.stage.log.erase(from, index);
  }
}

function placesIn({ topic, partition }: Partition, from: number, to: number): Place[] {
  return Array.from({ length: to - from }, (_, at) => ({ topic, partition, offset: from + at }));
}
