/** `deploy/mirror-maker/digest.sh` with the real kcat. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import kafkajs from "kafkajs";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";

const SCRIPT = join(root, "deploy", "mirror-maker", "digest.sh");
const FIRST = { key: 'a\t\n,"payload":null}', value: Buffer.from([0, 0xfe]), timestampMs: 10 };
const SECOND = { key: "b", value: "", timestampMs: 20, headers: { h: Buffer.from([0, 1]) } };

test("the digest of a migration", skipUnless(commandExists("kcat"), "kcat"), async (t) => {
  await using server = await startTestServer();
  const client = server.client();
  const run = (...args: string[]) => promisify(execFile)("bash", [SCRIPT, ...args]);
  let count = 0;
  const digestOf = async (
    records: readonly Parameters<typeof client.produce>[0][],
    ...flags: string[]
  ): Promise<string> => {
    const topic = `topic-${count++}`;
    await client.createTopic(topic, { partitions: 2 });
    await client.produceAll([{ topic, partition: 1, records }]);
    return (await run(...flags, server.kafka, topic)).stdout.replaceAll(topic, "");
  };

  await t.test("changes with each part of a record, and with their order and number", async () => {
    const variants = [
      [FIRST, SECOND],
      [SECOND, FIRST],
      [FIRST, SECOND, SECOND],
      [SECOND],
      [{ ...FIRST, value: Buffer.from([0, 0xff]) }, SECOND],
      [{ ...FIRST, key: "a" }, SECOND],
      [{ ...FIRST, timestampMs: 11 }, SECOND],
      [FIRST, { ...SECOND, value: null }],
      [FIRST, { ...SECOND, headers: { h: Buffer.from([0, 2]) } }],
    ];
    const digests = await Promise.all(variants.map((records) => digestOf(records)));
    assert.equal(new Set(digests).size, variants.length);
  });

  await t.test("ignores replaced values and deleted keys with --latest", async () => {
    const replaced = { ...FIRST, value: "old" };
    const deleted = ["1", null].map((value) => ({ key: "c", value }));
    const [compacted, whole, outdated] = await Promise.all([
      digestOf([FIRST, SECOND], "--latest"),
      digestOf([replaced, SECOND, ...deleted, FIRST], "--latest"),
      digestOf([FIRST, SECOND, replaced], "--latest"),
    ]);
    assert.equal(whole, compacted);
    assert.notEqual(outdated, compacted);
  });

  await t.test("ignores older records with --since", async () => {
    assert.equal(await digestOf([FIRST, SECOND], "--since", "20"), await digestOf([SECOND]));
  });

  await t.test("fails while a transaction is open, and counts no aborted record", async () => {
    await client.createTopic("open");
    const kafka = new kafkajs.Kafka({
      brokers: [server.kafka],
      logLevel: kafkajs.logLevel.NOTHING,
    });
    const producer = kafka.producer({ idempotent: true, transactionalId: "open" });
    await producer.connect();
    try {
      const transaction = await producer.transaction();
      await transaction.send({ topic: "open", messages: [{ value: "1" }] });
      await client.produceAll([{ topic: "open", records: [FIRST, SECOND] }]);
      await assert.rejects(run(server.kafka, "open"), /open transaction at offset 0/);
      await transaction.abort();
    } finally {
      await producer.disconnect();
    }
    assert.match((await run(server.kafka, "open")).stdout, /^open \[0\] 2 records \w{64}\n$/);
  });

  await t.test("fails for a missing topic", async () => {
    await assert.rejects(run(server.kafka, "missing"), { code: 1, stdout: "" });
  });
});
