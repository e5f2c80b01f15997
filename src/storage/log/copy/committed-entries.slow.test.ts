import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Program, Server, valueAt, valuesIn } from "../../../../test/archive/log-program.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { ProglogError, seededRandom, silentObserver } from "#base";
import type { Entry } from "#base";
import { ProducerTable } from "#cluster/replica";
import { DEFAULT_PARTITION } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { segmentPath } from "../segment/segment-files.ts";
import { encodeFrames, FrameReader } from "./frames.ts";

async function entriesOf(log: Log): Promise<Entry[]> {
  const { committed, firstIndex } = log.entries;
  const entries: Entry[] = [];
  const { lastIndex } = committed;
  while (firstIndex + entries.length <= lastIndex) {
    entries.push(...(await committed.read(firstIndex + entries.length, lastIndex)));
  }
  return entries;
}

/** 200 records of a topic, of which the first 190 are removed. */
function mostlyRemoved(): Program {
  const program = new Program();
  const topic = program.create("orders");
  for (let count = 0; count < 200; count++) program.append(topic);
  program.removeBefore(topic, 190);
  return program;
}

describe("the committed entries of a log", () => {
  test("a copy that a replica cuts short by giving up its damaged log fails as unavailable", async () => {
    const program = mostlyRemoved();
    const server = await (await Server.open()).follow(program);
    const [first = 0, second = 0] = server.log.entries.committed.segmentEnds(1);
    const { log, disk } = await server.reopen();
    log.setCommitIndex(log.lastIndex);
    disk.medium.flipBit(segmentPath(DIRECTORY, first + 1, "log"), 1_000 * 8);
    await assert.rejects(entriesOf(log), { code: "DATA_LOSS" });
    await log.truncation.giveUpFrom(first + 1);
    assert.ok(log.entries.committed.lastIndex < second);
    await assert.rejects(log.entries.committed.read(1, second), { code: "UNAVAILABLE" });
  });

  test("the state at an index does not depend on segment boundaries", async () => {
    const program = new Program().grow(seededRandom(1), 120);
    const small = await (await Server.open({ segmentBytesMax: 1 })).follow(program);
    const large = await (await Server.open()).follow(program);
    // A damaged state is computed from the one before it.
    const [end = 0] = large.log.entries.committed.segmentEnds(1);
    large.disk.medium.flipBit(segmentPath(DIRECTORY, end + 1, "side"), 150 * 8);
    for (let index = 1; index <= program.lastIndex; index++) {
      const [stored, replayed] = await Promise.all(
        [small, large].map(({ log }) => log.entries.committed.stateAt(index, new ProducerTable())),
      );
      assert.deepEqual(
        { ...replayed, topicBytes: replayed?.topicBytes ?? 0 },
        stored,
        `before entry ${index}`,
      );
    }
  });

  test("a hold keeps removed records until it moves, but not erased ones", async () => {
    const program = mostlyRemoved();
    const topic = { topicId: 2, partition: 0 };
    program.erase(topic, 5, 6);
    program.moveLogStart();
    const server = await (await Server.open()).follow(program);
    const { log, disk } = server;
    log.entries.committed.hold(0);
    await server.clean();
    assert.equal((await valuesIn(await entriesOf(log))).length, 199);
    const first = Buffer.from(disk.medium.bytes(segmentPath(DIRECTORY, 1, "log")));
    assert.deepEqual(
      [4, 5].map((offset) => first.includes(valueAt(topic, offset))),
      [true, false],
    );

    log.entries.committed.hold(100);
    await server.clean();
    assert.ok(
      log.entries.firstIndex > 80 && log.entries.firstIndex <= 100,
      `begins at ${log.entries.firstIndex}`,
    );
    await assert.rejects(log.entries.committed.read(3, 4), { code: "OFFSET_OUT_OF_RANGE" });
  });

  test("a hold keeps segments from being rewritten, until it moves", async () => {
    const server = await (await Server.open()).follow(mostlyRemoved());
    const count = async (): Promise<number> => {
      await server.clean();
      return (await valuesIn(await entriesOf(server.log))).length;
    };
    server.log.entries.committed.hold(103);
    const held = await count();
    assert.ok(held >= 100 && held < 120, `${held} records`);
    server.log.entries.committed.hold(Infinity);
    assert.ok((await count()) < 30);
  });

  test("a hold ends when its segments are larger than the free space", async () => {
    const program = mostlyRemoved();
    program.moveLogStart();
    const events: string[] = [];
    const observer = { ...silentObserver, log: (_: string, event: string) => events.push(event) };
    const full = await (await Server.open()).follow(program);
    await full.log.close();
    full.disk.capacityBytes = full.disk.usedBytes + full.log.entries.sizeBytes / 2;
    const server = await Server.open({ observer }, full.disk);
    server.log.entries.committed.hold(0);
    await server.log.retention.startAt(server.log.control.logStart);
    assert.ok(server.log.entries.firstIndex > 1);
    assert.ok(events.includes("log.hold-ended"), events.join());
  });

  test("every entry of long runs of emptied ones can be read by its index", async () => {
    const program = new Program();
    for (let count = 0; count < 2_500; count++) program.append(DEFAULT_PARTITION);
    program.removeAll();
    const server = await (await Server.open({ segmentBytesMax: 600_000 })).follow(program);
    await server.clean();
    assert.ok(server.log.retention.reclaimStatus.reclaimedBytes > 500_000);
    for (let index = 1; index <= 2_500; index += 49) {
      const [entry] = await server.log.entries.committed.read(index, index);
      assert.equal(entry?.appendedAt, program.timeOf(index));
    }
    assert.deepEqual(server.log.repairs.damage, []);
  });
});

describe("frames", () => {
  const damaged = (why: string): ProglogError => new ProglogError("DATA_LOSS", why);
  const plain = (entry: Entry): object => ({ ...entry, payload: [...entry.payload] });

  test("are decoded from chunks of any size, with runs of emptied entries", async () => {
    const server = await (await Server.open()).follow(mostlyRemoved());
    await server.clean();
    const entries = await entriesOf(server.log);
    const { bytes, positions } = encodeFrames(entries);
    assert.ok(new Set(positions).size < 40, "emptied entries share frames");
    for (const size of [1, 3, 47, 1_000, bytes.length]) {
      const reader = new FrameReader(undefined, damaged);
      const found: Entry[] = [];
      for (let at = 0; at < bytes.length; at += size) {
        for (const frames of reader.take(bytes.subarray(at, at + size))) {
          found.push(...frames.entries);
        }
      }
      assert.equal(reader.end()?.index, entries.length + 1);
      assert.deepEqual(found.map(plain), entries.map(plain));
    }
  });

  test("must be whole, and continue each other", () => {
    const { entries } = mostlyRemoved();
    const read = (bytes: Uint8Array): unknown => {
      const reader = new FrameReader(undefined, damaged);
      return [[...reader.take(bytes)], reader.end()];
    };
    assert.throws(() => read(encodeFrames(entries).bytes.subarray(0, -1)), /is incomplete/);
    assert.throws(
      () => read(encodeFrames(entries.toSpliced(9, 1)).bytes),
      /entry 10 is out of sequence/,
    );
  });
});
