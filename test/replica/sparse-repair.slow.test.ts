/** Repairs of entries that the other replicas, or the damaged one, have merged or deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_TARGET, ProglogError } from "../../src/base/index.ts";
import { Cluster, DIRECTORY } from "./cluster.ts";
import type { Server } from "./cluster.ts";
import { SparseCluster } from "./sparse-cluster.ts";

/** Lets a running replica find the damage of its disk. */
async function scrub({ cluster }: SparseCluster, { opened }: Server): Promise<void> {
  await cluster.wait(opened.repairs.verify());
  assert.ok(opened.repairs.damage.length > 0);
}

test("a sealed segment takes skips, and a start never goes back into it", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, leader, follower, third } = rig;
  await rig.write(12);
  await rig.merge(leader, third);
  const [, second = assert.fail()] = await rig.files(follower, ".log");
  rig.damage(follower, second, 1_000, 1_500);
  await scrub(rig, follower);
  await cluster.until(() => rig.count("replica.segment-mended") > 0);
  assert.ok(await rig.hasSkips(follower));
  await cluster.restart(follower);
  assert.equal(follower.opened.entries.isSparseAt(Number(/\d{20}/.exec(second))), true);
  await rig.expectWhole(follower);
  assert.equal(rig.count("replica.log-given-up"), 0);
});

test("a sparse segment does not grow if its source is dense", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, leader, follower } = rig;
  await rig.write(12);
  await rig.merge(follower);
  const [sparse = assert.fail()] = await rig.files(follower, ".log");
  const { length } = follower.disk.medium.bytes(sparse);
  rig.damage(follower, sparse, 500);
  await scrub(rig, follower);
  await cluster.until(() => rig.count("replica.segment-mended") > 0);
  assert.equal(await rig.hasSkips(leader), false);
  assert.ok(follower.disk.medium.bytes(sparse).length <= length + 128, "the segment has grown");
  await cluster.restart(follower);
  await rig.expectWhole(follower);
});

test("a range that no source has does not block later segments, and is still retried", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, follower } = rig;
  await rig.write(12);
  for (const path of (await rig.files(follower, ".log")).slice(0, 3)) {
    rig.damage(follower, path, 1_500);
  }
  await scrub(rig, follower);
  const damaged = (): number[] => follower.opened.repairs.damage.map(({ fromIndex }) => fromIndex);
  const lost = damaged().slice(0, 2);
  withhold(rig, (index) => lost.includes(index));
  await cluster.until(() => !follower.running.repair.hasUntriedSources);
  assert.deepEqual(damaged(), lost);
  for (let count = 1; count >= 0; count--) {
    lost.pop();
    await cluster.until(() => damaged().length === count);
  }
  await rig.expectWhole(follower);
});

/** Makes the follower's sources fail to read the entries at these indexes. */
function withhold({ leader, third }: SparseCluster, isLost: (index: number) => boolean): void {
  for (const { entries } of [leader.opened, third.opened]) {
    const read = entries.read.bind(entries);
    entries.read = (index, options) =>
      isLost(index) ? Promise.reject(new ProglogError("DATA_LOSS", "lost")) : read(index, options);
  }
}

/** The others merge what the follower has in its active segment. Resolves with the path of that one. */
async function mergeAhead(rig: SparseCluster): Promise<string> {
  await rig.write(4);
  await rig.cluster.caughtUp(rig.leader);
  await rig.cluster.run(1_500);
  rig.cluster.isolate(rig.follower.id);
  await rig.write(12);
  await rig.merge(rig.leader, rig.third);
  return (await rig.files(rig.follower, ".log")).at(-1) ?? assert.fail();
}

test("a running replica ends its damaged active segment, and keeps its vote", async () => {
  await using rig = await SparseCluster.start();
  rig.damage(rig.follower, await mergeAhead(rig), 300);
  await scrub(rig, rig.follower);
  rig.cluster.heal();
  await rig.expectWhole(rig.follower);
  assert.equal(rig.count("replica.segment-mended"), 1);
  assert.equal(rig.count("replica.log-given-up"), 0);
});

test("a replica that starts without merged entries gives up its log from there", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, follower } = rig;
  const active = await mergeAhead(rig);
  cluster.crash(follower, { keep: "all" });
  rig.damage(follower, active, 300);
  await cluster.open(follower);
  assert.ok(follower.running.repair.lacksTopics);

  // The answers of another follower are not enough: it can lack later entries.
  cluster.heal();
  cluster.lose = ({ kind, from }) => kind === "fetchedEntries" && from === rig.leader.id;
  await cluster.until(() => !follower.running.repair.hasUntriedSources);
  assert.equal(rig.count("replica.log-given-up"), 0);
  cluster.lose = () => rig.count("replica.log-given-up") > 0;
  const { lastIndex } = follower.opened;
  await cluster.until(() => follower.opened.lastIndex < lastIndex);
  await cluster.restart(follower);
  assert.ok(follower.running.status.damaged);
  cluster.lose = () => false;
  await rig.expectWhole(follower);
});

test("a replica gives up only the merged range, although an earlier one fails in turn", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, follower } = rig;
  const active = await mergeAhead(rig);
  const [sealed = assert.fail()] = await rig.files(follower, ".log");
  cluster.crash(follower, { keep: "all" });
  rig.damage(follower, sealed, 1_500);
  rig.damage(follower, active, 300);
  await cluster.open(follower);
  await scrub(rig, follower);
  const [earlier, later = assert.fail()] = follower.opened.repairs.damage;
  let isLost = true;
  withhold(rig, (index) => isLost && index === earlier?.fromIndex);
  cluster.heal();
  cluster.lose = () => rig.count("replica.log-given-up") > 0;
  await cluster.until(() => follower.opened.lastIndex === later.fromIndex - 1);
  cluster.lose = () => false;
  await cluster.caughtUp(rig.leader);
  assert.ok(follower.running.status.damaged);
  isLost = false;
  await rig.expectWhole(follower);
});

test("a replica is cured if the others have deleted exactly its damaged active segment", async () => {
  await using cluster = await Cluster.start();
  const leader = await cluster.leader();
  const follower = cluster.servers.find((each) => each !== leader) ?? assert.fail();
  const append = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) await cluster.append(leader, `value ${i} ${"v".repeat(100)}`);
  };
  await append(13);
  await cluster.caughtUp(leader);
  cluster.crash(follower, { keep: "all" });
  follower.disk.medium.overwrite(
    `${DIRECTORY}/${"1".padStart(20, "0")}.log`,
    500,
    new Uint8Array(600),
  );
  await append(3);
  await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 14));
  await cluster.until(() => leader.opened.entries.firstIndex > 1);
  await cluster.open(follower);
  assert.equal(leader.opened.entries.firstIndex, follower.opened.lastIndex + 1);
  assert.ok(follower.running.status.damaged);
  await cluster.until(() => !follower.running.status.damaged);
  await cluster.caughtUp(leader);
  assert.deepEqual(await cluster.readAll(follower), await cluster.readAll(leader));
});
