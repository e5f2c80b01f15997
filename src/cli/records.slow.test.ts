/** `produce` and `consume` with topics of several partitions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { runCli, startServer } from "../../test/support/server.ts";
import type { CliResult } from "../../test/support/server.ts";
import { partitionOfKey } from "#base";

type Cli = (line: string, input?: string) => Promise<CliResult>;

async function withOrders(t: TestContext): Promise<Cli> {
  const env = { PROGLOG_ADDRESS: (await startServer(t)).rpcAddress };
  const cli: Cli = (line, input = "") => runCli(line.split(" "), { env, input });
  await cli("topic create orders -p 4 --retention 7d");
  return cli;
}

const sorted = ({ stdout }: CliResult): string[] => stdout.split("\n").slice(0, -1).sort();

test("with --partition all, keys choose the partitions, and all are read", async (t) => {
  const cli = await withOrders(t);
  const keys = ["a", "b", "c", "d", "e", "f", "customer-1"];
  const lines = keys.map((key) => `${key}:v:${key}`);
  const produced = await cli("produce orders -p all -K :", lines.join("\n"));
  assert.match(produced.stderr, /^proglog: 7 records appended to [2-4] partitions\n$/);
  assert.deepEqual(sorted(await cli("consume orders -p all -K :")), lines.toSorted());
  for (const line of sorted(await cli("consume -t orders -p all --format columns"))) {
    const [partition, , key = "", value] = line.split("\t");
    assert.deepEqual([partition, value], [String(partitionOfKey(Buffer.from(key), 4)), `v:${key}`]);
  }
  const one = await cli("produce orders -p all -k customer-1 --value x --json");
  assert.equal((JSON.parse(one.stdout) as { partition: number }).partition, 1);
  const json = sorted(await cli("consume orders -p all --json"));
  assert.ok(json.some((line) => /"topic":"orders","partition":1,.*"value":"x"/.test(line)));
});

test("without a partition, commands use the whole topic", async (t) => {
  const cli = await withOrders(t);
  const { stderr } = await cli("produce orders -k customer-1 --value a");
  assert.equal(stderr, "proglog: 1 record appended to partition 1, offsets 0 to 0\n");
  await cli("produce orders -p 0 -k customer-1 --value b");
  assert.deepEqual(sorted(await cli("consume orders")), ["a", "b"]);
  assert.deepEqual(await cli("consume orders -p 0"), { code: 0, stdout: "b\n", stderr: "" });
  assert.match((await cli("produce orders --delete customer-1")).stderr, /to partition 1,/);
  assert.doesNotMatch((await cli("produce --value c --json")).stdout, /partition/);
});

test("produce warns of CR as the only line end, and skips empty lines with -K", async (t) => {
  const cli = await withOrders(t);
  assert.match(
    (await cli("produce", "a\rb\r")).stderr,
    /CR-only.*\n(proglog: no response from .*\n)?proglog: 1 record appended/,
  );
  assert.equal((await cli("consume")).stdout, "a\rb\n");
  assert.match((await cli("produce", "a\r".repeat(600_000))).stderr, /CR-only[^]*is longer than/);
  const { stderr } = await cli("produce -K :", "a:1\n\n");
  assert.match(stderr, /proglog: 1 record appended[^\n]*\n$/);
});

test("--last and --from apply to each partition", async (t) => {
  const cli = await withOrders(t);
  await cli("produce orders -p 1", "a\nb\nc\n");
  await cli("produce orders -p 3", "d\n");
  await cli("produce -p all", "e\nf\n");
  for (const [line, values] of [
    ["consume orders -p all --last 2", "bcd"],
    ["consume orders -p all --last 0", ""],
    ["consume orders -p all --from 0", "abcd"],
    ["consume orders -p 1 --last 9", "abc"],
    ["consume orders -p 1 --last 2 -n 1", "b"],
    ["consume -p all --last 1", "f"],
  ] as const) {
    const result = await cli(line);
    assert.deepEqual([sorted(result).join(""), result.stderr], [values, ""], line);
  }
});

test("a key separator can be a tab, and a line without one needs --key", async (t) => {
  const cli = await withOrders(t);
  const { stderr } = await cli("produce -K \\t -k other", "k\ta\tb\nplain\nagain\n");
  assert.match(stderr, /^proglog: 3 records/);
  const keyless = await cli("produce orders -K =", "plain\n");
  assert.notEqual(keyless.code, 0);
  assert.match(keyless.stderr, /line 1 has no key separator/);
  assert.equal((await cli("consume orders")).stdout, "");
  await cli("produce -K , --format base64", "AA==,/w==\n");
  assert.equal((await cli("consume -K = -n 2")).stdout, "k=a\tb\nother=plain\n");
  assert.equal((await cli("consume --format columns -n 1")).stdout, "0\t0\tk\ta\\u0009b\n");
  assert.equal((await cli("consume -K , --format base64 --last 1")).stdout, "AA==,/w==\n");
});

test("--compression stores fewer bytes", async (t) => {
  const cli = await withOrders(t);
  const line = `${"a".repeat(10_000)}\n`;
  for (const [partition, codec] of ["none", "gzip", "lz4"].entries()) {
    await cli(`produce orders -p ${partition} -z ${codec}`, line);
  }
  assert.equal((await cli("consume orders -p all")).stdout, line.repeat(3));
  const { partitions } = JSON.parse((await cli("topic describe orders --json")).stdout) as {
    partitions: { size_bytes: number }[];
  };
  assert.deepEqual(
    partitions.map(({ size_bytes: bytes }) => bytes > 1_000),
    [true, false, false, false],
  );
});

test("describe shows a topic, and delete says what it had", async (t) => {
  const cli = await withOrders(t);
  await cli("produce orders -p 2", "a\nb\n");
  const { stdout } = await cli("topic describe orders");
  assert.match(stdout, /^orders: 4 partitions, 2 records, \d+ bytes; retention: 604800000 ms\n/);
  assert.match(stdout, /^ +2 +0 +2 +2 +\d+$/m);
  assert.match(stdout, /^retention\.ms +604800000$/m);
  assert.deepEqual(await cli("topic describe orders --json"), await cli("topic list --json"));
  assert.match((await cli("topic describe order")).stderr, /did you mean "orders"/);
  assert.deepEqual(await cli("topic delete orders"), {
    code: 0,
    stdout: "orders was deleted\n",
    stderr: "proglog: it had 2 records in 4 partitions\n",
  });
});

test("the help has a command's own options first", async () => {
  for (const command of ["produce", "consume", "mirror", "log import", "topic create"]) {
    const { stdout } = await runCli([...command.split(" "), "--help"]);
    assert.match(stdout, /-p, --partition[^]*--json[^]*Connection options:[^]*--tls-ca/, command);
  }
});

test("--format ndjson is another name for json", async (t) => {
  const cli = await withOrders(t);
  await cli("produce --format ndjson", '{"value":"a"}\n');
  assert.equal((await cli("consume")).stdout, "a\n");
  assert.match((await cli("consume --format ndjson")).stdout, /^\{"offset":0,.*"value":"a"/);
  assert.match((await cli("consume --format xml")).stderr, /Allowed choices are .*json/);
});

test("produce rejects --format together with --value", async (t) => {
  const cli = await withOrders(t);
  const { stderr } = await cli("produce --format base64 --value aGk=");
  assert.match(stderr, /--format base64 applies only to standard input/);
  assert.equal((await cli("consume")).stdout, "");
});

test("a timestamp in another unit is rejected, unless its line is the copy of a record", async (t) => {
  const cli = await withOrders(t);
  const lines = (...times: number[]): string =>
    times.map((time) => `{"value":"a","timestamp_ms":${time}}\n`).join("");
  const address = (await cli("servers")).stdout.match(/127\.0\.0\.1:\d+/)?.[0];
  for (const command of ["produce --format json", `log import -a ${address}`]) {
    const seconds = await cli(command, lines(1_767_225_600));
    assert.notEqual(seconds.code, 0);
    assert.match(seconds.stderr, /line 1: "timestamp_ms" is 1767225600, which looks like seconds/);
    const copy = await cli(command, '{"offset":0,"value":"a","timestamp_ms":1767225601}\n');
    assert.equal(copy.code, 0, copy.stderr);
    assert.match((await cli(command, lines(1_767_225_600_000_000))).stderr, /like microseconds/);
    const fraction = await cli(command, lines(1_712_345_678.25));
    assert.notEqual(fraction.code, 0);
    assert.match(fraction.stderr, /not 1712345678\.25, which looks like seconds: multiply/);
  }
  const times = (await cli("consume --json")).stdout.match(/(?<="timestamp_ms":)\d+/g);
  assert.deepEqual(times, ["1767225601", "1767225601"]);
});
