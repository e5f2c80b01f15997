import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "#base";
import { LargeRequests } from "./large-requests.ts";
import { Holding, Meter } from "./meter.ts";

function limitedTo(bytesMax: number) {
  const timers = new Set<() => void>();
  const after: Clock["after"] = (_ms, callback) => {
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  const requests = new LargeRequests(bytesMax, { now: () => 0, monotonic: () => 0, after });
  const started: string[] = [];
  const enter = (subject: string, bytes: number) =>
    requests.enter({ subject }, bytes, () => started.push(subject));
  return { enter, started, timers };
}

test("requests run together while they fit, and an oversized one runs alone", () => {
  const { enter, started } = limitedTo(10);
  const turns = [enter("a", 5), enter("b", 5), enter("oversized", 20), enter("c", 1)];
  assert.deepEqual(
    turns.map(({ isWaiting }) => isWaiting),
    [false, false, true, true],
  );
  turns[0]?.end();
  turns[0]?.end();
  assert.deepEqual(started, []);
  turns[1]?.end();
  assert.deepEqual(started, ["oversized"]);
  turns[2]?.end();
  assert.deepEqual(started, ["oversized", "c"]);
});

test("stalled requests expire, and principals take turns", () => {
  const { enter, started, timers } = limitedTo(10);
  for (let count = 0; count < 4; count++) enter("greedy", 10);
  enter("other", 10);
  for (let count = 0; count < 2; count++) [...timers][0]?.();
  assert.deepEqual(started, ["greedy", "other"]);
  assert.equal(timers.size, 1);
});

test("a call that ends gives up its turn and its wait", (t) => {
  const account = new Meter({ bytesMax: 40 }).open(() => undefined);
  const stream = new Holding(account, 1);
  const other = new Holding(account, 1);
  const onStart = t.mock.fn();
  for (const call of [stream, stream, other]) call.beginLarge({ subject: "" }, 10, onStart);
  assert.ok(stream.awaitsTurn && other.awaitsTurn);
  stream.end();
  assert.equal(other.awaitsTurn, false);
  assert.equal(onStart.mock.callCount(), 1);
  other.end();
});
