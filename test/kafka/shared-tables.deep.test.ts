/** One Kafka user fills a table that all share, and another one goes on. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { userLine } from "../../src/server/auth/index.ts";
import { encodeBatch, silentObserver } from "../../src/base/index.ts";
import type { Observer } from "../../src/base/index.ts";
import {
  CREATE_TOPICS,
  INIT_PRODUCER_ID,
  METADATA,
  PRODUCE,
  SASL_AUTHENTICATE,
  SASL_HANDSHAKE,
} from "../../src/protocols/kafka/messages/index.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { startServer } from "../support/server.ts";

const POLICY = "p, root, *, administer\np, alice, *, produce\np, bob, *, produce\n";
const USERS = ["root", "alice", "bob"] as const;
const TIMED_OUT = 7;

/** Starts a server, and returns a client of each user, and the subjects that warnings name. */
async function start(t: TestContext, kafkaTopicPartitions = 1) {
  const made = await credentials();
  const folder = makeFolder(t);
  const kafkaUsersFile = join(folder, "users");
  const lines = await Promise.all(USERS.map((name) => userLine(name, "secret")));
  writeFileSync(kafkaUsersFile, lines.join("\n"));
  const named: unknown[] = [];
  const log: Observer["log"] = (_level, event, fields) => {
    if (event === "table.nearly-full") named.push(fields?.["subject"]);
  };
  const files = writeServerFiles(folder, made, POLICY);
  const settings = {
    ...files,
    kafkaUsersFile,
    kafkaPort: "auto",
    kafkaCreateTopics: true,
    kafkaTopicPartitions,
  } as const;
  const agent = await startServer(t, settings, { observer: { ...silentObserver, log } });
  const login = async (name: string): Promise<KafkaClient> => {
    const client = await KafkaClient.open(agent.kafkaAddress ?? "", made.authority.cert);
    t.after(() => client[Symbol.dispose]());
    await client.ask(SASL_HANDSHAKE, 1, { mechanism: "PLAIN" });
    await client.ask(SASL_AUTHENTICATE, 1, { authBytes: Buffer.from(`\0${name}\0secret`) });
    return client;
  };
  return { root: await login("root"), alice: await login("alice"), bob: await login("bob"), named };
}

async function createTopics(root: KafkaClient, names: readonly string[]): Promise<void> {
  const topics = names.map((name) => ({ name, numPartitions: 1_024, replicationFactor: -1 }));
  const answer = await root.ask(CREATE_TOPICS, 4, { topics, timeoutMs: 30_000 });
  for (const { errorCode } of answer.topics) assert.equal(errorCode, 0);
}

/** A new idempotent producer. Its function sends a batch to all partitions of a topic. */
async function producerOf(client: KafkaClient, name: string) {
  const unnamed = { transactionalId: null, transactionTimeoutMs: 1_000 };
  const { producerId: id } = await client.ask(INIT_PRODUCER_ID, 4, unnamed);
  return async (sequence: number) => {
    const stamp = { id, epoch: 0, sequence };
    const records = encodeBatch([{ value: null }], { nowMs: 1, stamp });
    let partitionData = Array.from({ length: 1_024 }, (_, index) => ({ index, records }));
    const outcomes = new Set<string>();
    // A busy machine cannot compare 1,024 repeated batches in time. Clients send those again.
    for (let attempt = 0; partitionData.length > 0; attempt++) {
      assert.ok(attempt < 50, "the repeated batches are never compared");
      const topicData = [{ name, partitionData }];
      const answer = await client.ask(PRODUCE, 9, { acks: -1, timeoutMs: 30_000, topicData });
      partitionData = [];
      for (const each of answer.responses.flatMap(({ partitionResponses }) => partitionResponses)) {
        const { index, errorCode, baseOffset, errorMessage } = each;
        const timedOut = errorMessage?.includes("timed out comparing the retried batch");
        if (timedOut) partitionData.push({ index, records });
        else outcomes.add(`${errorCode} at ${baseOffset}`);
      }
    }
    return outcomes;
  };
}

test("the idempotent producers of one user do not stop those of another", async (t) => {
  const { root, alice, bob, named } = await start(t);
  await createTopics(root, ["clicks", "orders"]);
  const send = await producerOf(bob, "orders");
  await send(0);
  let outcomes = new Set<string>();
  for (let count = 0; count < 170 && !outcomes.has(`${TIMED_OUT} at -1`); count++) {
    outcomes = await (await producerOf(alice, "clicks"))(0);
  }
  assert.ok(outcomes.has(`${TIMED_OUT} at -1`));
  assert.deepEqual(named, ["alice"]);
  for (const sequence of [0, 1, 2, 3, 4, 5, 5]) {
    assert.deepEqual([...(await send(sequence))], [`0 at ${sequence}`]);
  }
});

// 1,696 partitions fit. Of the reserve, a subject gets partitions while it has fewer than are left.
for (const [partitions, created] of [
  [1, 1_848],
  [2, 924],
] as const) {
  test(`a user that creates topics of ${partitions} partitions on first use leaves room for another`, async (t) => {
    const { root, alice, bob } = await start(t, partitions);
    await createTopics(
      root,
      Array.from({ length: 96 }, (_, at) => `large${at}`),
    );
    const create = async (client: KafkaClient, prefix: string, length: number): Promise<number> => {
      const topics = Array.from({ length }, (_, at) => ({ name: `${prefix}${at}` }));
      const answer = await client.ask(METADATA, 4, { topics, allowAutoTopicCreation: true });
      return answer.topics.filter(({ errorCode }) => errorCode === 0).length;
    };
    assert.equal(await create(alice, "a", 2_000), created);
    assert.equal(await create(bob, "b", 50), 50);
  });
}
