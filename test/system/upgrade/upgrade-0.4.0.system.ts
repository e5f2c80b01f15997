/** Three servers of version 0.4.0 with tiering are upgraded and go back, while its features are in use. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { until } from "../kafka/tools/until.ts";
import { tieringAt } from "../support/archived.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { COMPACTION_FLAGS } from "../support/compaction.ts";
import { FeatureLoad } from "./upgrade-features.ts";
import { Level5Load, LOCAL_BYTES } from "./upgrade-level-5.ts";
import { startReleased, upgradeAndGoBack } from "./upgrade-run.ts";
import { installRelease, PRESENT } from "./upgrade.ts";

/** The server loses its disk, and joins from the archive that a leader of the other version writes. */
async function joinAgain(cluster: ClusterProcesses, at: number): Promise<void> {
  const address = cluster.addresses[at] ?? "";
  await until("segments are cold", async () => (await tieringAt(address)).coldBytes || undefined);
  assert.equal(await cluster.end(at, "SIGTERM"), 0);
  cluster.wipe(at);
  await cluster.run(at);
  assert.ok((await tieringAt(address)).coldBytes > 0);
  await until("it is ready", async () => (await fetch(`http://${address}/readyz`)).ok || undefined);
  await cluster.untilVoters(cluster.count);
}

test(
  "a tiered cluster of 0.4.0 is upgraded and goes back, with delays, schemas and a group of the new protocol",
  needsClients("confluent"),
  async (t) => {
    const folder = makeFolder(t);
    const released = installRelease(folder, "0.4.0");
    const archive = join(folder, "archive");
    const flags = [...COMPACTION_FLAGS, "--archive", archive, "--local-bytes", `${LOCAL_BYTES}`];
    await using cluster = await startReleased(folder, released, flags);
    await using earlier = new FeatureLoad(cluster);
    await using load = new Level5Load(cluster);
    await Promise.all([earlier.start(), load.start()]);
    await upgradeAndGoBack(cluster, {
      released,
      upgraded: PRESENT,
      isModern: true,
      progress: () => Promise.all([earlier.step(), load.step()]),
      afterUpgrade: async (at, rest) => {
        if (rest.length === 1) await joinAgain(cluster, at);
        if (rest.length === 0) await load.compareServers();
      },
      afterReturn: async (at, rest) => {
        if (rest.length === 1) await joinAgain(cluster, at);
      },
    });
    await earlier.finish();
    await load.compareServers();
    for (const version of [PRESENT, released]) {
      const dataDir = join(folder, `restored-${version.release ?? "present"}`);
      await earlier.assertRestored(version, archive, dataDir, (address) => load.compare(address));
    }
  },
);
