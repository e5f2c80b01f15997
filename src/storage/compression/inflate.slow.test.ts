import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import fc from "fast-check";
import { JAVA_BATCHES, SAMPLE, SAMPLES } from "../../../test/support/compressed-samples.ts";
import type { Sample } from "../../../test/support/compressed-samples.ts";
import { asLz4, asSnappy, asZstd, SKIPPABLE_FRAME } from "../../../test/support/compressed.ts";
import { BATCH_CODEC, ProglogError } from "#base";
import { inflateBounded, inflateInChunks, inflateWhole } from "./inflate.ts";
import * as limits from "./limits.ts";
import { encodeLz4 } from "./lz4-encoder.ts";
import { openBatch } from "./stored-batch.ts";

const BYTES_MAX = 3_000_000;
const short = gzipSync("short ".repeat(1_000));
const BLOCKS: Readonly<Record<string, Uint8Array>> = {
  short,
  "several members": Buffer.concat([short, gzipSync(Buffer.alloc(2_000_000)), gzipSync("end")]),
  "nothing inside": gzipSync(""),
  "no bytes": new Uint8Array(0),
  "cut in its data": short.subarray(0, 20),
  "cut in its trailer": short.subarray(0, -3),
  "zeros behind it": Buffer.concat([short, Buffer.alloc(5)]),
  "text behind it": Buffer.concat([short, Buffer.from("text")]),
  "no gzip": Buffer.from("no gzip at all"),
  "one byte too large": gzipSync(Buffer.alloc(BYTES_MAX + 1)),
};

/** The result of each way to decompress a block, or the code of its error. All must be equal. */
async function outcomeOf(block: Uint8Array, bytesMax: number, codec?: number): Promise<unknown> {
  const inPieces = async (): Promise<Uint8Array> => {
    const pieces: Uint8Array[] = [];
    const take = (piece: Uint8Array): number => pieces.push(piece);
    await inflateInChunks(block, { bytesMax, take, codec });
    return Buffer.concat(pieces);
  };
  const ways = [() => inflateWhole(block, bytesMax, codec), inPieces];
  if (codec !== BATCH_CODEC.zstd) {
    ways.push(async () => Promise.resolve(inflateBounded(block, bytesMax, codec)));
  }
  const [first, ...others] = await Promise.all(
    ways.map((inflate) =>
      inflate().then(
        (bytes) => Buffer.from(bytes),
        (caught: unknown) => (caught instanceof ProglogError ? caught.code : caught),
      ),
    ),
  );
  for (const other of others) assert.deepEqual(other, first);
  return first;
}

for (const [name, block] of Object.entries(BLOCKS)) {
  test(`decompression in pieces and at once has the same result: ${name}`, async () => {
    const outcome = await outcomeOf(block, BYTES_MAX);
    assert.ok(Buffer.isBuffer(outcome) || typeof outcome === "string", String(outcome));
  });
}

const readable: readonly Sample[] = [
  { name: "gzip", codec: BATCH_CODEC.gzip, block: gzipSync(SAMPLE) },
  ...SAMPLES,
];
for (const { name, codec, block } of readable) {
  test(`blocks of other libraries are decompressed, up to the limit: ${name}`, async () => {
    assert.deepEqual(await outcomeOf(block, SAMPLE.length, codec), SAMPLE);
    assert.equal(await outcomeOf(block, SAMPLE.length - 1, codec), "BATCH_TOO_LARGE");
    const longer = Buffer.concat([block, Buffer.from("text")]);
    assert.equal(await outcomeOf(longer, 2 * SAMPLE.length, codec), "CORRUPT_BATCH");
    for (let length = 0; length < block.length; length++) {
      const outcome = await outcomeOf(block.subarray(0, length), SAMPLE.length, codec);
      assert.equal(outcome, "CORRUPT_BATCH", `the first ${length} bytes`);
    }
  });

  test(`a damaged block has a result or an error with a code: ${name}`, async () => {
    const anyChange = fc.tuple(fc.nat(block.length - 1), fc.nat(255));
    const anyDamage = fc.array(anyChange, { minLength: 1, maxLength: 8 });
    await fc.assert(
      fc.asyncProperty(anyDamage, async (damage) => {
        const copy = Buffer.from(block);
        for (const [at, byte] of damage) copy[at] = byte;
        const outcome = await outcomeOf(copy, 2 * SAMPLE.length, codec);
        if (Buffer.isBuffer(outcome)) assert.ok(outcome.length <= 2 * SAMPLE.length);
        else assert.match(String(outcome), /^(CORRUPT_BATCH|BATCH_TOO_LARGE)$/);
      }),
      { numRuns: 300 },
    );
  });
}

test("batches of Kafka's Java client are read", async () => {
  for (const [codec, batch] of Object.entries(JAVA_BATCHES)) {
    const cursor = await openBatch(batch);
    const keys: string[] = [];
    while (cursor.next()) keys.push(String(Buffer.from(cursor.key() ?? [])));
    assert.deepEqual(keys, ["key-0", "key-1", "key-2"], codec);
  }
});

for (const { name, codec, block } of SAMPLES.filter((each) => each.codec !== BATCH_CODEC.snappy)) {
  test(`frames follow each other, also empty and skippable ones: ${name}`, async () => {
    const empty = (codec === BATCH_CODEC.lz4 ? encodeLz4 : asZstd)(new Uint8Array());
    const frames = Buffer.concat([SKIPPABLE_FRAME, block, empty, block, SKIPPABLE_FRAME]);
    const twice = Buffer.concat([SAMPLE, SAMPLE]);
    assert.deepEqual(await outcomeOf(frames, twice.length, codec), twice);
    assert.equal(await outcomeOf(frames, twice.length - 1, codec), "BATCH_TOO_LARGE");
    assert.equal(await outcomeOf(frames.subarray(0, -1), BYTES_MAX, codec), "CORRUPT_BATCH");
    assert.deepEqual(await outcomeOf(empty, BYTES_MAX, codec), Buffer.alloc(0));
  });
}

test("streams of snappy-java follow each other", async () => {
  const raw = asSnappy(Buffer.from("text"));
  const head = Buffer.from("82534e41505059000000000100000001000000", "hex");
  const stream = Buffer.concat([head, Uint8Array.of(raw.length), raw]);
  const outcome = await outcomeOf(Buffer.concat([stream, stream]), 100, BATCH_CODEC.snappy);
  assert.equal(String(outcome), "texttext");
});

test("a linked lz4 block repeats bytes of the block before it", async () => {
  const frame = Buffer.from(
    "04224d184040c0" + "0400008061626364" + "050000000004001021" + "00000000",
    "hex",
  );
  assert.equal(String(await outcomeOf(frame, 100, BATCH_CODEC.lz4)), "abcdabcd!");
});

test("zstd with a window of 1 GiB needs only the memory of its content", async () => {
  assert.deepEqual(await outcomeOf(asZstd(SAMPLE, 30), BYTES_MAX, BATCH_CODEC.zstd), SAMPLE);
});

test("the lz4 encoder writes what the decoder reads", () => {
  const anyRun = fc.tuple(
    fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" }),
    fc.nat(700),
  );
  fc.assert(
    fc.property(fc.array(anyRun, { maxLength: 5 }), (runs) => {
      const bytes = Buffer.concat(runs.map(([pattern, length]) => Buffer.alloc(length, pattern)));
      const decoded = inflateBounded(encodeLz4(bytes), BYTES_MAX, BATCH_CODEC.lz4);
      assert.deepEqual(Buffer.from(decoded), bytes);
    }),
  );
  assert.ok(encodeLz4(SAMPLE).length < SAMPLE.length / 8);
});

test("an unknown codec is not supported", async () => {
  assert.equal(await outcomeOf(Buffer.alloc(10), 100, 5), "UNSUPPORTED_COMPRESSION");
});

const large = Buffer.alloc(8 * limits.inflatedChunkBytes);
const LARGE_BLOCKS = { gzip: gzipSync(large), snappy: asSnappy(large), lz4: asLz4(large) };
for (const [name, block] of Object.entries(LARGE_BLOCKS)) {
  const codec = BATCH_CODEC[name as keyof typeof LARGE_BLOCKS];
  test(`the event loop runs between pieces, and a rejected piece is the last: ${name}`, async () => {
    let turns = 0;
    const turnsAt: number[] = [];
    const take = ({ length }: Uint8Array): void => {
      assert.ok(length <= limits.inflatedChunkBytes);
      turnsAt.push(turns);
      setImmediate(() => (turns += 1));
      if (turnsAt.length === 4) throw new ProglogError("CORRUPT_BATCH", "the fourth is rejected");
    };
    await assert.rejects(inflateInChunks(block, { bytesMax: BYTES_MAX, take, codec }), /fourth/);
    assert.equal(turnsAt.length, 4);
    assert.deepEqual(turnsAt, [...new Set(turnsAt)], "each piece has a turn of its own");
  });
}

test("a cancelled decompression frees its slot for the next", async () => {
  const block = gzipSync(Buffer.alloc(8 * limits.inflatedChunkBytes));
  const take = (): void => {
    throw new ProglogError("CANCELLED", "no longer wanted");
  };
  const ended = Array.from({ length: 2 * limits.inflationsMax }, () =>
    assert.rejects(inflateInChunks(block, { bytesMax: BYTES_MAX, take }), /wanted/),
  );
  await Promise.all(ended);
  assert.equal((await inflateWhole(short, BYTES_MAX)).length, 6_000);
});

test("a short block of any codec does not wait for long ones", async () => {
  const text = Buffer.from("short");
  const blocks = [
    [BATCH_CODEC.gzip, gzipSync(text)],
    [BATCH_CODEC.snappy, asSnappy(text)],
    [BATCH_CODEC.lz4, asLz4(text)],
    [BATCH_CODEC.zstd, asZstd(text)],
  ] as const;
  // The first zstd block loads the decoder.
  await inflateWhole(asZstd(text), BYTES_MAX, BATCH_CODEC.zstd);
  const long = encodeLz4(Buffer.alloc(BYTES_MAX));
  let longCount = 0;
  const longOnes = Array.from({ length: limits.inflationsMax }, () =>
    inflateInChunks(long, {
      bytesMax: BYTES_MAX,
      take: () => undefined,
      codec: BATCH_CODEC.lz4,
    }).then(() => longCount++),
  );
  for (const [codec, block] of blocks) {
    assert.ok(text.equals(await inflateWhole(block, BYTES_MAX, codec)));
    assert.equal(longCount, 0);
  }
  await Promise.all(longOnes);
});
