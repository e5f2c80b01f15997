/** Three servers of a release with tiering are upgraded and rolled back, while its features are in use. */
import assert from "node:assert/strict";
import { join } from "node:path";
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

export interface TieredUpgrade {
  readonly release: "0.4.0" | "0.5.0";
  readonly flags?: readonly string[];
  /** Runs before the upgrade and before the rollback, while all servers have the same version. */
  readonly prepare?: (cluster: ClusterProcesses, archive: string) => Promise<void>;
}

export async function upgradeTiered(folder: string, plan: TieredUpgrade): Promise<void> {
  const released = installRelease(folder, plan.release);
  const archive = join(folder, "archive");
  const flags = [...COMPACTION_FLAGS, "--archive", archive, "--local-bytes", `${LOCAL_BYTES}`];
  await using cluster = await startReleased(folder, released, [...flags, ...(plan.flags ?? [])]);
  await using earlier = new FeatureLoad(cluster);
  await using load = new Level5Load(cluster);
  await Promise.all([earlier.start(), load.start()]);
  await plan.prepare?.(cluster, archive);
  await upgradeAndGoBack(cluster, {
    released,
    // A delay would raise the log to level 8. For 0.4.0, `upgradeAndGoBack` holds a lower level anyway.
    upgraded: { ...PRESENT, flags: plan.release === "0.4.0" ? [] : ["--feature-level-max", "7"] },
    isModern: true,
    progress: () => Promise.all([earlier.step(), load.step()]),
    afterUpgrade: async (at, rest) => {
      if (rest.length === 1) await joinAgain(cluster, at);
      if (rest.length > 0) return;
      await plan.prepare?.(cluster, archive);
      await load.compareServers();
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
}
