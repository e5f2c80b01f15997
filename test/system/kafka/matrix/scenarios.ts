/** What the programs of `libraries.ts` must survive. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { connect } from "../../../../src/clients/node/index.ts";
import type { Client } from "../../../../src/clients/node/index.ts";
import { kafkaGapReadsMax } from "../../../../src/protocols/kafka/limits.ts";
import { API_VERSIONS, OFFSET_FETCH } from "../../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import { until } from "../../../support/until.ts";
import { AgentProcess } from "../../support/agent.ts";
import { ClusterProcesses } from "../../support/cluster.ts";
import { freePort } from "../../support/ports.ts";
import type { CommandLine } from "../clients/install.ts";
import { Application } from "./application.ts";
import { FetchTap } from "./fetch-tap.ts";

export type Scenario = (command: CommandLine, folder: string) => Promise<void>;

const NO_GROUP_DELAY = ["--kafka-group-delay", "0"];
/** Long enough for the franz-go program to close its idle connections. */
const IDLE_MS = 3_000;
/** Longer than the pause of franz-go after failed metadata, so that its later connections meet the limit too. */
const SLOT_INTERVAL_MS = 8_000;

/** The batches of each partition. A number is a record's value, and `x` is erased. */
const PARTITIONS: readonly (readonly string[])[] = [
  ["1", "2", "3", "x"],
  ["x 4 x 5 x x"],
  // More large erased batches than one read passes.
  [...Array.from({ length: 2 * kafkaGapReadsMax }, () => "X"), "6 7", "x", "x"],
  ["x", "x"],
];
const ALL_ERASED = 3;

/** The client reads to the end of partitions whose last records are erased, and then gets later records. */
export function erasedTail({ passesEmptyPartition = true } = {}): Scenario {
  return async (command, dataDir) => {
    const port = await freePort();
    using tap = new FetchTap(await freePort(), "127.0.0.1", port);
    await tap.listen();
    const flags = ["--kafka-port", `${port}`, "--advertise-kafka-addr", tap.address];
    await using server = new AgentProcess({ dataDir, flags: [...flags, ...NO_GROUP_DELAY] });
    await using client = connect(await server.ready);
    await createTopics(client, PARTITIONS.length);
    await fillPartitions(tap.address);
    const ends = PARTITIONS.map((batches) => batches.join(" ").split(" ").length);
    await client.eraseKey("orders", "x");
    if (!passesEmptyPartition) ends[ALL_ERASED] = 0;

    await using application = new Application(command, tap.address);
    await application.until(
      `the positions ${ends.join()}`,
      () => tap.positions.join() === ends.join(),
    );
    const expected = ["1", "2", "3", "4", "5", "6", "7"];
    for (const partition of PARTITIONS.keys()) {
      const value = `8${partition}`;
      expected.push(value);
      await client.topic("orders", { partition }).produce({ value });
    }
    await untilCopied(application, client, expected);
    assert.deepEqual(application.lines.toSorted(), expected);
  };
}

async function fillPartitions(broker: string): Promise<void> {
  const { CompressionTypes, Kafka, logLevel } = kafkajs;
  const producer = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING }).producer();
  await producer.connect();
  for (const [partition, batches] of PARTITIONS.entries()) {
    for (const batch of batches) {
      const messages = batch.split(" ").map((word) => ({
        partition,
        key: word.toLowerCase(),
        value: word === "X" ? word.repeat(900_000) : word,
      }));
      const compression = messages.length > 1 ? CompressionTypes.GZIP : CompressionTypes.None;
      await producer.send({ topic: "orders", messages, compression });
    }
  }
  await producer.disconnect();
}

/**
 * The leader, which is the client's first bootstrap server, is killed and stays dead. The followers have restarted
 * before, so they have forgotten what the client told them.
 */
export const deadLeader: Scenario = async (command, folder) => {
  await using cluster = await ClusterProcesses.start({
    folder,
    hasKafka: true,
    flags: NO_GROUP_DELAY,
  });
  await using client = connect(cluster.addresses.join());
  await createTopics(client, 1);
  await using application = new Application(command, cluster.kafkaAddresses);
  await client.topic("orders").produce({ value: "1" });
  await untilCopied(application, client, ["1"]);
  for (const follower of [1, 2]) {
    await cluster.end(follower, "SIGTERM");
    await cluster.run(follower);
  }
  await sleep(IDLE_MS);
  await cluster.end(await cluster.leader(), "SIGKILL");
  await client.topic("orders").produce({ value: "2" });
  await untilCopied(application, client, ["2"]);
  // Fetching may continue for a while without a coordinator. A commit shows that the group has found the new one.
  await client.topic("orders").produce({ value: "3" });
  const address = cluster.kafkaAddresses.split(",")[await cluster.leader()] ?? "";
  await application.until("a commit", async () => (await committedOffset(address)) >= 2);
  await untilCopied(application, client, ["3"]);
  assert.deepEqual([...new Set(application.lines)], ["1", "2", "3"]);
};

async function committedOffset(address: string): Promise<number> {
  using kafka = await KafkaClient.open(address);
  const request = { groupId: "copy", topics: [{ name: "orders", partitionIndexes: [0] }] };
  const { topics } = await kafka.ask(OFFSET_FETCH, 5, request);
  return topics[0]?.partitions[0]?.committedOffset ?? -1;
}

/** The client's first bootstrap server has lost its peers, so the client must try the second. */
export const leaderlessBootstrap: Scenario = async (command, folder) => {
  const options = { hasKafka: true, flags: NO_GROUP_DELAY };
  await using lost = await ClusterProcesses.start({
    ...options,
    folder: join(folder, "lost"),
    count: 2,
  });
  await using healthy = await ClusterProcesses.start({ ...options, folder, count: 1 });
  await using client = connect(healthy.addresses.join());
  await createTopics(client, 1);
  await client.topic("orders").produce({ value: "1" });
  await lost.end(0, "SIGKILL");
  await using survivor = lost.only(1);
  await until(async () => !(await survivor.servers()).servers.some(({ isLeader }) => isLeader));
  const [, leaderless] = lost.kafkaAddresses.split(",");
  await using application = new Application(command, `${leaderless},${healthy.kafkaAddresses}`);
  await untilCopied(application, client, ["1"]);
};

/** The server is at its connection limit, and frees one slot at a time. The client must retry without an error. */
export const connectionLimit: Scenario = async (command, dataDir) => {
  const descriptorsMax = 200;
  const port = await freePort();
  const address = `127.0.0.1:${port}`;
  const flags = ["--kafka-port", `${port}`, ...NO_GROUP_DELAY];
  const under = ["prlimit", `--nofile=${descriptorsMax}`];
  await using server = new AgentProcess({ dataDir, flags, under });
  {
    await using client = connect(await server.ready);
    await createTopics(client, 1);
    for (const value of ["1", "2"]) await client.topic("orders").produce({ value });
  }
  const others: KafkaClient[] = [];
  await assert.rejects(async () => {
    while (others.length < descriptorsMax) {
      const other = await KafkaClient.open(address);
      await other.ask(API_VERSIONS, 0, {});
      others.push(other);
    }
  });
  await using application = new Application(command, address);
  const freeing = setInterval(() => others.pop()?.[Symbol.dispose](), SLOT_INTERVAL_MS);
  await application
    .until("the second record", () => application.lines.includes("2"))
    .finally(() => clearInterval(freeing));
  assert.equal(application.stderr, "");
};

/** After the leader's death, the resolver settles on a list with `count` servers and the new leader. */
export function resolverSettles(count: number): Scenario {
  return async (command, folder) => {
    await using cluster = await ClusterProcesses.start({ folder });
    const leader = await cluster.leader();
    await using application = new Application(command, cluster.addresses[(leader + 1) % 3] ?? "");
    const { lines } = application;
    await application.until("the first response", () => lines.length > 0);
    await cluster.end(leader, "SIGKILL");
    await cluster.leader();
    await application.until("a pause in its requests", async () => {
      const before = lines.length;
      await sleep(IDLE_MS);
      return lines.length === before;
    });
    assert.equal(lines.at(-1), `${count} servers, 1 leader`);
  };
}

async function createTopics(client: Client, partitions: number): Promise<void> {
  await client.createTopic("orders", { partitions });
  await client.createTopic("copies");
}

function untilCopied(
  application: Application,
  client: Client,
  values: readonly string[],
): Promise<void> {
  return application.until(`copies of ${values.join()}`, async () => {
    const missing = new Set<unknown>(values);
    for await (const record of client.topic("copies").records({ from: "start" })) {
      missing.delete(record.text());
    }
    return missing.size === 0;
  });
}
