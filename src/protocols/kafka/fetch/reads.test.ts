/** What a fetch sends when the server's read lease ends. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { KafkaClient } from "../../../../test/support/kafka-client.ts";
import { ServedLog } from "../../../../test/support/served-log.ts";
import { until } from "../../../../test/support/until.ts";
import { silentCallObserver, silentObserver } from "#base";
import { Meter } from "#server/service";
import { brokerId } from "../brokers.ts";
import { KafkaServer } from "../kafka-server.ts";
import { FETCH } from "../messages/index.ts";
import { KafkaMemory } from "../request-memory.ts";
import type { ReadState } from "./read-replicas.ts";
import { FetchReads } from "./reads.ts";

const ORDERS = { topic: "orders", partition: 0 };

/** A consumer that is connected to a follower in its rack. The topic `orders` has one record. */
async function startFollower(t: TestContext) {
  const topics = await ServedLog.start();
  const { replica } = topics.fixture;
  await replica.appends.changeTopic({ kind: "create", name: ORDERS.topic });
  await replica.appends.append({ value: Buffer.from("secret") }, { to: ORDERS });
  t.mock.getter(topics, "isLeading", () => false);
  const lease = {
    rack: "east",
    state: "serving" as ReadState,
    leaderName: "a",
    noteFetch: () => undefined,
  };
  const kafka = new KafkaServer({
    topics,
    readReplicas: { lease },
    memory: new KafkaMemory(new Meter()),
    calls: silentCallObserver,
    observer: silentObserver,
    coordinator: { onElected: () => undefined },
  } as never);
  const listener = createServer((socket) => kafka.accept(socket)).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const client = await KafkaClient.open(`127.0.0.1:${(listener.address() as AddressInfo).port}`);
  t.after(() => {
    client[Symbol.dispose]();
    listener.close();
  });
  const waits = t.mock.method(FetchReads.prototype, "nextCommit").mock;
  const fetch = async (minBytes = 1, maxWaitMs = 0) => {
    const { responses } = await client.ask(FETCH, 11, {
      replicaId: -1,
      maxWaitMs,
      minBytes,
      maxBytes: 1e6,
      rackId: "east",
      topics: [
        {
          topic: ORDERS.topic,
          partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1e6 }],
        },
      ],
    });
    const { records, preferredReadReplica } = responses[0]?.partitions[0] ?? assert.fail();
    return {
      hasSecret: String(Buffer.concat([records ?? []].flat())).includes("secret"),
      preferredReadReplica,
    };
  };
  return { lease, fetch, untilWaiting: () => until(() => waits.callCount() > 0) };
}

test("a follower sends no records without its lease, and names the leader if it is out of service", async (t) => {
  const { lease, fetch } = await startFollower(t);
  for (const [state, hasSecret, preferredReadReplica] of [
    ["serving", true, -1],
    ["paused", false, -1],
    ["unavailable", false, brokerId("a")],
  ] as const) {
    lease.state = state;
    assert.deepEqual(await fetch(), { hasSecret, preferredReadReplica }, state);
  }
});

test("a waiting fetch drops the records that it has read if the lease expires", async (t) => {
  const { lease, fetch, untilWaiting } = await startFollower(t);
  const fetched = fetch(1e5, 30_000);
  await untilWaiting();
  lease.state = "paused";
  assert.equal((await fetched).hasSecret, false);
});
