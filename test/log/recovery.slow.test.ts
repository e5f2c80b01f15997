/** Faults of the log that random programs found, as separate tests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../sim/disk/index.ts";
import { ProglogError, seededRandom } from "../../src/base/index.ts";
import { encodeLogStart, ENTRY_TYPE } from "../../src/storage/log/index.ts";
import type { Log, LogStart } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { ManualClock } from "./manual-clock.ts";
import { appendBatch, DIRECTORY, openOn, prepare, readAll } from "./workload.ts";

const SMALL_SEGMENTS = { segmentBytesMax: 300 };

async function newDisk(seed = 1): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(seed) });
  await prepare(disk);
  return disk;
}

/** One entry per group, and several groups per segment of at most 300 bytes. */
async function append(log: Log, ...values: readonly string[]): Promise<void> {
  for (const value of values) {
    appendBatch(log, [value]);
    await log.sync();
  }
}

/** Values of which one fills a segment. */
function wide(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `wide ${i} ${"w".repeat(200)}`);
}

/** Runs the event loop until nothing happens without new input. */
function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

async function appendStart(log: Log, start: LogStart): Promise<void> {
  log.append({
    index: log.lastIndex + 1,
    term: 1,
    type: ENTRY_TYPE.logStart,
    baseOffset: log.nextOffset,
    appendedAt: log.lastAppendedAt,
    recordCount: 0,
    payload: encodeLogStart(start, log.control.featureLevel),
  });
  await log.sync();
}

test("truncate and close wait until entries without a requested fsync are durable", async () => {
  const disk = await newDisk();
  const log = await openOn(disk);
  await append(log, "a", "b");
  appendBatch(log, ["c"]);
  appendBatch(log, ["d"]);
  await log.truncation.removeFrom(4);
  assert.deepEqual((await readAll(log)).values, ["a", "b", "c"]);
  appendBatch(log, ["e"]);
  await log.close();
  assert.deepEqual((await readAll(await openOn(disk))).values, ["a", "b", "c", "e"]);
});

test("a segment without entries is never followed by another one with the same name", async () => {
  const disk = await newDisk();
  const clock = new ManualClock();
  const log = await openOn(disk, { ...SMALL_SEGMENTS, clock });
  await append(log, "a");
  await log.truncation.removeFrom(1);
  // After another idle fence, the segment has no room for the next entry.
  clock.advance(1000);
  await turn();
  await append(log, ...wide(2));
  const start = { index: 1, offset: 0, retentionBytes: 0, retentionMs: 1 };
  await appendStart(log, start);
  await log.retention.startAt(start);
  assert.deepEqual((await readAll(log)).values, wide(2));
  assert.deepEqual((await readAll(await openOn(disk.clone()))).values, wide(2));
});

for (const where of ["front", "back"] as const) {
  test(`a power cut keeps the order in which many segments are deleted at the ${where}`, async () => {
    const count = 22;
    const fill = async (seed: number): Promise<{ disk: FaultDisk; log: Log }> => {
      const disk = await newDisk(seed);
      const log = await openOn(disk, SMALL_SEGMENTS);
      await append(log, ...wide(count));
      if (where === "front") await appendStart(log, log.retention.logStartAt(count - 2));
      return { disk, log };
    };
    const cut = (log: Log): Promise<unknown> =>
      where === "front"
        ? log.retention.startAt(log.control.logStart)
        : log.truncation.removeFrom(3);
    for (let calls = 1; calls < 20; calls++) {
      const { disk, log } = await fill(calls);
      disk.stopAfter(disk.callCount + calls);
      await Promise.race([cut(log), disk.stopped]);
      const next = disk.crash({ keep: "random", directories: "random" });
      const { values, lowest } = await readAll(await openOn(next, SMALL_SEGMENTS));
      assert.deepEqual(values.slice(lowest), wide(count).slice(lowest, values.length));
      assert.ok(where === "back" ? values.length >= 2 : values.length === count);
    }
  });
}

test("entries are removed durably before they are reported as not appended", async () => {
  const disk = await newDisk();
  const log = await openOn(disk);
  await append(log, "a");
  disk.inject({ kind: "write", path: ".log" }, { error: "ENOSPC", keep: 1000 });
  for (const value of ["refused", "x".repeat(2000)]) appendBatch(log, [value]);
  let kinds: string[] = [];
  const told = log.sync().catch((error: unknown) => {
    kinds = disk.calls.filter(({ path }) => path.endsWith(".log")).map(({ kind }) => kind);
    throw error;
  });
  await assert.rejects(told, { code: "RESOURCE_EXHAUSTED", notAppended: true });
  assert.ok(kinds.lastIndexOf("sync") > kinds.lastIndexOf("truncate"), kinds.join());
  assert.deepEqual((await readAll(await openOn(disk.crash({ keep: "all" })))).values, ["a"]);
});

test("a damaged .side file of a later segment is rebuilt, and no record is lost", async () => {
  const disk = await newDisk();
  const log = await openOn(disk);
  const values = Array.from({ length: 20 }, (_, i) => `value ${i} ${"x".repeat(60)}`);
  await append(log, ...values);
  const { firstIndex } = log.entries;
  const side = disk.medium.names(DIRECTORY).findLast((name) => name.endsWith(".side")) ?? "";
  assert.ok(Number.parseInt(side, 10) > firstIndex, "there are several segments");
  const path = `${DIRECTORY}/${side}`;
  for (let bit = 0; bit < disk.medium.bytes(path).length * 8; bit += 13) {
    const damaged = disk.clone();
    damaged.medium.flipBit(path, bit);
    const found = await openOn(damaged);
    assert.deepEqual((await readAll(found)).values, values, `bit ${bit}`);
    await append(found, "next");
    const again = await openOn(damaged.crash({ keep: "none" }));
    assert.deepEqual((await readAll(again)).values, [...values, "next"], `bit ${bit}`);
  }
});

test("a truncation that is only in the page cache does not affect later appends", async () => {
  const values = ["a", "b", "c", "d", "e", "f"];
  for (let calls = 1; calls < 20; calls++) {
    for (let seed = 1; seed <= 5; seed++) {
      const disk = await newDisk(seed);
      const log = await openOn(disk);
      await append(log, ...values);
      disk.stopAfter(disk.callCount + calls);
      await Promise.race([log.truncation.removeFrom(4), disk.stopped]);
      const killed = disk.kill();
      const next = await openOn(killed);
      const { values: kept } = await readAll(next);
      await append(next, "later");
      const again = await openOn(killed.crash({ keep: "none" }));
      const what = `killed after ${calls} calls, seed ${seed}`;
      assert.deepEqual((await readAll(again)).values, [...kept, "later"], what);
    }
  }
});

for (const from of [3, 6]) {
  test(`with fsync relaxed a cut from ${from} and a power cut leave a shorter log, not a damaged one`, async () => {
    const values = ["a", "b", "c", "d", "e", "f"];
    for (let calls = 1; calls < 16; calls++) {
      const disk = await newDisk(calls);
      const clock = new ManualClock();
      const log = await openOn(disk, { fsync: false, clock });
      await append(log, ...values.slice(0, 4));
      clock.advance(1000);
      await turn();
      await log.saveHardState(log.hardState); // This fsyncs the mark too, which is in the same file.
      await append(log, ...values.slice(4));
      disk.stopAfter(disk.callCount + calls);
      await Promise.race([log.truncation.removeFrom(from), disk.stopped]);
      const next = await openOn(disk.crash({ keep: "none" }), { fsync: false });
      assert.deepEqual(next.repairs.recovery.damage, [], `stopped after ${calls} calls`);
      const found = await readAll(next);
      assert.deepEqual(found.values, values.slice(0, found.values.length));
      assert.ok(found.values.length >= Math.min(from - 1, 4));
    }
  });
}

test("with relaxed fsync, everything since the last fsync is written again after a failed one", async () => {
  const disk = await newDisk();
  const clock = new ManualClock();
  const options = { fsync: false, clock, segmentBytesMax: 1 << 20 };
  const log = await openOn(disk, options);
  const values = wide(30); // Three pages.
  await append(log, ...values);
  disk.inject({ kind: "sync" }, { error: "EIO" });
  clock.advance(1000);
  await turn();
  assert.equal(log.failure?.code, "STORAGE_FAILED");
  const restarted = disk.clone();
  assert.deepEqual((await readAll(await openOn(restarted, options))).values, values);
  const cut = restarted.crash({ keep: "none" });
  assert.deepEqual((await readAll(await openOn(cut, options))).values, values);
});

test("a truncated log start is no longer in force", async () => {
  const disk = await newDisk();
  const log = await openOn(disk);
  await append(log, "a", "b", "c");
  await appendStart(log, log.retention.logStartAt(2));
  const again = await openOn(disk.kill());
  assert.equal(again.records.lowestOffset, 2);
  await again.truncation.removeFrom(4);
  assert.equal(again.records.lowestOffset, 0);
  assert.deepEqual((await readAll(again)).values, ["a", "b", "c"]);
});

for (const how of ["truncateBack", "reset"] as const) {
  test(`the log is unchanged if the disk has no space for the files that ${how} writes first`, async () => {
    const disk = await newDisk();
    const log = await openOn(disk, SMALL_SEGMENTS);
    const marker = await log.entries.prefixMarker();
    assert.ok(marker !== undefined);
    await append(log, ...wide(6));
    await appendStart(log, log.retention.logStartAt(2));
    while ((await log.retention.startAt(log.control.logStart)) > 0);
    await append(log, "a", "b");
    const before = await readAll(log);
    const cut = (): Promise<void> =>
      how === "reset" ? log.truncation.reset(marker) : log.truncation.removeFrom(log.lastIndex);
    const full = disk.inject({ kind: "write", path: ".tmp", always: true }, { error: "ENOSPC" });
    await assert.rejects(cut(), { code: "RESOURCE_EXHAUSTED", notAppended: true });
    assert.equal(full.hits, 1);
    assert.equal(log.failure, undefined);
    assert.deepEqual(
      disk.medium.names(DIRECTORY).filter((name) => name.endsWith(".tmp")),
      [],
    );
    assert.deepEqual(await readAll(log), before);
    assert.deepEqual(await readAll(await openOn(disk.clone().kill(), SMALL_SEGMENTS)), before);
    full.remove();
    await append(log, "c");
    await cut();
    const after = how === "reset" ? [] : before.values;
    assert.deepEqual((await readAll(log)).values, after);
  });
}

test("a full disk does not affect an idle log, which can still be closed", async () => {
  const disk = await newDisk();
  const clock = new ManualClock();
  const log = await openOn(disk, { clock });
  await append(log, "a", "b");
  disk.inject(
    { kind: ["write", "open"], path: /\.(log|side\.tmp|index|time)$/, always: true },
    { error: "ENOSPC", keep: 9 },
  );
  const before = disk.callCount;
  for (let i = 0; i < 40; i++) {
    clock.advance(20);
    await turn();
  }
  assert.ok(disk.callCount - before < 20, `${disk.callCount - before} calls of the disk`);
  assert.equal(log.failure, undefined);
  assert.deepEqual((await readAll(log)).values, ["a", "b"]);
  await log.close();
  const again = await openOn(disk.clone());
  assert.equal(again.repairs.recovery.tornBytes, 0);
  assert.deepEqual((await readAll(again)).values, ["a", "b"]);
});

test("a start fails with STORAGE_FAILED whichever disk call fails", async () => {
  const whole = await newDisk();
  await (await openOn(whole)).close();
  const killed = (await newDisk()).kill();
  for (const from of [killed, whole]) {
    for (let nth = 1; nth < 60; nth++) {
      const disk = from.clone();
      const injection = disk.inject({ nth }, { error: "EIO" });
      const failed = await openOn(disk).then(
        () => undefined,
        (error: unknown) => error,
      );
      if (injection.hits === 0) break;
      // Some failures are harmless: an index that is rebuilt, or unknown free space.
      const isOurs = failed instanceof ProglogError && failed.code === "STORAGE_FAILED";
      assert.ok(failed === undefined || isOurs, `call ${nth}: ${String(failed)}`);
    }
  }
});

test("a truncation whose disk call fails before a power cut happens completely or not at all", async () => {
  const cut = async (seed: number, nth: number): Promise<FaultDisk> => {
    const disk = await newDisk(seed);
    const log = await openOn(disk, { segmentBytesMax: 20_000 });
    // More than a page, because a partial truncation could leave valid frames after a gap.
    for (let i = 0; i < 40; i++) await append(log, `${i} ${"x".repeat(100)}`);
    const keepIndex = log.lastIndex - 25;
    disk.inject({ kind: ["sync", "truncate", "write"], nth }, { error: "EIO", keep: 100 });
    await log.truncation.removeFrom(keepIndex + 1).catch(() => undefined);
    await log.close().catch(() => undefined);
    return disk;
  };
  for (let nth = 1; nth <= 6; nth++) {
    for (let seed = 1; seed <= 12; seed++) {
      const disk = await cut(seed, nth);
      for (const crash of [
        { keep: "random", directories: "ordered", blockBytes: 512 },
        { keep: "random", blockBytes: 4096 },
        { keep: "none" },
      ] as const) {
        const again = await openOn(disk.crash(crash), { segmentBytesMax: 20_000 });
        const what = `call ${nth}, seed ${seed}, ${JSON.stringify(crash)}`;
        assert.deepEqual(again.repairs.recovery.damage, [], what);
        const { values } = await readAll(again);
        assert.ok(
          values.length === 40 || values.length === 15,
          `${what}: ${values.length} records`,
        );
        // Entries appended after the start must remain, whatever the earlier truncation did.
        await append(again, "after");
        await again.close();
      }
    }
  }
});

for (const when of ["between two pieces", "within a piece"] as const) {
  test(`after a truncation ${when} of the scrub, new entries are not reported as damage`, async () => {
    const disk = await newDisk();
    const clock = new ManualClock();
    const options = { clock, segmentBytesMax: 20_000, scrubBytesPerSecond: 8 * 6_000 };
    const log = await openOn(disk, options);
    await append(log, ...wide(100));
    const reading = when === "within a piece" && disk.hold({ kind: "read", path: ".log" });
    clock.advance(limits.scrubStepMs);
    await turn();
    await log.truncation.removeFrom(5);
    if (reading !== false) reading.release();
    const later = Array.from({ length: 30 }, (_, i) => `later ${i} ${"l".repeat(230)}`);
    await append(log, ...later);
    clock.advance(limits.scrubStepMs);
    await turn();
    assert.deepEqual(log.repairs.damage, []);
    assert.deepEqual((await readAll(log)).values, [...wide(4), ...later]);
  });
}

test("the scrub rewrites a damaged fence of a finished segment", async () => {
  const disk = await newDisk();
  const clock = new ManualClock();
  const log = await openOn(disk, { clock, segmentBytesMax: 2_000, scrubBytesPerSecond: 1e6 });
  await append(log, ...wide(20));
  const path = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
  const before = Buffer.from(disk.medium.bytes(path));
  const fences = fencePositions(before);
  assert.ok(fences.length > 1);
  const file = await disk.open(path, "write");
  for (const at of fences) await file.write(Uint8Array.of(before.readUInt8(at + 20) ^ 4), at + 20);
  await file.close();
  assert.notDeepEqual(Buffer.from(disk.medium.bytes(path)), before);
  clock.advance(limits.scrubStepMs);
  for (let turns = 0; turns < 100; turns++) await turn();
  assert.deepEqual(Buffer.from(disk.medium.bytes(path)), before);
  await log.close();
});

function fencePositions(segment: Buffer): number[] {
  const positions: number[] = [];
  for (let at = 0; at < segment.length; at += 8 + segment.readUInt32LE(at)) {
    if (segment.readUInt8(at + 44) === ENTRY_TYPE.fence) positions.push(at);
  }
  return positions;
}

/** Appends entries of one term in one group. */
async function appendNoops(log: Log, term: number, count: number): Promise<void> {
  for (let i = 0; i < count; i++) {
    const { lastIndex, nextOffset: baseOffset, lastAppendedAt: appendedAt } = log;
    const place = { index: lastIndex + 1, term, baseOffset, appendedAt };
    log.append({ ...place, type: ENTRY_TYPE.noop, recordCount: 0, payload: new Uint8Array(0) });
  }
  await log.sync();
}

for (const intactCount of [0, 1]) {
  test(`damaged entries ${intactCount === 0 ? "at the end of" : "inside"} a segment get the next known term, even after a roll`, async () => {
    const disk = await newDisk();
    const path = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
    const log = await openOn(disk);
    await appendNoops(log, 1, 1);
    const from = log.entries.sizeBytes;
    await appendNoops(log, 2, 2);
    const to = log.entries.sizeBytes;
    await appendNoops(log, 2, intactCount);
    await log.close();
    disk.medium.overwrite(path, from, new Uint8Array(to - from));
    await disk.unlink(path.replace(/log$/, "index"));
    for (let start = 0; start < 2; start++) {
      const again = await openOn(disk, { segmentBytesMax: 1 });
      assert.deepEqual((await again.entries.termRuns()).at(-1), { fromIndex: 2, term: 2 });
      await appendNoops(again, 2, 1);
      await again.close();
    }
  });
}

test("a segment that was truncated and has grown to its old length does not use its old index", async () => {
  const options = { segmentBytesMax: 350 };
  const checkTerms = async (disk: FaultDisk, what: string): Promise<void> => {
    const runs = await (await openOn(disk, options)).entries.termRuns();
    const terms = runs.map(({ fromIndex, term }) => `${term} from ${fromIndex}`);
    assert.equal(terms.join(), "0 from 0,1 from 1,3 from 2", what);
  };
  const fill = async (): Promise<{ disk: FaultDisk; log: Log }> => {
    const disk = await newDisk();
    const log = await openOn(disk, options);
    for (const term of [1, 2, 2]) await appendNoops(log, term, 1);
    return { disk, log };
  };
  const closed = await fill();
  await closed.log.close();
  closed.disk.medium.writeBack();
  const again = await openOn(closed.disk, options);
  await again.truncation.removeFrom(2);
  await appendNoops(again, 3, 2);
  await again.close();
  await checkTerms(closed.disk.crash({ keep: "none" }), "closed, and then the power was cut");

  for (let calls = 1; calls < 20; calls++) {
    const { disk, log } = await fill();
    await appendNoops(log, 2, 1);
    assert.equal(log.entries.segmentCount, 2);
    await log.truncation.removeFrom(2);
    await appendNoops(log, 3, 2);
    disk.stopAfter(disk.callCount + calls);
    await Promise.race([appendNoops(log, 3, 1), disk.stopped]);
    await checkTerms(disk.kill(), `killed after ${calls} calls, while the next segment is made`);
  }
});
