/** A record that exceeds its topic's limit only after decompression passes every feature, with every codec. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { BATCH_CODEC, batchCodec, limits } from "../../src/base/index.ts";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { RegistryApi } from "../schemas/registry-api.ts";
import { startCluster } from "../support/cluster.ts";
import { packed } from "../support/compressed.ts";
import { hearing } from "../support/heard.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { beginCli, startServer, succeeds } from "../support/server.ts";

const INVALID_RECORD = 87;
const SCHEMA = {
  schemaType: "JSON",
  schema: '{"type":"object","properties":{"id":{"type":"integer"}}}',
};

type Value = Uint8Array | string | null;

/** Larger than any batch of a topic with the default limit. */
const documentOf = (id: unknown): string => JSON.stringify({ text: "x".repeat(2_200_000), id });
const recordOf = (key: string, value: string) => ({
  key: Buffer.from(key),
  value: Buffer.from(value),
});
/** A failed comparison of the values themselves would print them. */
const printOf = (value: Value): string => (value ? `${value.length}, ${crc32(value)}` : "none");

async function assertYields(
  records: AsyncIterable<{ readonly value: Value }>,
  values: readonly Value[],
): Promise<void> {
  const prints: string[] = [];
  for await (const { value } of records) prints.push(printOf(value));
  assert.deepEqual(prints, values.map(printOf));
}

function assertHas(client: Client, topic: string, values: readonly Value[]): Promise<void> {
  return assertYields(client.topic(topic).records({ consistency: "linearizable" }), values);
}

async function exported(...flags: readonly string[]): Promise<Buffer> {
  const run = beginCli(["log", "export", ...flags]);
  run.stdout.setEncoding("latin1");
  const { code, stdout, stderr } = await run.ended;
  assert.equal(code, 0, stderr);
  return Buffer.from(stdout, "latin1");
}

/** The codecs of the batches that contain a large record. */
async function codecsIn(client: Client, topic: string): Promise<number[]> {
  const codecs = new Set<number>();
  for await (const batches of client.topic(topic).batches()) {
    for (const batch of batches) if (batch.length > 1_000) codecs.add(batchCodec(batch));
  }
  return [...codecs];
}

for (const codec of ["gzip", "lz4", "zstd"] as const) {
  test(`large records in ${codec} batches`, async (t) => {
    const heard = hearing();
    const cluster = await startCluster(t, 2, {
      settings: { kafkaPort: "auto", compactionInterval: 200, compactionBytesPerSecond: 0 },
      optionsFor: () => ({ observer: heard.observer }),
    });
    const leader = await cluster.untilLed();
    const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
    const address = ["--address", leader.rpcAddress];
    await using client = connect(`ipv4:${follower.rpcAddress}`);
    const page = connectOverHttp(`http://${follower.rpcAddress}`);
    using kafka = await KafkaClient.open(leader.kafkaAddress ?? "");
    /** Resolves with Kafka's error code. */
    const send = async (name: string, ...records: ReturnType<typeof recordOf>[]) => {
      const partitionData = [{ index: 0, records: packed(records, codec) }];
      const request = { acks: -1, timeoutMs: 60_000, topicData: [{ name, partitionData }] };
      return (await kafka.ask(PRODUCE, 9, request)).responses[0]?.partitionResponses[0]?.errorCode;
    };
    const first = documentOf(1);
    const second = documentOf(2);
    const values = [first, "small", second];
    for (const name of ["documents", "keys"]) {
      await client.createTopic(name);
      assert.equal(await send(name, recordOf("a", first), recordOf("b", "small")), 0);
      await client.topic(name).produceBatches([packed([recordOf("c", second)], codec)], 2);
    }

    await t.test("are read and searched over gRPC and HTTP", async () => {
      await assertHas(client, "documents", values);
      for (const topic of [client.topic("documents"), page.topic("documents")]) {
        await assertYields(topic.records({ from: 1 }), values.slice(1));
        assert.equal(printOf((await topic.read(0)).value), printOf(first));
        const offsets: number[] = [];
        for await (const { records } of topic.search({ text: '"id":2', recordBytesMax: 100 })) {
          offsets.push(...records.map(({ offset }) => offset));
        }
        assert.deepEqual(offsets, [2]);
      }
    });

    await t.test("are postponed, retried, dead-lettered and redriven", async () => {
      const backoff = { delayMsMin: 1, delayMsMax: 1 };
      const options = { follow: false, attempts: 2, backoff, onError: () => undefined };
      const deliveries: string[] = [];
      const topic = client.topic("documents");
      await topic.consumer("work", options).run((record) => {
        if (record.offset !== 0) return;
        if (deliveries.push(printOf(record.value)) === 1) record.postpone(1);
        else throw new Error("not yet");
      });
      await assertHas(client, "documents.work.dead", [first]);
      const listed: string[] = [];
      for await (const { record } of topic.jobs("work", { state: "dead" })) {
        listed.push(printOf(record.value));
      }
      assert.deepEqual(listed, [printOf(first)]);
      assert.ok(await topic.retryJob("work", { offset: 0 }));
      await page
        .topic("documents")
        .consumer("work", options)
        .run((record) => void deliveries.push(printOf(record.value)));
      assert.deepEqual(deliveries, new Array(4).fill(printOf(first)));
    });

    await t.test("are validated against a schema", async () => {
      await client.createTopic("valid", { settings: { "schema.validation": "value" } });
      await new RegistryApi(leader.rpcAddress).register("valid-value", SCHEMA);
      assert.equal(await send("valid", recordOf("a", first)), 0);
      assert.equal(await send("valid", recordOf("a", documentOf("one"))), INVALID_RECORD);
    });

    await t.test("are erased and compacted, and survive that of their neighbours", async () => {
      await succeeds(["cluster", "erase", "--topic", "keys", "--key", "b", ...address]);
      await succeeds(["cluster", "erase", "--topic", "keys", "--key", "c", ...address]);
      await assertHas(client, "keys", [first, null, null]);
      assert.equal(await send("keys", recordOf("d", first), recordOf("d", second)), 0);
      await client.changeTopic("keys", { settings: COMPACT_AT_ONCE });
      await heard.told("compaction.finished", (fields) => fields["end_offset"] === 5);
      await assertHas(client, "keys", [first, second]);
    });

    const copied = { documents: values, "documents.work.dead": [first], keys: [first, second] };

    await t.test("are mirrored with gzip", async (t) => {
      const { rpcAddress } = await startServer(t);
      await using reader = connect(rpcAddress);
      const mirror = ["mirror", "--until-end", "--from", leader.rpcAddress, "--to", rpcAddress];
      for (const [topic, expected] of Object.entries(copied)) {
        await succeeds([...mirror, "--topic", topic, "--partition", "all"]);
        await assertHas(reader, topic, expected);
        assert.deepEqual(await codecsIn(reader, topic), [BATCH_CODEC.gzip]);
      }
    });

    await t.test("are restored from a backup, and exported and imported", async (t) => {
      const backup = join(cluster.folder, "backup");
      const dataDir = join(cluster.folder, "restored");
      await succeeds(["backup", backup, ...address]);
      await succeeds(["restore", backup, "--data-dir", dataDir]);
      const assertComplete = async (dataDir: string): Promise<void> => {
        await using server = await startServer(t, { dataDir });
        await using reader = connect(server.rpcAddress);
        for (const [topic, expected] of Object.entries(copied)) {
          await assertHas(reader, topic, expected);
        }
      };
      await assertComplete(dataDir);
      for (const format of ["json", "batches"]) {
        const file = join(cluster.folder, format);
        const imported = `${file}-imported`;
        for (const topic of Object.keys(copied)) {
          const flags = ["--topic", topic, "--partition", "all", "--format", format];
          writeFileSync(file, await exported(dataDir, ...flags));
          await succeeds(["log", "import", file, "--format", format, "--data-dir", imported]);
        }
        await assertComplete(imported);
      }
    });
  });
}

test("a record that only gzip fits into a batch is produced, compacted and mirrored", async (t) => {
  const heard = hearing();
  const settings = { compactionInterval: 10, compactionBytesPerSecond: 0 };
  const source = await startServer(t, settings, { observer: heard.observer });
  const target = await startServer(t);
  const value = randomBytes(1_600_000).toString("hex");
  await using client = connect(source.rpcAddress, { recordBytesMax: limits.largeRecordBytesMax });
  await client.createTopic("documents");
  await using producer = client.topic("documents").producer({ compression: "gzip" });
  for (const each of ["old", value]) await (await producer.send({ key: "a", value: each })).ack;
  await client.changeTopic("documents", { settings: COMPACT_AT_ONCE });
  await heard.told("compaction.finished", (fields) => fields["end_offset"] === 2);

  const addresses = ["--from", source.rpcAddress, "--to", target.rpcAddress];
  await succeeds(["mirror", "documents", "--until-end", ...addresses]);
  await using reader = connect(target.rpcAddress);
  await assertHas(reader, "documents", [value]);
});
