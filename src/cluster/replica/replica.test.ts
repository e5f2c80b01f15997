import assert from "node:assert/strict";
import { setImmediate as afterTurn } from "node:timers/promises";
import { test } from "node:test";
import {
  decodeBatch,
  DEFAULT_TARGET,
  encodeBatch,
  readBatchHeader,
  silentObserver,
  soleVoter,
} from "#base";
import type { Configuration } from "#base";
import { ENTRY_TYPE } from "#storage/log";
import type { LogStart } from "#storage/log";
import * as baseLimits from "../../base/limits.ts";
import * as logLimits from "../../storage/log/limits.ts";
import * as limits from "./limits.ts";
import { Replica } from "./replica.ts";
import {
  bytesOf,
  entriesOf,
  fixtureOptions,
  isPending,
  offsets,
  openLogFixture,
  record,
  rejects,
  startFixture,
  writtenRecords,
} from "./testing/harness.ts";

// --- start ----------------------------------------------------------------------------------------

test("the leader of an empty log has term 1, and starts with a no-op and the feature level", async (t) => {
  const { log, producers } = await openLogFixture();
  const saves = t.mock.method(log, "saveHardState");
  await using replica = await Replica.start({ ...fixtureOptions, log, producers });
  assert.equal(saves.mock.callCount(), 0, "the vote in term 1 is part of the new log");
  assert.equal(replica.consensus.term, 1);
  assert.deepEqual(
    (await entriesOf(log)).map(({ type, term, index }) => ({ type, term, index })),
    [
      { type: ENTRY_TYPE.noop, term: 1, index: 1 },
      { type: ENTRY_TYPE.featureLevel, term: 1, index: 2 },
    ],
  );
  assert.equal(log.commitIndex, 2);
  assert.equal((await replica.appends.append(record)).baseOffset, 0);
});

test("each later start increases the term before anything is appended", async (t) => {
  const { log, producers } = await openLogFixture();
  const saves = t.mock.method(log, "saveHardState");
  for (const term of [1, 2, 3]) {
    const replica = await Replica.start({ ...fixtureOptions, log, producers });
    assert.equal((await replica.appends.append(record)).term, term);
    await replica.close();
  }
  assert.deepEqual(
    saves.mock.calls.map(({ arguments: [saved] }) => saved.term),
    [2, 3],
  );
});

test("all events have names of the same form", async () => {
  const told: string[] = [];
  const observer = { ...silentObserver, log: (_: unknown, name: string) => void told.push(name) };
  const { log, producers } = await openLogFixture();
  await using replica = await Replica.start({ ...fixtureOptions, log, producers, observer });
  await replica.appends.append(record);
  assert.ok(told.includes("replica.became-leader"), told.join());
  for (const name of told) assert.match(name, /^[a-z]+(\.[a-z]+(-[a-z]+)*)+$/);
});

test("existing entries are committed at once", async () => {
  const { log, producers } = await openLogFixture();
  await using first = await Replica.start({ ...fixtureOptions, log, producers });
  await first.appends.append(record);
  await using second = await Replica.start({ ...fixtureOptions, log, producers });
  assert.equal(second.partitions.default.highWatermark, 1);
});

test("a log with other voters gets no leader without them", async () => {
  const other = { replicaId: 8, name: "two" };
  const alone = soleVoter({ replicaId: 7, name: "one" });
  const configuration: Configuration = { ...alone, voters: [...alone.voters, other] };
  const { log, replica } = await startFixture({ initial: { configuration, vote: 7 } });
  assert.equal(replica.status.role, "follower");
  await rejects(replica.appends.append(record), "NOT_LEADER", true);
  assert.equal(log.lastIndex, 0);
  await replica.close();
});

test("a sole voter describes itself as the only server", async () => {
  const { replica } = await startFixture();
  await replica.appends.append(record, {});
  assert.deepEqual(replica.servers(), {
    clusterId: "c",
    term: 1,
    servers: [
      {
        id: "one",
        rpcAddress: "127.0.0.1:1",
        httpAddress: "",
        isLeader: true,
        role: "voter",
        highWatermark: 1,
        fsyncRelaxed: false,
      },
    ],
  });
});

// --- groups and packing ---------------------------------------------------------------------------

test("nothing is acknowledged before it is durable", async () => {
  const { disk, replica } = await startFixture();
  disk.holds = "sync";
  const append = replica.appends.append(record);
  await disk.held();
  assert.ok(await isPending(append));
  assert.equal(replica.partitions.default.highWatermark, 0);
  disk.release();
  const answer = { baseOffset: 0, recordCount: 1, term: 1, timestampMs: 1_000_000 };
  assert.deepEqual(await append, { ...answer, duplicate: false, receipt: "c-1-3" });
  assert.equal(replica.partitions.default.highWatermark, 1);
});

test("single records that arrive together share one batch, in order", async () => {
  const { log, replica } = await startFixture();
  const values = ["a", "b", "c", "d"];
  const appends = values.map((value) => replica.appends.append({ value: bytesOf(value) }));
  assert.deepEqual(offsets(await Promise.all(appends)), [0, 1, 2, 3]);
  const [entry, ...more] = await writtenRecords(log);
  assert.ok(entry !== undefined && more.length === 0);
  assert.equal(entry.recordCount, 4);
  const decoded = decodeBatch(entry.payload);
  assert.deepEqual(
    decoded.map(({ offset, value }) => [offset, new TextDecoder().decode(value ?? undefined)]),
    values.map((value, offset) => [offset, value]),
  );
});

test("appends that arrive while a group is written share the next group", async () => {
  const { log, disk, replica } = await startFixture();
  disk.holds = "sync";
  const first = replica.appends.append(record);
  await disk.held();
  const later = [replica.appends.append(record), replica.appends.append(record)];
  await afterTurn();
  later.push(replica.appends.append(record));
  const before = disk.syncCount;
  disk.release();
  await first;
  await disk.held();
  disk.release();
  assert.deepEqual(offsets(await Promise.all(later)), [1, 2, 3]);
  assert.equal(disk.syncCount, before + 1);
  assert.deepEqual(
    (await writtenRecords(log)).map(({ recordCount }) => recordCount),
    [1, 3],
  );
});

test("records with a stamp or an expected offset get their own batch, and the order of arrival is kept", async () => {
  const { log, replica } = await startFixture();
  const producer = await replica.appends.createProducer("p");
  const answers = await Promise.all([
    replica.appends.append(record),
    replica.appends.append(record),
    replica.appends.append(record, { stamp: { ...producer, sequence: 0 } }),
    replica.appends.append(record),
    replica.appends.append(record, { expectedOffset: 4 }),
    replica.appends.appendBatch(encodeBatch([record, record], { nowMs: 5 })),
    replica.appends.append(record),
  ]);
  assert.deepEqual(offsets(answers), [0, 1, 2, 3, 4, 5, 7]);
  assert.deepEqual(
    (await writtenRecords(log)).map(({ recordCount }) => recordCount),
    [2, 1, 1, 1, 2, 1],
  );
  assert.deepEqual(
    (await writtenRecords(log)).map(({ payload }) => readBatchHeader(payload).producerId),
    [-1, producer.id, -1, -1, -1, -1],
  );
});

test("batches and groups stay within their limits", async () => {
  const { log, disk, replica } = await startFixture();
  const value = new Uint8Array(baseLimits.recordBytesMax);
  const appends = Array.from({ length: 9 }, () => replica.appends.append({ value }));
  const before = disk.syncCount;
  assert.deepEqual(offsets(await Promise.all(appends)), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
  for (const entry of await writtenRecords(log)) {
    assert.ok(entry.payload.length <= baseLimits.batchBytesMax);
  }
  assert.ok(disk.syncCount - before >= 3, "at most three records of 1 MiB fit below 4 MiB");
});

test("one turn decides a limited number of appends, even of empty records", async () => {
  const { log, disk, replica } = await startFixture();
  const appends = Array.from({ length: limits.roundProposalsMax + 1 }, () =>
    replica.appends.append({ value: null }),
  );
  const before = disk.syncCount;
  await Promise.all(appends);
  assert.equal(disk.syncCount - before, 2);
  assert.deepEqual(
    (await writtenRecords(log)).map(({ recordCount }) => recordCount),
    [limits.roundProposalsMax, 1],
  );
});

test("only base offset and leader epoch are written into a client's batch", async () => {
  const { log, replica } = await startFixture();
  await replica.appends.append(record);
  const sent = encodeBatch([record, record], { nowMs: 77 });
  const original = sent.slice();
  const answer = await replica.appends.appendBatch(sent);
  assert.deepEqual([answer.baseOffset, answer.recordCount], [1, 2]);
  const stored = (await writtenRecords(log))[1]?.payload ?? new Uint8Array();
  assert.equal(readBatchHeader(stored).baseOffset, 1);
  assert.equal(readBatchHeader(stored).leaderEpoch, 1);
  assert.deepEqual(Uint8Array.from(stored.subarray(16)), original.subarray(16));
});

test("a record without a timestamp gets the server's, and timestamps never decrease", async () => {
  const { log, clock, replica } = await startFixture();
  const first = await replica.appends.append(record);
  clock.ms -= 5_000;
  const second = await replica.appends.append({ ...record, timestampMs: 123 });
  const third = await replica.appends.append({ ...record, timestampMs: 0 });
  assert.deepEqual(
    [first, second, third].map(({ timestampMs }) => timestampMs),
    [1_000_000, 123, 1_000_000],
  );
  const times = (await writtenRecords(log)).map(
    ({ payload }) => decodeBatch(payload)[0]?.timestampMs,
  );
  assert.deepEqual(times, [1_000_000, 123, 1_000_000]);
});

test("listeners are called whenever the high watermark rises, until they unsubscribe", async () => {
  const { replica } = await startFixture();
  const seen: number[] = [];
  const unsubscribe = replica.partitions.default.onCommit(() =>
    seen.push(replica.partitions.default.highWatermark),
  );
  await Promise.all([replica.appends.append(record), replica.appends.append(record)]);
  await replica.appends.createProducer("p");
  await replica.appends.append(record);
  unsubscribe();
  await replica.appends.append(record);
  assert.deepEqual(seen, [2, 3]);
});

// --- reads ----------------------------------------------------------------------------------------

test("only committed records are read", async () => {
  const { disk, replica } = await startFixture();
  await replica.appends.append(record);
  disk.holds = "sync";
  const append = replica.appends.append(record);
  await disk.held();
  assert.equal((await replica.reader().read(0, 1000)).length, 1);
  assert.deepEqual(await replica.reader().read(1, 1000), []);
  assert.deepEqual(replica.reader().readCached(1, 1000), []);
  assert.equal(await replica.reader().offsetAtTime(0), 0);
  assert.equal(replica.reader().readCached(2, 1000), undefined);
  const error = await rejects(replica.reader().read(2, 1000), "OFFSET_OUT_OF_RANGE", false);
  assert.deepEqual(error.details, { offset: "2", lowest: "0", highest: "0", next: "1" });
  disk.release();
  await append;
  assert.equal((await replica.reader().read(1, 1000)).length, 1);
});

test("a time reached only by uncommitted records has no offset", async () => {
  const { disk, clock, replica } = await startFixture();
  await replica.appends.append(record);
  clock.ms += 1_000;
  disk.holds = "sync";
  const append = replica.appends.append(record);
  await disk.held();
  assert.equal(await replica.reader().offsetAtTime(clock.ms), undefined);
  disk.release();
  await append;
  assert.equal(await replica.reader().offsetAtTime(clock.ms), 1);
});

test("after a record dated years ahead by a wrong clock, later records have correct timestamps", async () => {
  const { clock, replica } = await startFixture();
  const rightMs = logLimits.clockMsMin + 1_000;
  clock.ms = rightMs + 20 * logLimits.clockErrorMsMin;
  await replica.appends.append(record);
  clock.ms = rightMs;
  assert.equal((await replica.appends.append(record)).timestampMs, rightMs);
  clock.ms = rightMs - 1_000;
  assert.equal(
    (await replica.appends.append(record)).timestampMs,
    rightMs,
    "small corrections are delayed",
  );
});

test("reads with invalid arguments or an aborted signal are refused", async () => {
  const { replica } = await startFixture();
  await rejects(replica.reader().read(-1, 10), "INVALID_ARGUMENT", false);
  await rejects(replica.reader().read(0.5, 10), "INVALID_ARGUMENT", false);
  const signal = AbortSignal.abort();
  await rejects(replica.reader().read(0, 10, signal), "CANCELLED", false);
  await rejects(replica.readBarrier(signal), "CANCELLED", false);
  await rejects(replica.reader().offsetAtTime(0, signal), "CANCELLED", false);
  await replica.readBarrier();
  for (const offset of [-1, NaN, 0.5]) {
    assert.equal(replica.reader().readCached(offset, 10), undefined);
  }
});

// --- retention ------------------------------------------------------------------------------------

test("a changed retention rule is one entry, and keeps the log start", async (t) => {
  const { log, replica } = await startFixture();
  const started = t.mock.method(log.retention, "startAt");
  await Promise.all([replica.appends.append(record), replica.appends.append(record)]);
  await replica.retention.removeBefore(DEFAULT_TARGET, 1);
  await replica.retention.set({ retentionBytes: 5, retentionMs: 6 });
  const entries = log.lastIndex;
  await replica.retention.set({ retentionBytes: 5, retentionMs: 6 });
  assert.equal(log.lastIndex, entries);
  const start = { index: 1, offset: 1, retentionBytes: 5, retentionMs: 6 };
  assert.deepEqual(log.control.logStart, start);
  assert.deepEqual(started.mock.calls.at(-1)?.arguments, [start]);
});

test("the log start never decreases, and never exceeds the committed records", async () => {
  const { log, replica } = await startFixture();
  await Promise.all([
    replica.appends.append(record),
    replica.appends.append(record),
    replica.appends.append(record),
  ]);
  await Promise.all([
    replica.retention.removeBefore(DEFAULT_TARGET, 2),
    replica.retention.removeBefore(DEFAULT_TARGET, 1),
  ]);
  assert.equal(replica.partitions.default.lowestOffset, 2);
  const entries = log.lastIndex;
  await replica.retention.removeBefore(DEFAULT_TARGET, 1);
  assert.equal(log.lastIndex, entries, "without anything to delete, no entry is appended");
  await rejects(replica.retention.removeBefore(DEFAULT_TARGET, 4), "OFFSET_OUT_OF_RANGE", false);
  await rejects(replica.reader().read(1, 10), "OFFSET_OUT_OF_RANGE", false);
  assert.equal(log.records.lowestOffset, 2);
});

test("retention runs periodically and continues unfinished deletions", async (t) => {
  const { log, clock, replica } = await startFixture();
  let planned: LogStart | undefined;
  let segmentsLeft = 0;
  const startAt = log.retention.startAt.bind(log.retention);
  t.mock.method(log.retention, "planLogStart", () => planned);
  const started = t.mock.method(log.retention, "startAt", (start: LogStart) =>
    startAt(start).then(() => segmentsLeft),
  );
  await replica.appends.append(record);
  const passes = started.mock.callCount();
  clock.advance(baseLimits.retentionIntervalMs);
  await afterTurn();
  assert.equal(started.mock.callCount(), passes, "nothing to do");

  planned = { ...log.control.logStart, offset: 1 };
  segmentsLeft = 3;
  clock.advance(baseLimits.retentionIntervalMs);
  await afterTurn();
  await afterTurn();
  assert.equal(replica.partitions.default.lowestOffset, 1);
  assert.equal(started.mock.callCount(), passes + 2, "until a call deletes nothing");

  planned = undefined;
  segmentsLeft = 0;
  clock.advance(baseLimits.retentionIntervalMs);
  await afterTurn();
  await afterTurn();
  assert.equal(started.mock.callCount(), passes + 3, "the rest of the same log start");
  clock.advance(baseLimits.retentionIntervalMs);
  await afterTurn();
  assert.equal(started.mock.callCount(), passes + 3);
});
