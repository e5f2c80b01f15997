import assert from "node:assert/strict";
import { connect } from "../../../src/clients/node/index.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { GroupRun } from "./kafka-group-run.ts";
import type { ProgramMember } from "./kafka-members.ts";

export interface CoordinatorKills {
  /** All records; each was processed once. */
  readonly records: number;
  /** The commits that were compared after the kills. */
  readonly commits: number;
  /** The times from each kill until all members have commits of the next leader, ascending. */
  readonly gapsMs: readonly number[];
}

/**
 * Many, so that a partition gets no new commit soon: a lost one would be hidden by the next commit for
 * the same partition.
 */
const PARTITIONS = 24;

/**
 * Repeatedly kills the leader of three servers, which coordinates a group of two members for each of two
 * Kafka clients. After each kill, all answered commits must be there. No member may see a rebalance, so
 * each record is processed once.
 */
export async function killCoordinators(folder: string, kills: number): Promise<CoordinatorKills> {
  return await withGroups(folder, async (cluster, groups) => {
    const changes = groups.map(changesOf);
    const load = (count: number): Promise<unknown> =>
      Promise.all(groups.map((group) => untilMore(group, count)));
    let commits = 0;
    const gapsMs: number[] = [];
    await load(PARTITIONS);
    for (let kill = 0; kill < kills; kill++) {
      const leader = await cluster.leader();
      const killedMs = performance.now();
      await cluster.end(leader, "SIGKILL");
      commits += await checkCommits(groups);
      await load(1);
      gapsMs.push(performance.now() - killedMs);
      await Promise.all([cluster.run(leader), load(PARTITIONS)]);
    }
    const logs = groups.flatMap(({ members }) => members.map(({ log }) => log)).join("");
    const causes = logs.match(/(?:Rebootstrapping|Request joining).{0,100}/g)?.join("\n") ?? "";
    assert.deepEqual(groups.map(changesOf), changes, `a group has rebalanced:\n${causes}`);
    const records = await complete(groups);
    for (const { run } of groups) run.assertOnce();
    return { records, commits, gapsMs: gapsMs.sort((a, b) => a - b) };
  });
}

export interface RebalanceKills {
  /** All records; each was processed. */
  readonly records: number;
  /** Those that were processed again, because their commit was not answered. */
  readonly repeated: number;
  readonly commits: number;
}

/**
 * The same kills while a third member joins each group. After each one, the partitions must be shared by
 * three, and by two when that member has left.
 */
export async function killInRebalances(folder: string, kills: number): Promise<RebalanceKills> {
  return await withGroups(folder, async (cluster, groups) => {
    let commits = 0;
    for (let kill = 0; kill < kills; kill++) {
      await Promise.all(groups.map((group) => untilMore(group, 1)));
      const newcomers = await Promise.all(groups.map(({ join }) => join()));
      // The others are at a different point of their rebalance, or have not begun it.
      const first = groups[kill % groups.length] ?? assert.fail();
      const before = changesOf(first);
      await first.run.until("a rebalance", () =>
        changesOf(first).some((count, at) => count > (before[at] ?? 0)),
      );
      const leader = await cluster.leader();
      await cluster.end(leader, "SIGKILL");
      commits += await checkCommits(groups);
      const settled = groups.map(async ({ run, members }, at) => {
        const newcomer = newcomers[at] ?? assert.fail();
        await run.untilShared(...members, newcomer);
        await newcomer.leave();
        await run.untilShared(...members);
      });
      await Promise.all([cluster.run(leader), ...settled]);
    }
    const records = await complete(groups);
    const repeated = groups.reduce((sum, { run }) => sum + run.repeated.length, 0);
    return { records, repeated, commits };
  });
}

interface Group {
  readonly run: GroupRun;
  readonly join: () => Promise<ProgramMember>;
  readonly members: readonly ProgramMember[];
}

/** Starts three servers, and a group of two members for each client. */
async function withGroups<T>(
  folder: string,
  use: (cluster: ClusterProcesses, groups: readonly Group[]) => Promise<T>,
): Promise<T> {
  await using cluster = await ClusterProcesses.start({ folder, hasKafka: true });
  await using client = connect(cluster.addresses.join(","));
  const options = { client, servers: cluster.kafkaAddresses, partitions: PARTITIONS };
  await using java = await GroupRun.start({ ...options, name: "java" });
  await using confluent = await GroupRun.start({ ...options, name: "confluent" });
  const groups = await Promise.all([
    twoMembers(java, () => java.join("java")),
    twoMembers(confluent, () => confluent.join("confluent")),
  ]);
  return await use(cluster, groups);
}

async function twoMembers(run: GroupRun, join: () => Promise<ProgramMember>): Promise<Group> {
  const members = await Promise.all([join(), join()]);
  await run.untilShared(...members);
  return { run, join, members };
}

/** Resolves with the count of all records, when they are processed and committed. */
async function complete(groups: readonly Group[]): Promise<number> {
  let records = 0;
  for (const { run, members } of groups) {
    const count = await run.complete();
    await Promise.all(members.map((member) => member.leave()));
    await run.assertCommitted(count);
    records += count;
  }
  return records;
}

/** The events about partitions that each member has had. */
function changesOf({ members }: Group): number[] {
  return members.map(({ changes }) => changes);
}

/** Resolves when each member has confirmed commits for this number of further records. */
async function untilMore({ run, members }: Group, count: number): Promise<void> {
  const before = members.map(sumOf);
  await run.until(`${count} more committed records for each member`, () =>
    members.every((member, at) => sumOf(member) >= (before[at] ?? 0) + count),
  );
}

function sumOf({ committed }: ProgramMember): number {
  let sum = 0;
  for (const offset of committed.values()) sum += offset;
  return sum;
}

/** Compares all commits that were answered until now with those that the next leader has. */
async function checkCommits(groups: readonly Group[]): Promise<number> {
  const counts = groups.map(async ({ run, members }) => {
    const answered = members.flatMap(({ committed }) => [...committed]);
    // Without new records, no member commits for the same partitions again.
    await run.writer.stop();
    const stored = await run.committed();
    for (const [partition, offset] of answered) {
      const found = stored[partition] ?? -1;
      assert.ok(found >= offset, `partition ${partition}: ${offset} was committed, not ${found}`);
    }
    run.writer.resume();
    return answered.length;
  });
  return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
}
