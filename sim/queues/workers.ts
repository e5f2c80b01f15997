/** Processes with the client's real worker loop, and handlers that follow the manual. */
import { type ConsumerOrder, type RecordInput, seededRandom } from "../../src/base/index.ts";
import { GroupConsumer } from "../../src/clients/core/index.ts";
import type { Delivery, WorkerPorts } from "../../src/clients/core/index.ts";
import { HANDLER_FAILURE, Process } from "../world/index.ts";
import { GROUP_OF, idOf, jobName, type JobTopic, ORDERS, PARCELS, valueOf } from "./jobs.ts";
import type { Stage } from "./stage.ts";

const LEASE_MS = 3_000;
const BATCH_RECORDS = 8;

/** What the handler does with an order that is appended after the storm. */
export interface Plan {
  readonly isRejected: boolean;
  readonly outputBytes: number;
}

export class Workers {
  readonly order: ConsumerOrder;
  /** By job id. */
  readonly plans: Map<number, Plan> = new Map();
  readonly #stage: Stage;
  readonly #running = new Map<JobTopic, { consumer: GroupConsumer; process: Process }>();

  constructor(stage: Stage) {
    this.#stage = stage;
    this.order = stage.pick("key", "key", "none", "partition");
  }

  start(topic: JobTopic): void {
    if (this.#running.has(topic)) return;
    const stage = this.#stage;
    const random = seededRandom(stage.below(2 ** 30));
    const process = new Process(stage.world, random, 0);
    process.begin();
    const ports: WorkerPorts = {
      work: (request, signal) =>
        stage
          .call(({ consumers }) => consumers.work(request, { subject: "", signal }), request.waitMs)
          // A killed process gets no response.
          .finally(() => new Promise<void>((resolve) => process.isUp && resolve())),
      clock: process.clock,
      random,
      warn: () => undefined,
      inBytes: (record) => record as RecordInput,
    };
    const consumer = new GroupConsumer(ports, topic, GROUP_OF[topic], {
      order: this.order,
      attempts: topic === ORDERS ? 2 : Infinity,
      leaseMs: LEASE_MS,
      backoff: { delayMsMin: 100, delayMsMax: 500 },
      onError: () => undefined,
    });
    this.#running.set(topic, { consumer, process });
    const handler = async (records: Delivery[]): Promise<void> => {
      await new Promise<void>((resolve) => void process.clock.after(stage.below(100), resolve));
      if (topic === ORDERS) this.#pack(records);
      else for (const { value } of records) stage.history.handled.add(jobName(topic, idOf(value)));
    };
    // If the worker stops with an error, the unhandled rejection fails the run.
    void consumer.runBatch(handler, { size: BATCH_RECORDS });
  }

  kill(topic: JobTopic): void {
    this.#running.get(topic)?.process.end();
    this.#running.delete(topic);
  }

  async close(topic: JobTopic): Promise<void> {
    await this.#running.get(topic)?.consumer.close();
    this.kill(topic);
  }

  #pack(records: readonly Delivery[]): void {
    const stage = this.#stage;
    if (stage.isStormy && stage.chance(0.05)) throw HANDLER_FAILURE;
    const stopped = new Map<string, Delivery>();
    for (const record of records) {
      const id = idOf(record.value);
      const plan = this.plans.get(id);
      if (plan !== undefined && record.attempt > 1) {
        stage.cluster.report("U8", `${jobName(ORDERS, id)} has used an attempt without failing`);
      }
      const earlier = record.key === null ? undefined : stopped.get(record.keyText());
      if (earlier !== undefined) {
        stage.count(earlier.partition === record.partition ? "skips" : "skipsAcrossPartitions");
        continue;
      }
      if (plan?.isRejected ?? (stage.isStormy && stage.chance(0.1))) {
        record.reject("the order is invalid");
      } else if (stage.isStormy && stage.chance(0.15)) {
        record.postpone(stage.below(300));
      } else {
        record.produce(PARCELS, { key: record.key, value: valueOf(id, plan?.outputBytes) });
        continue;
      }
      if (record.key !== null) stopped.set(record.keyText(), record);
    }
  }
}
