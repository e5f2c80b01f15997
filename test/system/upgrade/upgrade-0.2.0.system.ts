/** Three servers of version 0.2.0 are upgraded and go back, while clients of all kinds use them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ProglogError } from "../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../src/client/index.ts";
import { makeFolder } from "../../support/program.ts";
import { KafkaProgram, needsClients } from "../kafka/kafka-clients.ts";
import { GroupRun } from "../kafka/kafka-group-run.ts";
import { ACKNOWLEDGEMENTS, startLoad, stopLoad } from "../kafka/kafka-leader-kills.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { COMPACTION_FLAGS } from "../support/compaction.ts";
import { createCompactTopic, enableCompaction, readDuringRounds } from "./upgrade-compaction.ts";
import { assertNoTransactions, readDuringTransactions } from "./upgrade-transactions.ts";
import { installRelease, PRESENT, replaceAll, VersionClient } from "./upgrade.ts";

/** Small segments, so that each version opens finished ones of the other. */
const FLAGS = ["--segment-bytes", "64KiB", "--kafka-group-delay", "0"];
/** It would soon compact an old topic, if it did so without a request. */
const UPGRADED = { ...PRESENT, flags: COMPACTION_FLAGS };

test(
  "a cluster of 0.2.0 is upgraded and goes back, without a lost or repeated record or a rebalance",
  needsClients("confluent"),
  async (t) => {
    const folder = makeFolder(t);
    const released = installRelease(folder, "0.2.0");
    await using program = await KafkaProgram.start("confluent");
    const { main } = released;
    await using cluster = await ClusterProcesses.start({
      folder,
      flags: FLAGS,
      main,
      hasKafka: true,
    });
    const { addresses, kafkaAddresses: servers } = cluster;
    await using client = connect(addresses.join(","));

    await createCompactTopic(client);
    await startLoad(program, cluster, "orders");
    await using group = await GroupRun.start({ client, servers, name: "billing", partitions: 4 });
    const members = await Promise.all([group.join("confluent"), group.join("confluent")]);
    await group.untilShared(...members);
    const changes = members.map((member) => member.changes);
    await using old = new VersionClient(released, addresses, "old client");
    await using present = new VersionClient(PRESENT, addresses, "present client");

    const commits = (): number[] =>
      members.map(({ committed }) => [...committed.values()].reduce((sum, each) => sum + each, 0));
    const progress = (): Promise<unknown> => {
      const before = commits();
      return Promise.all([
        old.progress(),
        present.progress(),
        program.ask("progress", { count: ACKNOWLEDGEMENTS }),
        group.until("a commit of each member", () =>
          commits().every((sum, at) => sum > (before[at] ?? 0)),
        ),
      ]);
    };

    /** Through the server that was just replaced, a topic is created and gets a record that is erased. */
    const topics: string[] = [];
    const administer = async (at: number): Promise<void> => {
      const name = `step-${topics.length}`;
      await using own = cluster.only(at);
      // Commands are not retried, so the server must know the leader, and later the topic.
      const caughtUp = (): Promise<unknown> => own.offsets({ consistency: "linearizable" });
      await caughtUp();
      await using operator = new ClusterClient(addresses[at] ?? assert.fail());
      await operator.ask("CreateTopic", { name, partitions: 1, settings: {} });
      for (const value of ["erased", name]) await client.topic(name).produce({ value });
      await caughtUp();
      await operator.ask("EraseRecords", { log: name, partition: 0, from: 0, to: 1 });
      topics.push(name);
    };

    /** A consumer would raise the feature level, and there would be no way back. */
    const refuseConsumers = async (at: number, rest: readonly number[]): Promise<void> => {
      await administer(at);
      if (rest.length === 0) return;
      const url = `http://${addresses[at] ?? ""}/v1/work?topic=orders&group=workers`;
      const answer = await fetch(url, { method: "POST", body: '{"max_leases":1}' });
      const { error } = (await answer.json()) as { error: ProglogError };
      assert.match(error.message, /^consumers need a newer version of proglog on /);
      assert.equal(error.details["servers"]?.split(",").length, rest.length, error.message);
    };

    // A transaction would raise it too. On the way back, the leader has the present version.
    await replaceAll(cluster, UPGRADED, progress, async (at, rest) => {
      await refuseConsumers(at, rest);
      if (rest.length > 0) await assertNoTransactions(cluster);
    });
    await replaceAll(cluster, released, progress, async (at, rest) => {
      await administer(at);
      if (rest.length > 0) await assertNoTransactions(cluster);
    });

    await Promise.all([old.finish(), present.finish(), stopLoad(program, cluster, "orders")]);
    const count = await group.complete();
    const changesAtEnd = members.map((member) => member.changes);
    assert.deepEqual(changesAtEnd, changes, "there was no rebalance");
    await Promise.all(members.map((member) => member.leave()));
    group.assertOnce();
    await group.assertCommitted(count);
    for (const at of addresses.keys()) {
      await using own = cluster.only(at);
      for (const name of topics) {
        const values: (string | null)[] = [];
        for await (const record of own.topic(name).records({ consistency: "linearizable" })) {
          values.push(record.value === null ? null : record.text());
        }
        assert.deepEqual(values, [null, name], `server ${at}`);
      }
    }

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
