import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { memoryPlan } from "#memory";
import { asLz4, asSnappy, compressed } from "../../../../test/support/compressed.ts";
import { withoutRecords } from "../../../../test/support/removed-records.ts";
import { decodeConsumeResponse } from "#api/codecs";
import { BATCH_CODEC, BATCH_OVERHEAD_BYTES, encodeBatch } from "#base";
import { CONSUME_RESPONSES } from "../../../protocols/grpc/consume-stream.ts";
import * as baseLimits from "../../../base/limits.ts";
import { asPlainRun, inflateRun } from "./inflate.ts";
import { KeptPages, PageCache, RecordPage, trimBatches } from "./page.ts";
import type { Page } from "./page.ts";

function batchOf(baseOffset: number, count: number, leaderEpoch = 1): Uint8Array {
  const records = Array.from({ length: count }, (_, at) => ({
    value: Buffer.from(String(baseOffset + at)),
  }));
  return encodeBatch(records, { nowMs: 1, baseOffset, leaderEpoch });
}

/** The record at or after an offset. */
function recordAt(page: Page, offset: number, keep = false): { offset: number; value: string } {
  const chunk = page.chunkAt(offset, keep);
  assert.ok(chunk !== undefined, `the page has no record from ${offset} on`);
  const { offset: found, value, term } = decodeConsumeResponse(chunk);
  assert.equal(term, 1);
  return { offset: found, value: Buffer.from(value ?? []).toString() };
}

test("a page returns any of its records, in any order", () => {
  const batches = [batchOf(5, 3, 1), batchOf(8, 1, 2), batchOf(9, 4, 3)];
  const page = new RecordPage(CONSUME_RESPONSES, { batches, inflated: undefined });
  assert.deepEqual([page.startOffset, page.endOffset], [5, 13]);
  const order = [5, 6, 7, 8, 9, 10, 11, 12, 12, 5, 8, 7, 9, 12, 6];
  for (const keep of [false, true]) {
    for (const offset of order) {
      const record = decodeConsumeResponse(page.chunkAt(offset, keep) ?? Buffer.alloc(0));
      assert.equal(record.offset, offset);
      assert.equal(Buffer.from(record.value ?? []).toString(), String(offset));
      assert.equal(record.term, offset < 8 ? 1 : offset < 9 ? 2 : 3);
    }
  }
  assert.equal(page.chunkAt(6, true), page.chunkAt(6, true));
});

test("an offset without a record leads to the next record", async () => {
  const removed = new Set([0, 1, 5, 6, 7, 8, 9, 12, 17, 18]);
  const isRemoved = (offset: number): boolean => removed.has(offset);
  // The third batch has no records, the fourth has all.
  const batches = [0, 4, 8, 10, 13].map((start, at, all) =>
    withoutRecords(batchOf(start, (all[at + 1] ?? 19) - start), isRemoved),
  );
  const second = batches[1] as Uint8Array;
  for (const run of [batches, batches.with(1, compressed(second))]) {
    const page = new RecordPage(CONSUME_RESPONSES, await inflateRun(run));
    for (const keep of [false, true, true]) {
      const order = Array.from({ length: 19 }, (_, at) => at);
      for (const from of [...order, ...order.reverse()]) {
        let next = from;
        while (removed.has(next)) next += 1;
        if (next === 19) {
          assert.equal(page.chunkAt(from, keep), undefined);
          assert.equal(page.after(from), 19);
          continue;
        }
        assert.deepEqual(recordAt(page, from, keep), { offset: next, value: String(next) });
        assert.equal(page.after(from), next + 1);
      }
    }
  }
});

test("compressed batches are decompressed first, up to the memory limit", async () => {
  const packed = compressed(batchOf(3, 3));
  const batches = [batchOf(0, 3), packed];
  assert.equal(asPlainRun(batches), undefined);
  assert.deepEqual(asPlainRun([batchOf(0, 3)])?.batches.length, 1);
  const page = new RecordPage(CONSUME_RESPONSES, await inflateRun(batches));
  assert.equal(recordAt(page, 4).offset, 4);
  const plain = batchOf(3, 3);
  const records = plain.subarray(BATCH_OVERHEAD_BYTES);
  for (const other of [
    compressed(plain, asSnappy(records), BATCH_CODEC.snappy),
    compressed(plain, asLz4(records), BATCH_CODEC.lz4),
  ]) {
    const found = new RecordPage(CONSUME_RESPONSES, await inflateRun([other]));
    assert.deepEqual(recordAt(found, 5), { offset: 5, value: "5" });
  }
  const unknown = compressed(plain, records, 7);
  await assert.rejects(inflateRun([unknown]), { code: "UNSUPPORTED_COMPRESSION" });

  const half = encodeBatch([{ value: Buffer.alloc(baseLimits.readChunkBytes / 2) }], { nowMs: 1 });
  const run = await inflateRun(Array.from({ length: 20 }, () => compressed(half)));
  assert.equal(run.batches.length, 2);

  const broken = Uint8Array.from(packed);
  broken.fill(0, BATCH_OVERHEAD_BYTES);
  await assert.rejects(inflateRun([broken]), { code: "DATA_LOSS" });
  assert.deepEqual((await inflateRun([...batches, broken])).batches, batches);
});

test("batches are trimmed to the limit, but at least one is left", () => {
  const batches = [batchOf(0, 3), batchOf(3, 3), batchOf(6, 3)];
  const size = batches[0]?.length ?? 0;
  const kept = (offset: number, records: number, bytes: number): number =>
    trimBatches(batches, offset, records, bytes).length;
  assert.equal(kept(0, Infinity, Infinity), 3);
  assert.equal(kept(0, 1, Infinity), 1);
  assert.equal(kept(0, 3, Infinity), 1);
  assert.equal(kept(1, 3, Infinity), 2);
  assert.equal(kept(0, Infinity, 1), 1);
  assert.equal(kept(0, Infinity, size + 1), 2);
});

test("the cache finds pages by their first offset, and drops the least recently used", () => {
  const cache = new PageCache(new KeptPages());
  const pageAt = (startOffset: number): Page => ({
    startOffset,
    endOffset: startOffset + 10,
    bytes: memoryPlan().pageCacheBytes / 4,
    chunkAt: () => randomBytes(1),
    after: (offset) => offset + 1,
  });
  for (const start of [0, 10, 20, 30]) cache.keep(pageAt(start));
  assert.equal(cache.find(0, 9)?.startOffset, 0);
  assert.equal(cache.find(0, 10), undefined);
  cache.keep(pageAt(0));
  cache.keep(pageAt(40));
  assert.equal(cache.find(10, 10), undefined);
  assert.ok(cache.find(0, 0));
  // A page above the limit stays until another page is added.
  cache.keep({ ...pageAt(50), bytes: 2 * memoryPlan().pageCacheBytes });
  assert.ok(cache.find(50, 50));
  assert.equal(cache.find(40, 40), undefined);
});
