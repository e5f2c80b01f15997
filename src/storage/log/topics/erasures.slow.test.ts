import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { makeFolder } from "../../../../test/support/program.ts";
import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  below,
  checkBatchChecksum,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  hasErasedRecords,
  readBatchHeader,
  replaceRecords,
  seededRandom,
} from "#base";
import { inflateBounded as inflate } from "#storage/compression";
import { openLog } from "../../../clients/embedded/open-log.ts";
import type { EmbeddedLog } from "../../../clients/embedded/open-log.ts";
import type { Disk } from "../disk/disk.ts";
import { realDisk } from "../disk/real-disk.ts";
import { eraseRecords } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import { encodeRemovals, REMOVALS_MAX } from "../index.ts";
import { erasedRangesMax } from "../limits.ts";
import { Erasures } from "./erasures.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const text = (value: Uint8Array | null): string | null => value && Buffer.from(value).toString();

test("the ranges are those of a simple model, also after they were stored", () => {
  const random = seededRandom(7);
  const ids = [
    { topicId: 0, partition: 0 },
    { topicId: 5, partition: 0 },
    { topicId: 5, partition: 3 },
  ];
  let erasures = new Erasures();
  const model = ids.map(() => new Set<number>());
  for (let step = 0; step < 2_000; step++) {
    const at = below(random, ids.length);
    const id = ids[at] as PartitionId;
    const offsets = model[at] as Set<number>;
    const from = below(random, 2_000);
    const to = from + 1 + below(random, 8);
    erasures.add({ ...id, from, to, index: step });
    for (let offset = from; offset < to; offset++) offsets.add(offset);
    const found = erasures.within(id, { from: 500, to: 900 });
    const listed = found.flatMap((range) =>
      Array.from({ length: range.to - range.from }, (_, i) => range.from + i),
    );
    const expected = [...offsets].filter((offset) => offset >= 500 && offset < 900);
    assert.deepEqual(
      listed,
      expected.sort((a, b) => a - b),
    );
    if (step % 100 > 0) continue;
    const encoded = new Uint8Array(3 + erasures.encodedBytes);
    erasures.encodeInto(encoded, 3);
    const restored = new Erasures();
    assert.equal(restored.restoreFromEnd(encoded), 3);
    assert.deepEqual(restored.all, erasures.all);
    erasures = restored;
  }
  const later = erasures.all.filter(({ index }) => index >= 1_950);
  assert.ok(later.length > 0 && later.length < erasures.count);
  erasures.removeBefore(1_950);
  assert.deepEqual(erasures.all, later);
});

describe("an erased record", () => {
  const records = [
    { key: bytes("k"), value: bytes("one"), timestampMs: 1_000 },
    { value: null, timestampMs: 1_000 },
    { value: bytes(""), headers: [{ key: "h", value: null }], timestampMs: 5_000 },
    { value: bytes("two".repeat(100)), timestampMs: 9_000 },
  ];
  const stamp = { id: 3, epoch: 1, sequence: 4 };
  const plain = encodeBatch(records, { nowMs: 1, baseOffset: 10, stamp, leaderEpoch: 2 });
  const packed = replaceRecords(
    plain,
    gzipSync(plain.subarray(BATCH_OVERHEAD_BYTES)),
    BATCH_CODEC.gzip,
  );

  for (const [name, batch] of Object.entries({ plain, packed })) {
    test(`has only its offset and time in a ${name} batch`, async () => {
      const erased = await eraseRecords(batch, [
        { from: 0, to: 11 },
        { from: 12, to: 13 },
      ]);
      assert.ok(hasErasedRecords(erased) && !hasErasedRecords(batch));
      const [one, , three, four] = decodeBatch(erased, { inflate });
      const nothing = { key: null, value: null, headers: [] };
      assert.deepEqual(one, { offset: 10, timestampMs: 1_000, ...nothing });
      assert.deepEqual(three, { offset: 12, timestampMs: 5_000, ...nothing });
      assert.deepEqual(four, decodeBatch(plain)[3]);
      const header = readBatchHeader(erased);
      checkBatchChecksum(erased, header);
      assert.deepEqual([header.producerId, header.baseSequence, header.leaderEpoch], [3, 4, 2]);
      // A repetition finds nothing to do.
      assert.equal(await eraseRecords(erased, [{ from: 0, to: 13 }]), erased);
    });
  }

  test("without content stays as it is", async () => {
    assert.equal(await eraseRecords(plain, [{ from: 11, to: 12 }]), plain);
    assert.equal(BATCH_ATTRIBUTES.erased & BATCH_ATTRIBUTES.knownMask, 0);
  });
});

async function valuesOf(log: Pick<EmbeddedLog, "records">): Promise<(string | null)[]> {
  const values: (string | null)[] = [];
  for await (const { value } of log.records()) values.push(text(value));
  return values;
}

function timesOnDisk(directory: string, secret: string): number {
  const folder = join(directory, "logs", "default");
  return readdirSync(folder)
    .map((name) => readFileSync(join(folder, name), "latin1").split(secret).length - 1)
    .reduce((sum, count) => sum + count);
}

for (const topic of ["default", "people"]) {
  test(`records of the topic ${topic} are erased for readers, and then on the disk`, async (t) => {
    const directory = makeFolder(t);
    const options = { freeBytesMin: 0, reclaimBytesPerSecond: 0 };
    let log = await openLog(directory, options);
    const append = (value: string) => log.topic(topic).append([{ value: bytes(value) }]);
    const values = ["a", "secret 1", "b", "secret 2", "c"];
    for (const value of values) await append(value);
    await log.topic(topic).erase(1);
    await append("d");
    await log.topic(topic).erase(3, 4);
    const left = ["a", null, "b", null, "c", "d"];
    assert.deepEqual(await valuesOf(log.topic(topic)), left);
    assert.equal((await log.topic(topic).read(1)).value, null);
    await log.close();
    assert.equal(timesOnDisk(directory, "secret"), 2);

    log = await openLog(directory, options);
    assert.deepEqual(await valuesOf(log.topic(topic)), left);
    // The erasures are after the fourth record, and stay in force.
    if (topic === "default") await log.truncateBack(5);
    await log.storage.retention.reclaim.run();
    assert.equal(timesOnDisk(directory, "secret"), 0);
    assert.deepEqual(
      await valuesOf(log.topic(topic)),
      topic === "default" ? left.slice(0, 5) : left,
    );
    await append("e");
    await log.close();

    log = await openLog(directory, options);
    assert.equal((await valuesOf(log.topic(topic))).at(-1), "e");
    assert.equal((await log.storage.repairs.verify()).size, 0);
    await assert.rejects(log.topic(topic).erase(99), { code: "OFFSET_OUT_OF_RANGE" });
    await assert.rejects(log.topic(topic).erase(3, 3), { code: "INVALID_ARGUMENT" });
    await log.close();
  });
}

test("after an erasure, the other recent records are still read from memory", async (t) => {
  await using log = await openLog(makeFolder(t), { freeBytesMin: 0 });
  for (const name of ["default", "people", "orders"]) {
    for (const value of ["a", "b", "c"]) await log.topic(name).append([{ value: bytes(value) }]);
  }
  await log.topic("people").erase(1);
  const options = { maxBytes: 1, limitOffset: 3 };
  const cachedOffsets = (name: string) => {
    const { records, topics } = log.storage;
    const partition = topics.named(name)?.partitions[0];
    const reads = partition === undefined ? records : records.partition(partition);
    return [0, 1, 2].filter((offset) => reads.readCached(offset, options) !== undefined);
  };
  assert.deepEqual(cachedOffsets("people"), [0, 2]);
  assert.deepEqual(cachedOffsets("orders"), [0, 1, 2]);
  assert.deepEqual(cachedOffsets("default"), [0, 1, 2]);
});

test("the content of an erased record leaves the disk, also if its topic is deleted, or the first attempt fails", async (t) => {
  const directory = makeFolder(t);
  let failures = 0;
  const disk: Disk = {
    ...realDisk,
    open: (path, mode) => {
      if (failures === 0 && path.endsWith(".rewrite.tmp")) {
        failures += 1;
        return Promise.reject(Object.assign(new Error("EIO: i/o error"), { code: "EIO" }));
      }
      return realDisk.open(path, mode);
    },
  };
  await using log = await openLog(directory, { disk, freeBytesMin: 0, reclaimBytesPerSecond: 0 });
  await log.append(Array.from({ length: 100 }, () => ({ value: new Uint8Array(1_000) })));
  await log.topic("people").append([{ value: bytes("secret") }]);
  await log.topic("people").erase(0);
  await log.deleteTopic("people");
  await assert.rejects(log.storage.retention.reclaim.run(), /EIO/);
  assert.equal(log.engine.reclaimStatus.pendingErasures, 1);
  assert.equal(timesOnDisk(directory, "secret"), 1);
  await log.storage.retention.reclaim.run();
  assert.equal(log.engine.reclaimStatus.pendingErasures, 0);
  assert.equal(timesOnDisk(directory, "secret"), 0);
});

test("an erasure survives a truncation that removes its entry", async (t) => {
  const directory = makeFolder(t);
  await using log = await openLog(directory, { freeBytesMin: 0, reclaimBytesPerSecond: 0 });
  for (const value of ["secret", "b"]) await log.append([{ value: bytes(value) }]);
  await log.erase(0);
  await log.append([{ value: bytes("c") }]);
  await log.truncateBack(1);
  await log.storage.retention.reclaim.run();
  assert.equal(timesOnDisk(directory, "secret"), 0);
});

for (const name of ["default", "people"]) {
  test(`deleted records of ${name} are erased where they are still on the disk`, async (t) => {
    const directory = makeFolder(t);
    const options = { freeBytesMin: 0, reclaimBytesPerSecond: 0, segmentBytesMax: 16 * 1024 };
    await using log = await openLog(directory, options);
    const topic = log.topic(name);
    // The segments of the first records are deleted as a whole.
    for (let n = 0; n < 8; n++) await topic.append([{ value: new Uint8Array(9_000) }]);
    for (let n = 0; n < 8; n++) {
      await log.topic("kept").append([{ value: new Uint8Array(5_000) }]);
      await topic.append([{ value: bytes("secret") }]);
    }
    await topic.append([{ value: bytes("a") }]);
    await topic.truncateFront(16);
    await log.storage.retention.reclaim.run();
    assert.ok(timesOnDisk(directory, "secret") > 0);
    await topic.erase(0, 16);
    await log.storage.retention.reclaim.run();
    assert.equal(timesOnDisk(directory, "secret"), 0);
    assert.equal(log.engine.reclaimStatus.pendingErasures, 0);
    assert.deepEqual(await valuesOf(topic), ["a"]);
  });
}

test("a full table of an embedded log forgets removed records, also across a truncation", async (t) => {
  const directory = makeFolder(t);
  const options = { freeBytesMin: 0, reclaimBytesPerSecond: 0 };
  let log = await openLog(directory, options);
  await log.append([{ value: bytes("a") }]);
  await log.append([{ value: bytes("b") }]);
  await log.topic("people").append([{ value: bytes("secret") }]);
  const engine = log.storage;
  const topicId = engine.topics.named("people")?.id ?? assert.fail();
  for (let from = 0; from < 2 * erasedRangesMax; from += 2 * REMOVALS_MAX) {
    const rangeAt = (at: number) => ({
      topicId,
      partition: 0,
      from: from + 2 * at,
      to: from + 2 * at + 1,
    });
    const ranges = Array.from({ length: REMOVALS_MAX }, (_, at) => rangeAt(at));
    const { lastIndex, nextOffset: baseOffset, lastAppendedAt: appendedAt } = engine;
    const place = { index: lastIndex + 1, term: engine.hardState.term, baseOffset, appendedAt };
    engine.append({
      ...place,
      type: ENTRY_TYPE.removal,
      recordCount: 0,
      payload: encodeRemovals([], ranges),
    });
  }
  await engine.sync();
  await log.close();

  log = await openLog(directory, options);
  await assert.rejects(log.erase(0), { code: "RESOURCE_EXHAUSTED" });
  await log.append([{ value: bytes("c") }]);
  await log.deleteTopic("people");
  await log.erase(0);
  await log.truncateBack(2);
  await log.erase(1);
  assert.deepEqual(await valuesOf(log), [null, null]);
  await log.storage.retention.reclaim.run();
  assert.equal(timesOnDisk(directory, "secret"), 0);
  await log.close();
});
