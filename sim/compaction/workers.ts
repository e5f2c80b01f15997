/** A group of our consumers on a compacted topic. Some lanes wait, so that switches pass them. */
import { ProglogError, seededRandom } from "../../src/base/index.ts";
import { GroupConsumer } from "../../src/clients/core/index.ts";
import type { RecordInput } from "../../src/base/index.ts";
import type { Delivery, WorkerPorts } from "../../src/clients/core/index.ts";
import type { WorkRequest, WorkResponse } from "../../src/base/index.ts";
import { LeaseChecker, type Place } from "../consumers/checker.ts";
import { recordFactsOf } from "./entries.ts";
import { nameOf, type LedgerListener, type Partition, type Stored } from "./ledger.ts";
import { worldsError, type Stage } from "./stage.ts";

const GROUP = "projection";
const LEASE_MS = 1_000;
const DELAY_MS_MAX = 4;
/** The share of deliveries that a handler postpones. */
const POSTPONED_SHARE = 0.1;

export class Workers implements LedgerListener {
  readonly checker: LeaseChecker;
  readonly #stage: Stage;
  readonly #topic: string;

  constructor(stage: Stage) {
    const { topic, order } = stage.mixture.group;
    this.#stage = stage;
    this.#topic = topic;
    const plan = { name: GROUP, order, attempts: Infinity, leaseMs: LEASE_MS };
    const promises = { hasOnlyPoison: false, hasNoExpiries: false };
    this.checker = new LeaseChecker(plan, promises, stage.report);
    stage.ledger.listener = this;
  }

  appended(to: Partition, record: Stored): void {
    if (to.topic !== this.#topic) return;
    this.checker.produced(placeOf(to, record), record.offset, record.key ?? undefined);
  }

  gone(from: Partition, record: Stored): void {
    if (from.topic !== this.#topic) return;
    const item = this.checker.at(placeOf(from, record));
    const isPassed = !item.isGone && !item.isHandled && record.droppedIndex < Infinity;
    if (isPassed && item.starts > 0) this.#stage.count("waitingLanesPassed");
    item.isGone = true;
  }

  /** Starts one worker. It runs until the end of the run. */
  start(): void {
    const stage = this.#stage;
    const ports: WorkerPorts = {
      work: (request, signal) => this.#work(request, signal),
      clock: stage.world.clock(),
      random: seededRandom(stage.below(2 ** 30)),
      warn: () => undefined,
      inBytes: (record) => record as RecordInput,
    };
    const { order, attempts, leaseMs } = this.checker.plan;
    const backoff = { delayMsMin: 100, delayMsMax: 500 };
    const options = { order, attempts, leaseMs, backoff, onError: () => undefined };
    const consumer = new GroupConsumer(ports, this.#topic, GROUP, options);
    void consumer.run((record) => this.#handle(record), { concurrency: 16 });
  }

  async #handle(delivery: Delivery): Promise<void> {
    const stage = this.#stage;
    const { offset } = delivery;
    stage.follow();
    stage.count("deliveries");
    const of = stage.ledger.named(delivery);
    const stored = of.records[offset];
    const { key, value } = recordFactsOf(delivery);
    if (stored?.state !== "committed" || stored.key !== key || stored.value !== value) {
      stage.report("L1", `a consumer gets ${key}: ${value} at ${offset} of ${nameOf(of)}`);
      return;
    }
    const item = this.checker.started(delivery, offset, delivery.attempt);
    const waits = stage.isStormy && stage.chance(POSTPONED_SHARE);
    await stage.sleep(stage.isStormy ? 20 : 0);
    if (waits) delivery.postpone(stage.below(1_000));
    else item.isHandled = true;
  }

  async #work(request: WorkRequest, signal: AbortSignal): Promise<WorkResponse> {
    const stage = this.#stage;
    const sentMs = stage.world.nowMs;
    this.checker.sent(request, sentMs);
    await stage.sleep(stage.below(DELAY_MS_MAX));
    const response = await (stage.leader ?? stage.anyServer)
      .call(({ consumers }) => consumers.work(request, { subject: "", signal }))
      .catch((error: unknown) => {
        // The worker would take our own mistakes for failed calls.
        void Promise.resolve(error).then(worldsError);
        throw error;
      });
    await stage.sleep(stage.below(DELAY_MS_MAX));
    if (signal.aborted) throw new ProglogError("CANCELLED", "the client has ended the call");
    stage.follow();
    this.checker.answered(request, response, sentMs, stage.world.nowMs);
    return response;
  }
}

function placeOf({ topic, number: partition }: Partition, { offset }: Stored): Place {
  return { topic, partition, offset };
}
