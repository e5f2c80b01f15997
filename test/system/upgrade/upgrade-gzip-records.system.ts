/** Leaders of 0.7.0 apply the size limit to each record of a gzip batch, but that release reads larger ones. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { packed } from "../../support/compressed.ts";
import { makeFolder } from "../../support/program.ts";
import { runCli, startServer, succeeds } from "../../support/server.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease, retryOnRelease } from "./upgrade.ts";

const DOCUMENT = "document".repeat(400_000);
const batchOf = (value: string): Uint8Array => packed([{ value: Buffer.from(value) }], "gzip");
/** A failed comparison of the values themselves would print them. */
const shortened = (value: string | null): string | null => (value === DOCUMENT ? "large" : value);

test("servers and clients of 0.7.0 deliver a large gzip record that an upgraded leader has accepted", async (t) => {
  const folder = makeFolder(t);
  const old = installRelease(folder, "0.7.0");
  const released = (await import(pathToFileURL(old.client).href)) as { connect: typeof connect };
  await using cluster = await ClusterProcesses.start({ folder, count: 2, main: old.main });
  await using operator = new ClusterClient(cluster.addresses.join(","));
  const lead = (at: number) =>
    until(`server-${at} leads`, async () => {
      if ((await cluster.leader()) === at) return true;
      await operator.ask("TransferLeadership", { to: `server-${at}` });
      return undefined;
    });
  await using client = cluster.only(0);
  await until("the topic is created", () => client.createTopic("documents", { ifMissing: true }));
  const append = () => client.topic("documents").produceBatches([batchOf(DOCUMENT)], 0);
  await assert.rejects(retryOnRelease(cluster, append), { code: "RECORD_TOO_LARGE" });

  assert.equal(await cluster.end(1, "SIGTERM"), 0);
  cluster.install(1);
  await cluster.run(1);
  await lead(1);
  await retryOnRelease(cluster, append);

  await lead(0);
  await using reader = released.connect(`ipv4:${cluster.addresses[0]}`);
  const options = { follow: false, onError: () => undefined };
  await reader
    .topic("documents")
    .consumer("work", options)
    .run((record) => record.reject("not yet"));
  for (const name of ["documents", "documents.work.dead"]) {
    assert.deepEqual((await valuesIn(reader, name)).map(shortened), ["large"]);
  }
});

test("mirror and import copy a large gzip record to a server of 0.7.0", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.7.0");
  await using target = new AgentProcess({ dataDir: join(folder, "data"), main });
  const from = (await startServer(t)).rpcAddress;
  await using source = connect(from);
  const batches = ["before", DOCUMENT, DOCUMENT, "after"].map(batchOf);
  await source.topic("documents", { create: true }).produceBatches(batches, 0);

  const to = await target.ready;
  await succeeds(["mirror", "documents", "--until-end", "--from", from, "--to", to]);
  const input = await succeeds(["log", "export", "--topic", "documents", "--address", from]);
  const imported = await runCli(["log", "import", "--topic", "imported", "-a", to], { input });
  assert.equal(imported.code, 0, imported.stderr);
  await using reader = connect(to);
  for (const name of ["documents", "imported"]) {
    const values = (await valuesIn(reader, name)).map(shortened);
    assert.deepEqual(values, ["before", "large", "large", "after"]);
  }
});
