import assert from "node:assert/strict";
import { test } from "node:test";
import { CopyWriter } from "./copy-writer.ts";
import { WITHOUT_PAUSES } from "./pace.ts";

/** The number of entries that are proposed after each wait for the rate. */
async function groupsOf(
  sizes: readonly number[],
  isBusy: boolean,
  burstBytes = Infinity,
): Promise<number[]> {
  const groups: number[] = [];
  const writer = new CopyWriter({
    limits: { uncommittedBytesMax: 600 },
    pace: { isBusy, burstBytes, copy: () => Promise.resolve(void groups.push(0)) },
    steps: WITHOUT_PAUSES,
    propose: () => Promise.resolve(groups.push((groups.pop() ?? assert.fail()) + 1)),
  });
  await writer.write(
    sizes.map((size) => ({ kind: "batches", copyId: 1, offset: 0, payload: new Uint8Array(size) })),
  );
  return groups;
}

test("entries of a copy are proposed together only while no client appends", async () => {
  const sizes = [100, 100, 100, 100, 900, 100, 100];
  assert.deepEqual(await groupsOf(sizes, false), [3, 1, 1, 2]);
  assert.deepEqual(await groupsOf(sizes, false, 200), [2, 2, 1, 2]);
  assert.deepEqual(await groupsOf(sizes, true), [1, 1, 1, 1, 1, 1, 1]);
});
