/** Each way to append keys meets each change of the partitions, in a cluster. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect as connectOverHttp } from "../../src/clients/browser/index.ts";
import { connect, text } from "../../src/clients/node/index.ts";
import type { Client, ProducerOptions } from "../../src/clients/node/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { startCluster } from "../support/cluster.ts";
import { assertPlaced, keyed } from "./placed-keys.ts";
import type { Keyed } from "./placed-keys.ts";

interface Change {
  readonly from: number;
  readonly to: number;
  readonly change: (admin: Client, name: string) => Promise<void>;
}

function recreation(from: number, to: number): Change {
  const change: Change["change"] = async (admin, name) => {
    await admin.deleteTopic(name);
    await admin.createTopic(name, { partitions: to });
  };
  return { from, to, change };
}

const CHANGES: readonly Change[] = [
  recreation(1, 4),
  recreation(3, 7),
  recreation(7, 3),
  { from: 2, to: 5, change: (admin, name) => admin.changeTopic(name, { partitions: 5 }) },
];

interface Writer extends AsyncDisposable {
  write(records: readonly Keyed[]): Promise<unknown>;
}

type Open = (client: Client, name: string) => Writer;

function calls(
  write: (client: Client, name: string, records: readonly Keyed[]) => Promise<unknown>,
): Open {
  return (client, name) => ({
    write: (records) => write(client, name, records),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  });
}

function producerWith(options: ProducerOptions): Open {
  return (client, name) => {
    const producer = client.topic(name, { partition: "all" }).producer(options);
    return {
      async write(records) {
        for (const record of records) await producer.send(record);
        await producer.flush();
      },
      [Symbol.asyncDispose]: () => producer.close(),
    };
  };
}

const WRITERS: Readonly<Record<string, Open>> = {
  "produce()": calls((client, name, records) => {
    const topic = client.topic(name, { partition: "all" });
    return Promise.all(records.map((record) => topic.produce(record)));
  }),
  "a typed topic": calls((client, name, records) => {
    const topic = client.topic(name, { partition: "all" }).typed(text);
    return Promise.all(records.map(({ key, value }) => topic.produce(value, { key })));
  }),
  "produceAll()": calls((client, topic, records) =>
    client.produceAll([{ topic, partition: "all", records }]),
  ),
  "a producer": producerWith({}),
  "a producer with small compressed batches": producerWith({
    compression: "gzip",
    batchBytesMax: 200,
  }),
  "a producer without stamps": producerWith({ idempotent: false, batchBytesMax: 200 }),
};

test("keys are placed again, once and in order", async (t) => {
  const cluster = await startCluster(t, 2, { settings: { fsync: "relaxed" } });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader);
  assert.ok(follower);
  await using admin = connect(leader.rpcAddress);
  // The clients of the follower do not learn of the leader, as behind a load balancer.
  // oxlint-disable-next-line typescript/unbound-method
  const { servers } = ClusterLog.prototype;
  t.mock.method(ClusterLog.prototype, "servers", function (this: ClusterLog) {
    const info = servers.call(this);
    return this.isLeading ? info : { ...info, servers: [] };
  });
  let topicsCount = 0;

  async function check(address: string, open: Open, { from, to, change }: Change): Promise<void> {
    const name = `topic-${topicsCount++}`;
    await admin.createTopic(name, { partitions: from });
    await using client = connect(address);
    await using writer = open(client, name);
    await writer.write(keyed(20, "before"));
    await change(admin, name);
    const records = keyed(100, "after");
    await writer.write(records);
    await assertPlaced(admin, name, to, records);
  }

  for (const [writerName, open] of Object.entries(WRITERS)) {
    await t.test(`by ${writerName}`, async () => {
      await Promise.all(CHANGES.map((change) => check(leader.rpcAddress, open, change)));
      await Promise.all(CHANGES.map((change) => check(follower.rpcAddress, open, change)));
    });
  }

  const { httpAddress } = follower;
  const overHttp = connectOverHttp(`http://${httpAddress}`);
  const records = keyed(20, "after");

  await t.test("by a server that is behind, without waiting for its log", async (t) => {
    const barrier = t.mock.method(ClusterLog.prototype, "readBarrier");
    for (const [name, known] of [
      ["unknown", undefined],
      ["outdated", { partitionCount: 9 }],
    ] as const) {
      await admin.createTopic(name, { partitions: 4 });
      const named = t.mock.method(ClusterLog.prototype, "named", () => known);
      barrier.mock.resetCalls();
      await overHttp.topic(name, { partition: "all" }).produceAll(records);
      assert.equal(barrier.mock.callCount(), 0);
      named.mock.restore();
      await assertPlaced(admin, name, 4, records);
    }
  });
});
