/** An application of Kafka Streams on three servers, whose instances and servers are killed. */
import assert from "node:assert/strict";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import kafkajs from "kafkajs";
import type { Admin } from "kafkajs";
import { connect } from "../../../../src/clients/node/index.ts";
import { proglog } from "../../support/agent.ts";
import { ClusterProcesses } from "../../support/cluster.ts";
import { COMPACTION_FLAGS, compactNow, untilCompacted } from "../../support/compaction.ts";
import { classPath, TOOLS } from "./install.ts";
import { JavaProcess, withOutput } from "./java.ts";
import { until } from "./until.ts";

const GROUP = "word-count";
/** The topics that the application creates for itself. */
const REPARTITION = "word-count-words-repartition";
const CHANGELOG = "word-count-totals-changelog";
const PARTITIONS = 4;

const WORDS = 50;
const LINES_PER_ROUND = 400;
const WORDS_PER_LINE = 5;

export interface WordCounts {
  readonly kills: number;
  readonly words: number;
  /** The records of the changelog that its first rounds removed. */
  readonly removed: number;
}

/**
 * In each round, an instance is killed, and then the leader of the servers while lines are counted. Every
 * total must be exact. With `at_least_once`, Kafka Streams promises that only if a killed instance has
 * committed all that it has read, so the lines before it are counted first. With `exactly_once_v2`, each
 * kill waits for an open transaction.
 *
 * The changelog is compacted meanwhile. At the end, an instance without local state restores all totals from it.
 */
export async function countWords(
  folder: string,
  rounds: number,
  guarantee: "at_least_once" | "exactly_once_v2" = "at_least_once",
): Promise<WordCounts> {
  const path = await classPath(TOOLS);
  await using cluster = await ClusterProcesses.start({
    folder: join(folder, "servers"),
    flags: COMPACTION_FLAGS,
    hasKafka: true,
  });
  await using client = connect(cluster.addresses.join(","));
  const [address = ""] = cluster.addresses;
  await proglog(address, "topic", "create", "lines", "--partitions", `${PARTITIONS}`);
  await proglog(address, "topic", "create", "counts");
  const instance = (name: string): JavaProcess => {
    const own = join(folder, name);
    mkdirSync(own);
    const args = [cluster.kafkaAddresses, join(own, "state"), guarantee];
    return new JavaProcess({ classPath: path, main: "WordCount", args, folder: own });
  };
  const { Kafka, logLevel } = kafkajs;
  const brokers = cluster.kafkaAddresses.split(",");
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING });
  const admin = kafka.admin();
  const producer = kafka.producer({ idempotent: true });
  await Promise.all([admin.connect(), producer.connect()]);
  const totals = new Map<string, number>();
  let line = 0;

  const write = async (): Promise<void> => {
    const messages = Array.from({ length: LINES_PER_ROUND }, () => {
      line += 1;
      const words = Array.from(
        { length: WORDS_PER_LINE },
        (_, at) => `w${(line * (at + 1)) % WORDS}`,
      );
      for (const word of words) totals.set(word, (totals.get(word) ?? 0) + 1);
      return { value: words.join(" ") };
    });
    await producer.send({ topic: "lines", messages });
  };
  /** Writes lines, runs `then`, and checks all totals when the lines are counted. */
  const count = async (then?: () => Promise<unknown>): Promise<void> => {
    await write();
    await then?.();
    // An open transaction hides the end of a topic from `isCommitted`.
    await until("the totals are reached", async () => {
      const counts = await readCounts(cluster);
      return [...totals].every(([word, total]) => (counts.get(word) ?? 0) >= total) || undefined;
    });
    await until("all lines are read", () => isCommitted(admin, "lines"));
    await until("all words are counted", () => isCommitted(admin, REPARTITION));
    assert.deepEqual(await readCounts(cluster), new Map([...totals].sort()));
  };
  const beforeKill = async (): Promise<void> => {
    if (guarantee === "at_least_once") return;
    await until("a transaction is open", async () => {
      await write();
      return (await hasOpenTransaction(cluster, admin)) || undefined;
    });
  };
  const untilBoth = (): Promise<true> =>
    until("both instances take part", async () => {
      const [group] = (await admin.describeGroups([GROUP])).groups;
      return (group?.state === "Stable" && group.members.length === 2) || undefined;
    });

  await using first = instance("first");
  await using second = instance("second");
  const restore = async (): Promise<void> => {
    await Promise.all([first.end("SIGKILL"), second.end("SIGKILL")]);
    await untilCompacted(client, CHANGELOG);
    rmSync(join(folder, "first", "state"), { recursive: true });
    first.start();
    await count();
  };
  const run = async (): Promise<number> => {
    await untilBoth();
    await count();
    await count();
    const removed = await compactNow(client, CHANGELOG);
    for (let round = 0; round < rounds; round++) {
      const killed = round % 2 === 0 ? first : second;
      await beforeKill();
      await killed.end("SIGKILL");
      await count();
      killed.start();
      await untilBoth();
      await count();
      const leader = await cluster.leader();
      await beforeKill();
      await count(() => cluster.end(leader, "SIGKILL"));
      await cluster.run(leader);
    }
    await checkInternalTopics(admin);
    await restore();
    return removed;
  };
  try {
    const removed = await withOutput([first, second], run);
    return { kills: 2 * rounds, words: line * WORDS_PER_LINE, removed };
  } finally {
    await Promise.all([admin.disconnect(), producer.disconnect()]);
  }
}

/** Whether the application has committed everything that the topic has. */
async function isCommitted(admin: Admin, topic: string): Promise<true | undefined> {
  const ends = await admin.fetchTopicOffsets(topic);
  const [committed] = await admin.fetchOffsets({ groupId: GROUP, topics: [topic] });
  const isAll = ends.every(({ partition, offset }) => {
    const own = committed?.partitions.find((each) => each.partition === partition);
    return offset === "0" || own?.offset === offset;
  });
  return isAll || undefined;
}

/** The ends of Kafka's admin client are the stable offsets, and ours are the high watermarks. */
async function hasOpenTransaction(cluster: ClusterProcesses, admin: Admin): Promise<boolean> {
  await using client = cluster.only(await cluster.leader());
  const { next } = await client.topic(REPARTITION, { partition: 0 }).offsets();
  const ends = await admin.fetchTopicOffsets(REPARTITION);
  return ends.some(({ partition, offset }) => partition === 0 && Number(offset) < next);
}

/** The last count of each word. */
async function readCounts(cluster: ClusterProcesses): Promise<Map<string, number>> {
  await using client = cluster.only(await cluster.leader());
  const counts = new Map<string, number>();
  for await (const record of client.topic("counts").records({ consistency: "linearizable" })) {
    counts.set(Buffer.from(record.key ?? []).toString(), Number(record.text()));
  }
  return new Map([...counts].sort());
}

async function checkInternalTopics(admin: Admin): Promise<void> {
  const { topics } = await admin.fetchTopicMetadata({ topics: [REPARTITION, CHANGELOG] });
  for (const { name, partitions } of topics) assert.equal(partitions.length, PARTITIONS, name);
  const resources = [
    {
      type: kafkajs.ConfigResourceTypes.TOPIC,
      name: CHANGELOG,
      configNames: ["cleanup.policy"],
    },
  ];
  const { resources: described } = await admin.describeConfigs({
    resources,
    includeSynonyms: false,
  });
  assert.equal(described[0]?.configEntries[0]?.configValue, "compact");
  await until("counted words are deleted", async () => {
    const offsets = await admin.fetchTopicOffsets(REPARTITION);
    return offsets.every(({ low, high }) => low === high) || undefined;
  });
}
