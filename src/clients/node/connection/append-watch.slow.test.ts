import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { until } from "../../../../test/support/cluster.ts";
import { connect } from "../index.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import type { FakeLogServer, IncomingBatch } from "../testing/fake-log-server.ts";

const ABANDONED = { code: "UNAVAILABLE", notAppended: false, message: /has stopped responding/ };
/** The producer neither replaces a stream by itself, nor hides that it was ended. */
const NO_REPEATS = { idempotent: false };

/** Returns the batches that the server receives from now on, and does not respond to. */
function holdBatches(server: FakeLogServer): IncomingBatch[] {
  const held: IncomingBatch[] = [];
  server.onBatch = (batch) => void held.push(batch);
  return held;
}

/** The client has acted on the result of a check when it sends the next one. */
async function moreChecks(server: FakeLogServer, count: number): Promise<void> {
  const checks = (): number => server.calls.get("Check") ?? 0;
  for (let left = count; left > 0; left--) {
    const before = checks();
    await until(() => checks() > before, "the server is not checked");
  }
}

describe("a leader that does not respond to appends", { concurrency: true }, () => {
  test("is left when it is silent and another server leads, with an unknown outcome", async () => {
    await using cluster = await FakeCluster.start(3);
    const [old, next] = cluster.servers;
    assert.ok(old && next);
    await using client = connect(cluster.address);
    old.holds = true;
    const lost = assert.rejects(client.produce({ value: "lost" }), ABANDONED);
    await until(() => old.calls.get("Produce") === 1, "the append is not sent");
    old.health = undefined;
    cluster.elect(next);
    await lost;
    await client.produce({ value: "new" });
    assert.deepEqual(next.values, ["new"]);
  });

  test("loses its streams too, also after an election that takes long", async () => {
    await using cluster = await FakeCluster.start(3);
    const [old, next] = cluster.servers;
    assert.ok(old && next);
    await using client = connect(cluster.address);
    const held = holdBatches(old);
    const producer = client.producer(NO_REPEATS);
    const lost = assert.rejects((await producer.send({ value: "lost" })).ack, ABANDONED);
    await until(() => held.length === 1, "the batch is not sent");
    old.health = undefined;
    cluster.elect(undefined);
    await moreChecks(old, 2);
    cluster.elect(next);
    await lost;
    await (
      await producer.send({ value: "new" })
    ).ack;
    await producer.close().catch(() => undefined);
    assert.deepEqual(next.values, ["new"]);
  });

  for (const [what, health, leaderAt] of [
    ["its disk is slow", "SERVING", 0],
    ["it is blocked, but remains the leader", undefined, 0],
    ["it has transferred the leadership and shuts down", "NOT_SERVING", 1],
  ] as const) {
    test(`keeps its calls if ${what}`, async () => {
      await using cluster = await FakeCluster.start(3);
      const [old] = cluster.servers;
      assert.ok(old);
      await using client = connect(cluster.address);
      const held = holdBatches(old);
      await using producer = client.producer(NO_REPEATS);
      const { ack } = await producer.send({ value: "a" });
      await until(() => held.length === 1, "the batch is not sent");
      old.health = health;
      cluster.elect(cluster.servers[leaderAt]);
      await moreChecks(old, 3);
      held[0]?.append();
      held[0]?.respond();
      await ack;
      assert.deepEqual(cluster.calls("ProduceBatches"), [1, 0, 0]);
    });
  }
});
