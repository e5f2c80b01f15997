/** The bytes must not change, because the previous release can be the other side during an upgrade. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isTopicName } from "#base";
import {
  decodeForwardRequest,
  decodeForwardResults,
  decodeTargetedBatches,
  encodeForwardRequest,
  encodeForwardResults,
  encodeTargetedBatches,
  forwardedBytes,
} from "./codec.ts";
import type { ForwardedAppend, ForwardRequest, ForwardResult } from "./codec.ts";

const MALFORMED = {
  code: "UNAVAILABLE",
  message: "a forwarded append or its response is malformed",
};

function bytesOf(...fields: string[]): Uint8Array {
  return Uint8Array.from(Buffer.from(fields.join("").replaceAll(" ", ""), "hex"));
}

const TO = { topic: "t", partition: 7, create: true };
const APPEND: ForwardedAppend = {
  kind: "record",
  subject: "é",
  expectedOffset: 2 ** 32 + 1,
  stamp: { id: 2, epoch: 3, sequence: 4 },
  stream: { id: 5, position: 6 },
  trace: "ab",
  to: TO,
  body: Uint8Array.of(0xaa, 0xbb),
};
const REQUEST: ForwardRequest = { term: 9, timeoutMs: 258, appends: [APPEND] };
const REQUEST_BYTES = bytesOf(
  "0900000000000000 02010000 01000000",
  "01 1f 0200c3a9 0100000001000000",
  "0200000000000000 03000000 04000000",
  "0500000000000000 0600000000000000",
  "02006162 010074 07000000 01 02000000aabb",
);

test("a request has the released bytes", () => {
  assert.deepEqual(encodeForwardRequest(REQUEST), REQUEST_BYTES);
  assert.deepEqual(decodeForwardRequest(REQUEST_BYTES), REQUEST);
});

test("batches for several topics have the released bytes", () => {
  const batches = [{ to: TO, expectedOffset: 8, batch: Uint8Array.of(0xcc) }];
  const bytes = bytesOf("010074 07000000 01", "01 0800000000000000 01000000cc");
  assert.deepEqual(encodeTargetedBatches(batches), bytes);
  assert.deepEqual(decodeTargetedBatches(bytes), batches);
  assert.notEqual(decodeTargetedBatches(bytes)[0]?.batch.buffer, bytes.buffer);
});

test("results have the released bytes", () => {
  const answer = { baseOffset: 1, recordCount: 2, term: 3, timestampMs: 4, duplicate: true };
  const answerHex = "0100000000000000 02000000 0300000000000000 0400000000000000 01";
  const results: ForwardResult[] = [
    { kind: "appended", response: answer },
    { kind: "appended", response: { ...answer, topicEpoch: 5 } },
    { kind: "producer", identity: { id: 6, epoch: 7 } },
    { kind: "appendedAll", batches: [{ baseOffset: 8, topicEpoch: 9 }] },
  ];
  const bytes = bytesOf(
    `00 ${answerHex}`,
    `04 ${answerHex} 0500000000000000`,
    "01 0600000000000000 07000000",
    "03 01000000 0800000000000000 0900000000000000",
  );
  assert.deepEqual(encodeForwardResults(results), bytes);
  assert.deepEqual(decodeForwardResults(bytes, results.length), results);
});

test("a byte order mark at the start of a subject reaches the leader", () => {
  const request = { ...REQUEST, appends: [{ ...APPEND, subject: "\uFEFFadmin" }] };
  assert.deepEqual(decodeForwardRequest(encodeForwardRequest(request)), request);
});

test("an invalid name of a topic is still invalid on the leader, and fits into the counted size", () => {
  for (const topic of ["x".repeat(250), "x".repeat(70_000), "€".repeat(249), "\uFEFFt"]) {
    const to = { ...TO, topic };
    const append = { ...APPEND, to };
    const bytes = encodeForwardRequest({ ...REQUEST, appends: [append] });
    assert.ok(bytes.length <= 16 + forwardedBytes(append));
    const body = encodeTargetedBatches([{ to, expectedOffset: undefined, batch: APPEND.body }]);
    for (const each of [...decodeForwardRequest(bytes).appends, ...decodeTargetedBatches(body)]) {
      assert.equal(each.to?.topic.slice(0, 249), topic.slice(0, 249));
      assert.equal(isTopicName(each.to.topic), false);
    }
  }
});

test("the body of a request is not copied when it is decoded", () => {
  assert.equal(decodeForwardRequest(REQUEST_BYTES).appends[0]?.body.buffer, REQUEST_BYTES.buffer);
});

test("truncated bytes, extra bytes and numbers above 2^53 are rejected", () => {
  for (let length = 0; length < REQUEST_BYTES.length; length++) {
    assert.throws(() => decodeForwardRequest(REQUEST_BYTES.subarray(0, length)), MALFORMED);
  }
  assert.throws(() => decodeForwardRequest(Uint8Array.of(...REQUEST_BYTES, 0)), MALFORMED);
  assert.throws(() => decodeForwardRequest(REQUEST_BYTES.with(6, 0x20)), MALFORMED);
  assert.throws(() => decodeForwardResults(Uint8Array.of(5), 1), MALFORMED);
});

test("what a target assumes is forwarded", () => {
  const plain = { topic: "orders", partition: 2, create: true };
  const body = Uint8Array.of(1, 2, 3);
  const appendsTo = (to: typeof plain): ForwardedAppend[] => {
    const fields = { subject: "", expectedOffset: undefined, stamp: undefined, stream: undefined };
    return [
      { ...fields, kind: "batch", to, body },
      { ...fields, kind: "batches", body: encodeTargetedBatches([{ to, batch: body }]) },
    ];
  };
  const encoded = (appends: ForwardedAppend[]): Uint8Array =>
    encodeForwardRequest({ term: 1, timeoutMs: 1, appends });
  const counted = { ...plain, partitionCount: 5, assumesPriorities: false };
  const [one, several] = decodeForwardRequest(encoded(appendsTo(counted))).appends;
  assert.deepEqual(one?.to, counted);
  assert.deepEqual(decodeTargetedBatches(several?.body ?? body)[0]?.to, counted);
});
