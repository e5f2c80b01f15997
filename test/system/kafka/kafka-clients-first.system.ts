/**
 * The first program that a user of each Kafka client writes, with the client's default settings,
 * against `proglog dev` from the packed file.
 *
 * The programs in `clients/first` get the address and a name. They list the topics, create
 * `NAME-orders`, produce three values, read them in the group `NAME`, and describe the group. They
 * reset the group to the start, and read again, by a pattern if the client has patterns. That consumer
 * would begin at the end without the reset. Then they delete the topic.
 *
 * At last they copy the three values of the topic `existing` to `NAME-upper`, in upper case. Each has a
 * transaction of its own, with its offset for the group `NAME-upper`, and only the second is committed. They
 * read the first committed record of the copy. Each result is a line `step: words`.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import kafkajs from "kafkajs";
import { connect } from "../../../src/clients/node/index.ts";
import { installOffline, pack } from "../../support/package.ts";
import { cleanEnvironment, freePorts, makeFolder, startProgram } from "../../support/program.ts";
import { installFirst } from "./clients/install.ts";
import type { KafkaFirstName } from "./clients/install.ts";
import { needsClients, runKcat } from "./kafka-clients.ts";

const CLIENTS: readonly KafkaFirstName[] = [
  "java",
  "confluent",
  "aiokafka",
  "franz-go",
  "sarama",
  "kafkajs",
  "platformatic",
  "confluent-js",
];
const VALUES = ["first", "second", "third"];
/** A topic that exists before a client connects. */
const EXISTING = "existing";
/** The programs wait for records without a limit of their own. */
const PATIENCE_MS = 180_000;

// The clients run at the same time, because they mostly wait for their own timers.
test("a first program works with the packed server", { concurrency: true }, async (t) => {
  const { servers, address } = await startPackedServer(t);
  await using client = connect(address);
  const admin = new kafkajs.Kafka({ brokers: [servers] }).admin();
  await admin.connect();
  t.after(() => admin.disconnect());
  const topics = [EXISTING, ...CLIENTS.map((name) => `${name}-upper`)];
  await admin.createTopics({ topics: topics.map((topic) => ({ topic })) });
  for (const value of VALUES) await client.topic(EXISTING).produce({ value });

  const check = async (name: KafkaFirstName): Promise<void> => {
    await checkProgram(name, servers);
    const upper = `${name}-upper`;
    const copied: [offset: number, value: string][] = [];
    for await (const each of client.topic(upper).records()) copied.push([each.offset, each.text()]);
    // Each transaction has a record and a marker.
    assert.deepEqual(copied, [[2, "SECOND"]]);
    assert.equal((await client.topic(upper).offsets()).next, 2 * VALUES.length);
    const [committed] = await admin.fetchOffsets({ groupId: upper, topics: [EXISTING] });
    assert.equal(committed?.partitions[0]?.offset, "2");
  };
  await Promise.all([
    ...CLIENTS.map((name) => t.test(name, needsClients(name), () => check(name))),
    t.test("kcat", needsClients("kcat"), () => checkKcat(servers)),
  ]);
});

/** Resolves with the address for Kafka's clients, and that for ours. */
async function startPackedServer(t: TestContext): Promise<{ servers: string; address: string }> {
  const folder = makeFolder(t);
  installOffline(folder, pack(folder));
  const proglog = join(folder, "node_modules", ".bin", "proglog");
  const env = freePorts(join(folder, "data"));
  const server = await startProgram(t, process.execPath, [proglog, "dev"], { cwd: folder, env });
  const [, servers] = /Kafka clients connect to (\S+)/.exec(server.stderr()) ?? [];
  assert.ok(servers !== undefined, server.stderr());
  return { servers, address: server.grpc };
}

async function checkProgram(name: KafkaFirstName, servers: string): Promise<void> {
  const [program, ...args] = await installFirst(name);
  const options = { env: cleanEnvironment(), timeout: PATIENCE_MS };
  const { stdout } = await promisify(execFile)(program, [...args, servers, name], options);

  const topic = `${name}-orders`;
  const steps: Record<string, string[]> = {};
  // Some clients write their log to the same output.
  for (const [, step = "", text = ""] of stdout.matchAll(/^([a-z][a-z ]*): (.*)$/gm)) {
    const words = text.split(" ");
    steps[step] = step.startsWith("topics")
      ? words.filter((each) => each === EXISTING || each === topic).sort()
      : words;
  }
  assert.deepEqual(steps, {
    topics: [EXISTING],
    "topics after create": [EXISTING, topic].sort(),
    read: VALUES,
    group: ["Stable", "1"],
    committed: [`${VALUES.length}`],
    "read again": VALUES,
    "topics after delete": [EXISTING],
    "read committed": ["SECOND"],
  });
}

/**
 * kcat creates a topic by its first use. It cannot describe or reset a group, or delete a topic, and its
 * transactions have no offsets.
 */
async function checkKcat(servers: string): Promise<void> {
  const topic = "kcat-orders";
  const lines = VALUES.map((value) => `${value}\n`).join("");
  const topics = async (): Promise<string[]> => {
    const listed = JSON.parse(await runKcat(["-b", servers, "-L", "-J"])) as {
      readonly topics: readonly { readonly topic: string }[];
    };
    return listed.topics
      .map((each) => each.topic)
      .filter((each) => each === EXISTING || each === topic)
      .sort();
  };
  const read = (group: string, subscription: string): Promise<string> => {
    const all = ["-X", "auto.offset.reset=earliest", "-c", `${VALUES.length}`];
    return runKcat(["-b", servers, ...all, "-G", group, subscription]);
  };

  assert.deepEqual(await topics(), [EXISTING]);
  await runKcat(["-b", servers, "-P", "-t", topic], Buffer.from(lines));
  assert.deepEqual(await topics(), [EXISTING, topic]);
  assert.equal(await read("kcat-by-name", topic), lines);
  assert.equal(await read("kcat-by-pattern", "^kcat-ord.*"), lines);
  const transaction = ["-X", "transactional.id=kcat"];
  await runKcat(["-b", servers, ...transaction, "-P", "-t", topic], Buffer.from(lines));
  assert.equal(await runKcat(["-b", servers, "-C", "-e", "-t", topic]), lines + lines);
}
