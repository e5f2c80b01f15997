/** Erased records in mirrors and exports. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { encodeBatch } from "#base";
import { connect } from "#clients/node";
import { compressBatch } from "#storage/compression";
import { makeFolder } from "../../test/support/program.ts";
import { beginCli, runCli, startServer } from "../../test/support/server.ts";

/** `null` is a record that its producer wrote without any content, which a copy must keep. */
const VALUES = ["bob", "ada", null, "ada", "ada", "cy", "ada"];
const KEPT = { 0: "bob", 2: "", 5: "cy" };

async function cli(args: readonly string[], input?: string | Buffer): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, input === undefined ? {} : { input });
  assert.equal(code, 0, stderr);
  return stdout;
}

async function start(t: TestContext): Promise<string> {
  return (await startServer(t, { fsync: "relaxed" })).rpcAddress;
}

/** Writes `VALUES`, and erases those of ada. */
async function fill(address: string, topic: string): Promise<void> {
  await using client = connect(address);
  const records = VALUES.map((text) => {
    const value = text === null ? null : Buffer.from(text);
    return { key: value, value, timestampMs: 1 };
  });
  if (topic === "default") {
    for (const record of records) await client.produce(record);
  } else {
    await client.createTopic(topic);
    await client
      .topic(topic)
      .produceBatches([await compressBatch(encodeBatch(records, { nowMs: 1 }), "gzip")], 0);
  }
  await client.eraseKey(topic, "ada");
}

/** What a worker gets, in the order of the offsets. */
async function jobsAt(address: string, topic: string): Promise<Record<number, string>> {
  await using client = connect(address);
  const jobs: Record<number, string> = {};
  const consumer = client.topic(topic).consumer("billing", { follow: false });
  await consumer.run(({ offset, value }) => {
    jobs[offset] = Buffer.from(value ?? []).toString();
  });
  return jobs;
}

for (const topic of ["orders", "default"]) {
  test(`a mirror of ${topic} keeps the offsets, and resumes after an erased record`, async (t) => {
    const from = await start(t);
    const to = await start(t);
    const mirror = ["mirror", topic, "--from", from, "--to", to, "--until-end"];
    await fill(from, topic);
    await cli(mirror);
    await cli(["produce", "--topic", topic, "-a", from], "later\n");
    await cli(mirror);
    assert.deepEqual(await jobsAt(to, topic), { ...KEPT, 7: "later" });
    const third = await start(t);
    await cli(["mirror", topic, "--from", to, "--to", third, "--until-end"]);
    assert.deepEqual(await jobsAt(third, topic), { ...KEPT, 7: "later" });
  });

  test(`consume marks the erased records of ${topic}, so that an import keeps them erased`, async (t) => {
    const from = await start(t);
    await fill(from, topic);
    for (const partition of ["0", "all"]) {
      const to = await start(t);
      const lines = await cli(["consume", topic, "-p", partition, "--json", "-a", from]);
      await cli(["log", "import", "--topic", topic, "-a", to], lines);
      assert.deepEqual(await jobsAt(to, topic), KEPT);
    }
  });

  test(`each kind of export and import keeps the erasures and offsets of ${topic}`, async (t) => {
    const dataDir = makeFolder(t);
    const server = await startServer(t, { dataDir, fsync: "relaxed" });
    await fill(server.rpcAddress, topic);
    const online = await cli(["log", "export", "--all-topics", "-a", server.rpcAddress]);
    await server.close();
    const offline = ["log", "export", dataDir, "--all-topics"];
    assert.equal(await cli(offline), online);
    const binary = beginCli([...offline, "--format", "batches"]);
    binary.stdout.setEncoding("latin1");
    const batches = Buffer.from((await binary.ended).stdout, "latin1");
    for (const [format, input] of Object.entries({ json: online, batches })) {
      const to = await start(t);
      await cli(["log", "import", "--format", format, "-a", to], input);
      assert.deepEqual(await jobsAt(to, topic), KEPT);
    }
    const copy = makeFolder(t);
    await cli(["log", "import", "--data-dir", copy], online);
    await using imported = await startServer(t, { dataDir: copy });
    assert.deepEqual(await jobsAt(imported.rpcAddress, topic), KEPT);
  });
}

test("an export that begins with an erased record creates its topic, and produce skips that line", async (t) => {
  const input = '{"offset":0,"value":null,"erased":true}\n{"offset":1,"value":"cy"}\n';
  const dataDir = makeFolder(t);
  await cli(["log", "import", "--topic", "offline", "--data-dir", dataDir], input);
  await using server = await startServer(t, { dataDir });
  const to = server.rpcAddress;
  await cli(["log", "import", "--topic", "online", "-a", to], input);
  await cli(["log", "import", "--topic", "resumed", "--skip", "1", "-a", to], input);
  await cli(["produce", "--format", "json", "-a", to], input);
  const topics = ["offline", "online", "resumed", "default"];
  const jobs = await Promise.all(topics.map((topic) => jobsAt(to, topic)));
  assert.deepEqual(jobs, [{ 1: "cy" }, { 1: "cy" }, { 0: "cy" }, { 0: "cy" }]);
});

test("a shifted mirror of default erases the placeholders that a crash has left", async (t) => {
  const from = await start(t);
  const to = await start(t);
  await fill(from, "default");
  await cli(["log", "import", "-a", to], '{"value":null,"timestamp_ms":1}\n'.repeat(3));
  await cli(["mirror", "--from", from, "--to", to, "--until-end", "--shift", "2"]);
  assert.deepEqual(await jobsAt(to, "default"), { 0: "", 3: "cy" });
});

test("erased records are distinguished from blank ones across search pages and batches", async (t) => {
  const from = await start(t);
  const to = await start(t);
  await using client = connect(from);
  await client.createTopic("orders", { settings: { "message.timestamp.type": "LogAppendTime" } });
  const erased = Array.from({ length: 1_200 }, () => ({ key: "ada", value: "1" }));
  await client.produceAll([{ topic: "orders", records: [...erased, { value: null }, ...erased] }]);
  await client.topic("orders").produce({ value: "cy" });
  await client.eraseKey("orders", "ada");
  await cli(["mirror", "orders", "--from", from, "--to", to, "--until-end"]);
  assert.deepEqual(await jobsAt(to, "orders"), { 1200: "", 2401: "cy" });
});
