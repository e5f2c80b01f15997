import { assert, decodeBatch, delayedTopicOf, ProglogError } from "../../src/base/index.ts";
import type { DecodedRecord, ScheduleChange } from "../../src/base/index.ts";
import type { Violation } from "../checkers/index.ts";
import { CommittedLog, type Partition } from "../consumers/log.ts";
import { failure } from "../consumers/server.ts";
import { Servers } from "../consumers/servers.ts";
import { NO_FAULTS, Stage } from "../consumers/stage.ts";
import { worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { Turn } from "../world/index.ts";
import { DEDUPE_MS, DelayChecker, type Sent } from "./checker.ts";
import { compact, erase, recordsOf, splitsCancellation } from "./cleanup.ts";

const TOPICS = ["reminders", "reports"] as const;
const SKEW_MS = 2_000;
/** By then, late messages have arrived and all records are due. */
const DUE_MS = 20_000;
const CALM_MS = 600_000;
const EVENTS_MAX = 1_000_000;

/** An acknowledged record whose id no later call has used. */
interface Named {
  readonly id: string;
  readonly sent: Sent;
}

/** A change, the record that it adds, and the one that it ends. */
interface Step {
  readonly change: ScheduleChange;
  readonly sent?: Sent;
  readonly former?: Sent | undefined;
}

/** Runs one seed: clients delay, replace, look up, move and cancel records, at servers with room for four positions of a topic. */
export async function runDelays(options: RunOptions): Promise<RunResult> {
  const run = new DelayRun(options);
  // The driver throws failed assertions outside of any promise, to end its process.
  process.setUncaughtExceptionCaptureCallback((error) => run.failed(error));
  try {
    await run.play(options.minutes * 60_000).catch((error: unknown) => run.failed(error));
    return await run.end();
  } finally {
    process.setUncaughtExceptionCaptureCallback(null);
  }
}

class DelayRun {
  readonly #stage: Stage;
  readonly #servers: Servers;
  readonly #turn: Turn;
  readonly #violations: Violation[] = [];
  readonly #checker = new DelayChecker(
    SKEW_MS,
    (rule, message) => void this.#violations.push({ rule, message }),
  );
  readonly #named = new Map<string, Named[]>(TOPICS.map((topic) => [topic, []]));
  #events = 0;

  constructor(options: RunOptions) {
    const log = new CommittedLog();
    this.#stage = new Stage(worldOf(options), log);
    this.#turn = new Turn(options.isStrict ?? false);
    for (const topic of TOPICS) log.create(topic, 2);
    const appended = ({ topic }: Partition, batch: Uint8Array): void => {
      if (!this.#named.has(topic)) return;
      for (const { value, timestampMs } of decodeBatch(batch)) {
        this.#stage.count("released");
        this.#checker.released(numberIn(value), timestampMs);
      }
    };
    log.listeners.push({ appended, changed: () => undefined });
    this.#servers = new Servers(this.#stage, options.replicas);
  }

  failed(error: unknown): void {
    this.#violations.push(violationOf(error));
  }

  async play(ms: number): Promise<void> {
    const stage = this.#stage;
    const { world, random } = stage;
    const stops = [
      world.every(random, stage.pick(200, 600), () => this.#call()),
      world.every(random, stage.pick(0, 200, 600), () => this.#callById()),
      world.every(random, stage.pick(5, 20), () => this.#servers.elect(stage.chance(0.5))),
      world.every(random, stage.pick(0, 0, 30), () => this.#compact()),
      world.every(random, stage.pick(0, 60), () => this.#erase()),
      world.every(random, stage.pick(0, 4), () => (stage.fullUntilMs = world.nowMs + 1_000)),
    ];
    const ambushChance = stage.pick(0, 0.3);
    stage.beforeRead = (partition, offset) => {
      if (!stage.chance(ambushChance) || !splitsCancellation(partition, offset)) return;
      stage.fault("ambush");
      compact(partition);
      this.#servers.leader?.catchUp();
    };
    await this.#run(ms, () => false);
    stage.beforeRead = undefined;
    for (const stop of stops) stop();
    stage.faults = NO_FAULTS;
    await this.#run(DUE_MS, () => false);
    await this.#run(CALM_MS, () => this.#checker.missing === undefined);
    const { missing } = this.#checker;
    if (this.#violations.length > 0) return;
    if (missing !== undefined) {
      this.#violations.push({ rule: "Q1", message: `${missing.number} was never released` });
      return;
    }
    // The next leader has only the log, and must release nothing again.
    this.#servers.elect(true);
    await this.#run(DUE_MS, () => false);
  }

  async end(): Promise<RunResult> {
    const { world, counts } = this.#stage;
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
      topicRecords: this.#checker.sent.length,
      leaders: this.#servers.term,
      counts: others,
    };
    this.#servers.close();
    await this.#turn.loop();
    return result;
  }

  async #run(ms: number, isEnough: () => boolean): Promise<void> {
    const { world } = this.#stage;
    const untilMs = world.nowMs + ms;
    const next = (): boolean => {
      if (++this.#events === EVENTS_MAX) this.failed(new Error("the run does not come to rest"));
      return this.#violations.length === 0 && !isEnough() && world.step(untilMs);
    };
    await this.#turn.loop();
    await this.#turn.run(next, () => undefined);
    await this.#turn.loop();
  }

  #call(): void {
    const stage = this.#stage;
    const topic = stage.pick(TOPICS[0], ...TOPICS);
    const server = this.#servers.any();
    const nowMs = server.process.clock.now();
    const steps = Array.from({ length: stage.pick(1, 1, 5) }, () => this.#step(topic, nowMs));
    const request = { topic, changes: steps.map(({ change }) => change) };
    stage.count("calls");
    server.request(
      () => server.router.schedule(request, { subject: topic }),
      (outcome) => {
        if (outcome instanceof ProglogError) {
          for (const { sent } of steps) {
            if (sent && outcome.notAppended) this.#checker.refused(sent);
          }
          return;
        }
        stage.count("answers");
        stage.world.note(JSON.stringify(outcome));
        for (const [at, { id, duplicate }] of outcome.entries()) {
          const { sent, former } = steps[at] as Step;
          if (former !== undefined) former.isEnded = true;
          if (sent === undefined) continue;
          if (duplicate) this.#checker.duplicate(sent);
          else sent.isAcknowledged = true;
          if (id !== "") this.#named.get(topic)?.push({ id, sent });
        }
      },
    );
  }

  #step(topic: string, nowMs: number): Step {
    const stage = this.#stage;
    const recordOf = ({ number }: Sent): ScheduleChange["record"] => ({
      value: Buffer.from(String(number)),
    });
    if (stage.chance(0.2)) {
      const dedupeId = `${topic} ${stage.below(6)}`;
      const sent = this.#checker.add(0, dedupeId);
      return { change: { record: recordOf(sent), dedupeId, dedupeMs: DEDUPE_MS }, sent };
    }
    const [named] = stage.chance(0.5)
      ? (this.#named.get(topic)?.splice(-1 - stage.below(8), 1) ?? [])
      : [];
    const { id, sent: former } = named ?? {};
    if (former !== undefined) former.mayBeEnded = true;
    if (former !== undefined && stage.chance(0.4)) return { change: { id, cancel: true }, former };
    const atMs = this.#anyTime(nowMs);
    const sent = this.#checker.add(atMs);
    return { change: { record: recordOf(sent), id, atMs }, sent, former };
  }

  /** Whole seconds, so that many records have the same time. Some are in the past. */
  #anyTime(nowMs: number): number {
    return 1_000 * (Math.floor(nowMs / 1_000) + this.#stage.below(this.#stage.pick(3, 8)));
  }

  /** At the leader that some server knows, which can be a former one. */
  #callById(): void {
    const stage = this.#stage;
    const topic = stage.pick(TOPICS[0], ...TOPICS);
    const all = this.#named.get(topic) ?? [];
    const server = this.#servers.any().known;
    const [named] = server === undefined ? [] : all.splice(-1 - stage.below(16), 1);
    if (server === undefined || named === undefined) return;
    const { id, sent } = named;
    const { consumers, process } = server;
    const { isReleased = false, atMs: formerMs } = sent;
    const caller = { subject: topic };
    const atMs = stage.chance(0.3) ? 0 : this.#anyTime(process.clock.now());
    const calls = {
      tryCancel: () => consumers.tryCancel(topic, id, caller),
      reschedule: () =>
        consumers.reschedule(topic, atMs === 0 ? { id, delayMs: 0 } : { id, atMs }, caller),
      pending: async () => {
        const found = await consumers.pending(topic, id, caller);
        assert(found === null || numberIn(found.value) === sent.number, "the id has this record");
        return found !== null;
      },
    };
    const name = stage.pick("tryCancel", "tryCancel", "reschedule", "pending");
    if (name === "tryCancel") sent.mayBeEnded = true;
    if (name === "reschedule") sent.atMs = Math.min(formerMs, atMs);
    stage.count("calls");
    server.request(calls[name], (outcome) => {
      const hasFailed = outcome instanceof ProglogError;
      if (hasFailed && !outcome.notAppended) return;
      if (!hasFailed) {
        stage.count("answers");
        stage.count(`${name} ${outcome}`);
        stage.world.note(`${name} ${id} ${outcome}`);
        this.#checker.answered(sent, name, outcome, isReleased);
      }
      if (name === "tryCancel" && outcome === true) {
        this.#checker.cancelled(sent);
        return;
      }
      sent.mayBeEnded = false;
      sent.atMs = name === "reschedule" && outcome === true ? atMs : formerMs;
      if (outcome !== false) all.push(named);
    });
  }

  #anyStore(): readonly Partition[] {
    const { topics } = this.#stage.log;
    const id = topics.get(this.#stage.pick(...TOPICS))?.id ?? 0;
    return topics.get(delayedTopicOf(id))?.partitions ?? [];
  }

  #compact(): void {
    this.#stage.fault("compaction");
    for (const partition of this.#anyStore()) compact(partition);
    this.#servers.leader?.catchUp();
  }

  /** Like the eraser, it then waits for the entry in flight, and searches again, because `reschedule` writes copies. */
  #erase(): void {
    const { leader } = this.#servers;
    const [store] = this.#anyStore();
    const pending = store && recordsOf(store).filter(isPending);
    const record = pending?.at(-1 - this.#stage.below(5));
    if (leader === undefined || store === undefined || record === undefined) return;
    const sent = this.#checker.sent[numberIn(record.value)] as Sent;
    this.#stage.fault("erasure");
    sent.isErased = true;
    const eraseCopies = (): void => {
      const copies = recordsOf(store).filter(
        (each) => isPending(each) && numberIn(each.value) === sent.number,
      );
      if (copies.length === 0) sent.isEnded = true;
      if (copies.length === 0 || this.#servers.leader !== leader) return;
      for (const { offset } of copies) erase(store, offset);
      leader.catchUp();
      leader.consumers.settle().then(eraseCopies, failure);
    };
    eraseCopies();
  }
}

function numberIn(value: Uint8Array | null): number {
  return Number(Buffer.from(value ?? []).toString());
}

/** The tombstone of a release has a header too. */
function isPending({ headers, value }: DecodedRecord): boolean {
  return headers.length > 0 && value !== null;
}
