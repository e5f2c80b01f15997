import assert from "node:assert/strict";
import { test } from "node:test";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { addTraffic, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { appendBatch, DIRECTORY } from "../../../../test/log/workload.ts";
import { until } from "../../../../test/support/until.ts";
import { ENTRY_TYPE, GROUPS_TOPIC, silentObserver, withFetches } from "#base";
import type { Entry, Observer } from "#base";
import { decodeColdList, encodeColdList } from "../format/cold-list.ts";
import { noSideState } from "../format/control-entries.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { decodeSkip, indexAfter, isSkip, skipBetween } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import { cursorAfter } from "../segment/scan.ts";
import { writeWhole } from "../segment/segment-files.ts";
import { entriesOf, MemoryArchive, settle } from "../testing/tiered-log.ts";
import { SegmentOwners } from "../segment/owners.ts";

/** Larger than the gap that a request includes, so that the dead entries between two live ones are left out. */
const BUSY_BYTES = 2_500;
const SEGMENT_BYTES = 100_000;

/** A log whose archive has each entry as it was appended. Nothing runs in the background until the clock is advanced. */
async function tiered(localBytes = 1) {
  const events: string[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (level, event) => {
      if (level === "warn" || level === "error") events.push(event);
    },
  };
  const clock = new ManualClock();
  const options = { clock, observer, segmentBytesMax: SEGMENT_BYTES };
  const { disk, log } = await newLog(options);
  const source = await MemoryArchive.of(log);
  const rig = rigOf(log);
  const start = (bytes = localBytes): void => {
    rig.log.retention.reclaim.start();
    rig.log.tiering.start({ source, localBytes: bytes });
  };
  const upload = async (): Promise<void> => {
    await rig.commit();
    for (let next = source.endIndex; next <= rig.log.lastIndex; next = source.endIndex) {
      source.entries = [
        ...source.entries,
        ...(await rig.log.entries.read(next, { maxBytes: 1e6 })),
      ];
    }
  };
  const restart = async (on: FaultDisk = disk): Promise<void> => {
    await reopen(rig, on, options);
    await rig.commit();
    start();
  };
  start();
  return { disk, clock, options, rig, source, events, start, upload, restart };
}

type Tiered = Awaited<ReturnType<typeof tiered>>;

function addBusy(rig: TransactionRig, count: number): void {
  for (let n = 0; n < count; n++) rig.produce(undefined, "busy/0", 1, BUSY_BYTES);
}

function removeBusy(rig: TransactionRig): void {
  rig.removeBefore("busy/0", rig.at("busy/0").nextOffset);
}

/** Dense cold segments, with a few live records and an abort among removed ones. */
async function evicted(): Promise<Tiered> {
  const made = await tiered();
  await addTraffic(made.rig, 70, BUSY_BYTES);
  addBusy(made.rig, 80);
  removeBusy(made.rig);
  await made.upload();
  await settle(made.rig.log);
  return made;
}

/** One sparse cold segment with `count` live records, whose archive is dense. */
async function evictedSparse(count = 12): Promise<Tiered> {
  const made = await tiered();
  const { rig } = made;
  for (let n = 0; n < count; n++) {
    rig.produce(undefined, "kept/0", 1, 400);
    addBusy(rig, 20);
  }
  await addTraffic(rig, 20, BUSY_BYTES);
  addBusy(rig, 80);
  removeBusy(rig);
  await made.upload();
  await rig.log.retention.reclaim.run();
  await settle(rig.log);
  assert.deepEqual([rig.log.entries.segmentCount, rig.log.tiering.status.coldSegments], [3, 1]);
  return made;
}

/** Lets the archive have the entries of another server that has merged all it can. */
async function mergeArchive({ source, options }: Tiered): Promise<void> {
  const { log } = await newLog(options);
  for (const entry of source.entries) log.append(entry);
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  await log.retention.reclaim.run();
  source.entries = await entriesOf(log);
  assert.ok(source.entries.some(isSkip));
}

const check = (rig: TransactionRig): Promise<void> => withFetches(() => rig.check());

async function downloadsOf(log: Log, work: () => Promise<unknown>) {
  const before = log.tiering.status;
  await work();
  const { fetchedBytes, fetches } = log.tiering.status;
  return { bytes: fetchedBytes - before.fetchedBytes, requests: fetches - before.fetches };
}

function assertConsecutive(entries: readonly Entry[], log: Log): void {
  let cursor = { index: 1, offset: 0 };
  for (const entry of entries) {
    assert.deepEqual([entry.index, entry.baseOffset], [cursor.index, cursor.offset]);
    cursor = cursorAfter(entry);
  }
  assert.equal(cursor.index, log.lastIndex + 1);
}

const namesOn = (disk: FaultDisk): string[] => disk.medium.names(DIRECTORY);

test("dense cold segments are read from merged packs, with their aborts", async () => {
  const made = await evicted();
  const { log } = made.rig;
  const ends = log.entries.committed.segmentEnds(1);
  await mergeArchive(made);
  await check(made.rig);
  const entries = await entriesOf(log);
  assertConsecutive(entries, log);
  for (const end of ends) {
    const last = entries.find((entry) => indexAfter(entry) === end + 1);
    assert.deepEqual(last && cursorAfter(last), await log.entries.committed.cursorAt(end + 1));
  }
  assert.equal(log.entries.isSparseAt(1), true);
});

test("a read of a sparse cold segment does not download the entries of its skips", async () => {
  const { rig } = await evictedSparse();
  const { log } = rig;
  const { bytes } = await downloadsOf(log, async () => {
    await check(rig);
    assertConsecutive(await entriesOf(log), log);
  });
  assert.ok(bytes < 12_000, `${bytes} bytes of 800,000`);
});

test("a sparse cold segment is read from a merged pack with one request", async () => {
  const made = await evictedSparse();
  await mergeArchive(made);
  assert.equal((await downloadsOf(made.rig.log, () => check(made.rig))).requests, 1);
});

test("a replica that lacks the removals of a merged pack gets none of its records", async () => {
  const made = await tiered();
  const { rig, source } = made;
  await addTraffic(rig, 70, BUSY_BYTES);
  await made.upload();
  await settle(rig.log);
  const behind = rig.log.lastIndex;
  rig.removeBefore("kept/0", 3);
  await rig.commit(behind);
  source.entries = [
    ...source.entries,
    ...(await rig.log.entries.read(behind + 1, { maxBytes: 1 })),
  ];
  await mergeArchive(made);
  for (const from of [0, 1, 3]) {
    await assert.rejects(
      withFetches(() => rig.read("kept/0", undefined, { from })),
      { code: "UNAVAILABLE" },
    );
  }
  await rig.log.retention.reclaim.run();
  await rig.commit();
  await check(rig);
  assert.deepEqual(made.events, []);
});

test("a lost skip from the archive costs exactly its offsets, also after a merge and its eviction", async () => {
  const made = await tiered();
  const { rig, source } = made;
  const { log } = rig;
  const indexes: number[] = [];
  for (let n = 0; n < 12; n++) {
    rig.produce(undefined, "kept/0", 1, 500);
    indexes.push(log.lastIndex);
    addBusy(rig, 30);
  }
  removeBusy(rig);
  await made.upload();
  await settle(log);
  const at = (indexes[4] as number) - 1;
  const lost = source.entries[at] as Entry;
  const cause = { requiredCommitIndex: 1, isLost: true };
  const skip = skipBetween({ index: lost.index, offset: 0 }, cursorAfter(lost), cause);
  source.entries = source.entries.with(at, skip);
  for (const merges of [false, true]) {
    if (merges) await log.retention.reclaim.run().then(() => settle(log));
    const read = (offset: number) =>
      withFetches(() => rig.reads("kept/0").readBatches(offset, { maxBytes: 1, limitOffset: 12 }));
    await assert.rejects(read(4), (error: { code: string; details: Record<string, string> }) => {
      assert.deepEqual([error.code, error.details["to_offset"]], ["DATA_LOSS", "5"]);
      return true;
    });
    for (const offset of [3, 5]) assert.equal((await read(offset)).length, 1);
  }
  assert.deepEqual([log.entries.segmentCount, log.tiering.status.coldSegments], [3, 1]);
  const skips = (await entriesOf(log)).filter((each) => isSkip(each) && decodeSkip(each).isLost);
  assert.deepEqual(
    skips.map(({ index }) => index),
    [lost.index],
  );
});

test("records of `default` are found by offset and by time among skips", async () => {
  for (const isSparse of [false, true]) {
    const made = await tiered();
    const { rig } = made;
    const { log } = rig;
    const times: number[] = [];
    for (let n = 0; n < 20; n++) {
      appendBatch(log, [`${n}`.padEnd(500)]);
      times.push(log.lastAppendedAt);
      addBusy(rig, 20);
    }
    const start = { ...log.control.logStart, offset: 7 };
    rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
    removeBusy(rig);
    await made.upload();
    await log.retention.startAt(start);
    const answersOf = async (): Promise<unknown[]> => {
      const answers: unknown[] = [];
      for (let offset = 7; offset < 20; offset++) {
        const options = { maxBytes: 1, limitOffset: 20 };
        answers.push(
          Buffer.concat(await withFetches(() => log.records.readBatches(offset, options))),
        );
        answers.push(await withFetches(() => log.records.offsetAtTime(times[offset] as number)));
      }
      return answers;
    };
    const answers = await answersOf();
    await (isSparse ? log.retention.reclaim.run() : mergeArchive(made));
    await settle(log);
    assert.ok(log.tiering.isCold(1, 1));
    assert.deepEqual(await answersOf(), answers);
  }
});

/** The different disks after a kill and after a power failure at each call of `work` that changes something. */
async function crashesIn(disk: FaultDisk, work: () => Promise<unknown>): Promise<FaultDisk[]> {
  const disks = new Map<string, FaultDisk>();
  disk.onCall = ({ kind }) => {
    if (!["sync", "syncDirectory", "rename", "unlink"].includes(kind)) return;
    const crashed = [
      disk.clone().kill(),
      disk.clone().crash(),
      disk.clone().crash({ keep: "none" }),
    ];
    for (const each of crashed) {
      const sizeOf = (name: string): number => each.medium.bytes(`${DIRECTORY}/${name}`).length;
      disks.set(
        namesOn(each)
          .map((name) => `${name} ${sizeOf(name)}`)
          .toSorted()
          .join(),
        each,
      );
    }
  };
  await work();
  disk.onCall = undefined;
  assert.ok(disks.size > 10);
  return [...disks.values()];
}

/** Few and small segments, because each crash opens and reads them all. */
async function evictedSmall(): Promise<Tiered> {
  const made = await tiered();
  const { rig } = made;
  for (let n = 0; n < 5; n++) {
    rig.produce("writer", "kept/0");
    rig.produce(undefined, "busy/0", 1, 0.7 * SEGMENT_BYTES);
    rig.end("writer", n % 2 === 0 ? "abort" : "commit");
  }
  removeBusy(rig);
  await made.upload();
  await settle(rig.log);
  assert.ok(rig.log.tiering.status.coldSegments >= 2);
  return made;
}

test("segments that come back with skips are never replayed, after a crash at any disk call", async () => {
  const made = await evictedSmall();
  const { rig, disk } = made;
  const topics = rig.log.topics.encode();
  await mergeArchive(made);
  made.start(0);
  const crashes = await crashesIn(disk, () => settle(rig.log));
  assert.equal(rig.log.tiering.status.coldSegments, 0);
  for (const crashed of [...crashes, disk.clone().crash({ keep: "none" })]) {
    await made.restart(crashed);
    const { log } = rig;
    assert.deepEqual(log.topics.encode(), topics);
    for (const { index } of made.source.entries.filter(isSkip)) {
      assert.ok(
        log.tiering.isCold(index, index) || log.entries.isSparseAt(index),
        `${index} can be replayed`,
      );
    }
    made.start(0);
    await settle(log);
    await rig.check();
  }
  assert.deepEqual(made.events, []);
});

test("a sparse segment is fetched back without the entries of its skips", async () => {
  const { rig, start } = await evictedSparse();
  const { log } = rig;
  start(0);
  const { bytes } = await downloadsOf(log, () => settle(log));
  assert.ok(bytes < 12_000 && !log.tiering.isCold(1, 1), `${bytes} bytes of 800,000`);
  await rig.check();
  assert.equal((await log.repairs.verify()).size, 0);
});

test("cold segments without live records go without the archive, and the others when it is back", async () => {
  const { disk, rig, source, events } = await evicted();
  const { log } = rig;
  const { coldSegments } = log.tiering.status;
  source.isDown = true;
  await log.retention.reclaim.run();
  const left = log.tiering.status.coldSegments;
  assert.ok(left > 0 && left <= 4 && left < coldSegments, `${left} of ${coldSegments}`);
  source.isDown = false;
  const { bytes } = await downloadsOf(log, () => log.retention.reclaim.run());
  assert.ok(bytes < 30_000, `${bytes} bytes of 700,000`);
  await settle(log);
  const { coldBytes, indexBytes } = log.tiering.status;
  assert.deepEqual([log.entries.segmentCount, coldBytes, indexBytes], [3, 0, 0]);
  assert.ok(namesOn(disk).length <= 17, String(namesOn(disk)));
  await rig.check();
  assert.deepEqual(events, ["log.fetch-failed"]);
});

test("a merge of cold segments loses nothing at a crash at any disk call", async () => {
  const made = await evictedSmall();
  const { rig, disk } = made;
  for (const crashed of await crashesIn(disk, () => rig.log.retention.reclaim.run())) {
    await made.restart(crashed);
    await check(rig);
    await rig.log.retention.reclaim.run();
    assert.deepEqual([rig.log.entries.segmentCount, rig.log.tiering.status.coldSegments], [3, 0]);
    await rig.check();
  }
  assert.deepEqual(made.events, []);
});

test("live cold records are downloaded only a few times, whatever the traffic and the restarts", async () => {
  const made = await tiered();
  const { rig } = made;
  const rounds = 24;
  const liveBytes = 6_000;
  let bytes = 0;
  for (let round = 0; round < rounds; round++) {
    for (let n = 0; n < liveBytes / 150; n++) rig.produce(undefined, "kept/0");
    rig.produce(undefined, "busy/0", 1, SEGMENT_BYTES);
    await made.upload();
    await settle(rig.log);
    removeBusy(rig);
    await made.upload();
    bytes += (await downloadsOf(rig.log, () => rig.log.retention.reclaim.run())).bytes;
    await settle(rig.log);
    await rig.log.close();
    await made.restart();
  }
  assert.ok(bytes > 0 && bytes < 3 * rounds * liveBytes, `${bytes} bytes`);
  assert.ok(rig.log.entries.segmentCount <= 12, `${rig.log.entries.segmentCount} segments`);
  await check(rig);
});

test("small sparse segments stay local, and full cold ones are never copied", async () => {
  const made = await tiered(3 * SEGMENT_BYTES);
  const { rig } = made;
  const { log } = rig;
  for (let n = 0; n < 20; n++) rig.produce(undefined, "kept/0", 1, 500);
  addBusy(rig, 100);
  for (let n = 0; n < 60; n++) rig.produce(undefined, "kept/0", 1, 10_000);
  removeBusy(rig);
  await made.upload();
  await log.retention.reclaim.run();
  await settle(log);
  assert.ok(!log.tiering.isCold(1, 1) && log.tiering.status.coldSegments >= 3);
  assert.equal((await downloadsOf(log, () => log.retention.reclaim.run())).requests, 0);
});

/** A log that has joined from the packs between these indexes, and has caught up. */
async function joined(made: Tiered, starts: readonly number[]): Promise<void> {
  const { rig, source, options } = made;
  const packs = [];
  for (const [at, from] of starts.slice(0, -1).entries()) {
    packs.push(await source.pack(rig.log, from, starts[at + 1] as number));
  }
  const index = starts.at(-1) as number;
  const marker = await rig.log.entries.committed.stateAt(index, noSideState);
  const { log } = await newLog(options);
  await log.truncation.resetCold(packs, marker);
  for (const entry of source.entries) if (entry.index >= index) log.append(entry);
  rig.log = log;
  await rig.commit();
  made.start();
}

test("a joined server merges its cold segments", async () => {
  const made = await evicted();
  const { rig } = made;
  await joined(made, [1, 50, 131, 200, 280]);
  await rig.log.retention.reclaim.run();
  await settle(rig.log);
  assert.deepEqual([rig.log.entries.segmentCount, rig.log.tiering.status.coldSegments], [3, 0]);
  await rig.check();
  assert.deepEqual(made.events, []);
});

test("a joined server does not download a merged pack whose records are all live", async () => {
  const made = await tiered();
  const { rig } = made;
  for (let n = 0; n < 12; n++) {
    appendBatch(rig.log, ["a permanent record".padEnd(500)]);
    addBusy(rig, 30);
  }
  removeBusy(rig);
  await made.upload();
  await mergeArchive(made);
  await joined(made, [1, (rig.log.entries.committed.segmentEnds(1).at(-2) as number) + 1]);
  const { log } = rig;
  // No merge takes the last sealed segment.
  for (let n = 0; n < 3; n++) rig.produce(undefined, "kept/0", 1, SEGMENT_BYTES);
  await rig.commit();
  assert.equal((await downloadsOf(log, () => log.retention.reclaim.run())).requests, 0);
});

test("a cold segment from before the first topic is not fetched for a merge", async () => {
  const { log } = await newLog({ segmentBytesMax: SEGMENT_BYTES });
  for (let n = 0; n < 120; n++) appendBatch(log, ["".padEnd(BUSY_BYTES)]);
  const rig = rigOf(log);
  const start = { ...log.control.logStart, offset: 30 };
  rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await rig.commit();
  await log.retention.startAt(start);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  await log.retention.reclaim.run();
  await settle(log);
  assert.deepEqual([log.tiering.isCold(1, 1), log.tiering.status.fetches], [true, 0]);
  await log.close();
});

test("while the archive hangs, local merges, erasures and evictions continue, and the log closes", async () => {
  const made = await evicted();
  const { rig, source, clock, disk } = made;
  const { log } = rig;
  rig.produce(undefined, "kept/0", 1, 33);
  const offset = rig.at("kept/0").nextOffset - 1;
  const [secret = ""] = await rig
    .commit()
    .then(() => rig.read("kept/0", undefined, { from: offset }));
  addBusy(rig, 100);
  removeBusy(rig);
  await made.upload();
  const hasSecret = (): boolean =>
    namesOn(disk).some((name) =>
      Buffer.from(disk.medium.bytes(`${DIRECTORY}/${name}`)).includes(secret),
    );
  const passUntil = (isDone: () => boolean): Promise<void> =>
    until(() => isDone() || (clock.advance(100), false));
  source.coveredEnd = 0;
  source.hangs = true;
  await passUntil(() => log.tiering.status.fetches > 0);
  const { failedFetches } = log.tiering.status;
  rig.erase("kept/0", offset, offset + 1);
  addBusy(rig, 400);
  removeBusy(rig);
  await made.upload();
  const { segmentCount } = log.entries;
  await passUntil(() => !hasSecret() && log.entries.segmentCount < segmentCount - 5);
  assert.equal(log.tiering.status.failedFetches, failedFetches, "they have waited for its timeout");
  await log.close();
});

test("an eviction lets a running merge finish, but not forever", async (t) => {
  const made = await tiered();
  const { rig, disk, clock } = made;
  const { log } = rig;
  rig.produce(undefined, "kept/0");
  addBusy(rig, 200);
  removeBusy(rig);
  await made.upload();
  const hold = disk.hold({ kind: "sync", path: /merge\.tmp$/ });
  const merging = log.retention.reclaim.run();
  await hold.arrived;
  await settle(log);
  assert.equal(log.tiering.status.coldSegments, 0);
  clock.advance(limits.mergeHoldMsMax);
  const own = t.mock.method(SegmentOwners.prototype, "own");
  const evicting = settle(log);
  await until(() => own.mock.callCount() > 0);
  const [move] = own.mock.calls;
  const merge = (move?.this as SegmentOwners).ownerOf(move?.arguments[0][0]);
  assert.deepEqual([merge?.task, merge?.signal.aborted], ["merge", true]);
  hold.release();
  await Promise.all([merging, evicting]);
  assert.ok(log.tiering.status.evictions > 0);
  await check(rig);
});

const COLD_LIST = `${DIRECTORY}/cold.list`;

function coldRowsOn(disk: FaultDisk) {
  const bytes = disk.medium.bytes(COLD_LIST);
  return (decodeColdList(bytes.subarray(0, bytes.length / 2)) ?? assert.fail()).rows;
}

/** Merges the segments before a cold one while its `.kept` file is being checked. Returns its row from before. */
async function mergeDuringKeptCheck(made: Tiered) {
  const { rig, disk } = made;
  rig.create(GROUPS_TOPIC, 1);
  rig.produce(undefined, "kept/0");
  addBusy(rig, 200);
  rig.produce(undefined, `${GROUPS_TOPIC}/0`, 1, SEGMENT_BYTES);
  for (let n = 0; n < 3; n++) rig.produce(undefined, "kept/0", 1, SEGMENT_BYTES);
  removeBusy(rig);
  await made.upload();
  const hold = disk.hold({ kind: "read", path: /\.kept$/ });
  const settling = settle(rig.log);
  await hold.arrived;
  const stale = coldRowsOn(disk).find(({ keptBytes }) => keptBytes > 0) ?? assert.fail();
  await rig.log.retention.reclaim.run();
  const predecessor = `${String(stale.head.previousFirstIndex).padStart(20, "0")}.side`;
  assert.ok(!namesOn(disk).includes(predecessor), "its predecessor is merged");
  hold.release();
  await settling;
  return stale;
}

test("checking a .kept file does not undo the link that a concurrent merge has set", async () => {
  const made = await tiered();
  const { head } = await mergeDuringKeptCheck(made);
  const row = coldRowsOn(made.disk).find((each) => each.head.firstIndex === head.firstIndex);
  assert.equal(row?.head.previousFirstIndex, 1);
});

test("a merge leaves no cold.list once all segments are fetched back", async () => {
  const { rig, disk, start, upload } = await evicted();
  start(0);
  await settle(rig.log);
  addBusy(rig, 120);
  removeBusy(rig);
  await upload();
  const { segmentCount } = rig.log.entries;
  await rig.log.retention.reclaim.run();
  assert.ok(rig.log.entries.segmentCount < segmentCount, "segments were merged");
  assert.ok(!namesOn(disk).includes("cold.list"));
});

test("a log opens if 0.5.0 has left a link to a merged segment in cold.list", async () => {
  const made = await tiered();
  const { rig, disk } = made;
  const stale = await mergeDuringKeptCheck(made);
  await rig.log.close();
  const rows = coldRowsOn(disk).map((row) =>
    row.head.firstIndex === stale.head.firstIndex ? stale : row,
  );
  await writeWhole(disk, COLD_LIST, encodeColdList({ installIndex: 0, rows }));
  await made.restart();
  await check(rig);
});

test("a segment is still sparse if 0.5.0 has dropped that mark from cold.list", async () => {
  const made = await tiered();
  const { rig, disk } = made;
  rig.produce(undefined, "kept/0");
  addBusy(rig, 30);
  for (let n = 0; n < 5; n++) rig.produce(undefined, "kept/0", 1, SEGMENT_BYTES);
  removeBusy(rig);
  await made.upload();
  await settle(rig.log);
  const [, ...stale] = coldRowsOn(disk);
  const { segmentCount } = rig.log.entries;
  await rig.log.retention.reclaim.run();
  assert.equal(rig.log.entries.segmentCount, segmentCount, "the merge had one input");
  assert.equal(coldRowsOn(disk)[0]?.head.followsSparse, true);
  await rig.log.close();
  await writeWhole(disk, COLD_LIST, encodeColdList({ installIndex: 0, rows: stale }));
  await made.restart();
  assert.equal(rig.log.entries.isSparseAt(1), true);
});
