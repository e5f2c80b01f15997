import assert from "node:assert/strict";
import {
  chmodSync,
  cpSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { hearing } from "../../../test/support/heard.ts";
import { runCli } from "../../../test/support/server.ts";
import type { ProglogError } from "#base";
import { recoverDataLog } from "../recover.ts";
import { restoreDataDirectory, takeOverArchive } from "./restore.ts";

const RESTORES = { archiveRestore: true };
const HOUR_MS = 3_600_000;

test("a clean stop uploads the last records, and a server with an empty directory continues with them", async (t) => {
  const servers = new ArchivedServers(t);
  const settings = { ...RESTORES, archiveInterval: HOUR_MS };
  for (const [at, nodeName] of ["a", "b", "c"].entries()) {
    const agent = await servers.start(nodeName, { ...settings, nodeName });
    assert.equal(agent.replica.leader?.name, nodeName);
    assert.deepEqual(await valuesOf(agent), ["a", "b"].slice(0, at));
    await untilArchived(agent);
    await append(agent, nodeName);
    await agent.close();
  }
});

test("a missing pack shows in the status, and prevents a take-over from the server that can repair it", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("a", RESTORES);
  await untilArchived(first);
  await first.close();
  const archive = servers.path("archive");
  const packs = servers.path("archive/packs");
  const owner = await servers.start("a", RESTORES);
  await append(owner, "one");
  await untilArchived(owner);
  await owner.close();
  rmSync(join(packs, readdirSync(packs).sort()[0] ?? ""));
  assert.match((await runCli(["archive", "status", archive])).stderr, /packs\/.* is missing/);
  await assert.rejects(servers.start("b", RESTORES), { code: "DATA_LOSS" });
  const takeOver = ["restore", archive, "--data-dir", servers.path("c"), "--take-over"];
  assert.match((await runCli(takeOver)).stderr, /packs\/.* is missing/);
  await (await servers.start("a", RESTORES)).close();
  assert.deepEqual(await valuesOf(await servers.start("new", RESTORES)), ["one"]);
});

test("a server that loses its archive ends with archive-restore, and otherwise only stops archiving", async (t) => {
  const servers = new ArchivedServers(t);
  const heard = hearing();
  const first = await servers.start("a", {}, { ...heard, onFailure: () => assert.fail() });
  await untilArchived(first);
  let onFailure: (error: ProglogError) => void = () => undefined;
  const failure = new Promise<ProglogError>((resolve) => (onFailure = resolve));
  await restoreDataDirectory({ store: servers.store, dataDir: servers.path("b"), takeOver: true });
  const second = await servers.start("b", RESTORES, { onFailure });
  await append(first, "late");
  await heard.told("archive.lost");
  await append(first, "later");
  const { stdout } = await runCli(["cluster", "status", "--address", first.rpcAddress]);
  assert.match(
    stdout,
    /^archive .+ has index 2, \d+ ms behind, stopped: .* belongs to the cluster/m,
  );

  await untilArchived(second);
  await servers.start("c", RESTORES);
  await append(second, "lost");
  assert.equal((await failure).code, "CONFIGURATION");
  assert.match((await failure).message, /another server has taken over/);
});

test("an unusable store stops no append, but a start from it and a clean stop that needs it", async (t) => {
  const servers = new ArchivedServers(t);
  const heard = hearing();
  const agent = await servers.start("a", RESTORES, heard);
  await untilArchived(agent);
  renameSync(servers.archive, servers.path("away"));
  writeFileSync(servers.archive, "");
  await append(agent, "one");
  await heard.told("archive.failed");
  await append(agent, "two");
  await assert.rejects(agent.close(), /up to index 2 of 4 \(.*\): keep the data directory/);

  await assert.rejects(servers.start("b", RESTORES), { code: "CONFIGURATION" });
  await assert.rejects(servers.start("b"), /the restore into .* did not finish/);
  rmSync(servers.archive);
  renameSync(servers.path("away"), servers.archive);
  await (await servers.start("a", RESTORES)).close();
  assert.deepEqual(await valuesOf(await servers.start("b", RESTORES)), ["one", "two"]);
});

test("a restored directory has a new cluster id, and gets its names at its first start", async (t) => {
  const servers = new ArchivedServers(t);
  const original = await servers.start("a", { nodeName: "a" });
  await append(original, "one", "two");
  await untilArchived(original);
  const options = { store: servers.store, dataDir: servers.path("b") };
  const target = { kind: "index", index: 3 } as const;
  await assert.rejects(
    restoreDataDirectory({ ...options, target, takeOver: true }),
    /point-in-time restore cannot take over/,
  );
  const used = { ...options, dataDir: servers.path("a"), takeOver: true };
  await assert.rejects(restoreDataDirectory(used), { code: "LOCKED" });

  const { clusterId } = await restoreDataDirectory({ ...options, target });
  assert.notEqual(clusterId, original.replica.servers().clusterId);
  const meta = readFileSync(join(options.dataDir, "meta.json"), "utf8");
  const restored = await servers.start("b", { archive: "", nodeName: "x", clusterName: "beside" });
  assert.equal(restored.replica.leader?.name, "x");
  assert.ok(!meta.includes(String(restored.replica.replicaId)), "a replica id has only one name");
  assert.equal(restored.replica.servers().clusterId, clusterId);
  assert.deepEqual(await valuesOf(restored), ["one"]);
  await restored.close();
  await assert.rejects(
    servers.start("b", { nodeName: "y" }),
    /belongs to "x" in the cluster "beside"/,
  );
  await append(original, "three");
  await untilArchived(original);
});

test("a recovered server continues the archive after a take-over, unless its log is behind", async (t) => {
  const servers = new ArchivedServers(t);
  const { store } = servers;
  const agent = await servers.start("a");
  await untilArchived(agent);
  await restoreDataDirectory({ store, dataDir: servers.path("behind") });
  await append(agent, "one");
  await agent.close();
  const behind = takeOverArchive({ store, dataDir: servers.path("behind") });
  await assert.rejects(behind, /is not a continuation of the archive/);

  const dataDir = servers.path("a");
  const { clusterId } = await recoverDataLog(dataDir);
  assert.deepEqual(await takeOverArchive({ store, dataDir }), { clusterId, archivedIndex: 3 });
  await untilArchived(await servers.start("a"));
});

test("a replaced server with archive-restore does not start, also while the store is unusable", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("a", RESTORES);
  await append(first, "one");
  await first.close();
  await (await servers.start("b", RESTORES)).close();
  const advice =
    /another server has taken over .* Keep .* a different --archive.* a new --data-dir/;
  await assert.rejects(servers.start("a", RESTORES), { code: "CONFIGURATION", message: advice });

  const unusable = { ...RESTORES, archive: servers.path("file") };
  writeFileSync(unusable.archive, "");
  await assert.rejects(servers.start("a", unusable), advice);
  assert.deepEqual(await valuesOf(await servers.start("b", unusable)), ["one"]);

  const last = await servers.start("new", RESTORES);
  assert.deepEqual(await valuesOf(last), ["one"]);
  await last.close();
  rmSync(servers.path("archive"), { recursive: true });
  await assert.rejects(servers.start("a", RESTORES), advice, "the place is empty");
  await (await servers.start("a", { ...RESTORES, archive: servers.path("other") })).close();
  assert.deepEqual(await valuesOf(await servers.start("a", unusable)), ["one"]);
});

test("a server whose copy has written to the archive is told to keep its directory", async (t) => {
  const servers = new ArchivedServers(t);
  await (await servers.start("a")).close();
  cpSync(servers.path("a"), servers.path("copy"), { recursive: true });
  chmodSync(servers.path("copy"), 0o700);
  let onFailure: (error: ProglogError) => void = () => undefined;
  const failure = new Promise<ProglogError>((resolve) => (onFailure = resolve));
  const copy = await servers.start("copy", RESTORES, { onFailure });
  await append(copy, "trial");
  await untilArchived(copy);
  await assert.rejects(servers.start("a", RESTORES), /perhaps using a copy of .* Keep /);

  const heard = hearing();
  const original = await servers.start("a", {}, heard);
  await heard.told("archive.diverged");
  await append(original, "real");
  assert.match(
    original.archiveStatus()?.problem ?? "",
    /from a copied data directory.* keep the data directory/,
  );
  await original.close();

  // Now the running server is the one that loses.
  rmSync(servers.archive, { recursive: true });
  await untilArchived(await servers.start("a"));
  await append(copy, "lost");
  assert.match((await failure).message, /perhaps using a copy of/);
  assert.match(readFileSync(servers.path("copy/archive-lost"), "utf8"), /perhaps using a copy of/);
});

test("a clean stop with archive-restore repairs the archive first", async (t) => {
  const servers = new ArchivedServers(t);
  const agent = await servers.start("a", { ...RESTORES, scrubBytesPerSecond: 0 });
  await untilArchived(agent);
  await append(agent, "one");
  await untilArchived(agent);
  for (const name of ["packs", "tail"]) rmSync(join(servers.archive, name), { recursive: true });
  await agent.close();
  assert.deepEqual(await valuesOf(await servers.start("b", RESTORES)), ["one"]);
});

test("the command that a leader names for a lost head lets it continue", async (t) => {
  const servers = new ArchivedServers(t);
  const heard = hearing();
  const agent = await servers.start("a", {}, heard);
  await untilArchived(agent);
  await servers.store.delete(["head"]);
  await append(agent, "one");
  await heard.told("archive.failed");
  const { stderr } = await runCli(["cluster", "status", "--address", agent.rpcAddress]);
  const command = /critical: .* run "proglog ([^"]+)"/.exec(stderr)?.[1] ?? assert.fail(stderr);
  await runCli(command.split(" "));
  await untilArchived(agent);
  await agent.close();
  await restoreDataDirectory({ store: servers.store, dataDir: servers.path("b"), takeOver: true });
  assert.deepEqual(await valuesOf(await servers.start("b")), ["one"]);
});
