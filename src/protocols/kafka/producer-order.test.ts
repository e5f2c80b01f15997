import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch, ProglogError, readBatchHeader } from "#base";
import type { BatchHeader } from "#base";
import { ProducerOrder } from "./producer-order.ts";

function headerOf(sequence: number, epoch = 0, id = 7): BatchHeader {
  const stamp = id < 0 ? undefined : { id, epoch, sequence };
  return readBatchHeader(encodeBatch([{ value: null }], { nowMs: 1, stamp }));
}

const rejection = new ProglogError("NOT_LEADER", "there is no leader", { notAppended: true });

test("after a refused batch, later ones in flight are refused until it returns", () => {
  const order = new ProducerOrder();
  const first = order.begin("t/0", headerOf(0)).stream;
  const second = order.begin("t/0", headerOf(1)).stream;
  assert.equal(first, second);
  order.end("t/0", headerOf(0), first, rejection);
  const third = order.begin("t/0", headerOf(2));
  assert.deepEqual([third.stream?.failed, third.rejection], [rejection, rejection]);
  order.end("t/0", headerOf(1), second, rejection);
  order.end("t/0", headerOf(2), second, rejection);
  const again = order.begin("t/0", headerOf(0));
  assert.deepEqual(again, { stream: {}, rejection: undefined });
  assert.equal(order.begin("t/0", headerOf(1)).stream, again.stream);
});

test("a later batch decides whether another leader has the refused one", () => {
  const order = new ProducerOrder();
  const { stream: first } = order.begin("t/0", headerOf(0));
  order.end("t/0", headerOf(0), first, rejection);
  const missing = order.begin("t/0", headerOf(1));
  assert.deepEqual(missing, { stream: {}, rejection });
  order.end("t/0", headerOf(1), missing.stream, rejection);
  const stored = order.begin("t/0", headerOf(2));
  assert.deepEqual(stored, { stream: {}, rejection });
  order.end("t/0", headerOf(2), stored.stream);
  assert.deepEqual(order.begin("t/0", headerOf(3)), { stream: {}, rejection: undefined });
});

test("a stored batch does not end the rejection of the one after it", () => {
  const order = new ProducerOrder();
  const { stream } = order.begin("t/0", headerOf(0));
  order.begin("t/0", headerOf(1));
  order.end("t/0", headerOf(1), stream, rejection);
  order.end("t/0", headerOf(0), stream);
  assert.equal(order.begin("t/0", headerOf(2)).rejection, rejection);
});

test("a new epoch begins again, and other partitions are not concerned", () => {
  const order = new ProducerOrder();
  const { stream } = order.begin("t/0", headerOf(5));
  order.end("t/0", headerOf(5), stream, rejection);
  assert.equal(order.begin("t/1", headerOf(5)).rejection, undefined);
  assert.equal(order.begin("t/0", headerOf(0, 1)).rejection, undefined);
  assert.equal(order.begin("t/0", headerOf(0, 0, -1)).stream, undefined);
});
