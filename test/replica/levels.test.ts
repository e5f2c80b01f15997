/** When the feature level rises. With a base level of `LOWER`, `FEATURE_LEVEL_MAX` is the level of a later release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BASE_LEVEL, ENTRY_TYPE, FEATURE_LEVEL_MAX } from "../../src/base/index.ts";
import type { ReplicaOptions } from "../../src/cluster/replica/index.ts";
import { type Heard, hearing } from "../support/heard.ts";
import { Cluster } from "./cluster.ts";

const LOWER = FEATURE_LEVEL_MAX - 1;
const RECORD = { value: Buffer.from("a") };
const CONFIRMED = { isDryRun: false };

type Options = { -readonly [Name in keyof ReplicaOptions]?: ReplicaOptions[Name] };

/** A cluster whose log has a record at this level, although all servers now allow more. */
async function clusterAt(baseLevel: number, more: Options = {}) {
  const older = [{ name: "two", isHolding: true }];
  const replica: Options = { baseLevel, olderServers: () => older, ...more };
  const cluster = await Cluster.start({ replica });
  const leader = await cluster.leader();
  await cluster.wait(leader.running.appends.append(RECORD));
  await cluster.caughtUp(leader);
  older.pop();
  return { cluster, leader, replica };
}

async function levelsOf(cluster: Cluster): Promise<number[]> {
  await cluster.run(100);
  await cluster.caughtUp(await cluster.leader());
  return cluster.servers.map(({ running }) => running.levels.current);
}

const all = (level: number): number[] => [level, level, level];

/** Returns the rises that were logged since the last call. */
function takeRises({ events, forget }: Heard): string[] {
  const rises = events.filter(({ event }) => event === "log.level-raised");
  forget();
  return rises.map(({ fields }) => `${fields["previous_level"]} to ${fields["feature_level"]}`);
}

test("followers serve a log below the base level, and the first to lead raises it while a server is down", async () => {
  const { cluster, leader: old, replica } = await clusterAt(0);
  await using _ = cluster;
  replica.baseLevel = BASE_LEVEL;
  const upgraded = cluster.servers.filter((server) => server !== old);
  for (const server of upgraded) {
    await cluster.restart(server);
    await cluster.caughtUp(old);
  }
  await cluster.wait(old.running.appends.append(RECORD));
  assert.deepEqual(await levelsOf(cluster), all(0));
  for (const { running } of upgraded) {
    assert.deepEqual(
      [running.partitions.default.highWatermark, running.levels.needsFinalize],
      [2, true],
    );
  }

  cluster.crash(old);
  await cluster.until(() => upgraded.every(({ running }) => running.levels.current === BASE_LEVEL));
});

test("the base level precedes a proposal that was queued during the election", async () => {
  const { cluster, leader: old, replica } = await clusterAt(0);
  await using _ = cluster;
  replica.baseLevel = BASE_LEVEL;
  const { lastIndex } = old.opened;
  for (const server of cluster.servers) cluster.crash(server);
  const appends: Promise<unknown>[] = [];
  for (const server of cluster.servers) {
    await cluster.restart(server);
    const { running } = server;
    running.onChange(() => {
      if (running.decides && appends.length === 0) appends.push(running.appends.append(RECORD));
    });
  }
  const leader = await cluster.leader();
  await cluster.wait(Promise.all(appends));
  const entries = await leader.opened.entries.read(lastIndex + 1, {
    maxBytes: 1e6,
    toIndex: leader.opened.lastIndex,
  });
  assert.deepEqual(
    entries.map(({ type }) => type),
    [ENTRY_TYPE.noop, ENTRY_TYPE.featureLevel, ENTRY_TYPE.records],
  );
});

test("a new cluster starts at the highest level that all its servers allow", async () => {
  await using cluster = await Cluster.start({ replica: { baseLevel: LOWER } });
  assert.deepEqual(await levelsOf(cluster), all(FEATURE_LEVEL_MAX));
  const olderServers = (level: number) => (level > LOWER ? [{ name: "two", isHolding: true }] : []);
  await using held = await Cluster.start({ replica: { baseLevel: LOWER - 1, olderServers } });
  assert.deepEqual(await levelsOf(held), all(LOWER));
});

test("an upgraded cluster gets the base level, and a higher one only through finalize", async () => {
  const heard = hearing();
  const { cluster, replica } = await clusterAt(0, { observer: heard.observer });
  await using _ = cluster;
  const restartAll = async (): Promise<void> => {
    for (const server of cluster.servers) await cluster.restart(server);
    await cluster.leader();
  };
  replica.baseLevel = LOWER;
  await restartAll();
  assert.deepEqual(await levelsOf(cluster), all(LOWER));
  assert.deepEqual(takeRises(heard), Array(3).fill(`0 to ${LOWER}`));

  const { running, opened } = await cluster.leader();
  assert.equal(running.levels.needsFinalize, true);
  await cluster.wait(running.levels.finalize(CONFIRMED));
  assert.deepEqual(await levelsOf(cluster), all(FEATURE_LEVEL_MAX));
  assert.deepEqual(takeRises(heard), Array(3).fill(`${LOWER} to ${FEATURE_LEVEL_MAX}`));

  const { lastIndex } = opened;
  await cluster.wait(running.levels.finalize({ ...CONFIRMED, levelMax: 1 }));
  await cluster.wait(running.levels.baseCommitted());
  assert.equal(opened.lastIndex, lastIndex, "no entry repeats or lowers the level");
  await restartAll();
  assert.deepEqual([await levelsOf(cluster), takeRises(heard)], [all(FEATURE_LEVEL_MAX), []]);
});

test("finalize appends nothing if the members change after they have confirmed", async (t) => {
  const { cluster, leader } = await clusterAt(LOWER);
  await using _ = cluster;
  t.mock.getter(leader.running.members, "isChanging", () => true);
  await assert.rejects(cluster.wait(leader.running.levels.finalize(CONFIRMED)), /try again$/);
  assert.deepEqual(await levelsOf(cluster), all(LOWER));
});

test("a rise that is never committed is not logged", async () => {
  const heard = hearing();
  const { cluster, leader: old } = await clusterAt(LOWER, { observer: heard.observer });
  await using _ = cluster;
  heard.forget();
  cluster.isolate(old.id);
  const raising = old.running.levels.finalize(CONFIRMED).catch(() => false);
  await cluster.leader(...cluster.servers.map(({ id }) => id).filter((id) => id !== old.id));
  assert.equal(old.running.levels.current, FEATURE_LEVEL_MAX);
  // This is what the commit of an earlier entry calls.
  old.running.levels.committed();
  cluster.heal();
  assert.equal(await cluster.wait(raising), false);
  assert.deepEqual([await levelsOf(cluster), takeRises(heard)], [all(LOWER), []]);
});
