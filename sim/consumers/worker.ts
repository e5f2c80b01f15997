import { ProglogError, seededRandom } from "../../src/base/index.ts";
import { GroupConsumer } from "../../src/clients/core/index.ts";
import type { RecordInput, WorkRequest, WorkResponse } from "../../src/base/index.ts";
import type { Delivery, WorkerPorts } from "../../src/clients/core/index.ts";
import { HANDLER_FAILURE, Process } from "../world/index.ts";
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
    const { name, size, perKey, ...settings } = checker.plan;
    const backoff = { delayMsMin: 100, delayMsMax: 1_000 };
    const options = { ...settings, backoff, onError: () => undefined };
    this.#consumer = new GroupConsumer(ports, TOPIC, name, options);
    const isLoop = size === undefined && settings.attempts === Infinity && stage.chance(0.5);
    const concurrency = stage.pick(1, 4, 20);
    const running = isLoop
      ? this.#loop()
      : size === undefined
        ? this.#consumer.run((record) => this.#handle([record]), { concurrency, perKey })
        : this.#consumer.runBatch((records) => this.#handle(records), {
            concurrency,
            perKey,
            size,
          });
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
      await this.#handle([record]).catch(() => record.postpone(100));
    }
  }

  /** It is atomic: if one record fails, none is handled. */
  async #handle(records: readonly Delivery[]): Promise<void> {
    const { stage } = this.#crew;
    const { checker } = this;
    // The loop of a process that has ended can still run until it needs a timer.
    if (!this.process.isUp) await this.#sleep(0);
    const items: Item[] = [];
    for (const record of records) {
      const id = Number(new TextDecoder().decode(record.value ?? undefined));
      items.push(checker.started(record, id, record.attempt, items));
      stage.world.note("start", id, record.attempt);
      stage.count("deliveries");
    }
    const natures = items.map((item) =>
      this.#natureOf(item, this.#crew.natures[item.id] as Nature),
    );
    const { leaseMs } = checker.plan;
    if (natures.includes("poison")) {
      stage.fault("poison");
      checker.crashed(items[natures.indexOf("poison")] as Item);
      this.kill();
    } else if (natures.includes("blocks")) {
      stage.fault("blocked");
      this.process.pause(leaseMs + stage.below(leaseMs / 2));
    }
    await this.#sleep(stage.around(natures.includes("slow") ? 1.5 * leaseMs : 10));
    if (natures.includes("fails") || natures.includes("flaky")) {
      if (items.length === 1) (items[0] as Item).failures += 1;
      throw HANDLER_FAILURE;
    }
    const stopped = new Set<string>();
    for (const [at, item] of items.entries()) {
      if (stopped.has(item.lane)) continue;
      if (!this.#finish(records[at] as Delivery, item, natures[at] as Nature)) {
        stopped.add(item.lane);
      }
    }
  }

  /** Returns false if the record is postponed or rejected. */
  #finish(record: Delivery, item: Item, nature: Nature): boolean {
    const { stage } = this.#crew;
    if (nature === "postpones") {
      record.postpone(stage.below(1_000));
    } else if (nature === "sleeps") {
      record.postpone(SLEEP_MS);
    } else if (nature === "rejects") {
      item.isRejected = true;
      record.reject("the handler rejected it");
    } else {
      item.isHandled = true;
      item.needsOutput = item.id % 3 === 0;
      const value = new TextEncoder().encode(`${this.checker.plan.name} ${item.name}`);
      if (item.needsOutput) record.produce(OUTPUTS, { value });
      return true;
    }
    return false;
  }

  /** Nothing fails forever in a group without dead letters. Half of the letters fail again. */
  #natureOf({ id, isLetter, starts, failures }: Item, nature: Nature): Nature {
    const isLasting = nature === "fails" || nature === "poison";
    const isEndless = this.checker.plan.attempts === Infinity;
    if (isLetter && id % 2 === 0) return "plain";
    if (nature === "sleeps" && starts > 1) return "plain";
    // Halving alone would use up its starts.
    if (nature === "flaky" && this.checker.plan.size !== undefined && failures === 0) return nature;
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
      if (stage.strikes("repeated", stage.faults.messageChance)) {
        server.request(work, () => undefined);
      }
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
