/** `proglog restore --check-migration`. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { offlineSettings, openDataLog } from "../../src/agent/data-log.ts";
import { BASE_LEVEL, CONSUMERS_TOPIC, encodeBatch } from "../../src/base/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { continueClock, copyOf, expectedOf } from "../fixtures/releases.ts";
import { ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { makeFolder } from "../support/program.ts";
import { runCli } from "../support/server.ts";

const RELEASE = "release-0.9.0";

function check(archive: string, dataDir: string, ...flags: string[]): ReturnType<typeof runCli> {
  return runCli(["restore", archive, "--data-dir", dataDir, "--check-migration", ...flags]);
}

test("the check counts each group's jobs, and stores nothing of the migration", async (t) => {
  continueClock(t, expectedOf(RELEASE).killed);
  const archive = copyOf(t, RELEASE, "archive");
  const dataDir = join(makeFolder(t), "trial");
  const { code, stdout, stderr } = await check(archive, dataDir);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /^group +topic +waiting +delayed +active +retrying +dead$/m);
  assert.match(stdout, /^mail-workers +mail +5 +3 +0 +1 +1$/m);
  assert.match(stdout, /the jobs can be migrated/);
  await using data = await openDataLog(offlineSettings(dataDir), { offline: true });
  assert.equal(data.log.control.featureLevel, BASE_LEVEL);

  const json = await check(archive, join(makeFolder(t), "trial"), "--json");
  const { groups } = JSON.parse(json.stdout) as { groups: { group: string }[] };
  const counts = { waiting: 0, delayed: 0, active: 1, retrying: 0, dead: 0 };
  assert.deepEqual(
    groups.find(({ group }) => group === "transfers-workers"),
    { group: "transfers-workers", topic: "transfers", ...counts },
  );
});

test("the check fails with the reason if the state cannot be converted", async (t) => {
  const servers = new ArchivedServers(t);
  const server = await servers.start("data", { featureLevelMax: BASE_LEVEL });
  const gate = { enter: () => undefined, leave: () => undefined };
  const log = new ClusterLog(server.replica, { gate, ask: () => assert.fail() });
  const batch = encodeBatch([{ value: Uint8Array.of(1, 99) }], { nowMs: 1 });
  const to = { topic: CONSUMERS_TOPIC, partition: 0, create: true };
  await log.appendAll([{ to, batch }], { isChecked: true, isOfServer: true });
  await untilArchived(server);
  const { code, stdout, stderr } = await check(servers.archive, servers.path("trial"));
  assert.deepEqual([code === 0, stdout], [false, ""]);
  assert.match(stderr, /__proglog_consumers cannot be read: .*unexpected item/);
});
