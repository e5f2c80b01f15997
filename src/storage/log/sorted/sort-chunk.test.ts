import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  asTransactional,
  batchBaseOffset,
  below,
  chance,
  encodeBatch,
  ENTRY_TYPE,
  seededRandom,
} from "#base";
import type { Entry, Random } from "#base";
import { FENCE_BYTES, frameOf, SALT_BYTES, writeFence } from "../format/entry.ts";
import { encodeParts } from "../format/topic-entry.ts";
import { ChunkCache } from "./chunk-cache.ts";
import { CHUNK_HEAD_BYTES, decodeDirectory, isIntactRun, literalsStart } from "./chunk-format.ts";
import { piecesStart, readChunkHead, RunCursor } from "./chunk-format.ts";
import { CHUNK_TRAILER_BYTES, copySliceOf, correctedHead } from "./chunk-metadata.ts";
import { mendMetadata, readChunkTrailer, saltChunk } from "./chunk-metadata.ts";
import { provesChunk } from "./chunk-proof.ts";
import { ChunkStream } from "./chunk-stream.ts";
import { RestoredFrames } from "./restored-frames.ts";
import { restoreChunk } from "./skeleton.ts";
import { sortInPlace } from "./sort-chunk.ts";

const SEEDS = 40;
/** Fields that need more than 32 bits. */
const STARTS = [1, 2 ** 31, 2 ** 45];

interface Sample {
  readonly frames: Buffer;
  /** The batches of each partition, with the index of their entry. */
  readonly batches: Map<string, [index: number, batch: Buffer][]>;
}

/** Frames of all kinds. Offsets have gaps, times can fall, and a few batches are larger than a run. */
function sampleOf(random: Random, entryCount = 20 + below(random, 200)): Sample {
  const pick = <T>(all: readonly T[]): T => all[below(random, all.length)] as T;
  const noise = (length: number): Buffer =>
    Buffer.from(Array.from({ length }, () => below(random, 256)));
  const ids = Array.from({ length: 2 + below(random, 12) }, (_, partition) => {
    return { topicId: pick(STARTS), partition: partition * 1_000, next: pick(STARTS) - 1 };
  });
  const batches: Sample["batches"] = new Map();
  const frames: Uint8Array[] = [];
  const header = { index: pick(STARTS), term: pick(STARTS), baseOffset: 0, appendedAt: 2 ** 40 };
  const add = (type: Entry["type"], payload: Uint8Array, recordCount = 0): void => {
    frames.push(frameOf({ ...header, type, recordCount, payload }));
    header.index += 1;
    header.term += Number(chance(random, 0.05));
    header.baseOffset += recordCount;
    header.appendedAt += below(random, 300) - 100;
  };
  const partOf = (id: (typeof ids)[number]) => {
    const { topicId, partition } = id;
    const value = chance(random, 0.01) ? Buffer.alloc(40_000, 7) : noise(below(random, 60));
    const records = Array.from({ length: 1 + below(random, 3) }, () => ({ value }));
    id.next += chance(random, 0.02) ? 5 : 0;
    const batch = encodeBatch(records, { nowMs: 1, baseOffset: id.next });
    if (chance(random, 0.05)) asTransactional(batch);
    id.next += records.length;
    const key = `${topicId}/${partition}`;
    batches.set(key, [...(batches.get(key) ?? []), [header.index, Buffer.from(batch)]]);
    return { topicId, partition, batch };
  };
  for (let n = 0; n < entryCount; n++) {
    const roll = below(random, 10);
    if (roll === 0) {
      add(ENTRY_TYPE.records, encodeBatch([{ value: noise(30) }], { nowMs: 1 }), 1);
    } else if (roll === 1) {
      add(ENTRY_TYPE.noop, Buffer.concat([Buffer.from("PLSC"), noise(40)]));
    } else if (roll === 2) {
      const fence = new Uint8Array(FENCE_BYTES);
      const fields = { ...header, nextOffset: header.baseOffset, unsynced: 0, commitIndex: 1 };
      writeFence(fence, 0, fields, noise(SALT_BYTES));
      frames.push(fence);
    } else {
      const some = [pick(ids), ...ids.filter(() => chance(random, 0.3))];
      add(ENTRY_TYPE.topicRecords, encodeParts([...new Set(some)].map(partOf)));
    }
  }
  return { frames: Buffer.concat(frames), batches };
}

function sorted(frames: Buffer): Buffer {
  const chunk = Buffer.from(frames);
  assert.equal(sortInPlace(chunk), "sorted");
  return chunk;
}

function partsOf(chunk: Buffer) {
  const head = readChunkHead(chunk, 0) ?? assert.fail("no head");
  const runs = decodeDirectory(head, chunk.subarray(CHUNK_HEAD_BYTES, piecesStart(head)));
  return { head, runs: runs ?? assert.fail("no directory") };
}

function forEachSeed(check: (random: Random, sample: Sample, chunk: Buffer) => unknown) {
  return async (): Promise<void> => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      const random = seededRandom(seed);
      const sample = sampleOf(random);
      try {
        await check(random, sample, sorted(sample.frames));
      } catch (cause) {
        throw new Error(`seed ${seed}`, { cause });
      }
    }
  };
}

describe("a sorted chunk of random entries", () => {
  test(
    "restores them byte for byte",
    forEachSeed((_, { frames }, chunk) => assert.ok(restoreChunk(chunk)?.equals(frames))),
  );

  test(
    "has the batches of each partition in its runs, unchanged and in order",
    forEachSeed((_, { batches }, chunk) => {
      const found: Sample["batches"] = new Map();
      for (const run of partsOf(chunk).runs) {
        const bytes = chunk.subarray(run.position, run.position + run.sizeBytes);
        assert.ok(isIntactRun(run, bytes));
        assert.equal(batchBaseOffset(bytes, 0), run.from);
        const key = `${run.topicId}/${run.partition}`;
        const own = found.get(key) ?? [];
        for (const cursor = new RunCursor(run, bytes); cursor.next();) {
          own.push([cursor.index, bytes.subarray(cursor.start, cursor.end)]);
        }
        found.set(key, own);
      }
      assert.deepEqual(found, batches);
    }),
  );

  test(
    "restores any range, from the whole chunk or from parts of it",
    forEachSeed(async (random, { frames }, chunk) => {
      const read = (into: Uint8Array, position: number): Promise<number> =>
        Promise.resolve(chunk.copy(into, 0, position));
      const stored = { read, gapBytes: below(random, 100), slicesMax: 1 + below(random, 50) };
      const chunks = [{ ...partsOf(chunk).head, position: 0 }];
      const restored = new RestoredFrames(chunks, new ChunkCache());
      for (const lengthMax of [10, 300, 3_000, frames.length, 300]) {
        const from = below(random, frames.length);
        const into = Buffer.alloc(1 + below(random, lengthMax));
        const count = await restored.read(stored, into, from);
        assert.ok(into.subarray(0, count).equals(frames.subarray(from, from + into.length)));
      }
    }),
  );

  test(
    "is restored among plain frames that arrive in pieces of any size",
    forEachSeed((random, { frames }, chunk) => {
      const plain = sampleOf(random, 5).frames;
      const stored = Buffer.concat([plain, chunk, chunk, plain]);
      const stream = new ChunkStream();
      const pieces: Buffer[] = [];
      for (let at = 0; at < stored.length;) {
        const piece = stored.subarray(
          at,
          (at += 1 + below(random, chance(random, 0.8) ? 9 : 9_000)),
        );
        for (const each of stream.take(piece)) pieces.push(Buffer.from(each));
      }
      assert.ok(Buffer.concat(pieces).equals(Buffer.concat([plain, frames, frames, plain])));
    }),
  );

  test(
    "loses one run to a changed byte in it, and nothing unnoticed to one in its skeleton",
    forEachSeed((random, { frames }, chunk) => {
      const { head, runs } = partsOf(chunk);
      const changedAt = (position: number): Buffer => {
        const copy = Buffer.from(chunk);
        copy[position] = (copy[position] as number) ^ (1 << below(random, 8));
        assert.equal(provesChunk(copy, frames), false);
        return copy;
      };
      const hit = runs[below(random, runs.length)] ?? assert.fail();
      const copy = changedAt(hit.position + below(random, hit.sizeBytes));
      const damaged = runs.filter(
        (run) => !isIntactRun(run, copy.subarray(run.position, run.position + run.sizeBytes)),
      );
      assert.deepEqual(damaged, [hit]);
      assert.equal(restoreChunk(changedAt(below(random, literalsStart(head)))), undefined);
    }),
  );
});

describe("the metadata of a sorted chunk", () => {
  function mended(chunk: Buffer, damaged: Buffer): Buffer | undefined {
    const { head } = partsOf(chunk);
    const { from, to } = copySliceOf(head);
    mendMetadata(head, damaged, damaged.subarray(from, to));
    return restoreChunk(damaged);
  }

  test(
    "is restored from its copy, which the proof checks",
    forEachSeed((random, { frames }, chunk) => {
      const { head } = partsOf(chunk);
      const damaged = Buffer.from(chunk).fill(0, CHUNK_HEAD_BYTES, literalsStart(head));
      assert.ok(mended(chunk, damaged)?.equals(frames));
      const { from, to } = copySliceOf(head);
      const at = from + below(random, to + CHUNK_HEAD_BYTES - from);
      damaged[at] = ~(damaged[at] as number);
      assert.equal(provesChunk(damaged, frames), false);
    }),
  );

  test(
    "survives a flipped bit without a copy",
    forEachSeed((random, { frames }, chunk) => {
      const { head } = partsOf(chunk);
      const flipped = (from: number, to: number): Buffer => {
        const damaged = Buffer.from(chunk).fill(0, copySliceOf(head).from);
        const at = from + below(random, to - from);
        damaged[at] = (damaged[at] as number) ^ (1 << below(random, 8));
        return damaged;
      };
      assert.deepEqual(correctedHead(flipped(0, CHUNK_HEAD_BYTES), 0), head);
      assert.ok(mended(chunk, flipped(CHUNK_HEAD_BYTES, piecesStart(head)))?.equals(frames));
      assert.ok(mended(chunk, flipped(piecesStart(head), literalsStart(head)))?.equals(frames));
    }),
  );

  test("is found from the chunk's end only with the segment's salt", () => {
    const chunk = sorted(sampleOf(seededRandom(1)).frames);
    const salt = Buffer.from("a secret");
    const at = chunk.length - CHUNK_TRAILER_BYTES;
    assert.equal(readChunkTrailer(chunk, at, salt), undefined);
    saltChunk(chunk, salt);
    assert.deepEqual(readChunkTrailer(chunk, at, salt), partsOf(chunk).head);
  });

  /** Entries with one batch for each of several partitions, and `literals` entries of `default` after each. */
  function framesOf(entries: number, partitions: number, literals: number): Buffer {
    const frames: Uint8Array[] = [];
    const header = { index: 1, term: 1, baseOffset: 0, appendedAt: 1, recordCount: 0 };
    const batchAt = (baseOffset: number) =>
      encodeBatch([{ value: Buffer.alloc(9) }], { nowMs: 1, baseOffset });
    for (let at = 0; at < entries; at++, header.index++) {
      const parts = Array.from({ length: partitions }, (_, partition) => {
        return { topicId: 1, partition, batch: batchAt(at) };
      });
      frames.push(
        frameOf({ ...header, type: ENTRY_TYPE.topicRecords, payload: encodeParts(parts) }),
      );
      for (let left = literals; left > 0; left--, header.baseOffset++) {
        const entry = { ...header, index: ++header.index, recordCount: 1 };
        frames.push(
          frameOf({ ...entry, type: ENTRY_TYPE.records, payload: batchAt(entry.baseOffset) }),
        );
      }
    }
    return Buffer.concat(frames);
  }

  test("needs room for its copy, or the frames stay as they are", () => {
    assert.equal(sortInPlace(framesOf(2, 2_000, 0)), "not-worth");
    assert.equal(sortInPlace(framesOf(6, 2_000, 0)), "sorted");
  });

  test("joins adjacent literals if it would otherwise be too large", () => {
    const piecesBytesWith = (literals: number): number =>
      partsOf(sorted(framesOf(50, 2, literals))).head.piecesBytes;
    assert.ok(piecesBytesWith(3) > piecesBytesWith(1));
    assert.ok(piecesBytesWith(40) < piecesBytesWith(3));
  });
});

test("frames stay as they are if no reader would gain", () => {
  const frames = Buffer.concat(
    Array.from({ length: 50 }, (_, at) => {
      const batch = encodeBatch([{ value: Buffer.alloc(100) }], { nowMs: 1, baseOffset: at });
      const payload = encodeParts([{ topicId: 1, partition: 0, batch }]);
      const header = { index: 2 + at, term: 1, baseOffset: 0, appendedAt: 1, recordCount: 0 };
      return frameOf({ ...header, type: ENTRY_TYPE.topicRecords, payload });
    }),
  );
  const copy = Buffer.from(frames);
  assert.equal(sortInPlace(copy), "not-worth");
  assert.ok(copy.equals(frames));
  assert.equal(sortInPlace(new Uint8Array(0)), "not-worth", "two fences can follow each other");
});
