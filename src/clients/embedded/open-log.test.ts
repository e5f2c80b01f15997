import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { BASE_LEVEL, ENTRY_TYPE, FEATURE_LEVEL_MAX, ProglogError, seededRandom } from "#base";
import { openDataDirectory } from "../../storage/log/directory/data-directory.ts";
import { Log } from "../../storage/log/log.ts";
import * as baseLimits from "../../base/limits.ts";
import { openLog } from "./open-log.ts";
import type { EmbeddedLog, OpenLogOptions } from "./open-log.ts";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
const decode = (bytes: Uint8Array | null): string => new TextDecoder().decode(bytes ?? undefined);

async function withLog(
  work: (log: EmbeddedLog, directory: string) => Promise<void>,
  options: OpenLogOptions = {},
): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-open-"));
  try {
    const log = await openLog(directory, { freeBytesMin: 0, ...options });
    await work(log, directory);
    await log.close();
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function valuesOf(log: EmbeddedLog, from?: number | Date): Promise<string[]> {
  const values: string[] = [];
  for await (const record of log.records(from === undefined ? {} : { from })) {
    values.push(decode(record.value));
  }
  return values;
}

// Tests of the embedded log.

test("a record is appended and read back", () =>
  withLog(async (log) => {
    const { baseOffset } = await log.append([{ value: encode("hello world") }]);
    assert.equal(baseOffset, 0);
    const record = await log.read(0);
    assert.equal(decode(record.value), "hello world");
    assert.equal(record.offset, 0);
  }));

test("the feature level is raised by the first write, but not by a read", () =>
  withLog(async (log) => {
    const { storage } = log;
    const state = (): number[] => [storage.control.featureLevel, storage.lastIndex];
    assert.deepEqual(await valuesOf(log), []);
    assert.deepEqual(state(), [0, 0]);
    for (const value of ["a", "b"]) await log.append([{ value }]);
    assert.deepEqual(state(), [FEATURE_LEVEL_MAX, 3]);
  }));

test("a write raises a stored log only to the base level", () =>
  withLog(async (log) => {
    const { storage } = log;
    const place = { index: 1, term: storage.hardState.term, baseOffset: 0, appendedAt: 1 };
    storage.append({ ...place, type: ENTRY_TYPE.noop, recordCount: 0, payload: new Uint8Array() });
    await log.append([{ value: "a" }]);
    assert.equal(storage.control.featureLevel, BASE_LEVEL);
  }));

test("opening a log reads no sealed segment", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const options = { disk, clock: new ManualClock(), segmentBytesMax: 2_000, freeBytesMin: 0 };
  const first = await openLog("/data", options);
  for (let n = 0; n < 10; n++) await first.append([{ value: "x".repeat(1_500) }]);
  await first.close();
  const read: string[] = [];
  disk.onCall = ({ kind, path }) => {
    if (kind === "read" && path.endsWith(".log")) read.push(path);
  };
  await using log = await openLog("/data", options);
  assert.ok(log.storage.entries.segmentCount >= 5);
  assert.deepEqual(read, []);
});

test("an append without records is refused with `INVALID_ARGUMENT`", () =>
  withLog(async (log) => {
    await assert.rejects(log.append([]), { code: "INVALID_ARGUMENT" });
    for (const each of [log, log.topic("orders")]) {
      const expected = { code: "INVALID_ARGUMENT", message: /use append\(\[record\]\)/ };
      await assert.rejects(each.append({ value: "a" } as never), expected);
    }
  }));

test("a reader that modifies returned bytes does not affect other readers", () =>
  withLog(async (log) => {
    await log.append([{ value: encode("a") }, { value: encode("b") }]);
    (await log.read(0)).value?.fill(0);
    for await (const { value } of log.records()) value?.fill(0);
    for await (const batch of log.batches()) batch.fill(0);
    assert.deepEqual(await valuesOf(log), ["a", "b"]);
  }));

test("an offset outside the log is refused, with the valid range", () =>
  withLog(async (log) => {
    await log.append([{ value: encode("a") }]);
    for (const offset of [1, 2 ** 52]) {
      await assert.rejects(log.read(offset), (error) => {
        assert.ok(error instanceof ProglogError);
        assert.equal(error.code, "OFFSET_OUT_OF_RANGE");
        assert.match(error.message, /The requested offset is outside of the log/);
        assert.deepEqual(error.details, {
          offset: String(offset),
          lowest: "0",
          highest: "0",
          next: "1",
        });
        return true;
      });
    }
    for (const offset of [-1, 0.5, Number.NaN]) {
      await assert.rejects(log.read(offset), { code: "INVALID_ARGUMENT" });
    }
  }));

test("an existing log is opened with its segments", () =>
  withLog(async (log, directory) => {
    for (const value of ["one", "two", "three"]) await log.append([{ value: encode(value) }]);
    assert.deepEqual([log.lowestOffset, log.nextOffset], [0, 3]);
    await log.close();
    const again = await openLog(directory, { freeBytesMin: 0 });
    assert.deepEqual([again.lowestOffset, again.nextOffset], [0, 3]);
    assert.deepEqual(await valuesOf(again), ["one", "two", "three"]);
    await again.close();
  }));

test("after the front is truncated, lower offsets are refused and higher ones are readable", () =>
  withLog(
    async (log) => {
      for (let i = 0; i < 200; i++) await log.append([{ value: encode(`value ${i}`) }]);
      await log.truncateFront(100);
      await assert.rejects(log.read(99), { code: "OFFSET_OUT_OF_RANGE" });
      assert.equal(decode((await log.read(100)).value), "value 100");
      assert.equal(log.lowestOffset, 100);
      assert.equal((await valuesOf(log)).length, 100);
    },
    { segmentBytesMax: 4096 },
  ));

test("the end is truncated at a batch, and later offsets continue from there", () =>
  withLog(async (log) => {
    await log.append([{ value: encode("a") }, { value: encode("b") }]);
    await log.append([{ value: encode("c") }]);
    await assert.rejects(log.truncateBack(1), { code: "INVALID_ARGUMENT" });
    await log.truncateBack(2);
    assert.equal((await log.append([{ value: encode("d") }])).baseOffset, 2);
    assert.deepEqual(await valuesOf(log), ["a", "b", "d"]);
  }));

test("records deleted at the front stay deleted when the end is truncated", () =>
  withLog(async (log, directory) => {
    for (const text of ["a", "b", "c", "d"]) await log.append([{ value: encode(text) }]);
    await log.truncateFront(2);
    await log.truncateBack(3);
    assert.deepEqual(await valuesOf(log), ["c"]);
    await log.close();
    await using again = await openLog(directory, { freeBytesMin: 0 });
    assert.deepEqual(await valuesOf(again), ["c"]);
  }));

test("uncommitted records can be truncated after a retention pass; committed ones cannot", async () => {
  const clock = new ManualClock();
  await withLog(
    async (log, directory) => {
      await log.append([{ value: encode("a") }]);
      await log.append([{ value: encode("b") }]);
      clock.advance(baseLimits.retentionIntervalMs);
      for (let turn = 0; turn < 100 && log.storage.lastIndex === 2; turn++) {
        await new Promise((resolve) => setImmediate(resolve));
      }
      assert.equal(log.storage.lastIndex, 3, "the retention rule is a separate entry");
      await log.truncateBack(1);
      assert.deepEqual(await valuesOf(log), ["a"]);
      log.storage.setCommitIndex(log.storage.lastIndex);
      await log.append([{ value: encode("c") }]);
      await log.close();
      const again = await openLog(directory, { freeBytesMin: 0 });
      await assert.rejects(again.truncateBack(0), { code: "CONFIGURATION" });
      assert.deepEqual(await valuesOf(again), ["a", "c"]);
      await again.close();
    },
    { clock, retentionBytes: 1 << 20 },
  );
});

test("a segment size that the index cannot represent is refused", async () => {
  const directory = await mkdtemp(join(tmpdir(), "proglog-open-"));
  try {
    for (const segmentBytesMax of [8 * 2 ** 30, Number.NaN, 0]) {
      await assert.rejects(openLog(directory, { segmentBytesMax }), { code: "CONFIGURATION" });
    }
  } finally {
    await rm(directory, { recursive: true });
  }
});

test("a reset log starts at offset 0, and a removed one leaves no files", () =>
  withLog(async (log, directory) => {
    await log.append([{ value: encode("a") }]);
    await log.reset();
    assert.deepEqual([log.lowestOffset, log.nextOffset], [0, 0]);
    const asNew = [{ fromIndex: 0, term: 0 }];
    assert.deepEqual(
      await log.storage.entries.termRuns(),
      asNew,
      "the terms equal those of a new log, so that other servers can replicate it",
    );
    assert.equal((await log.append([{ value: encode("b") }])).baseOffset, 0);
    assert.deepEqual(await valuesOf(log), ["b"]);
    await log.remove();
    assert.deepEqual(await readdir(directory).catch(() => []), []);
  }));

test("a reset log starts at offset 0 even after its front was deleted", () =>
  withLog(async (log) => {
    for (const text of ["a", "b", "c"]) await log.append([{ value: encode(text) }]);
    await log.truncateFront(2);
    await log.reset();
    assert.equal(log.lowestOffset, 0);
    await log.append([{ value: encode("new") }]);
    assert.deepEqual(await valuesOf(log), ["new"]);
  }));

test("a change of the log's start waits for a running change of its end", () =>
  withLog(async (log) => {
    for (const text of ["a", "b", "c"]) await log.append([{ value: encode(text) }]);
    const reset = log.reset();
    await assert.rejects(log.truncateFront(2), { code: "OFFSET_OUT_OF_RANGE" });
    await reset;
    await log.append([{ value: encode("new") }]);
    assert.deepEqual(await valuesOf(log), ["new"]);
  }));

test("close resolves during concurrent appends, and acknowledged records are kept", () =>
  withLog(async (log, directory) => {
    const acknowledged: string[] = [];
    const appending = ["a", "b", "c"].map(async (name) => {
      for (let i = 0; i < 1_000; i++) {
        await log.append([{ value: encode(`${name}${i}`) }]);
        acknowledged.push(`${name}${i}`);
      }
    });
    const refused = appending.map((all) => assert.rejects(all, { code: "CLOSED" }));
    while (acknowledged.length < 10) await nextTurn();
    await log.close();
    await Promise.all(refused);
    await using again = await openLog(directory, { freeBytesMin: 0 });
    assert.deepEqual((await valuesOf(again)).sort(), acknowledged.sort());
  }));

test("a closed log refuses all reads, because another process may own its files", () =>
  withLog(async (log) => {
    for (const text of ["a", "b"]) await log.append([{ value: encode(text) }]);
    const batches = log.batches({ maxBytes: 1 });
    await batches.next();
    await log.close();
    await assert.rejects(log.read(0), { code: "CLOSED" });
    await assert.rejects(valuesOf(log, new Date(0)), { code: "CLOSED" });
  }));

test("a reader returns the bytes of all batches", () =>
  withLog(async (log) => {
    for (let i = 0; i < 50; i++) await log.append([{ value: encode(`value ${i}`) }]);
    let bytes = 0;
    for await (const chunk of log.reader()) bytes += (chunk as Uint8Array).length;
    let expected = 0;
    for await (const batch of log.batches()) expected += batch.length;
    assert.equal(bytes, expected);
  }));

test("the next page is read ahead; an early end waits for it, and its error is thrown in order", () =>
  withLog(async (log) => {
    for (let i = 0; i < 4; i++) await log.append([{ value: encode(`value ${i}`) }]);
    const { records } = log.storage;
    const read = records.readBatches.bind(records);
    let reads = 0;
    let pending = 0;
    let failsAt = Infinity;
    let release = (): void => undefined;
    const secondMay = new Promise<void>((resolve) => (release = resolve));
    records.readBatches = async (...args) => {
      reads += 1;
      if (reads === failsAt) throw new ProglogError("DATA_LOSS", "the third page failed");
      pending += 1;
      try {
        if (reads === 2) await secondMay;
        return await read(...args);
      } finally {
        pending -= 1;
      }
    };
    const stopped = log.batches({ maxBytes: 1 });
    await stopped.next();
    assert.deepEqual([reads, pending], [2, 1]);
    const end = stopped.return();
    release();
    await end;
    assert.deepEqual([reads, pending], [2, 0]);

    failsAt = 5;
    let batches = 0;
    await assert.rejects(async () => {
      for await (const batch of log.batches({ maxBytes: 1 })) batches += Math.sign(batch.length);
    }, /the third page/);
    assert.equal(batches, 2);
  }));

test("concurrent callers share groups, and each gets its own offset", () =>
  withLog(async (log) => {
    const answers = await Promise.all(
      Array.from({ length: 500 }, (_, i) => log.append([{ value: encode(`value ${i}`) }])),
    );
    assert.deepEqual(
      answers.map(({ baseOffset }) => baseOffset),
      Array.from({ length: 500 }, (_, i) => i),
    );
    assert.equal((await valuesOf(log)).length, 500);
  }));

test("records are found by time", () => {
  let now = 1000;
  const clock = {
    now: () => now,
    monotonic: () => performance.now(),
    after: () => () => undefined,
  };
  return withLog(
    async (log) => {
      for (; now < 1100; now += 10) await log.append([{ value: encode(String(now)) }]);
      assert.deepEqual(await valuesOf(log, new Date(1075)), ["1080", "1090"]);
      assert.deepEqual(await valuesOf(log, new Date(5000)), []);
    },
    { clock },
  );
});

test("an invalid Date is refused", () =>
  withLog(async (log) => {
    await log.append([{ value: encode("a") }]);
    await assert.rejects(valuesOf(log, new Date("garbage")), { code: "INVALID_ARGUMENT" });
  }));

test("a second opener is refused until the first has closed", () =>
  withLog(async (log, directory) => {
    await assert.rejects(openLog(directory), { code: "LOCKED" });
    await log.close();
    await (await openLog(directory)).close();
  }));

test("if all files of an existing log are missing, no new log is created", () =>
  withLog(async (log, directory) => {
    await log.append([{ value: encode("kept") }]);
    await log.close();
    const logDirectory = join(directory, "logs", "default");
    const content = Buffer.alloc(24 * 1024);
    for (const left of [[], ["raft.state"]]) {
      await rm(logDirectory, { recursive: true });
      await mkdir(logDirectory);
      for (const name of left) await writeFile(join(logDirectory, name), content);
      await assert.rejects(openLog(directory), {
        code: "DATA_LOSS",
        message: /its files are missing/,
      });
      assert.deepEqual(await readdir(logDirectory), left);
    }
  }));

test("a first start interrupted at any call can be repeated; after it has finished, a missing log is a data loss", async () => {
  const logDirectory = "/data/logs/default";
  for (const how of ["kill", "power"] as const) {
    for (let stop = 0, calls = 1; stop <= calls; stop++) {
      const disk = new FaultDisk({ random: seededRandom(stop) });
      disk.stopAfter(stop);
      const opened = openLog("/data", { disk, freeBytesMin: 0 }).then((log) =>
        log.append([{ value: encode("a") }]),
      );
      const first = await Promise.race([opened, disk.stopped]);
      calls = Math.max(calls, disk.callCount);
      const after = how === "kill" ? disk.kill() : disk.crash({ keep: "random" });
      const again = await openLog("/data", { disk: after, freeBytesMin: 0 });
      if (first !== undefined) assert.deepEqual(await valuesOf(again), ["a"]);
      await again.close();
      for (const name of await after.list(logDirectory)) {
        await after.unlink(join(logDirectory, name));
      }
      await assert.rejects(openLog("/data", { disk: after }), { code: "DATA_LOSS" });
    }
  }
});

test("a removal interrupted at any call is not reported as a lost log", async () => {
  for (let stop = 0, calls = 1; stop <= calls; stop++) {
    const disk = new FaultDisk({ random: seededRandom(stop) });
    const log = await openLog("/data", { disk, freeBytesMin: 0 });
    await log.append([{ value: encode("a") }]);
    const before = disk.callCount;
    disk.stopAfter(before + stop);
    await Promise.race([log.remove(), disk.stopped]);
    calls = Math.max(calls, disk.callCount - before);
    const after = disk.crash({ keep: "random" });
    const left = await after.list("/data/logs/default").catch(() => []);
    if (left.length > 0) continue;
    await (await openLog("/data", { disk: after, freeBytesMin: 0 })).close();
  }
});

test("a log with idempotent producers is refused, because their table would be lost", () =>
  withLog(async (log, directory) => {
    await log.close();
    const data = await openDataDirectory(directory);
    const engine = await Log.open({ directory: data.logDirectory("default"), freeBytesMin: 0 });
    engine.append({
      index: 1,
      term: 1,
      type: ENTRY_TYPE.producerCreated,
      baseOffset: 0,
      appendedAt: 1,
      recordCount: 0,
      payload: new Uint8Array(12),
    });
    await engine.sync();
    await data.close();
    await assert.rejects(openLog(directory), { code: "CONFIGURATION" });
    await engine.close();
  }));

test("a log with other replicas is refused, because its entries would conflict with theirs", () =>
  withLog(async (log, directory) => {
    await log.append([{ value: encode("a") }]);
    const { hardState } = log.storage;
    const learners = [{ replicaId: 7, name: "other" }];
    const configuration = { ...hardState.configuration, learners };
    await log.storage.saveHardState({ ...hardState, configuration });
    await log.close();
    await assert.rejects(openLog(directory), {
      code: "CONFIGURATION",
      message: /belongs to a cluster/,
    });
  }));
