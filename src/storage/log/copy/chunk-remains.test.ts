import assert from "node:assert/strict";
import { test } from "node:test";
import { emptyBatch, encodeBatch, type Entry, ENTRY_TYPE } from "#base";
import { frameOf } from "../format/entry.ts";
import { encodeParts } from "../format/topic-entry.ts";
import { literalsStart, piecesStart, readChunkHead } from "../sorted/chunk-format.ts";
import { copySliceOf } from "../sorted/chunk-metadata.ts";
import { sortInPlace } from "../sorted/sort-chunk.ts";
import { remainsOfChunk } from "./chunk-remains.ts";

function batchOf(value: Uint8Array, baseOffset = 0): Uint8Array {
  return encodeBatch([{ value }], { nowMs: 1, baseOffset });
}

function frame(index: number, type: Entry["type"], payload: Uint8Array): Uint8Array {
  const recordCount = Number(type === ENTRY_TYPE.records);
  const baseOffset = Number(index > 2);
  return frameOf({ index, term: 1, baseOffset, appendedAt: 1, recordCount, type, payload });
}

test("a chunk without its pieces never yields a frame from inside a record", () => {
  const forged = frame(2, ENTRY_TYPE.records, batchOf(Buffer.from("never appended")));
  // The literal of an emptied batch begins with its topic id, which looks like a length that ends inside entry 2.
  const emptied = { topicId: 300, partition: 0, batch: emptyBatch(batchOf(Buffer.from("x"))) };
  const later = Array.from({ length: 20 }, (_, at) => {
    const part = { topicId: 5, partition: at % 4, batch: batchOf(Buffer.alloc(50), at >> 2) };
    return frame(3 + at, ENTRY_TYPE.topicRecords, encodeParts([part]));
  });
  for (let padding = 0; padding < 200; padding++) {
    const chunk = Buffer.concat([
      frame(1, ENTRY_TYPE.topicRecords, encodeParts([emptied])),
      frame(2, ENTRY_TYPE.records, batchOf(Buffer.concat([Buffer.alloc(padding), forged]))),
      ...later,
    ]);
    assert.equal(sortInPlace(chunk), "sorted");
    const head = readChunkHead(chunk, 0) ?? assert.fail();
    chunk.fill(0, copySliceOf(head).from).fill(0, piecesStart(head), literalsStart(head));
    const { entries, partial } = remainsOfChunk({ ...head, position: 0 }, chunk, []);
    assert.deepEqual([entries, partial.length], [[], later.length]);
  }
});
