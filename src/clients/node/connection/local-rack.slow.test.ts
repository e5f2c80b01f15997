/** Which server gets the reads of a client with a rack. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { until } from "../../../../test/support/until.ts";
import { ProglogError, THROTTLED_REASON } from "#base";
import { type Client, connect } from "../index.ts";
import * as limits from "../limits.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import type { FakeLogServer } from "../testing/fake-log-server.ts";
import { useSteadyTimeInSuite } from "../testing/steady-time.ts";
import { LocalRack } from "./local-rack.ts";
import type { ServerConnection } from "./server-connection.ts";

/** Starts one server per rack, with one record whose value is the server's position. The first is the leader. */
async function startIn(...racks: readonly (string | undefined)[]): Promise<FakeCluster> {
  const cluster = await FakeCluster.start(racks.length);
  for (const [at, rack] of racks.entries()) {
    if (rack !== undefined) cluster.racks.set(serverAt(cluster, at), rack);
  }
  for (const [at, server] of cluster.servers.entries()) server.add(String(at));
  return cluster;
}

function serverAt({ servers }: FakeCluster, at: number): FakeLogServer {
  return servers[at] ?? assert.fail(`there is no server ${at}`);
}

/**
 * Like `startIn`, but with the same record everywhere, because a stream that moves compares the logs. `senders` has the
 * server that last sent each offset.
 */
async function startForStreams(...racks: readonly string[]) {
  const cluster = await FakeCluster.start(racks.length);
  const senders: number[] = [];
  for (const [at, server] of cluster.servers.entries()) {
    cluster.racks.set(server, racks[at] ?? "");
    server.onMessage = (batch) => void (senders[server.batches.indexOf(batch)] = at);
  }
  addRecord(cluster);
  return { cluster, senders };
}

function addRecord({ servers }: FakeCluster): void {
  for (const server of servers) server.add("a record");
}

/** The servers that deliver six consecutive reads, sorted and without duplicates. */
async function sourcesOf(client: Client): Promise<string> {
  const sources = new Set<string>();
  for (let i = 0; i < 6; i++) sources.add((await client.read(0)).text());
  return [...sources].sort().join();
}

describe("a client with a rack", { concurrency: true }, () => {
  useSteadyTimeInSuite();

  test("reads from its rack from the first call on, and appends to the leader", async () => {
    await using cluster = await startIn("a", "b", "c", "c");
    await using inB = connect(serverAt(cluster, 2).address, { rack: "b" });
    assert.equal(await sourcesOf(inB), "1");
    await inB.produce({ value: "new" });
    assert.deepEqual(cluster.calls("Produce"), [1, 0, 0, 0]);
    await using inC = connect(cluster.address, { rack: "c" });
    await until(async () => (await sourcesOf(inC)) === "2,3", "one server gets all reads");
    assert.equal(cluster.calls("Consume")[0], 0);
  });

  test("reads from the leader in the leader's rack, and from a follower there if the leader is not ready", async () => {
    await using cluster = await startIn("a", "a", "b");
    await using client = connect(serverAt(cluster, 1).address, { rack: "a" });
    assert.equal(await sourcesOf(client), "0");
    serverAt(cluster, 0).health = "NOT_SERVING";
    await until(async () => (await sourcesOf(client)) === "1", "the follower gets no reads");
    assert.equal(cluster.calls("Consume")[2], 0);
  });

  for (const [what, rack, prepare] of [
    ["reports no rack", undefined, () => undefined],
    ["is a learner", "d", (cluster, server) => void cluster.learners.add(server)],
    ["lags", "d", (_, server) => void (server.health = "NOT_SERVING")],
    ["hangs", "d", (_, server) => void (server.health = undefined)],
    ["is down", "d", (_, server) => server.kill()],
  ] satisfies [string, string | undefined, (all: FakeCluster, own: FakeLogServer) => void][]) {
    test(`reads from the followers if the server in its rack ${what}`, async () => {
      await using cluster = await startIn("a", "b", "c", rack);
      prepare(cluster, serverAt(cluster, 3));
      await using client = connect(serverAt(cluster, 0).address, { rack: "d" });
      const followers = rack === undefined ? "1,2,3" : "1,2";
      await until(async () => (await sourcesOf(client)) === followers, "reads are not spread");
      assert.equal(cluster.calls("Consume")[0], 0);
      if (rack !== undefined) assert.equal(cluster.calls("Consume")[3], 0);
    });
  }

  test("retries elsewhere if a read fails on a healthy server, and returns later", async () => {
    await using cluster = await startIn("a", "b");
    const own = serverAt(cluster, 0);
    await using client = connect(cluster.address, { rack: "a" });
    assert.equal(await sourcesOf(client), "0");
    own.onCall = () => {
      throw new ProglogError("RESOURCE_EXHAUSTED", "too many reads");
    };
    assert.equal((await client.read(0)).text(), "1");
    own.onCall = () => undefined;
    await until(async () => (await sourcesOf(client)) === "0", "reads do not return");
  });

  test("stays in its rack after an invalid read or a quota delay", async () => {
    await using cluster = await startIn("a", "b");
    const own = serverAt(cluster, 0);
    await using client = connect(cluster.address, { rack: "a" });
    await assert.rejects(client.read(9), { code: "OFFSET_OUT_OF_RANGE" });
    own.onCall = () => {
      own.onCall = () => undefined;
      const details = { reason: THROTTLED_REASON, throttleMs: "1" };
      throw new ProglogError("DEADLINE_EXCEEDED", "a quota delays the call", { details });
    };
    assert.equal(await sourcesOf(client), "0");
    assert.equal(cluster.calls("Consume")[1], 0);
  });

  test("leaves a healthy server whose stream is silent", async () => {
    const started = await startForStreams("a", "b");
    await using cluster = started.cluster;
    serverAt(cluster, 0).nextTold = 2;
    serverAt(cluster, 1).add("only here");
    await using client = connect(cluster.address, { rack: "a", timeoutMs: 1_000 });
    const sources: (number | undefined)[] = [];
    for await (const { offset } of client.records({ from: 0 })) {
      sources.push(started.senders[offset]);
    }
    assert.deepEqual(sources, [0, 1]);
  });

  for (const [what, fail, recover] of [
    ["stops", (server) => server.kill(), (server) => server.restart()],
    [
      "lags",
      (server) => void (server.health = "NOT_SERVING"),
      (server) => void (server.health = "SERVING"),
    ],
  ] satisfies [string, (own: FakeLogServer) => void, (own: FakeLogServer) => unknown][]) {
    test(`moves a stream to another rack while its server ${what}, and back afterwards`, async () => {
      const started = await startForStreams("a", "b", "c");
      await using cluster = started.cluster;
      const own = serverAt(cluster, 1);
      await using client = connect(cluster.address, { rack: "b" });
      await using records = client.records({ from: 0, follow: true });
      let offset = 0;
      const nextSource = async (): Promise<number | undefined> => {
        const { value: record } = await records.next();
        assert.equal(record?.offset, offset++);
        return started.senders[record.offset];
      };
      assert.equal(await nextSource(), 1);

      fail(own);
      const moved = nextSource();
      await until(() => serverAt(cluster, 2).open === 1, "the stream does not move");
      addRecord(cluster);
      assert.equal(await moved, 2);

      await recover(own);
      const isBack = async (): Promise<boolean> => {
        addRecord(cluster);
        return (await nextSource()) === 1;
      };
      await until(isBack, "the stream does not return");
      for (let i = 0; i < 3; i++) assert.ok(await isBack());
      assert.deepEqual(cluster.calls("ConsumeBatches"), [0, 2, 1]);
    });
  }
});

test("a server on which reads keep failing is avoided for longer each time, up to a limit", (t) => {
  let nowMs = 1;
  t.mock.method(performance, "now", () => nowMs);
  const server = { isReady: true, isLeaving: false, isPending: false } as ServerConnection;
  const rack = new LocalRack({ stateOf: () => "serving" });
  rack.update([server], undefined);
  const avoidedMs = (): number => {
    const beganMs = nowMs;
    rack.readFailed(server);
    rack.readFailed(server);
    while (rack.choose().length === 0) nowMs += 1_000;
    return nowMs - beganMs;
  };
  const seconds = Array.from({ length: 10 }, () => avoidedMs() / 1_000);
  assert.deepEqual(seconds, [2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
  nowMs += limits.rackAvoidedMsMax;
  assert.equal(avoidedMs(), limits.rackAvoidedMsMin);
});
