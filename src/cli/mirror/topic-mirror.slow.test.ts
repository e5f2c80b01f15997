/** `proglog mirror` with whole topics. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { beginCli, runCli, startServer } from "../../../test/support/server.ts";
import type { TopicSettings } from "#base";
import { connect } from "#clients/node";
import type { Client } from "#clients/node";
import * as baseLimits from "../../base/limits.ts";
import { memoryPlan } from "#memory";
import { producerNameOf } from "./partition-mirror.ts";

interface Pair {
  readonly from: Client;
  readonly to: Client;
  readonly args: string[];
  readonly fromAddress: string;
}

async function pairWith(
  t: TestContext,
  partitions: number,
  settings: TopicSettings = {},
): Promise<Pair> {
  const { rpcAddress: fromAddress } = await startServer(t);
  const { rpcAddress } = await startServer(t);
  const from = connect(fromAddress);
  const to = connect(rpcAddress);
  t.after(() => Promise.all([from.close(), to.close()]));
  await from.createTopic("orders", { partitions, settings });
  return {
    from,
    to,
    fromAddress,
    args: ["mirror", "orders", "--from", fromAddress, "--to", rpcAddress],
  };
}

async function put(client: Client, partition: number, ...values: string[]): Promise<void> {
  for (const value of values) {
    await client.topic("orders", { partition }).produce({ value, timestampMs: 1_000 });
  }
}

/** The values of each partition. */
async function contentOf(client: Client): Promise<string[]> {
  const { partitions } = await client.describeTopic("orders");
  return Promise.all(
    partitions.map(async (_, partition) => {
      let text = "";
      for await (const record of client.topic("orders", { partition }).records()) {
        text += record.text();
      }
      return text;
    }),
  );
}

test("mirror creates the topic with its partitions and settings, and resumes each partition", async (t) => {
  const settings = { "retention.bytes": "1000000", "message.timestamp.type": "LogAppendTime" };
  const { from, to, args } = await pairWith(t, 3, settings);
  await put(from, 0, "a");
  await put(from, 2, "b", "c");
  const first = await runCli([...args, "--until-end"]);
  assert.match(first.stderr, /mirrored 3 records in partitions 0 to 2 of orders\n$/);
  assert.deepEqual((await to.describeTopic("orders")).settings, settings);
  await put(from, 1, "d");
  await put(from, 2, "e");
  const second = await runCli([...args, "--until-end", "--json"]);
  assert.match(first.stderr, /records will get new timestamps/);
  assert.match(second.stderr, /^\{"warning":".*records will get new timestamps.*\n$/);
  assert.deepEqual(JSON.parse(second.stdout), {
    from: 1,
    next: 1,
    partitions: [
      { partition: 0, from: 1, next: 1 },
      { partition: 1, from: 0, next: 1 },
      { partition: 2, from: 2, next: 3 },
    ],
  });
  assert.deepEqual(await contentOf(to), ["a", "d", "bce"]);
});

test("mirror continues a mirror of partition 0 alone", async (t) => {
  const { from, to, args } = await pairWith(t, 2);
  await put(from, 0, "a");
  await put(from, 1, "b");
  assert.equal((await runCli([...args, "--until-end", "-p", "0"])).code, 0);
  assert.deepEqual(await contentOf(to), ["a"]);
  await put(from, 0, "c");
  assert.equal((await runCli([...args, "--until-end"])).code, 0);
  assert.deepEqual(await contentOf(to), ["ac", "b"]);
});

test("a target with fewer partitions that is no mirror is rejected, and not changed", async (t) => {
  const { from, to, args } = await pairWith(t, 3);
  await put(from, 1, "a");
  await to.createTopic("orders", { partitions: 2 });
  const empty = await runCli([...args, "--until-end"]);
  assert.equal(empty.code, 1);
  assert.match(empty.stderr, /has 2 partitions, but the source has 3: run proglog topic set/);
  // Only the time differs, and the target does not replace times.
  await to.topic("orders", { partition: 1 }).produce({ value: "a", timestampMs: 2_000 });
  const other = await runCli([...args, "--until-end"]);
  assert.equal(other.code, 1);
  assert.match(other.stderr, /partition 1: .*the target is not a mirror of the source/);
  assert.deepEqual(await contentOf(to), ["", "a"]);
});

test("partitions that no longer begin at 0 need a shift each", async (t) => {
  const { from, to, args, fromAddress } = await pairWith(t, 3);
  await put(from, 1, "a", "b");
  await put(from, 2, "c", "d", "e");
  for (const n of ["1", "2"]) {
    await runCli(["cluster", "delete-before", n, "-t", "orders", "-p", n, "-a", fromAddress]);
  }
  assert.match((await runCli([...args, "--until-end"])).stderr, /set --shift 0,1,2 to mirror/);
  for (let run = 0; run < 2; run++) {
    assert.equal((await runCli([...args, "--until-end", "--shift", "0,1,2"])).code, 0);
  }
  assert.deepEqual(await contentOf(to), ["", "b", "e"]);
});

test("mirror follows added partitions, also those that it only visits", async (t) => {
  const { from, to, args } = await pairWith(t, 1);
  const run = beginCli(args);
  t.after(() => run.signal("SIGINT"));
  await run.says(/mirroring from offset 0/);
  const last = memoryPlan().mirrorPartitions;
  await from.changeTopic("orders", { partitions: last + 1 });
  await run.says(new RegExp(`mirroring partitions 0 to ${last} of orders`));
  for (const partition of [0, 1, last]) {
    await put(from, partition, "a");
    const copies = to.topic("orders", { partition }).records({ follow: true, limit: 1 });
    for await (const record of copies) assert.equal(record.text(), "a");
  }
  await to.topic("orders", { partition: 1 }).produce({ value: "foreign" });
  await put(from, 1, "b");
  const { code, stderr } = await run.ended;
  assert.equal(code, 1);
  assert.match(stderr, /partition 1: another client is appending to the mirror/);
});

test("the longest name of a topic gives valid and different names of producers", () => {
  const names = ["a", "b"].map((end) =>
    producerNameOf({ topic: end.padStart(baseLimits.topicNameCharsMax, "x"), partition: 1_023 }),
  );
  assert.notEqual(names[0], names[1]);
  assert.ok(names.every(({ length }) => length <= baseLimits.producerNameBytesMax));
});
