/** How fast the background work of a log frees and erases records, in simulated time and in disk calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { below, encodeBatch, ENTRY_TYPE, seededRandom, stampBatch } from "#base";
import type { TopicSettings } from "#base";
import { encodeLogStart } from "../format/log-start.ts";
import { encodeParts, encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import type { Erasure } from "../format/topic-entry.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import { commit, produce, put, recordsOf, valuesOf } from "../testing/tiered-log.ts";
import type { Partition } from "../topics/topic-table.ts";

/** The search begins after one pause, and a backlog of any size is paced over a few seconds. */
const PROMPT_MS = limits.reclaimPauseMs + limits.rewriteBacklogMs + 1_000;

class Rig {
  readonly clock = new ManualClock();
  readonly disk = new FaultDisk({ random: seededRandom(1) });
  /** The segments that were replaced, and those whose state was read. */
  readonly rewritten: string[] = [];
  readonly sides: string[] = [];
  log!: Log;
  #options: Partial<LogOptions> = {};

  static async with(topics: readonly string[], options: Partial<LogOptions> = {}): Promise<Rig> {
    const rig = new Rig();
    await prepare(rig.disk);
    rig.disk.onCall = ({ kind, path }) => {
      if (kind === "rename" && path.endsWith(".rewrite.tmp")) {
        rig.rewritten.push(path.replace(/\.\d+\.log/, ".log"));
      }
      if (kind === "open" && path.endsWith(".side")) rig.sides.push(path);
    };
    rig.#options = { segmentBytesMax: 8_000, clock: rig.clock, ...options };
    await rig.open();
    put(rig.log, ENTRY_TYPE.featureLevel, new Uint8Array([1, 0, 0, 0]));
    for (const name of topics) rig.create(name);
    return rig;
  }

  async open(): Promise<void> {
    this.log = await openOn(this.disk, this.#options);
    this.log.setCommitIndex(this.log.lastIndex);
    this.log.retention.reclaim.start();
  }

  create(name: string, settings: TopicSettings = {}, partitions = 1): void {
    const change = { kind: "create", name, partitions, settings } as const;
    put(this.log, ENTRY_TYPE.topic, encodeTopicChange(change));
  }

  partition(name: string): Partition {
    return this.log.topics.named(name)?.partitions[0] ?? assert.fail(name);
  }

  /** Appends one record of the given size to each topic, again and again. */
  async fill(rounds: number, sizes: Readonly<Record<string, number>>): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      for (const [name, bytes] of Object.entries(sizes)) produce(this.log, name, bytes);
      await commit(this.log);
    }
  }

  async remove(name: string, offset = recordsOf(this.log, name).highWatermark): Promise<void> {
    const { log } = this;
    if (name === "default") {
      const start = { ...log.control.logStart, offset };
      put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
      await commit(log);
      await log.retention.startAt(start);
      return;
    }
    const removal = await log.retention.topics.removalBefore(this.partition(name), offset);
    put(log, ENTRY_TYPE.removal, encodeRemovals([removal]));
    await commit(log);
  }

  async delete(name: string): Promise<void> {
    const { topicId } = this.partition(name);
    put(this.log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
    await commit(this.log);
  }

  async erase(name: string, offsets: readonly number[]): Promise<void> {
    const { topicId } = recordsOf(this.log, name);
    const erasures = offsets.map((from): Erasure => ({
      topicId,
      partition: 0,
      from,
      to: from + 1,
    }));
    put(this.log, ENTRY_TYPE.removal, encodeRemovals([], erasures));
    await commit(this.log);
  }

  /** Time passes only while the log waits for a timer or for a held call. */
  async run(ms: number, stepMs = 500): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += stepMs) {
      this.clock.advance(stepMs);
      for (let quietTurns = 0; quietTurns < 5; quietTurns++) {
        const { callCount } = this.disk;
        await nextTurn();
        if (this.disk.callCount > callCount) quietTurns = 0;
      }
    }
  }

  /** The offsets of a topic whose values are in a file. */
  onDisk(name: string): number[] {
    const { medium } = this.disk;
    return medium.names(DIRECTORY).flatMap((file) => {
      const text = Buffer.from(medium.bytes(`${DIRECTORY}/${file}`)).toString("latin1");
      return [...text.matchAll(new RegExp(`<${name} (\\d+)>`, "g"))].map(([, at]) => Number(at));
    });
  }
}

const REMOVALS: Record<string, [name: string, remove: (rig: Rig) => Promise<void>]> = {
  "a truncated topic": ["busy", (rig) => rig.remove("busy")],
  "a deleted topic": ["busy", (rig) => rig.delete("busy")],
  "`default`": ["default", (rig) => rig.remove("default")],
};

for (const [title, [name, remove]] of Object.entries(REMOVALS)) {
  test(`200 segments of ${title} are freed at once, although each has a record that is kept`, async () => {
    const rig = await Rig.with(["slow", "busy"]);
    await rig.fill(200, { slow: 0, [name]: 3_900 });
    await remove(rig);
    await rig.run(PROMPT_MS);
    assert.ok(rig.onDisk(name).length <= 2, "only the active segment has removed records");
    assert.equal((await valuesOf(rig.log, "slow")).length, 200);
    assert.equal(rig.log.retention.reclaimStatus.reclaimableBytes, 0);
  });
}

test("the rate of writes follows the backlog", async () => {
  const rig = await Rig.with(["kept", "busy"], { segmentBytesMax: 4_000_000 });
  const keptBytes = 2 * limits.rewriteBytesPerSecondMin * (limits.rewriteBacklogMs / 1_000);
  await rig.fill(keptBytes / 600_000, { kept: 600_000, busy: 300_000 });
  await rig.remove("busy");
  await rig.run(limits.reclaimPauseMs + limits.rewriteBacklogMs / 2, 20);
  const halfway = rig.rewritten.length;
  await rig.run(limits.rewriteBacklogMs / 2 + 500, 20);
  assert.equal(rig.rewritten.length, rig.log.entries.segmentCount - 1);
  assert.ok(halfway < 0.7 * rig.rewritten.length, "the writes are spread over the time");
});

test("`reclaimBytesPerSecond` limits the bytes that are read, whatever the backlog is", async () => {
  const rig = await Rig.with(["slow", "busy"], { reclaimBytesPerSecond: 8_000 });
  await rig.fill(100, { slow: 0, busy: 3_900 });
  await rig.remove("busy");
  await rig.run(limits.reclaimPauseMs + 10_000, 20);
  const { reclaimedBytes } = rig.log.retention.reclaimStatus;
  assert.ok(reclaimedBytes > 30_000 && reclaimedBytes <= 80_000, `${reclaimedBytes} bytes in 10 s`);
});

test("a rewrite outruns appends that fill each turn of the event loop", async () => {
  const rig = await Rig.with(["slow", "busy"], { segmentBytesMax: 20_000_000 });
  await rig.fill(210, { slow: 0, busy: 100_000 });
  await rig.remove("busy");
  const match = { kind: "read", path: "00001.log" } as const;
  let hold = rig.disk.hold(match);
  const reclaimed = rig.log.retention.reclaim.run().then(() => false);
  let appendedMb = 0;
  while (await Promise.race([hold.arrived.then(() => true), reclaimed])) {
    await rig.fill(1, { busy: 1_000_000 });
    assert.ok(++appendedMb < 15, "20 MB are freed before 15 MB are appended");
    const arrived = hold;
    hold = rig.disk.hold(match);
    arrived.release();
  }
  assert.equal(rig.rewritten.length, 1);
});

test("after a removal, only the segments that it has passed are looked at again", async () => {
  const rig = await Rig.with(["kept", "busy"]);
  await rig.fill(200, { kept: 2_000, busy: 2_000 });
  await rig.remove("busy", 100);
  await rig.run(60_000);
  await rig.remove("busy", 110);
  rig.sides.length = 0;
  await rig.run(60_000);
  assert.ok(rig.sides.length < 25, `${rig.sides.length} states of ${rig.log.entries.segmentCount}`);
  assert.ok(Math.min(...rig.onDisk("busy")) >= 109);
});

test("those looks find all that a search of every segment finds", async () => {
  const random = seededRandom(3);
  const names = ["default", "a", "b", "c", "d"];
  const rig = await Rig.with(["first", ...names.slice(1)]);
  await rig.fill(1, { first: 0 });
  for (let round = 0; round < 60; round++) {
    const pick = (): string => names[below(random, names.length)] as string;
    for (let n = 0; n < 3; n++) await rig.fill(1 + below(random, 3), { [pick()]: 3_000 });
    const name = pick();
    const { lowestOffset, highWatermark } = recordsOf(rig.log, name);
    if (name !== "default" && below(random, 8) === 0) {
      await rig.delete(name);
      rig.create(name);
    } else {
      await rig.remove(name, lowestOffset + below(random, highWatermark - lowestOffset + 1));
    }
    await rig.run(40_000, 5_000);
    if (round % 15 < 14) continue;
    const { length } = rig.rewritten;
    await rig.log.retention.reclaim.run();
    assert.deepEqual(rig.rewritten.slice(length), []);
  }
  assert.ok(rig.rewritten.length > 50);
});

test("a segment of tiny records is rewritten again for its second topic, also after a start", async () => {
  const rig = await Rig.with(["first", "a", "b"]);
  await rig.fill(1, { first: 0 });
  await rig.fill(100, { a: 0, b: 0 });
  await rig.fill(3, { first: 3_000 });
  await rig.remove("a");
  await rig.run(PROMPT_MS);
  await rig.log.close();
  await rig.open();
  await rig.run(PROMPT_MS);
  await rig.remove("b");
  await rig.run(PROMPT_MS);
  assert.deepEqual([rig.onDisk("a"), rig.onDisk("b")], [[], []]);
});

test("segments wait for their deletion instead of a rewrite, but not forever", async () => {
  const rig = await Rig.with(["busy"]);
  await rig.fill(20, { busy: 3_900 });
  await rig.remove("busy");
  await rig.run(limits.reclaimPauseMs + baseLimits.retentionIntervalMs);
  assert.deepEqual(rig.rewritten, []);
  await rig.run(limits.reclaimWaitMs);
  assert.ok(rig.onDisk("busy").length <= 2);
});

test("on a full disk, segments that need little room make room for the others", async () => {
  const rig = await Rig.with(["kept", "busy"], { segmentBytesMax: 200_000 });
  await rig.fill(20, { kept: 30_000, busy: 20_000 });
  await rig.fill(20, { kept: 0, busy: 50_000 });
  await rig.remove("busy");
  rig.disk.capacityBytes = 2 ** 30;
  rig.disk.capacityBytes -= (await rig.disk.free(DIRECTORY)) - 40_000;
  rig.log.space.admission();
  await rig.run(PROMPT_MS);
  assert.ok(rig.onDisk("busy").length <= 4, `${rig.onDisk("busy").length} records are left`);
});

for (const name of ["default", "people"]) {
  test(`scattered erasures in ${name} cost one rewrite of each segment, and none after a start`, async () => {
    const rig = await Rig.with(["people", "other"]);
    await rig.fill(1_000, { [name]: 100, other: 0 });
    const offsets = Array.from({ length: 1_000 }, (_, offset) => offset);
    await rig.erase(
      name,
      offsets.filter((offset) => offset % 2 === 1),
    );
    await rig.run(PROMPT_MS);
    const left = offsets.filter((offset) => offset % 2 === 0);
    assert.deepEqual(
      rig.onDisk(name).sort((a, b) => a - b),
      left,
    );
    assert.equal(rig.log.retention.reclaimStatus.pendingErasures, 0);
    assert.equal(new Set(rig.rewritten).size, rig.rewritten.splice(0).length);
    await rig.log.close();
    await rig.open();
    await rig.run(PROMPT_MS);
    assert.deepEqual([rig.rewritten, rig.log.retention.reclaimStatus.pendingErasures], [[], 0]);
    await rig.erase(name, [500]);
    await rig.run(PROMPT_MS);
    assert.deepEqual([rig.rewritten.length, rig.onDisk(name).includes(500)], [1, false]);
  });
}

test("erasures in a row are carried out at once, and collected if they never end", async () => {
  const rig = await Rig.with(["people"]);
  const eraseNewest = async (): Promise<number> => {
    await rig.fill(1, { people: 0 });
    await rig.erase("people", [rig.partition("people").nextOffset - 1]);
    await rig.run(limits.reclaimPauseMs + 1_000, 1_000);
    return rig.onDisk("people").length;
  };
  for (let n = 0; n < limits.erasingBurstRounds; n++) assert.equal(await eraseNewest(), 0);
  for (let n = 1; n <= 3; n++) assert.equal(await eraseNewest(), n);
  await rig.run(limits.erasingPauseMs, 10_000);
  assert.deepEqual(rig.onDisk("people"), []);
});

test("a slow erasure does not delay the freeing of other segments", async () => {
  const rig = await Rig.with(["people", "busy"]);
  await rig.fill(3, { people: 3_900 });
  await rig.fill(40, { people: 0, busy: 3_900 });
  await rig.erase("people", [0]);
  const hold = rig.disk.hold({ kind: "open", path: /00001\.\d+\.log\.rewrite\.tmp$/ });
  await rig.remove("busy");
  await rig.run(PROMPT_MS);
  assert.ok(rig.onDisk("busy").length <= 2 && rig.onDisk("people").includes(0));
  hold.release();
  await rig.run(PROMPT_MS);
  assert.ok(!rig.onDisk("people").includes(0));
});

test("erasing and freeing alternate in the same segments", async () => {
  const rig = await Rig.with(["people", "busy"]);
  await rig.fill(40, { people: 0, busy: 3_900 });
  await rig.erase(
    "people",
    Array.from({ length: 20 }, (_, n) => 2 * n),
  );
  await rig.remove("busy");
  await rig.run(PROMPT_MS);
  assert.deepEqual([rig.onDisk("people").length, (await rig.log.repairs.verify()).size], [20, 0]);
  assert.equal((await valuesOf(rig.log, "people"))[39], "<people 39>");
});

test("one pass of retention serves topics with many different limits, and finds the first needed index", async () => {
  const rig = await Rig.with([]);
  const names = Array.from({ length: 20 }, (_, n) => `t${n}`);
  for (const [n, name] of names.entries()) {
    rig.create(name, { "retention.bytes": `${500 * (n + 1)}` });
  }
  await rig.fill(45, Object.fromEntries(names.map((name) => [name, 400])));
  const removals = await rig.log.retention.planTopicRemovals(1);
  assert.equal(removals.length, names.length);
  put(rig.log, ENTRY_TYPE.removal, encodeRemovals(removals));
  await commit(rig.log);
  await rig.log.retention.topics.findFirstNeededIndex();
  assert.ok((rig.log.retention.planLogStart(1)?.index ?? 0) > 20 * names.length);
});

test("one pass of retention serves more partitions than an entry has removals", async () => {
  const rig = await Rig.with([], { segmentBytesMax: 1_000_000 });
  for (let n = 0; n < 11; n++) rig.create(`t${n}`, { "retention.bytes": "1" }, 1_000);
  for (let offset = 0; offset < 4; offset++) {
    const batch = encodeBatch([{ value: null }], { nowMs: 1 });
    stampBatch(batch, offset, 1);
    for (const { id: topicId, partitions } of rig.log.topics.all) {
      const parts = partitions.map(({ partition }) => ({ topicId, partition, batch }));
      put(rig.log, ENTRY_TYPE.topicRecords, encodeParts(parts));
      await commit(rig.log);
    }
  }
  assert.equal((await rig.log.retention.planTopicRemovals(1)).length, 11_000);
});
