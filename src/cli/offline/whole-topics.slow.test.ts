/** `proglog log export` and `log import` with whole topics. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli, startServer } from "../../../test/support/server.ts";
import type { CliResult } from "../../../test/support/server.ts";
import { connect } from "#clients/node";
import { openLog } from "#clients/embedded";
import { main } from "../program.ts";

const SETTINGS = { "retention.ms": "604800000", "x.teamName": "shop" };
const TOPIC_LINE = `{"export":"topic","name":"orders","partitions":4,"settings":${JSON.stringify(SETTINGS)}}`;

/** Partitions 1 and 3 of `orders` are empty. */
async function makeLog(t: TestContext): Promise<string> {
  // `x.teamName` has no effect, which causes a warning.
  t.mock.method(process, "emitWarning", () => undefined);
  const dataDir = join(makeFolder(t), "data");
  await using log = await openLog(dataDir, { freeBytesMin: 0 });
  await log.createTopic("orders", { partitions: 4, settings: SETTINGS });
  for (const [topic, partition, value] of [
    ["orders", 2, "a"],
    ["orders", 0, "b"],
    ["default", 0, "c"],
    ["stock", 0, "d"],
    ["orders", 2, "e"],
  ] as const) {
    await log.topic(topic, { partition }).append([{ key: "k", value }]);
  }
  return dataDir;
}

async function exported(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(["log", "export", ...args]);
  assert.equal(code, 0, stderr);
  return stdout;
}

/** `runCli` would decode the output as text. */
async function runWithBytes(args: string[]): Promise<Buffer> {
  const stdin = new PassThrough();
  const stdout = new PassThrough();
  const stderr = new PassThrough();
  const bytes = buffer(stdout);
  const onEndSignal = () => () => undefined;
  const host = { stdin, stdout, stderr, env: {}, pid: 1, onEndSignal, exit: () => undefined };
  assert.equal(await main(args, host), 0);
  stdout.end();
  return bytes;
}

function imported(input: string | Uint8Array, ...args: string[]): Promise<CliResult> {
  return runCli(["log", "import", ...args], { input });
}

const newDirectory = (t: TestContext): string => join(makeFolder(t), "copy");

test("verify counts the entries and records of all topics", async (t) => {
  const dataDir = await makeLog(t);
  const json = JSON.parse((await runCli(["log", "verify", dataDir, "--json"])).stdout) as Record<
    string,
    number
  >;
  const { topics, partitions, records, entries, last_index: index, last_term: term } = json;
  assert.deepEqual({ topics, partitions, records }, { topics: 3, partitions: 6, records: 5 });
  const dumped = (await runCli(["log", "dump", dataDir])).stdout.trimEnd().split("\n");
  assert.equal(entries, dumped.length);
  assert.ok(dumped.at(-1)?.startsWith(`{"index":${index},"term":${term},`));
  const rest = (await runCli(["log", "verify", dataDir])).stdout.split("\n");
  const [verdict = ""] = rest.splice(-2, 1);
  assert.match(verdict, /^whole: .* 1 offsets \(0 to 0\)$/);
  assert.deepEqual(rest, [
    `entries: ${entries}, last term ${term}, last index ${index}`,
    "topics: 3 including default, with 6 partitions, 5 records; the offsets below refer to the default topic",
    "",
  ]);
});

test("an export says what it has, and what it leaves out", async (t) => {
  const dataDir = await makeLog(t);
  const whole = await runCli(["log", "export", dataDir, "-t", "orders"]);
  assert.equal(whole.stderr, "proglog: exported orders: partitions 0 to 3, 3 records\n");
  const [first = ""] = whole.stdout.split("\n");
  assert.equal(first, TOPIC_LINE);
  for (const json of [[], ["--json"]]) {
    const { stderr } = await runCli(["log", "export", dataDir, ...json]);
    assert.match(stderr, /only the default topic, not orders, stock: use --topic or --all-topics/);
  }
  for (const one of [[], ["-t", "stock"], ["-t", "orders", "-p", "2"]]) {
    assert.match(await exported(dataDir, ...one), /^(\{"offset":\d,"timestamp_ms":\d+,"key.*\n)+$/);
  }
  assert.match(await exported(dataDir, "-t", "stock", "-p", "all"), /^\{"export":"topic"/);
});

test("all topics are restored in a directory and through a server, from both formats", async (t) => {
  const dataDir = await makeLog(t);
  const all = await exported(dataDir, "--all-topics");
  const batches = await runWithBytes([
    "log",
    "export",
    dataDir,
    "--all-topics",
    "--format=batches",
  ]);
  const { rpcAddress } = await startServer(t);
  const copy = newDirectory(t);
  for (const [input, to, from] of [
    [all, ["-a", rpcAddress], ["-a", rpcAddress]],
    [batches, ["--format", "batches", "--data-dir", copy], [copy]],
  ] as const) {
    const { code, stderr } = await imported(input, ...to);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /importing orders: partitions 0 to 3\n.*\n.*5 records imported\n$/);
    assert.equal(await exported(...from, "--all-topics"), all);
  }
});

test("--topic renames the only topic of an export, and selects one of several", async (t) => {
  const dataDir = await makeLog(t);
  const one = await exported(dataDir, "-t", "orders");
  const all = await exported(dataDir, "--all-topics");
  const copy = newDirectory(t);
  assert.equal((await imported(one, "--data-dir", copy, "-t", "sales")).code, 0);
  assert.equal(await exported(copy, "-t", "sales"), one.replaceAll('"orders"', '"sales"'));
  assert.match((await imported(all, "--data-dir", copy, "-t", "orders")).stderr, /3 records imp/);
  assert.equal(await exported(copy, "-t", "orders"), one);
  assert.equal(await exported(copy, "-t", "default"), "");
  assert.match((await imported(all, "--data-dir", copy, "-t", "stok")).stderr, /mean "stock"/);
});

test("a whole topic is imported wholly or not at all", async (t) => {
  const all = await exported(await makeLog(t), "--all-topics");
  const { rpcAddress } = await startServer(t);
  const at = ["-a", rpcAddress];
  await runCli(["topic", "create", "orders", "-p", "2", ...at]);
  const refused = async (reason: RegExp, ...more: string[]): Promise<void> => {
    const { code, stderr } = await imported(all, ...at, ...more);
    assert.equal(code, 1);
    assert.match(stderr, /^proglog: 0 records imported\n/);
    assert.match(stderr, reason);
  };
  await refused(/orders has 2 partitions, but its export has 4: run proglog topic set/);
  await refused(/cannot be imported into one partition/, "-t", "orders", "-p", "1");
  await runCli(["topic", "set", "orders", "-p", "5", ...at]);
  await refused(/orders has 5 partitions, but its export has 4: import into a new topic/);
  assert.doesNotMatch((await runCli(["topic", "list", ...at])).stdout, /stock/);
});

test("an incomplete export is an error, and --skip continues the import", async (t) => {
  const one = await exported(await makeLog(t), "-t", "orders");
  const lines = one.split(/(?<=\n)/);
  const copy = newDirectory(t);
  const cut = await imported(lines.slice(0, 6).join(""), "--data-dir", copy);
  assert.equal(cut.code, 1);
  assert.match(cut.stderr, /2 records imported\n.*the file is truncated/);
  assert.equal((await imported(one, "--data-dir", copy, "--skip", "2")).code, 0);
  assert.equal(await exported(copy, "-t", "orders"), one);
  for (const [input, reason] of [
    [lines.slice(1).join(""), /unexpected partition 0 of orders/],
    [lines.toSpliced(3, 1).join(""), /is missing 1 partition/],
    [lines.toSpliced(1, 1).join(""), /a record outside of a partition/],
    [one + one, /several exports/],
    [
      '{"export":"topic","name":"a","partitions":0,"settings":{}}',
      /line 1 is not valid log export output/,
    ],
  ] as const) {
    const { code, stderr } = await imported(input, "--data-dir", copy);
    assert.equal(code, 1);
    assert.match(stderr, reason);
  }
});

test("an import says that offsets, settings or partitions are not kept", async (t) => {
  const dataDir = await makeLog(t);
  {
    await using log = await openLog(dataDir, { freeBytesMin: 0 });
    await log.topic("orders", { partition: 2 }).truncateFront(1);
  }
  const one = await exported(dataDir, "-t", "orders");
  assert.match(one, /"partition":2,"first_offset":1\}\n\{"offset":1,/);
  const { rpcAddress } = await startServer(t);
  const at = ["-a", rpcAddress];
  await runCli(["topic", "create", "orders", "-p", "4", "--retention", "7d", ...at]);
  const { stderr } = await imported(one, ...at);
  assert.match(stderr, /differ from the source topic's: x\.teamName\n/);
  assert.match(stderr, /offsets are not preserved in orders/);
  const read = await runCli(["consume", "orders", "-p", "all", "--json", ...at]);
  const plain = await imported(read.stdout, ...at, "-t", "orders");
  assert.equal(plain.stderr.match(/"partition" fields are ignored/g)?.length, 1);
  assert.match(plain.stderr, /"orders" has 4 partitions, .*select one with --partition/);
});

test("a misspelt stored setting does not prevent the import", async (t) => {
  const one = await exported(await makeLog(t), "-t", "orders");
  const copy = newDirectory(t);
  const input = one.replace('"retention.ms"', '"retention_ms"');
  const { code, stderr } = await imported(input, "--data-dir", copy);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /one of the settings of orders cannot be copied: .*"retention_ms"/);
  assert.equal(await exported(copy, "-t", "orders"), one.replace(/"retention.ms":"\d+",/, ""));
});

test("a topic with LogAppendTime keeps the times of its records, also with --skip", async (t) => {
  const one = (await exported(await makeLog(t), "-t", "orders"))
    .replace('"settings":{', '"settings":{"message.timestamp.type":"LogAppendTime",')
    .replaceAll(/"timestamp_ms":\d+/g, '"timestamp_ms":1000');
  const at = ["-a", (await startServer(t)).rpcAddress];
  assert.equal((await imported(one, ...at)).code, 0);
  assert.equal(await exported(...at, "-t", "orders"), one);
  assert.match((await imported(one, ...at)).stderr, /records will get new timestamps/);
  const copy = newDirectory(t);
  await imported(one.split("\n").slice(0, 6).join("\n"), "--data-dir", copy);
  assert.doesNotMatch((await imported(one, "--data-dir", copy, "--skip", "2")).stderr, /target/);
  assert.equal(await exported(copy, "-t", "orders"), one);
});

test("an import says once that it closes gaps, and that its input is empty", async (t) => {
  const to = ["--data-dir", newDirectory(t)];
  const input = [3, 4, 6, 9].map((offset) => `{"offset":${offset},"value":"a"}\n`).join("");
  const { stderr } = await imported(input, ...to);
  assert.deepEqual(stderr.match(/no record at offset \d+/g), ["no record at offset 5"]);
  const empty = await imported("", ...to);
  assert.equal(empty.code, 0);
  assert.match(empty.stderr, /the input does not contain any records/);
  const whole = await imported("", ...to, "-p", "all");
  assert.equal(whole.code, 1);
  assert.match(whole.stderr, /it is empty/);
});

test("a live export fails without an end if a topic is created again", async (t) => {
  const { rpcAddress } = await startServer(t);
  await using client = connect(rpcAddress);
  await client.createTopic("orders", { partitions: 2 });
  // The export waits until a line of this size is written.
  await client.topic("orders", { partition: 0 }).produce({ value: "x".repeat(900_000) });
  let written = "";
  let replaced: Promise<unknown> | undefined;
  const stdout = new Writable({
    write(chunk: Buffer, _encoding, done): void {
      written += chunk.toString();
      if (chunk.includes("xxx")) {
        replaced ??= client
          .deleteTopic("orders")
          .then(() => client.createTopic("orders", { partitions: 2 }));
      }
      Promise.resolve(replaced).then(() => done(), done);
    },
  });
  const stdin = new PassThrough();
  const stderr = new PassThrough();
  const onEndSignal = () => () => undefined;
  const host = { stdin, stdout, stderr, env: {}, pid: 1, onEndSignal, exit: () => undefined };
  assert.notEqual(await main(["log", "export", "--all-topics", "-a", rpcAddress], host), 0);
  stderr.end();
  const said = (await buffer(stderr)).toString();
  assert.match(
    said,
    /topics that this client can access[^]*"orders" was deleted during the export/,
  );
  assert.ok(!written.includes('"export":"end"'));
});
