/** Reads that end before an open transaction say so, but only if they lack committed records. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { type IncompleteRead, MAY_BE_INCOMPLETE } from "../../src/base/index.ts";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { runCli } from "../support/server.ts";
import { RawProducer, TOPIC } from "./raw-producer.ts";

const ALL = { partition: "all" } as const;
const FIRST = { partition: 0 } as const;
const STALE = { consistency: "stale" } as const;
const HELD =
  /"orders" has an open transaction, so this read is incomplete: .* in partition 0 from offset 1 onwards/;

/** Partition 0 has a record, and an open transaction at offset 1. Partition 1 is empty. */
async function start(t: TestContext) {
  const server = await startTestServer();
  t.after(() => server[Symbol.asyncDispose]());
  const writer = server.client();
  await writer.createTopic(TOPIC, { partitions: 2 });
  const append = (value: string) => writer.topic(TOPIC, FIRST).produce({ value });
  await append("before");
  const kafka = await KafkaClient.open(server.kafka);
  t.after(() => kafka[Symbol.dispose]());
  const producer = await RawProducer.start(kafka, "transfer");
  await producer.send("open");
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (text: string) => warnings.push(text));
  t.mock.method(console, "warn", (text: string) => warnings.push(text));
  const cli = (...args: string[]) => runCli([...args, "--address", server.address]);
  const node = server.client();
  const page = connectPage(server.httpUrl);
  return { server, kafka, producer, append, warnings, cli, node, page };
}

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const item of items) assert.ok(item);
}

test("by default, a read waits for a transaction only if acknowledged records follow it", async (t) => {
  const { server, producer, append, warnings, node, page } = await start(t);
  const texts = async (records: AsyncIterable<{ text(): string }>): Promise<string[]> => {
    const read: string[] = [];
    for await (const record of records) read.push(record.text());
    return read;
  };
  const streams = (): AsyncIterableIterator<{ text(): string }>[] =>
    [node, page].flatMap((client) => [
      client.topic(TOPIC, FIRST).records(),
      client.topic(TOPIC).records(),
    ]);
  const responses = (): Promise<Response[]> =>
    Promise.all(
      ["", "&partition=0"].map((rest) =>
        fetch(`${server.httpUrl}/v1/records?topic=${TOPIC}${rest}`),
      ),
    );
  for (const stream of streams()) assert.deepEqual(await texts(stream), ["before"]);
  for (const response of await responses()) assert.match(await response.text(), /^.*"before".*\n$/);

  await append("behind");
  const begun = streams();
  for (const stream of begun) await stream.next();
  const waiting = await responses();
  assert.equal(await producer.end("abort"), 0);
  for (const stream of begun) assert.deepEqual(await texts(stream), ["behind"]);
  for (const response of waiting) assert.match(await response.text(), /"before".*\n.*"behind"/);
  assert.deepEqual(warnings, []);
});

test("each kind of stale read warns every time that it lacks committed records", async (t) => {
  const { producer, append, warnings, node, page } = await start(t);
  const once = { follow: false };
  const reads: Record<string, () => Promise<void>> = {
    partition: () => drain(node.topic(TOPIC, FIRST).records(STALE)),
    batches: () => drain(node.topic(TOPIC, FIRST).batches(STALE)),
    since: () => drain(node.topic(TOPIC, FIRST).records({ ...STALE, from: new Date(0) })),
    typed: () => drain(node.topic(TOPIC, FIRST).typed().records(STALE)),
    topic: () => drain(node.topic(TOPIC, ALL).records({ ...STALE, limit: 100 })),
    search: () => drain(node.topic(TOPIC, ALL).search()),
    newest: () => drain(node.topic(TOPIC, ALL).search({ newestFirst: true, limit: 1 })),
    run: () =>
      node
        .topic(TOPIC, ALL)
        .consumer("run", once)
        .run(() => undefined),
    loop: () => drain(node.topic(TOPIC, ALL).consumer("loop", once)),
    pagePartition: () => drain(page.topic(TOPIC, FIRST).records(STALE)),
    pageTopic: () => drain(page.topic(TOPIC, ALL).records(STALE)),
    pageSearch: () => drain(page.topic(TOPIC, ALL).search()),
    pageLoop: () => drain(page.topic(TOPIC, ALL).consumer("page", once)),
  };
  const expect = async (count: number): Promise<void> => {
    for (const [name, read] of Object.entries(reads)) {
      await read();
      assert.equal(warnings.length, count, name);
      for (const text of warnings.splice(0)) assert.match(text, HELD);
    }
  };
  await expect(0);
  await append("behind");
  await expect(1);
  await expect(1);
  assert.equal(await producer.end("abort"), 0);
  await expect(0);
});

test("a later transaction counts only after its commit, also for a read by time", async (t) => {
  const { kafka, node, page } = await start(t);
  const later = await RawProducer.start(kafka, "later");
  const from = new Date();
  const lacking = async (): Promise<string[]> => {
    const ends: string[] = [];
    const onIncomplete = ({ heldBack }: IncompleteRead) => ends.push(`to ${heldBack[0]?.to}`);
    for (const topic of [node.topic(TOPIC, ALL), page.topic(TOPIC, ALL)]) {
      await drain(topic.records({ ...STALE, from, onIncomplete }));
      await drain(topic.search({ from, onIncomplete }));
    }
    return ends;
  };
  await later.send("aborted");
  assert.equal(await later.end("abort"), 0);
  await later.send("committed");
  assert.deepEqual(await lacking(), []);
  assert.equal(await later.end("commit"), 0);
  assert.deepEqual(await lacking(), ["to 5", "to 5", "to 5", "to 5"]);
});

test("a table is loaded only when it has the records behind the transaction", async (t) => {
  const { server, producer, warnings, node, page } = await start(t);
  await server.client().topic(TOPIC, FIRST).produce({ key: "behind", value: "1" });
  const options = { onError: () => undefined };
  const sizes = [node, page].map(async (client) => {
    await using table = await client.topic(TOPIC, ALL).table(options);
    return table.size;
  });
  // A table that did not wait would have been loaded in the time of these reads.
  for (const client of [node, page, node, page]) {
    await drain(client.topic(TOPIC, ALL).records({ ...STALE, ...MAY_BE_INCOMPLETE }));
  }
  assert.equal(await producer.end("abort"), 0);
  assert.deepEqual([await Promise.all(sizes), warnings], [[1, 1], []]);
});

test("a read that has all that it asked for does not warn", async (t) => {
  const { append, warnings, node, page } = await start(t);
  await append("behind");
  for (const client of [node, page]) {
    for (const topic of [client.topic(TOPIC, FIRST), client.topic(TOPIC, ALL)]) {
      await drain(topic.records({ ...STALE, limit: 0 }));
      await drain(topic.records({ ...STALE, limit: 1 }));
      await drain(topic.records({ ...STALE, from: "end" }));
      await drain(topic.records({ ...STALE, from: new Date(Date.now() + 3_600_000) }));
      await drain(topic.search({ limit: 1 }));
      await drain(topic.search({ to: 1 }));
    }
    await drain(client.topic(TOPIC, { partition: 1 }).records(STALE));
    await drain(client.topic(TOPIC, FIRST).records({ ...STALE, from: 3 }));
  }
  await drain(node.topic(TOPIC, FIRST).batches({ ...STALE, limit: 1 }));
  assert.deepEqual(warnings, []);
});

test("onIncomplete replaces the warning, and can let the read fail", async (t) => {
  const { append, warnings, node, page } = await start(t);
  await append("behind");
  const onIncomplete = ({ topic, heldBack }: IncompleteRead): never => {
    throw new Error(JSON.stringify([topic, heldBack]));
  };
  const message = /"orders",\[{"partition":0,"from":1,"to":3}\]/;
  const reads: AsyncIterable<unknown>[] = [];
  for (const topic of [node.topic(TOPIC, ALL), page.topic(TOPIC, ALL)]) {
    reads.push(topic.search({ onIncomplete }));
    reads.push(topic.consumer("strict", { follow: false, onIncomplete }));
  }
  for (const client of [node, page]) {
    reads.push(client.topic(TOPIC, FIRST).records({ ...STALE, onIncomplete }));
    reads.push(client.topic(TOPIC, ALL).records({ ...STALE, onIncomplete }));
  }
  reads.push(node.topic(TOPIC, FIRST).batches({ ...STALE, onIncomplete }));
  for (const read of reads) await assert.rejects(drain(read), { message });
  assert.deepEqual(warnings, []);
});

test("an answer over HTTP has a header if it lacks committed records", async (t) => {
  const { server, append } = await start(t);
  const header = async (query: string): Promise<string | null> => {
    const answer = await fetch(
      `${server.httpUrl}/v1/records?topic=${TOPIC}&linearizable=false&${query}`,
    );
    await answer.text();
    return answer.headers.get("proglog-held-back");
  };
  assert.equal(await header("partition=0"), null);
  await append("behind");
  for (const partition of ["partition=0", "partition=all"]) {
    for (const rest of ["", "&offset=1", "&limit=2"]) {
      assert.equal(await header(partition + rest), "0:1-3");
    }
    for (const rest of ["&limit=1", "&from=end"]) {
      assert.equal(await header(partition + rest), null);
    }
  }
});

test("commands warn of an incomplete read, and name the transaction", async (t) => {
  const { producer, append, warnings, cli } = await start(t);
  await append("behind");
  for (const flags of [
    ["--group", "export"],
    ["--search", "be", "-p", "0"],
    ["--stale", "--last", "5", "-p", "0"],
  ]) {
    const { code, stdout, stderr } = await cli("consume", TOPIC, ...flags);
    assert.deepEqual([code, stdout], [0, "before\n"]);
    assert.match(stderr, HELD);
  }
  const { stderr } = await cli("consume", TOPIC, "--stale", "--last", "1", "-p", "all", "--json");
  assert.match((JSON.parse(stderr) as { warning: string }).warning, HELD);
  assert.equal((await cli("consume", TOPIC, "--group", "one", "--limit", "1")).stderr, "");
  const subjects = [
    ["topic", "describe", TOPIC],
    ["group", "describe", "export"],
  ];
  for (const subject of subjects) {
    const { stdout } = await cli(...subject);
    assert.match(stdout, /offset 1 of partition 0[^]*transaction abort transfer --first-index \d+/);
    const json = (await cli(...subject, "--json")).stdout;
    assert.match(json, /"open_transactions":.*"stable":1.*"transactional_id":"transfer"/);
  }
  assert.deepEqual(warnings, []);
  assert.equal(await producer.end("commit"), 0);
  for (const subject of subjects) {
    assert.doesNotMatch((await cli(...subject)).stdout, /transaction/);
  }
});
