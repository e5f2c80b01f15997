import assert from "node:assert/strict";
import { test } from "node:test";
import { commitOffsets, ODD_NAME } from "../../test/support/consumer-groups.ts";
import { runCli } from "../../test/support/server.ts";
import type { CliResult } from "../../test/support/server.ts";
import { until } from "../../test/support/until.ts";
import { startTestServer } from "#clients/test-server";
import type { TestServer } from "#clients/test-server";

/** A server with a topic of three records, and a group that has processed one of them. */
async function serverWithGroup(name: string): Promise<TestServer> {
  const server = await startTestServer();
  const orders = server.client().topic("orders", { create: true });
  for (const value of ["a", "b", "c"]) await orders.produce({ value });
  await commitOffsets(server.kafka, name, { topic: "orders", committed: [1] });
  return server;
}

function group({ address }: TestServer, ...args: string[]): Promise<CliResult> {
  return runCli(["group", ...args, "--address", address]);
}

test("the commands about groups, from the list to the deletion", async () => {
  await using server = await serverWithGroup("readers");
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await group(server, ...args);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  assert.equal(
    await run("list"),
    "group    state  members  lag  bytes  owner  kind   stuck keys  dead\n" +
      "readers  Empty        0    2     55  -      kafka           0     0\n",
  );
  assert.equal(
    await run("list", "read", "--json"),
    '{"name":"readers","kind":"kafka","state":"Empty","members":0,"lag_records":2,"owner":"","size_bytes":55,"waiting_lanes":0,"dead_records":0}\n',
  );
  assert.match(
    await run("list", "other"),
    /^there are no consumer groups whose names begin with other\n$/,
  );
  assert.match(
    await run("describe", "readers"),
    /^readers: .*\n\ntopic +partition +committed +end +lag +member\norders +0 +1 +3 +2 +-\n$/,
  );
  const described = JSON.parse(await run("describe", "readers", "--json")) as {
    partitions: unknown;
  };
  const position = { topic: "orders", partition: 0 };
  assert.deepEqual(described.partitions, [
    { ...position, committed: 1, end: 3, lag_records: 2, member: null, problem: null },
  ]);
  assert.match(
    await run("reset", "readers", "--topic", "orders", "--to", "end"),
    /^topic +partition +old offset +new offset\norders +0 +1 +3\n$/,
  );
  const partitions = [{ partition: 0, old_offset: 3, new_offset: 0 }];
  const since = ["--partition", "0", "--to", "2000-01-01", "--json"];
  assert.deepEqual(JSON.parse(await run("reset", "readers", "--topic", "orders", ...since)), {
    group: "readers",
    topic: "orders",
    partitions,
  });
  await run("reset", "readers", "-t", "orders", "-p", "all", "--to", "3");
  assert.deepEqual(await group(server, "delete", "readers"), {
    code: 0,
    stdout: "readers was deleted\n",
    stderr: "proglog: it had 1 committed offset: orders/0 at 3\n",
  });
  assert.equal(await run("list"), "there are no consumer groups\n");
});

test("wrong commands about groups say what to change", async () => {
  await using server = await serverWithGroup("readers");
  const reset = ["reset", "readers", "--topic", "orders"];
  const wrong: [string[], number, RegExp][] = [
    [["describe", "reader"], 1, /there is no consumer group "reader"; did you mean "readers"\?/],
    [["delete", "reader"], 1, /there is no consumer group "reader"; did you mean "readers"\?/],
    [
      [...reset, "--to", "9"],
      1,
      /partition 0 of orders does not contain offset 9: use an offset from 0 to 3 \(the end of the partition\)\n/,
    ],
    [[...reset, "--to", "soon"], 2, /Expected start, end, an offset, or a time like/],
    [[...reset, "--to", "end", "--partition", "4294967296"], 2, /number of at most 4294967295/],
    [reset, 2, /required option '--to <position>' not specified/],
    [["reset", "readers", "--to", "end"], 1, /is a Kafka group, so specify its topic with --topic/],
    [[...reset, "--order", "key"], 1, /is a Kafka group, so it does not support ordering modes/],
    [[...reset, "--order", "keys"], 2, /Allowed choices are key, partition, none/],
    [["redrive", "readers"], 1, /is a Kafka group, so it does not support dead letters/],
    [["pause", "readers"], 1, /is a Kafka group/],
    [["retry", "readers"], 2, /specify either --offset or --all/],
    [["discard", "readers"], 2, /specify either --offset or --all/],
    [["retry", "readers", "--all", "-p", "1"], 2, /cannot be used with/],
    [["discard", "readers", "--all", "--offset", "1"], 2, /cannot be used with/],
    [["redrive", "readers", "--offset", ""], 2, /such as 4,7-9/],
    [["redrive", "readers", "--offset", "9-7"], 2, /such as 4,7-9/],
    [["skip", "readers"], 2, /required option '--offset <offset>' not specified/],
  ];
  for (const [args, code, reason] of wrong) {
    const result = await group(server, ...args);
    assert.equal(result.code, code, result.stderr);
    assert.match(result.stderr, reason);
  }
});

test("names with control characters are printed on one line, and can be given as they are", async () => {
  await using server = await serverWithGroup(ODD_NAME);
  const listed = await group(server, "list");
  assert.equal(listed.stdout.split("\n").length, 3);
  assert.ok(!listed.stdout.includes("\u001b"));
  const json = JSON.parse((await group(server, "list", "--json")).stdout) as { name: string };
  assert.equal(json.name, ODD_NAME);
  const described = await group(server, "describe", ODD_NAME);
  assert.match(described.stdout, /^a\/b\?c=1&d #%2F "q" \\ \\u001b\[31m\\né 🍏: .*\n\ntopic /);
  const unknown = await group(server, "describe", `${ODD_NAME}x`);
  assert.equal(unknown.stderr.trimEnd().split("\n").length, 1);
  assert.ok(!unknown.stderr.includes("\u001b"));
  const deleted = await group(server, "delete", ODD_NAME);
  assert.equal(deleted.stdout.split("\n").length, 2);
});

test("the deletion of a group says how long its dead letters are kept", async () => {
  await using server = await startTestServer();
  const client = server.client();
  await client.createTopic("orders", { settings: { "retention.ms": "3600000" } });
  await client.topic("orders").produce({ value: "a" });
  const consumer = client.topic("orders").consumer("job", { follow: false, onError: () => {} });
  await consumer.run((record) => record.reject("no"));
  const { stdout, stderr } = await group(server, "delete", "job");
  assert.match(stdout, /dead letters in orders\.job\.dead will be kept for 14 days/, stderr);
});

test("an operator sees three states, pauses, retries, and chooses dead letters", async () => {
  await using server = await startTestServer({ topics: ["jobs"] });
  const run = async (verb: string, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await group(server, verb, "work", ...args);
    assert.equal(code, 0, stderr);
    return stdout;
  };
  const jobs = server.client().topic("jobs");
  for (const key of ["hung", "later", "failing"]) await jobs.produce({ key, value: key });
  for (const value of "01234") await jobs.produce({ key: "dead", value });
  const hourMs = 3_600_000;
  const backoff = { delayMsMin: hourMs, delayMsMax: hourMs };
  await using consumer = jobs.consumer("work", { backoff, onError: () => {} });
  const handled: string[] = [];
  let isRepaired = false;
  void consumer.run(
    async (record) => {
      if (isRepaired) handled.push(record.text());
      else if (record.text() === "hung") await until(() => isRepaired, "the test has failed");
      else if (record.text() === "later") record.postpone(hourMs);
      else if (record.text() === "failing") throw new Error("no");
      else record.reject("no");
    },
    { concurrency: 4 },
  );
  const figures = "1 running record, 1 postponed record, 1 stuck key, 5 dead letters";
  await until(
    async () => (await group(server, "describe", "work")).stdout.includes(figures),
    "the figures differ",
  );
  assert.match(await run("pause"), /^work is paused/);
  assert.match(await run("list"), /^work +Paused .* 1 +5$/m);
  assert.match(await run("discard", "--offset", "1-2"), /discarded 2 dead letters/);
  const text = await run("describe");
  for (const part of [
    / 0 +running for \d+s on /,
    / 1 +postponed, next /,
    / 2 +failing, next /,
    /^waits: .*paused/m,
    /proglog group resume work/,
    /--from start .*\n.* discarded: 1-2\./,
  ]) {
    assert.match(text, part);
  }

  isRepaired = true;
  assert.match(await run("retry", "--offset", "2"), /1 record from jobs when it is resumed/);
  assert.match(await run("redrive", "--offset", "0,1", "--offset", "4"), /2 dead letters/);
  assert.equal(
    await run("discard", "--all", "--json"),
    '{"group":"work","topic":"jobs","records":1}\n',
  );
  await run("resume");
  await until(() => handled.length >= 3, "the records are not handled");
  assert.deepEqual(handled.toSorted(), ["0", "4", "failing"]);
  assert.equal((await group(server, "retry", "work", "--all")).stderr, "");
  await until(() => handled.includes("later"), "the postponed record is not handled");
});

test("retry says that dead letters need a redrive", async () => {
  await using server = await startTestServer({ topics: ["jobs"] });
  const jobs = server.client().topic("jobs");
  await jobs.produce({ value: "bad" });
  await jobs.consumer("work", { follow: false }).run((record) => record.reject("no"));
  for (const flag of ["--all", "--offset=0"]) {
    const { code, stderr } = await group(server, "retry", "work", flag);
    assert.equal(code, flag === "--all" ? 0 : 1);
    assert.match(stderr, /1 dead letter, .*: use proglog group redrive work --topic jobs/);
  }
});
