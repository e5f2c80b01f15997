import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import fc from "fast-check";
import * as baseLimits from "../limits.ts";
import { withoutRecords } from "../../../test/support/removed-records.ts";
import { inflateBounded } from "#storage/compression";
import {
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  batchEndOffset,
  crc32c,
  decodeBatch,
  encodeBatch,
  type ErrorCode,
  StreamingBatchCheck,
  ProglogError,
  readBatchHeader,
  RecordCursor,
  recordBytes,
  type RecordHeader,
  type RecordInput,
  recordSize,
  splitBatches,
  stampBatch,
  validateBatch,
} from "../index.ts";

const NOW = 1_700_000_000_000;

const anyBytes = fc.uint8Array({ maxLength: 100, size: "max" });
const anyHeader: fc.Arbitrary<RecordHeader> = fc.record(
  {
    key: fc.string({ unit: "grapheme", maxLength: 20, size: "max" }),
    value: fc.option(anyBytes),
  },
  { noNullPrototype: true },
);
const anyRecord: fc.Arbitrary<RecordInput> = fc.record(
  {
    value: fc.option(anyBytes),
    key: fc.option(anyBytes),
    headers: fc.array(anyHeader, { maxLength: 4 }),
    timestampMs: fc.oneof(fc.maxSafeNat(), fc.integer({ min: NOW - 1000, max: NOW + 1000 })),
  },
  { requiredKeys: ["value"], noNullPrototype: true },
);

function refused(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof ProglogError && error.code === code;
}

/** The batch with compressed records. */
function gzipped(batch: Uint8Array): Uint8Array {
  const block = gzipSync(batch.subarray(BATCH_OVERHEAD_BYTES));
  const copy = new Uint8Array(BATCH_OVERHEAD_BYTES + block.length);
  copy.set(batch.subarray(0, BATCH_OVERHEAD_BYTES));
  copy.set(block, BATCH_OVERHEAD_BYTES);
  const view = new DataView(copy.buffer);
  view.setInt32(8, copy.length - 12);
  view.setInt16(21, 1);
  view.setUint32(17, crc32c(copy, 21));
  return copy;
}

test("a batch is equal after encoding and decoding", () => {
  const anyBatch = fc.record({
    records: fc.array(anyRecord, { minLength: 1, maxLength: 20, size: "max" }),
    // All offsets are safe integers, including the one after the batch.
    baseOffset: fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER - 20 }),
    compressed: fc.boolean(),
  });
  fc.assert(
    fc.property(anyBatch, ({ records, baseOffset, compressed }) => {
      const stamp = { id: 7, epoch: 3, sequence: 11 };
      const plain = encodeBatch(records, { nowMs: NOW, stamp, leaderEpoch: 5, baseOffset });
      const bytes = compressed ? gzipped(plain) : plain;
      const header = validateBatch(bytes, { inflate: inflateBounded });
      assert.equal(header.recordCount, records.length);
      assert.equal(header.baseOffset, baseOffset);
      assert.equal(header.leaderEpoch, 5);
      assert.deepEqual([header.producerId, header.producerEpoch, header.baseSequence], [7, 3, 11]);
      assert.equal(batchEndOffset(bytes), baseOffset + records.length);
      const times = records.map((record) => record.timestampMs || NOW);
      assert.equal(header.baseTimestamp, times[0]);
      assert.equal(header.maxTimestamp, Math.max(...times));
      const inflate = (block: Uint8Array, max: number): Uint8Array =>
        new Uint8Array(inflateBounded(block, max));
      const decoded = decodeBatch(bytes, { inflate });
      assert.deepEqual(
        decoded,
        records.map((record, i) => ({
          offset: baseOffset + i,
          timestampMs: times[i],
          key: record.key ?? null,
          value: record.value,
          headers: record.headers ?? [],
        })),
      );
    }),
  );
});

test("a builder creates successive batches and reports when one is full", () => {
  const builder = new BatchBuilder({ bytesMax: 300 });
  const add = (length: number): boolean => builder.add({ value: new Uint8Array(length) }, NOW);
  assert.ok(add(1000), "an empty builder accepts any valid record");
  assert.ok(!add(0));
  const large = builder.finish();
  assert.equal(large.length, validateBatch(large).batchLength + 12);
  for (let i = 0; i < 4; i++) assert.ok(add(3));
  assert.equal(builder.count, 4);
  const size = builder.size;
  const small = builder.finish();
  assert.equal(small.length, size);
  assert.equal(decodeBatch(small).length, 4);
  assert.ok(add(100));
  assert.ok(add(100));
  assert.ok(!add(100), "the limit is 300 bytes");
  assert.equal(decodeBatch(large).length, 1, "an earlier batch is unchanged");
  builder.reset();
  assert.equal(builder.count, 0);
});

test("the number of records in a batch is limited", () => {
  const builder = new BatchBuilder();
  for (let i = 0; i < baseLimits.batchRecordsMax; i++) assert.ok(builder.add({ value: null }, NOW));
  assert.ok(!builder.add({ value: null }, NOW));
  assert.equal(builder.count, baseLimits.batchRecordsMax);
});

test("the size of a record is known before it is copied", () => {
  fc.assert(
    fc.property(anyRecord, (record) => {
      const batch = encodeBatch([record], { nowMs: NOW });
      assert.ok(batch.length - BATCH_OVERHEAD_BYTES <= recordSize(record));
      assert.ok(recordBytes(record) <= batch.length - BATCH_OVERHEAD_BYTES);
    }),
  );
});

test("an invalid record is refused, and the batch is unchanged", () => {
  const builder = new BatchBuilder();
  const refuse = (record: RecordInput, code: ErrorCode): void => {
    assert.throws(() => builder.add(record, NOW), refused(code));
  };
  const most = baseLimits.recordBytesMax;
  assert.ok(builder.add({ value: new Uint8Array(most - 4), key: new Uint8Array(4) }, NOW));
  const size = builder.size;
  refuse({ value: new Uint8Array(most - 3), key: new Uint8Array(4) }, "RECORD_TOO_LARGE");
  refuse(
    { value: null, headers: [{ key: "tenth", value: new Uint8Array(most - 4) }] },
    "RECORD_TOO_LARGE",
  );
  refuse({ value: null, timestampMs: -1 }, "INVALID_ARGUMENT");
  refuse({ value: null, timestampMs: 1.5 }, "INVALID_ARGUMENT");
  const many = new Array(baseLimits.recordHeadersMax + 1).fill({ key: "", value: null });
  refuse({ value: null, headers: many as [] }, "INVALID_ARGUMENT");
  assert.equal(builder.size, size);
  assert.equal(decodeBatch(builder.finish()).length, 1);
});

test("a stamp that is out of range is refused", () => {
  const record = { value: null };
  for (const stamp of [
    { id: 1, epoch: 32768, sequence: 0 },
    { id: 1, epoch: 0, sequence: 2 ** 31 },
    { id: -2, epoch: 0, sequence: 0 },
  ]) {
    assert.throws(() => encodeBatch([record], { nowMs: NOW, stamp }), refused("INVALID_ARGUMENT"));
  }
});

test("records that do not fit into one batch are refused", () => {
  const large = { value: new Uint8Array(baseLimits.recordBytesMax) };
  assert.throws(() => encodeBatch([large, large], { nowMs: NOW }), refused("BATCH_TOO_LARGE"));
});

test("stamping changes only the two fields of the leader", () => {
  const batch = encodeBatch([{ value: null }, { value: null }], { nowMs: NOW });
  stampBatch(batch, 2 ** 40 + 5, 9);
  const header = validateBatch(batch);
  assert.deepEqual([header.baseOffset, header.leaderEpoch], [2 ** 40 + 5, 9]);
  assert.equal(batchEndOffset(batch), 2 ** 40 + 7);
});

test("consecutive batches are split, and a truncated one is refused", () => {
  const batches = ["a", "bb", "ccc"].map((word) =>
    encodeBatch([{ value: Buffer.from(word) }], { nowMs: NOW }),
  );
  const all = Buffer.concat(batches);
  assert.deepEqual(
    splitBatches(all).map((batch) => Buffer.from(batch)),
    batches.map((batch) => Buffer.from(batch)),
  );
  assert.throws(() => splitBatches(all.subarray(0, -1)), refused("CORRUPT_BATCH"));
  assert.deepEqual(splitBatches(new Uint8Array(0)), []);
});

test("a cursor reads a batch within other bytes, from any offset", () => {
  const records = Array.from({ length: 10 }, (_, i) => ({ value: Uint8Array.of(i) }));
  const batch = encodeBatch(records, { nowMs: NOW, baseOffset: 100 });
  const surrounded = Buffer.concat([Buffer.alloc(7, 0xff), batch, Buffer.alloc(9, 0xff)]);
  const cursor = new RecordCursor();
  assert.deepEqual(cursor.open(surrounded.subarray(7)), readBatchHeader(batch));
  cursor.skipTo(99);
  cursor.skipTo(104);
  const seen: [number, number][] = [];
  while (cursor.next()) seen.push([cursor.offset, cursor.bytes[cursor.valueStart] as number]);
  assert.deepEqual(
    seen,
    [104, 105, 106, 107, 108, 109].map((offset) => [offset, offset - 100]),
  );
  cursor.open(surrounded.subarray(7));
  cursor.skipTo(1000);
  assert.equal(cursor.next(), false);
});

test("a batch may have offsets without a record, or no record at all", () => {
  const size = 12;
  const baseOffset = 100;
  const records = Array.from({ length: size }, (_, i) => ({ value: new Uint8Array(i) }));
  const whole = encodeBatch(records, { nowMs: NOW, baseOffset });
  fc.assert(
    fc.property(fc.uniqueArray(fc.nat(size - 1)), fc.nat(size + 2), (removed, from) => {
      const batch = withoutRecords(whole, (offset) => removed.includes(offset - baseOffset));
      const left = decodeBatch(whole).filter(
        ({ offset }) => !removed.includes(offset - baseOffset),
      );
      assert.deepEqual(decodeBatch(batch), left);
      assert.equal(batchEndOffset(batch), baseOffset + size);

      const cursor = new RecordCursor();
      cursor.open(batch);
      cursor.skipTo(baseOffset + from);
      const seen: number[] = [];
      while (cursor.next()) seen.push(cursor.offset);
      const expected = left.map(({ offset }) => offset).filter((at) => at >= baseOffset + from);
      assert.deepEqual(seen, expected);

      const inPieces: number[] = [];
      const check = new StreamingBatchCheck(readBatchHeader(batch), ({ offset }) => {
        inPieces.push(offset);
      });
      check.add(batch.subarray(BATCH_OVERHEAD_BYTES));
      check.end();
      assert.deepEqual(
        inPieces,
        left.map(({ offset }) => offset),
      );

      // Producers send neither.
      if (removed.length > 0) assert.throws(() => validateBatch(batch), ProglogError);
    }),
  );
});

test("offsets must rise, and must be those of the batch", () => {
  const batch = encodeBatch([{ value: null }, { value: null }, { value: null }], { nowMs: NOW });
  const firstDeltaAt = BATCH_OVERHEAD_BYTES + 3;
  const recordBytes = (batch.length - BATCH_OVERHEAD_BYTES) / 3;
  const withDeltas = (...deltas: number[]): Uint8Array => {
    const copy = batch.slice();
    for (const [i, delta] of deltas.entries()) copy[firstDeltaAt + i * recordBytes] = 2 * delta;
    new DataView(copy.buffer).setInt32(23, 5);
    return copy;
  };
  for (const deltas of [
    [0, 2, 5],
    [3, 4, 5],
  ]) {
    assert.deepEqual(
      decodeBatch(withDeltas(...deltas)).map(({ offset }) => offset),
      deltas,
    );
  }
  for (const deltas of [
    [0, 2, 2],
    [0, 2, 1],
    [0, 1, 6],
  ]) {
    assert.throws(() => decodeBatch(withDeltas(...deltas)), refused("CORRUPT_BATCH"));
  }
  const counts: [number, number][] = [
    [4, 2],
    [0, -1],
    [-1, 5],
  ];
  for (const [recordCount, lastOffsetDelta] of counts) {
    const copy = batch.slice();
    new DataView(copy.buffer).setInt32(23, lastOffsetDelta);
    new DataView(copy.buffer).setInt32(57, recordCount);
    assert.throws(() => decodeBatch(copy), refused("CORRUPT_BATCH"));
  }
});

test("with log-append time, all records have the batch's maximum timestamp", () => {
  const batch = encodeBatch(
    [
      { value: null, timestampMs: 5 },
      { value: null, timestampMs: 9 },
    ],
    { nowMs: NOW },
  );
  const view = new DataView(batch.buffer);
  view.setInt16(21, 0x08);
  view.setUint32(17, crc32c(batch, 21));
  validateBatch(batch);
  assert.deepEqual(
    decodeBatch(batch).map((record) => record.timestampMs),
    [9, 9],
  );
});
