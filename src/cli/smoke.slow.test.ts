/** `proglog smoke` passes only if every server has all records. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FakeCluster } from "../clients/node/testing/fake-cluster.ts";
import { useSteadyTime } from "../clients/node/testing/steady-time.ts";
import { startCluster } from "../../test/support/cluster.ts";
import { runCli, startServer } from "../../test/support/server.ts";

describe("proglog smoke", () => {
  test("reads the appended records from each of three servers", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    const [follower] = cluster.agents.filter((agent) => agent !== leader);
    const address = follower?.rpcAddress ?? "";
    const args = ["smoke", "--address", address, "--servers", "3", "--records", "4"];
    const { code, stdout, stderr } = await runCli(args);
    assert.equal(code, 0, stderr);
    const [headings = "", ...rows] = stdout.trimEnd().split("\n");
    assert.match(headings, /^id +rpc address +leads +records read back/);
    assert.equal(rows.length, 3);
    for (const { rpcAddress } of cluster.agents) assert.ok(stdout.includes(rpcAddress));
    assert.equal(leader.commitLog.highWatermark, 4);
  });

  test("fails if servers are missing, and lists those that it found", async (t) => {
    const { rpcAddress } = await startServer(t, { nodeName: "alone" });
    useSteadyTime(t);
    const args = ["smoke", "--address", rpcAddress, "--servers", "3", "--timeout", "1.5"];
    const { code, stdout, stderr } = await runCli(args);
    assert.deepEqual({ code, stdout }, { code: 1, stdout: "" });
    assert.match(stderr, /the cluster has 1 server \(alone\), but 3 are expected/);
    const json = await runCli(["smoke", "--address", rpcAddress, "--json"]);
    assert.equal((JSON.parse(json.stdout) as { records: number }).records, 10);
  });

  test("waits until the address of every server is known", async (t) => {
    useSteadyTime(t);
    await using cluster = await FakeCluster.start(1);
    const [server] = cluster.servers;
    assert(server !== undefined);
    cluster.listedAt.set(server, "");
    const args = ["smoke", "--address", server.address, "--records", "2"];
    const { code, stderr } = await runCli([...args, "--timeout", "1.5"]);
    assert.equal(code, 1);
    assert.match(stderr, /the address of 127\.0\.0\.1:\d+ is not known yet/);
    const { onGetServers } = server;
    let asked = 0;
    server.onGetServers = () => {
      asked += 1;
      if (asked > 2) cluster.listedAt.delete(server);
      return onGetServers();
    };
    const later = await runCli(args);
    assert.equal(later.code, 0, later.stderr);
  });

  test("fails if no server answers", async (t) => {
    useSteadyTime(t);
    const args = ["smoke", "--address", "127.0.0.1:1", "--timeout", "0.5"];
    const { code, stderr } = await runCli(args);
    assert.equal(code, 1);
    assert.match(stderr, /127\.0\.0\.1:1/);
  });
});
