/** Several requests in one message of ProduceBatches. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { largeWhenInflated } from "../../../test/support/compressed.ts";
import { collect, LogServer } from "../../../test/support/log-server.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import {
  ProduceBatchRequestSchema,
  ProduceBatchResponseSchema,
} from "../../../test/support/gen/log/v1/log_pb.ts";
import * as api from "#api/codecs";
import { encodeBatch } from "#base";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

const BATCH = encodeBatch([{ value: null }], { nowMs: 1 });
const requestOf = (batch: Uint8Array = BATCH): Buffer =>
  api.encodeProduceBatchRequest({ batch, log: "", expectedOffset: undefined });
const several = (count: number, batch?: Uint8Array): Buffer =>
  api.encodeSeveral(Array.from({ length: count }, () => requestOf(batch)));

/** The offsets in each message of the server, and the code of its error. */
async function exchange(server: LogServer, messages: readonly Uint8Array[]) {
  const stream = server.client().bidirectional("ProduceBatches");
  const collected = collect(stream);
  for (const message of messages) stream.write(Buffer.from(message));
  stream.end();
  const { messages: answers, error } = await collected;
  const offsets = answers.map((message) =>
    api.decodeBatchResponses(message).responses.map(({ baseOffset }) => baseOffset),
  );
  return { answers, offsets, error };
}

test("the first answer offers it, and answers share a message only after requests have", async () => {
  await using server = await LogServer.start(await ServedLog.start());
  const single = await exchange(server, [requestOf(), requestOf()]);
  assert.deepEqual(
    single.answers
      .map((message) => fromBinary(ProduceBatchResponseSchema, message))
      .map(({ acceptsSeveral, recordCount }) => [acceptsSeveral, recordCount]),
    [
      [true, 1],
      [false, 1],
    ],
  );
  const request = create(ProduceBatchRequestSchema, {
    several: [{ batch: BATCH }, { batch: BATCH }],
  });
  const { answers, offsets } = await exchange(server, [
    toBinary(ProduceBatchRequestSchema, request),
  ]);
  assert.deepEqual(offsets, [[2, 3]]);
  assert.equal(fromBinary(ProduceBatchResponseSchema, answers[0] as Buffer).several.length, 2);
});

test("more requests than a stream may have unanswered keep their order", async () => {
  await using server = await LogServer.start(await ServedLog.start());
  const { offsets, error } = await exchange(server, [
    several(500),
    several(500),
    several(500),
    requestOf(),
  ]);
  assert.equal(error, undefined);
  assert.deepEqual(offsets.flat(), [...Array(1_501).keys()]);
});

test("a failed request ends the stream after the answers to those before it", async () => {
  const log = await ServedLog.start();
  await using server = await LogServer.start(log);
  const message = api.encodeSeveral([requestOf(), Buffer.alloc(0), requestOf()]);
  const { offsets, error } = await exchange(server, [message, requestOf()]);
  assert.deepEqual([offsets, log.highWatermark], [[[0]], 1]);
  assert.match(error?.message ?? "", /has no batch/);
});

test("no batch is dropped silently: other fields, nesting and too many are rejected", async () => {
  const log = await ServedLog.start();
  await using server = await LogServer.start(log);
  for (const [message, reason] of [
    [Buffer.concat([requestOf(), several(1)]), /only field/],
    [Buffer.concat([several(1), requestOf()]), /only field/],
    [api.encodeSeveral([several(1)]), /only field/],
    [several(baseLimits.severalBatchesMax + 1), /more than 512/],
  ] as const) {
    assert.match((await exchange(server, [message])).error?.message ?? "", reason);
  }
  assert.equal(log.highWatermark, 0);
});

test("reading pauses within a message whose batches decompress to too many bytes", async () => {
  const log = await ServedLog.start();
  await using server = await LogServer.start(log);
  let running = 0;
  let runningMax = 0;
  log.appendBatch = async () => {
    runningMax = Math.max(runningMax, ++running);
    await nextTurn();
    running -= 1;
    return { baseOffset: 0, recordCount: 1, term: 1, timestampMs: 1, duplicate: false };
  };
  const { offsets } = await exchange(server, [several(12, largeWhenInflated())]);
  assert.equal(offsets.flat().length, 12);
  assert.ok((runningMax - 1) * baseLimits.inflatedBatchBytesMax <= limits.streamInflatedBytesMax);
});
