/** What the background work of a log frees on a full disk, in simulated time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, seededRandom, SPARSE_LEVEL } from "#base";
import { encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import { commit, produce, put, valuesOf } from "../testing/tiered-log.ts";
import type { Partition } from "../topics/topic-table.ts";
import type { ReclaimOutlook } from "./shortage.ts";

const KiB = 1024;
const TOPICS = ["a", "b", "c", "d", "e"];
const EQUAL = Object.fromEntries(TOPICS.map((name) => [name, 10_000]));
const STEP_MS = 500;
const PROMPT_MS = limits.reclaimPauseMs + limits.rewriteBacklogMs + 1_000;

class Rig {
  readonly clock = new ManualClock();
  readonly disk = new FaultDisk({ random: seededRandom(1) });
  log!: Log;

  /** The reserve is one segment. */
  static async with(level: number, segmentBytesMax: number): Promise<Rig> {
    const rig = new Rig();
    await prepare(rig.disk);
    rig.log = await openOn(rig.disk, { segmentBytesMax, clock: rig.clock });
    put(rig.log, ENTRY_TYPE.featureLevel, Uint8Array.of(level, 0, 0, 0));
    for (const name of TOPICS) {
      const change = { kind: "create", name, partitions: 1, settings: {} } as const;
      put(rig.log, ENTRY_TYPE.topic, encodeTopicChange(change));
    }
    rig.log.retention.reclaim.start();
    return rig;
  }

  async fill(rounds: number, sizes: Readonly<Record<string, number>>): Promise<void> {
    for (let round = 0; round < rounds; round++) {
      for (const [name, bytes] of Object.entries(sizes)) produce(this.log, name, bytes);
      await commit(this.log);
    }
  }

  async leaveFree(bytes: number): Promise<void> {
    // An idle log gives back the zeros that it has written ahead.
    await this.run();
    this.disk.capacityBytes = 2 ** 30;
    this.disk.capacityBytes -= (await this.disk.free(DIRECTORY)) - bytes;
    await this.log.space.refresh();
  }

  async delete(name: string): Promise<void> {
    const { topicId } = this.#partition(name);
    put(this.log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
    await commit(this.log);
  }

  async removeBefore(name: string, offset: number): Promise<void> {
    const removal = await this.log.retention.topics.removalBefore(this.#partition(name), offset);
    put(this.log, ENTRY_TYPE.removal, encodeRemovals([removal]));
    await commit(this.log);
  }

  /** Time passes only while the log waits for a timer. */
  async run(): Promise<void> {
    for (let passedMs = 0; passedMs < PROMPT_MS; passedMs += STEP_MS) {
      this.clock.advance(STEP_MS);
      for (let quietTurns = 0; quietTurns < 20; quietTurns++) {
        const { callCount } = this.disk;
        await nextTurn();
        if (this.disk.callCount > callCount) quietTurns = 0;
      }
    }
  }

  async expectWhole(names: readonly string[], count: number): Promise<void> {
    for (const name of names) {
      const expected = Array.from({ length: count }, (_, offset) => `<${name} ${offset}>`);
      assert.deepEqual(await valuesOf(this.log, name), expected);
    }
  }

  #partition(name: string): Partition {
    return this.log.topics.named(name)?.partitions[0] ?? assert.fail(name);
  }
}

for (const [how, level] of [
  ["merges", SPARSE_LEVEL],
  ["rewrites", SPARSE_LEVEL - 1],
] as const) {
  test(`${how} free a fifth of each segment only if space is short, and go beyond the reserve`, async () => {
    const rig = await Rig.with(level, 200 * KiB);
    await rig.fill(60, EQUAL);
    await rig.delete("a");
    await rig.run();
    assert.equal(rig.log.retention.reclaimStatus.reclaimedBytes, 0);

    await rig.leaveFree(190 * KiB);
    assert.ok(rig.log.space.isFull);
    await rig.run();
    assert.ok(!rig.log.space.isShort, `${rig.log.space.freeBytes} bytes are free`);
    await rig.expectWhole(TOPICS.slice(1), 60);
  });

  test(`${how} free deleted records if only the rest of one segment fits`, async () => {
    const rig = await Rig.with(level, 200 * KiB);
    await rig.fill(80, { a: 2_000, b: 18_000 });
    await rig.leaveFree(60 * KiB);
    await rig.removeBefore("b", 60);
    assert.ok(rig.log.space.isFull);
    await rig.run();
    assert.equal(rig.log.space.admission(), undefined);
    await rig.expectWhole(["a"], 80);
  });

  test(`if ${how} do not fit, the log names the missing bytes, which are enough`, async () => {
    const rig = await Rig.with(level, 2_048 * KiB);
    const { retention, space } = rig.log;
    const outlook = (): ReclaimOutlook | undefined => retention.reclaim.outlook;
    await rig.fill(13, Object.fromEntries(TOPICS.map((name) => [name, 100_000])));
    await rig.leaveFree(100 * KiB);
    await rig.run();
    assert.equal(outlook()?.bytes, 0);
    await rig.delete("a");
    assert.equal(outlook(), undefined, "the search before the deletion no longer counts");
    await rig.run();
    const { bytes, obstacle, missingBytes = 0 } = outlook() ?? assert.fail();
    assert.deepEqual([obstacle, space.isFull], ["no-room", true]);
    assert.ok(bytes > 1_000_000, `${bytes} bytes are deleted`);

    // Without the margin, the disk stays full unless the log frees something.
    await rig.leaveFree(space.freeBytes + missingBytes - limits.rewriteMarginBytes + 100 * KiB);
    assert.ok(space.isFull);
    await rig.run();
    assert.equal(space.admission(), undefined);
  });
}

test("deleted records in the active segment are freed on a full disk", async () => {
  const rig = await Rig.with(SPARSE_LEVEL, 4_096 * KiB);
  await rig.fill(40, EQUAL);
  await rig.leaveFree(4_000 * KiB);
  await rig.delete("a");
  assert.deepEqual([rig.log.entries.segmentCount, rig.log.space.isFull], [1, true]);
  await rig.run();
  assert.equal(rig.log.space.admission(), undefined);
  assert.equal(rig.log.entries.segmentCount, 2);
  await rig.expectWhole(TOPICS.slice(1), 40);
});
