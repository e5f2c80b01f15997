/** A follower that has got the originals of a round without their records, and not yet their copy. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COMPACTION_LEVEL, decodeBatch, encodeBatch } from "../../src/base/index.ts";
import type { LogStart } from "../../src/storage/log/index.ts";
import { recoverAlone, recordsAt } from "../../src/cluster/replica/index.ts";
import { readIndexTimeoutMs } from "../../src/cluster/replica/limits.ts";
import { COMPACT_AT_ONCE } from "../../src/cluster/replica/testing/compacted.ts";
import { bytesOf, Cluster } from "./cluster.ts";
import type { Server } from "./cluster.ts";

const TO = { topic: "prices", partition: 0 };
const COUNT = 40;

/** The first record has a key of its own. The policy becomes `compact` while the follower is away. */
async function fallBehind(cluster: Cluster, keepsSegments = true): Promise<Server> {
  const leader = await cluster.leader();
  const follower = cluster.servers.find((each) => each !== leader) ?? assert.fail();
  const { running } = leader;
  await cluster.wait(
    running.appends.changeTopic({ kind: "create", name: TO.topic, partitions: 1 }),
  );
  await cluster.caughtUp(leader);
  cluster.isolate(follower.id);
  for (let offset = 0; offset < COUNT; offset++) {
    const record = { key: bytesOf(offset === 0 ? "old" : "k"), value: new Uint8Array(500) };
    await cluster.wait(
      running.appends.appendBatch(encodeBatch([record], { nowMs: 1 }), { to: TO }),
    );
    // These keep the segments, so that the follower gets entries instead of a new start.
    if (keepsSegments && offset % 4 === 0) await cluster.append(leader, "stays");
  }
  const withheldFrom = leader.opened.lastIndex + 1;
  await cluster.wait(
    running.appends.changeTopic({ kind: "set", name: TO.topic, settings: COMPACT_AT_ONCE }),
  );
  await cluster.run(5);
  await cluster.wait(running.compaction.look());
  assert.equal(recordsAt(running, TO)?.ownLowestOffset, COUNT);
  const others = cluster.servers.filter((each) => each !== follower);
  await cluster.caughtUp(leader, ...others.map(({ id }) => id));
  for (const server of others) await cluster.wait(server.opened.retention.reclaim.run());
  if (!keepsSegments) {
    await cluster.wait(leader.opened.retention.topics.findFirstNeededIndex());
    // A pass of retention can end within the originals. The new start then lacks their copy.
    const plan = (): LogStart => {
      const start = leader.opened.retention.logStartAt(0);
      return { ...start, index: Math.min(start.index, withheldFrom - COUNT / 2) };
    };
    await cluster.wait(running.appends.propose({ kind: "logStart", plan }, {}));
    await cluster.until(() => others.every(({ opened }) => opened.entries.firstIndex > 3));
  }
  // The originals also leave their memory.
  for (const server of others) await cluster.restart(server, { keep: "all" });

  cluster.lose = (envelope) => {
    if (envelope.to !== follower.id || envelope.kind !== "raft") return false;
    const { message } = envelope;
    if (message.kind !== "appendEntries") return false;
    const entries = message.entries.filter(({ index }) => index < withheldFrom);
    follower.replica?.consensus.receive({ ...envelope, message: { ...message, entries } });
    return true;
  };
  cluster.heal();
  await cluster.until(() => recordsAt(follower.running, TO)?.highWatermark === COUNT);
  return follower;
}

async function readFromStart({ running }: Server): Promise<number[]> {
  const records = recordsAt(running, TO) ?? assert.fail();
  const batches = await running.reader(records).read(records.lowestOffset, 1e6);
  return batches.flatMap((batch) => decodeBatch(batch)).map(({ offset }) => offset);
}

test("reads wait until it has the copy, or fail as unavailable", async () => {
  await using cluster = await Cluster.start({ compaction: {} });
  const follower = await fallBehind(cluster);
  const refused = cluster.wait(readFromStart(follower), 2 * readIndexTimeoutMs);
  await assert.rejects(refused, { code: "UNAVAILABLE" });

  const read = readFromStart(follower);
  const found = follower.running.reader(recordsAt(follower.running, TO)).offsetAtTime(0);
  await cluster.run(50);
  cluster.lose = () => false;
  assert.deepEqual(await cluster.wait(Promise.all([read, found])), [[0, COUNT - 1], 0]);
});

test("reads are complete if a sparse snapshot has replaced its log", async () => {
  await using cluster = await Cluster.start({ compaction: {} });
  const read = readFromStart(await fallBehind(cluster, false));
  cluster.lose = () => false;
  assert.deepEqual(await cluster.wait(read), [0, COUNT - 1]);
});

test("reads also wait if its log was replaced by one that begins behind the originals", async () => {
  // A 0.9.0 leader can keep the log at this level, which has no sparse snapshots.
  const olderServers = () => [{ name: "one", isHolding: true }];
  const replica = { baseLevel: COMPACTION_LEVEL, olderServers };
  await using cluster = await Cluster.start({ compaction: {}, replica });
  const follower = await fallBehind(cluster, false);
  assert.equal(recordsAt(follower.running, TO)?.isCompacted, false);
  assert.ok(follower.opened.entries.firstIndex > 3);
  const read = readFromStart(follower);
  await cluster.run(50);
  cluster.lose = () => false;
  assert.deepEqual(await cluster.wait(read), [0, COUNT - 1]);
});

test("after a forced recovery from it, reads report the loss", async () => {
  await using cluster = await Cluster.start({ compaction: {} });
  const follower = await fallBehind(cluster);
  cluster.isolate(follower.id);
  await cluster.wait(follower.running.close());
  await cluster.wait(recoverAlone(follower.opened, follower.member, cluster.clock.now()));
  await cluster.restart(follower, { keep: "all" });
  await cluster.leader(follower.id);
  await assert.rejects(cluster.wait(readFromStart(follower)), { code: "DATA_LOSS" });
});
