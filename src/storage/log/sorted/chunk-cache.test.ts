import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { heldEntries } from "#base";
import { ChunkCache } from "./chunk-cache.ts";
import type { SortedChunk } from "./chunk-format.ts";

const CHUNK_BYTES = 100;

test("a failed load is not cached and frees its memory, and a successful one is reused", async () => {
  const cache = new ChunkCache(new ManualClock());
  // The cache uses a chunk only as a key.
  const chunk = { position: 0 } as SortedChunk;
  const read = (load: () => Promise<Buffer>): Promise<number> =>
    cache.use(chunk, async (cached) => {
      if (cached.bytes === undefined) assert.ok(cache.reserve(cached, CHUNK_BYTES));
      return (await (cached.bytes ??= load())).length;
    });
  const fail = (): Promise<Buffer> => Promise.reject(new Error("EIO"));
  const heldBytes = heldEntries.bytes;

  await assert.rejects(read(fail), /EIO/);
  const heldAfterFailure = heldEntries.bytes;
  assert.equal(await read(() => Promise.resolve(Buffer.alloc(CHUNK_BYTES))), CHUNK_BYTES);
  assert.equal(await read(fail), CHUNK_BYTES);
  assert.deepEqual([heldAfterFailure, heldEntries.bytes], [heldBytes, heldBytes + CHUNK_BYTES]);
  cache.clear();
});
