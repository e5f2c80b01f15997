import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { PARTITIONS, PLACES, Services } from "../../../../test/log/services.ts";
import { reopen } from "../../../../test/log/sparse-rig.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, SORTED_LEVEL } from "#base";
import * as limits from "../limits.ts";
import type { LogOptions } from "../options.ts";
import type { Segment } from "../segment/segment.ts";
import { segmentPath } from "../segment/segment-files.ts";
import { SegmentList } from "../segment/segment-list.ts";
import type { SortPolicy } from "./sort-policy.ts";

const CHUNK_BYTES = 500_000;
const SIZES = { segmentBytesMax: 500_000, sortedChunkBytes: CHUNK_BYTES } as const;
/** With a value of 100 bytes, a batch has about 175. */
const SMALL_ROUND_BYTES = 6 * 175;

interface Shape {
  /** The fraction of the bytes in small batches. The rest are in one large batch for each round of small ones. */
  readonly smallFraction?: number;
  readonly valueBytes?: number;
  readonly partitions?: number;
  readonly level?: number;
  readonly options?: Partial<LogOptions>;
  readonly settings?: Record<string, string>;
}

/** A log with one sealed segment, and the policy that judges it. */
async function sealed(t: TestContext, shape: Shape = {}) {
  const { smallFraction = 1, valueBytes = 100, partitions = PARTITIONS, settings } = shape;
  const options = { ...SIZES, ...shape.options };
  const services = await Services.start(options, shape.level ?? SORTED_LEVEL);
  const { rig } = services;
  t.after(() => rig.log.close());
  if (settings !== undefined) rig.create("a", PARTITIONS, settings);
  // Large batches must exceed `sortedBatchBytesMax`, so several rounds of small ones may share one.
  const largeBytes = SMALL_ROUND_BYTES * (1 / smallFraction - 1);
  for (let dueBytes = 0; rig.log.entries.segmentCount < 2;) {
    services.append(PLACES.slice(0, partitions), { bytes: valueBytes });
    dueBytes += largeBytes;
    if (dueBytes > limits.sortedBatchBytesMax) {
      services.append(["c/0"], { bytes: Math.round(dueBytes) });
      dueBytes = 0;
    }
    await rig.commit();
  }
  return { services, rig, ...partsOf(t, services) };
}

/** The log exposes neither its policy nor its segments, so this takes the segment from a lookup. */
function partsOf(t: TestContext, { rig }: Services): { policy: SortPolicy; segment: Segment } {
  const { sortPolicy: policy } = rig.log.retention.reclaim as unknown as { sortPolicy: SortPolicy };
  const { mock } = t.mock.method(SegmentList.prototype, "forIndex");
  rig.log.entries.committed.segmentStart(1);
  const segment = mock.calls[0]?.result ?? assert.fail();
  mock.restore();
  return { policy, segment };
}

/** The writes that would sort the segment's entries. */
async function writersOf({ policy, segment }: ReturnType<typeof partsOf>): Promise<string[]> {
  const isWorth = await policy.isWorth(segment);
  assert.equal(policy.mayBeWorth(segment), isWorth, "the verdict is cached");
  const sorts = {
    sort: isWorth,
    rewrite: (await policy.chunkBytesFor([segment])) === CHUNK_BYTES,
    pack: (await policy.packChunkBytesFor(segment)) === CHUNK_BYTES,
  };
  return Object.entries(sorts).flatMap(([name, does]) => (does ? name : []));
}

const ALL = ["sort", "rewrite", "pack"];

describe("the writes that sort a segment's entries", () => {
  const soon = { "retention.ms": String(limits.sortedLifetimeMsMin / 2) };
  const cases: readonly (readonly [string, Shape, readonly string[]])[] = [
    ["only small batches", {}, ALL],
    ["12 % in small batches", { smallFraction: 0.12 }, ALL],
    ["8 % in small batches", { smallFraction: 0.08 }, ["rewrite", "pack"]],
    ["1 % in small batches", { smallFraction: 0.01 }, ["rewrite", "pack"]],
    ["too few small batches for each chunk", { smallFraction: 0.003 }, []],
    ["batches of 7 KiB", { valueBytes: 7 * 1024 }, ALL],
    ["batches of 9 KiB", { valueBytes: 9 * 1024 }, []],
    ["one partition", { partitions: 1, valueBytes: 1_000 }, []],
    ["records that expire soon", { settings: soon }, []],
    ["a small size limit", { settings: { "retention.bytes": "100000" } }, []],
    ["a small segment", { options: { segmentBytesMax: CHUNK_BYTES / 10 } }, []],
    ["sortSegments off", { options: { sortSegments: false } }, ["pack"]],
  ];
  for (const [title, shape, writers] of cases) {
    test(`${title}: ${writers.join(", ") || "none"}`, async (t) => {
      assert.deepEqual(await writersOf(await sealed(t, shape)), writers);
    });
  }

  test("none before the feature level is committed", async (t) => {
    const { rig, policy, segment } = await sealed(t, { level: SORTED_LEVEL - 1 });
    const chunkBytes = () =>
      Promise.all([policy.chunkBytesFor([segment]), policy.packChunkBytesFor(segment)]);
    rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(SORTED_LEVEL, 0, 0, 0));
    assert.deepEqual(await chunkBytes(), [undefined, undefined]);
    await rig.commit();
    assert.deepEqual(await chunkBytes(), [CHUNK_BYTES, CHUNK_BYTES]);
  });

  test("all, once records that wait for their groups have stayed long enough", async (t) => {
    const clock = new ManualClock();
    const settings = { "retention.ms": "1000", "retention.unfinished": "keep" };
    const parts = await sealed(t, { settings, options: { clock } });
    const { appendedAt } = parts.segment.end;
    const now = t.mock.method(clock, "now", () => appendedAt);
    assert.deepEqual(await writersOf(parts), []);
    now.mock.mockImplementation(() => appendedAt + limits.sortedLifetimeMsMin);
    assert.deepEqual(await writersOf(parts), ALL);
  });
});

test("a few small batches cause no sort, but an erasure sorts them", async (t) => {
  const { services, rig } = await sealed(t, { smallFraction: 0.01 });
  await rig.log.retention.reclaim.run();
  assert.equal(services.sortedFiles.length, 0);
  services.erase("a/0", 1);
  await rig.commit();
  await rig.log.retention.reclaim.run();
  assert.equal(services.sortedFiles.length, 1);
});

describe("with sortSegments off", () => {
  async function restartWithoutSorting(services: Services): Promise<void> {
    await services.rig.log.close();
    const log = await reopen(services.rig, services.disk, { ...SIZES, sortSegments: false });
    log.setCommitIndex(log.lastIndex);
  }

  for (const wasSorted of [false, true]) {
    test(`an erasure leaves a segment ${wasSorted ? "sorted" : "plain"}`, async (t) => {
      const { services, rig } = await sealed(t);
      if (wasSorted) await rig.log.retention.reclaim.run();
      await restartWithoutSorting(services);
      services.erase("a/0", 1);
      await rig.commit();
      await rig.log.retention.reclaim.run();
      const file = services.disk.medium.bytes(segmentPath(DIRECTORY, 1, "log"));
      assert.ok(!Buffer.from(file).includes("<a/0 1>"), "the segment has been rewritten");
      assert.equal(services.sortedFiles.length, Number(wasSorted));
      await services.readAll(PLACES.slice(0, PARTITIONS), 1e6);
    });
  }

  test("a sorted segment with a damaged range fence is sorted again", async (t) => {
    const { services, rig } = await sealed(t);
    await rig.log.retention.reclaim.run();
    const { medium } = services.disk;
    const path = services.sortedFiles[0] ?? assert.fail();
    const intact = medium.bytes(path)[10];
    medium.flipBit(path, 8 * 10);
    await restartWithoutSorting(services);
    await rig.log.retention.reclaim.run();
    assert.equal(medium.bytes(path)[10], intact);
    assert.deepEqual(services.sortedFiles, [path]);
  });
});
