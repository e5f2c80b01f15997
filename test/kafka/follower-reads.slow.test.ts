/** Kafka consumers that fetch from followers (KIP-392). Each server is in a rack with its own name. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { Client, credentials } from "@grpc/grpc-js";
import { ReadGrants } from "../../src/agent/cluster/read-grants.ts";
import { ReadLease } from "../../src/agent/cluster/read-lease.ts";
import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { Listeners } from "../../src/agent/listeners.ts";
import { CLUSTER_METHODS, CONTROL_METHODS } from "../../src/api/codecs/index.ts";
import { encodeBatch } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { PeerLinks } from "../../src/cluster/transport/index.ts";
import type { PeerMessage } from "../../src/cluster/transport/index.ts";
import { brokerId } from "../../src/protocols/kafka/brokers.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { FetchRoute } from "../../src/protocols/kafka/fetch/route.ts";
import {
  API_VERSIONS,
  CREATE_TOPICS,
  FETCH,
  LIST_OFFSETS,
  METADATA,
} from "../../src/protocols/kafka/messages/index.ts";
import { issueCertificate } from "../../src/server/auth/index.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { call, startGuarded } from "../support/guarded-cluster.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { duringWait, produce, RawConsumer, WAITING } from "./raw-consumer.ts";
import type { Fetched, FetchOptions } from "./raw-consumer.ts";
import { RawProducer } from "./raw-producer.ts";

const JAVA = { clientSoftwareName: "apache-kafka-java", clientSoftwareVersion: "4.1.0" };
const [A, B, C] = ["a", "b", "c"].map(brokerId);
const FIRST = "orders/0";
const NO_REPLICA = -1;

const batchWith = (value: string): Uint8Array =>
  encodeBatch([{ key: Buffer.from("k"), value: Buffer.from(value) }], { nowMs: 1 });

/** What a client learns from a partition's response. */
function outcomeOf(fetched: Fetched | undefined) {
  const { errorCode, preferredReadReplica: replica, nextOffset } = fetched ?? assert.fail();
  return { errorCode, replica, nextOffset };
}
const redirected = (replica?: number) => ({ errorCode: 0, replica, nextOffset: undefined });
const served = (nextOffset?: number) => ({ errorCode: 0, replica: NO_REPLICA, nextOffset });
const failed = (errorCode: number) => ({ errorCode, replica: NO_REPLICA, nextOffset: undefined });

async function untilReplicas({ httpAddress }: Agent, count: number): Promise<void> {
  await until(async () => {
    const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
    return new RegExp(`^proglog_read_replicas\\S* ${count}$`, "m").test(text);
  }, `the leader does not have ${count} read replicas`);
}

/** Three servers that `a` leads. The topic `orders` has two partitions, and one record in the first. */
async function sceneOf(t: TestContext, settings: Partial<AgentConfig> = {}) {
  const network = { drops: (_message: PeerMessage): boolean => false };
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its receiver
  const { send } = PeerLinks.prototype;
  PeerLinks.prototype.send = function (this: PeerLinks, message, onLost, onWritten) {
    if (network.drops(message)) onLost?.();
    else send.call(this, message, onLost, onWritten);
  };
  t.after(() => {
    PeerLinks.prototype.send = send;
  });
  const cluster = await startCluster(t, 3, {
    settings: { kafkaPort: "auto", fsync: "relaxed", ...settings },
    settingsFor: (at) => ({ rack: TestCluster.nameOf(at) }),
  });
  const [a, b, c] = cluster.agents as [Agent, Agent, Agent];
  await cluster.lead(a);
  await untilReplicas(a, 2);
  const connect = async (agent: Agent, software: object | null = JAVA): Promise<KafkaClient> => {
    const client = await KafkaClient.open(agent.kafkaAddress ?? "");
    t.after(() => client[Symbol.dispose]());
    await client.ask(API_VERSIONS, software === null ? 2 : 3, software ?? {});
    await client.ask(METADATA, 12, { topics: [] });
    return client;
  };
  const consumerOf = async (agent: Agent, rackId: string, software?: object | null) => {
    const raw = new RawConsumer(await connect(agent, software));
    const read = async (offset: number, options: FetchOptions = {}, key = FIRST) =>
      outcomeOf((await raw.fetch({ [key]: offset }, { rackId, ...options }))[key]);
    return Object.assign(raw, { read });
  };
  const operator = new ClusterClient(a.rpcAddress);
  t.after(() => operator.close());
  await operator.ask("CreateTopic", { name: "orders", partitions: 2 });
  const writer = await connect(a);
  await produce(writer, FIRST, batchWith("secret"));
  await b.commitLog.readBarrier();
  const cutOff = ({ replica: { replicaId } }: Agent): void => {
    network.drops = ({ from, to }) => from === replicaId || to === replicaId;
  };
  return { cluster, a, b, c, network, cutOff, connect, consumerOf, operator, writer };
}

test("the leader redirects a consumer to the follower in its rack", async (t) => {
  const { a, b, c, connect, consumerOf, writer } = await sceneOf(t);

  await t.test("Metadata has the racks", async () => {
    const { brokers } = await (await connect(c)).ask(METADATA, 12, { topics: [] });
    const racks = new Map(brokers.map(({ nodeId, rack }) => [nodeId, rack]));
    assert.deepEqual([racks.get(A ?? 0), racks.get(B ?? 0), racks.get(C ?? 0)], ["a", "b", "c"]);
  });

  await t.test("the follower serves it, and a commit wakes its fetch", async (inner) => {
    assert.deepEqual(await (await consumerOf(a, "b")).read(0), redirected(B));
    assert.deepEqual(await (await consumerOf(a, "c")).read(0), redirected(C));
    const consumer = await consumerOf(b, "b");
    assert.deepEqual(await consumer.read(0), served(1));
    const woken = await duringWait(
      inner,
      () => consumer.read(1, WAITING),
      () => produce(writer, FIRST),
    );
    assert.deepEqual(woken, served(2));
  });

  await t.test("the leader serves its own rack, an unknown one and no rack", async () => {
    for (const rack of ["a", "elsewhere", ""]) {
      assert.deepEqual(await (await consumerOf(a, rack)).read(0), served(2), rack);
    }
  });

  await t.test("an incremental fetch has the redirect, and does not wait", async (inner) => {
    const consumer = await consumerOf(a, "b");
    assert.deepEqual(await consumer.read(2, { rackId: "" }), served());
    const waits = inner.mock.getter(FetchRoute.prototype, "waitMsMax");
    assert.deepEqual(await consumer.read(2, { ...WAITING, partitionMaxBytes: 9 }), redirected(B));
    assert.equal(waits.mock.callCount(), 0);
  });

  await t.test("a client that ignores the redirect gets its records", async () => {
    const consumer = await consumerOf(a, "b");
    assert.deepEqual(await consumer.read(0), redirected(B));
    assert.deepEqual(await consumer.read(0), served(2));
    assert.deepEqual(await consumer.read(1), served(2));
  });

  await t.test("only the listed replicas of a topic are chosen", async () => {
    const topics = [1, 2].map((replicationFactor) => ({
      name: `factor-${replicationFactor}`,
      numPartitions: 1,
      replicationFactor,
      assignments: [],
      configs: [],
    }));
    await writer.ask(CREATE_TOPICS, 5, { topics, timeoutMs: 60_000 });
    const chosenFor = async (name: string): Promise<number[]> => {
      const chosen = [];
      for (const rack of ["b", "c"]) {
        chosen.push((await (await consumerOf(a, rack)).read(0, {}, `${name}/0`)).replica);
      }
      return chosen.filter((id) => id !== NO_REPLICA);
    };
    const described = await writer.ask(METADATA, 12, { topics: [{ name: "factor-2" }] });
    const [, second] = described.topics[0]?.partitions[0]?.replicaNodes ?? [];
    assert.deepEqual(await chosenFor("factor-1"), []);
    assert.deepEqual(await chosenFor("factor-2"), [second]);
  });

  await t.test("only the leader reports an unknown topic or a wrong offset", async () => {
    for (const [key, offset, errorCode] of [
      [FIRST, 99, KAFKA_ERROR.offsetOutOfRange],
      [FIRST, -1, KAFKA_ERROR.offsetOutOfRange],
      ["orders/7", 0, KAFKA_ERROR.unknownTopicOrPartition],
      ["missing/0", 0, KAFKA_ERROR.unknownTopicOrPartition],
    ] as const) {
      assert.deepEqual(await (await consumerOf(b, "b")).read(offset, {}, key), redirected(A));
      assert.deepEqual(await (await consumerOf(a, "b")).read(offset, {}, key), failed(errorCode));
      const rackless = await (await consumerOf(b, "")).read(offset, {}, key);
      assert.deepEqual(rackless, failed(KAFKA_ERROR.notLeader));
    }
  });

  await t.test("a follower rejects other clients, and then names the leader", async () => {
    const rejected = failed(KAFKA_ERROR.notLeader);
    const rackless = await consumerOf(b, "");
    assert.deepEqual([await rackless.read(0), await rackless.read(0)], [rejected, rejected]);
    const foreign = await consumerOf(b, "c");
    assert.deepEqual([await foreign.read(0), await foreign.read(0)], [rejected, redirected(A)]);
  });
});

test("a follower that is behind waits for offsets, topics and ListOffsets", async (t) => {
  const { b, network, connect, consumerOf, operator, writer } = await sceneOf(t);
  const ahead = await consumerOf(b, "b");
  const early = await consumerOf(b, "b");
  const asker = await connect(b);
  // On a busy machine, the follower would declare itself unavailable while its entries are held back.
  t.mock.getter(ReadLease.prototype, "state", () => "serving");
  for (const each of [ahead, early]) await each.read(0, {}, "orders/1");
  network.drops = (message) =>
    message.to === b.replica.replicaId &&
    message.kind === "raft" &&
    message.message.kind === "appendEntries";
  await operator.ask("CreateTopic", { name: "new", partitions: 1 });
  await produce(writer, "new/0");
  await produce(writer, FIRST);
  await produce(writer, FIRST);
  const catchUps = t.mock.method(FetchRoute.prototype, "catchUp");
  const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
  const responses = Promise.all([
    asker.ask(LIST_OFFSETS, 5, { replicaId: -1, topics }),
    ahead.read(2),
    early.read(0, {}, "new/0"),
  ]);
  await until(() => catchUps.mock.callCount() > 0);
  network.drops = () => false;
  const [listed, ...reads] = await responses;
  assert.equal(listed.topics[0]?.partitions[0]?.offset, 3);
  assert.deepEqual(reads, [served(3), served(1)]);
});

test("a follower serves only committed records, with the rules of transactions", async (t) => {
  const { a, b, network, connect, consumerOf, writer } = await sceneOf(t);
  const consumer = await consumerOf(b, "b");
  const textAt = async (offset: number, isolationLevel: number): Promise<string> => {
    const partitions = await consumer.fetch({ [FIRST]: offset }, { rackId: "b", isolationLevel });
    return partitions[FIRST]?.records.toString() ?? "";
  };
  const producer = await RawProducer.start(await connect(a), "t");
  await producer.send("aborted");
  await b.commitLog.readBarrier();
  assert.match(await textAt(1, 0), /aborted/);
  assert.equal(await textAt(1, 1), "");
  assert.equal(await producer.end("abort"), 0);
  await producer.send("kept");
  assert.equal(await producer.end("commit"), 0);
  await b.commitLog.readBarrier();
  assert.match(await textAt(1, 1), /kept/);
  assert.doesNotMatch(await textAt(1, 1), /aborted/);

  t.mock.getter(ReadLease.prototype, "state", () => "serving");
  network.drops = (message) =>
    message.kind === "raft" && message.message.kind === "appendEntriesResponse";
  const { lastIndex } = b.replica.status;
  const appended = produce(writer, FIRST, batchWith("pending"));
  await until(() => b.replica.status.lastIndex > lastIndex);
  assert.match(await textAt(0, 0), /kept/);
  assert.doesNotMatch(await textAt(0, 0), /pending/);
  network.drops = () => false;
  await appended;
});

test("after an erase command, a follower that is cut off does not send the content", async (t) => {
  const { a, b, cutOff, connect, consumerOf } = await sceneOf(t);
  const other = await connect(b);
  // The port would close a few seconds later, which a slow machine could reach before the last fetch.
  t.mock.method(Listeners.prototype, "setOutage", () => undefined);
  const consumer = await consumerOf(b, "b");
  assert.deepEqual(await consumer.read(0), served(1));
  cutOff(b);
  // `ClusterClient` could send the command to the follower.
  const channel = new Client(a.rpcAddress, credentials.createInsecure());
  t.after(() => channel.close());
  const request = CONTROL_METHODS.EraseKey.encodeRequest({ log: "orders", key: "k" });
  assert.equal((await call(channel, CLUSTER_METHODS.EraseKey.path, request)).status, 0);
  assert.ok(b.replica.status.commitIndex < a.replica.status.commitIndex);

  const outcomes = new Set<string>();
  await until(async () => {
    const fetched = (await consumer.fetch({}, { rackId: "b" }))[FIRST];
    outcomes.add(`${fetched?.errorCode ?? 0} ${fetched?.records.length ?? 0}`);
    return fetched?.preferredReadReplica === A;
  }, "the follower does not send its consumer back");
  assert.deepEqual([...outcomes], ["0 0"]);
  // The follower now resets other connections, but responds to fetches, even on a new one.
  const isReset = (): Promise<boolean> =>
    other.ask(METADATA, 12, { topics: [] }).then(
      () => false,
      () => true,
    );
  await until(isReset);
  using reconnected = new RawConsumer(await KafkaClient.open(b.kafkaAddress ?? ""));
  const again = await reconnected.fetch({ [FIRST]: 0 }, { rackId: "b" });
  assert.deepEqual(outcomeOf(again[FIRST]), redirected(A));
  await untilReplicas(a, 1);
  assert.equal((await (await consumerOf(a, "b")).read(0)).replica, NO_REPLICA);
});

test("a waiting fetch drops the records that are removed meanwhile", async (t) => {
  const { a, b, consumerOf, operator, writer } = await sceneOf(t);
  const cases = [
    [b, "b", 0, () => operator.ask("EraseRecords", { log: "orders", partition: 0, from: 0 })],
    [a, "a", 2, () => operator.ask("EraseRecords", { log: "orders", partition: 0, from: 2 })],
    [b, "b", 4, () => operator.ask("DeleteBefore", { log: "orders", partition: 0, offset: 5 })],
  ] as const;
  for (const [agent, rackId, offset, remove] of cases) {
    if (offset > 0) await produce(writer, FIRST, batchWith("secret"));
    await b.commitLog.readBarrier();
    const consumer = await consumerOf(agent, rackId);
    const partitions = await duringWait(
      t,
      () => consumer.fetch({ [FIRST]: offset }, { ...WAITING, rackId, minBytes: 1_000 }),
      async () => {
        await remove();
        await produce(writer, FIRST, batchWith("x".repeat(1_000)));
      },
    );
    assert.doesNotMatch(partitions[FIRST]?.records.toString() ?? "", /secret/, `${offset}`);
  }
});

test("a follower that shuts down sends all partitions back, including idle ones", async (t) => {
  const { a, b, consumerOf } = await sceneOf(t);
  const consumer = await consumerOf(b, "b");
  await consumer.fetch({ [FIRST]: 1, "orders/1": 0 }, { rackId: "b" });
  const partitions = await duringWait(
    t,
    () => consumer.fetch({}, { ...WAITING, rackId: "b" }),
    () => void b.close(),
  );
  assert.deepEqual(Object.values(partitions).map(outcomeOf), [redirected(A), redirected(A)]);
  assert.deepEqual(await (await consumerOf(a, "b")).read(0), served(1));
});

test("consumers stay in their racks when the leader changes", async (t) => {
  const { cluster, a, b, c, consumerOf } = await sceneOf(t);
  const onLeader = await consumerOf(a, "a");
  const onFollower = await consumerOf(b, "b");
  await cluster.lead(c);
  await untilReplicas(c, 2);
  assert.deepEqual(await onLeader.read(0, WAITING), served(1));
  assert.deepEqual(await onFollower.read(0, WAITING), served(1));
  assert.deepEqual(await (await consumerOf(c, "a")).read(0), redirected(A));
  const currentLeaderEpoch = c.replica.status.term - 1;
  const fenced = failed(KAFKA_ERROR.fencedLeaderEpoch);
  assert.deepEqual(await onFollower.read(0, { currentLeaderEpoch }), fenced);
});

test("a client without a name is not sent to a follower that is newer than its connection", async (t) => {
  const { cluster, a, b, consumerOf } = await sceneOf(t);
  await b.close();
  const unnamed = await consumerOf(a, "b", null);
  const named = await consumerOf(a, "b");
  await cluster.start(1);
  await untilReplicas(a, 2);
  assert.deepEqual(await unnamed.read(0), served(1));
  assert.deepEqual(await named.read(0), redirected(B));
  assert.deepEqual(await (await consumerOf(a, "b", null)).read(0), redirected(B));
});

test("kafka-spread-reads spreads the clients that are known to recover", async (t) => {
  const { a, b, consumerOf } = await sceneOf(t, { kafkaSpreadReads: true });
  const replicas = [];
  for (let count = 0; count < 4; count++) {
    const consumer = await consumerOf(a, "");
    const partitions = await consumer.fetch({ [FIRST]: 0, "orders/1": 0 });
    const [first, second] = Object.values(partitions).map((each) => each.preferredReadReplica);
    assert.equal(first, second);
    replicas.push(first);
  }
  assert.deepEqual(replicas.toSorted(), [B, B, C, C].toSorted());
  assert.deepEqual(await (await consumerOf(b, "")).read(0), served(1));

  const old = { clientSoftwareName: "librdkafka", clientSoftwareVersion: "2.0.2" };
  for (const software of [null, old]) {
    assert.deepEqual(await (await consumerOf(a, "", software)).read(0), served(1));
    const onFollower = await (await consumerOf(b, "", software)).read(0);
    assert.deepEqual(onFollower, failed(KAFKA_ERROR.notLeader));
  }
  const before = await consumerOf(a, "");
  before.version = 10;
  assert.deepEqual(await before.read(0), served(1));
});

test("a follower applies the ACL and the quotas", async (t) => {
  const admin = ["produce", "administer"].map((action) => `p, root, *, ${action}\n`).join("");
  const followers = t.mock.method(ReadGrants.prototype, "followers");
  const { cluster, authority, policyFiles, as } = await startGuarded(
    t,
    `${admin}p, ann, orders, consume\n`,
    { servers: 2, settings: { kafkaSpreadReads: true } },
  );
  const root = await as("root");
  for (const name of ["orders", "hidden"]) {
    await root.control("CreateTopic", { name, partitions: 1 });
    await produce(root.kafka, `${name}/0`, batchWith("x".repeat(100_000)));
  }
  await root.control("SetQuotas", { quotas: [{ user: "ann", consumerByteRate: 10_000 }] });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  const pair = await issueCertificate({ authority, kind: "client", name: "ann" });
  const connect = async ({ kafkaAddress = "" }: Agent): Promise<KafkaClient> => {
    const client = await KafkaClient.open(kafkaAddress, authority.cert, pair);
    t.after(() => client[Symbol.dispose]());
    await client.ask(API_VERSIONS, 3, JAVA);
    return client;
  };
  const denied = failed(KAFKA_ERROR.topicDenied);
  const atLeader = new RawConsumer(await connect(leader));
  await until(async () => {
    await new RawConsumer(await connect(leader)).fetch({ [FIRST]: 1 });
    return followers.mock.calls.some(({ result }) => result?.length === 1);
  });
  assert.deepEqual(outcomeOf((await atLeader.fetch({ "hidden/0": 0 }))["hidden/0"]), denied);

  const client = await connect(follower);
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 2 ** 20 }];
  const request = { ...WAITING, topics: [{ topic: "orders", partitions }] };
  const { throttleTimeMs, responses } = await client.ask(FETCH, 12, request);
  assert.ok((responses[0]?.partitions[0]?.records?.length ?? 0) > 0);
  assert.ok(throttleTimeMs > 0);
  const consumer = new RawConsumer(client, false);
  for (const key of ["hidden/0", "missing/0"]) {
    assert.deepEqual(
      outcomeOf((await consumer.send({ [key]: 0 }, { sessionEpoch: -1 })).partitions[key]),
      denied,
    );
  }
  writeFileSync(
    policyFiles[cluster.agents.indexOf(follower)] ?? "",
    `${admin}p, ann, other, consume\n`,
  );
  await until(
    async () => (await consumer.fetch({ [FIRST]: 1 }))[FIRST]?.errorCode === denied.errorCode,
  );
});
