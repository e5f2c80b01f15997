import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { context, createContextKey, ROOT_CONTEXT } from "@opentelemetry/api";
import { ProglogError } from "#base";
import { TokenSource } from "../../core/token-source.ts";
import * as limits from "../limits.ts";
import { PooledStream, type StreamParts } from "./pooled-stream.ts";
import { StreamPool } from "./stream-pool.ts";
import { TransportCall } from "./transport-call.ts";

const EMPTY = Buffer.alloc(0);

class FakeCall extends EventEmitter {
  requests = 0;
  state: "open" | "ended" | "cancelled" = "open";

  write(): void {
    this.requests += 1;
  }

  end(): void {
    this.state = "ended";
  }
}

/** Unary calls succeed immediately, and those on a stream when the test responds. One call has succeeded. */
async function start(t: TestContext, tokens?: TokenSource) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const now = t.mock.method(performance, "now", () => Date.now());
  const transport = { isOpen: true, ref: () => undefined, unref: () => undefined };
  t.mock.method(TransportCall, "of", () => transport);
  const calls: FakeCall[] = [];
  const throttled = { totalMs: 0 };
  const pool = new StreamPool({
    open: () => {
      const call = new FakeCall();
      calls.push(call);
      const token = tokens?.forCall();
      void token?.get();
      const release = (): void => void (call.state = "cancelled");
      return new PooledStream({ call, release, routing: {}, token } as unknown as StreamParts);
    },
    throttled,
    errorOf: (caught) => ProglogError.from(caught),
    timeoutMessage: () => "timed out",
  });
  const send = (options: { signal?: AbortSignal; latestMs?: number } = {}): Promise<string> =>
    pool.call(
      EMPTY,
      { timeoutMs: 1_000, ...options },
      () => "stream",
      () => Promise.resolve("unary"),
    );
  const respond = (): void => calls.forEach((call) => call.emit("data", EMPTY));
  const round = (options = {}): Promise<string> => {
    const sent = send(options);
    respond();
    return sent;
  };
  assert.equal(await send(), "unary");
  const states = (): string[] => calls.map(({ state }) => state);
  const pass = (ms: number): void => t.mock.timers.tick(ms);
  return { calls, throttled, transport, send, respond, round, states, pass, now };
}

test("a stream is reused until it has been idle for long, and the next call is unary", async (t) => {
  const { round, states, pass } = await start(t);
  assert.equal(await round(), "stream");
  pass(limits.streamIdleMs - 1);
  assert.deepEqual([await round(), states()], ["stream", ["open"]]);
  pass(limits.streamIdleMs);
  assert.deepEqual([states(), await round()], [["ended"], "unary"]);
});

test("a stream is replaced when it is old, or its connection is closing", async (t) => {
  const { transport, round, states, now } = await start(t);
  await round();
  t.mock.getter(PooledStream.prototype, "idleMs", () => 0);
  now.mock.mockImplementation(() => 0);
  t.mock.timers.setTime(limits.streamAgeMsMax);
  await round();
  assert.deepEqual(states(), ["ended", "open"]);
  transport.isOpen = false;
  await round();
  assert.deepEqual(states(), ["ended", "ended", "ended"]);
});

test("a stream is replaced when its token is due for renewal", async (t) => {
  let count = 0;
  const supply = { name: "", fetch: () => `token-${++count}`, first: "token-0", ageMsMax: 100 };
  const clock = { now: () => nowMs, monotonic: () => nowMs, after: () => () => undefined };
  let nowMs = 0;
  const tokens = new TokenSource(supply, { warnings: { once: () => undefined }, clock });
  const { round, states } = await start(t, tokens);
  await round();
  await round();
  assert.deepEqual([states(), count], [["open"], 0]);
  nowMs = 100;
  await round();
  assert.deepEqual([states(), count], [["ended", "open"], 1]);
});

test("surplus streams end after a burst", async (t) => {
  const { send, respond, states, pass } = await start(t);
  const sent = Array.from({ length: limits.idleStreamsMax + 3 }, () => send());
  respond();
  await Promise.all(sent);
  pass(limits.streamBurstMs);
  assert.equal(states().filter((state) => state === "open").length, limits.idleStreamsMax);
});

test("after an error on the stream, the next attempt is a unary call", async (t) => {
  const { calls, send } = await start(t);
  const sent = send();
  calls[0]?.emit("error", new ProglogError("UNAVAILABLE", "reset"));
  await assert.rejects(sent, { message: "reset", details: {} });
  assert.equal(await send(), "unary");
});

test("an abort cancels the stream", async (t) => {
  const { send, states } = await start(t);
  const abort = new AbortController();
  const sent = send({ signal: abort.signal });
  abort.abort();
  await assert.rejects(sent, { code: "CANCELLED" });
  assert.deepEqual(states(), ["cancelled"]);
});

test("a quota postpones the timeout of a call on the stream", async (t) => {
  const { throttled, send, states, pass } = await start(t);
  const sent = send();
  throttled.totalMs = 500;
  pass(1_000);
  assert.deepEqual(states(), ["open"]);
  pass(500);
  await assert.rejects(sent, { code: "DEADLINE_EXCEEDED" });
  assert.deepEqual(states(), ["cancelled"]);
});

test("a call is unary if the server must observe its deadline, or if it is traced and alone", async (t) => {
  const { round, pass } = await start(t);
  assert.equal(await round({ latestMs: 1_000 }), "unary");
  t.mock.method(context, "active", () => ROOT_CONTEXT.setValue(createContextKey("trace"), "1"));
  assert.equal(await round(), "stream");
  pass(limits.streamBurstMs);
  assert.equal(await round(), "unary");
});
