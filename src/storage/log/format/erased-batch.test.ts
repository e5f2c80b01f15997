import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { compressed, packed, withCount } from "../../../../test/support/compressed.ts";
import { BATCH_CODEC, decodeBatch } from "#base";
import { inflateBounded as inflate } from "#storage/compression";
import * as baseLimits from "../../../base/limits.ts";
import { dropRecords, eraseRecords } from "./erased-batch.ts";

const three = packed(
  ["a", "b", "c"].map((text) => ({ value: Buffer.from(text) })),
  "lz4",
  10,
);
const UNREADABLE = {
  garbage: [compressed(three, Buffer.from("no frame"), BATCH_CODEC.zstd), 13],
  "fewer records than its header says": [withCount(three, 200), 210],
  "more records than its header says": [withCount(three, 2), 12],
} as const;

for (const [name, [batch, to]] of Object.entries(UNREADABLE)) {
  test(`an unreadable batch is erased as a whole, or not at all: ${name}`, async () => {
    await assert.rejects(eraseRecords(batch, [{ from: 11, to }]), {
      code: "CORRUPT_BATCH",
      message: new RegExp(`^offsets 10 to ${to - 1} cannot be read: .* cluster erase 10 ${to}`),
      details: { from_offset: "10", to_offset: String(to) },
    });
    const erased = await eraseRecords(batch, [{ from: 10, to }]);
    const empty = { timestampMs: 1, key: null, value: null, headers: [] };
    const expected = Array.from({ length: to - 10 }, (_, at) => ({ offset: 10 + at, ...empty }));
    assert.deepEqual(decodeBatch(erased, { inflate }), expected);
    assert.equal(await eraseRecords(erased, [{ from: 10, to }]), erased);
  });
}

test("a large batch has another result for each erasure", async () => {
  const value = Buffer.alloc(baseLimits.smallInflatedBytesMax);
  const batch = packed([{ value }, { value: Buffer.from("short") }]);
  for (const from of [0, 1, 0]) {
    const records = decodeBatch(await eraseRecords(batch, [{ from, to: from + 1 }]), { inflate });
    const sizes = records.map((record) => record.value?.length);
    assert.deepEqual(sizes, from === 0 ? [undefined, 5] : [value.length, undefined]);
  }
});

test("a batch that gzip cannot make small enough is erased only as a whole", async () => {
  // lz4 finds repetitions at twice the distance.
  const value = randomBytes(50_000);
  const batch = packed(Array.from({ length: 45 }, () => ({ value })));
  await assert.rejects(
    eraseRecords(batch, [{ from: 0, to: 1 }]),
    /offsets 0 to 44 would be too large/,
  );
  assert.ok((await eraseRecords(batch, [{ from: 0, to: 45 }])).length < 300);
});

test("a read that skips erased records inside a batch gets none from before its offset", async () => {
  const last = { from: 12, to: 13 };
  const erased = await eraseRecords(three, [{ from: 10, to: 11 }, last]);
  // Like `skipErased`, this passes only the ranges from the offset on.
  const batches = await dropRecords(erased, [last], 11);
  const offsets = batches
    .flatMap((batch) => decodeBatch(batch, { inflate }))
    .map(({ offset }) => offset);
  assert.deepEqual(offsets, [11]);
});
