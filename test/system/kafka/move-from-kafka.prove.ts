/** Follows `docs/move-from-kafka.md` with MirrorMaker and Apache Kafka: in, back, and in again. */
import assert from "node:assert/strict";
import { join } from "node:path";
import kafkajs from "kafkajs";
import type { Message } from "kafkajs";
import { KafkaSetup } from "../../../bench/peers/kafka.ts";
import { BATCH_CODEC, EFFECTIVE_SETTINGS } from "../../../src/base/index.ts";
import { TOPIC_CONFIGS } from "../../../src/protocols/kafka/topic-configs.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { AgentProcess } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";
import { Manual } from "./migration/manual.ts";
import { LARGE_BYTES, ORDERS, PARTITIONS, Side, STEP_RECORDS } from "./migration/side.ts";
import { withOutput } from "./tools/java.ts";
import { until } from "./tools/until.ts";

const GROUP = "billing";
const MONTH_MS = 30 * 86_400_000;
const KEYS = 30;

/** Values for our own settings. One that is missing here is tested with its default. */
const OWN_VALUES: Readonly<Record<string, string>> = {
  "delete.when.empty": "true",
  "erased.records": "skip",
  "retention.unfinished": "keep",
  "schema.validation": "value",
};

/** All our own settings, and others that this Kafka rejects. */
const REJECTED_BY_KAFKA: readonly string[] = [
  ...Object.entries(EFFECTIVE_SETTINGS)
    .filter(([name]) => !TOPIC_CONFIGS.has(name))
    .map(([name, { fallback }]) => `${name}=${OWN_VALUES[name] ?? fallback}`),
  "owner=billing",
  "remote.storage.enable=true",
  "message.format.version=3.0",
];

interface Site {
  readonly manual: Manual;
  readonly kafka: Side;
  readonly ours: Side;
  /** The topics to migrate. */
  readonly topics: string[];
}

function messagesOf(value: string, ageMs = 0): Message[] {
  const timestamp = String(Date.now() - ageMs);
  return Array.from({ length: KEYS }, (_, at) => ({ key: `key-${at}`, value, timestamp }));
}

async function writeEach(side: Side, step: string): Promise<void> {
  await side.send("users", [...messagesOf(step), { key: "key-1", value: null }]);
  await side.transact("payments", messagesOf(step), "commit");
  await side.transact("payments", messagesOf("aborted"), "abort");
  await side.send("audit", messagesOf(step, MONTH_MS));
  // This topic has the default size limit, so the large record fits only if it is compressed.
  const documents = [...messagesOf(step), { key: "large", value: step.padEnd(LARGE_BYTES) }];
  await side.send("documents", documents, kafkajs.CompressionTypes.GZIP);
}

async function fillKafka({ kafka, topics }: Site): Promise<void> {
  const large = { "max.message.bytes": String(2 * LARGE_BYTES) };
  await until("Kafka has started", () => kafka.create(ORDERS, large));
  await kafka.create("users", { "cleanup.policy": "compact" });
  await kafka.create("payments");
  await kafka.create("audit", { "retention.ms": "-1" });
  await kafka.create("documents");
  topics.push(ORDERS, "users", "payments", "audit", "documents");
  await kafka.writeOrders("before");
  await kafka.drain(GROUP);
  await writeEach(kafka, "in Kafka");
  // With this, the offsets of the copy differ.
  const partitions = [{ partition: 0, offset: "10" }];
  await kafka.admin.deleteTopicRecords({ topic: ORDERS, partitions });
}

async function fillOurs({ manual, ours, topics }: Site): Promise<void> {
  await writeEach(ours, "in proglog");
  await manual.run("proglog cluster erase --topic users --key key-2");
  // These have no retention, and the two below inherit the server's.
  for (const [at, setting] of REJECTED_BY_KAFKA.entries()) {
    const topic = `setting-${at}`;
    await manual.run(`proglog topic create ${topic} -p ${PARTITIONS}`);
    await ours.send(topic, messagesOf(setting, MONTH_MS));
    await manual.run(`proglog topic set ${topic} --set ${setting}`);
    topics.push(topic);
  }
  for (const [topic, ageMs] of Object.entries({ past: MONTH_MS, future: -MONTH_MS })) {
    await ours.create(topic);
    await ours.send(topic, messagesOf(topic, ageMs));
    topics.push(topic);
  }
}

/** Rejects if the digests differ. */
function compare({ manual }: Site, topic: string): Promise<string> {
  const command = topic === "users" ? "digest.sh --latest" : "digest.sh";
  return manual.run(manual.block("digest.sh", [topic]).replaceAll("digest.sh", command));
}

/** Kafka has applied retention when it has deleted month-old records from a topic with its defaults. */
async function untilRetentionRan({ kafka }: Site, topic: string): Promise<void> {
  await kafka.create(topic);
  await kafka.send(topic, messagesOf("old", MONTH_MS));
  await until("Kafka has applied its retention", async () => {
    const ends = await kafka.admin.fetchTopicOffsets(topic);
    return ends.every(({ low, high }) => low === high) || undefined;
  });
}

/** Copies the topics and cuts over. Returns the number of records in the copy. */
async function move(site: Site, step: string, source: Side, target: Side): Promise<number> {
  const { manual, topics } = site;
  const isRollback = target === site.kafka;
  const file = isRollback ? "to-kafka.properties" : "from-kafka.properties";
  const copied = (topic: string) => until(`${step}: ${topic} is equal`, () => compare(site, topic));
  await using maker = await manual.startMirrorMaker(file, topics);
  await withOutput([maker], async () => {
    await until("the topic is created", async () =>
      (await target.admin.listTopics()).find((name) => name === ORDERS),
    );
    await copied(ORDERS);
    await source.writeOrders("during");
    await source.drain(GROUP);
    for (const topic of topics) await copied(topic);
    await until("the group is copied", async () => {
      const [found] = await target.admin.fetchOffsets({ groupId: GROUP, topics: [ORDERS] });
      return found?.partitions.find(({ offset }) => offset !== "-1");
    });
  });
  await maker.end("SIGTERM");
  await untilRetentionRan(site, `expiring-${step}`);
  let records = 0;
  for (const topic of topics) {
    await compare(site, topic);
    const ends = await target.admin.fetchTopicOffsets(topic);
    const count = ends.reduce((sum, { low, high }) => sum + Number(high) - Number(low), 0);
    assert.ok(count >= KEYS, `${step}: ${topic} has only ${count} records`);
    records += count;
  }
  assert.equal(await target.codecOf("documents"), BATCH_CODEC.gzip);
  assert.deepEqual(await target.drain(`copy-${step}`), await source.drain(`original-${step}`));

  const reset = manual.block("--reset-offsets").replace(site.ours.address, target.address);
  const uncopiedGroup = `uncopied-${step}`;
  await manual.run(reset.replace(GROUP, `${GROUP} --group ${uncopiedGroup}`));
  await target.writeOrders("after");
  for (const group of [GROUP, uncopiedGroup]) {
    const steps = (await target.drain(group)).flat().map((line) => line.split(",").at(-1));
    assert.deepEqual(steps, new Array(STEP_RECORDS).fill("after"));
  }
  await assert.rejects(compare(site, ORDERS), { stdout: /^< orders/m });
  return records;
}

async function run(folder: string): Promise<Figures> {
  const setup = await KafkaSetup.format(join(folder, "kafka"), [
    "log.retention.check.interval.ms=1000",
  ]);
  await using broker = await setup.start();
  const port = await freePort();
  const flags = ["--kafka-port", String(port), "--kafka-group-delay", "0"];
  flags.push("--kafka-topic-retention-ms", String(12 * MONTH_MS));
  await using server = new AgentProcess({ dataDir: join(folder, "proglog"), flags });
  const rpc = await server.ready;
  await using kafka = new Side(setup.address);
  await using ours = new Side(`127.0.0.1:${port}`);
  const manual = new Manual(folder, { kafka: kafka.address, proglog: ours.address, rpc });
  const site: Site = { manual, kafka, ours, topics: [] };

  await fillKafka(site);
  const there = await move(site, "in", kafka, ours);
  await fillOurs(site);
  await manual.run(manual.block("kafka:9092 --delete", site.topics));
  const back = await move(site, "back", ours, kafka);
  await writeEach(kafka, "in Kafka again");
  await manual.run(manual.block("proglog:9092 --delete", site.topics));
  const again = await move(site, "again", kafka, ours);
  assert.ok(!broker.hasEnded);
  return { there, back, again, topics: site.topics.length };
}

export const proof: Proof = {
  name: "move-from-kafka",
  title: "MirrorMaker 2 moves topics and a group from Apache Kafka, back, and in again",
  parts: 1,
  run: () => inFolder(run),
  summary: (parts) =>
    `${total(parts, "there")} records copied in, ${total(parts, "back")} back and ${total(parts, "again")} in again, in up to ${total(parts, "topics")} topics; all digests matched after Kafka's retention check, and the group missed and repeated no record`,
};
