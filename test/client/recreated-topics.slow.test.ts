/** A client follows the changes that another client makes to a topic. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { z } from "zod";
import { Deferred } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { type Client, connect } from "../../src/clients/node/index.ts";
import { startServer } from "../support/server.ts";

const HIGH = { priority: "high" } as const;
const JOB = { value: "job" };

type Append = () => Promise<unknown>;

async function start(t: TestContext) {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  const other = connect(rpcAddress);
  const node = connect(rpcAddress);
  t.after(() => Promise.all([other.close(), node.close()]));
  t.mock.method(process, "emitWarning", () => undefined);
  t.mock.method(console, "warn", () => undefined);
  const recreate = async (name: string, options: Parameters<Client["createTopic"]>[1]) => {
    await other.deleteTopic(name);
    await other.createTopic(name, options);
  };
  const countsIn = async (name: string): Promise<number[]> =>
    (await other.describeTopic(name)).partitions.map(({ next }) => next);
  return { other, node, web: browser.connect(`http://${rpcAddress}`), recreate, countsIn };
}

test("each way to append follows a topic that is recreated with or without priorities", async (t) => {
  const { other, node, web, recreate, countsIn } = await start(t);
  const ways: Record<string, (name: string) => Append | Promise<Append>> = {
    "node-produceAll": (topic) => () => node.produceAll([{ topic, records: [JOB], ...HIGH }]),
    "web-produceAll": (name) => () => web.topic(name).produceAll([JOB], HIGH),
  };
  for (const [kind, client] of Object.entries({ node, web })) {
    let count = 0;
    ways[`${kind}-produce`] = (name) => () => client.topic(name).produce(JOB, HIGH);
    ways[`${kind}-id`] = (name) => () =>
      client.topic(name).produce(JOB, { ...HIGH, jobId: ++count });
    ways[`${kind}-queue`] = async (name) => {
      const queue = await client.queue(name);
      return () => queue.add("job", HIGH);
    };
  }
  for (const [name, open] of Object.entries(ways)) {
    await other.createTopic(name);
    const append = await open(name);
    await append();
    await recreate(name, { priorities: true });
    await append();
    assert.deepEqual(await countsIn(name), [0, 1, 0], name);
    await recreate(name, {});
    await append();
    assert.deepEqual(await countsIn(name), [1], name);

    await recreate(name, { priorities: true });
    await append();
    await recreate(name, { partitions: 3 });
    // Only the response to the first append shows the change.
    await append();
    const topic = (name.startsWith("web") ? web : node).topic(name);
    await topic.produce(JOB, HIGH);
    assert.deepEqual(await countsIn(name), [1, 1, 0], name);
  }
});

test("a producer follows a topic that is recreated with priorities", async (t) => {
  const { other, node, recreate, countsIn } = await start(t);
  await other.createTopic("jobs");
  await node.topic("jobs").produce(JOB, HIGH);
  await recreate("jobs", { priorities: true });
  await using producer = node.topic("jobs").producer();
  const { ack } = await producer.send(JOB, HIGH);
  await ack;
  assert.deepEqual(await countsIn("jobs"), [0, 1, 0]);
});

test("a queue's worker sees the priorities of a recreated topic, and gives them to its outputs", async (t) => {
  const { other, node, recreate } = await start(t);
  await other.createTopic("jobs");
  const queue = await node.queue<string>("jobs");
  await queue.add("old");
  await recreate("jobs", { priorities: true });
  await other.topic("jobs").produce({ value: '"first"' }, HIGH);
  const seen: string[] = [];
  const second = new Deferred<void>();
  await using _worker = queue.work((job) => {
    seen.push(`${job.data} ${job.priority}`);
    if (job.data === "first") job.add(queue, "second", { priority: "low" });
    else second.resolve();
  });
  await second.promise;
  assert.deepEqual(seen, ["first high", "second low"]);
});

test("a registered codec follows a change of the topic's validation", async (t) => {
  const { other, node } = await start(t);
  await other.createTopic("names");
  const codec = await node.registerSchema("names", z.object({ age: z.coerce.number() }));
  const stored = async (): Promise<string> => String(await codec.encode({ age: "7" }));
  for (const [validation, expected] of [
    ["none", '{"age":"7"}'],
    ["value", '{"age":7}'],
    ["none", '{"age":"7"}'],
  ] as const) {
    await other.changeTopic("names", { settings: { "schema.validation": validation } });
    assert.equal(await stored(), expected);
  }
});
