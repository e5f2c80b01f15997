/** `proglog log …` on data directories with topics. */
import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli, startServer } from "../../../test/support/server.ts";
import { openLog } from "#clients/embedded";

type Json = Record<string, unknown>;

const linesOf = (text: string): Json[] =>
  text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Json);

const RECORDS = 60;

/** A directory with a small topic, and one with records in several segments. */
async function makeLog(t: TestContext): Promise<string> {
  const dataDir = join(makeFolder(t), "data");
  await using log = await openLog(dataDir, { segmentBytesMax: 4096, freeBytesMin: 0 });
  const put = (topic: string, value: string, partition = 0): Promise<unknown> =>
    log.topic(topic, { partition }).append([{ value: Buffer.from(value) }]);
  await put("default", "plain");
  await log.createTopic("stock", { partitions: 2, settings: { "retention.ms": "-1" } });
  await put("stock", "apples", 1);
  for (let i = 0; i < RECORDS; i++) await put("orders", `order ${i} ${"x".repeat(200)}`);
  await log.topic("orders").truncateFront(2);
  await put("gone", "a");
  await log.deleteTopic("gone");
  return dataDir;
}

async function run(...args: string[]): Promise<Json[]> {
  const { code, stdout, stderr } = await runCli(["log", ...args]);
  assert.equal(code, 0, stderr);
  return linesOf(stdout);
}

test("export writes the records of one topic, and without --topic those of default", async (t) => {
  const dataDir = await makeLog(t);
  const values = async (...more: string[]): Promise<unknown[]> =>
    (await run("export", dataDir, ...more)).map(({ value }) => value);
  assert.deepEqual(await values(), ["plain"]);
  assert.deepEqual(await values("--topic", "default"), ["plain"]);
  assert.deepEqual(await values("--topic", "stock", "--partition", "0"), []);
  assert.deepEqual(await values("--topic", "stock", "--partition", "1"), ["apples"]);
  const orders = await run("export", dataDir, "--topic", "orders");
  assert.deepEqual([orders.length, orders[0]?.["offset"]], [RECORDS - 2, 2]);
  assert.equal((await values("--topic", "orders", "--from", "50")).length, RECORDS - 50);
  for (const [refused, message] of [
    [["--topic", "order"], /no topic "order"; did you mean "orders"/],
    [["--topic", "orders", "--partition", "1"], /"orders" has no partition 1/],
    [["--partition", "1"], /"default" has no partition 1/],
  ] as const) {
    const { code, stderr } = await runCli(["log", "export", dataDir, ...refused]);
    assert.equal(code, 1);
    assert.match(stderr, message);
  }
});

test("dump prints topics by name, with partitions and offsets", async (t) => {
  const dataDir = await makeLog(t);
  const entries = await run("dump", dataDir, "--records");
  const ofType = (type: string): Json[] => entries.filter((entry) => entry["type"] === type);
  const changes = ofType("topic").map(({ change, topic, partitions, settings }) => {
    return { change, topic, partitions, settings };
  });
  assert.deepEqual(changes, [
    { change: "create", topic: "stock", partitions: 2, settings: { "retention.ms": "-1" } },
    { change: "create", topic: "orders", partitions: 1, settings: {} },
    { change: "create", topic: "gone", partitions: 1, settings: {} },
    { change: "delete", topic: "gone", partitions: undefined, settings: undefined },
  ]);
  const parts = ofType("topic_records").flatMap((entry) => entry["parts"] as Json[]);
  assert.equal(parts.length, RECORDS + 2);
  const [first, , third] = parts;
  assert.deepEqual(
    [first?.["topic"], first?.["partition"], first?.["base_offset"], first?.["record_count"]],
    ["stock", 1, 0, 1],
  );
  assert.equal((first?.["records"] as Json[])[0]?.["value"], "apples");
  assert.deepEqual([third?.["topic"], third?.["base_offset"]], ["orders", 1]);
  assert.equal(parts.at(-1)?.["topic"], "gone");
  const [removal] = ofType("removal").flatMap((entry) => entry["removals"] as Json[]);
  assert.deepEqual([removal?.["topic"], removal?.["lowest_offset"]], ["orders", 2]);
});

test("verify names the topics with lost records, and export continues after them", async (t) => {
  const dataDir = await makeLog(t);
  assert.deepEqual((await run("verify", dataDir, "--json"))[0]?.["topic_gaps"], []);
  const folder = join(dataDir, "logs", "default");
  for (const name of await readdir(folder)) {
    if (!name.endsWith(".log")) continue;
    const bytes = await readFile(join(folder, name));
    for (const lost of ["order 1 ", "order 5 ", "order 6 "]) {
      const at = bytes.indexOf(lost);
      if (at >= 0) bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    }
    await writeFile(join(folder, name), bytes);
  }
  const { code, stdout } = await runCli(["log", "verify", dataDir]);
  assert.equal(code, 1);
  const topics = stdout.split("\n").filter((line) => line.startsWith("topic "));
  assert.deepEqual(topics, ["topic orders, partition 0: offsets 5 to 6 are lost"]);
  assert.match(stdout, /are damaged: see the missing offsets below/);
  const json = linesOf((await runCli(["log", "verify", dataDir, "--json"])).stdout);
  const gap = { topic: "orders", partition: 0, from_offset: 5, to_offset: 7 };
  assert.deepEqual(json[0]?.["topic_gaps"], [gap]);

  const partly = await runCli(["log", "export", dataDir, "--topic", "orders"]);
  assert.equal(partly.code, 1);
  assert.match(partly.stderr, /offsets 5 to 6 in partition 0 of the topic orders are damaged/);
  const offsets = linesOf(partly.stdout).map(({ offset }) => offset);
  assert.deepEqual(offsets.slice(0, 4), [2, 3, 4, 7]);
  assert.equal(offsets.length, RECORDS - 4);

  const whole = await runCli(["log", "export", dataDir, "-t", "orders", "-p", "all"]);
  assert.deepEqual(linesOf(whole.stdout).at(-1), { export: "end", damaged: true });
  const into = ["log", "import", "--data-dir", `${dataDir}-copy`];
  const { stderr } = await runCli(into, { input: whole.stdout });
  assert.match(stderr, /no record at offset 5 for orders[^]*the export is missing records/);
});

test("import creates a missing topic, and appends to an existing one", async (t) => {
  const dataDir = await makeLog(t);
  const into = (directory: string, ...more: string[]): ReturnType<typeof runCli> =>
    runCli(["log", "import", "--data-dir", directory, "--topic", ...more], {
      input: '{"value":"a"}\n{"value":"b"}\n',
    });
  const valuesOf = async (directory: string, ...more: string[]): Promise<unknown[]> =>
    (await run("export", directory, "--topic", ...more)).map(({ value }) => value);
  const copy = join(makeFolder(t), "copy");
  for (const directory of [copy, dataDir]) {
    const { code, stderr } = await into(directory, "new");
    assert.deepEqual([code, stderr], [0, "proglog: 2 records imported\n"]);
    assert.deepEqual(await valuesOf(directory, "new"), ["a", "b"]);
  }
  assert.equal((await into(dataDir, "stock", "--partition", "1")).code, 0);
  assert.deepEqual(await valuesOf(dataDir, "stock", "--partition", "1"), ["apples", "a", "b"]);
  assert.equal((await into(dataDir, "stock", "--partition", "2")).code, 1);
  // A server has committed these records, and the log without a server can still be used.
  await using log = await openLog(dataDir, { freeBytesMin: 0 });
  assert.deepEqual(log.topics(), ["stock", "orders", "new"]);
  await log.topic("new").append([{ value: Buffer.from("c") }]);
  assert.equal(log.topic("new").nextOffset, 3);
});

test("import through a server creates a missing topic", async (t) => {
  const at = ["--address", (await startServer(t)).rpcAddress];
  const input = '{"value":"a"}\n';
  assert.equal((await runCli(["log", "import", ...at, "-t", "orders"], { input })).code, 0);
  assert.equal((await runCli(["consume", "orders", ...at])).stdout, "a\n");
  assert.match((await runCli(["log", "import", ...at, "-p", "1"])).stderr, /has no partition 1/);
});
