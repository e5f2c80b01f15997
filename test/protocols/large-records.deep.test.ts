/** Records above the default limits pass every port and every feature of a cluster. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { decodeBatch, encodeBatch, isCompressed, limits } from "../../src/base/index.ts";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { compressBatch } from "../../src/storage/compression/index.ts";
import { RawProducer } from "../kafka/raw-producer.ts";
import { startCluster, until } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli, startServer, succeeds } from "../support/server.ts";

const recordBytesMax = limits.largeRecordBytesMax;
/** Above the size of an entry without the level. */
const LARGE = randomBytes(3_200_000);
const TEXT = "x".repeat(LARGE.length);
const settings = { "max.message.bytes": "2147483647" };

/** A failed comparison of the values themselves would print them. */
function printOf(value: Uint8Array | string | null | undefined): string {
  return value ? `${value.length} bytes, ${crc32(value)}` : "none";
}

async function printsIn(records: AsyncIterable<{ value: Uint8Array | null }>): Promise<string[]> {
  const prints: string[] = [];
  for await (const { value } of records) prints.push(printOf(value));
  return prints;
}

async function assertHas(
  client: Client,
  topic: string,
  values: readonly (Uint8Array | string | null)[],
): Promise<void> {
  const records = client.topic(topic).records({ consistency: "linearizable" });
  assert.deepEqual(await printsIn(records), values.map(printOf));
}

test("large records", async (t) => {
  const heard = hearing();
  const cluster = await startCluster(t, 2, {
    settings: { kafkaPort: "auto", compactionInterval: 200, compactionBytesPerSecond: 0 },
    optionsFor: () => ({ observer: heard.observer }),
  });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  const address = ["--address", leader.rpcAddress];
  await using client = connect(`ipv4:${follower.rpcAddress}`, {
    recordBytesMax,
    timeoutMs: 120_000,
  });
  const page = connectOverHttp(`http://${follower.rpcAddress}`, { recordBytesMax });
  for (const name of ["ports", "kafka", "jobs", "results", "keys"]) {
    await client.createTopic(name, { settings });
  }
  await client.createTopic("small");

  await t.test("pass gRPC and HTTP at a follower", async () => {
    await client.produceAll([{ topic: "ports", records: [{ value: LARGE }] }]);
    await page.topic("ports").produce({ value: TEXT });
    const flags = ["--record-bytes-max", "4MB", "--compression", "gzip"];
    const { code, stderr } = await runCli(["produce", "ports", ...flags, ...address], {
      input: TEXT,
    });
    assert.equal(code, 0, stderr);
    const values = [LARGE, TEXT, TEXT];
    await assertHas(client, "ports", values);
    assert.deepEqual(await printsIn(page.topic("ports").records()), values.map(printOf));
    assert.equal(printOf((await client.topic("ports").read(0)).value), printOf(LARGE));
  });

  await t.test("pass HTTP in lists and in lines", async () => {
    await client.createTopic("lists", { settings });
    const value = '{"name":"Zoë"}\\'.repeat(100_000);
    const lines = [JSON.stringify({ value: "small" }), JSON.stringify({ value })];
    for (const [type, body] of Object.entries({
      json: `{"records":[${lines.join()}]}`,
      ndjson: lines.join("\n"),
    })) {
      const headers = { "content-type": `application/${type}` };
      const answer = await fetch(`http://${leader.rpcAddress}/v1/records?topic=lists`, {
        method: "POST",
        headers,
        body,
      });
      assert.ok(answer.ok, await answer.text());
    }
    await assertHas(client, "lists", ["small", Buffer.from(value), "small", Buffer.from(value)]);
  });

  await t.test("are refused by other topics", async () => {
    for (const log of [client, client.topic("small"), page.topic("small")]) {
      await assert.rejects(log.produce({ value: TEXT }), {
        code: /_TOO_LARGE$/,
        message: /max\.message\.bytes \(not possible for "default"\)/,
        notAppended: true,
      });
    }
    const { stderr } = await runCli(["produce", "small", ...address], { input: TEXT });
    assert.match(stderr, /max\.message\.bytes.*--record-bytes-max/);
  });

  await t.test("pass Kafka's port, in transactions", async () => {
    using kafka = await KafkaClient.open(leader.kafkaAddress ?? "");
    const producer = await RawProducer.start(kafka, "documents", "kafka");
    for (const result of ["commit", "abort"] as const) {
      await producer.send(TEXT);
      assert.equal(await producer.end(result), 0);
    }
    const topics = [
      { topic: "kafka", partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }] },
    ];
    const { responses } = await kafka.ask(FETCH, 4, {
      replicaId: -1,
      maxWaitMs: 0,
      minBytes: 0,
      maxBytes: 1_000,
      isolationLevel: 1,
      topics,
    });
    const batch = responses[0]?.partitions[0]?.records ?? assert.fail();
    assert.equal(printOf(decodeBatch(batch)[0]?.value), printOf(TEXT));
    await assertHas(client, "kafka", [TEXT]);
  });

  await t.test("become dead letters and outputs", async () => {
    await client.topic("jobs").produce({ value: LARGE });
    const consumer = () =>
      client.topic("jobs").consumer("work", { follow: false, onError: () => undefined });
    await consumer().run((record) => record.reject("not yet"));
    await assertHas(client, "jobs.work.dead", [LARGE]);
    await leader.replica.retention.removeBefore({ topic: "jobs", partition: 0 }, 1);
    await succeeds(["group", "redrive", "work", "--topic", "jobs", ...address]);
    await consumer().run((record) => record.produce("results", { value: record.value }));
    await page
      .topic("kafka")
      .consumer("page", { follow: false })
      .run((record) => record.produce("results", { value: record.value }));
    await assertHas(client, "results", [LARGE, TEXT]);
    await client.deleteTopic("results");
  });

  await t.test("are erased and compacted", async () => {
    const records = ["old", "erased", "old"].map((key, at) => ({
      key,
      value: at === 2 ? LARGE : "small",
    }));
    const batch = await compressBatch(
      encodeBatch(
        [...records, { key: "last", value: TEXT }].map(({ key, value }) => ({
          key: Buffer.from(key),
          value: Buffer.from(value),
        })),
        { nowMs: 1, recordBytesMax },
      ),
      "lz4",
    );
    await leader.replica.appends.appendBatch(batch, { to: { topic: "keys", partition: 0 } });
    await using operator = new ClusterClient(leader.rpcAddress);
    await operator.ask("EraseRecords", { log: "keys", from: 1, to: 2 });
    await operator.ask("EraseRecords", { log: "ports", from: 1, to: 2 });
    await assertHas(client, "keys", ["small", null, LARGE, TEXT]);
    await client.changeTopic("keys", { settings: COMPACT_AT_ONCE });
    await heard.told("compaction.finished");
    await assertHas(client, "keys", [LARGE, TEXT]);
  });

  await t.test("are mirrored and imported without compression", async (t) => {
    const copy = await startServer(t);
    await using reader = connect(copy.rpcAddress);
    for (const topic of ["keys", "jobs.work.dead"]) {
      await succeeds([
        "mirror",
        "--until-end",
        "--topic",
        topic,
        "--partition",
        "all",
        "--from",
        leader.rpcAddress,
        "--to",
        copy.rpcAddress,
      ]);
    }
    await assertHas(reader, "keys", [LARGE, TEXT]);
    await assertHas(reader, "jobs.work.dead", [LARGE]);
    const exported = await succeeds([
      "log",
      "export",
      "--topic",
      "kafka",
      "--partition",
      "all",
      ...address,
    ]);
    const batch = encodeBatch([{ value: LARGE }], { nowMs: 1, recordBytesMax });
    for (const [format, content] of [
      ["json", exported],
      ["batches", batch],
    ] as const) {
      const file = join(cluster.folder, format);
      writeFileSync(file, content);
      await succeeds([
        "log",
        "import",
        file,
        "--topic",
        "kafka",
        "--format",
        format,
        "--address",
        copy.rpcAddress,
      ]);
    }
    await assertHas(reader, "kafka", [TEXT, LARGE]);
    for await (const batches of reader.topic("kafka").batches()) {
      assert.ok(!batches.some(isCompressed));
    }
  });

  await t.test("are restored from a backup", async (t) => {
    const backup = join(cluster.folder, "backup");
    const dataDir = join(cluster.folder, "restored");
    await succeeds(["backup", backup, ...address]);
    await succeeds(["restore", backup, "--data-dir", dataDir]);
    await using reader = connect((await startServer(t, { dataDir })).rpcAddress);
    await assertHas(reader, "ports", [LARGE, null, TEXT]);
  });

  await t.test("are stored by an embedded log", async () => {
    const dataDir = join(cluster.folder, "embedded");
    await using log = await openLog(dataDir);
    await log.createTopic("documents", { settings });
    await log.topic("documents").append([{ value: LARGE }]);
    assert.deepEqual(await printsIn(log.topic("documents").records()), [printOf(LARGE)]);
  });

  await t.test("reach a new server, and are repaired there", async () => {
    const added = await cluster.start(2);
    await cluster.untilVoters(3);
    await added.close();
    const folder = join(cluster.folder, "c", "logs", "default");
    const file = join(folder, readdirSync(folder).find((name) => name.endsWith(".log")) ?? "");
    const bytes = readFileSync(file);
    const at = bytes.indexOf(LARGE.subarray(-32));
    writeFileSync(file, bytes.fill(0, at, at + 32));
    const { rpcAddress } = await cluster.start(2);
    await using reader = connect(`ipv4:${rpcAddress}`);
    await until(() =>
      reader
        .topic("ports")
        .read(0)
        .then(Boolean, () => false),
    );
    await heard.told("replica.segment-mended");
    await assertHas(reader, "ports", [LARGE, null, TEXT]);
  });
});
