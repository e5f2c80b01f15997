/** No disk and no copy keeps the content of a forgotten range, and merges hide no content from an erasure. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { CopyRig, PLACE } from "../../../../test/log/copy-rig.ts";
import { addTraffic, catchUp, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { Place, TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { appendBatch, DIRECTORY } from "../../../../test/log/workload.ts";
import { untilTurn } from "../../../../test/support/until.ts";
import { encodeBatch, ENTRY_TYPE } from "#base";
import { encodeLogStart } from "../format/log-start.ts";
import {
  DEFAULT_PARTITION,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
} from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { Partitions } from "../read/partitions.ts";
import { DELETED_TOPICS } from "./erasures.ts";
import { goneErasures } from "./forgetting.ts";

const SECRET = "s3cr3t";
type Rig = TransactionRig | CopyRig;

function filesWithSecret({ medium }: FaultDisk): string[] {
  const has = (name: string) => Buffer.from(medium.bytes(`${DIRECTORY}/${name}`)).includes(SECRET);
  return medium.names(DIRECTORY).filter(has);
}

async function copyHasSecret({ entries, lastIndex }: Log): Promise<boolean> {
  const copied = await entries.committed.read(1, lastIndex, 1e7);
  return copied.some(({ payload }) => Buffer.from(payload).includes(SECRET));
}

/** One batch with the secret, and another record. */
function addSecret(rig: TransactionRig, place: Place): void {
  const { topicId, partition, nextOffset: baseOffset } = rig.at(place);
  const records = [SECRET, "other"].map((text) => ({ value: Buffer.from(text) }));
  const batch = encodeBatch(records, { nowMs: 1, baseOffset, leaderEpoch: 1 });
  rig.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition, batch }]));
}

/** Live records around the removed ones, so that no segment is worth a rewrite or a merge. */
function addBallast(rig: TransactionRig, count: number): void {
  for (let n = 0; n < count; n++) rig.produce(undefined, "kept/0", 1, 500);
}

/** Resolves with the first offsets of the ranges. */
async function forget(rig: Rig): Promise<number[]> {
  await rig.commit();
  const { log } = rig;
  const partitions = new Partitions(log, () => log.nextOffset);
  const gone = await goneErasures(log.committedTopics.table, (id) => partitions.recordsOf(id));
  if (gone.length > 0) rig.put(ENTRY_TYPE.removal, encodeRemovals([], [], gone));
  await rig.commit();
  return gone.map(({ from }) => from);
}

async function assertCleaned(log: Log, disk: FaultDisk): Promise<void> {
  assert.equal(log.topics.erasures.count, 0);
  assert.notDeepEqual(filesWithSecret(disk), []);
  assert.equal(await copyHasSecret(log), false);
  assert.notEqual(log.retention.reclaimStatus.pendingErasures, 0);
  await log.retention.reclaim.run();
  assert.deepEqual(filesWithSecret(disk), []);
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
}

/** The secret is erased, and its server has not rewritten anything yet. */
async function erased(place: Place = "busy/0") {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  rig.create("wide", 2);
  addBallast(rig, 3);
  addSecret(rig, place);
  addBallast(rig, 30);
  rig.erase(place, 0, 1);
  return { disk, log, rig };
}

describe("a forgotten range", () => {
  test("leaves a disk that has not erased it, also after a restart and under a hold", async () => {
    const { disk, rig } = await erased();
    rig.produce(undefined, "busy/0");
    rig.removeBefore("busy/0", 3);
    assert.deepEqual(await forget(rig), [0]);
    // The next start takes the span from a `.side` file.
    addBallast(rig, 12);
    await rig.commit();
    await rig.log.close();
    const log = await reopen(rig, disk);
    await rig.commit();
    log.entries.committed.hold(0);
    await assertCleaned(log, disk);
    assert.equal((await rig.read("kept/0")).length, 45);
    assert.ok(log.topics.erasures.lastIndexIn(rig.at("busy/0")) > 0, "tables still notice it");
  });

  test("is none whose batch is stored, or that a later erasure has widened", async () => {
    const { rig, log } = await erased();
    assert.deepEqual(await forget(rig), []);
    rig.removeBefore("busy/0", 1);
    assert.deepEqual(await forget(rig), []);
    rig.removeBefore("busy/0", 2);
    const decided = [...log.topics.erasures.all];
    rig.erase("busy/0", 1, 2);
    rig.put(ENTRY_TYPE.removal, encodeRemovals([], [], decided));
    assert.deepEqual(await forget(rig), [0]);
  });

  test("of a deleted topic leaves the disk, and all such topics share one span", async () => {
    const { disk, log, rig } = await erased("wide/1");
    addSecret(rig, "busy/0");
    rig.erase("busy/0", 0, 1);
    for (const place of ["wide/1", "busy/0"] as const) {
      const { topicId } = rig.at(place);
      rig.put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
      assert.deepEqual(await forget(rig), [0]);
    }
    const spans = log.topics.erasures.forgotten.all.map(({ topicId }) => topicId);
    assert.deepEqual(spans, [DELETED_TOPICS.topicId]);
    log.entries.committed.hold(0);
    await assertCleaned(log, disk);
  });

  test("of `default` leaves the disk", async () => {
    const { disk, log } = await newLog();
    const rig = rigOf(log);
    addBallast(rig, 3);
    for (const value of [SECRET, "stays"]) appendBatch(log, [value]);
    rig.put(ENTRY_TYPE.removal, encodeRemovals([], [{ ...DEFAULT_PARTITION, from: 0, to: 1 }]));
    const start = { ...log.control.logStart, offset: 1 };
    rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
    await rig.commit();
    await log.retention.startAt(start);
    assert.deepEqual(await forget(rig), [0]);
    await assertCleaned(log, disk);
    assert.equal((await log.records.readBatches(1, { maxBytes: 1, limitOffset: 2 })).length, 1);
  });

  test("of `default` is finished although the tail cache has deleted records of its span", async () => {
    const { disk, log } = await newLog({ tailCacheBytesMax: 1e6 });
    const rig = rigOf(log);
    // Retention deletes the segments in which the span begins.
    for (let n = 0; n < 40; n++) appendBatch(log, ["x".repeat(500)]);
    const index = log.lastIndex;
    for (const value of ["deleted", SECRET, "stays"]) {
      addBallast(rig, 3);
      appendBatch(log, [value]);
    }
    for (const from of [0, 41]) {
      const range = { ...DEFAULT_PARTITION, from, to: from + 1 };
      rig.put(ENTRY_TYPE.removal, encodeRemovals([], [range]));
    }
    const start = { ...log.control.logStart, index, offset: 42 };
    rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
    await rig.commit();
    await log.retention.startAt(start);
    assert.deepEqual(await forget(rig), [0, 41]);
    await log.retention.reclaim.run();
    assert.deepEqual(filesWithSecret(disk), []);
    assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
  });

  test("of a compacted topic waits for the next round, and leaves former copies", async () => {
    const { disk, log } = await newLog();
    const rig = new CopyRig(log);
    rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(6, 0, 0, 0));
    rig.write("a=1", `b=${SECRET}`, "c=1");
    await rig.round();
    rig.erase(1);
    assert.deepEqual(await forget(rig), []);
    rig.write("a=2");
    await rig.round();
    assert.deepEqual(await forget(rig), [1]);
    log.entries.committed.hold(0);
    await assertCleaned(log, disk);
    assert.ok(log.topics.partition(PLACE)?.copy !== undefined);
    await rig.check();
  });

  test("leaves a segment again that a repair has brought it back to", async () => {
    const { disk, log, rig } = await erased();
    rig.removeBefore("busy/0", 2);
    assert.deepEqual(await forget(rig), [0]);
    const unclean = await log.entries.read(1, { maxBytes: 1e7 });
    const [name] = filesWithSecret(disk);
    await assertCleaned(log, disk);
    disk.medium.overwrite(`${DIRECTORY}/${name}`, 1_000, new Uint8Array(3_000));
    await log.repairs.verify();
    const source = (from: number, to: number) => Promise.resolve(unclean.slice(from - 1, to));
    assert.equal(await log.repairs.run(source, log.lastIndex), true);
    await assertCleaned(log, disk);
  });

  test("leaves a piece whose source has not erased it", async () => {
    const { log: source } = await newLog();
    const rig = rigOf(source);
    rig.create("wide");
    addSecret(rig, "wide/0");
    addBallast(rig, 4);
    await addTraffic(rig, 12);
    await source.retention.reclaim.run();
    rig.erase("wide/0", 0, 1);
    rig.removeBefore("wide/0", 2);
    assert.deepEqual(await forget(rig), [0]);
    const { disk, log } = await newLog();
    assert.ok((await catchUp(source, log)) > 0);
    await assertCleaned(log, disk);
    rig.log = log;
    assert.equal((await rig.read("kept/0", "uncommitted")).length, 9);
  });
});

describe("beside a merge", () => {
  /** The secret is the first record of `wide`, and `busy` has removed records around it. */
  async function beforeMerge() {
    const { disk, log } = await newLog();
    const rig = rigOf(log);
    rig.create("wide");
    await addTraffic(rig, 6);
    addSecret(rig, "wide/0");
    await addTraffic(rig, 12);
    return { disk, log, rig };
  }

  test("an erasure rewrites a sparse segment, with ranges in its holes and behind them", async () => {
    const { disk, log, rig } = await beforeMerge();
    const { nextOffset } = rig.at("busy/0");
    addSecret(rig, "busy/0");
    addBallast(rig, 24);
    await rig.commit();
    await log.retention.reclaim.run();
    const runs = await log.entries.termRuns();
    rig.erase("wide/0", 0, 1);
    for (const from of [3, 30, nextOffset]) rig.erase("busy/0", from, from + 1);
    await rig.commit();
    log.entries.committed.hold(0);
    await log.retention.reclaim.run();
    assert.deepEqual(filesWithSecret(disk), []);
    assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
    await log.close();
    await reopen(rig, disk);
    await rig.commit();
    assert.deepEqual(await rig.log.entries.termRuns(), runs);
    assert.deepEqual(await rig.read("wide/0"), ["erased", "other"]);
    assert.equal((await rig.log.repairs.verify()).size, 0);
  });

  test("an erasure that commits after the merge has copied its record is finished in one round", async () => {
    const { disk, log, rig } = await beforeMerge();
    const hold = disk.hold({ kind: "sync", path: /\.merge\.tmp$/ });
    const merged = log.retention.reclaim.run();
    await hold.arrived;
    rig.erase("wide/0", 0, 1);
    await rig.commit();
    const { callCount } = disk;
    const erasing = log.retention.reclaim.run();
    await untilTurn(() => disk.callCount > callCount);
    assert.equal(log.retention.reclaimStatus.pendingErasures, 1);
    hold.release();
    await Promise.all([merged, erasing]);
    assert.deepEqual(filesWithSecret(disk), []);
    assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
  });

  test("a search of removed batches continues in the merged segment", async () => {
    const { log, rig } = await beforeMerge();
    const { topicId } = rig.at("wide/0");
    // The batch stays, because its second record is live.
    rig.removeBefore("wide/0", 1);
    await rig.commit();
    let count = 0;
    const found: number[] = [];
    const sought = [rig.at("busy/0").topicId, topicId];
    for await (const each of log.entries.committed.removedBatches(sought)) {
      if (count++ === 0) await log.retention.reclaim.run();
      found.push(each.topicId);
    }
    assert.ok(found.includes(topicId));
  });
});
