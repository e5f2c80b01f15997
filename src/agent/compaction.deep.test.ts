import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { asSnappy, compressed, packed, withCount } from "../../test/support/compressed.ts";
import { COMPACT_AT_ONCE } from "../cluster/replica/testing/compacted.ts";
import { hearing } from "../../test/support/heard.ts";
import { runCli, startServer } from "../../test/support/server.ts";
import { BATCH_CODEC, BATCH_OVERHEAD_BYTES, batchCodec, encodeBatch } from "#base";
import type { RecordInput } from "#base";
import { recordsAt } from "#cluster/replica";
import { openBatch } from "#storage/compression";

const TO = { topic: "prices", partition: 0 };

const record = (key: string, value: string | Uint8Array = "v".repeat(100)): RecordInput => ({
  key: Buffer.from(key),
  value: Buffer.from(value),
});
const plain = (...keys: string[]): Uint8Array =>
  encodeBatch(
    keys.map((key) => record(key)),
    { nowMs: 1 },
  );

/** A server that compacts these batches by itself. */
async function compacting(t: TestContext, batches: readonly Uint8Array[]) {
  const heard = hearing();
  const settings = {
    compactionInterval: 10,
    compactionBytesPerSecond: 0,
    healthPort: "auto",
  } as const;
  const agent = await startServer(t, settings, { observer: heard.observer });
  const { replica } = agent;
  await replica.appends.changeTopic({ kind: "create", name: TO.topic });
  for (const batch of batches) await replica.appends.appendBatch(batch, { to: TO });
  await replica.appends.changeTopic({ kind: "set", name: TO.topic, settings: COMPACT_AT_ONCE });
  const records = recordsAt(replica, TO) ?? assert.fail();
  const copy = async (): Promise<{ offsets: number[]; codecs: number[] }> => {
    const read = await records.readBatches(0, {
      maxBytes: 1e7,
      limitOffset: records.ownLowestOffset,
    });
    const offsets: number[] = [];
    for (const batch of read) {
      for (const cursor = await openBatch(batch); cursor.next();) offsets.push(cursor.offset);
    }
    return { offsets, codecs: read.map(batchCodec) };
  };
  const compactedTo = (offset: number) =>
    heard.told("compaction.finished", (fields) => fields["end_offset"] === offset);
  return { agent, heard, copy, compactedTo };
}

test("a server compacts batches of every codec into gzip, and counts the round", async (t) => {
  const snappy = plain("c", "x");
  const { agent, copy, compactedTo } = await compacting(t, [
    plain("a", "x"),
    compressed(plain("b", "x")),
    compressed(snappy, asSnappy(snappy.subarray(BATCH_OVERHEAD_BYTES)), BATCH_CODEC.snappy),
    packed([record("d"), record("x")], "lz4"),
    packed([record("e"), record("x")], "zstd"),
  ]);
  await compactedTo(10);
  assert.deepEqual(await copy(), { offsets: [0, 2, 4, 6, 8, 9], codecs: [BATCH_CODEC.gzip] });
  const metrics = await (await fetch(`http://${agent.healthAddress}/metrics`)).text();
  assert.match(metrics, /^proglog_compaction_removed_records_total\S* 4$/m);
  assert.match(metrics, /^proglog_compaction_dirty_bytes\S* 0$/m);
});

test("rounds end before a batch that cannot be decoded, until it is erased", async (t) => {
  const broken = withCount(packed([record("a"), record("b")]), 3);
  const { agent, heard, copy, compactedTo } = await compacting(t, [
    plain("a", "a"),
    broken,
    plain("a"),
  ]);
  const { fields } = await heard.told("compaction.stopped");
  assert.equal(fields["code"], "CORRUPT_BATCH");
  assert.match(String(fields["reason"]), / at offset 2 until /);
  assert.deepEqual((await copy()).offsets, [1]);
  await agent.replica.eraser.eraseRecords(TO, { from: 2, to: 5 });
  await compactedTo(6);
  assert.deepEqual((await copy()).offsets, [5]);
});

test("a record above the size of a batch is copied", async (t) => {
  // These repetitions are within the window of lz4, and beyond that of gzip.
  const repeated = Buffer.alloc(2_200_000, randomBytes(40_000));
  const batches = [
    packed([record("a"), record("a", Buffer.alloc(3_000_000))]),
    packed([record("a", repeated)]),
  ];
  const { copy, compactedTo } = await compacting(t, batches);
  await compactedTo(3);
  assert.deepEqual((await copy()).offsets, [2]);
});

test("small changes do not copy a large topic again, and the topic is shown as behind", async (t) => {
  const heard = hearing();
  const settings = { compactionInterval: 10, compactionBytesPerSecond: 0 };
  const agent = await startServer(t, settings, { observer: heard.observer });
  const { replica, rpcAddress } = agent;
  const append = async (...keys: string[]): Promise<void> => {
    const records = keys.map((key) => record(key, randomBytes(500_000)));
    await replica.appends.appendBatch(encodeBatch(records, { nowMs: 1 }), { to: TO });
  };
  const compactedTo = (offset: number) =>
    heard.told("compaction.finished", (fields) => fields["end_offset"] === offset);
  const cli = (...words: string[]) => runCli([...words, "--address", rpcAddress]);
  await replica.appends.changeTopic({ kind: "create", name: TO.topic });
  await append("a", "a", "b");
  await append("c", "d");
  await replica.appends.changeTopic({ kind: "set", name: TO.topic, settings: COMPACT_AT_ONCE });
  await compactedTo(5);

  await replica.appends.appendBatch(plain("a"), { to: TO });
  await heard.told("compaction.deferred", (fields) => fields["topic"] === TO.topic);
  await replica.compaction.look();
  assert.equal(recordsAt(replica, TO)?.ownLowestOffset, 5);
  assert.match(
    (await cli("topic", "describe", TO.topic)).stdout,
    /overdue \(max.compaction.lag.ms\)/,
  );
  assert.match((await cli("cluster", "status")).stderr, /A topic is not being compacted/);

  await append("b", "c");
  await compactedTo(8);
  await replica.compaction.look();
  assert.doesNotMatch((await cli("cluster", "status")).stderr, /not being compacted/);
});
