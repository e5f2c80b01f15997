/** Every way to append meets the schema of its topic, also through a follower. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import {
  asTransactional,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  encodeBatch,
  ProglogError,
} from "../../src/base/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { PRODUCE } from "../../src/protocols/kafka/messages/index.ts";
import { Thread } from "../../src/schemas/formats/thread/threads.ts";
import { RawProducer } from "../kafka/raw-producer.ts";
import { startCluster, until } from "../support/cluster.ts";
import { asLz4, asSnappy, asZstd, compressed } from "../support/compressed.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli } from "../support/server.ts";
import { valuesIn } from "../support/stored-state.ts";
import { Ledger } from "./ledger.ts";
import { avro, RegistryApi } from "./registry-api.ts";

const ORDER = {
  schemaType: "JSON",
  schema: '{"type":"object","properties":{"cents":{"type":"integer"}}}',
};
const GOOD = '{"cents":1}';
const BAD = '{"cents":"one"}';
const VALIDATES = { "schema.validation": "value" };
const REFUSED = { code: "INVALID_ARGUMENT", message: /cents/, notAppended: true };

const recordsOf = (...values: string[]) => values.map((value) => ({ value: Buffer.from(value) }));
const batchOf = (...values: string[]): Uint8Array =>
  encodeBatch(recordsOf(...values), { nowMs: 1 });

test("schemas in a cluster", async (t) => {
  const cluster = await startCluster(t, 3, { settings: { kafkaPort: "auto", fsync: "relaxed" } });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  await using client = connect(`ipv4:${leader.rpcAddress}`);
  await using distant = connect(`ipv4:${follower.rpcAddress}`);
  const api = new RegistryApi(follower.rpcAddress);
  const create = async (name: string, schema: object = ORDER) => {
    await client.createTopic(name, { settings: VALIDATES });
    return api.register(`${name}-value`, schema);
  };

  await t.test("writers on all servers agree on ids and versions", async () => {
    const ledger = new Ledger((message) => assert.fail(message));
    const apis = cluster.agents.map(({ rpcAddress }) => new RegistryApi(rpcAddress));
    await Promise.all(
      Array.from({ length: 12 }, () => apis.map((each) => ledger.register(each, api))).flat(),
    );
    assert.equal(ledger.acknowledged, 36);
    for (const each of apis) await ledger.compare(each);
  });

  await t.test("calls that share a message keep their own outcomes and their order", async () => {
    const values = Array.from({ length: 30 }, (_, at) => (at % 3 === 1 ? BAD : `{"cents":${at}}`));
    for (const [name, through] of Object.entries({ near: client, far: distant })) {
      await create(name);
      for (const sent of [values, [BAD, BAD, BAD]]) {
        await Promise.all(
          sent.map((value) => {
            const appended = through.topic(name).produce({ value });
            return value === BAD ? assert.rejects(appended, REFUSED) : appended;
          }),
        );
      }
      assert.deepEqual(
        await valuesIn(client, name),
        values.filter((value) => value !== BAD),
      );
    }
  });

  await t.test(
    "one record refuses a request over HTTP, and an append to several topics",
    async () => {
      await create("web");
      await client.createTopic("free");
      const body = JSON.stringify({ records: [{ value: GOOD }, { value: BAD }] });
      const response = await fetch(`http://${follower.rpcAddress}/v1/records?topic=web`, {
        method: "POST",
        body,
      });
      assert.match(await response.text(), /record 1 .*cents/);
      const batches = ["free", "web"].map((topic) => ({
        to: { topic, partition: 0 },
        batch: batchOf(BAD),
      }));
      await assert.rejects(leader.replica.appends.appendAll(batches), REFUSED);
      for (const name of ["free", "web"]) assert.deepEqual(await valuesIn(client, name), []);
    },
  );

  await t.test("Kafka's batches are checked in every codec, and in transactions", async () => {
    await create("orders");
    using kafka = await KafkaClient.open(leader.kafkaAddress ?? "");
    const producer = await RawProducer.start(kafka, "cashier");
    const send = async (
      records: Uint8Array,
      transactionalId: string | null = null,
    ): Promise<string> => {
      const topicData = [{ name: "orders", partitionData: [{ index: 0, records }] }];
      const { responses } = await kafka.ask(PRODUCE, 9, {
        transactionalId,
        acks: -1,
        timeoutMs: 60_000,
        topicData,
      });
      const answer = responses[0]?.partitionResponses[0];
      const indexes = answer?.recordErrors.map(({ batchIndex }) => batchIndex).join();
      return `${answer?.errorCode} [${indexes}] ${answer?.errorMessage}`;
    };
    const inAllCodecs = (batch: Uint8Array): Uint8Array[] => {
      const plain = batch.subarray(BATCH_OVERHEAD_BYTES);
      return [
        batch,
        compressed(batch),
        compressed(batch, asSnappy(plain), BATCH_CODEC.snappy),
        compressed(batch, asLz4(plain), BATCH_CODEC.lz4),
        compressed(batch, asZstd(plain), BATCH_CODEC.zstd),
      ];
    };
    for (const batch of inAllCodecs(batchOf(GOOD, BAD))) {
      assert.match(await send(batch), /^87 \[1\] .*record 1 .*cents/);
    }
    for (const batch of inAllCodecs(batchOf(GOOD))) assert.match(await send(batch), /^0 /);
    // The first batch still waits in the log when the second is refused.
    const release = leader.replica.appends.hold({ topic: "orders", partition: 0, except: {} });
    const appendBatch = t.mock.method(leader.replica.appends, "appendBatch");
    const inFlight = [GOOD, BAD, GOOD].map((value, sequence) =>
      send(encodeBatch(recordsOf(value), { nowMs: 1, stamp: { id: 1, epoch: 0, sequence } })),
    );
    await until(() => appendBatch.mock.calls[1]?.arguments[1]?.stream?.closed !== undefined);
    release();
    const codes = (await Promise.all(inFlight)).map((answer) => parseInt(answer));
    assert.deepEqual(codes, [0, 87, 45], "the client drops only the invalid batch");
    await producer.send(GOOD);
    const stamp = { id: producer.ids.producerId, epoch: producer.ids.producerEpoch, sequence: 1 };
    const invalid = asTransactional(encodeBatch(recordsOf(BAD), { nowMs: 1, stamp }));
    assert.match(await send(invalid, "cashier"), /^87 /);
    assert.equal(await producer.end("commit"), 0);
    assert.deepEqual(await valuesIn(client, "orders"), Array<string>(7).fill(GOOD));
  });

  await t.test("a follower lists the refusals of a topic, without their content", async () => {
    const schema = { schemaType: "JSON", schema: '{"additionalProperties":{"required":["age"]}}' };
    await create("people", schema);
    for (const name of ["ann", "bob"]) {
      await assert.rejects(distant.topic("people").produce({ value: `{"${name}":{}}` }));
    }
    const { refusals } = await distant.refusals("people");
    assert.deepEqual(
      refusals.map(({ reason, count }) => [reason, count]),
      [['the value does not match the schema: field "*.age": is required', 2]],
    );
    await client.deleteTopic("people");
    await assert.rejects(distant.refusals("people"), { code: "UNKNOWN_LOG" });
    await client.createTopic("people");
    assert.deepEqual(await distant.refusals("people"), { refusals: [] });
  });

  await t.test(
    "a valid record that is too costly is not called invalid, and not retried",
    async (each) => {
      // On a busy machine, the processor time of the check would take longer than the clients wait.
      const { run } = Thread.prototype as { run: (...given: unknown[]) => unknown };
      each.mock.method(Thread.prototype, "run", function (this: Thread, ...given: unknown[]) {
        if (given[0] === "read") this.processorMs = () => performance.now();
        return run.apply(this, given);
      });
      await create("costly", { schemaType: "JSON", schema: '{"pattern":"^(a+)+$|!"}' });
      const value = `"${"a".repeat(60)}!"`;
      const refused = { code: "RESOURCE_EXHAUSTED", retryable: false, notAppended: true };
      await assert.rejects(distant.topic("costly").produce({ value }), refused);
      using kafka = await KafkaClient.open(leader.kafkaAddress ?? "");
      const inFlight = [value, '"a"'].map(async (text, sequence) => {
        const records = encodeBatch(recordsOf(text), {
          nowMs: 1,
          stamp: { id: 1, epoch: 0, sequence },
        });
        const topicData = [{ name: "costly", partitionData: [{ index: 0, records }] }];
        const { responses } = await kafka.ask(PRODUCE, 9, {
          acks: -1,
          timeoutMs: 60_000,
          topicData,
        });
        return responses[0]?.partitionResponses[0]?.errorCode;
      });
      assert.deepEqual(await Promise.all(inFlight), [44, 45]);
      assert.equal((await client.refusals("costly")).refusals[0]?.count, 2);
    },
  );

  await t.test("a record must name a present version of its own subject", async () => {
    const { id, guid } = await create("named", avro("Own", { n: "int" }));
    const other = await api.register("other", avro("Other", { n: "int" }));
    const topic = client.topic("named");
    const send = (schemaId: number) =>
      topic.produce({ value: Uint8Array.of(0, 0, 0, 0, schemaId, 2) });
    const headers = { __value_schema_id: Buffer.from(`01${guid.replaceAll("-", "")}`, "hex") };
    await send(id);
    await topic.produce({ value: Uint8Array.of(2), headers });
    await topic.produce({ key: "a", value: null });
    await assert.rejects(send(other.id), /not registered under the subject named-value/);
    await api.ask("DELETE /subjects/named-value");
    await assert.rejects(send(id), /not registered under/);
  });

  await t.test(
    "an invalid output fails only its record, whose dead letter is not checked",
    async () => {
      await create("receipts");
      await create("jobs.g.dead");
      await client.createTopic("jobs");
      for (const value of [BAD, GOOD]) await client.topic("jobs").produce({ value });
      const options = { attempts: 1, follow: false, onError: () => undefined };
      await distant
        .topic("jobs")
        .consumer("g", options)
        .run((job) => job.produce("receipts", { value: job.text() }));
      assert.deepEqual(await valuesIn(client, "receipts"), [GOOD]);
      assert.deepEqual(await valuesIn(client, "jobs.g.dead"), [BAD]);
    },
  );

  await t.test(
    "an append that waits behind the creation of its topic is not taken unchecked",
    async () => {
      const created = leader.replica.appends.changeTopic({
        kind: "create",
        name: "new",
        settings: VALIDATES,
      });
      const appended = leader.replica.appends.appendBatch(batchOf(BAD), {
        to: { topic: "new", partition: 0 },
      });
      await Promise.all([created, assert.rejects(appended, ProglogError)]);
    },
  );

  await t.test("delayed records and large ones are checked", async () => {
    await create("later");
    await assert.rejects(distant.topic("later").produce({ value: BAD }, { delayMs: 1 }), /cents/);
    await distant.topic("later").produce({ value: GOOD }, { delayMs: 1 });
    await until(async () => (await valuesIn(client, "later")).length === 1);

    const recordBytesMax = 4_000_000;
    await client.changeTopic("later", {
      settings: { "max.message.bytes": String(recordBytesMax) },
    });
    await using large = connect(`ipv4:${leader.rpcAddress}`, { recordBytesMax });
    const send = (value: string) =>
      large.topic("later").produce({ value: value.padStart(3_000_000) });
    await assert.rejects(send(BAD), REFUSED);
    await send(GOOD);
  });

  await t.test("a key from before the validation can be erased", async () => {
    await client.createTopic("users", { settings: { "cleanup.policy": "compact" } });
    await client.topic("users").produce({ key: "ann", value: "a" });
    const validate = (parts: string) =>
      client.changeTopic("users", { settings: { "schema.validation": parts } });
    await assert.rejects(validate("true"), /must be "value"/);
    await validate("key,value");
    await assert.rejects(client.topic("users").produce({ key: "ann", value: null }), /users-key/);
    assert.deepEqual((await client.eraseKey("users", "ann")).incomplete, []);
    assert.equal((await client.topic("users").offsets()).next, 2, "it has a tombstone");
  });

  await t.test("without a server, such a topic takes no records", async () => {
    const directory = join(cluster.folder, "embedded");
    {
      await using log = await openLog(directory);
      await log.createTopic("a", { settings: VALIDATES });
      await assert.rejects(log.topic("a").append([{ value: GOOD }]), /only a server/);
    }
    const args = ["log", "import", "--data-dir", directory, "--topic", "a"];
    const { stderr } = await runCli(args, { input: '{"value":"a"}\n' });
    assert.match(stderr, /only a running server/);
  });
});
