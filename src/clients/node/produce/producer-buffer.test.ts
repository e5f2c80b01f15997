import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../index.ts";
import * as limits from "../limits.ts";
import { FakeLogServer, type IncomingBatch } from "../testing/fake-log-server.ts";

function answer(batch: IncomingBatch): void {
  batch.append();
  batch.respond();
}

/** Sends empty records until the buffer is full; returns the number of accepted records. */
async function countTaken(bufferBytesMax: number): Promise<number> {
  await using server = await FakeLogServer.start();
  const held: IncomingBatch[] = [];
  server.onBatch = (batch) => held.push(batch);
  await using client = connect(server.address);
  const producer = client.producer({ bufferBytesMax });
  await producer.identify();
  let taken = 0;
  while (taken < 1_000_000 && producer.trySend({ value: null }) !== undefined) taken += 1;
  const waiting = producer.send({ value: null });
  server.onBatch = answer;
  for (const batch of held) answer(batch);
  // Responses free space in the buffer.
  const { ack } = await waiting;
  await ack;
  await producer.close();
  return taken;
}

test("a producer's buffer limits the number of records, in proportion to its size", async () => {
  const { producerBufferBytesMax, producerBufferRecordsMax } = limits;
  assert.equal(await countTaken(producerBufferBytesMax), producerBufferRecordsMax);
  assert.equal(await countTaken(2 * producerBufferBytesMax), 2 * producerBufferRecordsMax);
});
