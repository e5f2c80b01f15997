import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import {
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  notesOfCreation,
  putU32,
  settingsOfExpiry,
  stampBatch,
} from "#base";
import type { EntryType } from "#base";
import type { Disk } from "../disk/disk.ts";
import { realDisk } from "../disk/real-disk.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { encodeParts, encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import type { TopicPart } from "../format/topic-entry.ts";
import { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import type { Partition, StoredTopic } from "./topic-table.ts";

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-topics-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** Small segments, and no batches in memory unless a test asks for them. */
const open = (directory: string, options: Partial<LogOptions> = {}): Promise<Log> =>
  Log.open({
    directory,
    scrubBytesPerSecond: 0,
    freeBytesMin: 0,
    segmentBytesMax: 16 * 1024,
    tailCacheBytesMax: 0,
    ...options,
  });

function put(
  log: Log,
  type: EntryType,
  payload: Uint8Array,
  appendedAt = log.lastAppendedAt,
): void {
  const index = log.lastIndex + 1;
  const baseOffset = log.nextOffset;
  log.append({ index, term: 1, type, baseOffset, appendedAt, recordCount: 0, payload });
}

async function commit(log: Log): Promise<void> {
  await log.sync();
  log.setCommitIndex(log.lastIndex);
}

function raiseLevel(log: Log): void {
  const level = new Uint8Array(4);
  putU32(level, 0, 1);
  put(log, ENTRY_TYPE.featureLevel, level);
}

function create(log: Log, name: string, partitions = 1): StoredTopic {
  put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "create", name, partitions, settings: {} }));
  return log.topics.named(name) as StoredTopic;
}

/** Appends one batch to each of the partitions, in one entry. */
function produce(log: Log, to: readonly (readonly [Partition, readonly string[]])[], at = 1): void {
  const parts = to.map(([partition, values]): TopicPart => {
    const records = values.map((value) => ({ value: new TextEncoder().encode(value) }));
    const batch = encodeBatch(records, { nowMs: at });
    stampBatch(batch, partition.nextOffset, 1);
    return { topicId: partition.topicId, partition: partition.partition, batch };
  });
  put(log, ENTRY_TYPE.topicRecords, encodeParts(parts), at);
}

async function valuesOf(log: Log, name: string, partition = 0, maxBytes = 1000): Promise<string[]> {
  const topic = log.committedTopics.table.named(name);
  assert.ok(topic, `${name} exists`);
  const reads = log.records.partition(topic.partitions[partition] as Partition);
  const values: string[] = [];
  const limitOffset = reads.highWatermark;
  for (let next = reads.lowestOffset; next < limitOffset;) {
    const batches = await reads.readBatches(next, { maxBytes, limitOffset });
    assert.ok(batches.length > 0, `records are read at ${next}`);
    for (const record of batches.flatMap((batch) => decodeBatch(batch))) {
      if (record.offset < next) continue;
      assert.equal(record.offset, next, "every record is read once");
      values.push(new TextDecoder().decode(record.value ?? undefined));
      next += 1;
    }
  }
  return values;
}

/** Topics of very different sizes in one log, with records of `default` between them. */
async function fill(log: Log): Promise<Map<string, string[]>> {
  raiseLevel(log);
  const expected = new Map<string, string[]>();
  const topics = Array.from({ length: 40 }, (_, i) => create(log, `topic-${i}`));
  for (const { name } of topics) expected.set(name, []);
  for (let round = 0; round < 300; round++) {
    const chosen = topics.filter((_, i) => round % (i * i + 1) === 0);
    const to = chosen.map((topic): [Partition, string[]] => {
      const values = [`${topic.name} ${round}`, "x".repeat(round % 100)];
      expected.get(topic.name)?.push(...values);
      return [topic.partitions[0] as Partition, values];
    });
    produce(log, to, 1000 + round);
    if (round % 50 === 0) await commit(log);
  }
  await commit(log);
  return expected;
}

async function check(log: Log, expected: ReadonlyMap<string, readonly string[]>): Promise<void> {
  for (const [name, values] of expected) {
    assert.deepEqual(await valuesOf(log, name), values, name);
    assert.deepEqual(await valuesOf(log, name, 0, 1e6), values, `${name} in large reads`);
  }
}

test("topics of all sizes are read from many segments, also after a clean stop", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    const expected = await fill(log);
    assert.ok(log.entries.segmentCount > 5);
    await check(log, expected);
    await log.close();
    const again = await open(directory);
    assert.equal(again.repairs.recovery.clean, true);
    await check(again, expected);
    const { partitions } = again.topics.named("topic-39") as StoredTopic;
    produce(again, [[partitions[0] as Partition, ["one more"]]], 2000);
    await commit(again);
    assert.equal((await valuesOf(again, "topic-39")).at(-1), "one more");
    await again.close();
  }));

for (const { valueBytes, othersBytes } of [
  { valueBytes: 1_000, othersBytes: 0 },
  { valueBytes: 16_000, othersBytes: 0 },
  { valueBytes: 100_000, othersBytes: 0 },
  { valueBytes: 100_000, othersBytes: 300_000 },
]) {
  test(`batches of ${valueBytes} bytes, ${othersBytes} apart, are read from the disk about once`, () =>
    withDirectory(async (directory) => {
      let readBytes = 0;
      let reads = 0;
      const disk: Disk = {
        ...realDisk,
        async open(path, mode) {
          const file = await realDisk.open(path, mode);
          const read = file.read.bind(file);
          file.read = (into, position) => {
            readBytes += into.length;
            reads += 1;
            return read(into, position);
          };
          return file;
        },
      };
      await using log = await open(directory, { disk, segmentBytesMax: 64 * 1024 * 1024 });
      raiseLevel(log);
      const [wanted, other] = create(log, "orders", 2).partitions as [Partition, Partition];
      const topicBytes = 4_000_000;
      for (let bytes = 0; bytes < topicBytes; bytes += valueBytes) {
        produce(log, [[wanted, ["x".repeat(valueBytes)]]]);
        if (othersBytes > 0) produce(log, [[other, ["y".repeat(othersBytes)]]]);
      }
      await commit(log);
      readBytes = reads = 0;
      const values = await valuesOf(log, "orders", 0, 512 * 1024);
      assert.equal(values.length, topicBytes / valueBytes);
      assert.ok(readBytes < 1.4 * topicBytes, `${readBytes} bytes were read for ${topicBytes}`);
      // Without others between them, all batches of a read are requested before the size of one is known.
      if (othersBytes === 0) return;
      assert.ok(readBytes < 1.2 * topicBytes, "no batch is read that does not fit");
      assert.ok(reads < 1.6 * values.length, `${reads} reads for ${values.length} batches`);
    }));
}

test("a log that was not closed has all topics, and so has one without its index files", () =>
  withDirectory(async (directory) => {
    // Its clock stands still, so that it writes no idle fence into the file of the next log.
    const first = await open(directory, { clock: new ManualClock() });
    const expected = await fill(first);
    const log = await open(directory);
    assert.equal(log.repairs.recovery.clean, false);
    await check(log, expected);
    await log.close();
    for (const name of await readdir(directory)) {
      if (/\.(parts|index|time)$/.test(name)) await rm(join(directory, name));
    }
    const rebuilt = await open(directory);
    await check(rebuilt, expected);
    await rebuilt.close();
    await first.close();
  }));

test("a truncation removes the records, topics and deletions behind it", () =>
  withDirectory(async (directory) => {
    const log = await open(directory, { tailCacheBytesMax: 1e6 });
    raiseLevel(log);
    const kept = create(log, "kept");
    const [partition] = kept.partitions as [Partition];
    produce(log, [[partition, ["a", "b"]]]);
    await commit(log);
    const fromIndex = log.lastIndex + 1;
    produce(log, [[partition, ["c"]]]);
    create(log, "lost");
    put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: kept.id }));
    assert.equal(log.topics.named("kept"), undefined);
    assert.deepEqual(await valuesOf(log, "kept"), ["a", "b"], "readers see what is committed");
    await log.truncation.removeFrom(fromIndex);
    assert.equal(log.topics.named("lost"), undefined);
    produce(log, [[log.topics.named("kept")?.partitions[0] as Partition, ["d"]]]);
    await commit(log);
    assert.deepEqual(await valuesOf(log, "kept"), ["a", "b", "d"]);
    await log.close();
  }));

test("a server sees only committed topics after a start, and the rest once it is committed", () =>
  withDirectory(async (directory) => {
    const first = await open(directory);
    raiseLevel(first);
    const [partition] = create(first, "orders").partitions as [Partition];
    produce(first, [[partition, ["a"]]]);
    await commit(first);
    const { commitIndex } = first;
    produce(first, [[partition, ["b"]]]);
    create(first, "later");
    await first.sync();
    await first.close();
    const log = await open(directory);
    await log.startAsOf(commitIndex);
    assert.deepEqual(await valuesOf(log, "orders"), ["a"]);
    assert.equal(log.committedTopics.table.named("later"), undefined);
    log.setCommitIndex(log.lastIndex);
    assert.deepEqual(await valuesOf(log, "orders"), ["a", "b"]);
    assert.equal(log.committedTopics.table.named("later")?.partitions.length, 1);
    await log.close();
  }));

test("removed records stay removed, and a new topic with an old name is empty", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    const expected = await fill(log);
    const { id: topicId } = log.topics.named("topic-1") as StoredTopic;
    const removal = { topicId, partition: 0, offset: 100, removedBytes: 5000 };
    put(log, ENTRY_TYPE.removal, encodeRemovals([removal]));
    const former = log.topics.named("topic-2") as StoredTopic;
    put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: former.id }));
    const open2 = log.records.partition(former.partitions[0] as Partition);
    create(log, "topic-2");
    await commit(log);
    assert.throws(() => open2.highWatermark, { code: "UNKNOWN_LOG" });
    assert.deepEqual(await valuesOf(log, "topic-1"), expected.get("topic-1")?.slice(100));
    assert.deepEqual(await valuesOf(log, "topic-2"), []);
    await log.close();
    const again = await open(directory);
    assert.deepEqual(await valuesOf(again, "topic-1"), expected.get("topic-1")?.slice(100));
    await again.close();
  }));

test("a read ends before damaged records of a topic, and does not skip them", () =>
  withDirectory(async (directory) => {
    const first = await open(directory);
    const expected = await fill(first);
    await first.close();
    const segments = (await readdir(directory)).filter((name) => name.endsWith(".log")).sort();
    const path = join(directory, segments[2] as string);
    const bytes = await readFile(path);
    bytes.fill(0, 8000, 8010);
    await writeFile(path, bytes);
    const log = await open(directory);
    const reads = log.records.partition(log.topics.named("topic-0")?.partitions[0] as Partition);
    const limitOffset = reads.highWatermark;
    const batches = await reads.readBatches(0, { maxBytes: 1e6, limitOffset });
    const values = batches
      .flatMap((batch) => decodeBatch(batch))
      .map(({ value }) => new TextDecoder().decode(value ?? undefined));
    assert.ok(values.length > 0 && values.length < limitOffset);
    assert.deepEqual(values, expected.get("topic-0")?.slice(0, values.length));
    await assert.rejects(reads.readBatches(values.length, { maxBytes: 1e6, limitOffset }), {
      code: "DATA_LOSS",
    });
    await log.close();
  }));

test("the first record at or after a time is found in each topic", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    await fill(log);
    const reads = log.records.partition(log.topics.named("topic-3")?.partitions[0] as Partition);
    // This topic got two records in every tenth round.
    assert.equal(await reads.offsetAtTime(0), 0);
    assert.equal(await reads.offsetAtTime(1010), 2);
    assert.equal(await reads.offsetAtTime(1011), 4);
    assert.equal(await reads.offsetAtTime(1290), 58);
    assert.equal(await reads.offsetAtTime(1291), undefined);
    await log.close();
  }));

test("watchers hear of their partition only, and of its deletion", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    raiseLevel(log);
    const a = create(log, "a");
    const b = create(log, "b", 2);
    await commit(log);
    const heard: string[] = [];
    const watch = (name: string, partition: Partition): (() => void) =>
      log.records.partition(partition).onCommit(() => heard.push(name));
    const stop = watch("a", a.partitions[0] as Partition);
    watch("b/1", b.partitions[1] as Partition);
    const tell = async (): Promise<string[]> => {
      await commit(log);
      log.committedTopics.tell();
      return heard.splice(0);
    };
    produce(log, [[b.partitions[0] as Partition, ["x"]]]);
    assert.deepEqual(await tell(), []);
    produce(log, [
      [a.partitions[0] as Partition, ["x"]],
      [b.partitions[1] as Partition, ["x"]],
    ]);
    assert.deepEqual((await tell()).sort(), ["a", "b/1"]);
    stop();
    put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: b.id }));
    assert.deepEqual(await tell(), ["b/1"]);
    await log.close();
  }));

test("retention by age and size removes the records of whole segments, topic by topic", () =>
  withDirectory(async (directory) => {
    const now = 1_800_000_000_000;
    const clock = { now: () => now, monotonic: () => 0, after: () => () => undefined };
    const first = await open(directory, { clock });
    raiseLevel(first);
    const settings = {
      old: { "retention.ms": "1000" },
      large: { "retention.bytes": "20000" },
      kept: {},
    };
    for (const [name, each] of Object.entries(settings)) {
      const change = { kind: "create", name, partitions: 1, settings: each } as const;
      put(first, ENTRY_TYPE.topic, encodeTopicChange(change));
    }
    for (let round = 0; round < 500; round++) {
      const to = [...first.topics.all].map(({ name, partitions: [partition] }) => {
        return [partition as Partition, [`${name} ${round} ${"x".repeat(100)}`]] as const;
      });
      produce(first, to, now - 5000 + 10 * round);
      if (round % 20 === 0) await commit(first);
    }
    await commit(first);
    await first.close();
    // The wall clock counts if it agrees with the log at a start.
    const log = await open(directory, { clock });
    const removals = await log.retention.planTopicRemovals(now);
    put(log, ENTRY_TYPE.removal, encodeRemovals(removals));
    await commit(log);
    const lowest = (name: string): number =>
      log.records.partition(log.topics.named(name)?.partitions[0] as Partition).lowestOffset;
    assert.equal(lowest("kept"), 0);
    // Records of the last second begin at 400. A segment has about 28 rounds.
    assert.ok(lowest("old") > 360 && lowest("old") <= 400, `${lowest("old")}`);
    // A batch has about 190 bytes, so 20,000 bytes are 105 records.
    assert.ok(lowest("large") > 350 && lowest("large") < 396, `${lowest("large")}`);
    assert.deepEqual(await log.retention.planTopicRemovals(now), []);
    assert.equal((await valuesOf(log, "old")).length, 500 - lowest("old"));
    await log.close();
  }));

test("an expiry keeps all records for its time, however old they are, and none for longer", () =>
  withDirectory(async (directory) => {
    const now = 1_800_000_000_000;
    const clock = { now: () => now, monotonic: () => 0, after: () => () => undefined };
    const first = await open(directory, { clock });
    raiseLevel(first);
    const notes = notesOfCreation("", now - 9_000);
    for (const [name, agoMs, term, own] of [
      ["due", 1_100, first.lastTerm, {}],
      ["waiting", 900, first.lastTerm, {}],
      ["of-an-earlier-leader", 1_100, first.lastTerm - 1, {}],
      ["kept", 1_100, first.lastTerm, { "retention.ms": "-1" }],
      ["compacted", 1_100, first.lastTerm, { "cleanup.policy": "compact" }],
    ] as const) {
      const expiry = settingsOfExpiry({ atMs: now - agoMs, keptMs: 1_000, term });
      const settings = { ...notes, ...expiry, ...own };
      put(
        first,
        ENTRY_TYPE.topic,
        encodeTopicChange({ kind: "create", name, partitions: 1, settings }),
      );
      produce(first, [[first.topics.named(name)?.partitions[0] as Partition, ["a"]]], now - 5_000);
    }
    put(
      first,
      ENTRY_TYPE.topic,
      encodeTopicChange({ kind: "create", name: "busy", partitions: 1, settings: {} }),
    );
    produce(first, [[first.topics.named("busy")?.partitions[0] as Partition, ["a"]]], now);
    await commit(first);
    await first.close();
    const log = await open(directory, { clock });
    const removals = await log.retention.planTopicRemovals(now);
    assert.deepEqual(
      removals.map(({ topicId }) => log.topics.withId(topicId)?.name),
      ["due"],
    );
    await log.close();
  }));

test("segments are deleted only when no topic needs them, also if default has no records there", () =>
  withDirectory(async (directory) => {
    const log = await open(directory);
    raiseLevel(log);
    const keeper = create(log, "keeper");
    const mover = create(log, "mover");
    produce(log, [[keeper.partitions[0] as Partition, ["kept"]]]);
    for (let round = 0; round < 500; round++) {
      produce(log, [[mover.partitions[0] as Partition, ["x".repeat(200)]]]);
    }
    await commit(log);
    const removal = { topicId: mover.id, partition: 0, offset: 499, removedBytes: 0 };
    put(log, ENTRY_TYPE.removal, encodeRemovals([removal]));
    await commit(log);
    const retain = async (): Promise<number> => {
      for (let pass = 0; pass < 50; pass++) {
        await log.retention.planTopicRemovals(1);
        const start = log.retention.planLogStart(1);
        if (start === undefined) break;
        put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
        await commit(log);
        while ((await log.retention.startAt(start)) > 0);
      }
      return log.entries.segmentCount;
    };
    const { segmentCount } = log.entries;
    assert.ok(segmentCount > 5);
    assert.equal(await retain(), segmentCount, "the first segment has the only record of keeper");
    put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: keeper.id }));
    await commit(log);
    assert.ok((await retain()) <= 2);
    assert.deepEqual(await valuesOf(log, "mover"), ["x".repeat(200)]);
    await log.close();
    const again = await open(directory);
    assert.deepEqual(await valuesOf(again, "mover"), ["x".repeat(200)]);
    await again.close();
  }));

test("offsets of damaged records are not used again, and reading them fails", () =>
  withDirectory(async (directory) => {
    const whole = join(directory, "whole");
    await mkdir(whole);
    await using log = await open(whole);
    raiseLevel(log);
    const [orders] = create(log, "orders").partitions as [Partition];
    const [other] = create(log, "other").partitions as [Partition];
    produce(log, [[orders, ["a"]]]);
    produce(log, [[other, ["b"]]]);
    await commit(log);
    produce(log, [[orders, ["lost 1", "lost 2"]]]);
    await commit(log);
    // The fence of this write says that the lost entry was durable.
    put(log, ENTRY_TYPE.noop, new Uint8Array(0));
    await commit(log);
    /** A copy as after a kill, with other bytes. */
    const damagedCopy = async (name: string, damage: (bytes: Buffer) => void): Promise<Log> => {
      const copy = join(directory, name);
      await cp(whole, copy, { recursive: true });
      const path = join(copy, "00000000000000000001.log");
      const bytes = await readFile(path);
      damage(bytes);
      await writeFile(path, bytes);
      return open(copy);
    };

    await using readable = await damagedCopy("readable", (bytes) => {
      bytes[bytes.indexOf("lost 1")] = 0;
    });
    const ends = (from: Log): (number | undefined)[] =>
      ["orders", "other"].map((name) => from.topics.named(name)?.partitions[0]?.nextOffset);
    assert.deepEqual(ends(readable), [3, 1]);
    const reads = readable.records.partition(
      readable.topics.named("orders")?.partitions[0] as Partition,
    );
    const lost = reads.readBatches(1, { maxBytes: 1, limitOffset: 3 });
    await assert.rejects(lost, { code: "DATA_LOSS" });

    // Without the entry's header, it is unknown for which topic it was.
    await using unclear = await damagedCopy("unclear", (bytes) => {
      const end = bytes.indexOf("lost 1");
      bytes.fill(0, end - 120, end);
    });
    for (const end of ends(unclear)) assert.ok((end ?? 0) > 3);
  }));

test("a topic without new records expires as a whole, unless the clock is wrong", () =>
  withDirectory(async (directory) => {
    const now = 1_800_000_000_000;
    const at = (nowMs: number): Partial<LogOptions> => ({
      clock: { now: () => nowMs, monotonic: () => 0, after: () => () => undefined },
    });
    const first = await open(directory, at(now));
    raiseLevel(first);
    for (const name of ["idle", "busy"]) {
      const settings = { "retention.ms": "1000" };
      const change = { kind: "create", name, partitions: 1, settings } as const;
      put(first, ENTRY_TYPE.topic, encodeTopicChange(change));
    }
    const [idle, busy] = [...first.topics.all].map(({ partitions }) => partitions[0] as Partition);
    produce(first, [[idle as Partition, ["a", "b"]]], now - 3000);
    produce(first, [[busy as Partition, ["c"]]], now - 10);
    await commit(first);
    await first.close();

    const years = 10 * 365 * 86_400_000;
    await using wrong = await open(directory, at(now + years));
    assert.deepEqual(await wrong.retention.planTopicRemovals(now + years), []);
    await wrong.close();
    await using log = await open(directory, at(now));
    const removals = await log.retention.planTopicRemovals(now);
    assert.deepEqual(
      removals.map(({ topicId, offset }) => [topicId, offset]),
      [[idle?.topicId, 2]],
    );
  }));

test("retention removes nothing of a topic whose cleanup.policy is only compact", () =>
  withDirectory(async (directory) => {
    const now = 1_800_000_000_000;
    const clock = { now: () => now, monotonic: () => 0, after: () => () => undefined };
    await using log = await open(directory, { clock });
    raiseLevel(log);
    for (const [name, policy] of Object.entries({ table: "compact", window: "compact,delete" })) {
      const settings = { "retention.ms": "1000", "retention.bytes": "1", "cleanup.policy": policy };
      put(
        log,
        ENTRY_TYPE.topic,
        encodeTopicChange({ kind: "create", name, partitions: 1, settings }),
      );
    }
    const partitions = [...log.topics.all].flatMap((topic) => topic.partitions);
    for (let round = 0; round < 4; round++) {
      produce(
        log,
        partitions.map((each) => [each, ["x".repeat(10_000)]]),
        now - 3000,
      );
      await commit(log);
    }
    const removals = await log.retention.planTopicRemovals(now);
    assert.deepEqual(
      removals.map(({ topicId }) => log.topics.withId(topicId)?.name),
      ["window"],
    );
  }));
