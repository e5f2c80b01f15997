import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { connect } from "../../../src/clients/node/index.ts";
import { groupHeartbeatMs } from "../../../src/groups/kafka/core/limits.ts";
import {
  CONSUMER_GROUP_DESCRIBE,
  LIST_GROUPS,
} from "../../../src/protocols/kafka/messages/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installFranzTests } from "./clients/install.ts";
import { GroupRun } from "./kafka-group-run.ts";
import { until } from "./tools/until.ts";

const CLIENTS = ["java", "confluent", "confluent-js", "platformatic"] as const;
const PARTITIONS = 6;
const FRANZ_TESTS = ["TestGroupETL", "TestTxnEtl"];
/** Each test has range, sticky, and sticky with static members. */
const FRANZ_CASES = 3;
/** Each case has three groups, and the last case begins after the others. A kill follows each of these counts. */
const FRANZ_GROUPS = [6, 9];
const FRANZ_RECORDS = 20_000;
/** The time in which a member fetches the offsets of its new partitions. */
const FRANZ_FETCH_MS = 750;

export const proof: Proof = {
  name: "kafka-modern-groups",
  title:
    "five Kafka clients with `group.protocol=consumer`, and `kill -9` of the leader of three servers",
  parts: CLIENTS.length + FRANZ_TESTS.length + 1,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      const name = CLIENTS[part];
      // Its consumers cannot leave after a kill, so their successors wait for the end of the session.
      const flags = name === "platformatic" ? ["--kafka-session-timeout-max", "10s"] : [];
      await using cluster = await ClusterProcesses.start({ folder, flags, hasKafka: true });
      if (name !== undefined) return await runMembers(cluster, name);
      const test = FRANZ_TESTS[part - CLIENTS.length];
      return await (test === undefined ? runLostLeader(cluster) : runFranz(cluster, test));
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    return (
      `${total(parts, "kills")} kills; 0 of ` +
      `${total(parts, "records")} records were missed, and ${total(parts, "repeated")} processed ` +
      `again; ${total(parts, "cases")} cases of franz-go's ETL tests passed`
    );
  },
};

/** Kills the leader of a stable group, and again while a third member joins. */
async function runMembers(
  cluster: ClusterProcesses,
  name: (typeof CLIENTS)[number],
): Promise<Figures> {
  await using client = connect(cluster.addresses.join(","));
  const servers = cluster.kafkaAddresses;
  await using run = await GroupRun.start({ client, servers, name, partitions: PARTITIONS });
  const start = () => run.join(name, { isModern: true });
  const members = await Promise.all([start(), start()]);
  await run.untilShared(...members);
  await untilModernGroups(cluster, 1, ["Stable"]);
  const changes = (): string => members.map((member) => member.changes).join();
  const before = changes();
  await killLeader(cluster);
  await run.untilShared(...members);
  // A member would learn of a rebalance with its next heartbeat.
  await sleep(groupHeartbeatMs);
  if (name === "platformatic") await run.untilShared(...members);
  else assert.equal(changes(), before, "no partition has moved");

  const stable = changes();
  const third = await start();
  await run.until("a revocation", () => changes() !== stable);
  await killLeader(cluster);
  await run.untilShared(...members, third);
  await third.leave();
  await run.untilShared(...members);
  const records = await run.complete();
  await Promise.all(members.map((member) => member.leave()));
  await run.assertCommitted(records);
  // The other two programs do not wait for a commit before they give a partition back.
  if (name === "java" || name === "confluent") run.assertOnce();
  return { kills: 2, records, repeated: run.repeated.length };
}

/** The leader does not return. A member of franz-go that commits nothing learns that only from Metadata. */
async function runLostLeader(cluster: ClusterProcesses): Promise<Figures> {
  await using client = connect(cluster.addresses.join(","));
  const servers = cluster.kafkaAddresses;
  const name = "franz-go";
  await using run = await GroupRun.start({ client, servers, name, partitions: PARTITIONS });
  const first = await run.join(name, { isModern: true });
  await run.untilShared(first);
  await untilModernGroups(cluster, 1, ["Stable"]);
  await cluster.end(await cluster.leader(), "SIGKILL");
  await run.untilShared(first, await run.join(name, { isModern: true }));
  const records = await run.complete();
  run.assertOnce();
  return { kills: 1, records, repeated: 0 };
}

/** Chains of groups copy records, while their members come and go. */
async function runFranz(cluster: ClusterProcesses, test: string): Promise<Figures> {
  // Go's filter cannot leave out the classic case `range`. Its result is not judged.
  const args = ["-test.v", "-test.timeout=8m", `-test.run=^${test}$/^(range|sticky)$/848`];
  const env = {
    ...cleanEnvironment(),
    KGO_SEEDS: cluster.kafkaAddresses,
    KGO_TEST_RECORDS: String(FRANZ_RECORDS),
    KGO_TEST_RF: "1",
    KGO_LOG_LEVEL: "none",
  };
  const running = promisify(execFile)(await installFranzTests(), args, { env });
  const ended = running.catch((error: unknown) => error as { stdout: string });
  try {
    // The tests need all servers while they create their topics.
    const seen = new Set<string>();
    for (const count of FRANZ_GROUPS) {
      await untilModernGroups(cluster, count, ["Stable", "Reconciling"], seen);
      const leader = await cluster.leader();
      await untilOffsetsFetched(cluster.kafkaAddresses.split(",")[leader] ?? "", [...seen]);
      assert.equal(running.child.exitCode, null, "the test has ended before the kill");
      await killLeader(cluster, leader);
    }
    const { stdout } = await ended;
    assert.equal(stdout.match(/--- PASS: \S+\/848/g)?.length, FRANZ_CASES);
    assert.doesNotMatch(stdout, /skipping validation/);
    return { kills: FRANZ_GROUPS.length, cases: FRANZ_CASES };
  } catch (cause) {
    running.child.kill("SIGKILL");
    throw new Error((await ended).stdout, { cause });
  }
}

/**
 * Waits until no member has got a partition for a moment. If a kill meets an OffsetFetch, franz-go dials the dead
 * server 20 times without asking another one, and reports that it is still retrying, which fails its tests.
 */
async function untilOffsetsFetched(address: string, groupIds: string[]): Promise<void> {
  using kafka = await KafkaClient.open(address);
  let last = { text: "", sinceMs: 0 };
  await until("the assignments rest", async () => {
    const { groups } = await kafka.ask(CONSUMER_GROUP_DESCRIBE, 0, { groupIds });
    const text = JSON.stringify(
      groups.map(({ members }) => members.map((each) => each.assignment)),
    );
    if (text !== last.text) last = { text, sinceMs: performance.now() };
    return performance.now() - last.sinceMs >= FRANZ_FETCH_MS || undefined;
  });
}

async function killLeader(cluster: ClusterProcesses, known?: number): Promise<void> {
  const leader = known ?? (await cluster.leader());
  await cluster.end(leader, "SIGKILL");
  await cluster.run(leader);
}

/** This also shows that a client has not fallen back to the classic protocol. */
async function untilModernGroups(
  cluster: ClusterProcesses,
  count: number,
  states: string[],
  seen = new Set<string>(),
): Promise<void> {
  await until(`${count} modern groups are ${states.join(" or ")}`, async () => {
    const address = cluster.kafkaAddresses.split(",")[await cluster.leader()];
    using kafka = await KafkaClient.open(address ?? "");
    const filter = { statesFilter: states, typesFilter: ["consumer"] };
    for (const { groupId } of (await kafka.ask(LIST_GROUPS, 5, filter)).groups) seen.add(groupId);
    return seen.size >= count || undefined;
  });
}
