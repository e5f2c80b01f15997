/** The steps of `docs/move-from-kafka.md`, with the settings from that page, against Apache Kafka. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import kafkajs from "kafkajs";
import type { Admin, Kafka } from "kafkajs";
import { KafkaSetup } from "../../../bench/peers/kafka.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { root } from "../../support/root.ts";
import { AgentProcess, proglog } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";
import { classPath, MIRROR_MAKER } from "./tools/install.ts";
import { JavaProcess, withOutput } from "./tools/java.ts";
import { until } from "./tools/until.ts";

const [topic, GROUP] = ["orders", "billing"];
const PARTITIONS = 3;
const STEP_RECORDS = 300;
const LARGE_BYTES = 5_000_000;

/** The programs of one cluster. A record is a line with all that a copy must keep. */
class Side implements AsyncDisposable {
  readonly address: string;
  readonly admin: Admin;
  readonly #kafka: Kafka;

  constructor(address: string) {
    this.address = address;
    this.#kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
    this.admin = this.#kafka.admin();
  }

  async write(step: string): Promise<void> {
    const producer = this.#kafka.producer({ idempotent: true });
    await producer.connect();
    const messages = Array.from({ length: STEP_RECORDS }, (_, at) => ({
      key: `${step}-${at}`,
      value: String(at).padEnd(at === 1 ? LARGE_BYTES : 100),
      headers: { step },
    }));
    await producer.send({ topic, messages }).finally(() => producer.disconnect());
  }

  /** Reads up to the end, and commits. */
  async drain(groupId: string): Promise<string[][]> {
    const lines = Array.from({ length: PARTITIONS }, (): string[] => []);
    const consumer = this.#kafka.consumer({ groupId, maxWaitTimeInMs: 200 });
    try {
      await consumer.subscribe({ topic, fromBeginning: true });
      await consumer.run({
        eachMessage: ({ partition, message: { key, value, timestamp, headers } }) => {
          lines[partition]?.push([key, crc32(value ?? ""), timestamp, headers?.["step"]].join());
          return Promise.resolve();
        },
      });
      await until(`${groupId} has no lag`, async () => {
        const [committed] = await this.admin.fetchOffsets({ groupId, topics: [topic] });
        const ends = await this.admin.fetchTopicOffsets(topic);
        const isAtEnd = ends.every(({ partition, high }) =>
          committed?.partitions.some(
            (each) => each.partition === partition && each.offset === high,
          ),
        );
        return isAtEnd || undefined;
      });
    } finally {
      await consumer.disconnect();
    }
    return lines;
  }

  async count(): Promise<number> {
    // A request for its offsets could create the topic.
    if (!(await this.admin.listTopics()).includes(topic)) return 0;
    const ends = await this.admin.fetchTopicOffsets(topic);
    return ends.reduce((sum, { low, high }) => sum + Number(high) - Number(low), 0);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.admin.disconnect();
  }
}

function settingsFor(source: Side, target: Side): string {
  const page = readFileSync(join(root, "docs", "move-from-kafka.md"), "utf8");
  const settings =
    /```properties\n([^`]+)```/.exec(page)?.[1] ?? assert.fail("the page has no settings");
  return settings
    .replace("kafka:9092", source.address)
    .replace("proglog:9092", target.address)
    .replaceAll("factor = 3", "factor = 1");
}

/** Returns the number of compared records. `toEnd` moves the group to the end of the copy. */
async function move(
  source: Side,
  target: Side,
  folder: string,
  toEnd: () => Promise<unknown>,
): Promise<number> {
  const file = join(folder, "move.properties");
  writeFileSync(file, settingsFor(source, target));
  const main = "org.apache.kafka.connect.mirror.MirrorMaker";
  const args = [file, "--clusters", "new"];
  await using maker = new JavaProcess({
    classPath: await classPath(MIRROR_MAKER),
    main,
    args,
    folder,
  });
  const copied = () =>
    until(
      "the copy is complete",
      async () => (await target.count()) >= (await source.count()) || undefined,
    );
  await withOutput([maker], async () => {
    await copied();
    await source.write("during");
    await source.drain(GROUP);
    await copied();
    await until("the group is copied", async () =>
      (await target.admin.listGroups()).groups.find(({ groupId }) => groupId === GROUP),
    );
  });
  await maker.end("SIGTERM");
  const original = await source.drain("original");
  assert.deepEqual(await target.drain("copy"), original);
  await toEnd();
  await target.write("after");
  const steps = (await target.drain(GROUP)).flat().map((line) => line.split(",").at(-1));
  assert.deepEqual(steps, new Array(STEP_RECORDS).fill("after"));
  return original.flat().length;
}

async function run(folder: string): Promise<Figures> {
  const setup = await KafkaSetup.format(join(folder, "kafka"), ["auto.create.topics.enable=false"]);
  await using broker = await setup.start();
  const port = await freePort();
  const flags = ["--kafka-port", String(port), "--kafka-group-delay", "0"];
  await using server = new AgentProcess({ dataDir: join(folder, "proglog"), flags });
  const address = await server.ready;
  await using kafka = new Side(setup.address);
  await using ours = new Side(`127.0.0.1:${port}`);
  const configEntries = [{ name: "max.message.bytes", value: String(2 * LARGE_BYTES) }];
  const topics = [{ topic, numPartitions: PARTITIONS, configEntries }];
  await until("Kafka has started", () => kafka.admin.createTopics({ topics }));
  await kafka.write("before");
  await kafka.drain(GROUP);
  // With this, the offsets of the copy differ.
  await kafka.admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: "10" }] });
  const there = await move(kafka, ours, folder, () =>
    proglog(address, "group", "reset", GROUP, "--topic", topic, "--to", "end"),
  );

  await kafka.admin.deleteGroups([GROUP]);
  await kafka.admin.deleteTopics({ topics: [topic] });
  const back = await move(ours, kafka, folder, async () => {
    const partitions = await kafka.admin.fetchTopicOffsets(topic);
    await kafka.admin.setOffsets({ groupId: GROUP, topic, partitions });
  });
  assert.ok(!broker.hasEnded);
  return { there, back };
}

export const proof: Proof = {
  name: "move-from-kafka",
  title: "MirrorMaker 2 moves a topic and its group from Apache Kafka, and back",
  parts: 1,
  run: () => inFolder(run),
  summary: (parts) =>
    `${total(parts, "there")} records copied and ${total(parts, "back")} copied back, some of 5 MB; the group missed and repeated none`,
};
