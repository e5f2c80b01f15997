/** Rewriting segments while the start and the end of an embedded log are changed. */
import assert from "node:assert/strict";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { systemClock } from "#base";
import type { Clock, RecordInput } from "#base";
import * as logLimits from "../../storage/log/limits.ts";
import { openLog } from "./open-log.ts";
import type { EmbeddedLog, OpenLogOptions } from "./open-log.ts";

const RECORD: RecordInput = { value: Buffer.alloc(1_000, "x") };
const OPTIONS = {
  freeBytesMin: 0,
  segmentBytesMax: 64_000,
  reclaimBytesPerSecond: 0,
  tailCacheBytesMax: 0,
} satisfies OpenLogOptions;

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-reclaim-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function fill(log: Pick<EmbeddedLog, "append">, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await log.append([RECORD]);
}

async function offsetsOf(log: Pick<EmbeddedLog, "records">): Promise<number[]> {
  const offsets: number[] = [];
  for await (const { offset } of log.records()) offsets.push(offset);
  return offsets;
}

/** The pause before the first segment is rewritten takes no time. */
const hasty: Clock = {
  ...systemClock,
  after: (ms, callback) => systemClock.after(ms === logLimits.reclaimPauseMs ? 0 : ms, callback),
};

/** Resolves when a segment is being rewritten. */
async function untilRewriting(directory: string): Promise<void> {
  const folder = join(directory, "logs", "default");
  while (!(await readdir(folder)).some((name) => name.endsWith(".rewrite.tmp"))) await nextTurn();
}

test("a deletion ends the rewriting of a segment that is no longer needed, and so does close", () =>
  withDirectory(async (directory) => {
    // At this rate, a segment takes a minute.
    const options = { ...OPTIONS, clock: hasty, reclaimBytesPerSecond: 1_000 };
    const log = await openLog(directory, options);
    await log.topic("kept").append([RECORD]);
    await fill(log, 200);
    await log.truncateFront(150);
    await untilRewriting(directory);
    await log.deleteTopic("kept");
    assert.ok(
      log.storage.entries.firstIndex > 100,
      `the log starts at ${log.storage.entries.firstIndex}`,
    );
    await fill(log.topic("other"), 1);
    await fill(log, 100);
    await log.truncateFront(log.nextOffset);
    await untilRewriting(directory);
    await log.close();
    const names = await readdir(join(directory, "logs", "default"));
    assert.deepEqual(
      names.filter((name) => name.endsWith(".tmp")),
      [],
    );
  }));

/** What `truncateBack` does until the process ends. */
async function endWithinTruncateBack(log: EmbeddedLog, offset: number): Promise<void> {
  const entry = await log.storage.records.entryAt(offset);
  await log.storage.truncation.saveDeletions();
  await log.storage.truncation.removeFrom(entry?.index as number);
  await log.close();
}

test("after a crash within truncateBack, deleted records stay deleted, in the first segment", () =>
  withDirectory(async (directory) => {
    const log = await openLog(directory, OPTIONS);
    await log.topic("kept").append([RECORD]);
    await fill(log, 100);
    await log.truncateFront(40);
    await log.storage.retention.reclaim.run();
    assert.ok(log.engine.reclaimStatus.reclaimedBytes > 30_000);
    await endWithinTruncateBack(log, 50);
    await using again = await openLog(directory, OPTIONS);
    assert.deepEqual([again.lowestOffset, again.nextOffset], [40, 50]);
    assert.equal((await offsetsOf(again)).length, 10);
    await again.truncateBack(45);
    assert.deepEqual(await again.append([RECORD]), { baseOffset: 45 });
  }));

test("after a crash within truncateBack, deleted records stay deleted, in later segments", () =>
  withDirectory(async (directory) => {
    const log = await openLog(directory, OPTIONS);
    await fill(log, 5);
    while (log.storage.entries.segmentCount < 2) await log.topic("kept").append([RECORD]);
    await log.createTopic("deleted");
    while (log.storage.entries.segmentCount < 3) await log.append([RECORD]);
    const third = log.nextOffset;
    await fill(log, 20);
    await log.truncateFront(third + 1);
    await log.topic("kept").truncateFront(3);
    await log.deleteTopic("deleted");
    await log.storage.retention.reclaim.run();
    const kept = await offsetsOf(log.topic("kept"));
    await endWithinTruncateBack(log, third + 10);
    await using again = await openLog(directory, OPTIONS);
    assert.equal(again.lowestOffset, third + 1);
    assert.equal((await offsetsOf(again)).length, 9);
    assert.deepEqual(again.topics(), ["kept"]);
    assert.deepEqual(await offsetsOf(again.topic("kept")), kept);
  }));

test("`reclaim()` does not pause between the parts of a segment", () =>
  withDirectory(async (directory) => {
    // At this rate, a segment takes a minute.
    const options = { ...OPTIONS, clock: hasty, reclaimBytesPerSecond: 1_000 };
    await using log = await openLog(directory, options);
    await log.topic("kept").append([RECORD]);
    await fill(log, 200);
    await log.truncateFront(150);
    await untilRewriting(directory);
    await log.storage.retention.reclaim.run();
    assert.ok(log.engine.reclaimStatus.reclaimedBytes > 100_000);
  }));
