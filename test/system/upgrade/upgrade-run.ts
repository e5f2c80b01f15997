/** A partial upgrade from the last release, its rollback and the complete upgrade, under load. */
import assert from "node:assert/strict";
import { hasCode } from "../../../src/base/index.ts";
import type { ErrorCode } from "../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { KafkaProgram } from "../kafka/kafka-clients.ts";
import { GroupRun } from "../kafka/kafka-group-run.ts";
import { ACKNOWLEDGEMENTS, startLoad, stopLoad } from "../kafka/kafka-leader-kills.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import type { Check } from "./features/feature.ts";
import { PRESENT, replaceAll, retryOnRelease, VersionClient } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

/** Small segments, so that each version opens finished ones of the other. */
const FLAGS = ["--segment-bytes", "64KiB", "--kafka-group-delay", "0"];

/** The clients' pause between appends, except while a server is replaced. At full speed, they occupy a core. */
const REST_MS = 150;

export interface UpgradePlan {
  readonly released: Version;
  /** The members of the Kafka group use `group.protocol=consumer`. */
  readonly isModern: boolean;
  /** Further work, before each replacement of a server and after the last one. */
  readonly progress: () => Promise<unknown>;
  readonly afterUpgrade: Check;
  readonly afterReturn: Check;
}

export function startReleased(
  folder: string,
  { main }: Version,
  flags: readonly string[] = [],
): Promise<ClusterProcesses> {
  return ClusterProcesses.start({ folder, flags: [...FLAGS, ...flags], main, hasKafka: true });
}

/** Like `retryOnRelease`, for a call whose retry fails with `appliedCode` if an earlier attempt was applied. */
async function applyOnce(
  cluster: ClusterProcesses,
  appliedCode: ErrorCode,
  call: (isRetry: boolean) => Promise<unknown>,
): Promise<void> {
  await retryOnRelease(cluster, (isRetry) =>
    call(isRetry).catch((error: unknown) => {
      if (!isRetry || !hasCode(error, appliedCode)) throw error;
    }),
  );
}

/**
 * Upgrades all servers but one, rolls them back, and then upgrades all. Meanwhile, clients of both versions and of
 * Kafka use the cluster. No record or job may be lost, no record may be repeated, and no group may rebalance.
 */
export async function upgradeTwice(cluster: ClusterProcesses, plan: UpgradePlan): Promise<void> {
  const { released, isModern } = plan;
  const { addresses, kafkaAddresses: servers } = cluster;
  await using program = await KafkaProgram.start("confluent");
  await using client = connect(addresses.join(","));
  await startLoad(program, cluster, "orders");
  await using group = await GroupRun.start({ client, servers, name: "billing", partitions: 4 });
  const join = () => group.join("confluent", { isModern });
  const members = await Promise.all([join(), join()]);
  await group.untilShared(...members);
  const changes = members.map((member) => member.changes);
  await using old = new VersionClient(released, addresses, "old client");
  await using present = new VersionClient(PRESENT, addresses, "present client");

  const commits = (): number[] =>
    members.map(({ committed }) => [...committed.values()].reduce((sum, each) => sum + each, 0));
  const throttle = async (restMs: number): Promise<void> => {
    for (const each of [old, present]) each.throttle(restMs);
    group.writer.restMs = restMs;
    await program.ask("throttle", { restMs });
  };
  const progress = async (): Promise<void> => {
    await throttle(REST_MS);
    await plan.progress();
    await throttle(0);
    const before = commits();
    await Promise.all([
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
    // The client does not retry commands, so the server must know the leader, and later the topic.
    const caughtUp = (): Promise<unknown> =>
      retryOnRelease(cluster, () => own.offsets({ consistency: "linearizable" }));
    await caughtUp();
    await using operator = new ClusterClient(addresses[at] ?? assert.fail());
    await applyOnce(cluster, "TOPIC_EXISTS", () =>
      operator.ask("CreateTopic", { name, partitions: 1, settings: {} }),
    );
    for (const [expectedOffset, value] of ["erased", name].entries()) {
      await applyOnce(cluster, "OFFSET_MISMATCH", (isRetry) =>
        client.topic(name).produce({ value }, isRetry ? { expectedOffset } : {}),
      );
    }
    await caughtUp();
    await retryOnRelease(cluster, () =>
      operator.ask("EraseRecords", { log: name, partition: 0, from: 0, to: 1 }),
    );
    topics.push(name);
  };

  const replaceBy = (version: Version, check: Check, kept?: number): Promise<void> => {
    const afterEach: Check = async (at, rest) => {
      await throttle(REST_MS);
      await administer(at);
      await check(at, rest);
    };
    return replaceAll(cluster, version, progress, afterEach, kept);
  };
  const kept = await cluster.leader();
  await replaceBy(PRESENT, plan.afterUpgrade, kept);
  // An upgraded leader must not migrate the jobs yet, but return the leadership to the release.
  await using admin = new ClusterClient(addresses.join(","));
  const to = `server-${(kept + 1) % cluster.count}`;
  await retryOnRelease(cluster, () => admin.ask("TransferLeadership", { to }));
  await replaceBy(released, plan.afterReturn, kept);
  await replaceBy(PRESENT, plan.afterUpgrade);

  await Promise.all([old.finish(), present.finish(), stopLoad(program, cluster, "orders")]);
  assert.deepEqual([old.unknown, present.unknown], [0, 0], "appends with an unknown outcome");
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
}
