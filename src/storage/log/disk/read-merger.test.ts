import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { IoFlow } from "#threads";
import * as limits from "../limits.ts";
import { ReadMerger } from "./read-merger.ts";

const FLOW: IoFlow = { kind: "client", name: "1" };

/** A file whose calls wait for one turn, and then run for one. */
function open({ sizeBytes = Infinity, badPosition = -1 } = {}) {
  const calls: string[] = [];
  const merger = new ReadMerger(async (_, take) => {
    await nextTurn();
    const { position, buffers } = take();
    const end = buffers.reduce((sum, { length }) => sum + length, position);
    calls.push(`${position}-${end}`);
    await nextTurn();
    if (position <= badPosition && badPosition < end) throw new Error("EIO");
    return Math.min(end, sizeBytes) - position;
  });
  const read = (position: number, bytes = 10, flow = FLOW) =>
    merger.read(new Uint8Array(bytes), position, flow).catch(() => "failed");
  return { merger, calls, read };
}

test("adjacent reads share a call, and each gets its own length", async () => {
  const { calls, read } = open({ sizeBytes: 115 });
  const counts = await Promise.all([0, 100, 10, 110, 21, 120].map((position) => read(position)));
  assert.deepEqual(calls, ["0-20", "100-130", "21-31"]);
  assert.deepEqual(counts, [10, 10, 10, 5, 10, 0]);
});

test("a read joins neither a running call nor that of another flow", async () => {
  const { calls, read } = open();
  const running = read(0);
  await nextTurn();
  await Promise.all([
    running,
    read(10),
    read(20, 10, { ...FLOW, name: "2" }),
    read(20, 10, { ...FLOW, kind: "catch-up" }),
  ]);
  assert.deepEqual(calls, ["0-10", "10-20", "20-30", "20-30"]);
});

test("the size of a call and its number of reads are limited", async () => {
  const { calls, read } = open();
  const { mergedReadBytesMax: bytes, mergedReadsMax: count } = limits;
  await Promise.all([read(0, bytes - 1), read(bytes - 1, 1), read(bytes, 1)]);
  assert.deepEqual(calls.splice(0), [`0-${bytes}`, `${bytes}-${bytes + 1}`]);
  await Promise.all(Array.from({ length: count + 1 }, (_, position) => read(position, 1)));
  assert.deepEqual(calls, [`0-${count}`, `${count}-${count + 1}`]);
});

test("a bad sector fails only the read that needs it", async () => {
  const { calls, read } = open({ badPosition: 15 });
  assert.deepEqual(await Promise.all([read(0), read(10), read(20)]), [10, "failed", 10]);
  assert.equal(calls[0], "0-30");
});

test("a failed call is not retried on a closed file", async () => {
  const { merger, calls, read } = open({ badPosition: 15 });
  const reads = [read(0), read(10)];
  merger.close();
  assert.deepEqual(await Promise.all(reads), ["failed", "failed"]);
  assert.deepEqual(calls, ["0-20"]);
});
