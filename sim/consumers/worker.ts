import { ProglogError, seededRandom } from "../../src/base/index.ts";
import { GroupConsumer } from "../../src/clients/core/index.ts";
import type { RecordInput, WorkRequest, WorkResponse } from "../../src/base/index.ts";
import type { Delivery, WorkerPorts } from "../../src/clients/core/index.ts";
import { Process } from "../world/index.ts";
import type { Item, LeaseChecker } from "./checker.ts";
import type { Servers } from "./servers.ts";
import type { Stage } from "./stage.ts";

export const TOPIC = "orders";
export const OUTPUTS = "invoices";
/** Longer than any run. */
export const SLEEP_MS = 86_400_000;

/** What a record does to its handlers. */
export type Nature =
  "plain" | "slow" | "blocks" | "flaky" | "postpones" | "sleeps" | "fails" | "rejects" | "poison";

export interface Crew {
  readonly stage: Stage;
  readonly servers: Servers;
  /** By the id of a record. */
  readonly natures: readonly Nature[];
  /** The process has crashed or closed. */
  ended(worker: WorkerProcess): void;
  failed(error: unknown): void;
}

/** A process with the real worker loop. */
export class WorkerProcess {
  readonly checker: LeaseChecker;
  readonly process: Process;
  readonly #crew: Crew;
  readonly #consumer: GroupConsumer;
  /** What the servers see of the running calls. */
  readonly #connections = new Set<() => void>();
  #serverIndex: number;

  constructor(crew: Crew, checker: LeaseChecker) {
    const { stage, servers } = crew;
    this.#crew = crew;
    this.checker = checker;
    this.process = new Process(stage.world, stage.random, 0);
    this.process.begin();
    this.#serverIndex = stage.below(servers.servers.length);
    const ports: WorkerPorts = {
      work: (request, signal) => this.#work(request, signal),
      clock: this.process.clock,
      random: seededRandom(stage.below(2 ** 30)),
      warn: () => undefined,
      inBytes: (record) => record as RecordInput,
    };
    const { name, order, attempts, leaseMs } = checker.plan;
    const backoff = { delayMsMin: 100, delayMsMax: 1_000 };
    const options = { order, attempts, leaseMs, backoff, onError: () => undefined };
    this.#consumer = new GroupConsumer(ports, TOPIC, name, options);
    const isLoop = attempts === Infinity && stage.chance(0.5);
    const concurrency = stage.pick(1, 4, 20);
    const running = isLoop
      ? this.#loop()
      : this.#consumer.run((record) => this.#handle(record), { concurrency });
    running.then(
      () => this.kill(),
      (error: unknown) => crew.failed(error),
    );
  }

  kill(): void {
    if (!this.process.isUp) return;
    this.process.end();
    for (const close of this.#connections) close();
    this.#crew.ended(this);
  }

  close(timeoutMs: number): void {
    this.process.run(this.process.life, () => void this.#consumer.close({ timeoutMs }));
  }

  async #loop(): Promise<void> {
    for await (const record of this.#consumer) {
      await this.#handle(record).catch(() => record.postpone(100));
    }
  }

  async #handle(record: Delivery): Promise<void> {
    const { stage, natures } = this.#crew;
    const { checker } = this;
    // The loop of a process that has ended can still run until it needs a timer.
    if (!this.process.isUp) await this.#sleep(0);
    const id = Number(new TextDecoder().decode(record.value ?? undefined));
    const item = checker.started(record, id, record.attempt);
    stage.world.note("start", id, record.attempt);
    stage.count("deliveries");
    const nature = this.#natureOf(item, natures[id] as Nature);
    const { leaseMs } = checker.plan;
    if (nature === "poison") {
      stage.fault("poison");
      checker.crashed(item);
      this.kill();
    } else if (nature === "blocks") {
      stage.fault("blocked");
      this.process.pause(leaseMs + stage.below(leaseMs / 2));
    }
    await this.#sleep(stage.around(nature === "slow" ? 1.5 * leaseMs : 10));
    if (nature === "fails" || nature === "flaky") {
      item.failures += 1;
      throw new Error("the handler failed");
    }
    if (nature === "postpones") record.postpone(stage.below(1_000));
    else if (nature === "sleeps") record.postpone(SLEEP_MS);
    else if (nature === "rejects") {
      item.isRejected = true;
      record.reject("the handler rejected it");
    } else {
      item.isHandled = true;
      item.needsOutput = id % 3 === 0;
      const value = new TextEncoder().encode(`${checker.plan.name} ${item.name}`);
      if (item.needsOutput) record.produce(OUTPUTS, { value });
    }
  }

  /** Nothing fails for ever in a group without dead letters. Half of the letters fail again. */
  #natureOf({ id, isLetter, starts }: Item, nature: Nature): Nature {
    const isLasting = nature === "fails" || nature === "poison";
    const isEndless = this.checker.plan.attempts === Infinity;
    if (isLetter && id % 2 === 0) return "plain";
    if (nature === "sleeps" && starts > 1) return "plain";
    const isPassing = isEndless ? isLasting || nature === "blocks" : false;
    if (isPassing || nature === "flaky" || nature === "postpones" || nature === "slow") {
      return starts > 2 ? "plain" : nature;
    }
    return nature;
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.process.isUp) this.process.clock.after(ms, resolve);
    });
  }

  #work(request: WorkRequest, signal: AbortSignal): Promise<WorkResponse> {
    const { stage, servers } = this.#crew;
    const { world } = stage;
    const { life } = this.process;
    const sentMs = world.nowMs;
    const server = servers.servers[this.#serverIndex] ?? servers.any();
    return new Promise((resolve, reject) => {
      if (!this.process.isUp) return;
      stage.count("calls");
      this.checker.sent(request, sentMs);
      const connection = new AbortController();
      const close = (): void => {
        this.#connections.delete(close);
        this.#serverIndex = stage.below(servers.servers.length);
        stage.send(() => connection.abort(CLOSED));
      };
      this.#connections.add(close);
      signal.addEventListener("abort", close);
      const work = (): Promise<WorkResponse> =>
        server.router.work(request, { subject: "", signal: connection.signal });
      if (stage.strikes("repeated", stage.faults.messageChance))
        server.request(work, () => undefined);
      server.request(work, (outcome) => {
        this.process.run(life, () => {
          if (signal.aborted) return;
          this.#connections.delete(close);
          if (outcome instanceof ProglogError) {
            world.note(outcome.code);
            this.#serverIndex = stage.below(servers.servers.length);
            reject(outcome);
            return;
          }
          stage.count("answers");
          world.note(
            "answer",
            request.results.length,
            outcome.leases.length,
            outcome.refused.length,
          );
          this.checker.answered(request, outcome, sentMs, world.nowMs);
          resolve(outcome);
        });
      });
    });
  }
}

const CLOSED = new ProglogError("CANCELLED", "the client has ended the call");
