import assert from "node:assert/strict";
import { copyFile, mkdir, mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { decodeBatch, encodeBatch, ENTRY_TYPE, FEATURE_LEVEL_MAX, stampBatch } from "#base";
import type { Entry } from "#base";
import { writeBytesMax } from "../../base/limits.ts";
import { realDisk } from "./disk/real-disk.ts";
import { encodeLogStart } from "./format/log-start.ts";
import type { LogStart } from "./format/log-start.ts";
import { Log } from "./log.ts";
import type { LogOptions } from "./options.ts";

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** The next entry of a log: a batch of text records. */
function batchEntry(log: Log, values: readonly string[], appendedAt = 1): Entry {
  const payload = encodeBatch(
    values.map((value) => ({ value: text(value) })),
    { nowMs: appendedAt },
  );
  stampBatch(payload, log.nextOffset, 1);
  return {
    index: log.lastIndex + 1,
    term: 1,
    type: ENTRY_TYPE.records,
    baseOffset: log.nextOffset,
    appendedAt,
    recordCount: values.length,
    payload,
  };
}

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-log-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

const open = (directory: string, options: Partial<LogOptions> = {}): Promise<Log> =>
  Log.open({ directory, scrubBytesPerSecond: 0, freeBytesMin: 0, ...options });

async function valuesFrom(log: Log, offset: number): Promise<string[]> {
  const values: string[] = [];
  for (let at = offset; at < log.entries.syncedOffset;) {
    const options = { maxBytes: 1000, limitOffset: log.entries.syncedOffset };
    const batches = await log.records.readBatches(at, options);
    assert.ok(batches.length > 0, `records are read at ${at}`);
    for (const batch of batches) {
      for (const record of decodeBatch(batch)) {
        if (record.offset < at) continue;
        assert.equal(record.offset, at, "offsets have no gaps");
        values.push(new TextDecoder().decode(record.value ?? undefined));
        at++;
      }
    }
  }
  return values;
}

const numbered = (count: number): string[] =>
  Array.from({ length: count }, (_, i) => `record ${i} ${"x".repeat(i % 50)}`);

async function fill(log: Log, values: readonly string[], perBatch = 3): Promise<void> {
  for (let i = 0; i < values.length; i += perBatch) {
    log.append(batchEntry(log, values.slice(i, i + perBatch), 1000 + i));
    await log.sync();
  }
}

/** Appends a log start and applies it. */
async function startAt(log: Log, start: LogStart): Promise<void> {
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
  while ((await log.retention.startAt(start)) > 0);
}

test("records are read back after a clean stop, over many segments", () =>
  withDirectory(async (directory) => {
    const values = numbered(300);
    const log = await open(directory, { segmentBytesMax: 4096 });
    await fill(log, values);
    assert.ok(log.entries.segmentCount > 3);
    assert.deepEqual(await valuesFrom(log, 0), values);
    await log.close();
    const again = await open(directory, { segmentBytesMax: 4096, tailCacheBytesMax: 0 });
    assert.equal(again.repairs.recovery.clean, true);
    assert.equal(again.nextOffset, 300);
    assert.deepEqual(await valuesFrom(again, 0), values);
    await fill(again, ["one more"]);
    assert.deepEqual(await valuesFrom(again, 299), [values[299], "one more"]);
    await again.close();
  }));

test("a log that was not closed is scanned, and appends continue", () =>
  withDirectory(async (directory) => {
    const values = numbered(100);
    // Its clock stands still, so that it writes no idle fence into the file of the next log.
    const first = await open(directory, { segmentBytesMax: 4096, clock: new ManualClock() });
    await fill(first, values);
    const log = await open(directory, { segmentBytesMax: 4096, tailCacheBytesMax: 0 });
    assert.equal(log.repairs.recovery.clean, false);
    assert.deepEqual(log.repairs.recovery.damage, []);
    assert.deepEqual(await valuesFrom(log, 0), values);
    await fill(log, ["next"]);
    assert.deepEqual(await valuesFrom(log, 100), ["next"]);
    await log.close();
    await first.close();
  }));

test("the front is deleted by whole segments, and stays deleted", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { segmentBytesMax: 4096 });
    await fill(log, numbered(300));
    const before = log.entries.segmentCount;
    const start = log.retention.logStartAt(150);
    await startAt(log, start);
    assert.ok(log.entries.segmentCount < before);
    assert.equal(log.records.lowestOffset, 150);
    await assert.rejects(log.records.readBatches(149, { maxBytes: 1, limitOffset: 300 }), {
      code: "OFFSET_OUT_OF_RANGE",
    });
    assert.equal((await valuesFrom(log, 150)).length, 150);
    await log.close();
    const again = await open(directory, { segmentBytesMax: 4096 });
    assert.equal(again.records.lowestOffset, 150);
    assert.equal((await valuesFrom(again, 150)).length, 150);
    await again.close();
  }));

test("after the end is truncated, new entries replace the old ones", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { segmentBytesMax: 4096 });
    const values = numbered(300);
    await fill(log, values);
    await log.truncation.removeFrom(31);
    assert.equal(log.nextOffset, 90);
    await fill(log, ["a", "b", "c"]);
    const expected = [...values.slice(0, 90), "a", "b", "c"];
    assert.deepEqual(await valuesFrom(log, 0), expected);
    const again = await open(directory, { segmentBytesMax: 4096 });
    assert.deepEqual(await valuesFrom(again, 0), expected);
    await again.close();
    await log.close();
  }));

test("after a reset, the log starts after a marker", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    await fill(log, numbered(10));
    await log.truncation.reset({
      ...log.control,
      logStart: { index: 1001, offset: 5000, retentionBytes: 0, retentionMs: 0 },
      firstIndex: 1001,
      previousTerm: 1,
      nextOffset: 5000,
      appendedAt: 7,
      commitIndex: 1000,
      state: new Uint8Array(0),
    });
    assert.equal(log.records.lowestOffset, 5000);
    await fill(log, ["anew"]);
    assert.deepEqual(await valuesFrom(log, 5000), ["anew"]);
    await log.close();
    const again = await open(directory);
    assert.deepEqual(await valuesFrom(again, 5000), ["anew"]);
    assert.equal(again.lastIndex, 1001);
    await again.close();
    assert.ok((await readdir(directory)).includes("00000000000000001001.log"));
  }));

test("offsets are found by time", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { segmentBytesMax: 4096 });
    await fill(log, numbered(300));
    assert.equal(await log.records.offsetAtTime(0), 0);
    assert.equal(await log.records.offsetAtTime(1000 + 150), 150);
    assert.equal(await log.records.offsetAtTime(1000 + 151), 153);
    assert.equal(await log.records.offsetAtTime(2000), undefined);
    await log.close();
  }));

test("offsets are found by time after records that a wrong clock dated years ahead", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { segmentBytesMax: 8192 });
    const append = async (appendedAt: number): Promise<void> => {
      log.append(batchEntry(log, ["x".repeat(500)], appendedAt));
      await log.sync();
    };
    for (let i = 0; i < 50; i++) await append(1000 + i);
    for (let i = 0; i < 50; i++) await append(10 ** 12);
    for (let i = 0; i < 50; i++) await append(1100 + i);
    for (const wanted of [0, 25, 49]) {
      assert.equal(await log.records.offsetAtTime(1000 + wanted), wanted);
    }
    for (const wanted of [110, 125, 149]) {
      assert.equal(await log.records.offsetAtTime(1000 + wanted), wanted);
    }
    assert.equal(await log.records.offsetAtTime(2000), undefined);
    await log.close();
  }));

test("appended bytes are subtracted from the free space, so that fast writers do not use up the reserve", async () => {
  await withDirectory(async (directory) => {
    const reserveBytes = 1 << 20;
    const disk = { ...realDisk, free: () => Promise.resolve(reserveBytes + 500) };
    const clock = { now: () => 1, monotonic: () => 1, after: () => () => undefined };
    const log = await open(directory, {
      disk,
      clock,
      freeBytesMin: reserveBytes,
      segmentBytesMax: 4096,
    });
    let count = 0;
    for (; count < 20 && log.space.admission() === undefined; count++) {
      log.append(batchEntry(log, ["x".repeat(100)]));
      await log.sync();
    }
    assert.equal(count, 3, "500 bytes hold two entries of 217 bytes, and the third is accepted");
    assert.equal(log.space.admission()?.code, "RESOURCE_EXHAUSTED");
    await log.close();
  });
});

test("missing first segments are detected, unless a log start has deleted them", () =>
  withDirectory(async (directory) => {
    const small = { segmentBytesMax: 4096 };
    const log = await open(directory, small);
    await fill(log, numbered(300));
    await startAt(log, log.retention.logStartAt(60));
    await log.close();
    const again = await open(directory, small);
    assert.equal(again.records.lowestOffset, 60);
    // The log start is truncated, but the segments that it deleted are gone.
    await again.truncation.removeFrom(again.lastIndex);
    await again.close();
    const cut = await open(directory, small);
    assert.ok(cut.records.lowestOffset > 0 && cut.records.lowestOffset <= 60);
    const first = String(cut.entries.firstIndex).padStart(20, "0");
    await cut.close();
    for (const extension of ["log", "index", "time", "side"]) {
      await rm(join(directory, `${first}.${extension}`));
    }
    await assert.rejects(open(directory, small), { code: "DATA_LOSS", message: /is missing/ });
  }));

test("rebuilt indexes contain entries that were written meanwhile", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { tailCacheBytesMax: 0 });
    await fill(log, numbered(50));
    const large = "y".repeat(300_000);
    await fill(log, Array<string>(60).fill(large));
    const [segment] = await readdir(directory).then((names) =>
      names.filter((name) => name.endsWith(".log")),
    );
    const path = join(directory, segment ?? "");
    const bytes = await readFile(path);
    const at = bytes.indexOf("record 20") + 3;
    const file = await realDisk.open(path, "write");
    await file.write(Uint8Array.of((bytes[at] ?? 0) ^ 1), at);
    await file.close();
    const options = { maxBytes: 1000, limitOffset: log.entries.syncedOffset };
    const reads = Promise.allSettled(
      [20, 19, 20].map((at) => log.records.readBatches(at, options)),
    );
    for (let term = 2; term < 40; term++) {
      log.append({ ...batchEntry(log, [`of term ${term}`]), term });
      await log.sync();
    }
    assert.deepEqual(new Set((await reads).map(({ status }) => status)), new Set(["rejected"]));
    for (let term = 2; term < 40; term++) {
      assert.equal(await log.entries.termAt(log.lastIndex - 39 + term), term);
    }
    assert.deepEqual(
      (await log.entries.termRuns()).map((run) => run.term),
      [0, ...Array.from({ length: 39 }, (_, i) => i + 1)],
    );
    await log.close();
  }));

test("a log start never decreases, even if segment boundaries differ between replicas", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { segmentBytesMax: 4096 });
    await fill(log, numbered(300));
    const { firstIndex } = log.entries;
    // The decision of a leader with shorter segments.
    await startAt(log, { ...log.retention.logStartAt(30), index: firstIndex + 10 });
    assert.equal(log.retention.logStartAt(31).index, firstIndex + 10);
    assert.ok(log.retention.logStartAt(250).index > firstIndex + 10);
    await log.close();
  }));

test("a log with the feature level of a newer version does not open, and its segment is unchanged", async () => {
  for (const isClosed of [true, false]) {
    await withDirectory(async (directory) => {
      const log = await open(directory);
      log.append(batchEntry(log, ["a"]));
      const payload = Uint8Array.of(FEATURE_LEVEL_MAX + 1, 0, 0, 0);
      const level = { type: ENTRY_TYPE.featureLevel, recordCount: 0, payload };
      log.append({ ...batchEntry(log, ["b"]), ...level });
      await log.sync();
      if (isClosed) await log.close();
      const copy = join(directory, "copy");
      const names = await readdir(directory);
      await mkdir(copy);
      for (const name of names) await copyFile(join(directory, name), join(copy, name));
      const segment = join(copy, `${"1".padStart(20, "0")}.log`);
      const before = await readFile(segment);
      await assert.rejects(open(copy), {
        code: "UNSUPPORTED_FORMAT",
        message: new RegExp(
          `feature level ${FEATURE_LEVEL_MAX + 1}, .* supports levels up to ${FEATURE_LEVEL_MAX}`,
        ),
      });
      assert.deepEqual(await readFile(segment), before);
      if (!isClosed) await log.close();
    });
  }
});

test("the write buffer of a large entry is not kept for later writes", (t) =>
  withDirectory(async (directory) => {
    const capacities: number[] = [];
    const openFile = realDisk.open.bind(realDisk);
    const watched: typeof openFile = async (...args) => {
      const file = await openFile(...args);
      const write = file.write.bind(file);
      file.write = (bytes, position) => {
        capacities.push(bytes.buffer.byteLength);
        return write(bytes, position);
      };
      return file;
    };
    t.mock.method(realDisk, "open", watched);
    const log = await open(directory, { fsync: false });
    const payload = new Uint8Array(2 * writeBytesMax);
    log.append({ ...batchEntry(log, ["a"]), payload });
    await log.sync();
    log.append(batchEntry(log, ["b"]));
    await log.close();
    assert.equal(capacities.filter((bytes) => bytes > payload.length).length, 1);
  }));
