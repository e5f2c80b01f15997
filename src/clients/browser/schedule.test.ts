import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Deferred, limits } from "#base";
import { Endpoint } from "./endpoint.ts";
import { produceScheduled } from "./schedule.ts";

/** A client whose requests stay open until the test responds. */
function client() {
  const requests: { count: number; signal: AbortSignal; respond: () => void }[] = [];
  const fetch: typeof globalThis.fetch = (_url, init) => {
    const { changes } = JSON.parse(init?.body as string) as { changes: unknown[] };
    const response = new Deferred<Response>();
    const respond = (): void =>
      response.resolve(Response.json({ results: changes.map(() => ({})) }));
    requests.push({ count: changes.length, signal: init?.signal as AbortSignal, respond });
    return response.promise;
  };
  const endpoint = new Endpoint("http://127.0.0.1:1", { fetch });
  const produce = (jobId: string, signal?: AbortSignal) =>
    produceScheduled(endpoint, { topic: "jobs" }, { value: "x" }, { jobId, signal, delayMs: 0 });
  return { requests, produce };
}

test("jobs that start together share a request, and a later job does not wait for it", async () => {
  const { requests, produce } = client();
  const calls = [produce("a"), produce("b")];
  await nextTurn();
  calls.push(produce("c"));
  await nextTurn();
  assert.deepEqual(
    requests.map(({ count }) => count),
    [2, 1],
  );
  for (const { respond } of requests) respond();
  await Promise.all(calls);
});

test("a job does not join a batch that is already being sent in pieces", async () => {
  const { requests, produce } = client();
  const ids = Array.from({ length: limits.scheduleChangesMax + 1 }, (_, at) => `job-${at}`);
  for (const id of ids) void produce(id);
  await nextTurn();
  void produce("late");
  await nextTurn();
  assert.deepEqual(
    requests.map(({ count }) => count),
    [limits.scheduleChangesMax, 1],
  );
});

test("a shared request is aborted only when its last caller has aborted", async () => {
  const { requests, produce } = client();
  const callers = ["a", "b"].map((jobId) => {
    const controller = new AbortController();
    return { controller, call: produce(jobId, controller.signal) };
  });
  await nextTurn();
  for (const { controller, call } of callers) {
    assert.equal(requests[0]?.signal.aborted, false);
    controller.abort();
    await assert.rejects(call, { code: "CANCELLED" });
  }
  assert.equal(requests[0]?.signal.aborted, true);
});

test("a finished call leaves no listener on its signal", async () => {
  const { requests, produce } = client();
  const { signal } = new AbortController();
  const call = produce("a", signal);
  await nextTurn();
  assert.notDeepEqual(getEventListeners(signal, "abort"), []);
  requests[0]?.respond();
  await call;
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});
