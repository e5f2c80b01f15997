import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeTransaction, ENTRY_TYPE, TopicTable } from "../../log/index.ts";
import type { Entry } from "../../log/index.ts";
import * as limits from "../limits.ts";
import { FakeClock } from "../testing/harness.ts";
import { TransactionTimeouts } from "./timeouts.ts";

test("a new leader counts the age of a transaction within bounds, and repeats a failed abort", () => {
  const clock = new FakeClock();
  const topics = new TopicTable();
  const ages = { old: 900_000, half: 30_000, future: -900_000 };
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
