import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import {
  asTransactional,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  CONSUMERS_TOPIC,
  delayedTopicOf,
  delayedTopicSettings,
  encodeBatch,
  hashBytes,
  JOB_ID_HEADER,
  ProglogError,
  replaceRecords,
} from "#base";
import type { RecordInput } from "#base";
import type { PartitionReader, Topics } from "#server/service";
import { keyOf } from "../delays/stored.ts";
import type { ConsumersOptions } from "../options.ts";
import {
  addJob,
  CALLER,
  cancelId,
  die,
  holderOf,
  reportOf,
  statesOf,
  statesOfIds,
  withRoomFor,
} from "../testing/jobs.ts";
import { DEAD_TOPIC, KEY, offsetsOf, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { type OldGroups, replayOld } from "./old-state.ts";

/** Written by the codec of release 0.9.0. */
const RECORD =
  "01020401020100670100740a03000000616e6e00feffffffffffff1f030201d8040412a0060104808080808080801029c801060280c0e285e368100002010077010072e0d403010491031f900302020e9203080206040c0200c3a9100002050e";
const HOUR_MS = 3_600_000;

function replayed(value: Uint8Array): OldGroups {
  const groups: OldGroups = new Map();
  const record = { offset: 0, timestampMs: 0, key: null, value, headers: [] };
  replayOld(groups, record, { isError: false, shiftMs: 0 });
  return groups;
}

test("a record of version 1 has the same meaning", () => {
  const { value, sources } = replayed(Buffer.from(RECORD, "hex")).get(1) ?? assert.fail();
  const { id, name, topic, topicId, owner, order, epoch } = value;
  assert.deepEqual(
    [id, name, topic, topicId, owner, order, epoch],
    [1, "g", "t", 5, "ann", "key", 2 ** 53 - 1],
  );
  const { cursor, skipped, redriveTopicId, redriveTo, lanes } = sources.get(-1) ?? assert.fail();
  assert.deepEqual([cursor, skipped, redriveTopicId, redriveTo], [300, 2, 9, 400]);
  const grant = { worker: "w", requestId: "r", leaseMs: 30_000, isEndless: true };
  const both = { hasHead: true, cancelledTo: 0, wasPostponed: false };
  const leased = {
    ...{ ...both, key: 2 ** 52, from: 100, count: 3, leasedTo: 101, sinceMs: 1_800_000_000_000 },
    ...{ suspectTo: 0, endedSerial: 0, failures: 0, expiries: 0, expiredProbes: 0 },
    ...{ notBeforeMs: 0, error: "", isDoomed: false },
    lease: { serial: 8, from: 100, to: 101, isProbe: false, grant },
  };
  const troubled = {
    ...{ ...both, key: -201, from: 200, count: 1, leasedTo: 201, sinceMs: 7 },
    ...{ suspectTo: 201, endedSerial: 4, failures: 1, expiries: 3, expiredProbes: 2 },
    ...{ notBeforeMs: 6, error: "é", isDoomed: true },
    lease: { serial: 8, from: 200, to: 201, isProbe: true, grant },
  };
  assert.deepEqual(JSON.parse(JSON.stringify([...lanes.values()])), [leased, troubled]);
});

test("an unknown item and a truncated record are rejected", () => {
  for (const record of [[1, 11], [1, 5, 0], Buffer.from(RECORD, "hex").subarray(0, -1)]) {
    assert.throws(() => replayed(Uint8Array.from(record)), { code: "UNSUPPORTED_FORMAT" });
  }
});

function varints(...numbers: number[]): number[] {
  return numbers.flatMap((number) => {
    const bytes: number[] = [];
    let rest = number < 0 ? -2 * number - 1 : 2 * number;
    for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push(128 + (rest % 128));
    return [...bytes, rest];
  });
}

function idOf({ topics }: Rig, topic: string): number {
  return topics.named(topic)?.id ?? 0;
}

async function append(
  rig: Rig,
  topic: string,
  partition: number,
  record: RecordInput,
): Promise<void> {
  const batch = encodeBatch([record], { nowMs: Math.floor(rig.clock.now()) });
  const to = { topic, partition, create: topic === CONSUMERS_TOPIC };
  await rig.topics.appendAll([{ to, batch }], { isChecked: true, isOfServer: true });
}

/** A lane of one record, by default without a key. With `notBeforeMs`, it has failed once. */
function oldLane(offset: number, notBeforeMs = 0, key = -1 - offset): number[] {
  const head = [4, ...varints(key), notBeforeMs > 0 ? 5 : 1, ...varints(offset, 1, 1, 1)];
  return notBeforeMs > 0 ? [...head, ...varints(0, 0, 1, 0, 0, notBeforeMs), 1, 0, 120] : head;
}

interface OldSources {
  readonly cursor?: number;
  readonly lanes?: readonly number[];
  readonly letters?: {
    readonly cursor: number;
    readonly redriveTo: number;
    readonly lanes: readonly number[];
    /** The end of the partition at the redrive. */
    readonly end?: number;
  };
}

/** Stops the driver, and replaces its state with that of a group of release 0.9.0 with the order `key`. */
async function storeOldGroup(
  rig: Rig,
  { cursor = 0, lanes = [], letters }: OldSources,
): Promise<void> {
  rig.consumers.close();
  const text = (name: string): number[] => [name.length, 0, ...Buffer.from(name)];
  const names = [...text(KEY.group), ...text(KEY.topic)];
  const items = [1, 1, ...varints(1), ...names, ...varints(idOf(rig, KEY.topic)), 0, 0, 0, 0, 0, 0];
  if (letters?.end !== undefined) {
    items.push(9, ...varints(1, 1, 0, letters.redriveTo, 1, letters.end));
  }
  items.push(3, ...varints(1, 0, cursor, 0, 0, 0), 1, ...lanes);
  const outcomes = varints(0, 0, 0, 0);
  if (letters !== undefined) {
    const values = varints(1, -1, letters.cursor, 0, idOf(rig, DEAD_TOPIC), letters.redriveTo);
    items.push(3, ...values, 1, ...letters.lanes);
    outcomes.push(...outcomes);
  }
  const headers = [{ key: "outcomes", value: Uint8Array.from(outcomes) }];
  await append(rig, CONSUMERS_TOPIC, 0, { value: Uint8Array.from(items), headers });
  const to = { topic: CONSUMERS_TOPIC, partition: 0 };
  await rig.replica.retention.removeBefore(to, (rig.topics.partition(to)?.highWatermark ?? 0) - 1);
}

interface Damage {
  readonly topic: string;
  readonly partition?: number;
  readonly from: number;
  readonly to: number;
  readonly error: ProglogError;
}

/** Starts a leader whose reads of a partition go through `read`. */
function failOverWith(
  rig: Rig,
  { topic, partition = 0 }: Pick<Damage, "topic" | "partition">,
  read: (log: PartitionReader, offset: number) => Promise<readonly Uint8Array[]>,
  options: Partial<ConsumersOptions> = {},
): Promise<unknown> {
  const overriding = <T extends object>(target: T, own: Partial<T>): T =>
    new Proxy(target, {
      get(_, name) {
        const value: unknown = Reflect.get(name in own ? own : target, name);
        return typeof value === "function" ? (value.bind(target) as unknown) : value;
      },
    });
  const topics = overriding<Topics>(rig.topics, {
    partition(at) {
      const log = rig.topics.partition(at);
      if (log?.topic !== topic || log.partition !== partition) return log;
      return overriding(log, { readCached: () => undefined, read: (offset) => read(log, offset) });
    },
  });
  return rig.failOver({ ...options, topics });
}

/** Starts a leader whose reads of a range fail, and migrates. Resolves with the number of skipped ranges. */
async function migrateDespite(
  rig: Rig,
  damage: Damage,
  options?: Partial<ConsumersOptions>,
): Promise<number> {
  const { from, to, error } = damage;
  await failOverWith(
    rig,
    damage,
    (log, offset) => (offset < from || offset >= to ? log.read(offset, 1) : Promise.reject(error)),
    options,
  );
  await rig.work();
  await rig.failOver();
  return rig.events.filter((event) => event === "consumer.migration-incomplete").length;
}

/** Finishes all jobs that are ready, and resolves with their values. */
async function runAll(rig: Rig, count: number): Promise<string[]> {
  const values: string[] = [];
  while (values.length < count) {
    const lease = await rig.leaseOne({ waitMs: 30_000 });
    values.push(textOf(lease.records[0]?.value) ?? "");
    await rig.report(resultOf(lease));
  }
  assert.deepEqual(await rig.lease(), []);
  return values;
}

const lost = (to: number): ProglogError =>
  new ProglogError("DATA_LOSS", "it is damaged", { details: { to_offset: `${to}` } });

test("a retrying job keeps its error and its time, and nothing is stored before the level rises", () =>
  withRig(async (rig) => {
    await rig.produce([{ value: Buffer.from("a") }, { value: Buffer.from("b") }, "c"]);
    await storeOldGroup(rig, {
      cursor: 2,
      lanes: oldLane(1, Math.floor(rig.clock.now()) + HOUR_MS),
    });
    const refusal = new ProglogError("NOT_LEADER", "a server runs an older release");
    await rig.failOver({ level: { isReached: () => false, raise: () => Promise.reject(refusal) } });
    await assert.rejects(rig.work(), refusal);
    assert.equal(await statesOf(rig), "finished retrying waiting");
    assert.equal((await rig.read(CONSUMERS_TOPIC)).length, 1);

    await rig.failOver();
    assert.deepEqual(await runAll(rig, 1), ["c"]);
    await rig.failOver();
    const { attempts, error } = await (
      await rig.consumers.jobs()
    ).stateOf(KEY, { offset: 1 }, CALLER);
    assert.deepEqual([attempts, error], [1, "x"]);
    await rig.pass(HOUR_MS);
    assert.deepEqual(offsetsOf([await rig.leaseOne({ waitMs: 30_000 })]), [1]);
  }));

test("a redriven job does not wait for the retry of the next record with its key", () =>
  withRig(async (rig) => {
    const key = Buffer.from("k");
    await rig.produce([{ key, value: Buffer.from("redriven") }]);
    await die(rig);
    await rig.produce([{ key, value: Buffer.from("retrying") }]);
    await storeOldGroup(rig, {
      cursor: 2,
      lanes: oldLane(1, Math.floor(rig.clock.now()), hashBytes(key, 0, key.length)),
      letters: { cursor: 0, redriveTo: 1, lanes: [], end: 1 },
    });
    await rig.failOver();
    assert.deepEqual(await runAll(rig, 2), ["redriven", "retrying"]);
  }));

const LEASE_MS = 60_000;
const FLAG = { front: 1, lease: 8, grant: 32, run: 64 };

/** A lane whose `count` consecutive records, from offset 0, are in one lease with the serial 1. */
function oldLeasedLane(key: number, count: number): number[] {
  const flags = FLAG.front | FLAG.lease | FLAG.grant | (count > 1 ? FLAG.run : 0);
  const lease = [...varints(1, 0, count), 0, 0, 0, 0, ...varints(LEASE_MS), 0];
  const run = count > 1 ? varints(count - 1, ...new Array<number>(count - 1).fill(1)) : [];
  return [4, ...varints(key), flags, ...varints(0, count, count, 1), ...lease, ...run];
}

/** Stores a lease on the letters of `count` jobs with one key. The job "next" has that key too. */
async function storeLeasedLetters(rig: Rig, count: number): Promise<void> {
  const key = Buffer.from("k");
  for (let at = 0; at < count; at++) {
    await rig.produce([{ key, value: Buffer.from(`${at}`) }]);
    await die(rig);
  }
  await rig.produce([{ key, value: Buffer.from("next") }]);
  const lanes = oldLeasedLane(hashBytes(key, 0, key.length), count);
  await storeOldGroup(rig, {
    cursor: count,
    letters: { cursor: count, redriveTo: count, lanes, end: count },
  });
}

/** Migrates, and changes the leader again, so that the state has also been stored and read. */
async function migrate(rig: Rig): Promise<void> {
  await rig.failOver();
  await rig.work();
  await rig.failOver();
}

async function activeIn(rig: Rig): Promise<number> {
  return (await (await rig.consumers.jobs()).counts(KEY, CALLER)).active;
}

for (const how of ["deleted", "erased"] as const) {
  test(`a running job whose letter was ${how} keeps its lease and its key`, () =>
    withRig(async (rig) => {
      await storeLeasedLetters(rig, 1);
      const at = { topic: DEAD_TOPIC, partition: 0 };
      if (how === "deleted") await rig.replica.retention.removeBefore(at, 1);
      else await rig.replica.eraser.eraseRecords(at, { from: 0, to: 1 });
      await migrate(rig);
      assert.deepEqual([await activeIn(rig), await rig.lease()], [1, []]);
      await rig.pass(LEASE_MS);
      assert.deepEqual([await runAll(rig, 1), await activeIn(rig)], [["next"], 0]);
    }));
}

test("all letters of a run stay leased, and run again in order once the lease has expired", () =>
  withRig(async (rig) => {
    await storeLeasedLetters(rig, 3);
    await migrate(rig);
    assert.deepEqual([await activeIn(rig), await rig.lease()], [3, []]);
    await rig.pass(LEASE_MS);
    assert.deepEqual(await runAll(rig, 4), ["0", "1", "2", "next"]);
  }));

/** Of 40 dead letters, the first four were redriven. Letter 0 has finished, and 1 is in a lane. */
async function storeOldLetters(rig: Rig): Promise<void> {
  await rig.produce(Array.from({ length: 40 }, (_, at) => ({ value: Buffer.from(`${at}`) })));
  for (let left = 40; left > 0; left--) await die(rig);
  await storeOldGroup(rig, { cursor: 40, letters: { cursor: 2, redriveTo: 4, lanes: oldLane(1) } });
}

const frozen = new ProglogError("UNAVAILABLE", "it is frozen", { details: { frozen: "true" } });

for (const [kind, error, skips] of [
  ["damaged", lost(30), 1],
  ["frozen", frozen, 5],
] as const) {
  test(`the jobs of ${kind} dead letters run once those are readable again`, () =>
    withRig(async (rig) => {
      await storeOldLetters(rig);
      assert.equal(await migrateDespite(rig, { topic: DEAD_TOPIC, from: 0, to: 30, error }), skips);
      assert.deepEqual(await runAll(rig, 3), ["1", "2", "3"]);
      assert.equal(await rig.consumers.table?.redrive(KEY), 36);
      assert.equal(new Set(await runAll(rig, 36)).size, 36);
    }));
}

test("the migration waits for an archive that is only unreachable", () =>
  withRig(async (rig) => {
    await storeOldLetters(rig);
    const error = new ProglogError("UNAVAILABLE", "the archive does not respond");
    await assert.rejects(migrateDespite(rig, { topic: DEAD_TOPIC, from: 0, to: 1, error }), error);
    assert.equal((await rig.read(CONSUMERS_TOPIC)).length, 1);
  }));

/** Resolves with its name. */
async function createDelayStore(rig: Rig): Promise<string> {
  const name = delayedTopicOf(idOf(rig, KEY.topic));
  const settings = delayedTopicSettings("");
  await rig.replica.appends.changeTopic({
    kind: "create",
    name,
    partitions: 3,
    settings,
    isOfServer: true,
  });
  return name;
}

function storeOldRow(rig: Rig, id: string, stage: number, offset: number): Promise<void> {
  const value = Buffer.alloc(72).fill(" ", 56);
  value.set([stage, 1]);
  value.writeUIntLE(offset, 4, 6);
  value.writeUIntLE(7, 10, 6);
  const { cluster, term, index } = rig.topics.committedEntry();
  value.writeUIntLE(index, 28, 6);
  value.writeUIntLE(term, 34, 6);
  value.write(cluster, 56, 16, "latin1");
  return append(rig, delayedTopicOf(idOf(rig, KEY.topic)), 2, { key: keyOf(id), value });
}

test("id rows are read concurrently, and the last row of an id counts", () =>
  withRig(async (rig) => {
    const topic = await createDelayStore(rig);
    const offsets = Array.from({ length: 32 }, (_, at) => at);
    await rig.produce(offsets.map(String));
    await storeOldGroup(rig, {});
    for (const offset of offsets) await storeOldRow(rig, `id-${offset % 20}`, 1, offset);
    const reads: number[] = [];
    await failOverWith(rig, { topic, partition: 2 }, (log, offset) => {
      reads.push(offset);
      return log.read(offset, 1);
    });
    await rig.work();
    assert.deepEqual(reads.slice(0, 5), [0, 1, 9, 17, 25]);
    assert.deepEqual([await holderOf(rig, "id-11"), await holderOf(rig, "id-12")], [31, 12]);
  }));

test("a job that was cancelled before the migration has no end time", () =>
  withRig(async (rig) => {
    await createDelayStore(rig);
    await addJob(rig, "delayed", { delayMs: HOUR_MS });
    await rig.produce(["appended", "later"]);
    await storeOldGroup(rig, { lanes: [7, 0, ...varints(1, 0, 1)] });
    await storeOldRow(rig, "appended", 1, 0);
    await storeOldRow(rig, "later", 1, 1);
    await storeOldRow(rig, "delayed", 2, 0);
    await migrate(rig);
    await cancelId(rig, "later");
    const reports = [];
    for (const jobId of ["appended", "delayed", "later"]) {
      const { state, endedAtMs = 0 } = await reportOf(rig, { jobId });
      reports.push(`${state} ${endedAtMs > 0}`);
    }
    assert.deepEqual(reports, ["cancelled false", "cancelled false", "cancelled true"]);
  }));

function withId(id: string): RecordInput {
  return { value: Buffer.from(id), headers: [{ key: JOB_ID_HEADER, value: Buffer.from(id) }] };
}

test("unfinished jobs keep their ids although their rows are damaged", () =>
  withRig(async (rig) => {
    const topic = await createDelayStore(rig);
    const delayed = await addJob(rig, "delayed", { delayMs: HOUR_MS });
    await addJob(rig, "cancelled", { delayMs: HOUR_MS });
    await cancelId(rig, "cancelled");
    await rig.produce(["retrying", "reused", "ended", "released", "kept", "reused"].map(withId));
    await storeOldGroup(rig, {
      cursor: 3,
      lanes: oldLane(0, Math.floor(rig.clock.now()) + HOUR_MS),
    });
    await storeOldRow(rig, "released", 0, 0);
    await storeOldRow(rig, "reused", 1, 1);
    await storeOldRow(rig, "lost", 0, 0);
    await storeOldRow(rig, "kept", 1, 4);
    assert.equal(
      await migrateDespite(rig, { topic, partition: 2, from: 2, to: 3, error: lost(3) }),
      1,
    );
    const holders = [];
    for (const id of ["retrying", "released", "kept", "reused", "ended", "cancelled"]) {
      holders.push(await holderOf(rig, id));
    }
    assert.deepEqual(holders, [0, 3, 4, 5, undefined, undefined]);
    assert.deepEqual(await addJob(rig, "delayed"), { ...delayed, duplicate: true });
    await rig.pass(HOUR_MS);
    assert.equal(
      (await runAll(rig, 7)).sort().join(" "),
      "job job job kept released retrying reused",
    );
    assert.equal(await statesOfIds(rig, "delayed", "retrying"), "finished finished");
  }));

test("if the recovered ids do not fit into memory, the oldest are dropped", () =>
  withRig(async (rig) => {
    const topic = await createDelayStore(rig);
    const ids = ["a", "b", "c", "d", "e", "f"];
    await rig.produce(ids.map(withId));
    await storeOldGroup(rig, {});
    await storeOldRow(rig, "f", 1, 5);
    await migrateDespite(
      rig,
      { topic, partition: 2, from: 0, to: 1, error: lost(1) },
      withRoomFor(4),
    );
    assert.equal(await statesOfIds(rig, ...ids), "unknown unknown waiting waiting waiting waiting");
    assert.deepEqual((await runAll(rig, ids.length)).sort(), ids);
  }));

test("a damaged id is recovered from a gzip batch behind an open transaction", () =>
  withRig(async (rig) => {
    const topic = await createDelayStore(rig);
    const transactionalId = "writer";
    const producer = await rig.topics.transactions.init({ transactionalId, timeoutMs: 60_000 }, {});
    const stamp = { ...producer, sequence: 0 };
    await rig.topics.appendBatch(
      asTransactional(encodeBatch([withId("copy")], { nowMs: 1, stamp })),
      {
        to: { topic: KEY.topic, partition: 0 },
        transaction: { transactionalId, addsPartition: true },
      },
    );
    const plain = encodeBatch([{ ...withId("a"), value: Buffer.alloc(1_000) }], { nowMs: 1 });
    const batch = replaceRecords(
      plain,
      gzipSync(plain.subarray(BATCH_OVERHEAD_BYTES)),
      BATCH_CODEC.gzip,
    );
    await rig.topics.appendBatch(batch, { to: { topic: KEY.topic, partition: 0 } });
    await storeOldGroup(rig, {});
    await storeOldRow(rig, "a", 1, 1);
    await migrateDespite(rig, { topic, partition: 2, from: 0, to: 1, error: lost(1) });
    assert.deepEqual([await holderOf(rig, "a"), await holderOf(rig, "copy")], [1, undefined]);
  }));
