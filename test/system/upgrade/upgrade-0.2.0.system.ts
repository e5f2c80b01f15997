/** Three servers of version 0.2.0 are upgraded and go back, while clients of all kinds use them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ProglogError } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { needsClients } from "../kafka/kafka-clients.ts";
import { COMPACTION_FLAGS } from "../support/compaction.ts";
import { createCompactTopic, enableCompaction, readDuringRounds } from "./upgrade-compaction.ts";
import { startReleased, upgradeAndGoBack } from "./upgrade-run.ts";
import { assertNoTransactions, readDuringTransactions } from "./upgrade-transactions.ts";
import { installRelease, PRESENT, replaceAll } from "./upgrade.ts";

/** It would soon compact an old topic, if it did so without a request. */
const UPGRADED = { ...PRESENT, flags: COMPACTION_FLAGS };

test(
  "a cluster of 0.2.0 is upgraded and goes back, without a lost or repeated record or a rebalance",
  needsClients("confluent"),
  async (t) => {
    const folder = makeFolder(t);
    const released = installRelease(folder, "0.2.0");
    await using cluster = await startReleased(folder, released);
    const { addresses } = cluster;
    await using client = connect(addresses.join(","));
    await createCompactTopic(client);

    /** A consumer would raise the feature level, and there would be no way back. */
    const refuseConsumers = async (at: number, rest: readonly number[]): Promise<void> => {
      const url = `http://${addresses[at] ?? ""}/v1/work?topic=orders&group=workers`;
      const answer = await fetch(url, { method: "POST", body: '{"max_leases":1}' });
      const { error } = (await answer.json()) as { error: ProglogError };
      assert.match(error.message, /^consumers need a newer version of proglog on /);
      assert.equal(error.details["servers"]?.split(",").length, rest.length, error.message);
    };

    // A transaction would raise it too. On the way back, the leader has the present version.
    await upgradeAndGoBack(cluster, {
      released,
      upgraded: UPGRADED,
      afterUpgrade: async (at, rest) => {
        if (rest.length === 0) return;
        await refuseConsumers(at, rest);
        await assertNoTransactions(cluster);
      },
      afterReturn: async (_, rest) => {
        if (rest.length > 0) await assertNoTransactions(cluster);
      },
    });

    await t.test("after the upgrade, clients of 0.2.0 read only committed records", async () => {
      await replaceAll(cluster, UPGRADED, () => Promise.resolve());
      await readDuringTransactions(cluster, released);
    });
    await t.test(
      "a topic with cleanup.policy=compact keeps all records until compaction is enabled",
      () => enableCompaction(cluster),
    );
    await t.test(
      "the client of 0.2.0 repeats no record during rounds and kills of the leader",
      () => readDuringRounds(cluster, released),
    );
  },
);
