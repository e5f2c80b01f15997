import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { compressed } from "../../../test/support/compressed.ts";
import { inflatedChunkBytes } from "../../storage/compression/limits.ts";
import * as baseLimits from "../limits.ts";
import { inflateBounded } from "#storage/compression";
import {
  BATCH_OVERHEAD_BYTES,
  batchSizeAt,
  crc32c,
  decodeBatch,
  encodeBatch,
  StreamingBatchCheck,
  ProglogError,
  validateBatch,
  validateBatchHeader,
} from "../index.ts";
import type { ErrorCode, RecordInput } from "../index.ts";
import { putVarint } from "./varint.ts";

const INFLATE = { inflate: inflateBounded };
const text = (words: string): Uint8Array => new TextEncoder().encode(words);

const SMALL: Uint8Array = encodeBatch(
  [
    { value: text("one"), key: text("k"), headers: [{ key: "h", value: text("v") }] },
    { value: null },
    { value: text(""), timestampMs: 5 },
  ],
  { nowMs: 1_700_000_000_000, stamp: { id: 1, epoch: 0, sequence: 0 } },
);

function refusal(code: ErrorCode, sentence: RegExp = /./): (error: unknown) => boolean {
  return (error) => {
    assert.ok(error instanceof ProglogError, String(error));
    assert.equal(error.code, code, error.message);
    assert.match(error.message, sentence);
    return true;
  };
}

/** The small batch with some fields changed and a correct checksum. */
function changed(...fields: ((view: DataView) => void)[]): Uint8Array {
  const copy = SMALL.slice();
  for (const change of fields) change(new DataView(copy.buffer));
  return sealed(copy);
}

function sealed(batch: Uint8Array): Uint8Array {
  new DataView(batch.buffer).setUint32(17, crc32c(batch, 21));
  return batch;
}

/** A batch with the small one's header and these bytes as records. */
function withRecords(count: number, records: Uint8Array, attributes = 0): Uint8Array {
  const batch = new Uint8Array(BATCH_OVERHEAD_BYTES + records.length);
  batch.set(SMALL.subarray(0, BATCH_OVERHEAD_BYTES));
  batch.set(records, BATCH_OVERHEAD_BYTES);
  const view = new DataView(batch.buffer);
  view.setInt32(8, batch.length - 12);
  view.setInt16(21, attributes);
  view.setInt32(23, count - 1);
  view.setInt32(57, count);
  return sealed(batch);
}

const attributes =
  (bits: number) =>
  (view: DataView): void =>
    view.setInt16(21, bits);
const lastDelta =
  (delta: number) =>
  (view: DataView): void =>
    view.setInt32(23, delta);
const count =
  (records: number) =>
  (view: DataView): void =>
    view.setInt32(57, records);

test("every flipped bit is refused, except in the two fields that the leader writes", () => {
  for (let bit = 0; bit < 8 * SMALL.length; bit++) {
    const at = bit >>> 3;
    const flipped = SMALL.slice();
    flipped[at] = (flipped[at] as number) ^ (1 << (bit & 7));
    const stamped = at < 8 || (at >= 12 && at < 16);
    if (stamped) validateBatch(flipped);
    else assert.throws(() => validateBatch(flipped), refusal("CORRUPT_BATCH"), `bit ${bit}`);
  }
});

test("every truncation and every added byte is refused", () => {
  for (let length = 0; length < SMALL.length; length++) {
    const cut = SMALL.subarray(0, length);
    assert.throws(() => validateBatch(cut), refusal("CORRUPT_BATCH"));
    assert.throws(() => decodeBatch(cut), refusal("CORRUPT_BATCH"));
    assert.throws(() => batchSizeAt(cut, 0), refusal("CORRUPT_BATCH"));
  }
  const longer = Uint8Array.from([...SMALL, 0]);
  assert.throws(() => validateBatch(longer), refusal("CORRUPT_BATCH"));
});

test("for any byte in the records, the result is a batch or an error with a code", () => {
  for (let at = BATCH_OVERHEAD_BYTES; at < SMALL.length; at++) {
    for (let byte = 0; byte < 256; byte++) {
      const bytes = changed((view) => view.setUint8(at, byte));
      try {
        validateBatch(bytes);
      } catch (error) {
        assert.ok(error instanceof ProglogError, String(error));
        assert.ok(["CORRUPT_BATCH", "INVALID_ARGUMENT"].includes(error.code), error.message);
      }
    }
  }
});

test("each rule of the header has its own error message", () => {
  const huge = 0x7fffffff;
  const rules: [ErrorCode, RegExp, Uint8Array][] = [
    ["CORRUPT_BATCH", /magic 1/, changed((view) => view.setInt8(16, 1))],
    ["CORRUPT_BATCH", /its header says 11/, changed((view) => view.setInt32(8, -1))],
    ["CORRUPT_BATCH", /last offset delta is 3/, changed(lastDelta(3))],
    ["CORRUPT_BATCH", /bytes after/, changed(lastDelta(1), count(2))],
    ["CORRUPT_BATCH", /has 3 records, but its header says 4/, changed(lastDelta(3), count(4))],
    ["INVALID_ARGUMENT", /at least one/, changed(lastDelta(-1), count(0))],
    ["INVALID_ARGUMENT", /transactional/, changed(attributes(0x10))],
    ["INVALID_ARGUMENT", /control/, changed(attributes(0x20))],
    ["INVALID_ARGUMENT", /unknown attributes/, changed(attributes(0x40))],
    ["INVALID_ARGUMENT", /timestamp outside/, changed((view) => view.setInt32(27, huge))],
    ["INVALID_ARGUMENT", /timestamp outside/, changed((view) => view.setInt32(35, huge))],
    ["INVALID_ARGUMENT", /producer metadata/, changed((view) => view.setInt16(51, -1))],
    ["INVALID_ARGUMENT", /producer id/, changed((view) => view.setInt32(43, huge))],
    ["UNSUPPORTED_COMPRESSION", /gzip/, changed(attributes(1))],
    ["UNSUPPORTED_COMPRESSION", /snappy/, changed(attributes(2))],
    ["UNSUPPORTED_COMPRESSION", /lz4/, changed(attributes(3))],
    ["UNSUPPORTED_COMPRESSION", /zstd/, changed(attributes(4))],
    ["UNSUPPORTED_COMPRESSION", /codec 7/, changed(attributes(7))],
  ];
  for (const [code, sentence, bytes] of rules) {
    assert.throws(() => validateBatch(bytes), refusal(code, sentence), String(sentence));
  }
});

test("each rule of a record has its own error message", () => {
  // Length, attributes, time delta, offset delta, key, value, headers. Lengths are zigzag-encoded.
  const rules: [ErrorCode, RegExp, number[]][] = [
    ["CORRUPT_BATCH", /invalid length/, [14, 0, 0, 0, 1, 1, 0, 0]],
    ["CORRUPT_BATCH", /invalid length/, [11]],
    ["CORRUPT_BATCH", /invalid length/, [200]],
    ["CORRUPT_BATCH", /invalid offset delta/, [12, 0, 0, 2, 1, 1, 0]],
    ["CORRUPT_BATCH", /invalid key/, [12, 0, 0, 0, 3, 1, 0]],
    ["CORRUPT_BATCH", /invalid value/, [12, 0, 0, 0, 1, 3, 0]],
    ["CORRUPT_BATCH", /invalid header count/, [12, 0, 0, 0, 1, 2, 0]],
    ["CORRUPT_BATCH", /invalid header count/, [12, 0, 0, 0, 1, 1, 1]],
    ["CORRUPT_BATCH", /invalid header count/, [14, 0, 0, 0, 1, 1, 2, 0]],
    ["CORRUPT_BATCH", /invalid header$/, [16, 0, 0, 0, 1, 1, 2, 1, 1]],
    ["CORRUPT_BATCH", /invalid header$/, [16, 0, 0, 0, 1, 1, 2, 0, 2]],
    ["INVALID_ARGUMENT", /not UTF-8/, [18, 0, 0, 0, 1, 1, 2, 2, 0xff, 1]],
  ];
  for (const [code, sentence, record] of rules) {
    const bytes = withRecords(1, Uint8Array.from(record));
    assert.throws(() => validateBatch(bytes), refusal(code, sentence), String(record));
  }
  validateBatch(withRecords(1, Uint8Array.of(12, 0, 0, 0, 1, 1, 0)));
});

test("sizes are limited", () => {
  const { batchBytesMax, batchRecordsMax, recordBytesMax } = baseLimits;
  const two = (valueBytes: number): Uint8Array =>
    encodeBatch([{ value: letters(recordBytesMax) }, { value: letters(valueBytes) }], { nowMs: 1 });
  const half = recordBytesMax / 2;
  const largest = two(half + batchBytesMax - two(half).length);
  assert.equal(largest.length, batchBytesMax);
  validateBatch(largest);
  const larger = Buffer.concat([largest, Buffer.alloc(1)]);
  assert.throws(() => validateBatch(larger), refusal("BATCH_TOO_LARGE"));

  const records = new Array<RecordInput>(batchRecordsMax).fill({ value: null });
  validateBatch(encodeBatch(records, { nowMs: 1 }));
  const more = changed(
    (view) => view.setInt32(23, batchRecordsMax),
    (view) => view.setInt32(57, batchRecordsMax + 1),
  );
  assert.throws(() => validateBatch(more), refusal("BATCH_TOO_LARGE"));

  // Key and headers count: one byte each for the key, a header's key and its value.
  const fields = [
    [2, 0x6b],
    [2, 2, 0x68, 2, 0x76],
  ];
  validateBatch(withRecords(1, recordOf(recordBytesMax - 3, ...fields)));
  assert.throws(
    () => validateBatch(withRecords(1, recordOf(recordBytesMax - 2, ...fields))),
    refusal("RECORD_TOO_LARGE"),
  );
  const headerCount = baseLimits.recordHeadersMax + 1;
  const headers = [
    0,
    0,
    0,
    1,
    1,
    ...zigzag(headerCount),
    ...new Array<number>(2 * headerCount).fill(0),
  ];
  const many = Uint8Array.from([...zigzag(headers.length), ...headers]);
  const bytes = withRecords(
    1,
    many.map((byte) => byte),
  );
  assert.throws(() => validateBatch(bytes), refusal("INVALID_ARGUMENT", /headers/));
});

test("excessive compression is refused before decompression, and invalid gzip data as corrupt", () => {
  const bomb = withRecords(1, gzipSync(new Uint8Array(baseLimits.inflatedBatchBytesMax + 1)), 1);
  assert.ok(bomb.length < baseLimits.batchBytesMax);
  assert.throws(
    () => validateBatch(bomb, INFLATE),
    refusal("BATCH_TOO_LARGE", /bytes after decompression/),
  );
  const block = gzipSync(SMALL.subarray(BATCH_OVERHEAD_BYTES));
  const good = withRecords(3, block, 1);
  validateBatch(good, INFLATE);
  const garbage = [
    text("not gzip at all"),
    new Uint8Array(0),
    block.subarray(0, -1),
    Buffer.concat([block, Buffer.from([0])]),
    Buffer.concat([block, block]),
  ];
  for (const bytes of garbage) {
    assert.throws(() => validateBatch(withRecords(3, bytes, 1), INFLATE), refusal("CORRUPT_BATCH"));
  }
  const broken = (): never => {
    throw new TypeError("no");
  };
  assert.throws(
    () => validateBatch(good, { inflate: broken }),
    refusal("CORRUPT_BATCH", /compressed data/),
  );
});

/** One record with a value of this size, as the bytes of a batch without its header. */
function recordOf(valueBytes: number, key = [1], headers = [0]): Uint8Array {
  const fields = new Uint8Array(valueBytes + 20);
  // Attributes, time delta and offset delta are 0.
  fields.set(key, 3);
  const end = putVarint(fields, 3 + key.length, valueBytes) + valueBytes;
  fields.set(headers, end);
  const length = new Uint8Array(5);
  const lengthEnd = putVarint(length, 0, end + headers.length);
  return Buffer.concat([length.subarray(0, lengthEnd), fields.subarray(0, end + headers.length)]);
}

function zigzag(value: number): number[] {
  return 2 * value < 128 ? [2 * value] : [((2 * value) & 127) | 128, (2 * value) >> 7];
}

/** The code of the thrown error; empty if there is none. */
function codeOf(check: () => void): string {
  try {
    check();
    return "";
  } catch (error) {
    assert.ok(error instanceof ProglogError, String(error));
    return error.code;
  }
}

/** Validates the records of a batch as if they were decompressed in chunks of this size. */
function checkInPieces(batch: Uint8Array, records: Uint8Array, pieceBytes: number): void {
  const check = new StreamingBatchCheck(validateBatchHeader(compressed(batch)));
  for (let at = 0; at < records.length; at += pieceBytes) {
    check.add(records.subarray(at, at + pieceBytes));
  }
  check.end();
}

const letters = (length: number): Uint8Array => new Uint8Array(length).fill(0x61);
const RECORDS: readonly RecordInput[] = [
  { value: null },
  { value: letters(300), key: letters(3), headers: [{ key: "h", value: letters(9) }] },
  { value: letters(0), timestampMs: 5 },
  { value: letters(70) },
];

test("records in pieces of any size are validated like a whole batch, with any byte changed", () => {
  const batch = encodeBatch(RECORDS, { nowMs: 1_000 });
  const records = batch.subarray(BATCH_OVERHEAD_BYTES);
  for (let at = -1; at < records.length; at++) {
    const changed = Uint8Array.from(records);
    if (at >= 0) changed[at] = (changed[at] as number) ^ (1 << (at % 8));
    const whole = codeOf(() => {
      validateBatch(compressed(batch), { inflate: () => changed });
    });
    for (const pieceBytes of [1, 7, 64, 1_000]) {
      const pieces = codeOf(() => checkInPieces(batch, changed, pieceBytes));
      assert.equal(pieces, whole, `byte ${at} changed, pieces of ${pieceBytes}`);
    }
  }
});

test("missing and additional records are corrupt", () => {
  const batch = encodeBatch(RECORDS, { nowMs: 1_000 });
  const records = batch.subarray(BATCH_OVERHEAD_BYTES);
  const surplus = Buffer.concat([records, records]);
  for (const wrong of [records.subarray(0, -71), surplus, new Uint8Array(0)]) {
    assert.equal(
      codeOf(() => checkInPieces(batch, wrong, 50)),
      "CORRUPT_BATCH",
    );
  }
});

test("a record of maximum size is accepted, and a larger one is refused as soon as it is complete", () => {
  const batch = encodeBatch([{ value: null }], { nowMs: 1 });
  const { recordBytesMax } = baseLimits;
  const judged = (records: Uint8Array): string =>
    codeOf(() => checkInPieces(batch, records, inflatedChunkBytes));
  assert.equal(judged(recordOf(recordBytesMax)), "");
  assert.equal(judged(recordOf(recordBytesMax + 1)), "RECORD_TOO_LARGE");
  const large = recordOf(5 * recordBytesMax);
  assert.equal(judged(large), "RECORD_TOO_LARGE");
  assert.equal(
    judged(large.subarray(0, -1)),
    "CORRUPT_BATCH",
    "the record claims more bytes than there are",
  );
});
