import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { freeingWrite } from "./freeing-write.ts";

const BYTES = 100_000;

function framed(): Buffer {
  const message = Buffer.alloc(BYTES);
  message.writeUInt32BE(BYTES - 5, 1);
  return message;
}

/** Writes a chunk, and returns its length after the write has ended. */
async function lengthAfter(
  chunk: Buffer,
  { isReset = false, isWriting = false } = {},
): Promise<number> {
  let finish = (): void => assert.fail("the write has not started");
  const stream = new Duplex({ write: (_chunk, _encoding, callback) => (finish = callback) });
  stream.write = freeingWrite(() => isWriting);
  const written = new Promise((resolve) => stream.write(chunk, resolve));
  assert.equal(chunk.length, BYTES, "the chunk is intact during its write");
  if (isReset) stream.destroy();
  finish();
  await written;
  return chunk.length;
}

test("a message is freed when it is sent, even while the socket writes others", async () => {
  assert.equal(await lengthAfter(framed(), { isWriting: true }), 0);
});

test("the message of a reset stream is freed, unless the socket may still be writing it", async () => {
  assert.equal(await lengthAfter(framed(), { isReset: true }), 0);
  assert.equal(await lengthAfter(framed(), { isReset: true, isWriting: true }), BYTES);
});

test("a chunk that is not a framed copy is kept", async () => {
  assert.equal(await lengthAfter(Buffer.alloc(BYTES)), BYTES);
  const slice = Buffer.concat([framed(), Buffer.alloc(1)]).subarray(0, BYTES);
  assert.equal(await lengthAfter(slice), BYTES);
});
