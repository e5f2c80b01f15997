/** The last release raises the feature level only when a feature needs it, so its leader can write at any level. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease, PRESENT } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

const BASE_LEVEL = 9;

test("a follower stores and serves a log at a low level, and raises it as the leader", async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder);
  const flags = ["--segment-bytes", "64KiB"];
  await using cluster = await ClusterProcesses.start({ folder, flags, main: released.main });
  await using client = connect(cluster.addresses.join(","));
  const at = ((await cluster.leader()) + 1) % cluster.count;
  const values: string[] = [];
  const replaceBy = async ({ main }: Version): Promise<void> => {
    assert.equal(await cluster.end(at, "SIGTERM"), 0);
    cluster.install(at, main);
    await cluster.run(at);
  };
  /** Fills more than a segment through the replaced server, and reads all from it. Returns its feature level. */
  const use = async (): Promise<number> => {
    await using own = cluster.only(at);
    for (let left = 3; left > 0; left--) {
      const value = `record ${values.length}`.padEnd(30_000);
      await own.produce({ value });
      values.push(value);
    }
    assert.ok((await valuesIn(own, "default")).join() === values.join(), "it has all records");
    await using operator = new ClusterClient(`ipv4:${cluster.addresses[at]}`);
    return (await operator.ask("GetServerStatus", {})).featureLevel ?? 0;
  };

  const low = await use();
  assert.ok(low < BASE_LEVEL, `the log has level ${low}`);
  for (const version of [PRESENT, released, PRESENT]) {
    await replaceBy(version);
    assert.equal(await use(), low);
  }
  await until("the leader accepts a job id", () =>
    client.topic("jobs", { create: true }).produce({ value: "job" }, { jobId: "a" }),
  );
  const raised = await use();
  assert.ok(low < raised && raised < BASE_LEVEL, `the log has level ${raised}`);

  await using operator = new ClusterClient(cluster.addresses.join(","));
  await operator.ask("TransferLeadership", { to: `server-${at}` });
  const led = await use();
  await replaceBy(released);
  assert.equal(await use(), led);
  assert.deepEqual(await valuesIn(client, "jobs"), ["job"]);
  assert.equal(led, BASE_LEVEL);
});
