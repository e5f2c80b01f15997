import assert from "node:assert/strict";
import { test } from "node:test";
import { until } from "../../../test/support/until.ts";
import { BatchBuilder, heldEntries } from "#base";
import type { SchemaFormats } from "#schemas/formats";
import type { PartitionReader } from "#server/service";
import { Decoding } from "./decoding.ts";

test("large batches are decoded one at a time, and the meter counts that one", async () => {
  const batches = [5_000_000, 10].map((bytes) => {
    const builder = new BatchBuilder();
    builder.addChecked({ value: Buffer.alloc(bytes) }, 0);
    return builder.finish();
  });
  // The count is shared with the logs of earlier tests in this process.
  const before = heldEntries.bytes;
  const ends: (() => void)[] = [];
  const decode: SchemaFormats["decode"] = () =>
    new Promise((resolve) => ends.push(() => resolve({ end: 1, outcomes: [] })));
  const decoding = new Decoding({ decode } as SchemaFormats);
  const [first, second, small] = [0, 0, 1].map((at, client) => {
    const log = {
      topic: "t",
      read: () => Promise.resolve([batches[at]]),
    } as unknown as PartitionReader;
    return decoding.viewOf(log, () => "", { subject: `${client}` }).read(0, 1);
  });
  await until(() => ends.length >= 2);
  assert.equal(ends.length, 2, "the small batch does not wait");
  assert.equal(Math.round((heldEntries.bytes - before) / 5_000_000), 5);
  for (const end of ends) end();
  await Promise.all([first, small]);
  await until(() => ends.length === 3);
  ends[2]?.();
  assert.equal((await second)?.length, 1);
  assert.equal(heldEntries.bytes, before);
});
