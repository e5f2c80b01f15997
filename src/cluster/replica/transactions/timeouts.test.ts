import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeTransaction, ENTRY_TYPE, TopicTable } from "#storage/log";
import type { Entry } from "#storage/log";
import * as limits from "../limits.ts";
import { FakeClock } from "../testing/harness.ts";
import { TransactionTimeouts } from "./timeouts.ts";

/** Open transactions with a timeout of a minute and these ages, and the times of their aborts. */
function withOpen(ages: Record<string, number>) {
  const clock = new FakeClock();
  const topics = new TopicTable();
  let index = 1;
  for (const [transactionalId, ageMs] of Object.entries(ages)) {
    const producer = { id: index, epoch: 0 };
    for (const payload of [
      encodeTransaction({ kind: "init", producer, transactionalId, owner: "", timeoutMs: 60_000 }),
      encodeTransaction({ kind: "add", producer, partitions: [] }),
    ]) {
      const appendedAt = clock.ms - ageMs;
      topics.apply({ type: ENTRY_TYPE.transaction, index: index++, appendedAt, payload } as Entry);
    }
  }
  const startMs = clock.ms;
  const expiries: Record<string, number[]> = {};
  const timeouts = new TransactionTimeouts({
    log: { topics },
    clock,
    expire: ({ transactionalId }) => (expiries[transactionalId] ??= []).push(clock.ms - startMs),
  });
  return { clock, timeouts, expiries };
}

test("a new leader counts the age of a transaction within bounds, and repeats a failed abort", () => {
  const { clock, timeouts, expiries } = withOpen({ old: 900_000, half: 30_000, future: -900_000 });
  timeouts.watch([]);
  for (let second = 0; second < 60; second++) clock.advance(1_000);
  const { transactionGraceMs: graceMs, transactionAbortRetryMs: retryMs } = limits;
  assert.deepEqual(
    Object.values(expiries).map((times) => times.slice(0, 2)),
    [[graceMs, graceMs + retryMs], [30_000, 30_000 + retryMs], [60_000]],
  );
  timeouts.stop();
  assert.equal(clock.timerCount, 0);
});

test("elections do not start the time of a transaction again", () => {
  const { clock, timeouts, expiries } = withOpen({ old: 900_000, future: -900_000 });
  for (let term = 0; term < 30; term++) {
    timeouts.watch([]);
    for (let second = 0; second < 2; second++) clock.advance(1_000);
    timeouts.stop();
    clock.advance(1_000);
  }
  // The replica leads for two of three seconds, and has then led for 5 s and for 60 s.
  assert.deepEqual([expiries["old"]?.[0], expiries["future"]?.[0]], [7_000, 89_000]);
});
