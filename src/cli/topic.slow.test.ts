import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "#clients/test-server";
import { beginCli, FREE_PORTS, runCli } from "../../test/support/server.ts";

async function cli(address: string, args: readonly string[], input = ""): Promise<string> {
  const { code, stdout, stderr } = await runCli([...args, "--address", address], { input });
  assert.equal(code, 0, stderr);
  return stdout;
}

test("the commands about topics, from the creation to the deletion", async () => {
  await using server = await startTestServer();
  const run = (args: string, input = ""): Promise<string> =>
    cli(server.address, args.split(" "), input);
  await run("topic create orders --partitions 2 --retention 7d");
  await run("produce --topic orders --partition 1", "a\nb\nc\n");
  assert.equal(await run("consume --topic orders --partition 1"), "a\nb\nc\n");
  assert.equal(await run("consume --topic orders"), "a\nb\nc\n");
  assert.equal(
    await run("cluster delete-before 2 --topic orders --partition 1 --json"),
    '{"topic":"orders","partition":1,"from":0,"to":2,"lowest":2}\n',
  );
  assert.equal(await run("consume --topic orders --partition 1"), "c\n");
  await run("topic set orders --partitions 3 --set x.team=shop");
  const listed = JSON.parse(await run("topic list ord --json")) as {
    settings: unknown;
    partitions: { next: number }[];
  };
  assert.deepEqual(listed.settings, { "retention.ms": "604800000", "x.team": "shop" });
  assert.deepEqual(
    listed.partitions.map(({ next }) => next),
    [0, 3, 0],
  );
  assert.match(await run("topic list"), /^topic .*\norders +3 /);
  await run("topic delete orders");
  assert.match(await run("topic list"), /no topics except default/);
});

test("a missing topic is created only on request, and its name is checked", async () => {
  await using server = await startTestServer();
  const address = ["--address", server.address];
  const missing = await runCli(["produce", "--topic", "order", ...address], { input: "a\n" });
  assert.equal(missing.code, 1);
  assert.match(missing.stderr, /there is no topic "order"/);
  await cli(server.address, ["produce", "--topic", "order", "--create"], "a\n");
  const similar = await runCli(["consume", "--topic", "ordre", ...address]);
  assert.match(similar.stderr, /did you mean "order"/);
  const invalid = await runCli(["consume", "--topic", "a/b", ...address]);
  assert.equal(invalid.code, 2, invalid.stderr);
  const alone = await runCli(["cluster", "delete-before", "1", "--partition", "2", ...address]);
  assert.match(alone.stderr, /--partition requires --topic/);
});

test("commands that destroy say where, and refuse an offset for several partitions", async () => {
  await using server = await startTestServer();
  const run = (words: string): ReturnType<typeof runCli> =>
    runCli([...words.split(" "), "--address", server.address], { input: "a\nb\nc\nd\n" });
  const created = await run(
    "topic create orders --partitions 2 --set segmnet.ms=1 --set flush.ms=1",
  );
  assert.match(created.stderr, /did you mean segment\.ms\?\): it is stored but has no effect/);
  assert.match(created.stderr, /flush\.ms is stored but has no effect/);
  await run("produce --topic orders --partition 0");
  const first = await run("cluster delete-before 1 -t orders -p 0");
  assert.equal(first.stdout, "records below 1 are deleted; the lowest offset is 1\n");
  assert.match(first.stderr, /orders, partition 0: deleted offset 0\n/);
  const named = await run("cluster delete-before 3 -t orders -p 0 --json");
  const deleted = { topic: "orders", partition: 0, from: 1, to: 3, lowest: 3 };
  assert.deepEqual([JSON.parse(named.stdout), named.stderr], [deleted, ""]);
  assert.match(
    (await run("cluster delete-before 2 -t orders -p 0")).stderr,
    /were no records below 2/,
  );
  for (const command of ["delete-before 4", "erase 3"]) {
    for (const partition of ["", " -p all"]) {
      const all = await run(`cluster ${command} -t orders${partition}`);
      assert.deepEqual([all.code, all.stdout], [1, ""]);
      assert.match(all.stderr, /each has its own offsets/);
    }
  }
  await run("produce");
  assert.match((await run("cluster erase 1 -p all")).stdout, /^default, partition 0: .* offset 1 /);
  assert.match(
    (await run("cluster set --retention 1d")).stdout,
    /86400000 ms .*default topic only/,
  );
});

test("topic set rejects a call without a change, and the topic default", async () => {
  await using server = await startTestServer();
  const address = ["--address", server.address];
  await cli(server.address, ["topic", "create", "orders"]);
  const nothing = await runCli(["topic", "set", "orders", ...address]);
  assert.equal(nothing.code, 1);
  assert.match(nothing.stderr, /nothing to change: specify --partitions, --retention/);
  const ofDefault = await runCli(["topic", "set", "default", "--retention", "1d", ...address]);
  assert.match(ofDefault.stderr, /`proglog cluster set` to change its retention/);
  const unit = await runCli(["topic", "set", "orders", "--retention", "1x", ...address]);
  assert.match(unit.stderr, /'1x' is invalid\. Expected a duration: /);
  const bare = await runCli(["topic", "set", "orders", "--retention", "30", ...address]);
  assert.match(bare.stderr, /'30' is invalid\. The duration must include a unit/);
});

test("the error for a duration offers only what its flag accepts", async () => {
  const errorOf = async (line: string): Promise<string> => (await runCli(line.split(" "))).stderr;
  const expected = "Expected a duration: a number followed by ms, s, m, h, d or w, like 90m";
  for (const flag of ["--delay 1h30m", "--delay unlimited", "--dedupe-window unlimited"]) {
    assert.match(await errorOf(`produce jobs ${flag}`), new RegExp(`${expected}\\.`));
  }
  const retention = await errorOf("topic set jobs --retention 1h30m");
  assert.match(retention, new RegExp(`${expected}, or unlimited\\.`));
});

test("a retention of 0 is explained, and unlimited removes a limit without a warning", async () => {
  await using server = await startTestServer();
  const warned = async (args: string): Promise<string> => {
    const { code, stderr } = await runCli([...args.split(" "), "--address", server.address]);
    assert.equal(code, 0, stderr);
    return stderr;
  };
  const limits = async (): Promise<string> =>
    Object.values((await server.client().describeTopic("orders")).settings).join();
  assert.match(await warned("topic create orders --retention 0"), /--retention: 0 means no limit/);
  assert.match(
    await warned("topic set orders --retention-bytes 0GB --json"),
    /^{"warning":"--retention-bytes: 0 /,
  );
  assert.equal(await limits(), "-1,-1");
  for (const unlimited of [
    "--retention unlimited --retention-bytes unlimited",
    "--set retention.ms=unlimited --set retention.bytes=unlimited",
  ]) {
    const zero = await warned("topic set orders --set retention.ms=0 --retention-bytes 5");
    assert.match(zero, /^[^\n]*retention\.ms=0 means that all records of [^\n]*\n$/);
    assert.deepEqual(
      [await warned(`topic set orders ${unlimited}`), await limits()],
      ["", "-1,-1"],
    );
  }
  assert.match(await warned("cluster set --retention 0 --retention-bytes 1GB"), /--retention: 0 /);
  assert.equal(await warned("cluster set --retention-bytes unlimited --retention unlimited"), "");
  assert.match(await cli(server.address, ["cluster", "status"]), /any size, any age/);
});

test("the server warns of its own retention of 0, and logs the settings that an operator gives a topic", async () => {
  const run = beginCli(["dev", "--temporary", "--retention-ms", "0"], FREE_PORTS);
  const [, address = ""] = await run.says(/ready: .*grpc (\S+),/);
  await cli(address, ["topic", "create", "orders", "--retention", "1s"]);
  await run.says(
    /"name":"orders","partitions":"1","settings":"{\\"retention.ms\\":\\"1000\\"}","event"/,
  );
  run.signal("SIGINT");
  assert.match((await run.ended).stderr, /--retention-ms: 0 means no limit/);
});

test("two processes mirror two topics at the same time", { timeout: 60_000 }, async () => {
  await using from = await startTestServer();
  await using to = await startTestServer();
  const topics = ["orders", "stock"];
  const runs = [];
  for (const topic of topics) {
    await cli(from.address, ["produce", "--topic", topic, "--create"], "a\n");
    const args = ["mirror", "--from", from.address, "--to", to.address, "--topic", topic];
    const run = beginCli(args);
    await run.says(/mirroring from offset 0/);
    runs.push(run);
  }
  for (const topic of topics) {
    await cli(from.address, ["produce", "--topic", topic], "b\n");
    const copies = to.client().topic(topic).records({ follow: true, limit: 2 });
    const values = [];
    for await (const record of copies) values.push(record.text());
    assert.deepEqual(values, ["a", "b"]);
  }
  for (const run of runs) run.signal("SIGINT");
  for (const run of runs) assert.equal((await run.ended).code, 0);
});

test("mirror copies one topic, and creates it", async () => {
  await using from = await startTestServer();
  await using to = await startTestServer();
  await cli(from.address, ["produce", "--topic", "orders", "--create"], "a\nb\n");
  await cli(from.address, ["produce"], "in default\n");
  const args = ["mirror", "--from", from.address, "--to", to.address, "--until-end"];
  const created = await runCli([...args, "--topic", "orders"]);
  assert.equal(created.code, 0, created.stderr);
  assert.equal(await cli(to.address, ["consume", "--topic", "orders"]), "a\nb\n");
  assert.equal(await cli(to.address, ["consume"]), "");
});

for (const topic of ["__proglog_groups", "__proglog_consumers", "__proglog_held"]) {
  test(`clients can read ${topic}, and only delete it by force`, () => checkInternal(topic));
}

async function checkInternal(topic: string): Promise<void> {
  await using server = await startTestServer({ settings: { kafkaPort: 0 } });
  const to = { topic, partition: 0, create: true };
  await server.agent.commitLog.append({ value: Buffer.from("a") }, { to });
  for (const command of [
    "produce --value b --topic",
    "topic set --retention 1s",
    "topic create",
    "topic delete",
    "cluster erase 0 --topic",
    "cluster delete-before 1 --topic",
  ]) {
    const { code, stderr } = await runCli([
      ...command.split(" "),
      topic,
      "--address",
      server.address,
    ]);
    assert.equal(code, 1, command);
    assert.match(stderr, /consumer groups: .*proglog group/, command);
  }
  const url = `http://${server.address}/v1/records?topic=${topic}`;
  const answer = await fetch(url, { method: "POST", body: '{"value":"b"}' });
  assert.match(await answer.text(), /clients cannot change/);
  assert.equal(await cli(server.address, ["consume", "--topic", topic]), "a\n");
  assert.match(await cli(server.address, ["topic", "delete", topic, "--force"]), /was deleted/);
}
