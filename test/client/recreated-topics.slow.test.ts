/** A client follows the changes that another client makes to a topic. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { z } from "zod";
import { Deferred } from "../../src/base/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { type Client, connect } from "../../src/clients/node/index.ts";
import { PATIENT, startCluster } from "../support/cluster.ts";
import { startServer } from "../support/server.ts";
import { postWork, resultOf } from "../support/work-calls.ts";

const HIGH = { priority: "high" } as const;
const NORMAL = { priority: "normal" } as const;
const ALL = { partition: "all" } as const;
/** Of three ordinary partitions, this key has the first. */
const JOB = { key: "f", value: "job" };

const LACKS = { code: "INVALID_ARGUMENT", message: /has no priorities/ };

type Append = () => Promise<unknown>;

async function start(t: TestContext) {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  const nowMs = performance.now();
  // Clients then never refresh what they know about a topic, so only a rejection can correct it.
  t.mock.method(performance, "now", () => nowMs);
  const other = connect(rpcAddress);
  const node = connect(rpcAddress);
  t.after(() => Promise.all([other.close(), node.close()]));
  const recreate = async (name: string, options: Parameters<Client["createTopic"]>[1]) => {
    await other.deleteTopic(name);
    await other.createTopic(name, options);
  };
  const countsIn = async (name: string): Promise<number[]> =>
    (await other.describeTopic(name)).partitions.map(({ next }) => next);
  const web = browser.connect(`http://${rpcAddress}`);
  return { other, node, web, rpcAddress, recreate, countsIn };
}

test("each way to append follows a topic that is recreated with or without priorities", async (t) => {
  const { other, node, web, recreate, countsIn } = await start(t);
  const ways: Record<string, (name: string) => Append | Promise<Append>> = {
    "node-produceAll": (topic) => () => node.produceAll([{ topic, records: [JOB], ...HIGH }]),
    "web-produceAll": (name) => () => web.topic(name).produceAll([JOB], HIGH),
  };
  for (const [kind, client] of Object.entries({ node, web })) {
    let count = 0;
    ways[`${kind}-whole`] = (name) => () => client.topic(name, ALL).produce(JOB, HIGH);
    ways[`${kind}-produce`] = (name) => () => client.topic(name).produce(JOB, HIGH);
    ways[`${kind}-id`] = (name) => () =>
      client.topic(name).produce(JOB, { ...HIGH, jobId: ++count });
    ways[`${kind}-queue`] = async (name) => {
      const queue = await client.queue(name);
      return () => queue.add("job", { ...HIGH, key: JOB.key });
    };
  }
  for (const [name, open] of Object.entries(ways)) {
    await other.createTopic(name);
    const append = await open(name);
    await assert.rejects(append(), LACKS, name);
    await recreate(name, { priorities: true });
    await append();
    assert.deepEqual(await countsIn(name), [0, 1, 0], name);
    await recreate(name, {});
    await assert.rejects(append(), LACKS, name);
    assert.deepEqual(await countsIn(name), [0], name);

    await recreate(name, { priorities: true });
    await append();
    await recreate(name, { partitions: 3 });
    await assert.rejects(append(), LACKS, name);
    assert.deepEqual(await countsIn(name), [0, 0, 0], name);
  }
});

for (const partition of [undefined, "all"] as const) {
  for (const compression of ["none", "gzip"] as const) {
    test(`trySend() follows a recreated topic, with the partition ${partition} and compression ${compression}`, async (t) => {
      const { other, node, recreate } = await start(t);
      await other.createTopic("jobs");
      const topic = partition === undefined ? node.topic("jobs") : node.topic("jobs", ALL);
      await using producer = topic.producer({ compression, batchBytesMax: 200 });
      await (
        await producer.send(JOB)
      ).ack;
      const priorities = [undefined, "high", "low", "normal"] as const;
      const values = Array.from({ length: 60 }, (_, at) => at);
      for (const options of [{ priorities: true }, { partitions: 3 }, { priorities: true }, {}]) {
        await recreate("jobs", options);
        // Only `send` can find out that the topic has got priorities. Records that were accepted are never dropped.
        const sent = [
          await producer.send({ key: JOB.key, value: "0" }, HIGH),
          ...values
            .slice(1)
            .map((at) =>
              producer.trySend(
                { key: JOB.key, value: String(at) },
                { priority: priorities[(at + 1) % 4] },
              ),
            ),
        ];
        await producer.flush();
        const expected = values.map((at) => ("priorities" in options ? [1, 2, 0, 0][at % 4] : 0));
        const stored: number[][] = [[], [], []];
        for await (const record of other.topic("jobs", ALL).records()) {
          stored[record.partition]?.push(Number(record.text()));
        }
        assert.deepEqual(
          stored,
          [0, 1, 2].map((each) => values.filter((at) => expected[at] === each)),
        );
        for (const [at, each] of sent.entries()) {
          const { partition: to = 0, offset = -1 } = (await each?.ack) ?? {};
          assert.equal(stored[to]?.[offset], at);
        }
      }
    });
  }
}

test("the leader checks the appends that a follower forwards", async (t) => {
  const cluster = await startCluster(t, 3, {
    settings: { fsync: "relaxed" },
    optionsFor: () => ({ timing: PATIENT }),
  });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((each) => each !== leader) ?? assert.fail();
  await using client = connect(leader.rpcAddress);
  await client.createTopic("plain", { partitions: 3 });
  await client.createTopic("urgent", { priorities: true });
  await cluster.untilEven();
  for (const [topic, has] of Object.entries({ plain: false, urgent: true })) {
    for (const assumed of [has, !has]) {
      const requests = {
        [`records?topic=${topic}&partition=1&assumes_priorities=${assumed}`]: JOB,
        [`records?topic=${topic}&partition=all&assumes_priorities=${assumed}`]: JOB,
        [`schedule?topic=${topic}`]: {
          changes: [{ record: JOB, job_id: String(assumed), assumes_priorities: assumed }],
        },
      };
      for (const [path, body] of Object.entries(requests)) {
        const response = await fetch(`http://${follower.rpcAddress}/v1/${path}`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify(body),
        });
        const text = await response.text();
        assert.equal(response.status, assumed === has ? 200 : 404, `${path}: ${text}`);
        assert.equal(text.includes(`"has_priorities":"${has}"`), assumed !== has, text);
      }
    }
  }
});

test("a producer fails if a recreation makes a record's partition contradict its priority", async (t) => {
  const { other, node, recreate, countsIn } = await start(t);
  await other.createTopic("jobs", { partitions: 3 });
  await using producer = node.topic("jobs", { partition: 2 }).producer();
  await (
    await producer.send(JOB, NORMAL)
  ).ack;
  await recreate("jobs", { priorities: true });
  producer.trySend(JOB, NORMAL);
  await assert.rejects(producer.flush(), { code: "UNKNOWN_LOG", notAppended: true });
  assert.deepEqual(await countsIn("jobs"), [0, 0, 0]);
});

test("a producer with expectOffset() fails instead of moving its records", async (t) => {
  const { other, node, recreate, countsIn } = await start(t);
  for (const [offset, code] of ["UNKNOWN_LOG", "OFFSET_MISMATCH"].entries()) {
    const name = `jobs-${offset}`;
    await other.createTopic(name);
    await using producer = node.topic(name).producer();
    await producer.send(JOB, NORMAL);
    await producer.flush();
    await recreate(name, { priorities: true });
    producer.expectOffset(offset);
    producer.trySend(JOB, NORMAL);
    await assert.rejects(producer.flush(), { code, notAppended: true });
    assert.deepEqual(await countsIn(name), [0, 0, 0]);
  }
});

test("a waiting result with outputs for the old topic is dropped, and that costs no attempt", async (t) => {
  const { other, rpcAddress, recreate, countsIn } = await start(t);
  await Promise.all([other.createTopic("orders"), other.createTopic("jobs")]);
  await other.createTopic("full", { backlogBytesMax: 10_000 });
  await other.createGroup("slow", { topic: "full" });
  await other.topic("full").produce({ value: "x".repeat(11_000) });
  await assert.rejects(other.topic("full").produce(JOB), { code: "RESOURCE_EXHAUSTED" });
  await other.topic("orders").produce(JOB);
  const lease = () => postWork(rpcAddress, { max_leases: 1, wait_ms: 20_000 });
  const outputs = [
    { topic: "full", record: JOB },
    { topic: "jobs", record: JOB, assumes_priorities: false },
  ];
  const results = [resultOf(await lease(), "done", { outputs })];
  const { refused } = await postWork(rpcAddress, { results, max_leases: 0 });
  assert.match(refused[0]?.error.message ?? "", /waits without using an attempt/);

  await recreate("jobs", { priorities: true });
  await other.topic("full").cancelJobs("slow", { state: "waiting" });
  const { leases } = await lease();
  assert.deepEqual([await countsIn("jobs"), await countsIn("full")], [[0, 0, 0], [1]]);
  assert.equal(leases[0]?.attempt, 1);
});

test("a worker's outputs follow a recreated topic, and fail only their record if it has no priorities", async (t) => {
  const { other, node, web, recreate, countsIn } = await start(t);
  for (const [kind, client] of Object.entries({ node, web })) {
    for (const hasId of [false, true]) {
      const name = `${kind}-${hasId}`;
      const source = `${name}-source`;
      await Promise.all([other.createTopic(name), other.createTopic(source)]);
      let runs = 0;
      const errors: string[] = [];
      const onError = (error: unknown) => void errors.push((error as Error).message);
      const forward = async (): Promise<void> => {
        await other.topic(source).produce(JOB);
        await client
          .topic(source)
          .consumer("forwarder", { follow: false, attempts: 1, onError })
          .run((record) => {
            runs += 1;
            record.produce(name, JOB, hasId ? { ...HIGH, jobId: runs } : HIGH);
          });
      };
      await forward();
      await recreate(name, { priorities: true });
      await forward();
      assert.deepEqual(await countsIn(name), [0, 1, 0], name);
      await recreate(name, { partitions: 3 });
      await forward();
      assert.deepEqual([await countsIn(name), runs], [[0, 0, 0], 3], name);
      assert.equal(errors.filter((text) => LACKS.message.test(text)).length, 2, errors.join());
    }
  }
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
