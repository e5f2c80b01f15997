/** When a cluster of version 0.4.0 begins to merge its segments, and what that release does afterwards. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SPARSE_LEVEL } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess, proglog } from "../support/agent.ts";
import { startReleased } from "./upgrade-run.ts";
import { HOLD, installRelease, PRESENT, retryOnRelease } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

const EXPIRED_SEGMENTS = 12;

test("segments are merged only when no server has 0.4.0 or holds the level", async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder, "0.4.0");
  await using cluster = await startReleased(folder, released);
  await using client = connect(cluster.addresses.join(","));
  // A duplicate of these records does not matter.
  await retryOnRelease(cluster, () => client.produce({ value: "permanent" }));
  const busy = client.topic("busy", { create: true });
  for (let n = 0; n < EXPIRED_SEGMENTS; n++) {
    await retryOnRelease(cluster, () => busy.produce({ value: new Uint8Array(66_000) }));
  }
  await proglog(cluster.addresses.join(","), "topic", "delete", "busy");

  const replace = async (at: number, { main }: Version, flags?: readonly string[]) => {
    assert.equal(await cluster.end(at, "SIGTERM"), 0);
    cluster.install(at, main, flags);
    await cluster.run(at);
    await using own = cluster.only(at);
    assert.equal((await own.read(0, { consistency: "linearizable" })).text(), "permanent");
  };
  const segmentsOf = (at: number): number =>
    readdirSync(join(cluster.dataDir(at), "logs", "default")).filter((name) =>
      name.endsWith(".log"),
    ).length;
  const [first = ""] = cluster.addresses;
  await using leader = cluster.only(0);
  const untilWaiting = async (reason: RegExp): Promise<void> => {
    const { featureLevel = 0 } = await until(`a warning matches ${reason}`, async () => {
      const status = await leader.status();
      return status.warnings.some(({ advice }) => reason.test(advice)) ? status : undefined;
    });
    assert.ok(featureLevel < SPARSE_LEVEL && segmentsOf(0) > EXPIRED_SEGMENTS);
  };

  await t.test("a cluster with a server of 0.4.0 does not merge, and says why", async () => {
    for (const at of [0, 1]) await replace(at, PRESENT);
    await proglog(first, "cluster", "transfer-leader", "--to", "server-0");
    await untilWaiting(/newer version of proglog on server-2/);
    assert.match(await proglog(first, "cluster", "status"), /^server-2 .* - +5$/m);
  });

  await t.test("a server that holds the level can go back", async () => {
    await replace(2, PRESENT, HOLD);
    await untilWaiting(/--feature-level-max is lower on server-2/);
    await replace(2, released);
  });

  await t.test("without the setting, all servers merge", async () => {
    await replace(2, PRESENT);
    const isMerged = (): boolean => [0, 1, 2].every((at) => segmentsOf(at) <= 4);
    await until("all have merged", () => Promise.resolve(isMerged() || undefined));
    assert.equal((await leader.status()).featureLevel, SPARSE_LEVEL);
  });

  await t.test("0.4.0 rejects a backup of the merged log", async () => {
    const archive = join(folder, "backup");
    await proglog(first, "backup", archive);
    const restore = ({ main }: Version, dataDir: string): string =>
      runProgram(process.execPath, [main, "restore", archive, "--data-dir", dataDir]);
    assert.throws(() => restore(released, join(folder, "refused")), /newer|feature level/);
    const dataDir = join(folder, "restored");
    restore(PRESENT, dataDir);
    await using server = new AgentProcess({ dataDir });
    await using restored = connect(await server.ready);
    assert.equal((await restored.read(0)).text(), "permanent");
  });

  await t.test("0.4.0 rejects the directory, and is not added with an empty one", async () => {
    assert.equal(await cluster.end(2, "SIGTERM"), 0);
    cluster.install(2, released.main);
    await assert.rejects(cluster.run(2), /ended \(78\).*feature level 6/s);
    await cluster.end(2, "SIGKILL");
    cluster.wipe(2);
    // It never becomes ready.
    cluster.run(2).catch(() => undefined);
    // The leader can change while only two of the three servers run.
    const notice = /upgrade proglog on server-2.*replica\.not-let-in/;
    const isLogged = (): boolean => [0, 1].some((at) => notice.test(cluster.server(at).stderr));
    await until("the leader names the old server", () => Promise.resolve(isLogged() || undefined));
    await cluster.server(2).says(/feature level 6, but your version supports only level 5/);
    assert.equal((await leader.status()).members.length, 3);
  });
});
