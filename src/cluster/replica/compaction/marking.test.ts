import assert from "node:assert/strict";
import { test } from "node:test";
import {
  batchBaseOffset,
  batchEndOffset,
  below,
  chance,
  checkBatchChecksum,
  decodeBatch,
  encodeBatch,
  readBatchHeader,
  RecordCursor,
  seededRandom,
  stampAppendTime,
} from "#base";
import type { DecodedRecord, Random, RecordInput } from "#base";
import { bytesOf } from "../testing/harness.ts";
import { Bitmap } from "./bitmap.ts";
import { Copying } from "./copying.ts";
import type { CopyBatch, CopyingState, Source } from "./copying.ts";
import { beginMarking, Marking } from "./marking.ts";
import type { MarkingRules, Tally } from "./marking.ts";
import { Spans } from "./spans.ts";
import type { Span } from "./spans.ts";

const LIMITS = {
  keyTableBytesMax: 2 ** 20,
  recordsMax: 2 ** 20,
  stepBytes: 64,
  batchBytesMax: 200,
};
const RULES: MarkingRules = {
  lowestOffset: 0,
  ownLowestOffset: 0,
  expiredOffset: 0,
  newTombstonesOffset: 0,
  erased: [],
  stepBytes: 64,
};

interface Marks {
  readonly removed: Bitmap;
  readonly spans: readonly Span[];
  readonly tally: Tally;
}

function finish(work: Iterator<number>): void {
  while (work.next().done !== true);
}

/** Consecutive batches from offset 0. */
function batchesOf(groups: readonly RecordInput[][], termBatches = Infinity): Uint8Array[] {
  let baseOffset = 0;
  return groups.map((records, at) => {
    const leaderEpoch = 1 + Math.floor(at / termBatches);
    const batch = encodeBatch(records, { baseOffset, leaderEpoch, nowMs: 1_000 + at });
    baseOffset += records.length;
    return batch;
  });
}

function mark(
  batches: Uint8Array[],
  rules = RULES,
  limits = LIMITS,
  random = seededRandom(1),
): Marks {
  const state = beginMarking(limits, random);
  // Each batch has its own instance, as if it were a job.
  const marking = (): Marking => new Marking(rules, state);
  const cursor = new RecordCursor();
  for (;;) {
    const all = new Spans(3);
    for (const batch of batches) {
      const { baseOffset, recordCount } = cursor.open(batch);
      finish(marking().take(cursor, all.recordCount));
      all.add(baseOffset, recordCount);
    }
    assert.ok(
      marking().usedBytes <= limits.keyTableBytesMax + 8_192 * Math.ceil(all.recordCount / 65_536),
    );
    if (!marking().needsAnotherPass) {
      const removed = new Bitmap(state.removed);
      const spans: Span[] = [];
      finish(all.findSurvivors(removed, batchEndOffset(batches.at(-1) as Uint8Array), spans));
      return { removed, spans, tally: marking().finish(all.recordCount) };
    }
    finish(marking().nextPass());
  }
}

/** Reads only the spans, as a round does. A batch was appended at the time of its position. */
function copy(
  batches: Uint8Array[],
  marks: Marks,
  lowestOffset = 0,
  periodMs = Infinity,
): CopyBatch[] {
  const copied: CopyBatch[] = [];
  let state: CopyingState | undefined;
  const asJob = (work: (copying: Copying) => void): void => {
    const copying = new Copying({ ...LIMITS, lowestOffset, periodMs }, marks.removed, state);
    work(copying);
    copied.push(...copying.takeFinished());
    state = structuredClone(copying.state);
  };
  const sourceOf = (at: number): Source => ({
    ...readBatchHeader(batches[at] as Uint8Array),
    appendedAt: at,
  });
  const cursor = new RecordCursor();
  for (const span of marks.spans) {
    let record = span.firstRecord;
    for (const [at, batch] of batches.entries()) {
      if (batchBaseOffset(batch) < span.from || batchBaseOffset(batch) >= span.to) continue;
      const { recordCount } = cursor.open(batch);
      const firstRecord = record;
      asJob((copying) => finish(copying.take(cursor, firstRecord, sourceOf(at))));
      record += recordCount;
    }
    assert.equal(record, span.endRecord);
  }
  const endOffset = batchEndOffset(batches.at(-1) as Uint8Array);
  asJob((copying) => copying.finish(endOffset, sourceOf(batches.length - 1)));
  return copied;
}

function randomRecord(random: Random): RecordInput {
  const number = below(random, 40);
  return {
    // Keys differ in length, in their last byte only, or are empty.
    key: chance(random, 0.1)
      ? null
      : bytesOf("k".repeat(number % 10) + "abc".slice(0, number / 10)),
    value: chance(random, 0.2) ? null : bytesOf("v".repeat(below(random, 90))),
    timestampMs: 1 + below(random, 2 ** 31),
    headers: chance(random, 0.2) ? [{ key: "h", value: bytesOf(String(number)) }] : [],
  };
}

function survivors(records: DecodedRecord[], rules: MarkingRules): DecodedRecord[] {
  const visible = records.filter(
    ({ offset }) =>
      offset >= rules.lowestOffset &&
      !rules.erased.some(({ from, to }) => from <= offset && offset < to),
  );
  const last = new Map(visible.map((record) => [record.key?.join(), record]));
  return visible.filter((record) => {
    if (record.key === null) return true;
    const isExpired = record.value === null && record.offset < rules.expiredOffset;
    return last.get(record.key.join()) === record && !isExpired;
  });
}

test("a copy has exactly the survivors, unchanged, with any size of the table", () => {
  let passesMax = 0;
  for (let seed = 1; seed <= 150; seed++) {
    const random = seededRandom(seed);
    const groups = Array.from({ length: 1 + below(random, 40) }, () =>
      Array.from({ length: 1 + below(random, 6) }, () => randomRecord(random)),
    );
    const batches = batchesOf(groups, 8);
    const records = batches.flatMap((batch) => decodeBatch(batch));
    const first = below(random, 30);
    const second = 35 + below(random, 30);
    const rules = {
      lowestOffset: below(random, groups[0]?.length ?? 0),
      ownLowestOffset: 0,
      stepBytes: RULES.stepBytes,
      expiredOffset: below(random, records.length),
      newTombstonesOffset: 0,
      erased: [first, second].map((from) => ({ from, to: from + 1 + below(random, 4) })),
    };
    const limits = { ...LIMITS, keyTableBytesMax: 64 << below(random, 6) };
    const marks = mark(batches, rules, limits, random);
    const copied = copy(batches, marks, rules.lowestOffset).map(({ batch }) => batch);
    const expected = survivors(records, rules);
    assert.deepEqual(
      copied.flatMap((batch) => decodeBatch(batch)),
      expected,
      `seed ${seed}`,
    );
    const { keptRecords, removedRecords, passes, keptBytes } = marks.tally;
    const removed = records.length - rules.lowestOffset - expected.length;
    assert.deepEqual([keptRecords, removedRecords], [expected.length, removed]);
    assert.equal(keptBytes, mark(batches, rules).tally.keptBytes);
    passesMax = Math.max(passesMax, passes);

    let offset = rules.lowestOffset;
    for (const batch of copied) {
      const header = readBatchHeader(batch);
      checkBatchChecksum(batch, header);
      assert.equal(header.baseOffset, offset);
      offset = batchEndOffset(batch);
      const source = batches.find((each) => batchEndOffset(each) >= offset) as Uint8Array;
      assert.equal(
        header.leaderEpoch,
        readBatchHeader(source).leaderEpoch,
        "it ends within its term",
      );
    }
    assert.equal(offset, records.length);
  }
  assert.ok(passesMax > 8, `${passesMax} passes`);
});

test("a table grows to its limit, and more keys take about as few passes as they fill tables", () => {
  const keys = 20_000;
  const groups = Array.from({ length: 80 }, (_, at) =>
    Array.from({ length: 500 }, (_, n) => ({
      key: bytesOf(String((at * 500 + n) % keys)),
      value: null,
    })),
  );
  const batches = batchesOf(groups);
  // An entry has at most 20 bytes, so 128 KiB hold about 5,000.
  for (const [keyTableBytesMax, passesMax] of [
    [2 ** 20, 1],
    [2 ** 17, 5],
  ] as const) {
    const { removed, spans, tally } = mark(batches, RULES, { ...LIMITS, keyTableBytesMax });
    assert.ok(tally.removedRecords === keys && removed.hasAll(0, keys));
    assert.deepEqual(spans, [{ from: keys, to: 2 * keys, firstRecord: keys, endRecord: 2 * keys }]);
    assert.ok(tally.passes <= passesMax, `${tally.passes} passes`);
  }
});

test("keys with equal hashes do not replace each other", () => {
  // The slots of the largest table have only four bits of the hash.
  const limits = { ...LIMITS, keyTableBytesMax: 2 ** 30 };
  const records = Array.from({ length: 2_000 }, (_, n) => ({
    key: bytesOf(String(1_000 + n)),
    value: null,
  }));
  assert.equal(mark(batchesOf([records]), RULES, limits).tally.removedRecords, 0);
});

test("a key that no table can hold is an error", () => {
  const batches = batchesOf([[{ key: new Uint8Array(200), value: null }]]);
  const limits = { ...LIMITS, keyTableBytesMax: 128 };
  assert.throws(() => mark(batches, RULES, limits), {
    code: "RESOURCE_EXHAUSTED",
    message: /200 bytes/,
  });
});

const distinct = (count: number): RecordInput[][] =>
  Array.from({ length: count }, (_, n) => [{ key: bytesOf(String(n)), value: bytesOf("v") }]);

test("records of different periods do not share a batch, so that retention can remove the older ones", () => {
  const batches = batchesOf(distinct(7));
  const times = copy(batches, mark(batches), 0, 3).map(({ appendedAt }) => appendedAt);
  assert.deepEqual(times, [2, 5, 6]);
});

test("records of different terms do not share a batch, so that each keeps its leader epoch", () => {
  const batches = batchesOf(distinct(5), 2);
  const copied = copy(batches, mark(batches)).map(({ batch }) => [
    readBatchHeader(batch).leaderEpoch,
    decodeBatch(batch).map(({ offset }) => offset),
  ]);
  assert.deepEqual(copied, [
    [1, [0, 1]],
    [2, [2, 3]],
    [3, [4]],
  ]);
});

test("records with the time of their append keep it, and its type", () => {
  const batches = batchesOf(distinct(4));
  for (const [at, timeMs] of [50, 50, 60].entries()) {
    stampAppendTime(batches[at] as Uint8Array, timeMs);
  }
  const copied = copy(batches, mark(batches)).map(({ batch }) => [
    (readBatchHeader(batch).attributes & 8) !== 0,
    decodeBatch(batch).map(({ timestampMs }) => timestampMs),
  ]);
  assert.deepEqual(copied, [
    [true, [50, 50]],
    [true, [60]],
    [false, [1_003]],
  ]);
});
