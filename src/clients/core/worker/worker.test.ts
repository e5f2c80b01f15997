import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import {
  encodeTexts,
  type ErrorCode,
  type Lease,
  limits,
  ProglogError,
  seededRandom,
  type WorkRequest,
  type WorkResponse,
} from "#base";
import type { ConsumerOptions, Delivery } from "./consumer-types.ts";
import { GroupConsumer } from "./group-consumer.ts";
import type { KeptLeases, LeaseKeeper } from "./ports.ts";

interface Call {
  readonly request: WorkRequest;
  readonly signal: AbortSignal;
  /** The results as `lease outcome offset`. */
  readonly results: string[];
  answer(leases?: Lease[], more?: Partial<WorkResponse>): Promise<void>;
  fail(code: ErrorCode): Promise<void>;
}

/** A consumer whose calls the test responds to. */
class Script {
  readonly clock = new ManualClock();
  readonly warnings: string[] = [];
  readonly calls: Call[] = [];
  readonly consumer: GroupConsumer;
  isRunning = false;
  /** The calls that only leave the group, which get an immediate response. */
  leaves = 0;
  readonly #requestIds = new Set<string>();
  /** Time that has passed without timers, as in a handler that blocks. */
  blockedMs = 0;

  constructor(options: ConsumerOptions = {}, keeper?: LeaseKeeper) {
    this.consumer = new GroupConsumer(
      {
        work: (request, signal) => this.#work(request, signal),
        clock: {
          now: () => this.clock.now(),
          monotonic: () => this.clock.monotonic() + this.blockedMs,
          after: (ms, callback) => this.clock.after(ms, callback),
        },
        leaseKeeper: keeper && (() => keeper),
        random: seededRandom(1),
        warn: (text) => this.warnings.push(text),
        inBytes: (record) => encodeTexts(record, (text) => Buffer.from(text)),
        started: () => {
          this.isRunning = true;
          return () => (this.isRunning = false);
        },
      },
      "orders",
      "billing",
      options,
    );
  }

  async pass(ms = 0): Promise<void> {
    await turn();
    for (const step of [ms, 0, 0, 0]) {
      this.clock.advance(step);
      await turn();
    }
  }

  /** The only new call. */
  async call(afterMs = 0): Promise<Call> {
    await this.pass(afterMs);
    assert.equal(this.calls.length, 1, JSON.stringify(this.calls.map(({ results }) => results)));
    return this.calls.pop() as Call;
  }

  #work(request: WorkRequest, signal: AbortSignal): Promise<WorkResponse> {
    const { requestId, maxLeases, results } = request;
    if (!this.#requestIds.has(requestId) && maxLeases + results.length === 0) {
      this.leaves += 1;
      return Promise.resolve({ leases: [], refused: [], lagRecords: 1 });
    }
    this.#requestIds.add(requestId);
    return new Promise((resolve, reject) => {
      this.calls.push({
        request,
        signal,
        results: request.results.map((each) => `${each.lease} ${each.outcome} ${each.offset}`),
        answer: (leases = [], more = {}) => {
          resolve({ leases, refused: [], lagRecords: 1, topicEpoch: 7, ...more });
          return this.pass();
        },
        fail: (code) => {
          reject(new ProglogError(code, `the server said ${code}`));
          return this.pass();
        },
      });
    });
  }
}

function lease(name: string, ...offsets: number[]): Lease {
  const records = offsets.map((offset) => {
    const value = Buffer.from(`{"n":${offset}}`);
    return { offset, term: 1, timestampMs: 1, key: null, value, headers: [] };
  });
  return { lease: name, topic: "orders", partition: 0, attempt: 1, records };
}

function refusal(name: string, code: ErrorCode = "LEASE_LOST"): Partial<WorkResponse> {
  return { refused: [{ lease: name, error: new ProglogError(code, "refused") }] };
}

/** Handlers that wait until the test ends them. */
function gated(): {
  handler: (record: Delivery) => Promise<void>;
  records: Delivery[];
  ends: { resolve(): void; reject(error: unknown): void }[];
} {
  const records: Delivery[] = [];
  const ends: { resolve(): void; reject(error: unknown): void }[] = [];
  const handler = (record: Delivery): Promise<void> => {
    records.push(record);
    return new Promise((resolve, reject) => ends.push({ resolve, reject }));
  };
  return { handler, records, ends };
}

test("run leases only for free slots, and sends the results of a turn with the next request", async () => {
  const script = new Script();
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 3 });
  const first = await script.call();
  assert.deepEqual([first.request.maxLeases, first.request.waitMs], [3, 5_000]);
  assert.deepEqual([first.request.settings.order, first.request.settings.attempts], ["key", 10]);
  await first.answer([lease("a", 0), lease("b", 1)]);
  assert.deepEqual(records[1]?.json(), { n: 1 });
  assert.equal((await script.call()).request.maxLeases, 1);

  for (const end of ends) end.resolve();
  const { results, request } = await script.call();
  assert.deepEqual(results, ["a done 0", "b done 1"]);
  assert.deepEqual([request.maxLeases, request.waitMs, request.topicEpoch], [2, 0, 7]);
});

test("a handler can throw anything, postpone and reject; only a finished record has outputs", async () => {
  const script = new Script();
  const circular: Record<string, unknown> = {};
  circular["self"] = circular;
  const thrown: unknown[] = [new TypeError("x".repeat(999)), undefined, circular, Symbol("s")];
  const reused = Buffer.from("kept");
  let last!: Delivery;
  void script.consumer.run((record) => {
    last = record;
    record.produce("out", { value: record.offset === 6 ? reused : "dropped" });
    if (record.offset < 4) throw thrown[record.offset];
    if (record.offset === 4) record.postpone(1.5);
    if (record.offset === 5) record.reject("bad");
    if (record.offset === 6) reused.fill(0);
  });
  await (await script.call()).answer([0, 1, 2, 3, 4, 5, 6].map((n) => lease(`l${n}`, n)));
  const results = script.calls.flatMap(({ request }) => request.results);
  const of = (offset: number): (typeof results)[number] | undefined =>
    results.find((result) => result.offset === offset);
  assert.deepEqual(
    [0, 1, 2, 3, 4, 5, 6].map((n) => of(n)?.outcome),
    ["fail", "fail", "fail", "fail", "release", "reject", "done"],
  );
  assert.deepEqual([of(4)?.delayMs, of(5)?.error], [2, "bad"]);
  assert.match(of(0)?.error ?? "", /^TypeError: x{100,900} \(at /);
  assert.ok(String(of(0)?.error).length <= limits.laneErrorBytesMax);
  const outputs = results.flatMap((result) => result.outputs ?? []);
  assert.deepEqual(outputs[0]?.record.value, new TextEncoder().encode("kept"));
  assert.equal(outputs.length, 1);
  assert.equal(script.warnings.length, 4);
  assert.match(script.warnings[0] ?? "", /TypeError: x+ \(at .*worker\.test\.ts/);
  assert.match(
    script.warnings[1] ?? "",
    /offset 1 .* attempt 1 .*"orders.billing.dead" after 10 failures\): undefined/,
  );
  assert.throws(() => last.produce("out", { value: "" }), /after the handler .* had returned/);
});

test("warnings about records are limited, and an onError that throws stops nothing", async () => {
  const script = new Script();
  const fail = (): Promise<never> => Promise.reject(new Error("down"));
  void script.consumer.run(fail, { concurrency: 30, onError: fail });
  await (await script.call()).answer(Array.from({ length: 30 }, (_, n) => lease(`l${n}`, n)));
  assert.equal((await script.call()).results.length, 30);
  assert.equal(script.warnings.length, limits.workerWarningsMax + 1);
  assert.match(script.warnings[0] ?? "", /onError threw Error: down/);
});

test("outputs are checked at once, and calls stay within their limits", async () => {
  const script = new Script();
  const value = new Uint8Array(600_000);
  void script.consumer.run(
    (record) => {
      assert.throws(() => record.produce("default", { value }), /cannot receive outputs/);
      assert.throws(() => record.produce("a b", { value }), /not a valid topic name/);
      assert.throws(() => record.produce("out", { value }, { partition: -1 }), /partition must/);
      record.produce("out", { value });
      assert.throws(() => record.produce("out", { value }), { code: "BATCH_TOO_LARGE" });
    },
    { concurrency: 2 },
  );
  await (await script.call()).answer([lease("a", 0), lease("b", 1)]);
  const first = await script.call();
  assert.deepEqual([first.results, first.request.maxLeases], [["a done 0"], 1]);
  await first.answer([lease("c", 2)]);
  assert.deepEqual((await script.call()).results, ["b done 1"]);
});

test("a failed call is repeated as it was, with one warning for a long outage", async () => {
  const script = new Script();
  void script.consumer.run(() => undefined, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0)]);
  const first = await script.call();
  let call = first;
  for (const code of ["NOT_LEADER", "UNAVAILABLE", "RESOURCE_EXHAUSTED"] as const) {
    await call.fail(code);
    call = await script.call(4_000);
    assert.deepEqual(call.request, first.request);
  }
  await script.pass(limits.workTimeoutMs);
  assert.ok(call.signal.aborted);
  assert.deepEqual((await script.call(1_000)).request, first.request);
  assert.equal(script.warnings.length, 1);
  assert.match(script.warnings[0] ?? "", /still retrying: the server said RESOURCE_EXHAUSTED/);
});

test("a slow handler keeps its lease; a refusal aborts its signal, and its late done is sent", async () => {
  const script = new Script({ leaseMs: 6_000 });
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0)]);
  for (let second = 0; second < 62; second++) {
    const extension = await script.call(1_000);
    assert.deepEqual([extension.results, extension.request.maxLeases], [["a extend 0"], 0]);
    await extension.answer();
  }
  assert.equal(script.warnings.length, 1);
  assert.match(script.warnings[0] ?? "", /has been running for 60 s/);
  assert.equal(records[0]?.signal.aborted, false);
  await (await script.call(1_000)).answer([], refusal("a"));
  assert.equal((records[0].signal.reason as ProglogError).code, "LEASE_LOST");
  await script.pass(5_000);
  ends[0]?.resolve();
  assert.deepEqual((await script.call()).results, ["a done 0"]);
});

test("the signal is aborted at the lease's deadline, which uses no attempt", async () => {
  const script = new Script({ leaseMs: 6_000 });
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 1 });
  const poll = await script.call();
  await script.pass(500);
  await poll.answer([lease("a", 0)]);
  const { signal } = records[0] as Delivery;
  const extension = await script.call(1_000);
  for (const ms of [1_000, 1_000, 1_000, 1_000, 499]) await script.pass(ms);
  assert.equal(signal.aborted, false);
  await script.pass(1);
  assert.equal(signal.aborted, true);
  ends[0]?.reject(signal.reason);
  await extension.answer();
  assert.deepEqual((await script.call()).results, ["a release 0"]);
});

test("a record whose lease may have expired starts only after an extension", async () => {
  const script = new Script({ leaseMs: 1_000 });
  const { handler, records } = gated();
  void script.consumer.run(handler, { concurrency: 2 });
  await (await script.call()).fail("UNAVAILABLE");
  await (await script.call(1_000)).answer([lease("a", 0), lease("b", 1)]);
  const extension = await script.call();
  assert.deepEqual([extension.results, records], [["a extend 0", "b extend 1"], []]);
  await extension.answer([], refusal("a"));
  assert.deepEqual(
    Array.from(records, ({ offset }) => offset),
    [1],
  );
});

test("after a handler that blocks, its result is committed before the next one starts", async () => {
  const script = new Script();
  const seen: number[] = [];
  void script.consumer.run(
    ({ offset }) => {
      seen.push(offset);
      if (offset === 0) script.blockedMs = 20_000;
    },
    { concurrency: 2 },
  );
  await (await script.call()).answer([lease("a", 0), lease("b", 1)]);
  const report = await script.call();
  assert.deepEqual([report.results, seen], [["a done 0"], [0]]);
  await report.answer();
  const extension = script.calls.find(({ results }) => results.includes("b extend 1"));
  assert.deepEqual(seen, [0]);
  await extension?.answer();
  assert.deepEqual(seen, [0, 1]);
});

test("a loop reports its progress within a run, and break returns the record at once", async () => {
  const script = new Script();
  const { handler, ends } = gated();
  const loop = (async () => {
    for await (const record of script.consumer) {
      if (record.offset === 2) await handler(record);
      if (record.offset === 5) break;
    }
  })();
  const poll = await script.call();
  const { maxLeases, runRecords, settings } = poll.request;
  assert.deepEqual(
    [maxLeases, runRecords, settings.order, settings.attempts],
    [1, 10, "partition", Infinity],
  );
  await poll.answer([lease("a", 0, 1, 2, 4, 5, 6)]);
  const progress = await script.call(100);
  assert.deepEqual(progress.results, ["a done 1"]);
  await progress.answer();
  ends[0]?.resolve();
  const last = await script.call();
  assert.deepEqual(last.results, ["a done 4", "a fail 5"]);
  assert.deepEqual([last.request.results[1]?.delayMs, last.request.maxLeases], [0, 0]);
  await last.answer();
  await loop;
  assert.deepEqual([script.isRunning, script.warnings], [false, []]);
});

test("a run that takes too long is released, and the next one is shorter", async () => {
  const script = new Script({ order: "partition" });
  void script.consumer.run(() => (script.blockedMs += 4_000), { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0, 1, 2)]);
  await (await script.call()).answer();
  const { results, request } = await script.call();
  assert.deepEqual([results, request.runRecords], [["a release 1"], 1]);
});

test("after refused outputs, no later result finishes their record", async () => {
  const script = new Script({ order: "partition" });
  const { handler, ends } = gated();
  void script.consumer.run(
    (record) => (record.offset === 0 ? record.produce("out", { value: "" }) : handler(record)),
    { concurrency: 1 },
  );
  await (await script.call()).answer([lease("a", 0, 1, 2, 3)]);
  const outputs = await script.call();
  ends[0]?.resolve();
  await script.pass(100);
  await outputs.answer([], refusal("a", "UNKNOWN_LOG"));
  ends[1]?.resolve();
  assert.deepEqual((await script.call()).results, []);
  assert.match(
    script.warnings[0] ?? "",
    /the record at offset \d+ has failed because its outputs .*: refused/,
  );
});

test("close ends the poll, releases its leases, and waits for handlers and their results", async () => {
  const script = new Script();
  const { handler, records, ends } = gated();
  const run = script.consumer.run(handler);
  await (await script.call()).answer([lease("a", 0)]);
  const poll = await script.call();
  let isClosed = false;
  void script.consumer.close().then(() => (isClosed = true));
  const repeated = await script.call();
  const { requestId, maxLeases, waitMs } = repeated.request;
  assert.deepEqual([requestId, maxLeases, waitMs], [poll.request.requestId, 0, 0]);
  await repeated.answer([lease("b", 1)]);
  const release = await script.call();
  assert.deepEqual(release.results, ["b release 1"]);
  await release.answer();
  ends[0]?.resolve();
  const done = await script.call();
  assert.deepEqual([done.results, isClosed], [["a done 0"], false]);
  await done.answer();
  await run;
  assert.deepEqual([isClosed, script.isRunning, records.length], [true, false, 1]);
  assert.equal(script.leaves, 1);
  await script.consumer.run(handler);
});

test("a handler and the body of a loop can await close", async () => {
  for (const kind of ["run", "loop"]) {
    const script = new Script({ order: "partition" });
    const body = async (): Promise<void> => {
      await turn();
      await script.consumer.close();
    };
    const loop = async (): Promise<void> => {
      for await (const record of script.consumer) if (record.offset === 0) await body();
    };
    const ended = kind === "run" ? script.consumer.run(body, { concurrency: 1 }) : loop();
    await (await script.call()).answer([lease("a", 0, 1)]);
    const last = await script.call();
    assert.deepEqual(last.results, ["a done 0", "a release 1"]);
    await last.answer();
    await ended;
  }
});

test("close gives up on a handler that hangs, and does not wait for absent servers", async () => {
  const script = new Script();
  const { handler, records } = gated();
  const run = script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0)]);
  const closed = script.consumer.close({ timeoutMs: 50 });
  for (const ms of [50, limits.consumerAbortMs, limits.consumerReleaseMs]) await script.pass(ms);
  await Promise.all([run, closed]);
  assert.ok(records[0]?.signal.aborted);
  assert.match(script.warnings[0] ?? "", /gave up after 50 ms, with 1 handler still running/);

  const stop = new AbortController();
  const idle = new Script({ closeSignal: stop.signal });
  const idleRun = idle.consumer.run(handler);
  await (await idle.call()).fail("UNAVAILABLE");
  stop.abort();
  await (await idle.call()).fail("UNAVAILABLE");
  await idleRun;
});

test("a close that times out releases each record when its handler returns, or after a lease", async () => {
  const script = new Script();
  const { handler, ends } = gated();
  const run = script.consumer.run(handler, { concurrency: 4, timeoutMs: 60 });
  await (await script.call()).answer([lease("a", 0), lease("b", 1), lease("c", 2), lease("d", 3)]);
  void script.consumer.close({ timeoutMs: 50 });
  await script.pass(50);
  ends[0]?.reject(new Error("the pool is closed"));
  ends[1]?.resolve();
  const first = await script.call();
  assert.deepEqual(first.results, ["a release 0", "b release 1"]);
  assert.ok(first.request.results.every(({ delayMs }) => delayMs === undefined));
  await first.answer();
  const last = await script.call(limits.consumerAbortMs);
  assert.deepEqual(last.results, ["c extend 2", "d extend 3"]);
  assert.ok(last.request.results.every(({ delayMs }) => delayMs === 30_000));
  await last.answer();
  await run;
  assert.deepEqual([script.leaves, script.isRunning], [1, false]);

  ends[2]?.resolve();
  const returned = await script.call();
  assert.deepEqual([returned.results, returned.request.maxLeases], [["c release 2"], 0]);
  await returned.fail("UNAVAILABLE");
  await script.pass(29_999);
  assert.deepEqual([script.calls, script.isRunning], [[], false]);
  const hung = await script.call(1);
  assert.deepEqual(hung.results, ["d release 3"]);
  await hung.answer();
  ends[3]?.resolve();
  await script.pass();
  assert.deepEqual(script.calls, []);
});

test("a late release finishes no record whose outputs the server has not confirmed", async () => {
  const script = new Script({ order: "partition" });
  const { handler, records, ends } = gated();
  const run = script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0, 1)]);
  records[0]?.produce("out", { value: "unconfirmed" });
  ends[0]?.resolve();
  await script.call();
  void script.consumer.close({ timeoutMs: 50 });
  for (const ms of [50, limits.consumerAbortMs, limits.consumerReleaseMs]) await script.pass(ms);
  await run;
  ends[1]?.resolve();
  assert.deepEqual((await script.call()).results, ["a release 0"]);
});

test("a handler that has timed out keeps its lease and slot until it returns, and its result is dropped", async () => {
  const script = new Script({ order: "partition" });
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 1, timeoutMs: 50 });
  await (await script.call()).answer([lease("a", 0, 1, 2)]);
  await script.pass(40);
  ends[0]?.resolve();
  await script.pass();
  await script.pass(49);
  assert.equal(script.warnings.length, 0);
  await script.pass(1);
  assert.deepEqual(
    records.map(({ signal }) => signal.aborted),
    [false, true],
  );
  assert.match(script.warnings.join(), /offset 1 .* failed .* within timeoutMs \(50 ms\)/);
  const done = await script.call(100);
  assert.deepEqual([done.results, done.request.maxLeases], [["a done 0"], 0]);
  await done.answer();
  records[1]?.produce("out", { value: "late" });
  ends[1]?.resolve();
  const call = await script.call();
  assert.deepEqual([call.results, call.request.maxLeases], [["a fail 1"], 1]);
  assert.deepEqual([records.length, script.warnings.length], [2, 1]);
});

for (const method of ["run", "runBatch"] as const) {
  const hang = (script: Script): Promise<void> =>
    script.consumer[method](() => new Promise(() => undefined), { concurrency: 1, timeoutMs: 50 });

  test(`${method}() extends the lease of a handler that never returns, and fails it a lease after its timeout`, async () => {
    const script = new Script({ leaseMs: 6_000 });
    void hang(script);
    await (await script.call()).answer([lease("a", 0)]);
    await script.pass(50);
    assert.match(script.warnings.join(), /within timeoutMs/);
    for (const ms of [950, 1_000, 1_000, 1_000, 1_000, 1_000]) {
      const call = await script.call(ms);
      assert.deepEqual([call.results, call.request.maxLeases], [["a extend 0"], 0]);
      await call.answer();
    }
    const call = await script.call(50);
    assert.deepEqual([call.results, script.warnings.length], [["a fail 0"], 1]);
    assert.ok(call.request.maxLeases > 0);
  });

  test(`closing does not prolong the lease of a handler of ${method}() that has timed out`, async () => {
    const script = new Script();
    void hang(script);
    await (await script.call()).answer([lease("a", 0)]);
    await script.pass(50);
    void script.consumer.close({ timeoutMs: 100 });
    await script.pass(100);
    const { results, request } = await script.call(limits.consumerAbortMs);
    const leftMs = 30_000 - 100 - limits.consumerAbortMs;
    assert.deepEqual([results, request.results[0]?.delayMs], [["a extend 0"], leftMs]);
  });
}

test("a batch that has timed out is halved only when its handler has returned", async () => {
  const script = new Script();
  const { handler, records, ends } = gated();
  void script.consumer.runBatch(([first]) => first && handler(first), { timeoutMs: 50 });
  await (await script.call()).answer([lease("a", 0), lease("b", 1)]);
  await script.pass(1_000);
  assert.deepEqual([records.map(({ signal }) => signal.aborted), script.calls], [[true], []]);
  ends[0]?.resolve();
  await script.pass();
  assert.deepEqual([records.map(({ offset }) => offset), script.calls], [[0, 0], []]);
});

test("after a block, only handlers whose leases the keeper has extended continue", async () => {
  let offsets: number[] = [];
  const kept: KeptLeases[] = [];
  const keeper: LeaseKeeper = {
    keep: ({ results }) => (offsets = results.map(({ offset }) => offset)),
    takeKept: () => kept.pop(),
    close: () => undefined,
  };
  const script = new Script({ order: "partition" }, keeper);
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 2 });
  await (await script.call()).answer([lease("a", 0, 1), lease("b", 7)]);
  ends[0]?.resolve();
  await (await script.call(100)).answer();
  assert.deepEqual(offsets, [0, 7]);
  script.blockedMs = 60_000;
  kept.push({ leases: ["a"], sentMs: script.clock.monotonic() + 55_000 });
  await script.pass(5_000);
  assert.deepEqual(
    records.filter(({ signal }) => signal.aborted).map(({ offset }) => offset),
    [7],
  );
});

test("each reason why the group waits is reported once, and again after a minute without it", async () => {
  const script = new Script();
  void script.consumer.run(() => undefined);
  for (const reasons of ["a", "a", "", "ab", "b", "b", "ab"]) {
    const waits = Array.from(reasons, (reason) => ({ reason, message: reason }));
    const poll = await script.call();
    script.blockedMs += 25_000;
    await poll.answer([], { waits });
  }
  assert.deepEqual(
    script.warnings.map((text) => text.at(-1)),
    ["a", "b", "a"],
  );
});

test("a missing topic is awaited with one warning, and a deleted one ends the consumer", async () => {
  const script = new Script({ from: "end" });
  const ended = assert.rejects(script.consumer.run(gated().handler), {
    code: "UNKNOWN_LOG",
    message: /"orders" was deleted/,
  });
  for (let n = 0; n < 3; n++) await (await script.call(1_000)).fail("UNKNOWN_LOG");
  assert.equal(script.warnings.length, 1);
  const call = await script.call(1_000);
  assert.equal(call.request.settings.from, "start");
  await call.answer();
  await (await script.call()).fail("UNKNOWN_LOG");
  await ended;
});

test("a permanent error aborts the handlers, and is thrown when they have returned", async () => {
  const script = new Script();
  const { handler, records, ends } = gated();
  const ended = assert.rejects(script.consumer.run(handler), { code: "PERMISSION_DENIED" });
  await (await script.call()).answer([lease("a", 0)]);
  await (await script.call()).fail("PERMISSION_DENIED");
  assert.deepEqual([records[0]?.signal.aborted, script.isRunning], [true, true]);
  ends[0]?.resolve();
  await ended;

  const old = new Script();
  const loop = assert.rejects(old.consumer[Symbol.asyncIterator]().next(), /upgrade all servers/);
  await (await old.call()).fail("UNKNOWN_METHOD");
  await loop;
});

test("without follow, the consumer ends when the group has no unfinished records", async () => {
  const script = new Script({ follow: false });
  const run = script.consumer.run(() => undefined);
  await (await script.call()).answer();
  assert.deepEqual(script.calls, []);
  await (await script.call(100)).answer([], { lagRecords: 0 });
  await run;
});

test("invalid arguments are refused with what to do", async () => {
  const cases: [unknown, RegExp][] = [
    [{ concurrency: 5 }, /no option "concurrency".*Pass it to run\(\)/],
    [{ atempts: 5 }, /Did you mean "attempts"/],
    [{ attempts: 0 }, /attempts must be/],
    [{ from: 3 }, /from must be/],
    [{ from: new Date(NaN) }, /from must be/],
    [{ order: "keys" }, /order must be .* not "keys"/],
    [{ leaseMs: 30 }, /leaseMs must be a whole number from 1000/],
    [{ backoff: 100 }, /must be an object like/],
    [{ backoff: { delayMsMin: 5, delayMsMax: 4 } }, /delayMsMax must be/],
    [{ closeSignal: new AbortController() }, /controller\.signal/],
    [null, /must be an object/],
  ];
  for (const [options, message] of cases) {
    assert.throws(() => new Script(options as ConsumerOptions), { message });
  }
  const { consumer } = new Script();
  const { handler } = gated();
  await assert.rejects(consumer.run({} as never), /must be a function/);
  await assert.rejects(consumer.run(handler, { concurrency: 1_001 }), /from 1 to 1000/);
  await assert.rejects(consumer.run(handler, { timeoutMs: 0 }), /timeoutMs must be/);
  await assert.rejects(consumer.close({ timeoutMs: NaN }), /timeoutMs must be/);
  void consumer.run(handler);
  await assert.rejects(consumer.run(handler), /already running/);
});

test("halving finds one bad record among 100 in 15 calls", async () => {
  const script = new Script();
  let calls = 0;
  void script.consumer.runBatch((records) => {
    calls += 1;
    if (records[0]?.offset === 0) throw new Error("bad");
  });
  await (await script.call()).answer(Array.from({ length: 100 }, (_, at) => lease(`k${at}`, at)));
  const { results } = await script.call();
  assert.deepEqual([calls, results.length, script.warnings.length], [15, 100, 1]);
  assert.deepEqual(
    results.filter((each) => !each.includes("done")),
    ["k0 fail 0"],
  );
});

test("a batch that times out is halved and reported, and its late outputs are dropped", async () => {
  const script = new Script();
  void script.consumer.runBatch(
    async ([, second]) => {
      if (second === undefined) return;
      await new Promise((resolve) => second.signal.addEventListener("abort", resolve));
      second.produce("late", { value: "" });
      script.warnings.push("aborted");
    },
    { timeoutMs: 50 },
  );
  await (await script.call()).answer([lease("a", 0, 1)]);
  const { request } = await script.call(50);
  assert.deepEqual(request.results, [{ lease: "a", offset: 1, outcome: "done" }]);
  assert.match(
    script.warnings.join(),
    /aborted.*none of its records failed when retried individually.*timeoutMs/,
  );
});

test("a batch that closes its consumer is finished, up to a postponed record of each key", async () => {
  const script = new Script();
  void script.consumer.runBatch(async (records) => {
    await script.consumer.close();
    records[1]?.postpone(10);
  });
  await (await script.call()).answer([lease("a", 0, 2, 4), lease("b", 1, 3)]);
  assert.deepEqual((await script.call()).results, ["a done 0", "a release 2", "b done 3"]);
});

/** A lease with one record per character of `keys`, from `offset` on. "-" stands for no key. */
function keyed(name: string, offset: number, keys: string): Lease {
  const plain = lease(name, ...Array.from(keys, (_, at) => offset + at));
  const records = plain.records.map((record, at) => ({
    ...record,
    key: keys[at] === "-" ? null : Buffer.from(keys.charAt(at)),
  }));
  return { ...plain, records };
}

for (const { title, leases, postponed, calls, results, throwsAbove = Infinity, closes = false } of [
  {
    title: "a key's later records in other leases are repeated",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "k"), keyed("c", 2, "kk"), keyed("d", 4, "j")],
    postponed: [1],
    calls: "01234 23",
    results: "a done 0,b release 1,d done 4,c done 2,c done 3",
  },
  {
    title: "records without a key, and those with their own outcome, are not repeated",
    leases: [keyed("a", 0, "-"), keyed("b", 1, "-"), keyed("c", 2, "k"), keyed("d", 3, "k")],
    postponed: [0, 2, 3],
    calls: "0123",
    results: "a release 0,b done 1,c release 2,d release 3",
  },
  {
    title: "another partition is repeated from the first record of any postponed key",
    leases: [keyed("a", 0, "kj"), keyed("b", 2, "xjx")],
    postponed: [0, 1],
    calls: "01234 34",
    results: "a release 0,b done 2,b done 3,b done 4",
  },
  {
    title: "repeated records run before the second half of a failed batch",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "kkk")],
    postponed: [0],
    throwsAbove: 2,
    calls: "0123 01 1 23",
    results: "a release 0,b done 1,b done 2,b done 3",
  },
  {
    title: "a closing worker releases the key's later records",
    leases: [keyed("a", 0, "k"), keyed("b", 1, "k")],
    postponed: [0],
    closes: true,
    calls: "01",
    results: "a release 0,b release 1",
  },
]) {
  test(`after postpone in a batch, ${title}`, async () => {
    const script = new Script();
    const seen: string[] = [];
    void script.consumer.runBatch(async (records) => {
      seen.push(records.map(({ offset }) => offset).join(""));
      if (records.length > throwsAbove) throw new Error("too many");
      if (closes) await script.consumer.close();
      for (const record of records) {
        record.produce("out", { value: "" });
        if (postponed.includes(record.offset)) record.postpone(10);
      }
    });
    await (await script.call()).answer(leases);
    const call = await script.call();
    assert.deepEqual([seen.join(" "), call.results.join()], [calls, results]);
    for (const { outcome, outputs = [] } of call.request.results) {
      assert.equal(outputs.length, outcome === "done" ? 1 : 0);
    }
  });
}

test("wrong options for batches and limits are refused by name", async () => {
  assert.throws(() => new Script({ ratePerSecond: 0 }), /ratePerSecond must be/);
  assert.throws(() => new Script({ groupConcurrency: 1.5 }), /groupConcurrency must be/);
  const { consumer } = new Script({ order: "none" });
  await assert.rejects(consumer.runBatch(String, { size: 1_001 }), /size must be/);
  await assert.rejects(consumer.run(String, { perKey: 2 }), /perKey requires order: "key"/);
});

test("a batch that returns after one lease is lost finishes none of its records", async () => {
  const script = new Script({ leaseMs: 6_000 });
  void script.consumer.runBatch(
    ([first]) => new Promise((resolve) => first?.signal.addEventListener("abort", resolve)),
  );
  await (await script.call()).answer([lease("a", 0), lease("b", 1, 2)]);
  await (await script.call(1_000)).answer([], refusal("a"));
  assert.deepEqual((await script.call()).results, ["b release 1"]);
});

test("keepers get the leases of concurrent batches in calls that a server accepts", async () => {
  const counts: number[] = [];
  const keeper: LeaseKeeper = {
    keep: ({ results }) => counts.push(results.length),
    takeKept: () => undefined,
    close: () => undefined,
  };
  const script = new Script({}, keeper);
  void script.consumer.runBatch(() => new Promise(() => undefined), { size: 600, concurrency: 2 });
  for (const name of "ab") {
    const leases = Array.from({ length: 600 }, (_, at) => lease(`${name}${at}`, at));
    await (await script.call()).answer(leases);
  }
  assert.deepEqual(counts, [600, limits.workResultsMax, 200]);
});

test("each new progress is sent once and soon, but not after its record has ended", async () => {
  const script = new Script({ order: "partition" });
  const { handler, records, ends } = gated();
  void script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0, 1)]);
  /** Responds to all calls until the progress is due, and returns the progress in them. */
  const sent = async (): Promise<string[]> => {
    const texts: string[] = [];
    for (const ms of [limits.jobProgressMs, limits.jobProgressMs]) {
      await script.pass(ms);
      for (const call of script.calls.splice(0)) {
        texts.push(...call.request.results.flatMap(({ progress }) => progress ?? []));
        await call.answer();
      }
    }
    return texts;
  };
  for (const [value, expected] of [
    [1, ["1"]],
    [1, []],
    [2, ["2"]],
  ] as const) {
    records[0]?.progress(value);
    assert.deepEqual(await sent(), expected);
  }
  ends[0]?.resolve();
  assert.deepEqual([await sent(), records.length], [[], 2]);
  records[1]?.progress(3);
  assert.deepEqual(await sent(), ["3"]);
});

test("an awaited progress is sent now, even behind an earlier one, and waits for a limited time", async () => {
  const script = new Script();
  const { handler, records } = gated();
  void script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0)]);
  const sent: number[] = [];
  const report = (value: number): void =>
    void Promise.resolve<unknown>(records[0]?.progress(value)).then(() => sent.push(value));
  report(1);
  const first = await script.call();
  report(2);
  await first.answer();
  const second = await script.call();
  assert.deepEqual([second.request.results[0]?.progress, sent], ["2", []]);
  await script.pass(limits.jobProgressWaitMs);
  assert.deepEqual(sent.toSorted(), [1, 2]);
});

test("a worker that has ended leaves no timer for its progress", async (t) => {
  const script = new Script();
  const { handler, records, ends } = gated();
  const run = script.consumer.run(handler, { concurrency: 1 });
  await (await script.call()).answer([lease("a", 0)]);
  const cancel = t.mock.fn();
  const { mock } = t.mock.method(script.clock, "after", () => cancel, { times: 1 });
  records[0]?.progress(1);
  assert.equal(mock.calls[0]?.arguments[0], limits.jobProgressMs);
  void script.consumer.close();
  ends[0]?.resolve();
  await (await script.call()).answer();
  await run;
  assert.equal(cancel.mock.callCount(), 1);
});
