import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  concatBytes,
  encodeBatch,
  problemOf,
  putVarint,
  replaceRecords,
  varintSize,
} from "#base";
import type { DecodedRecord } from "#base";
import { encodeLz4, inflateBatch } from "#storage/compression";
import { consumerReadsMax } from "./limits.ts";
import { RecordCache } from "./record-cache.ts";
import {
  bytes,
  DEAD_TOPIC,
  headersOf,
  KEY,
  offsetsOf,
  resultOf,
  textOf,
  withRig,
} from "./testing/rig.ts";

const TO = { topic: "orders", partition: 0 };
const POLL = { waitMs: 30_000 };

/** A batch with the header for `count` records. The log does not look into lz4. */
function lz4Batch(count: number, block: Uint8Array): Uint8Array {
  const header = encodeBatch(new Array(count).fill({ value: null }), { nowMs: 1 });
  return replaceRecords(header, block, BATCH_CODEC.lz4);
}

/** A record with the key `a`, also beyond the limit of an append. */
function recordOf(offsetDelta: number, valueBytes: number): Uint8Array {
  const varint = (value: number): Uint8Array => {
    const encoded = new Uint8Array(varintSize(value));
    putVarint(encoded, 0, value);
    return encoded;
  };
  const start = [new Uint8Array(2), varint(offsetDelta), varint(1), bytes("a"), varint(valueBytes)];
  const body = concatBytes([...start, new Uint8Array(valueBytes + 1)]);
  return concatBytes([varint(body.length), body]);
}

test("erased records are skipped and counted, also from the cache; an empty one is delivered", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "a", "a", "b", "c", { value: null }]);
    const first = await rig.lease({ maxLeases: 2 });
    await rig.replica.eraser.eraseRecords(TO, { from: 1, to: 2 });
    await rig.replica.eraser.eraseRecords(TO, { from: 4, to: 5 });
    await rig.report(...first.map((lease) => resultOf(lease)));
    const offsets: number[] = [];
    while (offsets.length < 2) offsets.push(...offsetsOf(await rig.lease(POLL)));
    assert.deepEqual(offsets.sort(), [2, 5]);
    assert.deepEqual([rig.summary.skippedRecords, rig.counts["skipped"]], [2, 2]);
    assert.ok(rig.events.includes("consumer.records-skipped"));
    assert.equal(rig.loggedRecords, 2);
  }));

test("retention does not wait, and the group counts what it has missed", () =>
  withRig(async (rig) => {
    await rig.produce(["a", "a", "b", "c", "a"]);
    const leases = await rig.lease({ maxLeases: 2 });
    await rig.report(...leases.map((lease) => resultOf(lease, "release")));
    await rig.replica.retention.removeBefore(TO, 4);
    await rig.failOver();
    assert.equal(rig.summary.lagRecords, 1);
    assert.deepEqual(offsetsOf(await rig.lease(POLL)), [4]);
    assert.equal(rig.summary.skippedRecords, 4);
  }));

test("compressed batches are delivered, also from the topic default", () =>
  withRig(async (rig) => {
    const plain = encodeBatch([{ value: bytes("x") }, { value: bytes("y") }], { nowMs: 5 });
    const records = plain.subarray(BATCH_OVERHEAD_BYTES);
    await rig.topics.appendBatch(replaceRecords(plain, gzipSync(records), BATCH_CODEC.gzip));
    await rig.topics.appendBatch(replaceRecords(plain, encodeLz4(records), BATCH_CODEC.lz4), {
      to: TO,
    });
    for (const topic of ["default", "orders"]) {
      const { leases, topicEpoch } = await rig.work({ topic, maxLeases: 10 });
      const got = leases.map(({ records: [record] }) => [
        textOf(record?.value),
        record?.timestampMs,
      ]);
      assert.deepEqual(got, [
        ["x", 5],
        ["y", 5],
      ]);
      assert.equal(topicEpoch === undefined, topic === "default");
    }
  }));

test("a partition waits at a damaged batch, says why, and continues after its erasure", () =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    await rig.topics.appendBatch(lz4Batch(2, bytes("this is not lz4")), { to: TO });
    await rig.produce(["b"]);
    await rig.report(resultOf(await rig.leaseOne(POLL)));
    const waiting = rig.lease(POLL);
    await rig.until(() => rig.events.length > 0);
    const [partition] = rig.consumers.table?.describe(KEY, 0)?.partitions ?? [];
    assert.match(partition?.problem ?? "", /offsets 1 to 2 cannot be read/);
    const { waits = [] } = await rig.work({});
    assert.deepEqual(
      waits.map(({ reason }) => reason),
      ["unreadable"],
    );
    assert.match(waits[0]?.message ?? "", /partition 0: .*offsets 1 to 2 .*group reset$/);
    assert.deepEqual(rig.summary.waits, waits);
    await rig.produce(["c"], 1);
    assert.deepEqual(
      (await waiting).map((lease) => lease.partition),
      [1],
    );
    await rig.replica.eraser.eraseRecords(TO, { from: 1, to: 3 });
    rig.clock.advance(5_000);
    assert.deepEqual(offsetsOf(await rig.lease(POLL)), [3]);
    assert.deepEqual(rig.events, ["consumer.read-failed", "consumer.records-skipped"]);
    assert.equal(rig.summary.waits, undefined);
  }, 2));

test("deleting a topic with a damaged batch does not reload the other groups", async () => {
  for (let turns = 0; turns < 4; turns++) {
    await withRig(async (rig) => {
      await rig.produce(["a"]);
      await rig.topics.appendBatch(lz4Batch(2, bytes("this is not lz4")), { to: TO });
      const result = resultOf(await rig.leaseOne(POLL));
      const waiting = rig.lease(POLL).catch(problemOf);
      await rig.until(() => rig.events.includes("consumer.read-failed"));
      const reporting = rig.report(result).catch(problemOf);
      for (let turn = 0; turn < turns; turn++) await nextTurn();
      await Promise.all([rig.deleteTopic(TO.topic), reporting, waiting]);
      await nextTurn();
      assert.ok(!rig.events.includes("consumer.state-reloaded"), `after ${turns} turns`);
    });
  }
});

test("a record that no answer can have holds its lane, or becomes a dead letter", () =>
  withRig(async (rig) => {
    const records = concatBytes([recordOf(0, 1), recordOf(1, 17 * 2 ** 20), recordOf(2, 2)]);
    await rig.topics.appendBatch(lz4Batch(3, encodeLz4(records)), { to: TO });
    const results = [resultOf(await rig.leaseOne(POLL))];
    assert.deepEqual(await rig.lease({ results, settings: { attempts: Infinity } }), []);
    assert.deepEqual([rig.events, rig.summary.waitingLanes], [["consumer.record-held"], 1]);
    await rig.pass(300_000);
    const next = await rig.leaseOne(POLL);
    assert.deepEqual([offsetsOf([next]), next.records[0]?.value?.length], [[2], 2]);
    const headers = headersOf((await rig.read(DEAD_TOPIC))[0] as DecodedRecord);
    assert.equal(headers["proglog-offset"], "1");
    assert.match(headers["proglog-error"] ?? "", /a worker can get at most/);
  }));

test("large records, outputs and dead letters are spread over answers and entries", () =>
  withRig(async (rig) => {
    await rig.createTopic("bills");
    await rig.createTopic(DEAD_TOPIC);
    const value = new Uint8Array(2 ** 20 - 1_000);
    for (let count = 0; count < 6; count++) await rig.produce([{ value }]);
    const leases = [];
    for (let count = 0; count < 6; count++) leases.push(...(await rig.lease(POLL)));
    assert.deepEqual(offsetsOf(leases), [0, 1, 2, 3, 4, 5]);
    const headers = [{ key: "k", value: new Uint8Array(999) }];
    const outputs = [{ topic: "bills", record: { value, headers } }];
    const results = leases.map((lease, at) =>
      at < 3 ? resultOf(lease, "done", { outputs }) : resultOf(lease, "reject"),
    );
    assert.deepEqual((await Promise.all(results.map((each) => rig.report(each)))).flat(), []);
    await rig.until(() => rig.summary.deadRecords === 3);
    assert.equal(rig.topics.listed.named("bills")?.partitions[0]?.nextOffset, 3);
  }));

test("a large record keeps its value as a dead letter, in a redrive and as an output", () =>
  withRig(async (rig) => {
    const settings = { "max.message.bytes": "9000000" };
    await rig.replica.appends.changeTopic({ kind: "create", name: "bills", settings });
    await rig.topics.appendBatch(lz4Batch(1, encodeLz4(recordOf(0, 3_000_000))), { to: TO });
    await rig.report(resultOf(await rig.leaseOne(POLL), "reject"));
    await rig.until(() => rig.counts["dead"] === 1);
    assert.equal((await rig.read(DEAD_TOPIC))[0]?.value?.length, 3_000_000);
    await rig.consumers.table?.redrive(KEY);
    const lease = await rig.leaseOne(POLL);
    const outputs = [{ topic: "bills", record: { value: lease.records[0]?.value ?? null } }];
    assert.deepEqual(await rig.report(resultOf(lease, "done", { outputs })), []);
    assert.equal((await rig.read("bills"))[0]?.value?.length, 3_000_000);
  }));

for (const [kind, valueBytes] of [
  ["large", 3_000_000],
  ["many small", 100_000],
] as const) {
  test(`a small compressed record does not wait for another group's ${kind} batches`, (t) =>
    withRig(async (rig) => {
      const other = lz4Batch(1, encodeLz4(recordOf(0, valueBytes)));
      const small = lz4Batch(1, encodeLz4(recordOf(0, 1)));
      const waiting: (() => void)[] = [];
      let isHolding = true;
      let otherCount = 0;
      await rig.failOver({
        inflate: async (batch, bytesMax, subject) => {
          // Of a large batch, the attempt that finds out its size passes.
          if (batch.length === other.length && valueBytes < bytesMax && isHolding) {
            otherCount += 1;
            await new Promise<void>((resolve) => waiting.push(resolve));
          }
          return inflateBatch(batch, bytesMax, subject);
        },
      });
      await rig.createTopic("mails");
      await rig.topics.appendBatch(small, { to: { topic: "mails", partition: 0 } });
      for (let partition = 0; partition < 24; partition++) {
        await rig.topics.appendBatch(other.slice(), { to: { ...TO, partition } });
      }
      const ofOther = rig.lease({ maxLeases: 24, ...POLL });
      await rig.until(() => otherCount >= (kind === "large" ? 1 : consumerReadsMax));
      const load = t.mock.method(RecordCache.prototype, "load");
      let leases: readonly unknown[] = [];
      const mails = { topic: "mails", group: "mailer", ...POLL };
      void rig.lease(mails).then((answer) => (leases = answer));
      await rig.until(() => load.mock.calls.some(({ arguments: [log] }) => log.topic === "mails"));
      // One read of the other group ends, and no large batch does.
      if (kind !== "large") waiting.shift()?.();
      await rig.until(() => leases.length === 1);
      isHolding = false;
      for (const resume of waiting) resume();
      assert.ok((await ofOther).length > 0);
    }, 24));
}
