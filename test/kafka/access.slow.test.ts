/** Kafka's clients with certificates and passwords, and their permissions. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { KafkaConfig, SASLOptions } from "kafkajs";
import type { AgentConfig } from "../../src/agent/index.ts";
import { userLine } from "../../src/server/auth/index.ts";
import { encodeBatch, silentObserver } from "../../src/base/index.ts";
import type { Observer } from "../../src/base/index.ts";
import {
  API_VERSIONS,
  DESCRIBE_USER_SCRAM_CREDENTIALS,
  FETCH,
  HEARTBEAT,
  LEAVE_GROUP,
  METADATA,
  OFFSET_COMMIT,
  OFFSET_DELETE,
  OFFSET_FETCH,
  PRODUCE,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
  SYNC_GROUP,
} from "../../src/protocols/kafka/messages/index.ts";
import { processKafkaMemory } from "../../src/protocols/kafka/request-memory.ts";
import { completeConfig } from "../../src/agent/index.ts";
import { Security } from "../../src/agent/security.ts";
import { scramIterations } from "../../src/server/auth/limits.ts";
import { ClientTable } from "../../src/server/service/index.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { freePort } from "../system/support/ports.ts";
import { disableFetchDeadline } from "../support/fetch-deadline.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { watchReadAhead } from "../support/read-ahead.ts";
import { makeFolder } from "../support/program.ts";
import { startServer } from "../support/server.ts";

const POLICY = `p, root, *, produce
p, root, *, consume
p, reader, orders, consume
p, writer, orders, produce
`;
const PASSWORDS = { root: "root's", reader: "reader's", writer: "writer's" };
const LINES = Promise.all(
  Object.entries(PASSWORDS).map(([name, password]) => userLine(name, password)),
);
const DENIED = 29;
const GROUP_DENIED = 30;
const WITHOUT_TLS = { serverTlsCertFile: "", serverTlsKeyFile: "", serverTlsCaFile: "" };

/** Starts a server with certificates, an access list and users. `logged` resolves with the first such event. */
async function secured(t: TestContext, more: Partial<AgentConfig> = {}) {
  const made = await credentials();
  const folder = makeFolder(t);
  const files = writeServerFiles(folder, made, POLICY);
  const kafkaUsersFile = join(folder, "users");
  writeFileSync(kafkaUsersFile, (await LINES).join("\n"));
  const events: { readonly event: string; readonly reason: string }[] = [];
  const waiting = new Set<() => void>();
  const log: Observer["log"] = (_level, event, fields = {}) => {
    events.push({ event, reason: String(fields["reason"]) });
    for (const wake of waiting) wake();
  };
  const settings = {
    ...files,
    kafkaUsersFile,
    kafkaPort: "auto",
    kafkaCreateTopics: true,
  } as const;
  const observer = { ...silentObserver, log };
  const agent = await startServer(t, { ...settings, ...more }, { observer });
  const logged = async (name: string): Promise<string> => {
    for (;;) {
      const found = events.find(({ event }) => event === name);
      if (found !== undefined) return found.reason;
      await new Promise<void>((resolve) => waiting.add(resolve));
    }
  };
  const address = agent.kafkaAddress ?? "";
  const kafka = (config: Partial<KafkaConfig>) =>
    new kafkajs.Kafka({
      brokers: [address],
      ssl: { ca: made.authority.cert },
      retry: { retries: 0 },
      // With the default of one second, a slow handshake would look like a rejection.
      connectionTimeout: 60_000,
      logLevel: kafkajs.logLevel.NOTHING,
      ...config,
    });
  return { made, agent, address, files: { ...files, kafkaUsersFile }, kafka, logged };
}

type Kafka = ReturnType<Awaited<ReturnType<typeof secured>>["kafka"]>;

async function producerOf(t: TestContext, kafka: Kafka) {
  const producer = kafka.producer();
  t.after(() => producer.disconnect());
  await producer.connect();
  return (topic: string) => producer.send({ topic, messages: [{ value: "x" }] });
}

async function topicsOf(t: TestContext, kafka: Kafka): Promise<string[]> {
  const admin = kafka.admin();
  t.after(() => admin.disconnect());
  await admin.connect();
  return (await admin.listTopics()).sort();
}

/** The code of Kafka's error, which kafkajs can wrap. */
async function codeOf(work: Promise<unknown>): Promise<unknown> {
  const error = await work.then(
    () => assert.fail("it succeeded"),
    (caught: unknown) => caught as { code?: number; cause?: { code?: number } },
  );
  return error.code ?? error.cause?.code ?? error;
}

const sasl = (mechanism: string, username: string, password: string): SASLOptions =>
  ({ mechanism, username, password }) as SASLOptions;

describe("Kafka clients", () => {
  for (const kafkaUsersFile of ["", undefined]) {
    const how = kafkaUsersFile === "" ? "without" : "with";
    const more = kafkaUsersFile === undefined ? {} : { kafkaUsersFile };

    test(`have the permissions of their certificate, ${how} a file of users`, async (t) => {
      const { made, kafka } = await secured(t, more);
      const certified = ({ cert, key }: typeof made.root) =>
        kafka({ ssl: { ca: made.authority.cert, cert, key } });
      const send = await producerOf(t, certified(made.root));
      assert.equal((await send("orders"))[0]?.errorCode, 0);
      assert.deepEqual(await topicsOf(t, certified(made.root)), ["orders"]);
      assert.deepEqual(await topicsOf(t, certified(made.nobody)), []);
      const sendAsNobody = await producerOf(t, certified(made.nobody));
      assert.equal(await codeOf(sendAsNobody("orders")), DENIED);
    });

    test(`are refused with an unknown authority, ${how} a file of users`, async (t) => {
      const { made, kafka, logged } = await secured(t, more);
      const { cert, key } = made.otherCa;
      const stranger = kafka({ ssl: { ca: made.authority.cert, cert, key } });
      await assert.rejects(topicsOf(t, stranger));
      assert.match(await logged("connection.refused"), /CA that this server does not trust/);
    });
  }

  for (const mechanism of ["scram-sha-256", "scram-sha-512", "plain"]) {
    test(`authenticate with ${mechanism}, and have the permissions of the user`, async (t) => {
      const { kafka, logged } = await secured(t);
      const as = (name: string, password: string) =>
        kafka({ sasl: sasl(mechanism, name, password) });
      const send = await producerOf(t, as("root", PASSWORDS.root));
      await send("orders");
      await send("secrets");
      const reader = as("reader", PASSWORDS.reader);
      assert.deepEqual(await topicsOf(t, reader), ["orders"]);
      const sendAsReader = await producerOf(t, reader);
      // Metadata shows the topic, and Produce is denied.
      assert.equal(await codeOf(sendAsReader("orders")), DENIED);
      assert.equal(await codeOf(sendAsReader("secrets")), DENIED);

      const failed = { name: "KafkaJSSASLAuthenticationError", message: /authentication failed/ };
      await assert.rejects(topicsOf(t, as("root", "wrong")), failed);
      await assert.rejects(topicsOf(t, as("eve", "wrong")), failed);
      assert.match(await logged("access.denied"), /not permitted to produce/);
    });
  }

  test("without a certificate or a password are refused, and not counted as clients", async (t) => {
    const { kafka, logged } = await secured(t);
    const counted = t.mock.method(ClientTable.prototype, "rowOf");
    await assert.rejects(topicsOf(t, kafka({ clientId: "intruder" })));
    assert.match(await logged("kafka.connection-refused"), /Metadata before it authenticated/);
    const clientIds = counted.mock.calls.map(({ arguments: [, clientId] }) => clientId);
    assert.ok(!clientIds.includes("intruder"));
  });

  test("need TLS, a password or a certificate, and permissions on the external port too", async (t) => {
    const kafkaExternalPort = await freePort();
    const outside = `127.0.0.1:${kafkaExternalPort}`;
    const more = { kafkaExternalPort, advertiseKafkaExternalAddr: outside };
    const { made, kafka } = await secured(t, { ...more, advertiseKafkaAddr: "127.0.0.1:1" });
    const from = (config: Partial<KafkaConfig>) => kafka({ brokers: [outside], ...config });
    const writer = { sasl: sasl("scram-sha-256", "writer", PASSWORDS.writer) };
    const send = await producerOf(t, from(writer));
    await send("orders");
    assert.equal(await codeOf(send("secrets")), DENIED);
    const { cert, key } = made.root;
    const certified = from({ ssl: { ca: made.authority.cert, cert, key } });
    assert.deepEqual(await topicsOf(t, certified), ["orders"]);
    await assert.rejects(topicsOf(t, from({ ...writer, ssl: false })));
    await assert.rejects(topicsOf(t, from({ sasl: sasl("plain", "writer", "wrong") })));
    await assert.rejects(topicsOf(t, from({})));
  });

  test("lose a revoked permission on an open connection", async (t) => {
    const { kafka, files, logged } = await secured(t);
    const writer = kafka({ sasl: sasl("plain", "writer", PASSWORDS.writer) });
    const send = await producerOf(t, writer);
    await send("orders");
    writeFileSync(files.aclPolicyFile, POLICY.replace("writer, orders", "writer, other"));
    await logged("policy.reloaded");
    assert.equal(await codeOf(send("orders")), DENIED);
  });
});

const plain = (name: keyof typeof PASSWORDS): Buffer =>
  Buffer.from(["", name, PASSWORDS[name]].join("\0"));

describe("a connection with SASL", () => {
  const all = { topics: null, allowAutoTopicCreation: false };

  test("answers ApiVersions before authentication, and is closed by other requests", async (t) => {
    const { address } = await secured(t, WITHOUT_TLS);
    using client = await KafkaClient.open(address);
    const { apiKeys } = await client.ask(API_VERSIONS, 0, {});
    const advertised = apiKeys.map(({ apiKey }) => apiKey);
    assert.ok(
      advertised.includes(SASL_HANDSHAKE.key) && advertised.includes(SASL_AUTHENTICATE.key),
    );
    await assert.rejects(client.ask(METADATA, 1, all), /closed the connection/);
  });

  test("refuses an unknown mechanism, and answers and closes after a wrong proof", async (t) => {
    const { address } = await secured(t, WITHOUT_TLS);
    using client = await KafkaClient.open(address);
    const refused = await client.ask(SASL_HANDSHAKE, 1, { mechanism: "GSSAPI" });
    const mechanisms = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"];
    assert.deepEqual(refused, { errorCode: 33, mechanisms });
    const chosen = await client.ask(SASL_HANDSHAKE, 1, { mechanism: "SCRAM-SHA-256" });
    assert.deepEqual(chosen, { errorCode: 0, mechanisms });
    const say = (text: string) =>
      client.ask(SASL_AUTHENTICATE, 2, { authBytes: Buffer.from(text) });
    const { authBytes } = await say("n,,n=root,r=x");
    const [, nonce = ""] = /^r=([^,]+)/.exec(Buffer.from(authBytes).toString()) ?? [];
    const failed = await say(`c=biws,r=${nonce},p=${Buffer.alloc(32).toString("base64")}`);
    assert.equal(failed.errorCode, 58);
    await client.closed;
  });

  test("has PLAIN without TLS on loopback, and elsewhere only with --insecure-passwords", async (t) => {
    const { kafka, files } = await secured(t, WITHOUT_TLS);
    const as = (password: string) => kafka({ ssl: false, sasl: sasl("plain", "root", password) });
    assert.deepEqual(await topicsOf(t, as(PASSWORDS.root)), []);
    await assert.rejects(topicsOf(t, as("wrong")), /invalid username or password/);

    const local = ["127.0.0.1", "::1", "::ffff:127.0.0.1"];
    const all = [...local, "192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1", undefined];
    for (const insecurePasswords of [false, true]) {
      const { kafkaUsersFile } = files;
      const config = completeConfig({ kafkaPort: "auto", kafkaUsersFile, insecurePasswords });
      const options = { clusterName: "proglog", logName: "default", observer: silentObserver };
      using security = await Security.open(config, options);
      const offered = all.filter((remoteAddress) =>
        security.kafkaLogin?.mechanisms({ remoteAddress } as Socket).includes("PLAIN"),
      );
      assert.deepEqual(offered, insecurePasswords ? all : local);
    }
  });

  test("takes messages without a header after version 0 of SaslHandshake", async (t) => {
    const { address } = await secured(t, WITHOUT_TLS);
    using client = await KafkaClient.open(address);
    await client.ask(SASL_HANDSHAKE, 0, { mechanism: "SCRAM-SHA-512" });
    const challenge = await client.askBare(Buffer.from("n,,n=root,r=x"));
    assert.match(challenge.toString(), /^r=x.+,s=.+,i=\d+$/);
    await assert.rejects(client.askBare(Buffer.from("wrong")), /closed the connection/);
  });

  /** Authenticates by PLAIN. */
  async function loggedIn(
    { address, made }: Awaited<ReturnType<typeof secured>>,
    name: keyof typeof PASSWORDS,
  ) {
    const client = await KafkaClient.open(address, made.authority.cert);
    await client.ask(SASL_HANDSHAKE, 1, { mechanism: "PLAIN" });
    const { errorCode } = await client.ask(SASL_AUTHENTICATE, 1, { authBytes: plain(name) });
    assert.equal(errorCode, 0);
    return client;
  }

  test("sees the users with their mechanisms, if it may administer the cluster", async (t) => {
    const server = await secured(t, { aclPolicyFile: "", aclModelFile: "" });
    using client = await loggedIn(server, "root");
    const { results } = await client.ask(DESCRIBE_USER_SCRAM_CREDENTIALS, 0, { users: null });
    const credentialInfos = [1, 2].map((mechanism) => ({ mechanism, iterations: scramIterations }));
    assert.deepEqual(
      results,
      Object.keys(PASSWORDS).map((user) => ({
        user,
        errorCode: 0,
        errorMessage: null,
        credentialInfos,
      })),
    );
  });

  test("does not get records that are appended after its permission was revoked", async (t) => {
    const server = await secured(t);
    await server.agent.commitLog.append({ value: Buffer.from("old") }, {});
    using client = await loggedIn(server, "root");
    const asked = { partition: 0, fetchOffset: 1, partitionMaxBytes: 1_000 };
    const topics = [{ topic: "default", partitions: [asked] }];
    const waiting = client.ask(FETCH, 4, {
      maxWaitMs: 60_000,
      minBytes: 1,
      maxBytes: 1_000,
      topics,
    });
    writeFileSync(server.files.aclPolicyFile, "p, root, *, produce\n");
    await server.logged("policy.reloaded");
    await server.agent.commitLog.append({ value: Buffer.from("new") }, {});
    const [partition] = (await waiting).responses[0]?.partitions ?? [];
    assert.deepEqual([partition?.errorCode, partition?.records?.length], [DENIED, 0]);
    assert.match(await server.logged("access.revoked"), /root not permitted to consume/);
  });

  test("does not get records that were read ahead before its permission was revoked", async (t) => {
    disableFetchDeadline(t);
    const prefetched = watchReadAhead(t);
    const server = await secured(t);
    // More than the log keeps in memory.
    const value = Buffer.alloc(900_000);
    await Promise.all(
      Array.from({ length: 14 }, () =>
        server.agent.commitLog.appendBatch(encodeBatch([{ value }], { nowMs: 1 }), {}),
      ),
    );
    using client = await loggedIn(server, "root");
    const fetch = async (fetchOffset: number): Promise<unknown[]> => {
      const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 1 }];
      const { responses } = await client.ask(FETCH, 4, {
        topics: [{ topic: "default", partitions }],
      });
      const [partition] = responses[0]?.partitions ?? [];
      return [partition?.errorCode, partition?.records?.length];
    };
    await fetch(0);
    await fetch(1);
    await prefetched(2);
    writeFileSync(server.files.aclPolicyFile, "p, root, *, produce\n");
    await server.logged("policy.reloaded");
    assert.deepEqual(await fetch(2), [DENIED, 0]);
    assert.equal(processKafkaMemory().aheadBytes, 0);
  });

  test("owns its producers by the name of its user", async (t) => {
    const server = await secured(t);
    const produce = async (name: keyof typeof PASSWORDS, sequence: number) => {
      using client = await loggedIn(server, name);
      const stamp = { id: 77, epoch: 0, sequence };
      const records = encodeBatch([{ value: Buffer.from("x") }], { nowMs: 1, stamp });
      const topicData = [{ name: "orders", partitionData: [{ index: 0, records }] }];
      const { responses } = await client.ask(PRODUCE, 7, { acks: -1, timeoutMs: 5_000, topicData });
      return responses[0]?.partitionResponses[0]?.errorCode;
    };
    using client = await loggedIn(server, "root");
    await client.ask(METADATA, 4, { topics: [{ name: "orders" }], allowAutoTopicCreation: true });
    assert.equal(await produce("root", 0), 0);
    assert.notEqual(await produce("writer", 1), 0);
    assert.equal(await produce("root", 1), 0);
  });

  /** A commit for one partition of each topic. */
  const commitTo = (...topics: readonly string[]): object => ({
    groupId: "g",
    topics: topics.map((name) => ({
      name,
      partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: "" }],
    })),
  });

  test("needs the permission to consume some topic for all requests about groups", async (t) => {
    using client = await loggedIn(await secured(t), "writer");
    const member = { groupId: "g", memberId: "m", generationId: 1 };
    const answers = [
      await client.ask(HEARTBEAT, 4, member),
      await client.ask(SYNC_GROUP, 3, { ...member, assignments: [] }),
      await client.ask(LEAVE_GROUP, 2, member),
      await client.ask(OFFSET_FETCH, 7, { groupId: "g", topics: null }),
      await client.ask(OFFSET_DELETE, 0, commitTo("orders")),
      (await client.ask(OFFSET_COMMIT, 7, commitTo("orders"))).topics[0]?.partitions[0],
    ];
    const codes = answers.map((answer) => answer?.errorCode);
    assert.deepEqual(codes, new Array(answers.length).fill(GROUP_DENIED));
  });

  test("uses only the offsets of topics that it may consume", async (t) => {
    const server = await secured(t);
    using root = await loggedIn(server, "root");
    using reader = await loggedIn(server, "reader");
    const both = ["orders", "secrets"];
    const created = { topics: both.map((name) => ({ name })), allowAutoTopicCreation: true };
    await root.ask(METADATA, 4, created);
    const codesOf = (
      topics: readonly { name: string; partitions: readonly { errorCode: number }[] }[],
    ) => Object.fromEntries(topics.map((each) => [each.name, each.partitions[0]?.errorCode]));
    const commit = async (client: KafkaClient) =>
      codesOf((await client.ask(OFFSET_COMMIT, 7, commitTo(...both))).topics);
    assert.deepEqual(await commit(reader), { orders: 0, secrets: DENIED });

    const fetchAs = async (client: KafkaClient, topics: readonly object[] | null) =>
      codesOf((await client.ask(OFFSET_FETCH, 7, { groupId: "g", topics })).topics);
    assert.deepEqual(await fetchAs(root, null), { orders: 0 });
    const named = both.map((name) => ({ name, partitionIndexes: [0] }));
    assert.deepEqual(await fetchAs(reader, named), { orders: 0, secrets: DENIED });
    const deleted = await reader.ask(OFFSET_DELETE, 0, commitTo(...both));
    assert.deepEqual(codesOf(deleted.topics), { orders: 0, secrets: DENIED });

    assert.deepEqual(await commit(root), { orders: 0, secrets: 0 });
    assert.deepEqual(await commit(reader), { orders: GROUP_DENIED, secrets: DENIED });
  });

  for (const [what, content] of [
    ["commented out", "# root"],
    ["deleted", ""],
  ] as const) {
    test(`is closed when the last user is ${what}, and its password is refused`, async (t) => {
      const server = await secured(t);
      using root = await loggedIn(server, "root");
      writeFileSync(server.files.kafkaUsersFile, content);
      await root.closed;
      assert.match(await server.logged("kafka.users-emptied"), /all passwords will be rejected/);
      await assert.rejects(loggedIn(server, "root"), { actual: 58 });
    });
  }

  test("loses its permission when the last line of the access list is commented out", async (t) => {
    const server = await secured(t);
    using root = await loggedIn(server, "root");
    writeFileSync(server.files.aclPolicyFile, "# p, root, *, consume");
    await server.logged("policy.reloaded");
    const { topics } = await root.ask(METADATA, 1, { topics: [{ name: "default" }] });
    assert.equal(topics[0]?.errorCode, DENIED);
  });

  test("is closed when its user is removed, and others continue", async (t) => {
    const server = await secured(t);
    using root = await loggedIn(server, "root");
    using reader = await loggedIn(server, "reader");
    const lines = await LINES;
    writeFileSync(
      server.files.kafkaUsersFile,
      lines.filter((line) => !/^root/.test(line)).join("\n"),
    );
    await root.closed;
    assert.equal((await reader.ask(METADATA, 1, all)).topics.length, 0);
  });

  test("gets an error if the server has no users", async (t) => {
    const { address } = await secured(t, {
      ...WITHOUT_TLS,
      aclPolicyFile: "",
      aclModelFile: "",
      kafkaUsersFile: "",
    });
    using client = await KafkaClient.open(address);
    const refused = await client.ask(SASL_HANDSHAKE, 1, { mechanism: "SCRAM-SHA-256" });
    assert.deepEqual(refused, { errorCode: 34, mechanisms: [] });
    const { errorCode } = await client.ask(SASL_AUTHENTICATE, 1, { authBytes: plain("root") });
    assert.equal(errorCode, 34);
    assert.equal((await client.ask(METADATA, 1, all)).brokers.length, 1);
  });
});
