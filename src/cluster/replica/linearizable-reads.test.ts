import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadRounds } from "./linearizable-reads.ts";
import { FakeClock, isPending } from "./testing/harness.ts";

const ROUND_MS = 250;

test("a late answer confirms the reads that arrived before its round, and no later one", async () => {
  const clock = new FakeClock();
  let readId = 0;
  const reads: ReadRounds = new ReadRounds({
    clock,
    begin: () => ({ kind: "started", readId: ++readId }),
    appliedIndex: () => 1,
    wake: () => reads.start(),
    roundMs: ROUND_MS,
    timeoutMs: () => 5_000,
  });
  const early = reads.barrier(undefined);
  clock.advance(ROUND_MS);
  clock.advance(ROUND_MS);
  assert.equal(readId, 3, "the round was repeated");
  const late = reads.barrier(undefined);
  reads.confirmed({ readId: 1, index: 1 });
  assert.equal(await isPending(early), false);
  reads.confirmed({ readId: 3, index: 1 });
  assert.equal(await isPending(late), true);
  reads.confirmed({ readId: 4, index: 1 });
  await late;
});
