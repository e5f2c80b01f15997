/** What the tests of each runner do. `load("proglog/testing")` imports in the runner's way. */
const assert = require("node:assert/strict");
const { mkdtempSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require("kafkajs");

process.env.KAFKAJS_NO_PARTITIONER_WARNING = "1";

/** Far from the present, so that a deadline by one clock has passed by the other. */
exports.FAKE_NOW_MS = Date.UTC(2100, 0, 1);

async function useClient(client) {
  const { offset } = await client.produce({ value: "first" });
  const { timestampMs } = await client.read(offset);
  assert.ok(timestampMs < exports.FAKE_NOW_MS, "the record has the real time");
  const producer = client.producer({ lingerMs: 5 });
  await (
    await producer.send({ value: "second" })
  ).ack;
  await producer.close();
  const texts = [];
  for await (const record of client.records({ from: new Date(0) })) {
    if (texts.push(record.text()) === 2) break;
  }
  assert.equal(texts.join(), "first,second");
}

/** Time, workers of both clients, and a reset. */
async function useControls(server, page) {
  const clicks = server.client().topic("clicks");
  const consumers = [clicks.consumer("node"), page.topic("clicks").consumer("page")];
  await server.reset();
  let handled = 0;
  for (const consumer of consumers) consumer.run(() => handled++);
  await clicks.produce({ value: "now" });
  await clicks.produce({ value: "later" }, { delayMs: 60_000 });
  await server.idle();
  assert.equal(handled, 2);
  await server.advance(60_000);
  assert.equal(handled, 4);
  for (const consumer of consumers) await consumer.close();
}

/**
 * `fake.install()` installs fake timers, and `fake.count()` is the number of pending ones.
 * `when` is "before the import", "before the start" or "after the start".
 */
exports.underFakeTimers = async (load, fake, when) => {
  if (when === "before the import") fake.install();
  const { startTestServer } = await load("proglog/testing");
  const { connect } = await load("proglog");
  if (when === "before the start") fake.install();
  const server = await startTestServer({ topics: ["clicks"] });
  if (when === "after the start") fake.install();
  const client = connect(server.address);
  try {
    await useClient(client);
    await server.client().topic("clicks").produce({ value: "third" });
    const consumer = client.topic("clicks").consumer("counter", { backoff: { delayMsMin: 5 } });
    const handler = ({ attempt }) => (attempt === 1 ? assert.fail("once") : consumer.close());
    await consumer.run(handler, { onError() {} });
    assert.equal(fake.count(), 0);
  } finally {
    await client.close();
    await server.close();
  }
  assert.equal(fake.count(), 0);
  // After the counts, because `fetch` has timers of its own.
  const { connect: connectPage } = await load("proglog/browser");
  const other = await startTestServer({ topics: ["clicks"] });
  const page = fake.stopsFetch ? other.client() : connectPage(other.httpUrl);
  await useControls(other, page).finally(() => other.close());
};

/** A zstd frame (RFC 8878) of blocks that are either one repeated byte, or not compressed. */
function zstdFrame(bytes) {
  const header = Buffer.from([0x28, 0xb5, 0x2f, 0xfd, 0xa0, 0, 0, 0, 0]);
  header.writeUInt32LE(bytes.length, 5);
  const parts = [header];
  for (let at = 0; at < bytes.length; at += 4096) {
    const block = bytes.subarray(at, at + 4096);
    const isRun = block.equals(Buffer.alloc(block.length, block[0]));
    const head = Buffer.alloc(3);
    head.writeUIntLE((block.length << 3) | (isRun ? 2 : 0) | (at + 4096 >= bytes.length), 0, 3);
    parts.push(head, isRun ? block.subarray(0, 1) : block);
  }
  return Buffer.concat(parts);
}

/** Code that is loaded at its first use, and errors that come from Node's own modules. */
exports.lazyParts = async (load) => {
  const { startTestServer } = await load("proglog/testing");
  const { ProglogError } = await load("proglog");
  const folder = mkdtempSync(join(tmpdir(), "proglog-test-"));
  const server = await startTestServer();
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  try {
    CompressionCodecs[CompressionTypes.ZSTD] = () => ({
      compress: async (encoder) => zstdFrame(encoder.buffer),
    });
    await producer.connect();
    // The larger zstd batch is decoded in a thread.
    for (const [codec, count] of [
      ["GZIP", 1],
      ["ZSTD", 1],
      ["ZSTD", 8],
    ]) {
      const messages = Array(count).fill({ value: Buffer.alloc(500_000, 7) });
      const batch = { topic: "packed", compression: CompressionTypes[codec], messages };
      const [{ baseOffset }] = await producer.send(batch);
      const { value } = await server.client().topic("packed").read(Number(baseOffset));
      assert.ok(messages[0].value.equals(value));
    }

    const page = (await load("proglog/browser")).connect(server.httpUrl);
    await assert.rejects(page.read(99), (error) => error instanceof ProglogError);
    const kafkaPort = Number(server.kafka.split(":")[1]);
    await assert.rejects(startTestServer({ kafkaPort }), { code: "ADDRESS_IN_USE" });
    const signal = AbortSignal.abort(new DOMException("late", "TimeoutError"));
    await assert.rejects(server.client().read(0, { signal }), { code: "DEADLINE_EXCEEDED" });

    const aclPolicyFile = join(folder, "policy.csv");
    writeFileSync(aclPolicyFile, "p, root, *, produce\n");
    const guarded = await startTestServer({ topics: ["a"], settings: { aclPolicyFile } });
    await assert.rejects(guarded.client().read(0), ProglogError).finally(() => guarded.close());

    const { openLog } = await load("proglog/log");
    for (const baseOffset of [0, 1]) {
      const log = await openLog(join(folder, "log"));
      assert.equal((await log.append([{ value: null }])).baseOffset, baseOffset);
      await log.close();
    }
    assert.equal(typeof (await load("proglog/agent")).startAgent, "function");
  } finally {
    await producer.disconnect();
    await server.close();
    rmSync(folder, { recursive: true });
  }
};
