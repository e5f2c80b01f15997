import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { InFlightAppends } from "#server/service";
import { ProduceCall } from "./produce-call.ts";
import type { DuplexCall } from "./produce-call.ts";

const MiB = 2 ** 20;

/** A stream whose first message fills the server's limit, and whose second one waits. */
async function waitingStream(t: TestContext) {
  const inFlight = new InFlightAppends(MiB);
  const waits = t.mock.method(inFlight, "wait").mock;
  const stream = Object.assign(new PassThrough({ objectMode: true }), {
    getHost: () => "",
    getPeer: () => "peer",
  });
  const onMessage = t.mock.fn((message: Buffer) => call.count(message.length));
  const call: ProduceCall = new ProduceCall(
    stream as unknown as DuplexCall,
    { inFlight, statusOf: () => assert.fail() },
    { onMessage, onEnd: () => undefined, onClose: () => undefined },
  );
  for (let count = 0; count < 2; count++) stream.write(Buffer.alloc(MiB));
  await nextTurn();
  const [waiting = assert.fail()] = waits.calls[0]?.arguments ?? [];
  assert.deepEqual([onMessage.mock.callCount(), call.isReading], [1, false]);
  return { stream, call, onMessage, resume: t.mock.method(waiting, "resume").mock };
}

test("a stream continues after a release, and its own limits apply again", async (t) => {
  const { call, onMessage } = await waitingStream(t);
  call.release(MiB);
  await nextTurn();
  assert.deepEqual([onMessage.mock.callCount(), call.isReading], [2, true]);
  call.count(100 * MiB);
  call.readOrHold();
  assert.equal(call.isReading, false);
});

test("a cancelled stream no longer waits for the server's limit", async (t) => {
  const { stream, call, resume } = await waitingStream(t);
  stream.emit("cancelled");
  call.release(MiB);
  await nextTurn();
  assert.equal(resume.callCount(), 0);
});
