import assert from "node:assert/strict";
import { test } from "node:test";
import { CRASHES, labelled } from "../../../../test/log/crash-points.ts";
import { newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { encodeBatch, ENTRY_TYPE, GROUPS_TOPIC, ProglogError, withFetches } from "#base";
import type { Entry } from "#base";
import { encodeLogStart } from "../format/log-start.ts";
import { indexAfter, isSkip } from "../format/skip-entry.ts";
import type { Log } from "../log.ts";
import { MemoryArchive, settle, valuesOf } from "../testing/tiered-log.ts";
import type { ColdSource, IndexRange } from "../cold/source.ts";

const GROUPS = `${GROUPS_TOPIC}/0` as const;
const ALONE = {
  exist: () => false,
  haveLeader: () => true,
  read: () => Promise.resolve(undefined),
};
const agree = (): Promise<boolean> => Promise.resolve(true);
const look = (): Promise<boolean> => Promise.resolve(false);

function appendToDefault({ log, term }: TransactionRig): void {
  const { lastIndex, nextOffset: baseOffset, lastAppendedAt: appendedAt } = log;
  const payload = encodeBatch([{ value: Buffer.from("x") }], {
    nowMs: 1,
    baseOffset,
    leaderEpoch: 1,
  });
  const place = { index: lastIndex + 1, term, baseOffset, appendedAt };
  log.append({ ...place, type: ENTRY_TYPE.records, recordCount: 1, payload });
}

/** Several segments with terms, transactions in an internal topic, and records of `default` between them. */
async function coldLog(level?: number) {
  const { disk, log } = await newLog();
  const rig = rigOf(log, level);
  rig.create(GROUPS_TOPIC);
  for (let round = 0; round < 24; round++) {
    rig.produce(undefined, "busy/0", 1, 700);
    rig.produce(undefined, GROUPS);
    if (round % 5 === 0) rig.term += 1;
    appendToDefault(rig);
    if (round % 4 === 1) rig.produce("writer", GROUPS);
    if (round % 4 === 2) rig.end("writer", round % 8 === 2 ? "abort" : "commit");
    await rig.commit();
  }
  const archive = await MemoryArchive.of(log);
  await log.startAsOf(log.lastIndex);
  log.tiering.start({ source: archive, localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.status.coldSegments >= 3);
  await log.close();
  return { disk, rig, archive };
}

function connect(log: Log, source: ColdSource, others = ALONE): void {
  log.setCommitIndex(log.lastIndex);
  log.tiering.start({ source, localBytes: 2 ** 40 });
  log.tiering.copyLostFrom(others);
}

/** A location without the archive. */
function emptied(archive: MemoryArchive): ColdSource {
  const read: ColdSource["read"] = (from, to) => {
    const details = { absent: "true", from_index: String(from), to_index: String(to) };
    return Promise.reject(new ProglogError("UNAVAILABLE", "no archive", { details }));
  };
  const missing = (): Promise<IndexRange[]> => Promise.resolve([{ from: 0, to: Infinity }]);
  return Object.assign(Object.create(archive) as ColdSource, { read, missing });
}

async function removeOthers(rig: TransactionRig): Promise<void> {
  const { log } = rig;
  rig.removeBefore("busy/0", rig.at("busy/0").nextOffset);
  rig.put(
    ENTRY_TYPE.logStart,
    encodeLogStart({ ...log.control.logStart, offset: log.nextOffset }, log.control.featureLevel),
  );
  await rig.commit();
  await log.retention.startAt(log.control.logStart);
}

async function entriesIn(log: Log): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (let next = 1; next <= log.lastIndex; next = indexAfter(entries.at(-1) as Entry)) {
    entries.push(...(await log.entries.read(next, { maxBytes: 10_000 })));
  }
  return entries;
}

/** Each entry and each skip begins at the true term and offset. */
async function assertPlaces(log: Log, { entries: original }: MemoryArchive): Promise<void> {
  for (const entry of await entriesIn(log)) {
    const first = original[entry.index - 1];
    const last = original[indexAfter(entry) - 2];
    if (first === undefined || last === undefined) return;
    assert.deepEqual([entry.term, entry.term], [first.term, last.term], `entry ${entry.index}`);
    assert.equal(entry.baseOffset, first.baseOffset, `entry ${entry.index}`);
  }
}

async function lostIn(log: Log, topic: string): Promise<number[]> {
  return (await valuesOf(log, topic)).flatMap((value, at) => (value === "lost" ? at : []));
}

const offsetsIn = ({ from, to }: IndexRange): number[] =>
  Array.from({ length: to - from }, (_, at) => from + at);

test("a server without a leader does not report that nothing is lost", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  connect(log, emptied(archive), { ...ALONE, haveLeader: () => false });
  await assert.rejects(log.tiering.giveUp(look), { code: "UNAVAILABLE", message: /a leader/ });
  await log.close();
});

test("segments whose live records are all on the disk need neither the archive nor a command", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  connect(log, emptied(archive));
  const { coldSegments } = log.tiering.status;
  await log.tiering.giveUp(look);
  await settle(log);
  assert.equal(log.tiering.status.coldSegments, coldSegments, "live records keep them cold");
  await removeOthers(rig);
  await log.close();
  connect(await reopen(rig, disk), emptied(archive));
  assert.equal((await rig.log.tiering.giveUp(look)).records, 0);
  await settle(rig.log);
  assert.equal(rig.log.tiering.status.coldSegments, 0);
  assert.ok((await entriesIn(rig.log)).some(isSkip));
  await assertPlaces(rig.log, archive);
  await rig.check();
  await rig.log.retention.reclaim.run();
  await reopen(rig, disk.crash({ keep: "none" }));
  await rig.commit();
  await rig.check();
});

test("below the level they stay cold", async () => {
  const { disk, rig, archive } = await coldLog(5);
  const log = await reopen(rig, disk);
  await removeOthers(rig);
  connect(log, emptied(archive));
  await log.tiering.giveUp(look);
  await settle(log);
  assert.ok(log.tiering.status.coldSegments >= 3);
});

test("only the records of a lost pack are given up, and only those that were shown", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  Object.assign(archive, { lost: { from: 20, to: 41 }, knowsLoss: true });
  connect(log, archive);
  const { coldSegments } = log.tiering.status;
  const shown = await log.tiering.giveUp(look);
  assert.equal(log.tiering.status.coldSegments, coldSegments);
  const { baseOffset: from } = archive.entries[19] as Entry;
  const { baseOffset: to } = archive.entries[41] as Entry;
  const [busy, ofDefault, ...more] = shown.ranges;
  assert.deepEqual([ofDefault, more], [{ topic: "default", partition: 0, from, to }, []]);
  assert.deepEqual(await log.tiering.giveUp(agree), { ...shown, isGivenUp: true });
  assert.ok(log.tiering.status.coldSegments > 0 && !log.tiering.isCold(20, 41));
  // The pack comes back too late.
  archive.lost = { from: 0, to: 0 };
  connect(await reopen(rig, disk.crash({ keep: "none" })), archive);
  await rig.log.retention.reclaim.run();
  assert.deepEqual(await lostIn(rig.log, "default"), offsetsIn({ from, to }));
  assert.deepEqual(await lostIn(rig.log, "busy"), offsetsIn(busy ?? assert.fail()));
  await assertPlaces(rig.log, archive);
  const groups = await withFetches(() => rig.read(GROUPS));
  assert.equal(groups.length, rig.at(GROUPS).nextOffset);
  assert.equal((await rig.log.tiering.giveUp(look)).records, 0);
});

test("records are given up although a merge changes the head of their segment meanwhile", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  Object.assign(archive, { lost: { from: 58, to: 66 }, knowsLoss: true });
  let merges = false;
  const read: ColdSource["read"] = async (...request) => {
    if (merges) {
      merges = false;
      for (const partition of ["busy/0", GROUPS] as const) rig.removeBefore(partition, 15);
      rig.put(
        ENTRY_TYPE.logStart,
        encodeLogStart({ ...log.control.logStart, offset: 15 }, log.control.featureLevel),
      );
      await rig.commit();
      await log.retention.startAt(log.control.logStart);
      await log.retention.reclaim.run();
    }
    return archive.read(...request);
  };
  connect(log, Object.assign(Object.create(archive) as ColdSource, { read }));
  const { isGivenUp } = await log.tiering.giveUp(() => Promise.resolve((merges = true)));
  assert.deepEqual([isGivenUp, log.tiering.isCold(58, 66)], [true, false]);
});

for (const [neighbours, lost] of [
  ["the next segment", { from: 12, to: 17 }],
  ["both neighbours", { from: 58, to: 66 }],
] as const) {
  test(`a salvage needs no backoff after a concurrent merge of ${neighbours}`, async () => {
    const { disk, rig, archive } = await coldLog();
    const log = await reopen(rig, disk);
    Object.assign(archive, { lost, knowsLoss: true });
    await removeOthers(rig);
    const hasWritten = (suffix: string) => disk.calls.some(({ path }) => path.endsWith(suffix));
    let hasRaced = false as boolean;
    const read: ColdSource["read"] = async (...request) => {
      if (!hasRaced && hasWritten(".salvage.tmp")) {
        hasRaced = true;
        await log.retention.reclaim.run();
      }
      return archive.read(...request);
    };
    connect(log, Object.assign(Object.create(archive) as ColdSource, { read }));
    await log.tiering.giveUp(look);
    await settle(log);
    assert.ok(hasRaced && hasWritten(".merge.tmp"));
    assert.equal(log.tiering.isCold(lost.from, lost.to), false);
    connect(await reopen(rig, disk.crash({ keep: "none" })), archive);
    await assertPlaces(rig.log, archive);
    await rig.commit();
    await rig.check();
  });
}

test("the intact rest of a damaged pack is not given up", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  const damaged = archive.entries.filter(({ type }) => type === ENTRY_TYPE.records)[2] as Entry;
  const read: ColdSource["read"] = async (from, to, take, signal) => {
    if (damaged.index < from || to < damaged.index) return archive.read(from, to, take, signal);
    await archive.read(from, damaged.index - 1, take, signal);
    const details = { from_index: String(damaged.index), to_index: String(to) };
    throw new ProglogError("DATA_LOSS", "damaged", { details });
  };
  const missing = (): Promise<IndexRange[]> => Promise.resolve([{ from: 1, to: 50 }]);
  connect(log, Object.assign(Object.create(archive) as ColdSource, { read, missing }));
  const { ranges } = await log.tiering.giveUp(agree);
  assert.deepEqual(ranges, [{ topic: "default", partition: 0, from: 2, to: 3 }]);
  assert.equal(log.tiering.isCold(1, 49), false, "the leader can replace the whole pack");
  assert.deepEqual([await lostIn(log, "default"), await lostIn(log, "busy")], [[2], []]);
});

test("a store that is down, and a voter that may have the entries, are no loss", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  Object.assign(archive, { lost: { from: 20, to: 41 }, knowsLoss: true, isDown: true });
  const silent = (): Promise<never> => Promise.reject(new ProglogError("UNAVAILABLE", "silent"));
  connect(log, archive, { ...ALONE, exist: () => true, read: silent });
  const { coldSegments } = log.tiering.status;
  await assert.rejects(log.tiering.giveUp(agree), { code: "UNAVAILABLE", message: /down/ });
  archive.isDown = false;
  await assert.rejects(log.tiering.giveUp(agree), { code: "UNAVAILABLE", message: /silent/ });
  assert.equal(log.tiering.status.coldSegments, coldSegments);
});

test("entries on another voter's disk are not given up with the archive", async () => {
  const { disk, rig, archive } = await coldLog();
  const log = await reopen(rig, disk);
  const read = ({ from, to }: IndexRange) => {
    const [first, ...rest] = archive.entries.slice(Math.max(from, 30) - 1, to - 1);
    return Promise.resolve(first && { server: "b", entries: [first, ...rest] as const });
  };
  log.setCommitIndex(log.lastIndex);
  log.tiering.start({ source: emptied(archive), localBytes: 2 ** 40 });
  log.tiering.copyLostFrom({ ...ALONE, exist: () => true, read });
  const { isArchiveAbsent } = await log.tiering.giveUp(agree);
  assert.deepEqual([isArchiveAbsent, log.tiering.status.coldSegments], [true, 0]);
  const { baseOffset: to } = archive.entries[29] as Entry;
  assert.deepEqual(await lostIn(log, "default"), offsetsIn({ from: 0, to }));
});

test("stand-ins of a join are given up, also without the state before them", async () => {
  const { disk, rig, archive } = await coldLog();
  const source = await reopen(rig, disk);
  connect(source, archive);
  const middle = await archive.pack(source, 40, 70);
  const last = await archive.pack(source, 70, 71);
  const { log } = await newLog();
  const start = { index: 1, offset: 0, term: 0, appendedAt: 0 };
  const lost = { start, side: undefined, next: middle.side, sizeBytes: 1 };
  await log.truncation.resetCold([lost, middle], last.side);
  for (const entry of archive.entries.slice(69)) log.append(entry);
  await log.sync();
  await log.startAsOf(log.lastIndex);
  Object.assign(archive, { lost: { from: 1, to: 39 }, knowsLoss: true });
  connect(log, archive);
  const { ranges } = await log.tiering.giveUp(agree);
  assert.deepEqual(
    ranges.map(({ topic }) => topic),
    [GROUPS_TOPIC, "busy", "default"],
  );
  for (const range of ranges.slice(1)) {
    assert.deepEqual(await lostIn(log, range.topic), offsetsIn(range));
  }
  assert.equal(log.tiering.status.coldSegments, 1);
  assert.equal((await log.entries.prefixMarker())?.firstIndex, 1);
});

test("a crash at any disk call leaves the cold segment or its salvage", async () => {
  const { disk: prepared, rig, archive } = await coldLog();
  Object.assign(archive, { lost: { from: 12, to: 17 }, knowsLoss: true });
  let wanted: number[] | undefined;
  for (let at = 0, isDone = false; !isDone; at++) {
    const disk = prepared.clone();
    connect(await reopen(rig, disk), archive);
    wanted ??= await lostIn(rig.log, "busy");
    disk.stopAfter(disk.callCount + at);
    const givingUp = rig.log.tiering.giveUp(agree).then(() => true);
    isDone = (await Promise.race([givingUp, disk.stopped])) === true;
    if (!disk.calls.some(({ path }) => path.endsWith(".salvage.tmp"))) continue;
    await labelled(`call ${at}`, async () => {
      connect(await reopen(rig, disk.crash(CRASHES[at % CRASHES.length])), archive);
      await rig.log.tiering.giveUp(agree);
      assert.equal(rig.log.tiering.isCold(12, 17), false);
      assert.deepEqual(await lostIn(rig.log, "busy"), wanted);
      await rig.log.close();
    });
  }
});
