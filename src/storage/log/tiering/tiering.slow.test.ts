import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { basename } from "node:path";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { until } from "../../../../test/support/until.ts";
import {
  ColdRead,
  ENTRY_TYPE,
  GROUPS_TOPIC,
  ProglogError,
  seededRandom,
  silentObserver,
  withFetches,
} from "#base";
import type { Entry, Observer } from "#base";
import { noSideState } from "../format/control-entries.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { cursorOfMarker } from "../format/side-file.ts";
import { encodeRemovals, offsetsOf, partsIn } from "../format/topic-entry.ts";
import { spareSpaceDisk } from "../free-space.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import {
  commit,
  contentOf,
  entriesOf,
  fill,
  MemoryArchive,
  put,
  recordsOf,
  settle,
  TOPICS,
  valuesOf,
} from "../testing/tiered-log.ts";
import type { OtherReplicas } from "./lost-segments.ts";

const SEGMENT_BYTES = 12_000;

async function newDisk(): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  return disk;
}

async function open(
  disk: FaultDisk,
  source?: MemoryArchive,
  localBytes = 1,
  options: Partial<LogOptions> = {},
): Promise<Log> {
  const log = await openOn(disk, { segmentBytesMax: SEGMENT_BYTES, ...options });
  log.setCommitIndex(log.lastIndex);
  log.retention.reclaim.start();
  if (source !== undefined) log.tiering.start({ source, localBytes });
  return log;
}

async function archived(rounds = 40, busyBytes = 1_500, segmentBytesMax = SEGMENT_BYTES) {
  const disk = await newDisk();
  const clock = new ManualClock();
  const reasons: unknown[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (_, __, fields) => void reasons.push(fields?.["reason"]),
  };
  const log = await open(disk, undefined, 0, { clock, segmentBytesMax, observer });
  await fill(log, rounds, busyBytes);
  const source = await MemoryArchive.of(log);
  const content = await contentOf(log);
  log.tiering.start({ source, localBytes: 1 });
  const segments = segmentsOf(disk, log);
  return { disk, clock, log, source, content, reasons, segments };
}

/** The entries of a segment, both included. */
interface Range {
  readonly from: number;
  readonly to: number;
}

/** The segments of a log that has evicted none. Tests take their indexes and counts from these. */
function segmentsOf(disk: FaultDisk, log: Log): [Range, Range, ...Range[]] {
  const firsts = localOf(disk);
  const all = firsts.map((from, at) => ({ from, to: (firsts[at + 1] ?? log.lastIndex + 1) - 1 }));
  return all as [Range, Range, ...Range[]];
}

function overlapping(segments: readonly Range[], { from, to }: Range): Range[] {
  return segments.filter((each) => each.from <= to && from <= each.to);
}

/** The first index of each segment that has a `.log` file. */
function localOf(disk: FaultDisk): number[] {
  return filesOf(disk, ".log").map((path) => Number.parseInt(basename(path), 10));
}

/** The rule of a log above its limit: it evicts every segment but the newest ones, and those in `except`. */
function assertEvicted(disk: FaultDisk, segments: readonly Range[], except: Range[] = []): void {
  assert.ok(
    segments.length > limits.unevictedSegmentsMin + except.length,
    "too few segments to evict",
  );
  assert.deepEqual(
    localOf(disk),
    [...except, ...segments.slice(-limits.unevictedSegmentsMin)].map(({ from }) => from),
  );
}

async function evicted(...sizes: Parameters<typeof archived>) {
  const made = await archived(...sizes);
  await settle(made.log);
  assertEvicted(made.disk, made.segments);
  return made;
}

function filesOf(disk: FaultDisk, end = ""): string[] {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(end));
  return names.sort().map((name) => `${DIRECTORY}/${name}`);
}

function hasText(disk: FaultDisk, text: string): boolean {
  return filesOf(disk).some((path) => Buffer.from(disk.medium.bytes(path)).includes(text));
}

/** The different disks after a kill and after a power failure at each call of `work` that changes something. */
async function crashesIn(disk: FaultDisk, work: () => Promise<unknown>): Promise<FaultDisk[]> {
  const disks: FaultDisk[] = [];
  disk.onCall = (call) => {
    if (!["sync", "syncDirectory", "rename", "unlink"].includes(call.kind)) return;
    disks.push(
      disk.clone().kill(),
      disk.clone().crash(),
      disk.clone().crash({ keep: "none", directories: "all" }),
    );
  };
  await work();
  disk.onCall = undefined;
  assert.ok(disks.length > 10);
  disks.push(disk.clone().crash({ keep: "none" }));
  // A start deletes temporary files, whatever they contain.
  const keyOf = (each: FaultDisk): string =>
    filesOf(each)
      .map((path) =>
        path.endsWith(".tmp") ? path : `${path} ${hash("md5", each.medium.bytes(path))}`,
      )
      .join();
  return [...new Map(disks.map((each) => [keyOf(each), each])).values()];
}

/** Removes all records before an entry, and begins the log and the archive there. */
async function removeBefore(log: Log, source: MemoryArchive, index: number): Promise<void> {
  source.first = await log.entries.committed.stateAt(index, noSideState);
  const parts = source.entries.slice(0, index - 1).flatMap(partsIn);
  const removals = parts.map((part) => ({
    ...part,
    offset: offsetsOf(part.batch).to,
    removedBytes: 0,
  }));
  put(log, ENTRY_TYPE.removal, encodeRemovals(removals));
  put(
    log,
    ENTRY_TYPE.logStart,
    encodeLogStart({ ...log.control.logStart, index, offset: source.first.nextOffset }),
  );
  await commit(log);
}

test("with relaxed fsync, segments are evicted while the appender closes a file", async () => {
  const disk = await newDisk();
  const log = await open(disk, undefined, 0, { fsync: false });
  await fill(log, 40, 1_500);
  const source = await MemoryArchive.of(log);
  const hold = disk.hold({ kind: "close", path: filesOf(disk, ".log").at(-1) as string });
  put(log, ENTRY_TYPE.noop, new Uint8Array(SEGMENT_BYTES));
  const rolled = log.sync();
  await hold.arrived;
  log.tiering.start({ source, localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.status.coldSegments > 0);
  hold.release();
  await rolled;
});

test("cold segments give the same records, entries, terms and offsets by time", async () => {
  const { disk, log, source, content } = await archived();
  const answersOf = async (each: Log): Promise<unknown[]> => {
    const answers: unknown[] = [
      await each.entries.termRuns(),
      each.entries.sizeBytes > 80_000,
      each.entries.firstIndex,
    ];
    for (const topic of TOPICS) {
      for (let timeMs = 0; timeMs <= each.lastIndex + 1; timeMs += 9) {
        answers.push(await withFetches(() => recordsOf(each, topic).offsetAtTime(timeMs)));
      }
    }
    return answers;
  };
  const answers = await answersOf(log);
  await settle(log);
  assert.deepEqual(await contentOf(log), content);
  await log.close();
  await using again = await open(disk, source);
  assert.equal(
    again.tiering.status.coldSegments,
    again.entries.segmentCount - limits.unevictedSegmentsMin,
  );
  assert.deepEqual(await answersOf(again), answers);
  assert.deepEqual(await contentOf(again), content);
  assert.deepEqual(await entriesOf(again), source.entries);
});

test("what a reader has got stays intact when the fetched entries are freed", async () => {
  const { log, clock, source } = await evicted();
  const read = (topic: string) =>
    withFetches(() => recordsOf(log, topic).readBatches(0, { maxBytes: 1, limitOffset: 1 }));
  const entries = await entriesOf(log);
  const batches = await Promise.all(TOPICS.map(read));
  clock.advance(limits.fetchedIdleMs);
  assert.deepEqual(entries, source.entries);
  for (const [at, topic] of TOPICS.entries()) {
    assert.ok(Buffer.concat(batches[at] ?? []).includes(`<${topic} 0>`), topic);
  }
});

test("other work runs between reads of fetched entries", async () => {
  const { log } = await evicted();
  await contentOf(log);
  let turns = 0;
  setImmediate(() => (turns += 1));
  await log.records.readBatches(0, { maxBytes: 1, limitOffset: 1 });
  assert.equal(turns, 1);
});

test("a log evicts only what the archive covers, and only above its limit", async () => {
  const { disk, log, source, segments } = await archived();
  const firsts = segments.map(({ from }) => from);
  source.coveredEnd = 0;
  await settle(log);
  assert.deepEqual([localOf(disk), source.isOnlyCopy], [firsts, false]);
  source.coveredEnd = Infinity;
  log.tiering.start({ source, localBytes: log.entries.sizeBytes - 1 });
  await settle(log);
  // One byte above the limit, the oldest segment is enough.
  assert.deepEqual([localOf(disk), source.isOnlyCopy], [firsts.slice(1), true]);
});

test("a log that has evicted all it can opens with a damaged .side file of its active segment", async () => {
  const { disk, source, content } = await evicted();
  const crashed = disk.clone().kill();
  const active = filesOf(crashed, ".log").at(-1) as string;
  crashed.medium.flipBit(active.replace(/log$/, "side"), 70);
  await using again = await open(crashed, source);
  assert.deepEqual(await contentOf(again), content);
});

test("a log on a full disk can evict", async () => {
  const disk = new FaultDisk({ random: seededRandom(1), capacityBytes: 1024 * 1024 });
  await prepare(disk);
  const log = await open(disk, undefined, 0, { disk: spareSpaceDisk(disk, "/spare") });
  await fill(log, 20);
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await (await disk.open("/spare", "create")).write(new Uint8Array(await disk.free("/")), 0);
  assert.equal(await log.tiering.step(), true);
});

test("a start makes as many disk calls with a long cold history as with a short one", async () => {
  const calls: number[] = [];
  for (const rounds of [20, 100]) {
    const { disk, log } = await evicted(rounds);
    await log.close();
    const before = disk.callCount;
    await (await open(disk)).entries.termRuns();
    calls.push(disk.callCount - before);
  }
  assert.ok((calls[1] as number) <= (calls[0] as number) + 8, String(calls));
});

test("with the store down, internal topics and recent times are answered, and cold reads are UNAVAILABLE", async () => {
  const { log, source, content } = await evicted();
  source.isDown = true;
  assert.deepEqual(await valuesOf(log, GROUPS_TOPIC), content[3]);
  assert.equal(await recordsOf(log, "busy").offsetAtTime(log.lastIndex - 2), 39);
  for (const topic of ["default", "busy"]) {
    await assert.rejects(valuesOf(log, topic), { code: "UNAVAILABLE" });
  }
  source.isDown = false;
  assert.deepEqual(await contentOf(log), content);
});

test("a replica that is behind the archive answers UNAVAILABLE", async () => {
  for (const isPackDeleted of [false, true]) {
    const { log, source } = await evicted();
    if (isPackDeleted) source.first = { ...source.first, firstIndex: 12 };
    else source.requiredCommitIndex = log.lastIndex + 1;
    for (const topic of ["default", "busy"]) {
      await assert.rejects(valuesOf(log, topic), { code: "UNAVAILABLE" });
    }
  }
});

/** What readers get without these entries. The internal topic stays on the disk. */
function withLost(content: string[][], { entries }: MemoryArchive, from: number, to: number) {
  const lost = Buffer.concat(entries.slice(from - 1, to).map(({ payload }) => payload));
  return content.map((values, at) =>
    values.map((value) => (at < 3 && lost.includes(value) ? "lost" : value)),
  );
}

test("a lost pack costs exactly its offsets, until it is back", async () => {
  const { log, clock, source, content, segments } = await evicted();
  source.lost = { from: 27, to: 55 };
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 55));
  assert.equal(log.tiering.status.lostSegments, overlapping(segments, source.lost).length);
  assert.deepEqual(log.repairs.damage, []);
  source.lost = { from: 0, to: 0 };
  clock.advance(limits.lostRetryMs);
  await until(() => log.tiering.status.lostSegments === 0);
  assert.deepEqual(await contentOf(log), content);
});

test("a lost pack raises no alert once retention has removed its records", async () => {
  const { log, source, segments } = await evicted();
  source.lost = { from: 5, to: 9 };
  const lost = overlapping(segments, source.lost);
  await contentOf(log);
  assert.equal(log.tiering.status.lostSegments, lost.length);
  await removeBefore(log, source, (lost.at(-1) as Range).to + 1);
  assert.equal(log.tiering.status.lostSegments, 0);
});

/**
 * Other replicas, of which `b` has the entries of the archive from `first` on, and returns one for each request.
 * With `isOneDown`, it is unknown whether another one has earlier entries.
 */
function peersOf(log: Log, { entries }: MemoryArchive) {
  const peers = { first: 0, isOneDown: false, asked: new Set<number>(), onAsked: (): unknown => 0 };
  const read: OtherReplicas["read"] = ({ from, to }) => {
    const index = Math.max(from, peers.first);
    if (peers.isOneDown && index > from) {
      return Promise.reject(new ProglogError("UNAVAILABLE", "no answer"));
    }
    peers.asked.add(from);
    peers.onAsked();
    return Promise.resolve(
      index < to ? { server: "b", entries: [entries[index - 1] as Entry] } : undefined,
    );
  };
  log.tiering.copyLostFrom({ exist: () => true, haveLeader: () => true, read });
  return peers;
}

test("a log copies what the archive has lost from other replicas, without a reader and across crashes", async () => {
  const { disk, clock, log, source, content, segments } = await evicted(20);
  const [first] = segments;
  const lost = { from: 1, to: first.to - 1 };
  Object.assign(source, { lost, knowsLoss: true, coveredEnd: 0 });
  const peers = peersOf(log, source);
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    await using again = await open(crashed, source);
    peersOf(again, source);
    await settle(again);
    assert.equal(again.tiering.awaitsOthers, false);
    assert.deepEqual(await contentOf(again), content);
  }
  assert.deepEqual(peers.asked, new Set(Array.from({ length: lost.to }, (_, at) => at + 1)));
  // It has fetched no segment that was not lost.
  assertEvicted(disk, segments, [first]);

  // The leader has uploaded the entries again. The log must not copy them after each eviction.
  Object.assign(source, { lost: { from: 0, to: 0 }, knowsLoss: false, coveredEnd: Infinity });
  await settle(log);
  // A new copy stays for some time, although the archive covers it.
  assertEvicted(disk, segments, [first]);
  source.missing = () => Promise.reject(new ProglogError("UNAVAILABLE", "no answer"));
  clock.advance(limits.copyKeptMs);
  await settle(log);
  assertEvicted(disk, segments);
  assert.deepEqual(await contentOf(log), content);
});

test("a loss is final only when the other replicas have answered, and they are asked again later", async () => {
  const { log, clock, source, content } = await evicted();
  const peers = Object.assign(peersOf(log, source), { isOneDown: true, first: Infinity });
  await settle(log);
  assert.equal(log.tiering.awaitsOthers, false);
  Object.assign(source, { lost: { from: 27, to: 30 }, coveredEnd: 0 });
  await assert.rejects(contentOf(log), { code: "UNAVAILABLE" });
  await settle(log);
  assert.equal(log.tiering.awaitsOthers, true);

  peers.isOneDown = false;
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 30));
  peers.first = 29;
  clock.advance(limits.lostPollMs);
  await settle(log);
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 28));
});

test("a replica with a part of the lost entries serves them and is named, until the rest is back", async () => {
  const { log, clock, source, content, reasons, segments } = await evicted();
  // Four entries of one segment are lost, and the replica has the last two.
  const { from } = segments[1];
  const firstHeld = from + 2;
  const to = from + 3;
  Object.assign(source, { lost: { from, to }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source).first = firstHeld;
  await settle(log);
  // One survey for a salvage reads the rest of the segment.
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  const { fetchedBytes } = log.tiering.status;
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  assert.equal(log.tiering.status.fetchedBytes, fetchedBytes, "it repeats a copy that must fail");
  assert.match(String(reasons.at(-1)), /Keep b's disk/);
  assert.equal(log.tiering.awaitsOthers, false);
  assert.deepEqual(await contentOf(log), withLost(content, source, from, firstHeld - 1));

  source.lost = { from: firstHeld, to };
  for (let round = 0; round < 2; round++) {
    clock.advance(limits.lostPollMs);
    await settle(log);
  }
  assert.equal(log.tiering.isCold(from, to), false);
  assert.deepEqual(await contentOf(log), content);
});

test("a loss that cannot be confirmed any more becomes UNAVAILABLE", async () => {
  const { log, clock, source, content } = await evicted();
  source.lost = { from: 27, to: 30 };
  const peers = Object.assign(peersOf(log, source), { first: Infinity });
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 30));
  peers.isOneDown = true;
  clock.advance(limits.lossFinalMs);
  await settle(log);
  clock.advance(limits.lostRetryMs);
  await assert.rejects(contentOf(log), { code: "UNAVAILABLE" });
});

test("entries that are uploaded and evicted while the other replicas are asked do not count as lost", async () => {
  const { log, source, content } = await evicted();
  source.lost = { from: 27, to: 30 };
  const onAsked = () => (source.lost = { from: 0, to: 0 });
  Object.assign(peersOf(log, source), { first: Infinity, onAsked });
  assert.deepEqual(await contentOf(log), content);
});

test("no record counts as lost if the other replicas lack only what retention has removed", async () => {
  const { log, clock, source } = await evicted();
  const { first } = source;
  await removeBefore(log, source, 10);
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  clock.advance(limits.fetchedIdleMs);
  Object.assign(source, { first, lost: { from: 1, to: 16 }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source).first = 10;
  await settle(log);
  assert.deepEqual(await contentOf(log), content);
});

test("a segment that waits for a silent replica does not delay the copy of another one", async () => {
  const { disk, log, source, segments } = await evicted();
  const [waiting, other] = segments;
  Object.assign(source, { lost: { from: 1, to: other.to }, knowsLoss: true, coveredEnd: 0 });
  Object.assign(peersOf(log, source), { isOneDown: true, first: waiting.to });
  await settle(log);
  assertEvicted(disk, segments, [other]);
});

test("a copy that fails in a damaged pack does not make readers skip the rest of it", async () => {
  const { log, source, content } = await evicted();
  source.lost = { from: 27, to: 55 };
  log.tiering.start({ source, localBytes: 0 });
  await assert.rejects(settle(log), { code: "DATA_LOSS" });
  source.lost = { from: 0, to: 0 };
  const changed = (await contentOf(log)).flat().filter((value) => !content.flat().includes(value));
  assert.deepEqual(changed, ["lost"]);
});

test("a read from another replica returns no content that this log has erased", async () => {
  const { log, source } = await evicted();
  const erasures = TOPICS.map((topic) => recordsOf(log, topic)).map(
    ({ topicId, highWatermark }) => ({ topicId, partition: 0, from: 1, to: highWatermark }),
  );
  put(log, ENTRY_TYPE.removal, encodeRemovals([], erasures));
  await commit(log);
  source.lost = { from: 1, to: 55 };
  const peers = peersOf(log, source);
  assert.deepEqual(
    (await contentOf(log)).flat().filter(Boolean),
    TOPICS.map((topic) => `<${topic} 0>`),
  );
  assert.ok(peers.asked.has(20));
});

test("a copy from other replicas has no erased content, and leaves room for appends", async () => {
  const { disk, clock, log, source } = await evicted();
  const { topicId, highWatermark: to } = recordsOf(log, "busy");
  put(log, ENTRY_TYPE.removal, encodeRemovals([], [{ topicId, partition: 0, from: 1, to }]));
  await commit(log);
  await log.retention.reclaim.run();
  Object.assign(source, { lost: { from: 1, to: 20 }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source);
  disk.capacityBytes = 2 ** 30;
  // Too little for the copy and the spare segments together.
  const roomBytes = (limits.spareSegmentsMin + 0.5) * SEGMENT_BYTES;
  disk.capacityBytes -= (await disk.free(DIRECTORY)) - log.space.reserveBytes - roomBytes;
  await settle(log);
  assert.ok(log.tiering.awaitsOthers && !hasText(disk, "<busy 0>"));
  disk.capacityBytes = 2 ** 30;
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  assert.ok(hasText(disk, "<busy 0>") && !hasText(disk, "<busy 1>"));
});

test("an erasure renews only the .kept file that has its record", async () => {
  const { disk, log } = await evicted();
  const { topicId } = recordsOf(log, GROUPS_TOPIC);
  put(log, ENTRY_TYPE.removal, encodeRemovals([], [{ topicId, partition: 0, from: 3, to: 4 }]));
  await commit(log);
  let renewed = 0;
  disk.onCall = ({ kind, path }) => {
    if (kind === "rename" && path.endsWith(".kept.tmp")) renewed += 1;
  };
  await settle(log);
  assert.deepEqual([renewed, hasText(disk, `<${GROUPS_TOPIC} 3>`)], [1, false]);
});

test("cleanup downloads nothing and finds no damage, and erased content is in no read and no file", async () => {
  const { disk, log, source } = await evicted();
  const erasures = TOPICS.map((topic) => recordsOf(log, topic)).map(
    ({ topicId, highWatermark }) => ({ topicId, partition: 0, from: 1, to: highWatermark }),
  );
  put(log, ENTRY_TYPE.removal, encodeRemovals([], erasures));
  await commit(log);
  await log.retention.reclaim.run();
  assert.equal(
    log.retention.reclaimStatus.pendingErasures,
    erasures.length,
    "the archive was not asked yet",
  );
  await log.tiering.step();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 1, "the .kept files have content");
  await settle(log);
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
  assert.equal((await log.repairs.verify()).size, 0);
  await assert.rejects(log.records.readBatches(0, { maxBytes: 100, limitOffset: 1 }), ColdRead);
  assert.equal(log.tiering.status.fetches, 0);
  const isClean = (): boolean => TOPICS.every((topic) => !hasText(disk, `<${topic} 3`));
  assert.ok(isClean());
  assert.deepEqual(
    (await contentOf(log)).flat().filter(Boolean),
    TOPICS.map((topic) => `<${topic} 0>`),
  );
  log.tiering.start({ source, localBytes: 0 });
  await settle(log);
  assert.ok(isClean() && hasText(disk, "<busy 0>"));
});

test("a rare topic downloads a small part, and a replay each entry once, in large requests", async () => {
  const { log, clock, content } = await evicted(210, 60_000, 4_000_000);
  assert.deepEqual(await valuesOf(log, "rare"), content[2]);
  const rare = log.tiering.status;
  assert.ok(rare.fetchedBytes < rare.coldBytes / 30, `${rare.fetchedBytes} bytes`);
  clock.advance(limits.fetchedIdleMs);
  assert.deepEqual(await valuesOf(log, "busy"), content[1]);
  const { fetchedBytes, fetches, coldBytes } = log.tiering.status;
  assert.ok(fetchedBytes - rare.fetchedBytes <= coldBytes);
  assert.ok(fetches - rare.fetches < 20, `${fetches - rare.fetches} requests`);
});

test("damage to the list, an index or a .kept file loses nothing", async () => {
  const { disk, log, source, content } = await evicted();
  const terms = await log.entries.termRuns();
  await log.close();
  for (const end of [".list", ".index", ".time", ".parts", ".kept"]) {
    const damaged = disk.clone();
    for (const path of filesOf(damaged, end).slice(0, 2)) damaged.medium.flipBit(path, 70);
    await using again = await open(damaged, source);
    assert.deepEqual(await again.entries.termRuns(), terms);
    for (let attempt = 0; attempt < 2; attempt++) {
      await contentOf(again).catch((error: unknown) =>
        assert.match(String(error), /being fetched/),
      );
      await settle(again);
    }
    assert.deepEqual(await contentOf(again), content, end);
  }
  disk.medium.remove(`${DIRECTORY}/cold.list`);
  disk.medium.remove(filesOf(disk, ".index")[1] as string);
  await assert.rejects(open(disk), { code: "DATA_LOSS" }, "no row can be rebuilt without an index");
});

for (const path of [".index", ".time", ".parts"]) {
  test(`an eviction after a failed fsync of a ${path} file makes that file durable`, async () => {
    const { disk, log, source, content, segments } = await archived(20);
    const fault = disk.inject({ kind: "sync", path }, { error: "EIO", keep: 0 });
    await assert.rejects(settle(log), { code: "STORAGE_FAILED" });
    assert.equal(fault.hits, 1);
    const restarted = disk.kill("none");
    await settle(await open(restarted, source));
    assertEvicted(restarted, segments);
    await using again = await open(restarted.crash({ keep: "none" }), source);
    assert.deepEqual(await contentOf(again), content);
  });
}

test("after a crash at each step of an eviction, the segment is whole or cold", async () => {
  const { disk, log, source, content, segments } = await archived(20);
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    await using again = await open(crashed, source);
    assert.deepEqual(await valuesOf(again, GROUPS_TOPIC), content[3]);
    assert.equal(again.tiering.status.fetches, 0);
    assert.deepEqual(await contentOf(again), content);
    await settle(again);
    assertEvicted(crashed, segments);
  }
});

test("fetching back survives a crash at each step, also if the archive begins inside the first segment", async () => {
  const { disk, log, source, segments } = await evicted(20);
  const inside = segments[0].to - 2;
  await removeBefore(log, source, inside);
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  log.tiering.start({ source, localBytes: 0 });
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    source.isOnlyCopy = true;
    await using again = await open(crashed, source, 0);
    await settle(again);
    assert.deepEqual([again.entries.firstIndex, source.isOnlyCopy], [inside, false]);
    assert.deepEqual(
      [".list", ".kept", ".tmp"].flatMap((end) => filesOf(crashed, end)),
      [],
    );
    assert.deepEqual(await contentOf(again), content);
  }
});

test("without a limit, a log that is larger than its disk leaves room for appends", async () => {
  // A fetch back frees the indexes, so the segments must be clearly larger than those.
  const { disk, log, source, content } = await evicted(200, 1_500, 12_000);
  const { coldBytes } = log.tiering.status;
  const roomBytes = async (): Promise<number> =>
    (await disk.free(DIRECTORY)) - log.space.reserveBytes;
  disk.capacityBytes = 2 ** 30;
  disk.capacityBytes -= (await roomBytes()) - coldBytes / 2;
  log.tiering.start({ source, localBytes: 0 });
  await assert.rejects(settle(log), { code: "RESOURCE_EXHAUSTED" });
  assert.ok((await roomBytes()) > coldBytes / 5, "the fetched segments have filled the disk");
  assert.deepEqual(await contentOf(log), content);
});

test("retention deletes cold segments safely, and a follower then gets entries from the archive's start", async () => {
  const { disk, log, clock, source, segments } = await evicted();
  const { from } = segments[2] as Range;
  const inside = from + 3;
  await removeBefore(log, source, inside);
  const crashes = await crashesIn(disk, async () => {
    while ((await log.retention.startAt(log.control.logStart)) > 0);
  });
  const content = await contentOf(log);
  for (const crashed of crashes) {
    assert.deepEqual(await contentOf(await open(crashed, source)), content);
  }
  assert.equal(log.entries.firstIndex, from);
  clock.advance(limits.fetchedIdleMs);
  assert.equal((await entriesOf(log))[0]?.index, inside);
  assert.equal((await log.entries.prefixMarker())?.firstIndex, inside);
});

test("a marker replaces cold segments, also after a crash", async () => {
  const { disk, log, source, content } = await evicted(16);
  const marker = { ...source.first, firstIndex: 500 };
  for (const crashed of await crashesIn(disk, () => log.truncation.reset(marker))) {
    await using again = await open(crashed, source);
    if (again.entries.firstIndex === 1) assert.deepEqual(await contentOf(again), content);
    else assert.deepEqual([again.entries.firstIndex, filesOf(crashed).length], [500, 3]);
  }
});

test("a new log takes packs as cold segments, all or none, and then keeps its internal topics", async () => {
  const { log, source, content } = await archived(22);
  const end = log.lastIndex + 1;
  const packs = [await source.pack(log, 1, 30), await source.pack(log, 30, end)];
  const marker = await log.entries.committed.stateAt(end, noSideState);
  const disk = await newDisk();
  const joined = await open(disk, source);
  for (const crashed of await crashesIn(disk, () => joined.truncation.resetCold(packs, marker))) {
    await using again = await open(crashed, source);
    if (again.lastIndex === 0) await again.truncation.resetCold(packs, marker);
    assert.deepEqual(await contentOf(again), content);
    assert.deepEqual(await again.entries.termRuns(), await log.entries.termRuns());
    assert.equal(await again.entries.lastConfiguration(0, again.lastIndex), undefined);
  }
  await settle(joined);
  await joined.close();
  assert.deepEqual(await valuesOf(await open(disk), GROUPS_TOPIC), content[3]);
});

for (const [error, code] of [
  ["ENOSPC", "RESOURCE_EXHAUSTED"],
  ["EIO", "STORAGE_FAILED"],
] as const) {
  test(`${error} in any write of a new log's cold segments is ${code}`, async () => {
    const { log, source } = await archived(8);
    const end = log.lastIndex + 1;
    const packs = [await source.pack(log, 1, 10), await source.pack(log, 10, end)];
    const marker = await log.entries.committed.stateAt(end, noSideState);
    // Four files for each pack, and the list.
    for (let nth = 1; nth <= 4 * packs.length + 1; nth++) {
      const disk = await newDisk();
      const joined = await open(disk);
      disk.inject({ kind: "write", nth }, { error });
      await assert.rejects(joined.truncation.resetCold(packs, marker), {
        name: "ProglogError",
        code,
      });
      assert.equal((await open(disk.kill())).lastIndex, 0);
    }
  });
}

test("a new log that is behind the archive keeps its internal topics as soon as it has caught up", async () => {
  const { log, source, content } = await archived(22);
  const end = (source.requiredCommitIndex = log.lastIndex + 1);
  const marker = await log.entries.committed.stateAt(end, noSideState);
  const disk = await newDisk();
  const joined = await open(disk, source, 1, { clock: new ManualClock() });
  await joined.truncation.resetCold([await source.pack(log, 1, end)], marker);
  await assert.rejects(settle(joined), { code: "UNAVAILABLE" });
  assert.equal(await joined.tiering.step(), false);
  put(joined, ENTRY_TYPE.noop, new Uint8Array());
  await commit(joined);
  await settle(joined);
  await joined.close();
  assert.deepEqual(await valuesOf(await open(disk), GROUPS_TOPIC), content[3]);
});

test("a new log starts without the state before a lost first pack, and fetches the pack when it is back", async () => {
  const { log, source } = await archived();
  await removeBefore(log, source, 40);
  const end = source.entries.length + 1;
  const pack = await source.pack(log, 60, end);
  const lost = {
    start: cursorOfMarker(source.first),
    side: undefined,
    next: pack.side,
    sizeBytes: 1,
  };
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  const disk = await newDisk();
  const joined = await open(disk);
  await joined.truncation.resetCold(
    [lost, pack],
    await log.entries.committed.stateAt(end, noSideState),
  );
  for (const entry of await log.entries.read(end, { maxBytes: 5_000 })) joined.append(entry);
  await commit(joined);
  await joined.close();
  source.lost = { from: 40, to: 59 };
  const without = await open(disk, source);
  assert.equal(await without.entries.prefixMarker(), undefined);
  const texts = source.entries
    .slice(39, 59)
    .map(({ payload }) => Buffer.from(payload))
    .join();
  assert.deepEqual(
    await contentOf(without),
    content.map((values) => values.map((value) => (texts.includes(value) ? "lost" : value))),
  );
  await without.close();
  source.lost = { from: 0, to: 0 };
  assert.deepEqual(await contentOf(await open(disk, source)), content);
});

test("a transaction whose marker is in a lost pack counts as lost in the archive, which no repair ends", async () => {
  const log = await open(await newDisk());
  const rig = new TransactionRig(log);
  rig.create("a");
  rig.init("writer");
  rig.produce("writer", "a/0", 1, 1);
  await rig.commit();
  const from = log.lastIndex + 1;
  rig.end("writer", "commit");
  await rig.commit();
  const source = await MemoryArchive.of(log);
  const stateAt = (index: number) => log.entries.committed.stateAt(index, noSideState);
  const side = await stateAt(from);
  const next = await stateAt(log.lastIndex + 1);
  const lost = { start: cursorOfMarker(side), side, next, sizeBytes: 1 };
  source.lost = { from, to: log.lastIndex };
  const disk = await newDisk();
  const joined = await open(disk);
  await joined.truncation.resetCold([await source.pack(log, 1, from), lost], next);
  await joined.close();
  const records = recordsOf(await open(disk, source), "a");
  await assert.rejects(
    withFetches(() => records.readBatches(0, { maxBytes: 1, limitOffset: 1 })),
    { message: /outcome is unknown/, details: { from_offset: "0", to_offset: "1", cold: "true" } },
  );
});
