/** Compacted copies in the log: the table, routed reads, and replicas that lack a switch. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../sim/disk/index.ts";
import { ENTRY_TYPE, hasErasedRecords, seededRandom } from "../../src/base/index.ts";
import type { EntryType, TopicSettings } from "../../src/base/index.ts";
import { noSideState } from "../../src/storage/log/format/control-entries.ts";
import {
  awaitsCopy,
  checkCompaction,
  decodeCompaction,
  encodeCompaction,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  isRemovedIn,
  planChange,
  TopicRows,
  TopicTable,
  withoutRemoved,
} from "../../src/storage/log/index.ts";
import type { CompactionStep, Log, LogOptions } from "../../src/storage/log/index.ts";
import { topicStateBytesMax } from "../../src/base/limits.ts";
import { COMPACT, CopyRig, keyedBatch, PLACE, readAllRecords, readsOf } from "./copy-rig.ts";
import { compactByHand } from "./rounds.ts";
import { TransactionRig } from "./transaction-rig.ts";
import { DIRECTORY, openOn, prepare } from "./workload.ts";

async function newLog(options: Partial<LogOptions> = {}, seed = 1) {
  const disk = new FaultDisk({ random: seededRandom(seed) });
  await prepare(disk);
  return { disk, log: await openOn(disk, options) };
}

/** Six committed records in four batches. */
async function start(options: Partial<LogOptions> = {}, settings: TopicSettings = COMPACT) {
  const { disk, log } = await newLog(options);
  const rig = new CopyRig(log, settings);
  for (const texts of [["a=1", "b=1"], ["c=1"], ["a=2", "b"], ["d=1"]]) rig.write(...texts);
  await rig.commit();
  return { disk, rig, log };
}

const SURVIVORS = ["2 c=1", "3 a=2", "4 b", "5 d=1"];

/** Flips a bit in the first stored occurrence of a text. */
function damage(disk: FaultDisk, text: string): void {
  for (const name of disk.medium.names(DIRECTORY).filter((each) => each.endsWith(".log"))) {
    const at = Buffer.from(disk.medium.bytes(`${DIRECTORY}/${name}`)).indexOf(text);
    if (at < 0) continue;
    disk.medium.flipBit(`${DIRECTORY}/${name}`, 8 * at);
    return;
  }
  assert.fail(`no file has ${text}`);
}

test("the steps of a round are decoded as they were encoded, and unknown ones are refused", () => {
  const numbers = { copyId: 2 ** 40, offset: 2 ** 50, removedBytes: 3, removedRecords: 4 };
  const steps: CompactionStep[] = [
    { kind: "begin", ...PLACE, offset: 7 },
    { kind: "cancel", ...PLACE, copyId: 9 },
    { kind: "switch", ...PLACE, ...numbers, tombstones: undefined },
    { kind: "switch", ...PLACE, ...numbers, tombstones: { offset: 5, sinceMs: 6 } },
  ];
  for (const step of steps) assert.deepEqual(decodeCompaction(encodeCompaction(step)), step);
  const bytes = encodeCompaction(steps[0] as CompactionStep);
  for (const bad of [bytes.with(0, 3), bytes.subarray(1), Buffer.concat([bytes, bytes])]) {
    assert.throws(() => decodeCompaction(bad), { code: "UNSUPPORTED_FORMAT" });
  }
});

for (const tailCacheBytesMax of [0, 1e6]) {
  test(`readers get a copy from the commit of its switch on, with a cache of ${tailCacheBytesMax} bytes`, async () => {
    const { rig, log } = await start({ tailCacheBytesMax });
    await rig.begin();
    await rig.switchTo(await rig.fill());
    rig.write("c=2");
    await rig.commit(log.lastIndex - 2);
    assert.equal((await readAllRecords(log)).length, 6);
    const { erasures } = log.committedTopics;
    await rig.commit();
    assert.deepEqual(await readAllRecords(log), [...SURVIVORS, "6 c=2"]);
    assert.notEqual(log.committedTopics.erasures, erasures, "cached pages are dropped");
    const isChanged = (partition: number): boolean =>
      log.committedTopics.changes.hasSince(erasures, { ...PLACE, partition }, { from: 0, to: 1 });
    assert.deepEqual([isChanged(PLACE.partition), isChanged(PLACE.partition + 1)], [true, false]);
    const { lowestOffset, ownLowestOffset } = readsOf(log);
    assert.deepEqual([lowestOffset, ownLowestOffset], [0, 6]);
  });
}

test("a copy displaces no batch in the cache", async () => {
  const { rig, log } = await start({ tailCacheBytesMax: 300 });
  await rig.round({ end: 5 });
  assert.equal(readsOf(log).readCached(5, { maxBytes: 1, limitOffset: 6 })?.length, 1);
});

test("no list or count of topics has a copy, and the partition shows its last round", async () => {
  const { rig, log } = await start();
  const { sizeBytes } = rig.row;
  await rig.round();
  const { lastAppendedAt: timeMs, topics } = log;
  const copyId = await rig.begin();
  const seen = [[...topics.all].length, topics.sorted.length, topics.size, topics.partitionCount];
  assert.deepEqual([...seen, [...topics.names]], [1, 1, 1, 2, ["prices"]]);
  assert.deepEqual([topics.withId(copyId), topics.named("")], [undefined, undefined]);
  assert.deepEqual([topics.appliedRecords, topics.transactions.isEmpty], [6, true]);
  const removedBytes = sizeBytes - rig.row.sizeBytes;
  assert.ok(removedBytes > 0 && rig.row.sizeBytes > 0 && rig.row.ownBytes === 0);
  assert.deepEqual(rig.row.lastRound, { timeMs, keptRecords: 4, removedRecords: 2, removedBytes });
});

test("the records of a copy are counted, and none after its last one", async () => {
  const { rig, log } = await start();
  rig.write("d");
  await rig.round({ dropTombstones: true });
  const count = (from: number): number => log.committedTopics.records.count(PLACE, from, Infinity);
  assert.deepEqual([0, 3, 4].map(count), [2, 1, 0]);
  rig.write("e=1", "e=2");
  await rig.commit();
  assert.deepEqual([0, 4, 8].map(count), [4, 2, 1]);
});

test("a search by time uses the times of the appends, not of the round", async () => {
  const { rig, log } = await start();
  const times = rig.entries.slice(2).map(({ appendedAt }) => appendedAt);
  await rig.round({ batchBytes: 1 });
  rig.write("e=1");
  await rig.commit();
  const searched = [...times, log.lastAppendedAt - 1, log.lastAppendedAt + 1];
  const found = await Promise.all(searched.map((each) => readsOf(log).offsetAtTime(each)));
  assert.deepEqual(found, [0, 0, 3, 5, 6, undefined]);
});

const ENDS_OF_A_ROUND: Readonly<Record<string, (rig: CopyRig, copyId: number) => unknown>> = {
  "a removal": (rig) => rig.removeBefore(1),
  "an erasure": (rig) => rig.erase(5),
  "another round": (rig) => rig.begin(),
  "a cancel": (rig, copyId) =>
    rig.put(ENTRY_TYPE.compaction, encodeCompaction({ kind: "cancel", ...PLACE, copyId })),
  "a change of settings": (rig) => {
    const change = { kind: "change", topicId: PLACE.topicId, partitions: 3, settings: {} } as const;
    rig.put(ENTRY_TYPE.topic, encodeTopicChange(change));
  },
};

for (const [name, end] of Object.entries(ENDS_OF_A_ROUND)) {
  test(`${name} deletes the unfinished copy, and its switch has no effect`, async () => {
    const { rig, log } = await start();
    const copyId = await rig.begin();
    const step = await rig.fill();
    await end(rig, copyId);
    assert.equal(log.topics.copyWithId(copyId), undefined);
    assert.throws(() => checkCompaction(step, log.topics), /no unfinished compacted copy/);
    rig.put(ENTRY_TYPE.compaction, encodeCompaction(step));
    await rig.commit();
    await rig.check();
  });
}

test("changes of another partition leave a round alone, and a deletion takes all copies", async () => {
  const { rig, log } = await start();
  await rig.round();
  await rig.begin();
  await rig.roll();
  rig.put(ENTRY_TYPE.removal, encodeRemovals([], [{ ...PLACE, partition: 0, from: 0, to: 1 }]));
  assert.equal([...log.topics.copies].length, 2);
  rig.put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: PLACE.topicId }));
  assert.deepEqual([[...log.topics.copies], log.topics.unfinishedCopy], [[], undefined]);
  assert.equal(log.topics.partitionCount, 0);
});

test("the rows of copies are stored among those of topics, in the order of their ids", async () => {
  const { rig, log } = await start();
  const create = (name: string): number => {
    const change = { kind: "create", name, partitions: 1, settings: {} } as const;
    rig.put(ENTRY_TYPE.topic, encodeTopicChange(change));
    return log.lastIndex;
  };
  await rig.round();
  await rig.round();
  const ids = [2, 2, rig.row.copy?.topicId, create("x"), await rig.begin(), create("y")];
  const bytes = log.topics.encode();
  const rows = new TopicRows(bytes);
  const stored = Array.from({ length: rows.count }, (_, at) => rows.at(at).topicId);
  assert.deepEqual(stored, ids);
  const restored = new TopicTable();
  restored.restore(bytes);
  assert.deepEqual(restored.partition(PLACE)?.copy?.state, rig.row.copy?.state);
  assert.equal(restored.unfinishedCopy?.topicId, ids[4]);
});

test("steps that do not fit the table are refused", async () => {
  const { rig, log } = await start();
  const refuses = (step: CompactionStep, message: RegExp): void =>
    assert.throws(() => checkCompaction(step, log.topics), { message, notAppended: true });
  refuses({ kind: "begin", ...PLACE, offset: 1 }, /lowest offset is 0/);
  refuses({ kind: "begin", ...PLACE, partition: 2, offset: 0 }, /does not exist/);
  await rig.round({ end: 5 });
  const copyId = await rig.begin();
  refuses({ kind: "begin", topicId: copyId, partition: 0, offset: 0 }, /does not exist/);
  const step = await rig.fill({ end: 3 });
  refuses({ ...step, offset: 6 }, /copy ends at offset 3, not 6/);
  refuses(step, /existing one extends to offset 5/);
  refuses({ ...step, partition: 0 }, /no unfinished compacted copy/);
  log.topics.lost([]);
  refuses({ kind: "cancel", ...PLACE, copyId }, /damaged/);
});

test("copies do not fill the table, so topics can still be changed and created", () => {
  const table = new TopicTable();
  let index = 0;
  const put = (type: EntryType, payload: Uint8Array): void =>
    table.apply({
      index: ++index,
      term: 1,
      baseOffset: 0,
      appendedAt: 1,
      type,
      recordCount: 0,
      payload,
    });
  const create = (name: string, partitions: number, settings: TopicSettings): void =>
    put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "create", name, partitions, settings }));
  for (let n = 0; n < 8; n++) create(`compacted${n}`, 1_024, COMPACT);
  const partitions = [...table.all].flatMap((topic) => topic.partitions);
  const note = "x".repeat(4_000);
  while (table.encodedBytes < topicStateBytesMax - 1_100_000) create(`t${index}`, 1, { note });
  const compactAll = (): void => {
    for (const { topicId, partition } of partitions) {
      const begin = { kind: "begin", topicId, partition, offset: 0 } as const;
      checkCompaction(begin, table);
      put(ENTRY_TYPE.compaction, encodeCompaction(begin));
      const numbers = { copyId: index, removedBytes: 0, removedRecords: 0, tombstones: undefined };
      put(ENTRY_TYPE.compaction, encodeCompaction({ ...begin, ...numbers, kind: "switch" }));
    }
  };
  assert.throws(compactAll, { code: "RESOURCE_EXHAUSTED" });
  const settings = { "compaction.enabled": "false" };
  assert.ok(planChange({ kind: "set", name: "compacted0", settings }, table));
  assert.ok(planChange({ kind: "create", name: "new" }, table));
  checkCompaction({ kind: "begin", topicId: 1, partition: 0, offset: 0 }, table);
});

test("a removal raises the lowest offset of the copy, and deletes the copy at its end", async () => {
  const { rig } = await start();
  await rig.round({ end: 5 });
  const { sizeBytes, ownBytes } = rig.row;
  rig.removeBefore(3, 100);
  assert.deepEqual([rig.row.ownLowestOffset, rig.row.sizeBytes], [5, sizeBytes - 100]);
  await rig.commit();
  await rig.check();
  await assert.rejects(readAllRecords(rig.log, 2), { code: "OFFSET_OUT_OF_RANGE" });
  rig.removeBefore(5);
  assert.deepEqual([rig.row.copy, rig.row.sizeBytes], [undefined, ownBytes]);
  await rig.commit();
  await rig.check();
});

test("a round has no aborted records or markers, and ends before an open transaction", async () => {
  const rig = new TransactionRig((await newLog()).log);
  rig.create("prices", 2, COMPACT);
  const write = (text: string, writer?: string): void => {
    const producer = writer === undefined ? undefined : rig.row(writer).producer;
    const batch = keyedBatch([text], rig.at("prices/1").nextOffset, producer);
    rig.put(ENTRY_TYPE.topicRecords, encodeParts([{ ...PLACE, batch }]));
  };
  for (const writer of ["x", "y"]) rig.init(writer);
  write("a=1");
  write("b=1", "x");
  rig.end("x", "commit");
  write("a=2", "x");
  write("b=2", "y");
  write("a=3", "x");
  rig.end("x", "abort");
  await rig.commit();
  await compactByHand(rig.log, (type, payload) => rig.put(type, payload), PLACE);
  rig.end("y", "commit");
  await rig.commit();
  assert.equal(rig.at("prices/1").ownLowestOffset, 4);
  assert.deepEqual(await readAllRecords(rig.log), ["0 a=1", "1 b=1", "4 b=2"]);
});

for (const isDamaged of [false, true]) {
  test(`a read of ${isDamaged ? "damaged" : "intact"} originals begins again at a switch`, async () => {
    const { disk, rig, log } = await start();
    await rig.begin();
    await rig.switchTo(await rig.fill());
    await log.sync();
    if (isDamaged) damage(disk, "1...");
    const reading = readsOf(log).readBatches(0, { maxBytes: 1, limitOffset: 6 });
    log.setCommitIndex(log.lastIndex);
    assert.deepEqual((await reading).map(hasErasedRecords), [true]);
  });
}

test("damage in a copy is reported with its offsets, and is not skipped", async () => {
  const { disk, rig, log } = await start();
  rig.write("e=lost");
  await rig.round({ batchBytes: 1 });
  rig.write("f=1");
  await rig.roll();
  await rig.free();
  damage(disk, "lost...");
  const details = { from_offset: "6", to_offset: "7" };
  await assert.rejects(readAllRecords(log), { code: "DATA_LOSS", details });
  assert.deepEqual(await readAllRecords(log, 7), ["7 f=1"]);
});

/** Reads from the start. Returns whether the log lacks a copy for that. */
async function checkFollower(rig: CopyRig, follower: Log): Promise<boolean> {
  assert.equal(readsOf(follower).lowestOffset, 0);
  try {
    await rig.check(0, 1_000, follower);
    return false;
  } catch (error) {
    if (!awaitsCopy(error)) throw error;
    return true;
  }
}

// A follower learns only later that the policy has become `compact`.
for (const settings of [COMPACT, {}]) {
  test(`a follower with emptied originals skips no key, with the settings ${JSON.stringify(settings)}`, async () => {
    const { rig, log } = await start({}, settings);
    await rig.round({ end: 5 });
    rig.write("c=2");
    await rig.round();
    const isRemoved = isRemovedIn({ topics: log.topics, lowestOffset: 0 });
    const options = { tailCacheBytesMax: 1e6 };
    const { disk, log: first } = await newLog(options);
    let follower = first;
    const waits: boolean[] = [];
    for (const entry of rig.entries) {
      follower.append(withoutRemoved(entry, isRemoved));
      await follower.sync();
      follower.setCommitIndex(entry.index);
      if (entry.index % 3 === 0) {
        await follower.close();
        follower = await openOn(disk, options);
      }
      if (entry.index > 2) waits.push(await checkFollower(rig, follower));
    }
    assert.equal(waits.indexOf(false), waits.length - 1, "only the last switch ends the wait");
    assert.deepEqual(follower.topics.encode(), log.topics.encode());
  });
}

// Without a copy, nothing tells it yet that the policy has become `compact`.
for (const [what, code] of [
  ["the former copy", "DATA_LOSS"],
  ["the originals", "OFFSET_OUT_OF_RANGE"],
] as const) {
  test(`a newcomer whose first entry is behind ${what} skips no key`, async () => {
    const { rig, log } = await start({}, {});
    if (what === "the former copy") await rig.round();
    const firstIndex = log.lastIndex + 1;
    rig.write("c=2");
    await rig.round();
    const { log: newcomer } = await newLog();
    await newcomer.truncation.reset(await log.entries.committed.stateAt(firstIndex, noSideState));
    for (const entry of rig.entries.slice(firstIndex - 1)) {
      assert.equal(await checkFollower(rig, newcomer), true);
      await assert.rejects(readsOf(newcomer).offsetAtTime(0), awaitsCopy);
      await assert.rejects(readAllRecords(newcomer), { code });
      newcomer.append(entry);
      await newcomer.sync();
      newcomer.setCommitIndex(entry.index);
    }
    assert.equal(await checkFollower(rig, newcomer), false);
  });
}

/** Rounds between all other changes, truncations, restarts and the deletion of segments. */
async function runProgram(seed: number, steps: number): Promise<void> {
  const random = seededRandom(seed);
  const below = (count: number): number => Math.floor((random.u32() / 2 ** 32) * count);
  const options = { tailCacheBytesMax: below(2) * 1e6 };
  const opened = await newLog(options, seed);
  let { disk } = opened;
  const rig = new CopyRig(opened.log);
  const write = (): void => {
    const text = (): string => `k${below(6)}${below(5) === 0 ? "" : `=${rig.log.lastIndex}`}`;
    rig.write(...Array.from({ length: 1 + below(3) }, text));
  };
  const anOffset = (): number =>
    rig.row.lowestOffset + below(rig.row.nextOffset - rig.row.lowestOffset);
  const restart = async (): Promise<void> => {
    const { commitIndex } = rig.log;
    await rig.log.sync();
    if (below(2) === 0) await rig.log.close();
    disk = disk.crash();
    rig.log = await openOn(disk, options);
    await rig.log.startAsOf(commitIndex);
    rig.log.setCommitIndex(commitIndex);
  };
  const round = async (): Promise<void> => {
    const dropTombstones = below(2) === 0;
    await rig.begin();
    const step = await rig.fill({ dropTombstones, batchBytes: 1 + below(400) });
    if (below(2) === 0) write();
    if (below(4) === 0) await restart();
    if (step.offset > rig.row.lowestOffset && below(5) > 0) {
      await rig.switchTo(step, dropTombstones);
    }
  };
  const truncate = async (): Promise<void> => {
    const { commitIndex, lastIndex } = rig.log;
    if (lastIndex > commitIndex) await rig.truncate(lastIndex - below(lastIndex - commitIndex));
  };
  const erase = (): void => {
    if (rig.row.nextOffset > rig.row.lowestOffset) rig.erase(anOffset());
  };
  const remove = (): void => rig.removeBefore(Math.min(anOffset(), anOffset()));
  const others = [restart, truncate, erase, remove, () => rig.commit(), () => rig.free()];
  const actions: (() => unknown)[] = [write, write, write, write, round, round, ...others];
  await rig.commit();
  for (let step = 0; step < steps; step++) {
    await actions[below(actions.length)]?.();
    await rig.check(below(2) * below(20), [1, 400, 1e5][below(3)]);
    const replayed = new TopicTable();
    for (const entry of rig.entries) replayed.apply(entry);
    assert.deepEqual(rig.log.topics.encode(), replayed.encode());
  }
  assert.ok(rig.log.entries.firstIndex > 1, "segments were deleted");
}

test("a random program of rounds against a model", async () => {
  for (const seed of [1, 2]) await runProgram(seed, 100);
});
