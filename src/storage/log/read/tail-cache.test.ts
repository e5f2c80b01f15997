import assert from "node:assert/strict";
import { test } from "node:test";
import { BATCH_OVERHEAD_BYTES, ENTRY_TYPE } from "#base";
import type { Entry } from "#base";
import { DEFAULT_PARTITION } from "../format/topic-entry.ts";
import { TailCache } from "./tail-cache.ts";

const BYTES = 1000;

function entry(index: number): Entry {
  const payload = new Uint8Array(BYTES);
  return {
    index,
    term: 1,
    type: ENTRY_TYPE.records,
    baseOffset: 10 * index,
    appendedAt: 1,
    recordCount: 10,
    payload,
  };
}

test("holds the most recent batches within its byte limit", () => {
  const cache = new TailCache(3 * BYTES);
  for (let index = 1; index <= 5; index++) cache.add(entry(index));
  assert.equal(cache.read(29, 60, 10 * BYTES), undefined, "the oldest batches were removed");
  assert.equal(cache.read(35, 60, 10 * BYTES)?.length, 3);
  assert.equal(cache.read(35, 60, BYTES)?.length, 1, "at least one");
  assert.equal(cache.read(35, 50, 10 * BYTES)?.length, 2, "no batch beyond the limit");
  assert.equal(cache.read(60, 70, BYTES), undefined);
  cache.cut(5);
  assert.equal(cache.read(55, 60, BYTES), undefined, "truncated batches are removed");
  cache.add(entry(5));
  assert.equal(cache.read(35, 60, 10 * BYTES)?.length, 3);
  cache.clear();
  assert.equal(cache.read(35, 60, 10 * BYTES), undefined);
});

test("an erasure hides only the batches with erased records", () => {
  const cache = new TailCache(1_000_000);
  for (let index = 1; index <= 5; index++) cache.add(entry(index));
  const countsFrom = (...offsets: number[]) =>
    offsets.map((offset) => cache.read(offset, 60, 1_000_000)?.length);
  cache.erase({ topicId: 7, partition: 0, from: 0, to: 60 });
  assert.deepEqual(countsFrom(10), [5]);
  cache.erase({ ...DEFAULT_PARTITION, from: 20, to: 30 });
  assert.deepEqual(countsFrom(10, 20, 30), [1, undefined, 3]);
  cache.erase({ ...DEFAULT_PARTITION, from: 39, to: 41 });
  assert.deepEqual(countsFrom(30, 45, 50), [undefined, undefined, 1]);
});

test("an erasure frees the memory of the hidden batches", () => {
  const cache = new TailCache(3 * BYTES + BATCH_OVERHEAD_BYTES);
  for (let index = 1; index <= 3; index++) cache.add(entry(index));
  cache.erase({ ...DEFAULT_PARTITION, from: 20, to: 21 });
  cache.add(entry(4));
  assert.equal(cache.read(10, 50, BYTES)?.length, 1);
  for (let index = 5; index <= 7; index++) cache.add(entry(index));
  assert.equal(cache.read(40, 80, BYTES), undefined);
  assert.equal(cache.read(50, 80, 10 * BYTES)?.length, 3);
});

test("returns only consecutive batches if those between have no records any more", () => {
  const cache = new TailCache(1_000_000);
  cache.add(entry(1));
  cache.add({ ...entry(2), payload: new Uint8Array(BATCH_OVERHEAD_BYTES) });
  cache.add(entry(3));
  assert.equal(cache.read(10, 40, 1_000_000)?.length, 1);
  assert.equal(cache.read(20, 40, 1_000_000), undefined);
  assert.equal(cache.read(30, 40, 1_000_000)?.length, 1);
});
