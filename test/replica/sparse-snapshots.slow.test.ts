/** Followers that catch up across segments which the leader has merged. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  asTransactional,
  DEFAULT_TARGET,
  encodeBatch,
  ProglogError,
} from "../../src/base/index.ts";
import * as raftLimits from "../../src/cluster/raft/limits.ts";
import { recordsAt, recoverAlone } from "../../src/cluster/replica/index.ts";
import type { PeerMessage } from "../../src/cluster/replica/index.ts";
import { bytesOf, DIRECTORY } from "./cluster.ts";
import { KEPT, SparseCluster } from "./sparse-cluster.ts";

const RESEND_MS = 4 * raftLimits.tickMs * raftLimits.electionTimeoutTicks;
const isAnswer = ({ kind }: PeerMessage): boolean => kind === "fetchedEntries";

/** The follower has missed entries that the others have merged since, and is still down. */
async function behind(...options: Parameters<typeof SparseCluster.start>): Promise<SparseCluster> {
  const rig = await SparseCluster.start(...options);
  await rig.write(2);
  rig.cluster.crash(rig.follower);
  await rig.write(12);
  await rig.merge(rig.leader, rig.third);
  assert.ok(await rig.hasSkips(rig.leader));
  return rig;
}

test("a follower catches up with pieces, keeps them after a power failure, and can lead", async () => {
  await using rig = await behind();
  const { cluster, follower } = rig;
  await cluster.open(follower);
  await rig.expectWhole(follower);
  assert.ok(rig.piecesTo(follower).length > 0);
  assert.equal(follower.opened.entries.firstIndex, 1);
  rig.leader.running.consensus.transferLeadership(follower.id);
  rig.leader = await cluster.leader(follower.id);
  const joiner = await cluster.join({ replicaId: 4, name: "four" });
  await cluster.wait(follower.running.members.addLearner(joiner.member));
  await rig.expectWhole(joiner);
  await cluster.restart(joiner);
  await rig.expectWhole(joiner);
  assert.deepEqual(await rig.files(joiner, ".tmp"), []);
});

test("a piece brings the log start and the configuration of its skipped entries", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, leader, follower } = rig;
  const { retention, members, partitions } = leader.running;
  for (let i = 0; i < 20; i++) await cluster.append(leader, "v".repeat(100));
  await cluster.caughtUp(leader);
  cluster.crash(follower, { keep: "all" });
  await rig.write(1);
  await cluster.wait(leader.opened.retention.topics.findFirstNeededIndex());
  await cluster.wait(retention.removeBefore(DEFAULT_TARGET, partitions.default.highWatermark));
  await cluster.wait(members.addLearner({ replicaId: 4, name: "four" }));
  await rig.write(12);
  await rig.merge(leader);
  cluster.lose = () => rig.count("replica.piece-installed") > 0;
  await cluster.open(follower);
  await cluster.until(() => rig.count("replica.piece-installed") > 0);
  await cluster.until(() => follower.opened.entries.firstIndex > 1);
  for (let starts = 0; starts < 2; starts++) {
    assert.equal(follower.running.status.configuration.learners.length, 1);
    assert.equal(follower.running.partitions.default.lowestOffset, 24);
    assert.equal(follower.running.partitions.default.highWatermark, follower.opened.nextOffset);
    await cluster.restart(follower);
  }
});

/** Starts the follower, and waits until it has lost the first answer for its piece. */
async function stall(rig: SparseCluster): Promise<void> {
  rig.cluster.lose = isAnswer;
  await rig.cluster.open(rig.follower);
  await rig.cluster.until(() => rig.cluster.sent.some(isAnswer));
}

test("a piece replaces the entries of a deposed leader, and only when it is durable", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, leader: deposed, third } = rig;
  await rig.write(2);
  cluster.isolate(deposed.id);
  for (let i = 0; i < 3; i++) {
    deposed.running.appends.append({ value: bytesOf("never") }).catch(() => undefined);
  }
  await cluster.run(10);
  const { lastIndex, lastTerm } = deposed.opened;
  cluster.crash(deposed, { keep: "all" });
  rig.leader = await cluster.leader(rig.follower.id, third.id);
  await rig.write(12);
  await rig.merge(rig.follower, third);
  rig.follower = deposed;
  cluster.heal();
  await stall(rig);
  assert.deepEqual([deposed.opened.lastIndex, deposed.opened.lastTerm], [lastIndex, lastTerm]);
  cluster.lose = () => false;
  await rig.expectWhole(deposed);
});

test("the catch-up rate applies, and a repeated message does not restart the piece", async () => {
  await using rig = await behind({ replica: { catchUpBytesPerSecond: 400 } });
  const { cluster, follower } = rig;
  const startMs = cluster.clock.ms;
  await cluster.open(follower);
  await cluster.until(() => rig.count("replica.piece-installed") > 0);
  assert.ok(cluster.clock.ms - startMs > 2 * RESEND_MS);
  assert.ok(rig.piecesTo(follower).length > 1);
  const asked = cluster.sent.flatMap((sent) =>
    sent.kind === "fetchEntries" ? sent.fromIndex : [],
  );
  assert.ok(asked.length > 2);
  assert.deepEqual(asked, [...new Set(asked)]);
});

test("the leader can merge again during a transfer", async () => {
  await using rig = await behind();
  const { cluster, leader, follower } = rig;
  await stall(rig);
  const [piece = assert.fail()] = rig.piecesTo(follower);
  await rig.write(9);
  await cluster.wait(leader.running.retention.removeBefore(KEPT, 20));
  rig.kept.splice(0, 20);
  // Without this, the front of the log would be deleted.
  const { retention } = leader.opened;
  const logStartAt = retention.logStartAt.bind(retention);
  retention.logStartAt = (offset) => ({ ...logStartAt(offset), index: 1 });
  await rig.merge(leader);
  cluster.lose = () => false;
  const installed = await cluster.wait(rig.heard.told("replica.piece-installed"));
  assert.equal(installed.fields["toIndex"], piece.snapshot.index);
  await rig.expectWhole(follower);
});

test("the leader can delete the entries of a piece during its transfer", async () => {
  await using rig = await behind();
  const { cluster, leader, follower } = rig;
  await stall(rig);
  await cluster.wait(leader.running.retention.removeBefore(KEPT, rig.kept.splice(0).length));
  await cluster.wait(leader.opened.retention.topics.findFirstNeededIndex());
  await cluster.append(leader, "last");
  const { highWatermark } = leader.running.partitions.default;
  await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, highWatermark));
  await cluster.until(() => leader.opened.entries.firstIndex > 1);
  cluster.lose = () => false;
  await rig.expectWhole(follower);
  assert.ok(follower.opened.entries.firstIndex > 1);
  await cluster.until(() => !follower.disk.medium.names(DIRECTORY).join().includes(".tmp"));
});

for (const [step, path] of [
  ["written", /\.piece\.tmp$/],
  ["installed", /\.side\.\d+-\d+\.tmp$/],
] as const) {
  test(`a piece is fetched again if the disk was full when it was ${step}`, async () => {
    await using rig = await behind();
    const { cluster, follower } = rig;
    const full = follower.disk.inject({ kind: "write", path }, { error: "ENOSPC" });
    await cluster.open(follower);
    await cluster.until(() => full.hits > 0);
    await cluster.run(20);
    full.remove();
    assert.deepEqual(await rig.files(follower, ".tmp"), []);
    assert.equal(rig.count("replica.piece-installed"), 0);
    await rig.expectWhole(follower);
  });
}

test("a follower continues after its log has refused a piece", async () => {
  await using rig = await behind();
  await stall(rig);
  const { truncation } = rig.follower.opened;
  const installSparseSnapshot = truncation.installSparseSnapshot.bind(truncation);
  let calls = 0;
  const refusal = new ProglogError("UNAVAILABLE", "the log has changed");
  truncation.installSparseSnapshot = (piece) =>
    ++calls > 1 ? installSparseSnapshot(piece) : Promise.reject(refusal);
  rig.cluster.lose = () => false;
  await rig.expectWhole(rig.follower);
  assert.equal(calls, 2);
});

test("a piece ends at a later segment if the state after the sparse one is damaged", async () => {
  await using rig = await behind();
  const { cluster, leader, follower } = rig;
  const [, afterSparse = assert.fail()] = await rig.files(leader, ".side");
  leader.disk.medium.flipBit(afterSparse, 8 * 150);
  await cluster.open(follower);
  await rig.expectWhole(follower);
});

test("after a forced recovery from a follower that is behind, a skipped abort is no commit", async () => {
  await using rig = await SparseCluster.start();
  const { cluster, leader, follower } = rig;
  const { appends, transactions, retention } = leader.running;
  const to = { topic: "orders", partition: 0 };
  await cluster.wait(appends.changeTopic({ kind: "create", name: to.topic }));
  await rig.write(1);
  const id = { transactionalId: "t" };
  const producer = await cluster.wait(transactions.init({ ...id, timeoutMs: 60_000 }, {}));
  const stamp = { ...producer, sequence: 0 };
  const batch = asTransactional(encodeBatch([{ value: bytesOf("aborted") }], { stamp, nowMs: 1 }));
  const transaction = { ...id, addsPartition: true };
  await cluster.wait(appends.appendBatch(batch, { to, transaction, adoptsProducer: true }));
  await cluster.caughtUp(leader);
  cluster.crash(follower, { keep: "all" });
  await cluster.wait(transactions.end({ ...id, producer, commit: false, raisesEpoch: true }, {}));
  await rig.write(9);
  await cluster.wait(retention.removeBefore(to, 2));
  await rig.merge(leader);
  const requiredCommitIndex = leader.opened.commitIndex;

  cluster.lose = () => rig.count("replica.piece-installed") > 0;
  await cluster.open(follower);
  await cluster.until(() => rig.count("replica.piece-installed") > 0);
  await cluster.wait(follower.running.close());
  await cluster.wait(recoverAlone(follower.opened, follower.member, cluster.clock.now()));
  await cluster.restart(follower, { keep: "all" });
  while (follower.opened.commitIndex < requiredCommitIndex) await cluster.append(follower, "new");
  const { running } = follower;
  const read = running.reader(recordsAt(running, to)).read(0, 1e6);
  await assert.rejects(cluster.wait(read), { code: "DATA_LOSS" });
});
