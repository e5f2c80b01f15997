/** What the limit for all topics counts in real segments, after each kind of removal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { beginCopy, compactByHand, fillCopy } from "../../../../test/log/rounds.ts";
import { openOn, prepare } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, seededRandom, SPARSE_LEVEL } from "#base";
import type { EntryType } from "#base";
import { noSideState } from "../format/control-entries.ts";
import { encodeCompaction } from "../format/compaction-entry.ts";
import { encodeLogStart } from "../format/log-start.ts";
import type { LogStart } from "../format/log-start.ts";
import { encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import {
  commit,
  fill,
  MemoryArchive,
  produce,
  put,
  settle,
  valuesOf,
} from "../testing/tiered-log.ts";
import type { Partition } from "../topics/topic-table.ts";
import { expiredEnd } from "./batch-retention.ts";
import { removalOfAll } from "./topic-retention.ts";

const SEGMENT_BYTES = 12_000;

async function open(disk?: FaultDisk): Promise<Log & { readonly disk: FaultDisk }> {
  const used = disk ?? new FaultDisk({ random: seededRandom(1) });
  if (disk === undefined) await prepare(used);
  const log = await openOn(used, { segmentBytesMax: SEGMENT_BYTES, clock: new ManualClock() });
  log.setCommitIndex(log.lastIndex);
  log.retention.reclaim.start();
  return Object.assign(log, { disk: used });
}

/** The smallest limit that causes no cut. */
async function countedBytes(log: Log): Promise<number> {
  let low = 0;
  let high = log.entries.sizeBytes;
  while (high - low > 100) {
    const bytesMax = (low + high) >>> 1;
    if ((await log.retention.planTotalCut({ bytesMax, cutIndex: 0 })) === undefined) {
      high = bytesMax;
    } else {
      low = bytesMax;
    }
  }
  return high;
}

/** `rare` has a fifth of the bytes of the records, between those of `name`. Returns that size. */
async function mixed(log: Log, name: string, valueBytes: number): Promise<number> {
  await fill(log, 0);
  for (let round = 0; round < 40; round++) {
    produce(log, "rare", 1_500);
    for (let bytes = 0; bytes < 6_000; bytes += valueBytes + 80) {
      produce(log, name, valueBytes);
      await commit(log);
    }
  }
  return partitionOf(log, "rare").appendedBytes;
}

const partitionOf = (log: Log, name: string): Partition =>
  log.topics.named(name)?.partitions[0] ?? assert.fail(name);

const putter = (log: Log) => (type: EntryType, payload: Uint8Array) => {
  put(log, type, payload);
  return commit(log);
};

function deleteBusy(log: Log): Promise<void> {
  const { topicId } = partitionOf(log, "busy");
  return putter(log)(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
}

/** Each fills a log, removes records, and returns the size of the live batches. */
const REMOVALS: Record<string, (log: Log) => Promise<number>> = {
  "a deleted topic": (log) => mixed(log, "busy", 1_500).finally(() => deleteBusy(log)),
  "a deleted topic of tiny records": (log) => mixed(log, "busy", 0).finally(() => deleteBusy(log)),
  "a truncated topic": async (log) => {
    const liveBytes = await mixed(log, "busy", 1_500);
    const busy = partitionOf(log, "busy");
    const removal = await log.retention.topics.removalBefore(busy, busy.nextOffset - 1);
    await putter(log)(ENTRY_TYPE.removal, encodeRemovals([removal]));
    return liveBytes + 1_600;
  },
  "expired records of default": async (log) => {
    const liveBytes = await mixed(log, "default", 1_500);
    const logStart = { ...log.control.logStart, offset: log.nextOffset };
    await putter(log)(ENTRY_TYPE.logStart, encodeLogStart(logStart, log.control.featureLevel));
    await log.retention.startAt(logStart);
    return liveBytes;
  },
  "compacted originals, and replaced, cancelled and unfinished copies": async (log) => {
    const liveBytes = await mixed(log, "busy", 1_500);
    await deleteBusy(log);
    const { topicId, partition } = partitionOf(log, "rare");
    const id = { topicId, partition };
    const options = { batchBytes: 3_000 };
    for (let round = 0; round < 2; round++) await compactByHand(log, putter(log), id, options);
    const copyId = await beginCopy(log, putter(log), id);
    await fillCopy(log, putter(log), options);
    await putter(log)(ENTRY_TYPE.compaction, encodeCompaction({ kind: "cancel", ...id, copyId }));
    await beginCopy(log, putter(log), id);
    await fillCopy(log, putter(log), options);
    return liveBytes;
  },
};

for (const [kind, remove] of Object.entries(REMOVALS)) {
  test(`the limit does not count ${kind}: before a rewrite, cold, after a restart, and after a join`, async () => {
    const log = await open();
    const liveBytes = await remove(log);
    const check = async (each: Log, when: string): Promise<void> => {
      const ratio = (await countedBytes(each)) / liveBytes;
      assert.ok(ratio > 0.9 && ratio < 1.15, `${when}, it counts ${ratio} times the live bytes`);
    };
    assert.ok(log.entries.sizeBytes > 4 * liveBytes);
    await check(log, "before a rewrite");

    const source = await MemoryArchive.of(log);
    const packs = [];
    const end = log.lastIndex + 1;
    for (let from = 1; from < end; from += 25) {
      packs.push(await source.pack(log, from, Math.min(end, from + 25)));
    }
    await using joined = await open();
    await joined.truncation.resetCold(packs, await log.entries.committed.stateAt(end, noSideState));
    await check(joined, "after a join");

    log.tiering.start({ source, localBytes: 1 });
    await settle(log);
    assert.ok(log.tiering.status.coldBytes > 3 * liveBytes);
    await check(log, "in cold segments");
    await log.close();
    await using again = await open(log.disk);
    await check(again, "after a restart");
  });
}

test("whatever stays on the disk counts: few removed records, and the rest of rewritten segments", async () => {
  // Each segment gets less than a quarter of removed records.
  await using sparse = await open();
  await fill(sparse, 0);
  for (let at = 0; at < 400; at++) {
    produce(sparse, at % 8 === 0 ? "busy" : "rare", 500);
    await commit(sparse);
  }
  await deleteBusy(sparse);
  await using tiny = await open();
  await mixed(tiny, "busy", 0);
  await deleteBusy(tiny);
  for (const log of [sparse, tiny]) {
    await log.retention.reclaim.run();
    const uncounted = log.entries.sizeBytes - (await countedBytes(log));
    assert.ok(
      uncounted <= SEGMENT_BYTES,
      `${uncounted} of ${log.entries.sizeBytes} bytes do not count`,
    );
  }
});

const allowMerges = (log: Log): Promise<void> =>
  putter(log)(ENTRY_TYPE.featureLevel, Uint8Array.of(SPARSE_LEVEL, 0, 0, 0));

async function removeAll(log: Log, name: string): Promise<void> {
  await putter(log)(ENTRY_TYPE.removal, encodeRemovals([removalOfAll(partitionOf(log, name))]));
}

test("sparse segments count their files, and not the records that are removed after their merge", async () => {
  await using log = await open();
  const liveBytes = await mixed(log, "busy", 0);
  await allowMerges(log);
  await deleteBusy(log);
  await log.retention.reclaim.run();
  assert.ok(log.entries.sizeBytes < liveBytes + 3 * SEGMENT_BYTES);
  assert.ok(log.entries.sizeBytes - (await countedBytes(log)) <= SEGMENT_BYTES);
  await removeAll(log, "rare");
  assert.ok((await countedBytes(log)) < liveBytes / 3);
});

/** Permanent records, then two records of `default` at a time among many that are merged away. */
async function defaultAmongRemoved(level: number): Promise<Log> {
  const log = await open();
  await fill(log, 0);
  await putter(log)(ENTRY_TYPE.featureLevel, Uint8Array.of(level, 0, 0, 0));
  produce(log, "rare", 0);
  for (let round = 0; round < 40; round++) {
    for (const name of ["default", "busy", "busy", "default", "busy", "busy"]) {
      produce(log, name, name === "busy" ? 3_000 : 1_000);
    }
    await commit(log);
  }
  await removeAll(log, "busy");
  await log.retention.reclaim.run();
  return log;
}

test("the limit of `default` keeps the same records as without merges, and at most a segment more", async () => {
  const keptRecords = [];
  for (const level of [SPARSE_LEVEL - 1, SPARSE_LEVEL]) {
    await using log = await defaultAmongRemoved(level);
    let start: LogStart | undefined = { ...log.control.logStart, retentionBytes: 30_000 };
    for (let pass = 0; start !== undefined && pass < 100; pass++) {
      await putter(log)(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
      await log.retention.startAt(start);
      await log.retention.reclaim.run();
      start = log.retention.planLogStart(0);
    }
    keptRecords.push((await valuesOf(log, "default")).length);
  }
  const [dense = 0, sparse = 0] = keptRecords;
  assert.ok(dense >= 20 && dense <= 30, `${dense} records`);
  assert.ok(sparse >= dense - 2 && sparse <= dense + SEGMENT_BYTES / 1_000, `${sparse} records`);
});

test("`default` expires by the times of its records, also inside a sparse segment", async () => {
  await using log = await defaultAmongRemoved(SPARSE_LEVEL);
  const bounds = { retentionMs: 1, limitOffset: log.nextOffset, commitIndex: log.lastIndex };
  for (let offset = 1; offset < log.nextOffset; offset++) {
    const { appendedAt } = (await log.records.entryAt(offset)) ?? assert.fail();
    // The second time is that of a dropped entry.
    for (const to of [appendedAt, appendedAt - 1]) {
      assert.equal(await expiredEnd(log.records, { from: 0, to }, bounds), offset);
    }
  }
});
