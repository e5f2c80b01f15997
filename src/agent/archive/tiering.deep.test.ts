import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync, renameSync, statSync } from "node:fs";
import { test } from "node:test";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { until } from "../../../test/support/cluster.ts";
import { succeeds } from "../../../test/support/server.ts";
import { Deferred } from "#base";
import type { ProglogError } from "#base";
import { openStore, runBackup } from "#storage/archive";
import { directoryState, realDisk } from "#storage/log";
import type { Agent } from "../agent.ts";
import { offlineSettings, openDataLog } from "../data-log.ts";
import { packSourceOf } from "./pack-source.ts";
import { restoreDataDirectory } from "./restore.ts";
import { startTiering } from "./cold-source-setup.ts";

const SEGMENT_BYTES = 64 * 1024;
const TIERED = { segmentBytes: SEGMENT_BYTES, localBytes: 8 * SEGMENT_BYTES };
const VALUES = Array.from({ length: 60 }, (_, at) => `${at}`.padEnd(SEGMENT_BYTES / 3, "."));

const seedOf = ({ gossipAddress }: Agent) => ({ startJoinAddrs: [gossipAddress] });

test("a server with cold segments", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("first", {
    ...TIERED,
    nodeName: "first",
    archiveRestore: true,
  });
  await append(first, ...VALUES);
  await untilArchived(first);
  await until(
    () => first.replica.log.tiering.status.localBytes <= TIERED.localBytes,
    () => JSON.stringify([first.replica.log.tiering.status, first.archiveStatus()]),
  );
  await first.close();
  const copyOfArchive = (name: string): string => {
    cpSync(servers.archive, servers.path(name), { recursive: true });
    return servers.path(name);
  };
  const assertSmall = (name: string): void => {
    const folder = servers.path(`${name}/logs/default`);
    const logs = readdirSync(folder).filter((file) => file.endsWith(".log"));
    const bytes = logs.reduce((sum, file) => sum + statSync(`${folder}/${file}`).size, 0);
    assert.ok(bytes < 4 * SEGMENT_BYTES, `${name} has ${bytes} bytes`);
  };
  const other = await servers.start("other", {
    archive: servers.path("other-archive"),
    nodeName: "other",
  });
  await untilArchived(other);

  await t.test("does not start without its archive, or with another one", async () => {
    const refusal = (message: RegExp) => ({ code: "CONFIGURATION", message });
    await assert.rejects(servers.start("first", { archive: "" }), refusal(/original --archive/));
    const archive = servers.path("other-archive");
    await assert.rejects(servers.start("first", { archive }), refusal(/contains the archive \d+/));
  });

  await t.test("is not told to empty an archive that has lost its head", async () => {
    const archive = copyOfArchive("headless-archive");
    for (const name of readdirSync(archive)) {
      if (name.startsWith("head")) rmSync(`${archive}/${name}`);
    }
    cpSync(servers.path("first"), servers.path("headless"), { recursive: true });
    await using server = await servers.start("headless", { ...TIERED, archive });
    await until(() => server.archiveStatus()?.state === "stopped");
    assert.match(
      server.archiveStatus()?.problem ?? "",
      /do not delete anything there\. To rebuild the catalog, run .*--rebuild"$/,
    );
  });

  await t.test("is not replaced by a new cluster on an empty disk", async () => {
    await assert.rejects(servers.start("empty", TIERED), {
      code: "CONFIGURATION",
      message: /add --archive-restore/,
    });
  });

  await t.test("keeps its archive from an empty server once it drops archive-restore", async () => {
    const settings = { ...TIERED, archive: copyOfArchive("reserved-archive") };
    cpSync(servers.path("first"), servers.path("reserving"), { recursive: true });
    const owner = await servers.start("reserving", settings);
    await untilArchived(owner);
    const refusal = await servers
      .start("staging", { ...settings, archiveRestore: true })
      .then(() => "", String);
    await assert.rejects(servers.start("blank", settings), /records\. To join a running cluster/);
    await append(owner, "new");
    await untilArchived(owner);
    await owner.close();
    const commands = [...refusal.matchAll(/"proglog ([^"]+)"/g)];
    assert.equal(commands.length, 2, refusal);
    for (const [at, name] of ["staging", "spare"].entries()) {
      await succeeds((commands[at]?.[1] ?? "").replace("DIRECTORY", servers.path(name)).split(" "));
      const archive = at === 0 ? settings.archive : servers.path("spare-archive");
      await using agent = await servers.start(name, { ...TIERED, archive });
      await untilArchived(agent);
      assert.deepEqual(await valuesOf(agent), [...VALUES, "new"]);
    }
  });

  await t.test("can leave an archive that another cluster has taken over", async () => {
    const archive = copyOfArchive("left-archive");
    cpSync(servers.path("first"), servers.path("left"), { recursive: true });
    await (await servers.start("heir", { ...TIERED, archive, archiveRestore: true })).close();
    await assert.rejects(
      servers.start("left", { ...TIERED, archive, archiveRestore: true }),
      /--local-bytes 0/,
    );
    const agent = await servers.start("left", { archive });
    await until(() => agent.replica.log.tiering.status.coldBytes === 0);
    await agent.close();
    await using moved = await servers.start("left", { archive: servers.path("own-archive") });
    assert.deepEqual(await valuesOf(moved), VALUES);
  });

  await t.test("starts if its archive is gone, and begins no new one", async () => {
    const archive = servers.path("moved");
    cpSync(servers.path("first"), servers.path("copy"), { recursive: true });
    await using agent = await servers.start("copy", { ...TIERED, archive });
    await append(agent, "new");
    await until(
      () => agent.archiveStatus()?.state === "stopped",
      () => "the archive continues",
    );
    assert.match(agent.archiveStatus()?.problem ?? "", /contains no archive/);
  });

  await t.test("is restored by a forced take-over without its history", async () => {
    const archive = copyOfArchive("taken-archive");
    const options = {
      store: openStore(archive, { env: {} }),
      dataDir: servers.path("taken"),
      takeOver: true,
    };
    await assert.rejects(restoreDataDirectory(options), { message: /add --force/ });
    await restoreDataDirectory({ ...options, force: true });
    assertSmall("taken");
    const agent = await servers.start("taken", { archive });
    await until(
      () => agent.replica.log.tiering.status.coldBytes === 0,
      () => "segments stay cold without local-bytes",
    );
    await agent.close();
    renameSync(archive, `${archive}-gone`);
    await using alone = await servers.start("taken", { archive: "" });
    assert.deepEqual(await valuesOf(alone), VALUES);
  });

  await t.test("is restored by archive-restore without its history", async () => {
    const settings = { ...TIERED, archive: copyOfArchive("next-archive"), archiveRestore: true };
    const agent = await servers.start("next", settings);
    await append(agent, "new");
    assert.deepEqual(await valuesOf(agent), [...VALUES, "new"]);
    await agent.close();
    assertSmall("next");
  });

  await t.test("gives its cold records to a backup", async () => {
    const store = openStore(servers.path("backup"), { env: {} });
    await using data = await openDataLog(offlineSettings(servers.path("first")), {
      readOnly: true,
    });
    data.log.setCommitIndex(data.log.lastIndex);
    startTiering(data, { store: servers.store, localBytes: Infinity });
    await runBackup({ store, source: packSourceOf(data, () => Promise.resolve()) });
    await restoreDataDirectory({ store, dataDir: servers.path("whole") });
    await using agent = await servers.start("whole", { archive: "" });
    assert.deepEqual(await valuesOf(agent), VALUES);
  });

  await t.test("does not lend its history to a server of another cluster", async () => {
    const failed = new Deferred<ProglogError>();
    const settings = { ...TIERED, ...seedOf(other), nodeName: "stray" };
    await using agent = await servers.start("stray", settings, {
      onFailure: (error) => failed.resolve(error),
    });
    const { code, message } = await failed.promise;
    assert.equal(code, "CONFIGURATION");
    assert.match(message, /copied its log from the archive/);
    assert.equal(agent.replica.status.leader, 0);
  });

  await t.test("is joined without a copy of the history, even after a failed attempt", async () => {
    const leader = await servers.start("first", TIERED);
    const settings = { ...TIERED, ...seedOf(leader), nodeName: "second" };
    // The last step of a join deletes the empty log. Recovery would complete that step, but the join starts over.
    const unlink = (path: string): Promise<void> =>
      path.endsWith(".log")
        ? Promise.reject(Object.assign(new Error("i/o error"), { code: "EIO" }))
        : realDisk.unlink(path);
    const options = { disk: { ...realDisk, unlink }, onFailure: () => undefined };
    await assert.rejects(servers.start("second", settings, options), { code: "STORAGE_FAILED" });
    assert.equal(await directoryState(servers.path("second")), "incomplete");
    const second = await servers.start("second", settings);
    await until(
      () => second.replica.status.configuration.voters.length === 2,
      () => "the new server has no vote",
    );
    assert.equal(leader.replica.log.tiering.status.fetchedBytes, 0);
    assert.ok(
      second.replica.log.tiering.status.coldBytes >= leader.replica.log.tiering.status.coldBytes,
    );
    assert.equal(second.replica.log.tiering.status.evictions, 0);
    assert.deepEqual(await valuesOf(second), VALUES);
    assert.ok([second, leader].some(({ replica }) => replica.log.tiering.status.fetchedBytes > 0));
  });
});
