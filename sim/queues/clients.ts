/** Producers, workers, a Kafka group and an operator. They check nothing: the checker sees what is committed. */
import { asTransactional, encodeBatch } from "../../src/base/index.ts";
import type {
  ProducerStamp,
  TopicSettings,
  WorkRequest,
  WorkResult,
} from "../../src/base/index.ts";
import type { CommitReply } from "../../src/groups/kafka/core/index.ts";
import { OF_CLIENT } from "./checker.ts";
import type { Served } from "./server.ts";
import type { Stage } from "./stage.ts";

export const BY_AGE = "age";
export const TOPICS = [BY_AGE, "size", "total"] as const;
export type Topic = (typeof TOPICS)[number];
const PARTITIONS = 2;
export const KEEP: TopicSettings = { "retention.unfinished": "keep" };
const LIMITS: Readonly<Record<Topic, TopicSettings>> = {
  age: { "retention.ms": "100" },
  size: { "retention.bytes": "200", "retention.unfinished": "workers" },
  total: {},
};

/** The first group is permanent. The others are deleted, and come back as new groups. */
export const MAILER = "mailer";
export const VISITOR = "visitor";
const KAFKA = "kafka";

export class Clients {
  appends = 0;
  acknowledged = 0;
  readonly #stage: Stage;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** Only the topic with dead letters has a group from the start. */
  async createTopics({ replica, consumers }: Served): Promise<true> {
    for (const name of TOPICS) {
      if (replica.topicTable.named(name) !== undefined) continue;
      const settings = { ...KEEP, ...LIMITS[name] };
      await replica.appends.changeTopic({ kind: "create", name, partitions: PARTITIONS, settings });
    }
    await consumers.work(requestOf(MAILER, BY_AGE), { subject: "" });
    const name = `${BY_AGE}.${MAILER}.dead`;
    await consumers.ensureDeadTopic(name);
    await replica.appends.changeTopic({
      kind: "set",
      name,
      settings: { ...KEEP, "retention.ms": "1000" },
    });
    return true;
  }

  async produce({ replica }: Served, topic: Topic): Promise<void> {
    const to = { topic, partition: this.#stage.below(PARTITIONS) };
    this.appends += 1;
    await replica.appends.appendBatch(this.#batch(), { to });
    this.acknowledged += 1;
  }

  /** Appends records and commits offsets. */
  async transact(served: Served, topic: Topic): Promise<void> {
    const stage = this.#stage;
    const { transactions } = served.coordinator;
    const transactionalId = `writer-${stage.below(2)}`;
    const producer = await transactions.init({ transactionalId, timeoutMs: 1_200 }, {});
    await served.replica.appends.appendBatch(
      asTransactional(this.#batch({ ...producer, sequence: 0 })),
      {
        to: { topic, partition: stage.below(PARTITIONS) },
        transaction: { transactionalId, addsPartition: true },
      },
    );
    const own = { transactionalId, producer };
    await transactions.addOffsets({ ...own, opens: true }, {}, () =>
      this.commit(served, topic, true),
    );
    await stage.sleep(stage.below(400));
    const commit = stage.chance(0.6);
    await stage.atLeader(async ({ coordinator }) => {
      await coordinator.transactions.end({ ...own, commit, raisesEpoch: true }, {});
      stage.count("transactions");
    });
  }

  /** During the storm, it can omit a partition, or go back. */
  commit(
    { topics, coordinator }: Served,
    topic: Topic,
    isTransactional = false,
  ): Promise<CommitReply> {
    const stage = this.#stage;
    const { id: topicId, partitions = [] } = topics.listed.named(topic) ?? {};
    const offsets = partitions.flatMap(({ lowestOffset, stableOffset }, partition) => {
      if (stage.isStormy && stage.chance(0.1)) return [];
      const lag =
        stage.isStormy && stage.chance(0.3) ? stage.below(stableOffset - lowestOffset + 1) : 0;
      return {
        topicId,
        partition,
        offset: stableOffset - lag,
        leaderEpoch: -1,
        metadata: OF_CLIENT,
      };
    });
    const sender = { version: 0, generationId: -1, memberId: "", instanceId: null };
    const request = { kind: "commit", ...sender, offsets, isTransactional } as const;
    return coordinator.handle<"commit">(KAFKA, request, { subject: "", access: undefined });
  }

  /** Leases records, and reports their results. */
  async work({ consumers }: Served, group: string, topic: Topic, waitMs = 0): Promise<void> {
    const stage = this.#stage;
    const request = requestOf(group, topic);
    const { leases } = await consumers.work(
      { ...request, maxLeases: 100, waitMs },
      { subject: "" },
    );
    const mayDie = group === MAILER && topic === BY_AGE;
    const results = leases.map(({ lease, records }): WorkResult => {
      const offset = records[0]?.offset ?? 0;
      if (!stage.isStormy || stage.chance(0.85)) return { lease, offset, outcome: "done" };
      if (mayDie && stage.chance(0.6)) return { lease, offset, outcome: "reject" };
      return { lease, offset, outcome: stage.pick("fail", "release"), delayMs: stage.below(800) };
    });
    if (results.length > 0) await consumers.work({ ...request, results }, { subject: "" });
  }

  /** A change that makes records unfinished again. */
  async rewind(served: Served, topic: Topic): Promise<void> {
    const stage = this.#stage;
    const { admin, consumers } = served;
    const kind = stage.pick("resets", "resets", "newGroups", "redrives", "commits");
    if (kind === "resets") {
      await admin.ask("reset", { group: stage.pick(MAILER, KAFKA), topic, to: "start" }, undefined);
    } else if (kind === "newGroups") {
      await consumers.work(requestOf(VISITOR, topic), { subject: "" });
    } else if (kind === "commits") {
      await this.commit(served, topic);
    } else {
      await admin.ask("redrive", { group: MAILER, topic: BY_AGE }, undefined);
    }
    stage.count(kind);
  }

  async deleteGroup({ admin }: Served, topic: Topic): Promise<void> {
    const group = this.#stage.pick(VISITOR, VISITOR, VISITOR, KAFKA);
    await admin.ask("reset", { group, topic, to: "none" }, undefined);
  }

  #batch(stamp?: ProducerStamp): Uint8Array {
    const stage = this.#stage;
    const records = Array.from({ length: 1 + stage.below(3) }, () => ({
      key: Buffer.from(`k${stage.below(20)}`),
      value: Buffer.alloc(stage.below(60)),
    }));
    return encodeBatch(records, { nowMs: stage.world.clock().now(), stamp });
  }
}

export function requestOf(group: string, topic: string): WorkRequest {
  const settings = { leaseMs: 1_000, order: topic === BY_AGE ? "key" : "none" } as const;
  return {
    group,
    topic,
    worker: "w",
    requestId: "",
    results: [],
    maxLeases: 0,
    runRecords: 0,
    waitMs: 0,
    settings,
  };
}
