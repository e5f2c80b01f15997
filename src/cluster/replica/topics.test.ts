import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import {
  asLz4,
  asSnappy,
  compressed,
  packed,
  withStamp,
} from "../../../test/support/compressed.ts";
import { JAVA_BATCHES } from "../../../test/support/compressed-samples.ts";
import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  CONSUMERS_TOPIC,
  decodeBatch,
  encodeBatch,
  isInternalName,
} from "#base";
import type { AppendedBatch, AppendOptions, ProducerStamp } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { recordsAt } from "./records-at.ts";
import { inflateInChunks } from "#storage/compression";
import { ENTRY_TYPE } from "#storage/log";
import type { Replica } from "./replica.ts";
import { bytesOf, rejects } from "./testing/harness.ts";
import { withReplica } from "./testing/sole-voter.ts";

const to = (
  topic: string,
  options: { create?: boolean; partition?: number } = {},
): AppendOptions => ({
  to: { topic, partition: 0, ...options },
});

const put = (replica: Replica, value: string, options: AppendOptions): Promise<number> =>
  replica.appends.append({ value: bytesOf(value) }, options).then(({ baseOffset }) => baseOffset);

async function valuesOf(replica: Replica, topic: string, partition = 0): Promise<string[]> {
  const records = recordsAt(replica, { topic, partition });
  assert.ok(records, `${topic} exists`);
  const batches = await replica.reader(records).read(0, 1e6);
  return batches.flatMap((batch) =>
    decodeBatch(batch).map(({ value }) => new TextDecoder().decode(value ?? undefined)),
  );
}

test("each topic has its own offsets, and appends that arrive together share entries", () =>
  withReplica(async (replica, log) => {
    await replica.appends.changeTopic({ kind: "create", name: "orders" });
    await replica.appends.changeTopic({ kind: "create", name: "stock", partitions: 2 });
    const before = log.lastIndex;
    const offsets = await Promise.all([
      put(replica, "a", to("orders")),
      put(replica, "b", to("orders")),
      put(replica, "c", to("stock", { partition: 1 })),
      put(replica, "d", {}),
      put(replica, "e", to("orders")),
    ]);
    assert.deepEqual(offsets, [0, 1, 0, 0, 2]);
    assert.deepEqual(await valuesOf(replica, "orders"), ["a", "b", "e"]);
    assert.deepEqual(await valuesOf(replica, "stock", 1), ["c"]);
    assert.equal(replica.partitions.default.highWatermark, 1);
    assert.ok(log.lastIndex - before <= 4, "the first three records share an entry");
  }));

test("the new topics of a stream are created together, each once and only if its append asks", () =>
  withReplica(async (replica, log) => {
    await replica.appends.changeTopic({ kind: "create", name: "old" });
    const before = log.lastIndex;
    const stream = {};
    const offsets = ["a", "b", "old", "b", "c"].map((name) =>
      put(replica, name, { ...to(name, { create: true }), stream }),
    );
    await rejects(put(replica, "d", { ...to("d"), stream }), "UNKNOWN_LOG", true);
    assert.deepEqual(await Promise.all(offsets), [0, 0, 0, 1, 0]);
    assert.deepEqual(await valuesOf(replica, "b"), ["b", "b"]);
    assert.equal(log.lastIndex - before, 4, "three topics, and one entry with all records");
  }));

test("an append creates a missing topic only if it asks for that", () =>
  withReplica(async (replica, log) => {
    await rejects(put(replica, "a", to("orders")), "UNKNOWN_LOG", true);
    const both = [
      put(replica, "a", to("orders", { create: true })),
      put(replica, "b", to("orders")),
    ];
    assert.deepEqual(await Promise.all(both), [0, 1]);
    const error = await rejects(put(replica, "a", to("order")), "UNKNOWN_LOG", true);
    assert.match(error.message, /did you mean "orders"/);
    await rejects(put(replica, "a", to("orders", { partition: 1 })), "UNKNOWN_LOG", true);
    await rejects(put(replica, "a", to("a b", { create: true })), "INVALID_ARGUMENT", true);
    const { lastIndex } = log;
    const second = await rejects(
      put(replica, "a", to("stock", { create: true, partition: 1 })),
      "UNKNOWN_LOG",
      true,
    );
    assert.match(
      second.message,
      /no topic "stock", and auto-creating it would create only partition 0/,
    );
    assert.equal(log.lastIndex, lastIndex, "no topic was created");
  }));

test("the topic of consumers is created as an internal topic", () =>
  withReplica(async (replica) => {
    await put(replica, "a", to(CONSUMERS_TOPIC, { create: true }));
    assert.ok(isInternalName(CONSUMERS_TOPIC, replica.topicTable));
  }));

test("a deleted topic is gone at once, and a new one with its name begins at 0", () =>
  withReplica(async (replica) => {
    await put(replica, "a", to("orders", { create: true }));
    const old = recordsAt(replica, { topic: "orders", partition: 0 });
    await replica.appends.changeTopic({ kind: "delete", name: "orders" });
    await rejects(put(replica, "b", to("orders")), "UNKNOWN_LOG", true);
    await rejects(
      replica.appends.changeTopic({ kind: "delete", name: "orders" }),
      "UNKNOWN_LOG",
      true,
    );
    assert.equal(recordsAt(replica, { topic: "orders", partition: 0 }), undefined);
    assert.equal(await put(replica, "c", to("orders", { create: true })), 0);
    assert.equal(old?.exists, false);
    assert.deepEqual(await valuesOf(replica, "orders"), ["c"]);
  }));

test("settings and partitions change, and a topic created twice at once exists once", () =>
  withReplica(async (replica) => {
    const twice = await Promise.allSettled([
      replica.appends.changeTopic({
        kind: "create",
        name: "orders",
        settings: { "retention.ms": "1" },
      }),
      replica.appends.changeTopic({ kind: "create", name: "orders" }),
    ]);
    assert.deepEqual(
      twice.map((result) => (result.status === "rejected" ? (result.reason as Error).message : "")),
      ["", 'the topic "orders" already exists'],
    );
    const settings = { "retention.ms": "", "max.message.bytes": "9" };
    await replica.appends.changeTopic({ kind: "set", name: "orders", partitions: 3, settings });
    const topic = replica.topicTable.named("orders");
    assert.deepEqual(topic?.settings, { "max.message.bytes": "9" });
    assert.equal(topic.partitions.length, 3);
    const fewer = replica.appends.changeTopic({ kind: "set", name: "orders", partitions: 2 });
    await rejects(fewer, "INVALID_ARGUMENT", true);
  }));

test("a near miss of a setting with an effect is rejected, and other names are stored", () =>
  withReplica(async (replica) => {
    const create = (settings: Record<string, string>): Promise<void> =>
      replica.appends.changeTopic({ kind: "create", name: "orders", settings });
    for (const name of [
      "retention.sm",
      "retention_ms",
      "retention-ms",
      "Retention.ms",
      "retentionMs",
    ]) {
      await assert.rejects(create({ [name]: "1" }), /did you mean retention\.ms\?/, name);
    }
    await assert.rejects(create({ "retention.byte": "1" }), /did you mean retention\.bytes\?/);
    await assert.rejects(create({ "cleanup.polcy": "compact" }), /did you mean cleanup\.policy/);
    await assert.rejects(create({ "segment.ms": "1h" }), /segment\.ms .* number of milliseconds/);
    const own = { "retention.id": "7", "local.retention.ms": "x", retention_ms: "1" };
    await create({ ...own, "retention.ms": "-1" });
    const set = (settings: Record<string, string>): Promise<void> =>
      replica.appends.changeTopic({ kind: "set", name: "orders", settings });
    await assert.rejects(set({ retention_bytes: "1" }), /did you mean retention\.bytes/);
    // Now the topic has only the misspelt name, as release 0.2.0 has stored it.
    await set({ "retention.ms": "" });
    await set({ retention_ms: "2", team: "shop" });
    await set({ retention_ms: "", "retention.sm": "" });
    const names = Object.keys(replica.topicTable.named("orders")?.settings ?? {});
    assert.deepEqual(names.sort(), ["local.retention.ms", "retention.id", "team"]);
  }));

test("a producer's sequences are separate in each partition, and repetitions are recognised", () =>
  withReplica(async (replica, log) => {
    const { id, epoch } = await replica.appends.createProducer("p");
    const stamped = (topic: string, sequence: number): AppendOptions => {
      const stamp: ProducerStamp = { id, epoch, sequence };
      return { ...to(topic, { create: true }), stamp };
    };
    const first = [put(replica, "a", stamped("x", 0)), put(replica, "b", stamped("y", 0))];
    assert.deepEqual(await Promise.all(first), [0, 0]);
    const next = [put(replica, "c", stamped("x", 1)), put(replica, "c", stamped("x", 1))];
    assert.deepEqual(await Promise.all(next), [1, 1], "both attempts get one offset");
    assert.equal(await put(replica, "b", stamped("y", 0)), 0);
    await rejects(put(replica, "other", stamped("y", 0)), "SEQUENCE_GAP", true);
    await rejects(put(replica, "d", stamped("x", 5)), "SEQUENCE_GAP", true);
    assert.deepEqual(await valuesOf(replica, "x"), ["a", "c"]);
    assert.deepEqual(await valuesOf(replica, "y"), ["b"]);
    await replica.appends.changeTopic({ kind: "delete", name: "x" });
    assert.equal(await put(replica, "d", stamped("x", 2)), 0, "it goes on in the new topic");
    assert.equal(await put(replica, "d", stamped("x", 2)), 0);
    await rejects(put(replica, "e", stamped("x", 4)), "SEQUENCE_GAP", true);
    assert.deepEqual(await valuesOf(replica, "x"), ["d"]);
    assert.ok(log.lastIndex > 0);
  }));

test("topics take batches with all codecs of Kafka as they came; default only plain and gzip", () =>
  withReplica(
    async (replica) => {
      await replica.appends.changeTopic({ kind: "create", name: "orders" });
      const target = to("orders");
      for (const [codec, batch] of Object.entries(JAVA_BATCHES)) {
        const { baseOffset, recordCount } = await replica.appends.appendBatch(
          Uint8Array.from(batch),
          target,
        );
        const records = recordsAt(replica, { topic: "orders", partition: 0 });
        const [stored] = await replica.reader(records).read(baseOffset, 1);
        assert.equal(recordCount, 3);
        assert.deepEqual(Buffer.from(stored?.subarray(16) ?? []), batch.subarray(16), codec);
        const inDefault = replica.appends.appendBatch(Uint8Array.from(batch));
        if (codec === "gzip") await inDefault;
        else await rejects(inDefault, "UNSUPPORTED_COMPRESSION", true);
      }

      const plain = encodeBatch([{ value: bytesOf("a") }], { nowMs: 1 });
      const wrong = Uint8Array.from(JAVA_BATCHES.snappy);
      wrong[100] = 1;
      const garbage = compressed(plain, bytesOf("no gzip"));
      const unknown = compressed(plain, bytesOf("?"), 5);
      await rejects(replica.appends.appendBatch(wrong, target), "CORRUPT_BATCH", true);
      await rejects(replica.appends.appendBatch(garbage, target), "CORRUPT_BATCH", true);
      await rejects(
        replica.appends.appendBatch(Uint8Array.from(unknown), target),
        "UNSUPPORTED_COMPRESSION",
        true,
      );
      const together = [{ to: { topic: "orders", partition: 0 }, batch: unknown }];
      await rejects(replica.appends.appendAll(together), "UNSUPPORTED_COMPRESSION", true);
      const withGarbage = [{ to: { topic: "orders", partition: 0 }, batch: garbage }];
      await rejects(replica.appends.appendAll(withGarbage), "CORRUPT_BATCH", true);
    },
    { inflate: inflateInChunks },
  ));

test("the size limit of a named topic applies to the compressed batch, with every codec", () =>
  withReplica(
    async ({ appends }) => {
      const orders = { topic: "orders", partition: 0, create: true };
      const large = [{ value: Buffer.alloc(baseLimits.recordBytesMax + 1) }];
      const incompressible = [{ value: randomBytes(baseLimits.batchBytesMax) }];
      for (const codec of ["gzip", "lz4", "zstd"] as const) {
        const stamp = { ...(await appends.createProducer(codec)), sequence: 0 };
        for (const isRepeated of [false, true]) {
          const batch = withStamp(packed(large, codec), stamp);
          assert.equal((await appends.appendBatch(batch, { to: orders })).duplicate, isRepeated);
        }
        await appends.appendAll([{ to: orders, batch: packed(large, codec) }]);
        const tooLarge = appends.appendBatch(packed(incompressible, codec), { to: orders });
        await rejects(tooLarge, "BATCH_TOO_LARGE", true);
      }
      await rejects(appends.appendBatch(packed(large, "gzip")), "RECORD_TOO_LARGE", true);
    },
    { inflate: inflateInChunks },
  ));

test("one record can fill a gzip batch up to the limit for its decompressed size", () =>
  withReplica(
    async ({ appends }) => {
      const append = (bytes: number): Promise<unknown> =>
        appends.appendBatch(
          packed([{ value: Buffer.alloc(bytes) }], "gzip"),
          to("orders", { create: true }),
        );
      const framingBytes = 13;
      const bytesMax = baseLimits.inflatedBatchBytesMax - framingBytes;
      await append(bytesMax);
      await rejects(append(bytesMax + 1), "BATCH_TOO_LARGE", true);
    },
    { inflate: inflateInChunks },
  ));

test("a repeated batch is recognised if it has another codec", () =>
  withReplica(
    async (replica) => {
      const stamp = { ...(await replica.appends.createProducer("p")), sequence: 0 };
      const batch = (value: string, codec: "snappy" | "lz4"): Uint8Array => {
        const plain = encodeBatch([{ value: bytesOf(value) }], { nowMs: 1, stamp });
        const records = plain.subarray(BATCH_OVERHEAD_BYTES);
        const block = codec === "lz4" ? asLz4(records) : asSnappy(records);
        return compressed(plain, block, BATCH_CODEC[codec]);
      };
      const target = to("orders", { create: true });
      assert.equal(
        (await replica.appends.appendBatch(batch("a", "snappy"), target)).duplicate,
        false,
      );
      assert.equal((await replica.appends.appendBatch(batch("a", "lz4"), target)).duplicate, true);
      await rejects(replica.appends.appendBatch(batch("b", "lz4"), target), "SEQUENCE_GAP", true);
    },
    { inflate: inflateInChunks },
  ));

const offsetsIn = (appended: readonly AppendedBatch[]): number[] =>
  appended.map(({ baseOffset }) => baseOffset);

test("an append to several topics is one entry, or nothing", () =>
  withReplica(async (replica, log) => {
    const batch = (value: string): Uint8Array =>
      encodeBatch([{ value: bytesOf(value) }], { nowMs: 1 });
    await put(replica, "a", to("orders", { create: true }));
    const offsets = await replica.appends.appendAll([
      { to: { topic: "orders", partition: 0 }, batch: batch("b"), expectedOffset: 1 },
      { to: { topic: "stock", partition: 0, create: true }, batch: batch("c") },
      { to: { topic: "orders", partition: 0 }, batch: batch("d") },
    ]);
    assert.deepEqual(offsetsIn(offsets), [1, 0, 2]);
    const [entry] = await log.entries.read(log.lastIndex, { maxBytes: 1 });
    assert.equal(entry?.type, ENTRY_TYPE.topicRecords);
    const half = replica.appends.appendAll([
      { to: { topic: "stock", partition: 0 }, batch: batch("e") },
      { to: { topic: "orders", partition: 0 }, batch: batch("f"), expectedOffset: 9 },
    ]);
    await rejects(half, "OFFSET_MISMATCH", true);
    const unknown = replica.appends.appendAll([
      { to: { topic: "stock", partition: 0 }, batch: batch("e") },
      { to: { topic: "stick", partition: 0 }, batch: batch("f") },
    ]);
    await rejects(unknown, "UNKNOWN_LOG", true);
    assert.deepEqual(await valuesOf(replica, "orders"), ["a", "b", "d"]);
    assert.deepEqual(await valuesOf(replica, "stock"), ["c"]);
  }));

test("appends that arrive together with one to several topics follow its records", () =>
  withReplica(async (replica) => {
    await put(replica, "a", to("orders", { create: true }));
    const batch = (value: string): Uint8Array =>
      encodeBatch([{ value: bytesOf(value) }], { nowMs: 1 });
    const target = { topic: "orders", partition: 0 };
    const both = replica.appends.appendAll(
      ["b", "c"].map((value) => ({ to: target, batch: batch(value) })),
    );
    const offsets = [put(replica, "d", to("orders")), put(replica, "e", to("orders"))];
    assert.deepEqual(offsetsIn(await both), [1, 2]);
    assert.deepEqual(await Promise.all(offsets), [3, 4]);
    assert.deepEqual(await valuesOf(replica, "orders"), ["a", "b", "c", "d", "e"]);
  }));

test("an expected offset is that of the partition", () =>
  withReplica(async (replica) => {
    await put(replica, "a", {});
    const options = { ...to("orders", { create: true }), expectedOffset: 0 };
    const both = await Promise.allSettled([put(replica, "b", options), put(replica, "c", options)]);
    assert.deepEqual(
      both.map(({ status }) => status),
      ["fulfilled", "rejected"],
    );
    assert.deepEqual(await valuesOf(replica, "orders"), ["b"]);
  }));

test("by Kafka's rule, an unknown producer goes on in a topic with any sequence", () =>
  withReplica(async (replica) => {
    const send = (sequence: number, topic = "t"): Promise<{ duplicate: boolean }> =>
      replica.appends.append(
        { value: bytesOf(`${sequence}`) },
        {
          ...to(topic, { create: true }),
          stamp: { id: 99, epoch: 0, sequence },
          adoptsProducer: true,
        },
      );
    const first = await Promise.all([send(7), send(8)]);
    assert.deepEqual(
      [...first, await send(7)].map(({ duplicate }) => duplicate),
      [false, false, true],
    );
    await rejects(send(10), "SEQUENCE_GAP", true);
    // An earlier one was not stored: clients would take `DUPLICATE_SEQUENCE` for success.
    await rejects(send(6), "SEQUENCE_GAP", true);
    // The same producer in another topic, whose batches the log does not know.
    assert.equal((await send(3, "u")).duplicate, false);
    assert.deepEqual(await valuesOf(replica, "t"), ["7", "8"]);
  }));

test("a new producer does not inherit the batches of an adopted one that took its id", () =>
  withReplica(async (replica, log) => {
    await put(replica, "a", to("t", { create: true }));
    for (const name of ["", "named"]) {
      // The adoption and the batch are the next two entries.
      const stamp = { id: log.lastIndex + 3, epoch: 0, sequence: 0 };
      await put(replica, "b", { ...to("t"), stamp, adoptsProducer: true });
      const identity = await replica.appends.createProducer(name);
      assert.equal(identity.id, stamp.id);
      await put(replica, "c", { ...to("t"), stamp: { ...identity, sequence: 0 } });
    }
    assert.deepEqual(await valuesOf(replica, "t"), ["a", "b", "c", "b", "c"]);
  }));
