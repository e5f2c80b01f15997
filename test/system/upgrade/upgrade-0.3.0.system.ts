/** Three servers of version 0.3.0 are upgraded and go back, while all of its features are in use. */
import { join } from "node:path";
import { test } from "node:test";
import type * as clients from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { checkWideReads } from "../../client/wide-reads.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { COMPACTION_FLAGS } from "../support/compaction.ts";
import { FeatureLoad } from "./upgrade-features.ts";
import { assertModernGroupsRefused } from "./upgrade-groups.ts";
import { startReleased, upgradeAndGoBack } from "./upgrade-run.ts";
import { assertSchemasRefused } from "./upgrade-schemas.ts";
import { assertIncompleteReads, readDuringTransactions } from "./upgrade-transactions.ts";
import { assertControlsRefused, assertPauseHolds, assertWorkersOfBoth } from "./upgrade-workers.ts";
import { installRelease, PRESENT, replaceAll, type Version } from "./upgrade.ts";

async function assertWideReads(cluster: ClusterProcesses, version: Version): Promise<void> {
  const { connect } = (await import(version.client)) as typeof clients;
  await using client = connect(cluster.addresses[await cluster.leader()] as string);
  await checkWideReads(client, "wide");
}

test(
  "a cluster of 0.3.0 is upgraded and goes back, with consumers, transactions, compaction and an archive",
  needsClients("confluent"),
  async (t) => {
    const folder = makeFolder(t);
    const released = installRelease(folder, "0.3.0");
    const archive = join(folder, "archive");
    const flags = [...COMPACTION_FLAGS, "--archive", archive];
    await using cluster = await startReleased(folder, released, flags);
    await assertIncompleteReads(cluster);
    await assertWideReads(cluster, PRESENT);
    await assertWorkersOfBoth(cluster, released, "before");
    await assertControlsRefused(cluster, "before");
    await using load = new FeatureLoad(cluster);
    await load.start();
    await upgradeAndGoBack(cluster, {
      released,
      upgraded: PRESENT,
      progress: () => load.step(),
      afterUpgrade: async (at, rest) => {
        if (rest.length > 0) await assertSchemasRefused(cluster, at);
        if (rest.length > 0) await assertModernGroupsRefused(cluster);
        if (rest.length > 0) return assertControlsRefused(cluster, "before");
        await assertWideReads(cluster, released);
        await readDuringTransactions(cluster, released);
        await assertWorkersOfBoth(cluster, released, "after");
      },
    });
    await load.finish();
    await load.assertRestored(PRESENT, archive, join(folder, "restored"));
    await load.assertRestored(released, archive, join(folder, "restored-by-release"));
    // Last, because there is no way back from it.
    await replaceAll(cluster, PRESENT, () => cluster.leader());
    await assertPauseHolds(cluster, released, "before");
  },
);
