import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { until } from "../../../../test/support/cluster.ts";
import { connect } from "../index.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import { useSteadyTimeInSuite } from "../testing/steady-time.ts";

/** A failed attempt would end a read, and no silence is long enough to ask the leader. */
const ONE_ATTEMPT = {
  retry: { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 },
  timeoutMs: Infinity,
};

/** A stale read shows which server has responded. */
const STALE = { consistency: "stale" } as const;

describe("health checks of the client", { concurrency: true }, () => {
  useSteadyTimeInSuite();

  for (const count of [2, 3]) {
    test(`no read goes to a follower of ${count} servers that is not ready, until it is`, async () => {
      await using cluster = await FakeCluster.start(count);
      const [, late] = cluster.servers;
      assert.ok(late);
      late.health = "NOT_SERVING";
      for (const server of cluster.servers) if (server !== late) server.add("a");
      await using client = connect(cluster.address);
      for (let i = 0; i < 6; i++) assert.equal((await client.offsets(STALE)).next, 1);
      late.health = "SERVING";
      await until(async () => (await client.offsets(STALE)).next === 0, "it gets no reads");
    });
  }

  for (const [health, what] of [
    ["NOT_SERVING", "is no longer ready"],
    [undefined, "hangs"],
  ] as const) {
    test(`a following reader leaves its only follower for the leader if the follower ${what}`, async () => {
      await using cluster = await FakeCluster.start(2);
      const [leader, follower] = cluster.servers;
      assert.ok(leader && follower);
      await using client = connect(cluster.address, ONE_ATTEMPT);
      await using records = client.records({ from: 0, follow: true });
      const first = records.next();
      await until(() => follower.open === 1, "the stream is not on the follower");
      follower.health = health;
      leader.add("new");
      assert.equal((await first).value?.text(), "new");
    });
  }

  test("a request for offsets leaves a server that hangs, before its attempt times out", async () => {
    await using cluster = await FakeCluster.start(2);
    const [leader, follower] = cluster.servers;
    assert.ok(leader && follower);
    leader.add("a");
    await using client = connect(cluster.address, { timeoutMs: 9_000 });
    await until(async () => (await client.offsets(STALE)).next === 0, "the follower gets no reads");
    follower.health = undefined;
    assert.equal((await client.offsets(STALE)).next, 1);
  });

  test("if no server is ready, reads are answered and streams stay", async () => {
    await using cluster = await FakeCluster.start(3);
    await using client = connect(cluster.address, ONE_ATTEMPT);
    await using records = client.records({ from: 0, follow: true });
    const first = records.next();
    await until(() => cluster.servers.some(({ open }) => open === 1), "there is no stream");
    for (const server of cluster.servers) server.health = "NOT_SERVING";
    await until(() => Math.min(...cluster.calls("Check")) >= 3, "the servers are not checked");
    assert.equal((await client.offsets(STALE)).next, 0);
    for (const server of cluster.servers) server.add("a");
    assert.equal((await first).value?.text(), "a");
    assert.deepEqual(cluster.calls("ConsumeBatches").toSorted(), [0, 0, 1]);
  });

  test("a client that only appends checks no follower, and one with one server nothing", async () => {
    await using cluster = await FakeCluster.start(3);
    await using alone = await FakeCluster.start(1);
    await using writer = connect(cluster.address);
    await using reader = connect(alone.address);
    await writer.produce({ value: "a" });
    await reader.offsets(STALE);
    assert.deepEqual([...cluster.calls("Check").slice(1), ...alone.calls("Check")], [0, 0, 0]);
  });
});
