/** kafkajs commits, aborts and leaves a transaction open. Every reader that is not Kafka's gets the committed records. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { Transaction } from "kafkajs";
import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { connect as connectBrowser } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Client, Topic } from "../../src/clients/node/index.ts";
import { OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { beginCli, CLI, endRuns, runCli, startServer, succeeds } from "../support/server.ts";

const { CompressionTypes, Kafka, logLevel } = kafkajs;
const topic = "orders";
/** Offsets 0 and 1 are aborted, 2 is their marker, and so on. The last committed record is followed by a gap. */
const COMMITTED = ["3 a", "4 b", "6 plain", "9 c"];
const STABLE = 13;
/** The open transaction has offset 13. */
const BEHIND = "14 behind";

after(endRuns);

interface Scene {
  readonly server: Agent;
  readonly client: Client;
  readonly orders: Topic;
  readonly open: Transaction;
  readonly cli: (...args: string[]) => string[];
  /** Ends the connections of kafkajs. */
  readonly disconnect: () => Promise<void>;
}

async function sceneOf(t: TestContext, settings: Partial<AgentConfig> = {}): Promise<Scene> {
  // `incomplete-reads.test.ts` checks the warnings of reads that end before the transaction.
  t.mock.method(process, "emitWarning", () => undefined);
  t.mock.method(console, "warn", () => undefined);
  const server = await startServer(t, { kafkaPort: "auto", ...settings });
  const client = connect(server.rpcAddress);
  t.after(() => client.close());
  await client.createTopic(topic, { partitions: 2 });
  const kafka = new Kafka({ brokers: [server.kafkaAddress as string], logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "writer", maxInFlightRequests: 1 });
  await producer.connect();
  t.after(() => producer.disconnect());
  const begin = async (...values: string[]): Promise<Transaction> => {
    const transaction = await producer.transaction();
    const messages = values.map((value) => ({ value, partition: 0 }));
    const compression = values.length > 1 ? CompressionTypes.GZIP : CompressionTypes.None;
    await transaction.send({ topic, messages, compression });
    return transaction;
  };
  // Another client, because a client's reads wait for its own records.
  await using writer = connect(server.rpcAddress);
  const plain = writer.topic(topic, { partition: 0 });
  await (await begin("aborted", "aborted")).abort();
  await (await begin("a", "b")).commit();
  await plain.produce({ value: "plain" });
  await (await begin("aborted")).abort();
  await (await begin("c")).commit();
  await (await begin("aborted")).abort();
  const open = await begin("open");
  await plain.produce({ value: "behind" });
  const orders = client.topic(topic, { partition: 0 });
  const cli = (...args: string[]): string[] => [...args, "--address", server.rpcAddress];
  return { server, client, orders, open, cli, disconnect: () => producer.disconnect() };
}

interface Shown {
  readonly offset: number;
  text(): string | null;
}

function shown(record: Shown): string {
  return `${record.offset} ${record.text()}`;
}

async function all(records: AsyncIterable<Shown> | Iterable<Shown>): Promise<string[]> {
  const found: string[] = [];
  for await (const record of records) found.push(shown(record));
  return found;
}

/** The records in NDJSON or in server-sent events. */
function inText(text: string): string[] {
  return Array.from(text.matchAll(/\{"offset":(\d+),.*"value":"(\w+)"/g), (m) => `${m[1]} ${m[2]}`);
}

async function httpRead(server: Agent, query: string, accept = "*/*"): Promise<string[]> {
  const url = `http://${server.httpAddress}/v1/records?topic=${topic}&${query}`;
  return inText(await (await fetch(url, { headers: { accept } })).text());
}

test("stale reads without follow end before an open transaction", async (t) => {
  const { server, client, orders, cli } = await sceneOf(t);
  const page = connectBrowser(`http://${server.httpAddress}`);
  const { stable, next } = await orders.offsets();
  assert.deepEqual([stable, next], [STABLE, 15]);
  assert.equal((await page.describeTopic(topic)).partitions[0]?.stable, STABLE);
  assert.equal((await client.describeTopic(topic)).partitions[0]?.stable, STABLE);

  const stale = { consistency: "stale" } as const;
  for (const one of [orders, page.topic(topic, { partition: 0 })]) {
    assert.deepEqual(await all(one.records(stale)), COMMITTED);
    assert.deepEqual(await all(one.records({ ...stale, limit: 3 })), COMMITTED.slice(0, 3));
    assert.deepEqual(await all(one.records({ limit: 4, follow: true })), COMMITTED);
    assert.deepEqual(await all(one.records({ ...stale, from: new Date(0) })), COMMITTED);
    for (const from of [10, 14]) assert.deepEqual(await all(one.records({ ...stale, from })), []);
    assert.equal(shown(await one.read(0)), "3 a");
  }
  const whole = { partition: "all" } as const;
  for (const each of [client.topic(topic, whole), page.topic(topic, whole)]) {
    assert.deepEqual(await all(each.records(stale)), COMMITTED);
    for (const newestFirst of [false, true]) {
      const found: string[] = [];
      for await (const { records } of each.search({ newestFirst })) {
        found.push(...(await all(records)));
      }
      assert.deepEqual(found, newestFirst ? COMMITTED.toReversed() : COMMITTED);
    }
  }
  for (const accept of ["*/*", "text/event-stream"]) {
    for (const partition of ["0", "all"]) {
      assert.deepEqual(
        await httpRead(server, `partition=${partition}&follow=false&linearizable=false`, accept),
        COMMITTED,
      );
    }
  }

  const consume = async (...args: string[]): Promise<string[]> =>
    inText(await succeeds(cli("consume", topic, "--json", ...args)));
  assert.deepEqual(await consume("--stale"), COMMITTED);
  assert.deepEqual(await consume("--stale", "--last", "1"), COMMITTED.slice(-1));
  assert.deepEqual(await consume("--stale", "--last", "3", "-p", "all"), COMMITTED.slice(-3));
  const searched = await runCli(cli("consume", topic, "--search", "a"));
  assert.equal(searched.stdout, "a\nplain\n");
  assert.match(searched.stderr, /has an open transaction/);
});

for (const result of ["commit", "abort"] as const) {
  test(`waiting readers continue after the ${result}`, async (t) => {
    const { server, client, orders, open, cli } = await sceneOf(t);
    const page = connectBrowser(`http://${server.httpAddress}`);
    const later = result === "commit" ? ["13 open", BEHIND] : [BEHIND];
    const expected = [...COMMITTED, ...later];
    const following = { follow: true, limit: expected.length };
    const whole = { partition: "all" } as const;
    const exporting = beginCli(cli("log", "export", "-t", topic));
    const streams = [
      orders.records(),
      page.topic(topic).records(),
      orders.records({ minOffset: 14 }),
      orders.records(following),
      client.topic(topic, whole).records(),
      client.topic(topic, whole).records(following),
      page.topic(topic, { partition: 0 }).records({ minOffset: 14 }),
      page.topic(topic, whole).records(following),
    ];
    const firsts = await Promise.all(
      streams.map(async (stream) => (await stream.next()).value as Shown),
    );
    const url = `http://${server.httpAddress}/v1/records?topic=${topic}`;
    const answers = await Promise.all(
      ["partition=0", "partition=all&min_offset=14"].map((query) => fetch(`${url}&${query}`)),
    );
    const fromEnd = await fetch(`${url}&partition=0&from=end&follow=true&limit=${later.length}`);
    const singles = [orders.read(STABLE), orders.read(10)];
    await exporting.says(/is waiting for an open transaction/);

    await open[result]();
    for (const [at, stream] of streams.entries()) {
      assert.deepEqual(
        [shown(firsts[at] as Shown), ...(await all(stream))],
        expected,
        `stream ${at}`,
      );
    }
    for (const answer of answers) assert.deepEqual(inText(await answer.text()), expected);
    assert.deepEqual(inText(await fromEnd.text()), later);
    assert.deepEqual(await all(await Promise.all(singles)), [later[0], later[0]]);
    await assert.rejects(orders.read(15), {
      code: "OFFSET_OUT_OF_RANGE",
      message: /no record at or after offset 15/,
    });
    assert.deepEqual(inText((await exporting.ended).stdout), expected);
  });
}

test("groups get only committed records, and their lag counts only those", async (t) => {
  const { server, client, open } = await sceneOf(t);
  const page = connectBrowser(`http://${server.httpAddress}`);
  const lagOf = async (group: string): Promise<number> =>
    (await page.describeGroup(group)).lagRecords;
  using kafka = await KafkaClient.open(server.kafkaAddress as string);
  const lags: number[] = [];
  for (const committedOffset of [0, 4, 5, 7, 10]) {
    const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: "" }];
    await kafka.ask(OFFSET_COMMIT, 2, { groupId: "java", topics: [{ name: topic, partitions }] });
    lags.push(await lagOf("java"));
  }
  assert.deepEqual(lags, [4, 3, 2, 1, 0]);
  assert.equal((await page.topicPage({ prefix: topic })).topics[0]?.records, 4);

  const orders = ["key", "partition", "none"] as const;
  const handle = async (order: (typeof orders)[number]): Promise<string[]> =>
    (await all(client.topic(topic).consumer(order, { order, follow: false }))).sort();
  for (const order of orders) assert.deepEqual(await handle(order), COMMITTED);
  await page.resetGroup("none", { topic, to: "start" });
  assert.deepEqual([await lagOf("key"), await lagOf("none")], [0, 4]);
  await page.resetGroup("none", { topic, to: "end" });

  await open.commit();
  for (const order of orders) {
    assert.equal(await lagOf(order), 2);
    assert.deepEqual(await handle(order), ["13 open", BEHIND]);
    const { lagRecords, topics } = await page.describeGroup(order);
    assert.deepEqual([lagRecords, topics[0]?.skippedRecords], [0, 0]);
  }
});

test("a mirror keeps the offsets, and continues after a gap", async (t) => {
  const { server, open } = await sceneOf(t);
  const dataDir = makeFolder(t);
  const standby = await startServer(t, { dataDir });
  await using mirrored = connect(standby.rpcAddress);
  const copy = mirrored.topic(topic, { partition: 0 });
  const args = ["mirror", topic, "--from", server.rpcAddress, "--to", standby.rpcAddress];
  const running = beginCli(args);
  await running.says(/mirroring/);
  assert.deepEqual(await all(copy.records({ minOffset: STABLE - 1 })), COMMITTED);
  running.signal("SIGINT");
  assert.equal((await running.ended).code, 0);

  await open.abort();
  assert.match((await runCli([...args, "--until-end"])).stderr, /mirrored 1 record in/);
  assert.deepEqual(await all(copy.records()), [...COMMITTED, BEHIND]);
  assert.equal((await copy.offsets()).next, 16);
  const group = mirrored.topic(topic).consumer("billing", { order: "partition", follow: false });
  assert.deepEqual(await all(group), [...COMMITTED, BEHIND]);
  const page = connectBrowser(`http://${standby.httpAddress}`);
  await page.resetGroup("billing", { topic, to: "start" });
  assert.equal((await page.describeGroup("billing")).lagRecords, 5);

  await succeeds([
    "cluster",
    "erase",
    "0",
    "6",
    "-t",
    topic,
    "-p",
    "0",
    "--address",
    standby.rpcAddress,
  ]);
  await standby.close();
  await succeeds(["log", "verify", dataDir]);
  const again = await startServer(t, { dataDir });
  assert.deepEqual(await httpRead(again, "partition=0"), ["6 plain", "9 c", BEHIND]);
  await again.close();
});

test("a stopped server has the committed records, and a restore aborts the open transaction", async (t) => {
  const folder = makeFolder(t);
  const [dataDir, backup, restored] = ["data", "backup", "restored"].map((name) =>
    join(folder, name),
  ) as [string, string, string];
  const { server, cli, disconnect } = await sceneOf(t, { dataDir });
  await succeeds(cli("backup", backup));
  await disconnect();
  await server.close();

  const stopped = await runCli(["log", "export", dataDir, "-t", topic]);
  assert.deepEqual([stopped.code, inText(stopped.stdout)], [1, COMMITTED]);
  assert.match(stopped.stderr, /offsets 13 to 14 .* a transaction is open/);

  await succeeds(["restore", backup, "--data-dir", restored]);
  const second = await startServer(t, { dataDir: restored });
  await using client = connect(second.rpcAddress);
  const expected = [...COMMITTED, BEHIND];
  assert.deepEqual(await all(client.topic(topic, { partition: 0 }).records()), expected);
  assert.deepEqual(await httpRead(second, "partition=all"), expected);
  const group = client.topic(topic).consumer("billing", { order: "partition", follow: false });
  assert.deepEqual(await all(group), expected);
  await second.close();

  const file = join(folder, "batches");
  const args = ["log", "export", restored, "-t", topic, "--format", "batches"];
  writeFileSync(file, execFileSync(process.execPath, [...CLI, ...args], { stdio: "pipe" }));
  const third = await startServer(t);
  await succeeds(["log", "import", file, "--format", "batches", "--address", third.rpcAddress]);
  assert.deepEqual(await httpRead(third, "partition=0"), [
    "0 a",
    "1 b",
    "2 plain",
    "3 c",
    "4 behind",
  ]);
});
