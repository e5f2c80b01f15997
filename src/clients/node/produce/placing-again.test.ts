/** A producer's buffer against a model of the leader, whose topic has been recreated. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeProduceBatchRequest } from "#api/codecs";
import {
  decodeBatch,
  otherPartitionCount,
  placementCountOf,
  PRIORITIES_ENABLED,
  prioritiesRejection,
  type Priority,
  ProglogError,
  validateBatch,
} from "#base";
import { BatchQueue } from "./batch-queue.ts";
import type { SendTarget } from "./send-target.ts";

const JOBS = { log: "jobs" };
const PLAIN = { settings: {}, partitionCount: 3 };
const PRIORITIZED = { settings: { [PRIORITIES_ENABLED]: "true" }, partitionCount: 3 };
const BROKEN = new ProglogError("UNAVAILABLE", "the connection broke");
const STEPS_MAX = 100;

class Buffered {
  /** Each batch is full after one record, but is sealed only by the next record for its partition. */
  readonly queue = new BatchQueue({
    target: JOBS,
    batchBytesMax: 1,
    bufferBytesMax: 100_000,
    compressor: undefined,
    compressed: () => undefined,
  });

  constructor() {
    this.queue.stampWith({ id: 1, epoch: 0 });
  }

  put(value: string, target: SendTarget = JOBS, priority?: Priority, applies = false): void {
    const record = { key: Buffer.from("f"), value: Buffer.from(value), timestampMs: 1 };
    assert.ok(this.queue.put(record, target, priority && { priority, applies, named: target }));
  }

  /** Sends all batches on a stream that breaks before any response. */
  loseResponses(): void {
    while (this.queue.take(true) !== undefined);
    this.queue.rewind(BROKEN);
  }

  /** Returns the values in each partition, or undefined if the producer has to fail. */
  deliverTo(topic: typeof PLAIN): string[][] | undefined {
    const { queue } = this;
    const stored: string[][] = [[], [], []];
    for (let step = 0; !queue.isEmpty; step++) {
      assert.ok(step < STEPS_MAX, "the buffer is drained");
      const request = decodeProduceBatchRequest(queue.take(true)?.message ?? assert.fail());
      const count = placementCountOf(topic);
      const { partition = 0, partitionCount = count, batch } = request;
      const error =
        prioritiesRejection("jobs", topic, request.assumesPriorities) ??
        (partitionCount === count ? undefined : otherPartitionCount("jobs", partitionCount, count));
      if (error !== undefined) {
        const correction = queue.correction(error) ?? assert.fail();
        queue.rewind(error);
        if (!queue.placeAgain(correction)) return undefined;
        continue;
      }
      const values = stored[partition] ?? assert.fail();
      const baseOffset = values.length;
      assert.equal(validateBatch(batch).baseSequence, baseOffset, "no sequence is skipped");
      values.push(...decodeBatch(batch).map(({ value }) => String(Buffer.from(value ?? []))));
      const recordCount = values.length - baseOffset;
      queue.acknowledge({ baseOffset, recordCount, term: 1, duplicate: false });
    }
    assert.equal(queue.openCount, 0);
    return stored;
  }
}

test("records do not overtake one that was placed before the client noticed the priorities", () => {
  const buffer = new Buffered();
  buffer.put("1", JOBS, "high", false);
  buffer.put("2", JOBS, "high", true);
  buffer.put("3", JOBS, "high", true);
  assert.deepEqual(buffer.deliverTo(PRIORITIZED), [[], ["1", "2", "3"], []]);
});

test("records without a priority do not overtake one that moves into their partition", () => {
  const buffer = new Buffered();
  buffer.put("1", JOBS, "high", true);
  buffer.put("2");
  buffer.put("3");
  assert.deepEqual(buffer.deliverTo(PLAIN), [["1", "2", "3"], [], []]);
});

test("a record keeps the partition that it named before the topic was used by key", () => {
  const buffer = new Buffered();
  buffer.put("urgent", JOBS, "high", true);
  buffer.put("named", { ...JOBS, partition: 2 });
  buffer.queue.setPartitionsCount({ ...JOBS, partition: 0, isWholeTopic: true }, 1);
  assert.deepEqual(buffer.deliverTo(PLAIN), [["urgent"], [], ["named"]]);
});

test("after a broken connection, records move if the new topic rejects all their batches", () => {
  const buffer = new Buffered();
  buffer.put("1", JOBS, "high", true);
  buffer.put("2");
  buffer.loseResponses();
  assert.deepEqual(buffer.deliverTo(PLAIN), [["1", "2"], [], []]);
});

test("after a broken connection, no record moves if one may already be in the new topic", () => {
  for (const isBroken of [false, true]) {
    const buffer = new Buffered();
    buffer.put("1", JOBS, "high", false);
    buffer.put("2", JOBS, "high", true);
    if (isBroken) buffer.loseResponses();
    assert.deepEqual(buffer.deliverTo(PRIORITIZED), isBroken ? undefined : [[], ["1", "2"], []]);
    assert.equal(buffer.queue.failAll(BROKEN), !isBroken);
  }
});

test("a producer without an identity accepts a changed assumption only into an empty buffer", () => {
  const buffer = new Buffered();
  buffer.put("old", JOBS, "high", false);
  buffer.deliverTo(PLAIN);
  buffer.queue.forgetIdentity();
  buffer.put("new", JOBS, "high", true);
  const choice = { priority: "high", applies: false, named: JOBS } as const;
  assert.equal(buffer.queue.put({ value: null, timestampMs: 1 }, JOBS, choice), undefined);
});
