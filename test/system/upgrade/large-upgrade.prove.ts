import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { EXIT } from "../../../src/cli/exit-codes.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { untilArchived } from "../archive/lab.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess, MAIN, proglog } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease } from "./upgrade.ts";

const recordBytesMax = 16 * 2 ** 20;
const settings = { "max.message.bytes": "2147483647" };

async function run(folder: string): Promise<Figures> {
  const old = installRelease(folder, "0.3.0");
  const released = (await import(pathToFileURL(old.client).href)) as { connect: typeof connect };
  const archive = join(folder, "archive");
  const backup = join(folder, "backup");
  await using cluster = await ClusterProcesses.start({
    folder,
    count: 2,
    main: old.main,
    flags: ["--archive", archive],
  });
  const address = cluster.addresses.join(",");
  await using operator = new ClusterClient(address);
  await using client = connect(`ipv4:${cluster.addresses[1]}`, { recordBytesMax });
  await client.createTopic("documents", { settings });
  const topic = client.topic("documents");
  const values = [randomBytes(recordBytesMax), Buffer.alloc(recordBytesMax, "x")] as const;
  const upgrade = async (at: number): Promise<void> => {
    await cluster.end(at, "SIGTERM");
    cluster.install(at);
    await cluster.run(at);
  };

  await upgrade(1);
  for (const [at, message] of [
    /at most 1048576/,
    /newer version of proglog on server-0/,
  ].entries()) {
    await until("the leader refuses the record", async () => {
      await operator.ask("TransferLeadership", { to: `server-${at}` });
      return assert
        .rejects(topic.produce({ value: values[0] }), { code: "RECORD_TOO_LARGE", message })
        .then(() => true);
    });
  }
  await upgrade(0);
  await untilArchived(address);
  for (const [at, compression] of (["none", "gzip"] as const).entries()) {
    await using producer = topic.producer({ compression });
    await producer.send({ value: values[at] ?? null });
  }

  let records = 0;
  const check = ({ offset, value }: { offset: number; value: Uint8Array | null }): void => {
    assert.ok(value !== null && values[offset]?.equals(value) === true);
    records += 1;
  };
  const read = async (from: string): Promise<void> => {
    await using reader = released.connect(from, { topic: "documents" });
    for await (const record of reader.records({ consistency: "linearizable" })) check(record);
    check(await reader.read(0, { consistency: "linearizable" }));
    await reader.consumer(`group-${records}`, { follow: false }).run(check);
  };
  await read(address);

  await client.createTopic("results", { settings });
  const consumer = () =>
    topic.consumer("copy", { follow: false, order: "partition", onError: () => undefined });
  await consumer().run((record) => record.reject("not yet"));
  await proglog(address, "group", "redrive", "copy", "--topic", "documents");
  await consumer().run((record) => record.produce("results", { value: record.value }));
  for (const name of ["documents.copy.dead", "results"]) {
    for await (const record of client.topic(name).records({ consistency: "linearizable" })) {
      check(record);
    }
  }

  await untilArchived(address);
  await proglog(address, "backup", backup);
  await Promise.all([cluster.end(0, "SIGKILL"), cluster.end(1, "SIGTERM")]);
  const restore = (main: string, from: string, to: string) =>
    spawnSync(process.execPath, [main, "restore", from, "--data-dir", to], {
      env: cleanEnvironment(),
      encoding: "utf8",
      timeout: 120_000,
    });
  for (const from of [archive, backup]) {
    const { status, stderr } = restore(old.main, from, `${from}-refused`);
    assert.notEqual(status, 0, stderr);
    assert.match(stderr, /feature level 5/);
  }
  for (const at of [0, 1]) {
    cluster.install(at, old.main);
    await assert.rejects(cluster.run(at), /feature level 5/);
    assert.equal(await cluster.server(at).ended, EXIT.configuration);
  }
  const dataDir = join(folder, "restored");
  assert.equal(restore(MAIN, archive, dataDir).status, 0);
  await using restored = new AgentProcess({ dataDir });
  await read(await restored.ready);
  assert.equal(records, 14);
  return { records };
}

export const proof: Proof = {
  name: "large-upgrade",
  title: "records of 16 MiB beside servers, readers and workers of 0.3.0",
  parts: 1,
  run: () => inFolder(run),
  summary: (parts) =>
    `refused until all servers were upgraded; ${total(parts, "records")} records compared: at clients of 0.3.0, as dead letters and outputs, and after a restore; 0.3.0 refused the directories, the backup and the archive`,
};
