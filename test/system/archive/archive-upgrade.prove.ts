/** A cluster of release 0.2.0 gets its archive while it is upgraded, and the leadership moves between the versions. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { EXIT } from "../../../src/cli/exit-codes.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease } from "../upgrade/upgrade.ts";
import { assertSame, contentsOf } from "./contents.ts";
import { Lab, untilArchived } from "./lab.ts";

const STEP_RECORDS = 2_000;

async function run(): Promise<Figures> {
  await using lab = await Lab.open();
  const { main } = installRelease(lab.folder, "0.2.0");
  const location = lab.location("shop");
  const flags = ["--segment-bytes", "64KiB"];
  const options = { folder: lab.folder, flags, main, env: lab.env };
  await using cluster = await ClusterProcesses.start(options);
  const address = cluster.addresses.join(",");
  const [old = "", , upgraded = ""] = cluster.addresses;
  await using client = connect(address);
  await using operator = new ClusterClient(address);
  await client.createTopic("orders");
  const append = async (): Promise<number> => {
    await using producer = client.topic("orders").producer({ batchBytesMax: 8_192 });
    for (let n = 0; n < STEP_RECORDS; n++) await producer.send({ value: `${n}`.padEnd(200) });
    await producer.flush();
    return (await client.topic("orders").offsets({ consistency: "linearizable" })).next;
  };
  const lead = (at: number): Promise<unknown> =>
    until("a transfer", () => operator.ask("TransferLeadership", { to: `server-${at}` }));
  const upgrade = async (at: number): Promise<void> => {
    assert.equal(await cluster.end(at, "SIGTERM"), 0);
    cluster.install(at, undefined, ["--archive", location]);
    await cluster.run(at);
  };
  await append();
  await upgrade(2);
  await lead(0);

  const refused = await lab.command(["backup", lab.location("old"), "--address", `ipv4:${old}`]);
  assert.notEqual(refused.code, 0);
  assert.match(refused.stderr, /0\.2\.0 or earlier/);
  await lab.run("backup", lab.location("mixed"), "--address", `ipv4:${upgraded}`);
  let records = assertSame(
    await lab.restoredContents(lab.location("mixed")),
    await contentsOf(old),
  );

  await lead(2);
  await untilArchived(address);
  // Archiving pauses. The upgraded server must keep what the old leader deletes meanwhile.
  await lead(0);
  const next = await append();
  const paused = await contentsOf(old);
  const { commitIndex } = await operator.ask("GetStatus", {});
  await operator.ask("DeleteBefore", { log: "orders", offset: next });
  await append();
  const metrics = await (await fetch(`http://${upgraded}/metrics`)).text();
  assert.match(metrics, /^proglog_archive_interval_seconds 1$/m);
  assert.doesNotMatch(metrics, /^proglog_archive_lag_seconds/m);
  await lead(2);
  await untilArchived(address);
  const earlier = await lab.restoredContents(location, "--to-index", String(commitIndex));
  records += assertSame(earlier, paused);

  for (const at of [0, 1]) await upgrade(at);
  await lead(1);
  await append();
  await untilArchived(address);
  await lab.run("archive", "verify", location);

  // Release 0.2.0 rejects an interrupted restore, and starts from a complete one.
  const dataDir = lab.newDirectory();
  await lab.interruptedRestore(location, dataDir);
  assert.match(readFileSync(join(dataDir, "meta.json"), "utf8"), /incomplete/);
  for (const version of [undefined, main, installRelease(lab.newDirectory(), "0.1.0").main]) {
    await using server = new AgentProcess({ dataDir, main: version });
    await assert.rejects(server.ready);
    assert.equal(await server.ended, EXIT.configuration, server.stderr);
  }
  await lab.run("restore", location, "--data-dir", dataDir);
  await using released = new AgentProcess({ dataDir, main });
  records += assertSame(await contentsOf(await released.ready), await contentsOf(old));
  return { records };
}

export const proof: Proof = {
  name: "archive-upgrade",
  title: "backup and archive in a cluster with servers of 0.2.0, which also starts from a restore",
  parts: 1,
  run,
  summary: (parts) =>
    `${total(parts, "records")} restored records compared; no gap under a leader of 0.2.0; ` +
    "three versions rejected an interrupted restore",
};
