import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { InFlightAppends } from "#server/service";
import { streamInFlightBytesMax } from "../../server/service/limits.ts";
import { AppendQueue } from "./append-queue.ts";

const MiB = 2 ** 20;
const NEVER = new AbortController().signal;

/** Appends that the test commits one by one. */
class Log {
  readonly pool = new InFlightAppends(16 * MiB);
  readonly begun: string[] = [];
  readonly pending: (() => void)[] = [];

  send(queue: AppendQueue, names: readonly string[], bytes: number, timeout = NEVER): void {
    const origin = queue.originOf({
      origin: { subject: "", connection: names[0], deadlineMs: undefined },
    });
    for (const name of names) {
      void queue.run(bytes, origin, timeout, () => {
        this.begun.push(name);
        return new Promise<void>((resolve) => this.pending.push(resolve));
      });
    }
  }

  async commit(count: number): Promise<void> {
    for (let at = 0; at < count; at++) {
      this.pending.shift()?.();
      await nextTurn();
    }
  }
}

const namesOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

test("batches reach the log in their order, and no more than it has room for", async () => {
  const log = new Log();
  const queue = new AppendQueue(log.pool);
  log.send(queue, namesOf("large", 50), MiB);
  log.send(queue, ["small"], 1);
  for (let round = 0; round < 40; round++) {
    assert.ok(log.pending.length > 1 && log.pending.length * MiB <= streamInFlightBytesMax);
    await log.commit(1);
  }
  await log.commit(11);
  assert.deepEqual(log.begun, [...namesOf("large", 50), "small"]);
});

test("a small batch does not overtake the only waiting one", async () => {
  const log = new Log();
  const queue = new AppendQueue(log.pool);
  log.send(queue, ["first", "second"], streamInFlightBytesMax);
  assert.deepEqual(log.begun, ["first"], "exactly one batch waits");
  log.send(queue, ["small"], 1);
  await log.commit(2);
  assert.deepEqual(log.begun, ["first", "second", "small"]);
});

test("another connection does not wait for the whole of a large request", async () => {
  const log = new Log();
  log.send(new AppendQueue(log.pool), namesOf("a", 50), MiB);
  log.send(new AppendQueue(log.pool), namesOf("b", 50), MiB);
  log.send(new AppendQueue(log.pool), ["c"], MiB);
  log.send(new AppendQueue(log.pool), ["small"], 100);
  assert.ok(log.begun.includes("small"));
  await log.commit(3);
  assert.ok(log.begun.includes("c"));
});

test("a timeout ends the wait of its batches, and the end of the connection that of all", async () => {
  const log = new Log();
  const queue = new AppendQueue(log.pool);
  const timeout = new AbortController();
  log.send(queue, namesOf("a", 20), MiB, timeout.signal);
  log.send(queue, ["later"], MiB);
  timeout.abort();
  await nextTurn();
  assert.deepEqual(log.begun, namesOf("a", 20));
  queue.close();
  await nextTurn();
  assert.equal(log.begun.at(-1), "later");
});

test("a batch that has stopped waiting listens neither to its timeout nor to the pool", async (t) => {
  const log = new Log();
  const queue = new AppendQueue(log.pool);
  const { signal } = new AbortController();
  const waits = t.mock.method(log.pool, "wait").mock;
  log.send(queue, ["first", "second"], streamInFlightBytesMax, signal);
  const [waiting = assert.fail()] = waits.calls[0]?.arguments ?? [];
  const resume = t.mock.method(waiting, "resume").mock;
  queue.close();
  await log.commit(2);
  assert.deepEqual([getEventListeners(signal, "abort"), resume.callCount()], [[], 0]);
});
