/** Whole topics with many keys, partitions and bytes, in a cluster, and with few permissions. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { issueCertificate } from "../../src/server/auth/index.ts";
import { partitionOfKey } from "../../src/base/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import * as limits from "../../src/clients/node/limits.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { startCluster } from "../support/cluster.ts";
import { randomKeys } from "../support/keys.ts";

test("10,000 keys land in the same partitions as with kafkajs", async () => {
  const topics = ["ours", "theirs"].map((name) => ({ name, partitions: 31 }));
  await using server = await startTestServer({ topics });
  const messages = randomKeys().map((key, at) => ({ key, value: String(at) }));
  const kafka = new kafkajs.Kafka({ brokers: [server.kafka], logLevel: kafkajs.logLevel.NOTHING });
  const theirs = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await theirs.connect();
  await theirs.send({ topic: "theirs", messages });
  await theirs.disconnect();
  const client = server.client();
  await using ours = client.topic("ours", { partition: "all" }).producer();
  for (const message of messages) await ours.send(message);
  await ours.flush();
  const places = async (name: string): Promise<string[]> => {
    const found: string[] = [];
    for await (const record of client.topic(name, { partition: "all" }).records()) {
      found[record.json<number>()] = `${record.partition}/${record.offset}`;
    }
    assert.equal(Object.keys(found).length, messages.length);
    return found;
  };
  assert.deepEqual(await places("ours"), await places("theirs"));
});

test("1,024 partitions are written compressed and followed with one stream, each key in order", async (t) => {
  await using server = await startTestServer({ topics: [{ name: "wide", partitions: 1_024 }] });
  const topic = server.client().topic("wide", { partition: "all" });
  const keysCount = 200;
  const count = 1_000;
  let open = 0;
  let openMax = 0;
  const { readStream } = Connection.prototype as { readStream: Connection["readStream"] };
  t.mock.method(
    Connection.prototype,
    "readStream",
    function (this: Connection, ...given: Parameters<typeof readStream>) {
      const { call, release } = readStream.apply(this, given);
      openMax = Math.max(openMax, ++open);
      return {
        call,
        release: () => {
          open -= 1;
          release();
        },
      };
    },
  );
  const following = (async () => {
    const last = new Map<number, number>();
    for await (const record of topic.records({ follow: true, limit: count })) {
      const at = Number.parseInt(record.text());
      assert.equal(at, (last.get(at % keysCount) ?? (at % keysCount) - keysCount) + keysCount);
      last.set(at % keysCount, at);
    }
    assert.equal(last.size, keysCount);
  })();
  await using producer = topic.producer({ compression: "gzip", bufferBytesMax: 128 * 1024 });
  for (let at = 0; at < count; at++) {
    await producer.send({ key: String(at % keysCount), value: `${at} ${"x".repeat(200)}` });
  }
  await Promise.all([producer.flush(), following]);
  assert.equal(openMax, 1);
});

test("long partitions are read in turns, and do not delay a short one", async () => {
  const partitions = limits.topicStreamsMax + 2;
  await using server = await startTestServer({ topics: [{ name: "uneven", partitions }] });
  const client = server.client();
  await using producer = client.producer();
  const value = new Uint8Array(100_000);
  const lengths = Array.from({ length: partitions }, (_, at): number => (at < 3 ? 50 : 1));
  for (const [partition, length] of lengths.entries()) {
    for (let at = 0; at < length; at++) {
      await producer.send({ value }, { topic: "uneven", partition });
    }
  }
  await producer.flush();
  const next = lengths.map(() => 0);
  for await (const { partition, offset } of client
    .topic("uneven", { partition: "all" })
    .records()) {
    assert.equal(offset, next[partition]);
    next[partition] = offset + 1;
    if (offset === 49) assert.ok(!next.includes(0), "every partition has had a turn");
  }
  assert.deepEqual(next, lengths);
});

test("in a cluster, the permission for one topic is enough, and a new topic is known at once", async (t) => {
  const secure = await clusterCredentials(3);
  t.after(secure.remove);
  const policy = [
    "admin, orders, administer",
    "writer, orders, produce",
    "reader, orders, consume",
  ];
  const cluster = await startCluster(t, 3, {
    settings: { fsync: "relaxed" },
    settingsFor: (at) => {
      const settings = secure.settingsFor(at);
      writeFileSync(settings.aclPolicyFile ?? "", policy.map((line) => `p, ${line}\n`).join(""));
      return settings;
    },
  });
  const { rpcAddress } = await cluster.untilLed();
  const { authority } = secure.made;
  const as = async (name: string): Promise<Client> => {
    const { cert, key } = await issueCertificate({ authority, kind: "client", name });
    return connect(rpcAddress, { tls: { ca: authority.cert, cert, key } });
  };
  await using admin = await as("admin");
  await using writer = await as("writer");
  await using reader = await as("reader");
  const key = Buffer.from("customer-7");
  for (const partitions of [7, limits.topicStreamsMax + 1]) {
    await admin.createTopic("orders", { partitions });
    assert.equal((await admin.describeTopic("orders")).partitions.length, partitions);
    const records = reader
      .topic("orders", { partition: "all" })
      .records({ follow: true, consistency: "linearizable" });
    await using producer = writer.topic("orders", { partition: "all" }).producer();
    await (
      await producer.send({ key, value: "x" })
    ).ack;
    assert.equal((await records.next()).value?.partition, partitionOfKey(key, partitions));
    await admin.deleteTopic("orders");
    await assert.rejects(records.next(), { code: "UNKNOWN_LOG" });
  }
  const denied = reader.topic("other", { partition: "all" }).offsets();
  await assert.rejects(denied, { code: "PERMISSION_DENIED" });
});
