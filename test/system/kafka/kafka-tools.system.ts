/** Kafka's own command line tools, and the frameworks that are built on its clients. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import kafkajs from "kafkajs";
import type { Kafka } from "kafkajs";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import type { TestServer } from "../../../src/clients/test-server/index.ts";
import { cleanEnvironment, makeFolder } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installed } from "../support/toolchain.ts";
import { copyLines } from "./tools/connect.ts";
import { classPath, CONNECT, needs, NEST, TOOLS } from "./tools/install.ts";
import { JavaProcess } from "./tools/java.ts";
import { countWords } from "./tools/word-count.ts";

const TOOLS_PACKAGE = "org.apache.kafka.tools";
const TOPICS = `${TOOLS_PACKAGE}.TopicCommand`;
const CONFIGS = `${TOOLS_PACKAGE}.ConfigCommand`;
const GROUPS = `${TOOLS_PACKAGE}.consumer.group.ConsumerGroupCommand`;
const SERVERS = 3;
const GROUP = "billing";

/** What a tool printed, and its exit code. */
interface Run {
  readonly code: number;
  readonly printed: string;
  readonly errors: string;
}

/** What user interfaces ask for. */
interface Seen {
  readonly brokers: readonly number[];
  readonly controller: number;
  readonly clusterId: string;
  readonly groups: readonly string[];
  /** The bytes of partitions such as `orders-0`, by the id of the server. */
  readonly sizes: Readonly<Record<string, Readonly<Record<string, number>>>>;
  readonly acls: string;
  readonly brokerSettings: Readonly<Record<string, string>>;
  /** All settings of a topic in this version of Kafka. */
  readonly topicSettings: readonly string[];
}

describe("Kafka's command line tools", needs(TOOLS), () => {
  const folder = mkdtempSync(join(tmpdir(), "proglog-test-"));
  const started: AsyncDisposable[] = [];
  let tools: JavaProcess;
  let kafka: Kafka;
  /** Only a follower, which has to name the leader. */
  let servers: string;

  before(async () => {
    tools = new JavaProcess({ classPath: await classPath(TOOLS), main: "Tools", folder });
    started.push(tools);
    const cluster = await ClusterProcesses.start({ folder, count: SERVERS, hasKafka: true });
    started.push(cluster);
    const addresses = cluster.kafkaAddresses.split(",");
    servers = addresses[((await cluster.leader()) + 1) % SERVERS] ?? assert.fail();
    kafka = new kafkajs.Kafka({ brokers: addresses, logLevel: kafkajs.logLevel.NOTHING });
  });
  after(async () => {
    // Clients first, because they would wait for the servers without end.
    for (const each of started.reverse()) await each[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  });

  const run = (tool: string, ...args: readonly string[]): Promise<Run> =>
    tools.ask({ tool, arguments: ["--bootstrap-server", servers, ...args] });
  const succeed = async (tool: string, ...args: readonly string[]): Promise<string> => {
    const { code, printed, errors } = await run(tool, ...args);
    assert.equal(code, 0, printed + errors);
    return printed;
  };
  /** Everything that a tool printed. Some exit with 0 after an error. */
  const refusal = async (tool: string, ...args: readonly string[]): Promise<string> => {
    const { printed, errors } = await run(tool, ...args);
    return printed + errors;
  };

  test("topics are created, listed, described, extended and deleted", async () => {
    const settings = ["--config", "retention.ms=60000", "--config", "cleanup.policy=delete"];
    const counts = ["--partitions", "2", "--replication-factor", `${SERVERS}`];
    const orders = ["--topic", "orders"];
    assert.match(await succeed(TOPICS, "--create", ...orders, ...counts, ...settings), /Created/);
    assert.match(await refusal(TOPICS, "--create", ...orders), /exists/);
    await succeed(TOPICS, "--create", ...orders, "--if-not-exists");
    assert.deepEqual((await succeed(TOPICS, "--list")).trim().split("\n"), ["orders"]);

    await succeed(TOPICS, "--alter", ...orders, "--partitions", "3");
    const described = await succeed(TOPICS, "--describe", ...orders);
    assert.match(described, /PartitionCount: 3\s+ReplicationFactor: 3/);
    assert.match(described, /retention\.ms=60000/);
    assert.equal(described.match(/Partition: \d+\s+Leader: \d+/g)?.length, 3);
    assert.equal((await succeed(TOPICS, "--describe", "--under-replicated-partitions")).trim(), "");
    assert.equal((await run(TOPICS, "--alter", ...orders, "--partitions", "1")).code, 1);

    await succeed(TOPICS, "--delete", ...orders);
    assert.equal((await succeed(TOPICS, "--list")).trim(), "");
    assert.match(await refusal(TOPICS, "--describe", ...orders), /does not exist/);
  });

  test("quotas are set, described and deleted", async () => {
    const entity = [
      "--entity-type",
      "users",
      "--entity-name",
      "ann",
      "--entity-type",
      "clients",
      "--entity-default",
    ];
    const alter = ["--alter", ...entity];
    await succeed(
      CONFIGS,
      ...alter,
      "--add-config",
      "producer_byte_rate=1024,consumer_byte_rate=2048",
    );
    await succeed(CONFIGS, ...alter, "--delete-config", "consumer_byte_rate");
    assert.match(
      await succeed(CONFIGS, "--describe", "--entity-type", "users", "--entity-type", "clients"),
      /'ann', the default client-id are producer_byte_rate=1024\.0\n$/,
    );
    assert.match(
      await refusal(CONFIGS, ...alter, "--add-config", "request_percentage=10"),
      /does not support the quota "request_percentage"/,
    );
    await succeed(CONFIGS, ...alter, "--delete-config", "producer_byte_rate");
    assert.equal((await succeed(CONFIGS, "--describe", ...entity)).trim(), "");
  });

  test("settings of a topic are shown, changed and removed", async () => {
    await succeed(TOPICS, "--create", "--topic", "settings");
    const topic = ["--entity-type", "topics", "--entity-name", "settings"];
    const describe = (): Promise<string> => succeed(CONFIGS, "--describe", ...topic);
    const added = "retention.ms=1000,cleanup.policy=[compact,delete]";
    await succeed(CONFIGS, "--alter", ...topic, "--add-config", added);
    const shown = await describe();
    assert.match(shown, / retention\.ms=1000 .*DEFAULT_CONFIG:retention\.ms=-1/);
    assert.match(shown, / cleanup\.policy=compact,delete /);
    await succeed(CONFIGS, "--alter", ...topic, "--delete-config", "retention.ms");
    assert.doesNotMatch(await describe(), /retention\.ms/);
    const wrong = await refusal(CONFIGS, "--alter", ...topic, "--add-config", "retention.ms=soon");
    assert.match(wrong, /InvalidConfigurationException.*retention\.ms/);
  });

  test("groups have the lag that is left, and can be reset when they are empty", async () => {
    await succeed(TOPICS, "--create", "--topic", "invoices", "--partitions", "2");
    const producer = kafka.producer();
    await producer.connect();
    const messages = Array.from({ length: 10 }, (_, n) => ({
      value: `${n}`,
      partition: n < 7 ? 0 : 1,
    }));
    await producer.send({ topic: "invoices", messages });
    await producer.disconnect();

    const consumer = kafka.consumer({ groupId: GROUP, maxWaitTimeInMs: 100 });
    started.push({ [Symbol.asyncDispose]: () => consumer.disconnect() });
    await consumer.connect();
    await consumer.subscribe({ topic: "invoices", fromBeginning: true });
    const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve));
    await consumer.run({ autoCommit: false, eachMessage: () => Promise.resolve() });
    await joined;
    await consumer.commitOffsets([
      { topic: "invoices", partition: 0, offset: "5" },
      { topic: "invoices", partition: 1, offset: "3" },
    ]);

    /** The committed offset, the end and the lag of each partition. */
    const lags = async (): Promise<string[][]> => {
      const printed = await succeed(GROUPS, "--describe", "--group", GROUP);
      const rows = printed.split("\n").filter((line) => line.startsWith(GROUP));
      return rows.map((line) => line.split(/\s+/).slice(2, 6)).sort();
    };
    const before = [
      ["0", "5", "7", "2"],
      ["1", "3", "3", "0"],
    ];
    assert.deepEqual(await lags(), before);
    assert.equal((await succeed(GROUPS, "--list")).trim(), GROUP);
    const members = await succeed(GROUPS, "--describe", "--group", GROUP, "--members");
    assert.match(members, new RegExp(`${GROUP}\\s+kafkajs-`));
    const states = await succeed(GROUPS, "--describe", "--group", GROUP, "--state");
    assert.match(states, /Stable\s+1/);

    const reset = ["--group", GROUP, "--topic", "invoices", "--reset-offsets", "--to-earliest"];
    assert.match(await refusal(GROUPS, ...reset, "--execute"), /only be reset if .* inactive/);
    assert.deepEqual(await lags(), before);
    assert.match(await refusal(GROUPS, "--delete", "--group", GROUP), /not empty/i);
    await consumer.disconnect();
    await succeed(GROUPS, ...reset, "--execute");
    assert.deepEqual(await lags(), [
      ["0", "0", "7", "7"],
      ["1", "0", "3", "3"],
    ]);

    const seen = await tools.ask<Seen>({ servers });
    assert.deepEqual(seen.groups, [GROUP]);
    await succeed(GROUPS, "--delete", "--group", GROUP);
    assert.equal((await succeed(GROUPS, "--list")).trim(), "");
  });

  test("records, offsets and sizes are printed, and access rules are refused", async () => {
    await succeed(TOPICS, "--create", "--topic", "greetings");
    const producer = kafka.producer();
    await producer.connect();
    const messages = ["hello", "world"].map((value) => ({ value }));
    await producer.send({ topic: "greetings", messages });
    await producer.disconnect();
    const reading = ["--topic", "greetings", "--from-beginning", "--max-messages", "2"];
    const consumed = await succeed(`${TOOLS_PACKAGE}.consumer.ConsoleConsumer`, ...reading);
    assert.equal(consumed, "hello\nworld\n");
    const ends = await succeed(`${TOOLS_PACKAGE}.GetOffsetShell`, "--topic", "greetings");
    assert.equal(ends.trim(), "greetings:0:2");
    const sized = ["--describe", "--topic-list", "greetings"];
    await until(async () => {
      const sizes = await succeed(`${TOOLS_PACKAGE}.LogDirsCommand`, ...sized);
      return sizes.match(/"partition":"greetings-0","size":[1-9]/g)?.length === SERVERS;
    }, "not all servers report a size");
    assert.match(await refusal(`${TOOLS_PACKAGE}.AclCommand`, "--list"), /ACL is kept in a file/);
  });

  test("user interfaces find the servers, sizes, settings and no access rules", async () => {
    await succeed(TOPICS, "--create", "--topic", "sizes");
    const producer = kafka.producer();
    await producer.connect();
    await producer.send({ topic: "sizes", messages: [{ value: "x".repeat(1_000) }] });
    await producer.disconnect();
    let seen!: Seen;
    // Only servers that are in service are listed.
    await until(async () => {
      seen = await tools.ask<Seen>({ servers });
      return seen.brokers.length === SERVERS;
    }, "not all servers are listed");
    assert.ok(seen.brokers.includes(seen.controller));
    assert.notEqual(seen.clusterId, "");
    assert.equal(seen.acls, "SecurityDisabledException");
    assert.equal(Object.keys(seen.sizes).length, SERVERS);
    const size = seen.sizes[seen.controller]?.["sizes-0"] ?? 0;
    assert.ok(size > 1_000 && size < 2_000, `${size} bytes`);
    assert.equal(seen.brokerSettings["default.replication.factor"], `${SERVERS}`);

    const topic = ["--entity-type", "topics", "--entity-name", "sizes"];
    const all = await succeed(CONFIGS, "--describe", "--all", ...topic);
    const shown = new Set(Array.from(all.matchAll(/^ {2}([^=]+)=/gm), ([, name]) => name));
    const missing = seen.topicSettings.filter((name) => !shown.has(name));
    assert.deepEqual(missing, [], "a topic has all settings of Kafka");
  });
});

test("NestJS gets replies and events", needs(NEST), async () => {
  await using server: TestServer = await startTestServer();
  const folder = await installed(NEST);
  const args = [join(folder, "orders.mjs"), server.kafka];
  const options = { env: cleanEnvironment(), timeout: 120_000 };
  const { stdout } = await promisify(execFile)(process.execPath, args, options);
  assert.deepEqual(JSON.parse(stdout), {
    replies: [{ total: 0 }, { total: 12 }, { total: 42 }],
    event: { id: 17, items: [{ price: 12 }, { price: 30 }] },
  });
});

test(
  "Kafka Streams counts each word once after kills, and restores its state from a compacted changelog",
  needs(TOOLS),
  async (t) => {
    const { kills, words, removed } = await countWords(makeFolder(t), 1);
    t.diagnostic(`${words} words, ${kills} kills, ${removed} records removed`);
  },
);

test(
  "Kafka Connect copies a file while workers and servers are killed and its topics are compacted",
  needs(CONNECT),
  async (t) => {
    const { kills, lines, removed } = await copyLines(makeFolder(t), 1);
    t.diagnostic(`${lines} lines, ${kills} kills, ${removed} offsets removed`);
  },
);
