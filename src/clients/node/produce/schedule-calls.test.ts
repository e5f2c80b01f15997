import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { Deferred, onAbort, ProglogError } from "#base";
import type { Connection } from "../connection/connection.ts";
import { WorkStreams } from "../consume/work-streams.ts";
import * as limits from "../limits.ts";
import { ScheduleCalls } from "./schedule-calls.ts";

/** Unary calls succeed immediately, and those on a stream end when the test ends them. One job has been accepted. */
async function busyClient(t: TestContext) {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const streamed: { response: Deferred<Buffer>; signal: AbortSignal }[] = [];
  t.mock.method(WorkStreams.prototype, "call", (_request: Buffer, signal: AbortSignal) => {
    const response = new Deferred<Buffer>();
    onAbort(signal, (error) => response.reject(error));
    streamed.push({ response, signal });
    return response.promise;
  });
  const throttled = { totalMs: 0 };
  const calls = new ScheduleCalls({
    throttled: { appends: throttled },
    unary: () => Promise.resolve([]),
    timeoutMessage: () => "timed out",
  } as unknown as Connection);
  const send = () => calls.send(Buffer.alloc(0), 1_000, true);
  const pass = (ms: number): void => {
    nowMs += ms;
    t.mock.timers.tick(ms);
  };
  await send();
  return { streamed, throttled, send, pass };
}

test("a response on the stream ends its timeout, and a pause ends the use of the stream", async (t) => {
  const { streamed, send, pass } = await busyClient(t);
  const sent = send();
  streamed[0]?.response.resolve(Buffer.alloc(0));
  await sent;
  pass(Math.max(1_000, limits.workStreamIdleMs));
  void send();
  assert.deepEqual(
    streamed.map(({ signal }) => signal.aborted),
    [false],
  );
});

test("after an error on the stream, the next attempt is a unary call", async (t) => {
  const { streamed, send } = await busyClient(t);
  const sent = send();
  streamed[0]?.response.reject(new ProglogError("UNAVAILABLE", "reset"));
  await assert.rejects(sent, /reset/);
  void send();
  assert.equal(streamed.length, 1);
});

test("a quota postpones the timeout of a call on the stream", async (t) => {
  const { streamed, throttled, send, pass } = await busyClient(t);
  const sent = send();
  throttled.totalMs = 500;
  pass(1_000);
  assert.equal(streamed[0]?.signal.aborted, false);
  pass(500);
  await assert.rejects(sent, { code: "DEADLINE_EXCEEDED" });
});
