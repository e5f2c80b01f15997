import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { systemClock } from "#base";
import { SegmentOwners } from "./owners.ts";
import { SegmentList } from "./segment-list.ts";
import type { Segment } from "./segment.ts";

const nothing = () => Promise.resolve();
const unexpected = () => assert.fail("this work must not run");

function setUp() {
  const [a, b] = [1, 2].map((firstIndex) => ({ firstIndex, generation: 0 })) as [Segment, Segment];
  const segments = new SegmentList([a, b]);
  return { a, b, segments, owners: new SegmentOwners(segments, systemClock) };
}

test("a rewrite waits for a merge, and gives up if that has replaced its segment", async () => {
  const { a, b, segments, owners } = setUp();
  const merge = owners.own([a, b], "merge", () => nothing().then(() => segments.replace([a], [])));
  assert.equal(await owners.own([a], "rewrite", unexpected), "unavailable");
  await merge;
  assert.equal(owners.ownerOf(b), undefined);
});

test("a repair cancels a merge, and no rewrite waits for the repair", async () => {
  const { a, b, owners } = setUp();
  const merge = owners.own([a, b], "merge", ({ signal }) => once(signal, "abort"));
  const result = await owners.own([b], "repair", async ({ signal }) => {
    await merge;
    return [signal.aborted, await owners.own([b], "rewrite", unexpected)];
  });
  assert.deepEqual(result, [false, "unavailable"]);
});

test("an owner's claim ends with a cancellation, a replacement or a deletion", async () => {
  const { a, b, segments, owners } = setUp();
  const changes = [
    [a, () => owners.cancel()],
    [b, () => Object.assign(b, { generation: 1 })],
    [a, () => segments.replace([a], [])],
  ] as const;
  for (const [segment, change] of changes) {
    const held = await owners.own([segment], "move", ({ holds }) => {
      const before = holds();
      change();
      return Promise.resolve([before, holds()]);
    });
    assert.deepEqual(held, [true, false]);
  }
});
