/** Topics on damaged disks, and beside entries that are not committed. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import type { TestContext } from "node:test";
import { FaultDisk } from "../../sim/disk/index.ts";
import {
  encodeBatch,
  NO_MEMBERS,
  ProglogError,
  seededRandom,
  stampBatch,
  systemClock,
} from "../../src/base/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import type { EmbeddedLog } from "../../src/clients/embedded/index.ts";
import { EmbeddedRetention } from "../../src/clients/embedded/retention.ts";
import { EmbeddedWriter } from "../../src/clients/embedded/writer.ts";
import {
  encodeLogStart,
  encodeParts,
  encodeRemovals,
  ENTRY_TYPE,
  offsetsOf,
} from "../../src/storage/log/index.ts";
import type { Log, Partition, SideState } from "../../src/storage/log/index.ts";
import { Appender } from "../../src/storage/log/appender.ts";
import { Segment } from "../../src/storage/log/segment/segment.ts";
import { LogState } from "../../src/storage/log/topics/log-state.ts";
import { appendBatch, createTopic, DIRECTORY, openOn, prepare, put } from "./workload.ts";

/** Appends and commits batches of one record each. */
async function fill(log: Log, to: readonly Partition[], rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    for (const { topicId, partition, nextOffset } of to) {
      const value = new TextEncoder().encode(`${topicId} ${nextOffset} ${"x".repeat(90)}`);
      const batch = encodeBatch([{ value }], { nowMs: 1 });
      stampBatch(batch, nextOffset, 1);
      put(log, ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition, batch }]));
    }
    await log.sync();
  }
  log.setCommitIndex(log.lastIndex);
}

/** The offsets that can be read; damaged ranges are skipped as the error says. */
async function offsetsIn(log: Log, name: string): Promise<number[]> {
  const partition = log.committedTopics.table.named(name)?.partitions[0] as Partition;
  const reads = log.records.partition(partition);
  const limitOffset = reads.highWatermark;
  const offsets: number[] = [];
  for (let next = reads.lowestOffset; next < limitOffset;) {
    try {
      for (const batch of await reads.readBatches(next, { maxBytes: 400, limitOffset })) {
        const { from, to } = offsetsOf(batch);
        assert.equal(from, next, "no batch is skipped");
        offsets.push(from);
        next = to;
      }
    } catch (error) {
      assert.ok(error instanceof ProglogError && error.code === "DATA_LOSS", String(error));
      const end = Number(error.details["to_offset"]);
      assert.ok(end > next && end <= limitOffset, `${next} to ${end}`);
      next = end;
    }
  }
  return offsets;
}

const ROUNDS = 24;
const ALL = Array.from({ length: ROUNDS }, (_, offset) => offset);

async function filled(): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk);
  await fill(log, [createTopic(log, "a"), createTopic(log, "b")], ROUNDS);
  assert.ok(log.entries.segmentCount > 4);
  await log.close();
  return disk;
}

function filesOf(disk: FaultDisk, extension: string): string[] {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(extension));
  return names.map((name) => `${DIRECTORY}/${name}`);
}

test("a damaged entry costs a topic only its own records, and is noted for repair", async () => {
  const disk = await filled();
  for (const path of filesOf(disk, ".log").slice(0, -1)) {
    const { length } = disk.medium.bytes(path);
    for (let byte = 5; byte < length; byte += Math.ceil(length / 4)) {
      const damaged = disk.clone();
      damaged.medium.flipBit(path, byte * 8);
      const log = await openOn(damaged);
      const found = [await offsetsIn(log, "a"), await offsetsIn(log, "b")];
      const lost = found.flatMap((offsets) => ALL.filter((offset) => !offsets.includes(offset)));
      assert.ok(lost.length <= 2, `${path}, byte ${byte}: ${lost.join()}`);
      if (lost.length > 0) assert.equal(log.repairs.damage.length, 1);
    }
  }
});

function damageMiddle(disk: FaultDisk, path: string): void {
  const { length } = disk.medium.bytes(path);
  for (const share of [0.4, 0.5, 0.6]) disk.medium.flipBit(path, Math.floor(share * length) * 8);
}

test("damage behind the commit index of a start leaves the committed topics complete", async () => {
  const disk = await filled();
  damageMiddle(disk, filesOf(disk, ".log")[1] as string);
  const log = await openOn(disk);
  await log.startAsOf(1);
  log.setCommitIndex(log.lastIndex);
  assert.equal(log.committedTopics.table.isIncomplete, false);
  assert.deepEqual(log.committedTopics.table.encode(), log.topics.encode());
});

function endOf({ committedTopics }: Log, name: string): number | undefined {
  return committedTopics.table.named(name)?.partitions[0]?.nextOffset;
}

test("the committed topics are exact after a repair, wherever the damage lay at the start", async () => {
  const disk = await filled();
  const source = await openOn(disk.clone());
  const paths = filesOf(disk, ".log").slice(1, 3);
  const damaged = disk.clone();
  for (const path of paths) damageMiddle(damaged, path);
  for (let commitIndex = 1; commitIndex < source.lastIndex; commitIndex++) {
    const logs = [await openOn(damaged.clone()), await openOn(disk.clone())] as const;
    const [log, intact] = logs;
    for (const each of logs) {
      // The last fence has a higher one.
      Object.defineProperty(each, "commitIndex", { value: commitIndex });
      await each.startAsOf(commitIndex);
      createTopic(each, "later");
    }
    await log.repairs.verify();
    const isExact = (): boolean =>
      ["a", "b"].every((name) => endOf(log, name) === endOf(intact, name));
    assert.ok(log.committedTopics.lacksEntries || isExact(), `unmarked at ${commitIndex}`);
    for (const path of paths) {
      const isRepaired = await log.repairs.run(
        (from, toIndex) => source.entries.read(from, { maxBytes: 1, toIndex }),
        commitIndex,
      );
      assert.ok(isRepaired, path);
    }
    assert.equal(log.committedTopics.lacksEntries, false);
    for (let index = commitIndex; index <= log.lastIndex; index++) {
      for (const each of logs) each.setCommitIndex(index);
      assert.deepEqual(
        log.committedTopics.table.encode(),
        intact.committedTopics.table.encode(),
        `at ${index}, after a start at ${commitIndex}`,
      );
    }
  }
});

test("an earlier loss does not keep the committed topics from being completed", async () => {
  const disk = await filled();
  const former = await openOn(disk);
  former.topics.lost([]);
  await fill(former, [createTopic(former, "c")], ROUNDS);
  await former.close();
  damageMiddle(disk, filesOf(disk, ".log")[1] as string);
  const log = await openOn(disk);
  await log.startAsOf(1);
  log.setCommitIndex(log.lastIndex);
  assert.ok(log.topics.isIncomplete);
  assert.deepEqual(log.committedTopics.table.encode(), log.topics.encode());
});

test("a log without topics is marked while it lacks the deletion of records", async () => {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const written = await openOn(disk);
  appendBatch(written, ["deleted"]);
  const deletion = encodeLogStart(
    { ...written.control.logStart, offset: 1 },
    written.control.featureLevel,
  );
  put(written, ENTRY_TYPE.logStart, deletion);
  const commitIndex = written.lastIndex;
  for (let round = 0; round < ROUNDS; round++) {
    appendBatch(written, ["x".repeat(90)]);
    await written.sync();
  }
  await written.close();
  const source = await openOn(disk.clone());
  const [path = ""] = filesOf(disk, ".log");
  disk.medium.flipBit(path, Buffer.from(disk.medium.bytes(path)).indexOf(deletion) * 8);

  const stateOf = (log: Log) => [log.records.lowestOffset, log.committedTopics.lacksEntries];
  const repaired = await startedAt(disk, commitIndex);
  assert.deepEqual(stateOf(repaired), [0, true]);
  await repaired.repairs.verify();
  await repaired.repairs.run(
    (from, toIndex) => source.entries.read(from, { maxBytes: 1, toIndex }),
    0,
  );
  assert.deepEqual(stateOf(repaired), [1, false]);
  // The mark also ends without a repair, when the state at the end of the log is committed.
  const committed = await startedAt(disk, commitIndex);
  committed.setCommitIndex(committed.lastIndex);
  assert.deepEqual(stateOf(committed), [1, false]);
});

/** A log of three voters after a crash, whose active segment has all entries, and an intact copy. */
async function withDamagedTail(): Promise<{ damaged: FaultDisk; intact: FaultDisk }> {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk, ONE_SEGMENT);
  const voters = [1, 2, 3].map((replicaId) => ({ replicaId, name: String(replicaId) }));
  await log.saveHardState({ ...log.hardState, configuration: { ...NO_MEMBERS, voters } });
  const a = createTopic(log, "a");
  await fill(log, [a], 2);
  await fill(log, [a, createTopic(log, "lost-topic")], 2);
  await fill(log, [createTopic(log, "b")], 2);
  const damaged = disk.clone();
  const intact = disk.clone();
  await log.close();
  const [path = ""] = filesOf(damaged, ".log");
  damaged.medium.flipBit(path, Buffer.from(damaged.medium.bytes(path)).indexOf("lost-topic") * 8);
  return { damaged, intact };
}

const ONE_SEGMENT = { segmentBytesMax: 2 ** 20 };

async function startedAt(disk: FaultDisk, commitIndex: number): Promise<Log> {
  const log = await openOn(disk.clone(), ONE_SEGMENT);
  // The stored commit index is higher, and cannot be lowered. A call shows the appender that has it.
  const spy = mock.method(Appender.prototype, "setCommitIndex").mock;
  log.setCommitIndex(0);
  Object.defineProperty(spy.calls[0]?.this, "commitIndex", { value: commitIndex });
  spy.restore();
  await log.startAsOf(commitIndex);
  return log;
}

test("damage in the tail marks the committed topics until its repair, unless it is not committed", async () => {
  const { damaged, intact } = await withDamagedTail();
  const source = await openOn(intact.clone(), ONE_SEGMENT);
  const lostIndex = source.topics.named("lost-topic")?.id as number;
  for (let commitIndex = 1; commitIndex <= source.lastIndex; commitIndex++) {
    const log = await startedAt(damaged, commitIndex);
    const { committedTopics } = log;
    assert.equal(committedTopics.lacksEntries, commitIndex >= lostIndex, `at ${commitIndex}`);
    await log.repairs.run(
      (from, toIndex) => source.entries.read(from, { maxBytes: 1, toIndex }),
      Number.MAX_SAFE_INTEGER,
    );
    assert.equal(committedTopics.lacksEntries, false);
    const exact = await startedAt(intact, commitIndex);
    assert.deepEqual(committedTopics.table.encode(), exact.committedTopics.table.encode());
  }
});

test("entries that replace damaged ones in the tail are committed without a mark", async () => {
  const { damaged } = await withDamagedTail();
  const log = await startedAt(damaged, 2);
  await log.truncation.removeFrom(3);
  for (const name of ["c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n"]) {
    await fill(log, [createTopic(log, name)], 1);
    assert.equal(log.committedTopics.lacksEntries, false, name);
  }
  assert.deepEqual(log.committedTopics.table.encode(), log.topics.encode());
});

for (const extension of [".side", ".parts", ".index"]) {
  test(`a damaged ${extension} of any segment costs no record of a topic`, async () => {
    const disk = await filled();
    // The file of the first segment is the log's only copy of the state before it.
    for (const path of filesOf(disk, extension).slice(1)) {
      const { length } = disk.medium.bytes(path);
      for (let byte = 3; byte < length; byte += Math.ceil(length / 4)) {
        const damaged = disk.clone();
        damaged.medium.flipBit(path, byte * 8 + (byte % 8));
        const log = await openOn(damaged);
        assert.deepEqual(await offsetsIn(log, "a"), ALL, `${path}, byte ${byte}`);
        assert.deepEqual(await offsetsIn(log, "b"), ALL, `${path}, byte ${byte}`);
      }
    }
  });
}

test("segments with records of a topic that is not committed yet are kept", async () => {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk);
  createTopic(log, "first");
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  const { commitIndex } = log;
  const later = createTopic(log, "later");
  const setCommitIndex = log.setCommitIndex.bind(log);
  log.setCommitIndex = () => undefined;
  await fill(log, [later], ROUNDS);
  log.setCommitIndex = setCommitIndex;
  assert.equal(log.commitIndex, commitIndex);
  await log.retention.planTopicRemovals(1);
  const start = log.retention.logStartAt(log.nextOffset);
  log.setCommitIndex(log.lastIndex);
  while ((await log.retention.startAt(start)) > 0);
  assert.deepEqual(await offsetsIn(log, "later"), ALL);
});

test("records that were removed are not returned from memory", async () => {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk, { tailCacheBytesMax: 1e6 });
  const partition = createTopic(log, "a");
  await fill(log, [partition], ROUNDS);
  const removal = { topicId: partition.topicId, partition: 0, offset: 10, removedBytes: 0 };
  put(log, ENTRY_TYPE.removal, encodeRemovals([removal]));
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  const options = { maxBytes: 1, limitOffset: ROUNDS };
  const reads = log.records.partition(partition);
  await assert.rejects(reads.readBatches(9, options), { code: "OFFSET_OUT_OF_RANGE" });
  assert.equal((await reads.readBatches(10, options)).length, 1);
});

test("a state above the log that begins like one with topics is restored", () => {
  const above = new Uint8Array([2, 0, 0, 0, 1, 0, 0, 0, 7, 7]);
  let restored: Uint8Array = above;
  const state: SideState = {
    apply: () => undefined,
    encode: () => above,
    restore: (bytes) => (restored = bytes.slice()),
  };
  const encoded = new LogState(state).encode();
  restored = new Uint8Array(0);
  new LogState(state).restore(encoded);
  assert.deepEqual(restored, above);
});

test("the next entry is no conflict while a full disk makes the log compute its topics again", async () => {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  let onRestore = (): void => undefined;
  const state = {
    apply: () => undefined,
    encode: () => new Uint8Array(),
    restore: () => onRestore(),
  };
  await using log = await openOn(disk, { state });
  const partition = createTopic(log, "a");
  await fill(log, [partition], 2);
  const batch = encodeBatch([{ value: null }], { nowMs: 1 });
  stampBatch(batch, 3, 1);
  const payload = encodeParts([{ topicId: partition.topicId, partition: 0, batch }]);
  const place = { index: log.lastIndex + 2, term: 1, baseOffset: 0, appendedAt: 0, recordCount: 0 };
  const next = { ...place, type: ENTRY_TYPE.topicRecords, payload };
  const conflicts: (string | undefined)[] = [];
  onRestore = () => void conflicts.push(log.entries.conflictWith(next));
  disk.inject({ kind: "write" }, { error: "ENOSPC" });
  await assert.rejects(fill(log, [partition], 1), { code: "RESOURCE_EXHAUSTED" });
  assert.deepEqual(conflicts, [undefined]);
  assert.match(log.entries.conflictWith(next) ?? "", /expects offset 2, not 3/);
});

/** Runs `work` at the next read of a segment, which a log does to compute its topics again. */
function atNextScan(t: TestContext, work: () => void): void {
  const scan = t.mock.method(Segment.prototype, "scan", function (this: Segment, options: never) {
    scan.mock.restore();
    work();
    return this.scan(options);
  });
}

async function openWithOrders(): Promise<{ disk: FaultDisk; log: EmbeddedLog }> {
  const disk = new FaultDisk({ random: seededRandom(5) });
  const log = await openLog("/data", { disk, freeBytesMin: 0, segmentBytesMax: 64_000 });
  await log.createTopic("orders", { partitions: 2 });
  await log.topic("orders", { partition: 0 }).append([{ value: "first" }]);
  return { disk, log };
}

test("the topics stay complete if the disk is too full for the new segment of an erasure", async (t) => {
  const opened = await openWithOrders();
  await using log = opened.log;
  await log.topic("orders", { partition: 0 }).erase(0);
  const restore = t.mock.method(log.storage.topics, "restore");
  const fault = opened.disk.inject(
    { kind: "write", path: ".side.tmp", always: true },
    { error: "ENOSPC" },
  );
  await log.reclaim();
  assert.equal(log.storage.entries.segmentCount, 1);
  // A leader has nothing to write meanwhile, so it would decide appends from the incomplete table.
  assert.equal(restore.mock.callCount(), 0);
  fault.remove();
  await log.reclaim();
  assert.equal(log.storage.entries.segmentCount, 2);
  assert.deepEqual(await log.topic("orders", { partition: 0 }).append([{ value: "next" }]), {
    baseOffset: 1,
  });
});

test("just after a full disk, an embedded log refuses appends for that reason and deletes topics", async (t) => {
  const opened = await openWithOrders();
  await using log = opened.log;
  const append = (): Promise<unknown> =>
    log.topic("orders", { partition: 1 }).append([{ value: "a" }]);
  const full = { code: "RESOURCE_EXHAUSTED" };
  let calls: Promise<unknown> | undefined;
  atNextScan(t, () => {
    fault.remove();
    calls = Promise.all([assert.rejects(append(), full), log.deleteTopic("orders")]);
  });
  const fault = opened.disk.inject(
    { kind: "write", path: ".log", always: true },
    { error: "ENOSPC" },
  );
  await assert.rejects(append(), full);
  await calls;
  assert.deepEqual(log.topics(), []);
});

test("retention continues after a pass that ends just after a full disk", async (t) => {
  const opened = await openWithOrders();
  await using log = opened.log;
  const after = t.mock.fn(() => () => undefined);
  const writer = new EmbeddedWriter(log.storage, { ...systemClock, after });
  const retention = new EmbeddedRetention(writer, { retentionBytes: 0, retentionMs: 0 });
  atNextScan(t, () => retention.schedule());
  opened.disk.inject({ kind: "write", path: ".log", always: true }, { error: "ENOSPC" });
  await assert.rejects(log.append([{ value: "a" }]), { code: "RESOURCE_EXHAUSTED" });
  assert.equal(after.mock.callCount(), 1);
});
