/** A read that ends includes every acknowledged record, unless it asks for a stale one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { ClusterLog } from "../../src/cluster/replica/cluster-log.ts";
import { startServer } from "../support/server.ts";

type Options = { readonly consistency?: "stale" };

async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of items) count += 1;
  return count;
}

test("each read catches up with the leader first, and a stale one never does", async (t) => {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  await using writer = connect(rpcAddress);
  await using node = connect(rpcAddress);
  const web = browser.connect(`http://${rpcAddress}`);
  const get = async (path: string, { consistency }: Options): Promise<string> => {
    const stale = consistency === undefined ? "" : "&linearizable=false";
    return (await fetch(`http://${rpcAddress}/v1/${path}${stale}`)).text();
  };
  /** Each returns the number of records that it sees in partition 0. */
  const reads: Record<string, (topic: string, options: Options) => Promise<number | undefined>> = {
    batches: async (topic, options) => {
      let count = 0;
      for await (const { length } of node.topic(topic).batches(options)) count += length;
      return count;
    },
    records: async (topic, options) =>
      (await get(`records?topic=${topic}`, options)).split("\n").length - 1,
    offsets: async (topic, options) =>
      (JSON.parse(await get(`offsets?topic=${topic}`, options)) as { next: number }).next,
  };
  for (const [kind, client] of Object.entries({ node, web })) {
    const whole = (topic: string) => client.topic(topic, { partition: "all" });
    reads[`${kind}-records`] = (topic, options) => countOf(client.topic(topic).records(options));
    reads[`${kind}-offsets`] = async (topic, options) =>
      (await client.topic(topic).offsets(options)).next;
    reads[`${kind}-whole`] = (topic, options) => countOf(whole(topic).records(options));
    reads[`${kind}-whole-offsets`] = async (topic, options) =>
      (await whole(topic).offsets(options))[0]?.next;
  }
  // The server acts like a follower that receives a record only when it catches up.
  let lagging: string | undefined;
  const barrier = t.mock.method(ClusterLog.prototype, "readBarrier", async () => {
    const topic = lagging;
    lagging = undefined;
    if (topic !== undefined) await writer.topic(topic).produce({ value: "acknowledged" });
  });
  for (const [topic, read] of Object.entries(reads)) {
    await writer.topic(topic, { create: true }).produce({ value: "first" });
    // A stale read of a whole topic asks for the partition count, but does without it if there is no leader.
    if (!topic.startsWith("node-whole")) {
      lagging = topic;
      assert.equal(await read(topic, { consistency: "stale" }), 1, topic);
    }
    lagging = topic;
    assert.equal(await read(topic, {}), 2, topic);
  }

  // These requests may go to another server than the one that has reported the end, or follow none.
  const barriersOf = async (call: () => Promise<unknown>): Promise<number> => {
    barrier.mock.resetCalls();
    await call();
    return barrier.mock.callCount();
  };
  for (const client of [node, web]) {
    assert.equal(await barriersOf(() => client.topic("records").read(0)), 1);
    assert.equal(
      await barriersOf(() => client.topic("records").read(0, { consistency: "stale" })),
      0,
    );
    assert.equal(
      await barriersOf(() => countOf(client.topic("records").records({ follow: true, limit: 1 }))),
      0,
    );
  }
  assert.equal(
    await barriersOf(() => countOf(node.topic("records", { partition: "all" }).records())),
    2,
  );
  assert.equal(await barriersOf(() => node.describeTopic("records")), 2);
});
