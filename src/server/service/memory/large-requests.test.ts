import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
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
  return { requests, enter, started, timers };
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

test("an aborted wait gives up its place", async () => {
  const { requests, enter, started } = limitedTo(10);
  const first = enter("first", 10);
  const controller = new AbortController();
  const aborted = requests.wait("aborted", 10, controller.signal);
  enter("last", 10);
  controller.abort();
  await assert.rejects(aborted, { code: "CANCELLED" });
  first.end();
  assert.deepEqual(started, ["last"]);
});

test("a response does not wait behind all queued loads", async () => {
  const { requests } = limitedTo(10);
  const events: string[] = [];
  const poll = async (name: string): Promise<void> => {
    await requests.load("", 10, async () => void events.push(await nextTurn(`load ${name}`)));
    const turn = await requests.wait("", 10);
    events.push(`send ${name}`);
    turn.end();
  };
  await Promise.all(["a", "b", "c", "d"].map(poll));
  assert.ok(events.indexOf("send a") < events.indexOf("load c"), events.join());
});

test("a large commit delays the next turn even after the request's own turn has expired", async () => {
  const bytes = 15 * 2 ** 20;
  const { requests, enter, started, timers } = limitedTo(bytes);
  enter("forwarded", bytes);
  enter("next", bytes);
  await requests.committing(bytes, async () => {
    await nextTurn();
    for (const expire of [...timers]) expire();
    assert.deepEqual(started, []);
  });
  assert.deepEqual(started, ["next"]);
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
