/** The producers and the operator of the topics in `jobs.ts`. */
import { encodeBatch, type TopicSettings } from "../../src/base/index.ts";
import { KEEP, requestOf } from "./clients.ts";
import { DEAD_ORDERS, GROUP_OF, JOB_TOPICS, MAILS, ORDERS, PARCELS, valueOf } from "./jobs.ts";
import type { JobTopic } from "./jobs.ts";
import type { Served } from "./server.ts";
import type { Stage } from "./stage.ts";
import { type Plan, Workers } from "./workers.ts";

const PARTITIONS_MAX = 4;
const KEYS = 3;
const PACKER = { group: GROUP_OF.orders, topic: ORDERS };

export class Pipeline {
  readonly workers: Workers;
  readonly #stage: Stage;
  #lastId = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.workers = new Workers(stage);
  }

  async createTopics({ replica, consumers }: Served): Promise<true> {
    const stage = this.#stage;
    for (const name of JOB_TOPICS) {
      if (replica.topicTable.named(name) === undefined) {
        const isLimited = name === PARCELS && stage.chance(0.5);
        const backlog = isLimited ? { "backlog.bytes.max": "1000" } : undefined;
        const settings = { ...KEEP, "retention.ms": "100", ...backlog };
        await replica.appends.changeTopic({ kind: "create", name, settings });
      }
      const settings = { order: this.workers.order };
      await consumers.work({ ...requestOf(GROUP_OF[name], name), settings }, { subject: "" });
    }
    const settings = stage.pick<TopicSettings>({}, { "retention.ms": "2000" }, KEEP);
    if (Object.keys(settings).length === 0) return true;
    await consumers.ensureDeadTopic(DEAD_ORDERS);
    await replica.appends.changeTopic({ kind: "set", name: DEAD_ORDERS, settings });
    return true;
  }

  startStorm(): void {
    const stage = this.#stage;
    const every = (perMinute: number, action: (served: Served) => Promise<unknown>): void =>
      stage.every(perMinute, () => stage.atLeader(action));
    for (const topic of JOB_TOPICS) this.workers.start(topic);
    every(40, (served) => Promise.all([1, 2, 3, 4, 5].map(() => this.produce(served, ORDERS))));
    every(80, (served) => this.produce(served, MAILS));
    every(30, (served) => this.#addPartition(served));
    every(5, ({ admin }) => admin.ask("redrive", PACKER, undefined));
    every(10, (served) => this.#discard(served));
    every(4, (served) => this.#deleteBefore(served));
    stage.every(8, async () => {
      const topic = stage.pick(...JOB_TOPICS);
      this.workers.kill(topic);
      await stage.sleep(stage.below(3_000));
      if (stage.isStormy) this.workers.start(topic);
    });
  }

  async produce({ replica }: Served, topic: JobTopic, plan?: Plan): Promise<true> {
    const stage = this.#stage;
    const id = ++this.#lastId;
    if (plan !== undefined) this.workers.plans.set(id, plan);
    const key = stage.below(KEYS + 1);
    // Some producers have not noticed the added partitions, so a key stays in several.
    const knownPartitions =
      1 + stage.below(replica.topicTable.named(topic)?.partitions.length ?? 1);
    const partition = key % knownPartitions;
    const record = {
      key: key === 0 ? null : Buffer.from(`k${key}`),
      // The output of a rejected job is its dead letter, which is as large as the job.
      value: valueOf(id, plan?.isRejected === true ? plan.outputBytes : 0),
    };
    const batch = encodeBatch([record], { nowMs: stage.world.clock().now() });
    const response = await replica.appends.appendBatch(batch, { to: { topic, partition } });
    const position = { partition, offset: response.baseOffset, receipt: response.receipt };
    stage.history.acknowledged.push({ topic, id, position });
    stage.count("jobs");
    return true;
  }

  async #addPartition({ replica }: Served): Promise<void> {
    const partitions = (replica.topicTable.named(ORDERS)?.partitions.length ?? Infinity) + 1;
    if (partitions > PARTITIONS_MAX) return;
    await replica.appends.changeTopic({ kind: "set", name: ORDERS, partitions });
  }

  async #discard({ replica, admin }: Served): Promise<void> {
    const letters = replica.topicTable.named(DEAD_ORDERS)?.partitions[0];
    if (letters === undefined) return;
    const from = letters.lowestOffset + this.#stage.below(3);
    if (from >= letters.nextOffset) return;
    this.#stage.history.discarded.add(from);
    await admin.ask("change", { ...PACKER, discard: [{ from, to: from + 1 }] }, undefined);
  }

  async #deleteBefore({ replica }: Served): Promise<void> {
    const { deletedBefore } = this.#stage.history;
    const partition = this.#stage.below(2);
    const offset = replica.topicTable.named(ORDERS)?.partitions[partition]?.nextOffset ?? 0;
    deletedBefore.set(partition, Math.max(offset, deletedBefore.get(partition) ?? 0));
    await replica.retention.removeBefore({ topic: ORDERS, partition }, offset);
  }
}
