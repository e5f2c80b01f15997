/** Merges, rewrites, the scrub and shared reads with the threads of a server. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import type { FaultDisk } from "../../sim/disk/index.ts";
import { ThreadPool } from "../../src/agent/threads/pool.ts";
import {
  encodeBatch,
  ENTRY_TYPE,
  ProglogError,
  silentObserver,
  SPARSE_LEVEL,
} from "../../src/base/index.ts";
import type { JobRunner, Observer } from "../../src/base/index.ts";
import { Extents, excerptOf, removedIn } from "../../src/storage/log/replace/table-excerpt.ts";
import type { TableExcerpt } from "../../src/storage/log/replace/table-excerpt.ts";
import { realDisk } from "../../src/storage/log/disk/real-disk.ts";
import { encodeParts } from "../../src/storage/log/index.ts";
import type { LogOptions } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import type { Chunk } from "../../src/storage/log/segment/chunks.ts";
import { packed } from "../support/compressed.ts";
import { until } from "../support/until.ts";
import { ManualClock } from "./manual-clock.ts";
import { newLog, rigOf } from "./sparse-rig.ts";
import { DIRECTORY, openOn } from "./workload.ts";

const failures: string[] = [];
const pool = new ThreadPool({
  observer: { ...silentObserver, log: (_, event) => failures.push(event) },
});
after(async () => {
  await pool.close();
  assert.deepEqual(failures, [], "the jobs ran in a thread");
});

const FIRST = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
const ROUNDS = 250;

/** Half of the entries are live. `before` gets each job that goes to the pool. */
async function halfLive(level: number, options: Partial<LogOptions> = {}) {
  const names = new Set<string>();
  const events = [] as string[];
  const hooks = { before: (_name: string, _input: unknown): void => undefined };
  const jobs: JobRunner = {
    async run(job, input, given) {
      names.add(job.name);
      hooks.before(job.name, input);
      return pool.run(job, input, given);
    },
  };
  const observer: Observer = { ...silentObserver, log: (_, event) => events.push(event) };
  const { disk, log } = await newLog({ segmentBytesMax: 250_000, jobs, observer, ...options });
  const rig = rigOf(log, level);
  const fill = async (): Promise<void> => {
    for (let round = 0; round < ROUNDS; round++) {
      rig.produce(round % 50 === 0 ? "writer" : undefined, "kept/0", 1, 1_500);
      rig.produce(undefined, "busy/0", 1, 1_500);
      if (round % 50 === 1) rig.end("writer", round % 100 === 1 ? "abort" : "commit");
      if (round % 10 === 0) await rig.commit();
      if (round % 60 === 0) rig.term += 1;
    }
    rig.removeBefore("busy/0", ROUNDS);
    await rig.commit();
  };
  const check = async (): Promise<void> => {
    await rig.check();
    assert.equal((await log.repairs.verify()).size, 0);
  };
  return { disk, log, rig, names, events, hooks, fill, check };
}

const bytesOf = (disk: FaultDisk): Buffer => Buffer.from(disk.medium.bytes(FIRST));

function fencesIn(file: Buffer): number[] {
  const positions: number[] = [];
  for (let at = 0; at < file.length; at += 8 + file.readUInt32LE(at)) {
    if (file[at + 44] === ENTRY_TYPE.fence) positions.push(at);
  }
  return positions;
}

for (const [level, work] of [
  [SPARSE_LEVEL, "merge"],
  [SPARSE_LEVEL - 1, "rewrite"],
] as const) {
  test(`a ${work} in a thread keeps the live records, and writes fences between them`, async () => {
    const { disk, log, names, fill, check } = await halfLive(level);
    await fill();
    await log.retention.reclaim.run();
    const expected = ["log.survey-chunk", `log.${work}-chunk`, "log.index-chunk"];
    assert.deepEqual([...names].slice(0, 3), expected);
    const file = bytesOf(disk);
    assert.ok(!file.includes("11...."), "busy is gone");
    assert.ok(
      fencesIn(file).length > file.length / (2 * limits.replacementStepBytes) + 2,
      "fences",
    );
    await check();
  });

  test(`a ${work} whose thread dies changes nothing, and the next one succeeds`, async () => {
    const { disk, log, hooks, fill, check } = await halfLive(level);
    await fill();
    const file = bytesOf(disk);
    for (const dying of ["survey", work, "index"]) {
      hooks.before = (name) => {
        if (name.includes(dying)) throw new ProglogError("UNAVAILABLE", "the thread has ended");
      };
      await assert.rejects(log.retention.reclaim.run(), /the thread has ended/);
      assert.ok(bytesOf(disk).equals(file));
      assert.ok(!disk.medium.names(DIRECTORY).some((name) => name.endsWith(".tmp")));
    }
    hooks.before = () => undefined;
    await log.retention.reclaim.run();
    assert.ok(!bytesOf(disk).equals(file));
    await check();
  });

  test(`a ${work} continues behind a damaged fence`, async () => {
    const { disk, log, fill, check } = await halfLive(level);
    await fill();
    disk.medium.flipBit(FIRST, 8 * ((fencesIn(bytesOf(disk))[3] as number) + 20));
    await log.retention.reclaim.run();
    assert.ok(!bytesOf(disk).includes("11...."), "busy is gone");
    await check();
  });
}

test("the proof refuses a merge whose job has dropped live records", async () => {
  const { disk, log, events, hooks, fill, check } = await halfLive(SPARSE_LEVEL);
  await fill();
  const file = bytesOf(disk);
  hooks.before = (name, input) => {
    // The lowest offsets of the first partition, which is that of `kept`.
    if (name === "log.merge-chunk") (input as { excerpt: TableExcerpt }).excerpt.rows.fill(3, 3, 5);
  };
  await log.retention.reclaim.run();
  assert.ok(events.includes("log.merge-proof-failed"), events.join());
  assert.ok(bytesOf(disk).equals(file));
  await check();
});

/** Each live batch is a stretch. Every third one is large and follows a small removed one, so the index doubts it. */
async function fewLive() {
  const made = await halfLive(SPARSE_LEVEL, { segmentBytesMax: 1_000_000 });
  const { rig } = made;
  for (let round = 0; round < 100; round++) {
    if (round % 3 === 0) rig.produce(undefined, "busy/0");
    rig.produce(undefined, "kept/0", 1, round % 3 === 0 ? 9_000 : 100);
    for (let n = 0; n < 4; n++) rig.produce(undefined, "busy/0", 1, 5_000);
    await rig.commit();
  }
  rig.removeBefore("busy/0", rig.at("busy/0").nextOffset);
  await rig.commit();
  return made;
}

test("a merge gets many stretches of live entries with one read, and verifies only these", async () => {
  const { disk, log, hooks, check } = await fewLive();
  // The third removed batch behind the fifth live one.
  disk.medium.flipBit(FIRST, 8 * (bytesOf(disk).indexOf("25....") + 100));
  const jobs: string[] = [];
  hooks.before = (name) => void jobs.push(name);
  const callsBefore = disk.callCount;
  await log.retention.reclaim.run();
  const calls = disk.calls.slice(callsBefore - disk.callCount);
  assert.equal(calls.filter(({ kind, path }) => kind === "read" && path === FIRST).length, 1);
  assert.deepEqual(jobs.slice(0, 3), ["log.survey-chunk", "log.merge-chunk", "log.index-chunk"]);
  assert.ok(bytesOf(disk).length < 200_000);
  await check();
});

test("damage in a later stretch of a chunk ends the merge", async () => {
  const { disk, log } = await fewLive();
  // The fifth live batch.
  disk.medium.flipBit(FIRST, 8 * (bytesOf(disk).indexOf("22....") + 10));
  const file = bytesOf(disk);
  await assert.rejects(log.retention.reclaim.run(), { code: "DATA_LOSS" });
  assert.ok(bytesOf(disk).equals(file));
});

test("a merge of more partitions than a slice has keeps the records of all", async () => {
  const { disk, log, rig, fill, check } = await halfLive(SPARSE_LEVEL);
  const count = limits.rowsPerSlice + 10;
  rig.create("wide", count);
  for (let partition = 0; partition < count; partition++) {
    rig.produce(undefined, `wide/${partition}`);
  }
  await fill();
  await log.retention.reclaim.run();
  assert.ok(!bytesOf(disk).includes(`${count + 1}....`), "busy is gone");
  await check();
});

test("a reader that names its last batch gets neighbouring large ones with one read", async () => {
  const { disk, log, rig } = await halfLive(SPARSE_LEVEL, { segmentBytesMax: 10_000_000 });
  for (let n = 0; n < 12; n++) {
    rig.produce(undefined, "kept/0", 1, 100_000);
    if (n === 5) rig.produce(undefined, "busy/0", 1, 200_000);
  }
  await rig.commit();
  const callsBefore = disk.callCount;
  const options = { maxBytes: 2_000_000, limitOffset: 12, lastBatchBytes: 100_100 };
  assert.equal((await log.records.partition(rig.at("kept/0")).readFound(0, options)).length, 12);
  const calls = disk.calls.slice(callsBefore - disk.callCount);
  assert.equal(calls.filter(({ kind, path }) => kind === "read" && path === FIRST).length, 2);
});

test("other work runs while an excerpt of many partitions is made", async () => {
  const { log } = await halfLive(SPARSE_LEVEL);
  const order: string[] = [];
  setImmediate(() => order.push("other"));
  const extents = new Float64Array(4 * (limits.rowsPerSlice + 1)).fill(1);
  await excerptOf({ topics: log.topics, lowestOffset: 0 }, extents);
  assert.deepEqual(order, ["other"]);
});

test("a partition that an excerpt lacks does not count as deleted", async () => {
  const { log, rig } = await halfLive(SPARSE_LEVEL);
  const excerpt = await excerptOf({ topics: log.topics, lowestOffset: 0 }, new Extents().rows());
  assert.throws(() => removedIn(excerpt).topics.partition(rig.at("kept/0")), /each partition/);
});

for (const isCompressed of [false, true]) {
  const where = isCompressed ? "a compressed batch is left to the main thread" : "a thread";
  test(`an erasure in ${where}`, async () => {
    const { disk, log, rig, names, fill } = await halfLive(SPARSE_LEVEL - 1);
    rig.create("secret");
    const { topicId } = rig.at("secret/0");
    if (isCompressed) {
      const batch = packed([{ value: Buffer.from("a") }, { value: Buffer.from("b") }]);
      rig.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition: 0, batch }]));
    } else {
      rig.produce(undefined, "secret/0", 2);
    }
    await fill();
    await log.retention.reclaim.run();
    names.clear();
    rig.erase("secret/0", 0, 1);
    await rig.commit();
    assert.equal(log.retention.reclaimStatus.pendingErasures, 1);
    await log.retention.reclaim.run();
    assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
    assert.deepEqual(
      [names.has("log.survey-chunk"), names.has("log.rewrite-chunk")],
      [true, !isCompressed],
    );
    assert.ok(bytesOf(disk).includes("10...."));
  });
}

test("the scrub in a thread finds a damaged record, and a missing end", async () => {
  const clock = new ManualClock();
  const scrubBytesPerSecond = limits.scrubBytesPerSecond;
  const { disk, log, names, fill } = await halfLive(SPARSE_LEVEL, { clock, scrubBytesPerSecond });
  await fill();
  const files = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  const third = `${DIRECTORY}/${files.toSorted()[2]}`;
  disk.medium.flipBit(FIRST, 8 * 200_000);
  disk.medium.resize(third, fencesIn(Buffer.from(disk.medium.bytes(third))).at(-2) as number);
  await until(() => {
    clock.advance(limits.scrubThreadStepMs);
    return log.repairs.damage.length === 2;
  });
  assert.deepEqual([...names], ["log.verify-chunk"]);
});

test("the scrub of a log at rest uses no thread", async () => {
  const clock = new ManualClock();
  const scrubBytesPerSecond = limits.scrubBytesPerSecond;
  const { disk, log, names, fill } = await halfLive(SPARSE_LEVEL, { clock, scrubBytesPerSecond });
  await fill();
  disk.medium.flipBit(FIRST, 8 * 200_000);
  // The appends are then too few for the time since the start.
  clock.advance(limits.scrubPauseMs);
  await until(() => {
    clock.advance(limits.scrubStepMs);
    return log.repairs.damage.length === 1;
  });
  assert.deepEqual([...names], []);
});

test("the scrub continues its round when a thread dies, and checks the lost chunk", async () => {
  const clock = new ManualClock();
  const scrubBytesPerSecond = limits.scrubBytesPerSecond;
  const made = await halfLive(SPARSE_LEVEL, { clock, scrubBytesPerSecond });
  const { disk, log, hooks, events, fill } = made;
  await fill();
  disk.medium.flipBit(FIRST, 8 * 200_000);
  let jobs = 0;
  hooks.before = (_, input) => {
    if (++jobs > 1) return;
    const buffer = (input as Chunk).bytes.buffer as ArrayBuffer;
    structuredClone(buffer, { transfer: [buffer] });
    throw new ProglogError("UNAVAILABLE", "the thread has ended");
  };
  await until(() => {
    clock.advance(limits.scrubThreadStepMs);
    return jobs > 1;
  });
  assert.deepEqual([log.repairs.damage.length, events.includes("log.scrub-stopped")], [1, false]);
});

test("at a high rate, the scrub takes more steps, because one reads a limited size", async () => {
  const clock = new ManualClock();
  const stepMs = limits.scrubThreadStepMs / 4;
  const scrubBytesPerSecond = (1_000 * limits.threadStepMax.bytes) / stepMs;
  const counted: number[] = [];
  const observer: Observer = {
    ...silentObserver,
    count(name, bytes = 1) {
      if (name === "log_scrub_bytes_total") counted.push(bytes);
    },
  };
  const { fill } = await halfLive(SPARSE_LEVEL, { clock, scrubBytesPerSecond, observer });
  await fill();
  await until(() => {
    clock.advance(stepMs);
    return counted.length > 0;
  });
  assert.deepEqual(counted, [limits.threadStepMax.bytes]);
});

test("the scrub does not keep the memory of a large entry", async () => {
  const clock = new ManualClock();
  const scrubBytesPerSecond = limits.scrubBytesPerSecond;
  const { rig, hooks, fill } = await halfLive(SPARSE_LEVEL, { clock, scrubBytesPerSecond });
  const largeBytes = limits.threadStepMax.bytes + 1;
  const batch = encodeBatch([{ value: Buffer.alloc(largeBytes) }], {
    nowMs: 1,
    recordBytesMax: largeBytes,
  });
  rig.create("large");
  const { topicId } = rig.at("large/0");
  rig.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition: 0, batch }]));
  await rig.commit();
  await fill();
  const isLarge: boolean[] = [];
  hooks.before = (name, input) => {
    if (name !== "log.verify-chunk") return;
    isLarge.push((input as Chunk).bytes.buffer.byteLength >= largeBytes);
  };
  await until(() => {
    clock.advance(limits.scrubThreadStepMs);
    return isLarge.slice(0, -1).includes(true);
  });
  assert.equal(isLarge.at(-1), false);
});

for (const isDying of [false, true]) {
  test(`interleaved partitions are read whole if the thread that scans their file ${isDying ? "dies" : "works"}`, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "proglog-windows-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const scans = { started: 0, ended: 0 };
    const jobs: JobRunner = {
      async run(job, input, given) {
        assert.equal(job.name, "log.scan-window");
        scans.started += 1;
        if (isDying) throw new ProglogError("UNAVAILABLE", "the thread has ended");
        return pool.run(job, input, given).finally(() => (scans.ended += 1));
      },
    };
    const log = await openOn(realDisk, { directory, jobs, segmentBytesMax: 1e8 });
    const rig = rigOf(log);
    rig.create("small", 8);
    while (log.entries.sizeBytes < 1.5 * limits.windowBytes) {
      for (let n = 0; n < 400; n++) rig.produce(undefined, `small/${n % 8}`, 1, 2_000);
      await rig.commit();
    }
    await rig.check();
    await log.close();
    assert.ok(scans.started >= 2, "both windows were given to a thread");
    assert.equal(scans.ended, isDying ? 0 : scans.started);
  });
}
