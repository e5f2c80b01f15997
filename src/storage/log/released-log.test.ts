import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { appendBatch, appendToTopic, DIRECTORY, prepare } from "../../../test/log/workload.ts";
import { seededRandom } from "#base";
import { Log } from "#clients/embedded";
import { realLogOf } from "./released-log.ts";

/** Those of 0.4.0. Programs use them, so none is removed, and a new one would be a new promise. */
const MEMBERS =
  `admission append close commitIndex committedEntries committedTopics conflictWith control
  damage entryAt failure findTopicFront firstIndex forgetDeletions formerState hardState
  hiddenDamage isTruncating lastAppendedAt lastConfiguration lastIndex lastTerm logStartAt
  lowestOffset nextOffset offsetAtTime olderThan partition planBatchRemovals planExpiry
  planRetention planTopicRemovals planTotalCut prefixMarker readBatches readCached
  readEntries reclaim reclaimStatus recovery removalBefore repair reset resetCold
  saveDeletions saveHardState segmentCount setCommitIndex sizeBytes space startAsOf startAt
  startReclaiming sync syncedIndex syncedOffset tailDamage termAt termRuns tiering topics
  truncateBack verify`.split(/\s+/);

/** A log of several segments with 30 records in `default`, one in each entry. All are committed. */
async function openFilled(): Promise<{ readonly log: Log; readonly disk: FaultDisk }> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const sizes = { segmentBytesMax: 1_500, freeBytesMin: 0, scrubBytesPerSecond: 0 };
  const log = await Log.open({ directory: DIRECTORY, disk, clock: new ManualClock(), ...sizes });
  for (let count = 0; count < 30; count++) appendBatch(realLogOf(log), [`value${count}.`]);
  await log.sync();
  log.setCommitIndex(30);
  return { log, disk };
}

test("the released Log has the members of 0.4.0, and no others", async () => {
  await using log = (await openFilled()).log;
  const found = [...Object.keys(log), ...Object.getOwnPropertyNames(Log.prototype)];
  assert.deepEqual(found.filter((name) => name !== "constructor").sort(), MEMBERS);
  assert.ok(log instanceof Log);
  assert.equal(Log.name, "Log");
});

test("the released Log appends, and reads by index and by offset", async () => {
  await using log = (await openFilled()).log;
  const last = (await log.entryAt(29)) ?? assert.fail();
  const next = { ...last, index: 31, baseOffset: 30, term: 2, appendedAt: 77 };
  assert.equal(log.conflictWith(next), undefined);
  log.append(next);
  assert.deepEqual(
    [log.firstIndex, log.lastIndex, log.lastTerm, log.lastAppendedAt],
    [1, 31, 2, 77],
  );
  assert.deepEqual([log.lowestOffset, log.syncedOffset, log.nextOffset], [0, 30, 31]);
  assert.deepEqual(
    [log.syncedIndex, log.commitIndex, log.committedEntries.lastIndex],
    [30, 30, 30],
  );
  await log.sync();

  const options = { maxBytes: 1, limitOffset: 30 };
  assert.deepEqual(await log.readBatches(29, options), [new Uint8Array(last.payload)]);
  assert.equal(log.readCached(29, options)?.length, 1);
  assert.deepEqual(await log.readEntries(30, { maxBytes: 1 }), [last]);
  assert.equal(await log.offsetAtTime(5), 4);
  assert.equal(await log.termAt(31), 2);
  assert.deepEqual((await log.termRuns()).at(-1), { fromIndex: 31, term: 2 });
  assert.equal(await log.lastConfiguration(0, 30), undefined);
  assert.equal((await log.prefixMarker())?.firstIndex, 1);
  assert.ok(
    log.segmentCount > 2 && log.sizeBytes > 3_000 && log.space.freeBytes > log.space.reserveBytes,
  );
  assert.deepEqual(
    [log.admission(), log.failure, log.recovery.tornBytes],
    [undefined, undefined, 0],
  );

  await log.saveHardState({ ...log.hardState, term: 5 });
  assert.equal(log.hardState.term, 5);
  await log.close();
  assert.throws(() => log.append(next), { code: "CLOSED" });
});

test("the released Log plans and applies retention", async () => {
  await using log = (await openFilled()).log;
  assert.equal(await log.startAsOf(30), undefined);
  log.startReclaiming();
  assert.deepEqual([log.planRetention(0), await log.planExpiry(0)], [undefined, undefined]);
  assert.deepEqual([await log.planTopicRemovals(0), await log.planBatchRemovals(0)], [[], []]);
  assert.ok(log.olderThan(1, 1_000).to <= 1_000);
  assert.ok(((await log.planTotalCut({ bytesMax: 1, cutIndex: 0 }))?.offset ?? 0) > 0);
  await log.findTopicFront();
  const start = log.logStartAt(20);
  while ((await log.startAt(start)) > 0);
  assert.deepEqual([log.firstIndex, log.lowestOffset], [start.index, 20]);
  await log.reclaim();
  assert.deepEqual([log.reclaimStatus.pendingErasures, log.tiering.status.coldSegments], [0, 0]);
});

test("the released Log has topics", async () => {
  await using log = (await openFilled()).log;
  appendToTopic(realLogOf(log));
  await log.sync();
  assert.deepEqual([log.topics.size, log.committedTopics.table.size], [1, 0]);
  log.setCommitIndex(log.lastIndex);
  const partition = log.committedTopics.table.named("orders")?.partitions[0] ?? assert.fail();
  const { highWatermark } = log.partition(partition);
  assert.equal(highWatermark, partition.nextOffset);
  assert.equal((await log.removalBefore(partition, highWatermark)).offset, highWatermark);
  assert.ok(log.control.featureLevel > 0);
});

test("the released Log repairs damage", async () => {
  const { log, disk } = await openFilled();
  const entries = await log.readEntries(1, { maxBytes: 1e6 });
  const path = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
  disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf("value1."));
  assert.deepEqual([...(await log.verify()).keys()], [path]);
  assert.deepEqual([log.damage.length, log.tailDamage.length, log.hiddenDamage.length], [1, 0, 0]);
  assert.equal(
    await log.repair((from, to) => Promise.resolve(entries.slice(from - 1, to)), 30),
    true,
  );
  assert.deepEqual(log.damage, []);
  await log.close();
});

test("the released Log is truncated and replaced", async () => {
  await using log = (await openFilled()).log;
  const marker = (await log.prefixMarker()) ?? assert.fail();
  appendBatch(realLogOf(log), ["uncommitted"]);
  await log.saveDeletions();
  await log.truncateBack(31);
  assert.deepEqual([log.lastIndex, log.isTruncating], [30, false]);
  assert.deepEqual((await log.formerState())?.logStart, log.control.logStart);
  await log.forgetDeletions();
  assert.equal(await log.formerState(), undefined);
  await assert.rejects(log.resetCold(undefined as never, marker), /only an empty log/);
  await log.reset({ ...marker, firstIndex: 101, previousTerm: 1, nextOffset: 50 });
  assert.deepEqual([log.firstIndex, log.lowestOffset], [101, 50]);
});
