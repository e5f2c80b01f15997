/** Makes each of several token principals the owner of everything that can have one, and checks the owners later. */
import assert from "node:assert/strict";
import type { Agent } from "../../src/agent/index.ts";
import {
  deadTopicOf,
  delayedTopicOf,
  GROUPS_TOPIC,
  hasCode,
  ownerOfDelayed,
  ownerOfDerived,
} from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Client } from "../../src/clients/node/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import * as kafka from "../../src/protocols/kafka/messages/index.ts";
import { offsetOf, RawProducer } from "../kafka/raw-producer.ts";
import type { ClientTlsPem } from "../support/cluster-credentials.ts";
import type { TestIssuer } from "../support/issuer.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { PRINCIPALS, SUBJECTS } from "../support/principals.ts";
import { until } from "../support/until.ts";

const DAY_MS = 86_400_000;
/** The topic to which all principals may append. */
const SHARED = "default";

/** The names of what belongs to the principal at a position. */
export const topicOf = (at: number): string => `topic-${at}`;
const transactionalIdOf = (at: number): string => `transaction-${at}`;
const workersOf = (at: number): string => `workers-${at}`;
const kafkaGroupOf = (at: number): string => `readers-${at}`;

/** The policy: `root` may do everything, and each principal may use its own topic. `spell` writes a principal. */
export function policyOf(spell = (principal: string): string => principal): string {
  const lines = PRINCIPALS.map(spell).flatMap((name, at) => [
    `p, ${name}, ${SHARED}, produce`,
    `p, ${name}, ${topicOf(at)}, produce`,
    `p, ${name}, ${topicOf(at)}, consume`,
  ]);
  const actions = ["produce", "consume", "administer", "backup"];
  return [...lines, ...actions.map((action) => `p, root, *, ${action}`)].join("\n");
}

export class PrincipalUses {
  readonly #issuer: TestIssuer;
  readonly #root: ClientTlsPem;

  constructor(issuer: TestIssuer, root: ClientTlsPem) {
    this.#issuer = issuer;
    this.#root = root;
  }

  /** A client that calls only this server, so that a follower must forward. */
  client({ rpcAddress }: Agent, subject: string): Client {
    const token = (): Promise<string> => this.#issuer.sign(subject);
    return connect(`ipv4:${rpcAddress}`, { tls: { ca: this.#root.ca }, token });
  }

  root({ rpcAddress }: Pick<Agent, "rpcAddress">): Client {
    return connect(`ipv4:${rpcAddress}`, { tls: this.#root });
  }

  async kafka({ kafkaAddress = "" }: Agent, subject: string): Promise<KafkaClient> {
    const client = await KafkaClient.open(kafkaAddress, this.#root.ca);
    await client.ask(kafka.SASL_HANDSHAKE, 1, { mechanism: "OAUTHBEARER" });
    const authBytes = Buffer.from(`n,,\x01auth=Bearer ${await this.#issuer.sign(subject)}\x01\x01`);
    assert.equal((await client.ask(kafka.SASL_AUTHENTICATE, 2, { authBytes })).errorCode, 0);
    return client;
  }

  /** Creates topics, named producers, groups of workers with dead letters, and delayed records. */
  async useForwarded(follower: Agent): Promise<void> {
    assert.equal(follower.replica.isLeading, false);
    const clients = SUBJECTS.map((subject) => this.client(follower, subject));
    // If the leader confused two principals, the later producer would fence the earlier one of the same name.
    const producers = clients.map((client) => client.producer({ name: "same" }));
    try {
      for (const producer of [...producers, ...producers]) {
        await producer.send({ value: "shared" });
        await producer.flush();
      }
      await Promise.all(clients.map((client, at) => useOwnTopic(client, at)));
    } finally {
      await Promise.allSettled(producers.map((producer) => producer.close()));
      await Promise.all(clients.map((client) => client.close()));
    }
  }

  /** Creates transactional ids and Kafka groups, for which clients go to the leader. */
  async useKafka(leader: Agent): Promise<void> {
    for (const [at, subject] of SUBJECTS.entries()) {
      using client = await this.kafka(leader, subject);
      const producer = await RawProducer.start(client, transactionalIdOf(at), topicOf(at));
      await producer.send("transactional");
      assert.equal(await producer.end("commit"), 0);
      const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: "" }];
      const request = { groupId: kafkaGroupOf(at), topics: [{ name: topicOf(at), partitions }] };
      const { topics } = await client.ask(kafka.OFFSET_COMMIT, 2, request);
      assert.equal(topics[0]?.partitions[0]?.errorCode, 0);
    }
  }

  /** Checks the owners that `useForwarded` has stored, and that the leader denies the group of another principal. */
  async checkForwarded(agent: Agent): Promise<void> {
    const settingsOf = (name: string) => agent.replica.topicTable.named(name)?.settings;
    for (const [at, subject] of SUBJECTS.entries()) {
      const topic = topicOf(at);
      const dead = deadTopicOf({ topic, name: workersOf(at) });
      await until(() => settingsOf(dead) !== undefined, `there is no topic ${dead}`);
      assert.equal(ownerOfDerived(settingsOf(dead) ?? {}), PRINCIPALS[at]);
      await using client = this.client(agent, subject);
      assert.notEqual(await client.topic(topic).pending("later"), undefined);
      const { id } = agent.replica.topicTable.named(topic) ?? assert.fail();
      assert.equal(ownerOfDelayed(settingsOf(delayedTopicOf(id)) ?? {}), PRINCIPALS[at]);
      await client.describeGroup(workersOf(at));
      const other = (at + 1) % SUBJECTS.length;
      await assert.rejects(client.topic(topicOf(other)).produce({ value: "foreign" }), isDenied);
      await assert.rejects(client.deleteGroup(workersOf(other)), isDenied);
    }
  }

  /** Checks the owners that `useKafka` has stored. */
  async checkKafka(leader: Agent): Promise<void> {
    await using root = this.root(leader);
    const stored: Uint8Array[] = [];
    for await (const { value } of root.topic(GROUPS_TOPIC).records()) if (value) stored.push(value);
    for (const [at, subject] of SUBJECTS.entries()) {
      assert.ok(Buffer.concat(stored).includes(PRINCIPALS[at] ?? assert.fail()));
      using client = await this.kafka(leader, subject);
      assert.equal(await offsetOf(client, kafkaGroupOf(at), true, topicOf(at)), 1);
      assert.equal(await new RawProducer(client, transactionalIdOf(at)).init(), 0);
      const foreign = new RawProducer(client, transactionalIdOf((at + 1) % SUBJECTS.length));
      assert.equal(await foreign.init(), KAFKA_ERROR.transactionalIdDenied);
    }
  }
}

function isDenied(error: unknown): boolean {
  return hasCode(error, "PERMISSION_DENIED");
}

async function useOwnTopic(client: Client, at: number): Promise<void> {
  const topic = client.topic(topicOf(at), { create: true });
  await topic.produce({ value: "first" });
  const consumer = topic.consumer(workersOf(at), { attempts: 1, follow: false, onError: () => {} });
  await consumer.run(() => Promise.reject(new Error("planned")));
  await topic.produce({ value: "later" }, { id: "later", delayMs: DAY_MS });
}
