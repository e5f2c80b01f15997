/** What the limit for all topics counts in real segments, after each kind of removal. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { beginCopy, compactByHand, fillCopy } from "../../../../test/log/rounds.ts";
import { openOn, prepare } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, seededRandom } from "#base";
import type { EntryType } from "#base";
import { noSideState } from "../format/control-entries.ts";
import { encodeCompaction } from "../format/compaction-entry.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { commit, fill, MemoryArchive, produce, put, settle } from "../testing/tiered-log.ts";
import type { Partition } from "../topics/topic-table.ts";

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
  let [low, high] = [0, log.entries.sizeBytes];
  while (high - low > 100) {
    const bytesMax = (low + high) >>> 1;
    if ((await log.retention.planTotalCut({ bytesMax, cutIndex: 0 })) === undefined)
      high = bytesMax;
    else low = bytesMax;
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
    await putter(log)(ENTRY_TYPE.logStart, encodeLogStart(logStart));
    await log.retention.startAt(logStart);
    return liveBytes;
  },
  "compacted originals, and replaced, cancelled and unfinished copies": async (log) => {
    const liveBytes = await mixed(log, "busy", 1_500);
    await deleteBusy(log);
    const { topicId, partition } = partitionOf(log, "rare");
    const [id, options] = [{ topicId, partition }, { batchBytes: 3_000 }];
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
    for (let from = 1; from < end; from += 25)
      packs.push(await source.pack(log, from, Math.min(end, from + 25)));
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
