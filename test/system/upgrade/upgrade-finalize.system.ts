/** A log without jobs stays open to the last release until an operator finalizes the upgrade. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BASE_LEVEL, FEATURE_LEVEL_MAX } from "../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease, PRESENT } from "./upgrade.ts";

test("finalize waits for the last server, and then locks the last release out", async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder);
  await using cluster = await ClusterProcesses.start({ folder, main: released.main });
  await using client = connect(cluster.addresses.join(","));
  await using operator = new ClusterClient(cluster.addresses.join(","));
  const finalize = () => operator.ask("FinalizeUpgrade", { confirm: true });
  await client.produce({ value: "before" });

  for (const at of [0, 1]) {
    assert.equal(await cluster.end(at, "SIGTERM"), 0);
    cluster.install(at, PRESENT.main);
    await cluster.run(at);
  }
  await until("an upgraded server leads", () =>
    operator.ask("TransferLeadership", { to: "server-0" }),
  );
  const { featureLevel, cappedBy } = await until("all servers respond", finalize);
  assert.deepEqual([featureLevel, cappedBy], [BASE_LEVEL, [{ server: "server-2", held: false }]]);

  assert.equal(await cluster.end(2, "SIGTERM"), 0);
  await assert.rejects(finalize(), /no response from server-2/);
  cluster.install(2, PRESENT.main);
  await cluster.run(2);
  const result = await until("all servers respond", finalize);
  assert.deepEqual([result.previousLevel, result.featureLevel], [BASE_LEVEL, FEATURE_LEVEL_MAX]);

  await client.produce({ value: "after" });
  {
    await using last = cluster.only(2);
    assert.deepEqual(await valuesIn(last, "default"), ["before", "after"]);
  }
  assert.equal(await cluster.end(2, "SIGTERM"), 0);
  cluster.install(2, released.main);
  await assert.rejects(cluster.run(2), /uses feature level 10/);
});
