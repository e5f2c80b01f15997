import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "#base";
import type { AppendResponse, AppendStream, RecordInput } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { bytesOf, isPending, offsets, record, rejects, startFixture } from "./testing/harness.ts";

// --- idempotence ----------------------------------------------------------------------------------

test("a repeated committed batch gets the first answer", async () => {
  const { log, clock, replica } = await startFixture();
  const stamp = { ...(await replica.appends.createProducer("p")), sequence: 0 };
  const batch = encodeBatch([record, record], { nowMs: 1, stamp });
  const first = await replica.appends.appendBatch(batch.slice());
  clock.ms += 1_000;
  const entries = log.lastIndex;
  assert.deepEqual(await replica.appends.appendBatch(batch), { ...first, duplicate: true });
  assert.equal(log.lastIndex, entries);
});

test("a repeated batch that is being written waits for it", async () => {
  const { disk, replica } = await startFixture();
  const stamp = { ...(await replica.appends.createProducer("p")), sequence: 0 };
  disk.holds = "sync";
  const together = [
    replica.appends.append(record, { stamp }),
    replica.appends.append(record, { stamp }),
    replica.appends.append(record),
  ];
  await disk.held();
  const later = replica.appends.append(record, { stamp });
  assert.ok(await isPending(Promise.race([...together, later])));
  disk.release();
  const [first, second, other] = await Promise.all(together);
  assert.deepEqual(second, { ...first, duplicate: true });
  assert.deepEqual([first?.duplicate, first?.baseOffset, other?.baseOffset], [false, 0, 1]);
  assert.deepEqual(await later, { ...first, duplicate: true });
  assert.equal(replica.partitions.default.highWatermark, 2);
});

test("creating a producer with a used name fences the earlier one", async () => {
  const { replica } = await startFixture();
  const old = await replica.appends.createProducer("p");
  await replica.appends.append(record, { stamp: { ...old, sequence: 0 } });
  const next = await replica.appends.createProducer("p");
  assert.deepEqual(next, { id: old.id, epoch: old.epoch + 1 });
  await rejects(
    replica.appends.append(record, { stamp: { ...old, sequence: 1 } }),
    "PRODUCER_FENCED",
    true,
  );
  await replica.appends.append(record, { stamp: { ...next, sequence: 0 } });
  assert.equal(replica.partitions.default.highWatermark, 2);
});

test("the earlier producer is fenced even before the new one is committed", async () => {
  const { replica } = await startFixture();
  const old = await replica.appends.createProducer("p");
  const [next, fenced] = await Promise.all([
    replica.appends.createProducer("p"),
    rejects(
      replica.appends.append(record, { stamp: { ...old, sequence: 0 } }),
      "PRODUCER_FENCED",
      true,
    ),
  ]);
  assert.equal(fenced.details["epoch"], "0");
  assert.equal(next.epoch, 1);
});

test("of six batches in flight, the sixth is refused and can be repeated", async () => {
  const { replica } = await startFixture();
  const producer = await replica.appends.createProducer("");
  const send = (sequence: number): Promise<AppendResponse> =>
    replica.appends.append(record, { stamp: { ...producer, sequence } });
  const sent = [0, 1, 2, 3, 4].map(send);
  await rejects(send(5), "TOO_MANY_IN_FLIGHT", true);
  assert.deepEqual(offsets(await Promise.all(sent)), [0, 1, 2, 3, 4]);
  assert.equal((await send(5)).baseOffset, 5);
});

test("a refused sequence is answered after the batches that the decision depends on", async () => {
  const { disk, replica } = await startFixture();
  const producer = await replica.appends.createProducer("");
  disk.holds = "sync";
  const first = replica.appends.append(record, { stamp: { ...producer, sequence: 0 } });
  const gap = replica.appends.append(record, { stamp: { ...producer, sequence: 2 } });
  const refused = rejects(gap, "SEQUENCE_GAP", true);
  await disk.held();
  assert.ok(await isPending(gap));
  disk.release();
  await Promise.all([first, refused]);
});

test("unknown producers, gaps and forgotten sequences are refused, and nothing is appended", async () => {
  const { log, replica } = await startFixture();
  const producer = await replica.appends.createProducer("");
  const send = (sequence: number, id = producer.id): Promise<AppendResponse> =>
    replica.appends.append(record, { stamp: { ...producer, id, sequence } });
  for (let sequence = 0; sequence < 6; sequence++) await send(sequence);
  const entries = log.lastIndex;
  await rejects(send(0, 4711), "UNKNOWN_PRODUCER", true);
  await rejects(send(7), "SEQUENCE_GAP", true);
  await rejects(send(0), "DUPLICATE_SEQUENCE", false);
  assert.equal(log.lastIndex, entries);
});

test("by Kafka's rule, an unknown producer is accepted with its epoch", async () => {
  const { log, replica } = await startFixture();
  const send = (sequence: number, epoch = 3, id = 4711): Promise<AppendResponse> =>
    replica.appends.append(record, { stamp: { id, epoch, sequence }, adoptsProducer: true });
  // In `default`, released servers would ignore a first batch with another sequence.
  await rejects(send(7), "UNKNOWN_PRODUCER", true);
  assert.deepEqual(offsets(await Promise.all([send(0), send(1)])), [0, 1]);
  assert.equal((await send(0)).duplicate, true);
  await rejects(send(3), "SEQUENCE_GAP", true);
  // The client raises its epoch, and begins again.
  await rejects(send(2, 4), "UNKNOWN_PRODUCER", true);
  assert.equal((await send(0, 4)).baseOffset, 2);
  await rejects(send(2), "PRODUCER_FENCED", true);
  // Without the rule, the producer is one like any other.
  const stamp = { id: 4711, epoch: 4, sequence: 1 };
  assert.equal((await replica.appends.append(record, { stamp })).baseOffset, 3);
  const raised = { ...stamp, epoch: 5, sequence: 0 };
  await rejects(replica.appends.append(record, { stamp: raised }), "UNKNOWN_PRODUCER", true);
  assert.equal(log.nextOffset, 4);
});

test("Kafka's rule does not open the producer of another subject", async () => {
  const { replica } = await startFixture();
  const origin = { subject: "owner", deadlineMs: undefined };
  const { id } = await replica.appends.createProducer("", undefined, origin);
  const stamp = { id, epoch: 1, sequence: 0 };
  await rejects(
    replica.appends.append(record, { stamp, adoptsProducer: true }),
    "UNKNOWN_PRODUCER",
    true,
  );
  const options = { stamp, adoptsProducer: true, origin };
  assert.equal((await replica.appends.append(record, options)).baseOffset, 0);
});

test("a new producer fences one of another cluster that has its id", async () => {
  const { log, replica } = await startFixture();
  const id = log.lastIndex + 3;
  const stamp = { id, epoch: 0, sequence: 0 };
  await replica.appends.append(record, { stamp, adoptsProducer: true });
  assert.deepEqual(await replica.appends.createProducer(""), { id, epoch: 1 });
  const next = { ...stamp, sequence: 1 };
  await rejects(
    replica.appends.append(record, { stamp: next, adoptsProducer: true }),
    "PRODUCER_FENCED",
    true,
  );
});

// --- repeated batches ------------------------------------------------------------------------------

const other: RecordInput = { value: bytesOf("other") };

test("different records with a used sequence are refused as not appended", async () => {
  const { log, replica } = await startFixture();
  const stamp = { ...(await replica.appends.createProducer("p")), sequence: 0 };
  // In the same turn, and later.
  const sent = replica.appends.append(record, { stamp });
  await rejects(replica.appends.append(other, { stamp }), "SEQUENCE_GAP", true);
  await sent;
  const error = await rejects(replica.appends.append(other, { stamp }), "SEQUENCE_GAP", true);
  assert.equal(error.details["expectedSequence"], "1");
  const batch = encodeBatch([other], { nowMs: 1, stamp });
  await rejects(replica.appends.appendBatch(batch), "SEQUENCE_GAP", true);
  assert.equal(log.nextOffset, 1);
  assert.equal((await replica.appends.append(record, { stamp })).duplicate, true);
});

test("all parts of a record are compared, except a timestamp assigned by the server", async () => {
  const { clock, replica } = await startFixture();
  const producer = await replica.appends.createProducer("p");
  const headers = [{ key: "h", value: null }];
  const whole: RecordInput = { key: bytesOf("k"), value: null, headers };
  const others: RecordInput[] = [
    { ...whole, key: null },
    { ...whole, key: bytesOf("j") },
    { ...whole, value: bytesOf("") },
    { ...whole, headers: [] },
    { ...whole, headers: [{ key: "i", value: null }] },
    { ...whole, headers: [{ key: "h", value: bytesOf("") }] },
  ];
  const stamp = { ...producer, sequence: 0 };
  await replica.appends.append(whole, { stamp });
  clock.ms += 5_000;
  assert.equal((await replica.appends.append(whole, { stamp })).duplicate, true);
  for (const each of others) {
    await rejects(replica.appends.append(each, { stamp }), "SEQUENCE_GAP", true);
  }
  // One record has a timestamp and one gets the server's, so the batch differs at each attempt.
  const both = { ...producer, sequence: 1 };
  const timed = { ...record, timestampMs: 77 };
  const attempt = (nowMs: number): Promise<AppendResponse> =>
    replica.appends.appendBatch(encodeBatch([timed, record], { nowMs, stamp: both }));
  await attempt(1_000);
  assert.equal((await attempt(900_000)).duplicate, true);
});

// --- conditions -----------------------------------------------------------------------------------

test("of many appends for the same offset one succeeds; the others are refused after it is committed", async () => {
  const { disk, replica } = await startFixture();
  disk.holds = "sync";
  const appends = Array.from({ length: 10 }, () =>
    replica.appends.append(record, { expectedOffset: 0 }),
  );
  await disk.held();
  assert.ok(await isPending(Promise.race(appends)));
  disk.release();
  const settled = await Promise.allSettled(appends);
  assert.deepEqual(
    settled.map(({ status }) => status),
    ["fulfilled", ...Array<string>(9).fill("rejected")],
  );
  for (const result of settled.slice(1)) {
    assert.ok(result.status === "rejected");
    const error = await rejects(Promise.reject(result.reason as Error), "OFFSET_MISMATCH", true);
    assert.deepEqual(error.details, { expected: "0", next: "1" });
  }
});

test("a refusal that depends on no pending entry is answered without a write", async () => {
  const { disk, replica } = await startFixture();
  disk.holds = "sync";
  await rejects(replica.appends.append(record, { expectedOffset: 9 }), "OFFSET_MISMATCH", true);
});

test("a duplicate is recognised before its expected offset is checked", async () => {
  const { replica } = await startFixture();
  const stamp = { ...(await replica.appends.createProducer("")), sequence: 0 };
  const options = { stamp, expectedOffset: 0 };
  await replica.appends.append(record, options);
  assert.equal((await replica.appends.append(record, options)).duplicate, true);
});

test("after a failed append, later ones of the stream are refused", async () => {
  const { log, replica } = await startFixture();
  const stream: AppendStream = {};
  const sent = [
    replica.appends.append(record, { stream }),
    replica.appends.append(record, { stream, expectedOffset: 5 }),
    replica.appends.append(record, { stream }),
    replica.appends.append(record),
  ];
  const results = Promise.allSettled(sent);
  const late = rejects(replica.appends.append(record, { stream }), "OFFSET_MISMATCH", true);
  assert.deepEqual(
    (await results).map(({ status }) => status),
    ["fulfilled", "rejected", "rejected", "fulfilled"],
  );
  await late;
  await rejects(replica.appends.append(record, { stream }), "OFFSET_MISMATCH", true);
  assert.equal(log.nextOffset, 2);
});

test("a malformed batch also ends its stream", async () => {
  const { replica } = await startFixture();
  const stream: AppendStream = {};
  await rejects(replica.appends.appendBatch(new Uint8Array(70), { stream }), "CORRUPT_BATCH", true);
  await rejects(replica.appends.append(record, { stream }), "CORRUPT_BATCH", true);
});

// --- bad input ------------------------------------------------------------------------------------

test("invalid arguments are refused on arrival", async () => {
  const { log, replica } = await startFixture();
  const bad = [
    replica.appends.append(record, { expectedOffset: -1 }),
    replica.appends.append(record, { expectedOffset: 1.5 }),
    replica.appends.append(record, { stamp: { id: 1, epoch: 32_768, sequence: 0 } }),
    replica.appends.append(record, { stamp: { id: 1, epoch: 0, sequence: 2_147_483_648 } }),
    replica.appends.append(record, { stamp: { id: -1, epoch: 0, sequence: 0 } }),
    replica.appends.append({ ...record, timestampMs: -5 }),
    replica.appends.appendBatch(encodeBatch([record], { nowMs: 1 }), {
      stamp: { id: 1, epoch: 0, sequence: 0 },
    }),
    replica.appends.createProducer("x".repeat(baseLimits.producerNameBytesMax + 1)),
    replica.appends.createProducer("\ud800"),
  ];
  for (const append of bad) await rejects(append, "INVALID_ARGUMENT", true);
  const value = new Uint8Array(baseLimits.recordBytesMax + 1);
  await rejects(replica.appends.append({ value }), "RECORD_TOO_LARGE", true);
  const batch = encodeBatch([record], { nowMs: 1 });
  batch[batch.length - 1] = 99;
  await rejects(replica.appends.appendBatch(batch), "CORRUPT_BATCH", true);
  assert.equal(log.nextOffset, 0);
});
