import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { hearing } from "../../../test/support/heard.ts";
import { FEATURE_LEVEL_MAX } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { openLog } from "./open-log.ts";
import type { EmbeddedLog, OpenLogOptions } from "./open-log.ts";
import type { EmbeddedRecords } from "./records.ts";

/** Small segments, and nothing in memory, so that reads use the files. */
const SMALL: OpenLogOptions = { freeBytesMin: 0, segmentBytesMax: 4096, tailCacheBytesMax: 0 };

async function withLog(
  work: (log: EmbeddedLog, directory: string) => Promise<void>,
  options: OpenLogOptions = {},
): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-open-"));
  try {
    const log = await openLog(directory, { freeBytesMin: 0, ...options });
    await work(log, directory);
    await log.close();
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

const put = (to: EmbeddedRecords, ...values: string[]): Promise<{ readonly baseOffset: number }> =>
  to.append(values.map((value) => ({ value: Buffer.from(value) })));

async function valuesOf(from: EmbeddedRecords, start?: number | Date): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of from.records(start === undefined ? {} : { from: start })) {
    values.push(Buffer.from(value ?? "").toString());
  }
  return values;
}

/** Appends 100 records of about 200 bytes, which fill several segments. */
async function fill(to: EmbeddedRecords): Promise<void> {
  for (let i = 0; i < 100; i++) await put(to, `${i} ${"x".repeat(100)}`);
}

test("the first append creates a topic, which has its own offsets and is there after a restart", () =>
  withLog(async (log, directory) => {
    const orders = log.topic("orders");
    await put(log, "of default");
    assert.deepEqual([orders.lowestOffset, orders.nextOffset, log.topics()], [0, 0, []]);
    assert.deepEqual(await valuesOf(orders), []);
    assert.deepEqual(await put(orders, "a", "b"), { baseOffset: 0 });
    const both = [put(orders, "c"), put(log.topic("stock"), "d"), put(orders, "e")];
    assert.deepEqual(await Promise.all(both), [
      { baseOffset: 2 },
      { baseOffset: 0 },
      { baseOffset: 3 },
    ]);
    assert.equal(log.storage.commitIndex, 0, "only servers commit");
    await log.close();
    await using again = await openLog(directory, { freeBytesMin: 0 });
    assert.deepEqual(again.topics(), ["orders", "stock"]);
    assert.deepEqual(await valuesOf(again.topic("orders")), ["a", "b", "c", "e"]);
    assert.deepEqual(await valuesOf(again.topic("orders"), 2), ["c", "e"]);
    assert.deepEqual(await valuesOf(again), ["of default"]);
    assert.equal(again.topic("default"), again);
    const { offset, value } = await again.topic("orders").read(1);
    assert.deepEqual([offset, Buffer.from(value ?? "").toString()], [1, "b"]);
    await assert.rejects(again.topic("orders").read(4), { code: "OFFSET_OUT_OF_RANGE" });
  }));

test("topics are created with partitions and settings, and deleted with their records", () =>
  withLog(async (log) => {
    await log.createTopic("orders", { partitions: 2, settings: { "retention.ms": "1000" } });
    await put(log.topic("orders", { partition: 1 }), "a");
    assert.deepEqual(await valuesOf(log.topic("orders", { partition: 1 })), ["a"]);
    assert.deepEqual(await valuesOf(log.topic("orders", { partition: 0 })), []);
    await log.deleteTopic("orders");
    assert.deepEqual(log.topics(), []);
    assert.deepEqual(await put(log.topic("orders"), "b"), { baseOffset: 0 });
    assert.deepEqual(await valuesOf(log.topic("orders")), ["b"]);
  }));

test("a rise of the feature level is logged once", async () => {
  const { observer, events } = hearing();
  const createTwo = async (log: EmbeddedLog): Promise<void> => {
    for (const name of ["orders", "stock"]) await log.createTopic(name);
  };
  await withLog(createTwo, { observer });
  const rises = events.filter(({ event }) => event === "log.level-raised");
  assert.deepEqual(rises[0]?.fields, { previous_level: 0, feature_level: FEATURE_LEVEL_MAX });
  assert.equal(rises.length, 1);
});

test("invalid changes of topics are refused and append nothing", () =>
  withLog(async (log) => {
    await log.createTopic("orders");
    const { lastIndex } = log.storage;
    const refused: [string, Promise<unknown>][] = [
      ["TOPIC_EXISTS", log.createTopic("orders")],
      ["INVALID_ARGUMENT", log.createTopic("default")],
      ["INVALID_ARGUMENT", log.createTopic("two words")],
      ["INVALID_ARGUMENT", log.createTopic("x", { partitions: 0 })],
      ["INVALID_ARGUMENT", log.createTopic("x", { settings: { "retention.ms": "soon" } })],
      ["INVALID_ARGUMENT", log.createTopic("x", { settings: { "retention.ms": 1000 as never } })],
      ["INVALID_ARGUMENT", log.createTopic("x", { retentionMs: 1000 } as never)],
      ["INVALID_ARGUMENT", log.deleteTopic("default")],
      ["UNKNOWN_LOG", log.deleteTopic("order")],
      ["UNKNOWN_LOG", put(log.topic("orders", { partition: 1 }), "a")],
      ["UNKNOWN_LOG", put(log.topic("x", { partition: 1 }), "a")],
      ["INVALID_ARGUMENT", put(log.topic("x"))],
      ["UNKNOWN_LOG", valuesOf(log.topic("x", { partition: 1 }))],
      ["OFFSET_OUT_OF_RANGE", log.topic("orders").truncateFront(1)],
    ];
    for (const [code, each] of refused) await assert.rejects(each, { code });
    assert.throws(() => log.topic("two words"), { code: "INVALID_ARGUMENT" });
    assert.throws(() => log.topic("default", { partition: 1 }), { code: "UNKNOWN_LOG" });
    assert.equal(log.storage.lastIndex, lastIndex);
  }));

test("the front of a topic is truncated alone, and segments that no topic needs are deleted", () =>
  withLog(async (log, directory) => {
    const orders = log.topic("orders");
    const stock = log.topic("stock");
    await put(stock, "kept");
    await fill(orders);
    const { segmentCount } = log.storage.entries;
    await orders.truncateFront(95);
    assert.equal(orders.lowestOffset, 95);
    await assert.rejects(orders.read(94), { code: "OFFSET_OUT_OF_RANGE" });
    assert.deepEqual(await valuesOf(stock), ["kept"]);
    assert.equal(log.storage.entries.segmentCount, segmentCount);
    await log.deleteTopic("stock");
    assert.ok(
      log.storage.entries.segmentCount < 4,
      `${log.storage.entries.segmentCount} of ${segmentCount}`,
    );
    await log.close();
    await using again = await openLog(directory, SMALL);
    assert.equal((await valuesOf(again.topic("orders"))).length, 5);
  }, SMALL));

test("the records of topics keep their segments when the front of the log is truncated", () =>
  withLog(async (log) => {
    await fill(log);
    await put(log.topic("orders"), "kept");
    await fill(log);
    const { segmentCount } = log.storage.entries;
    await log.truncateFront(200);
    assert.ok(log.storage.entries.segmentCount < segmentCount);
    assert.deepEqual(await valuesOf(log.topic("orders")), ["kept"]);
  }, SMALL));

test("a truncated end takes the later records and topics with it, but no deletion", () =>
  withLog(async (log, directory) => {
    for (const name of ["orders", "deleted"]) await put(log.topic(name), "a", "b", "c");
    await put(log, "x");
    await put(log.topic("orders"), "d");
    await put(log.topic("later"), "e");
    await log.topic("orders").truncateFront(1);
    await log.deleteTopic("deleted");
    const { truncation } = log.storage;
    const cut = truncation.removeFrom.bind(truncation);
    let appended: Promise<unknown> = Promise.resolve();
    truncation.removeFrom = async (...call) => {
      await nextTurn();
      appended = put(log.topic("deleted"), "new");
      await cut(...call);
    };
    await log.truncateBack(0);
    await appended;
    assert.deepEqual(log.topics(), ["orders", "deleted"]);
    assert.deepEqual(await valuesOf(log.topic("orders")), ["b", "c"]);
    assert.deepEqual(await valuesOf(log.topic("deleted")), ["new"]);
    assert.equal((await put(log.topic("orders"), "f")).baseOffset, 3);
    await log.close();
    await using again = await openLog(directory, { freeBytesMin: 0 });
    assert.deepEqual(await valuesOf(again.topic("orders")), ["b", "c", "f"]);
    assert.deepEqual(await valuesOf(again), []);
  }));

test("after a crash within a truncation, records of deleted segments are not expected", () =>
  withLog(async (log, directory) => {
    const orders = log.topic("orders");
    await fill(orders);
    await put(log, "x");
    const { lastIndex } = log.storage;
    await orders.truncateFront(90);
    // What `truncateBack` does first.
    await log.storage.truncation.saveDeletions();
    await log.storage.truncation.removeFrom(lastIndex);
    await log.close();
    await using again = await openLog(directory, SMALL);
    assert.equal(again.topic("orders").lowestOffset, 90);
    assert.equal((await valuesOf(again.topic("orders"))).length, 10);
  }, SMALL));

test("a reset log has no topics, and keeps the records of new ones", () =>
  withLog(async (log, directory) => {
    await put(log.topic("orders"), "a");
    await fill(log.topic("stock"));
    await log.topic("stock").truncateFront(90);
    await log.deleteTopic("orders");
    await log.reset();
    assert.deepEqual(log.topics(), []);
    await put(log.topic("orders"), "new");
    assert.equal(log.storage.control.featureLevel, FEATURE_LEVEL_MAX);
    await fill(log);
    await log.truncateFront(100);
    assert.deepEqual(await valuesOf(log.topic("orders")), ["new"]);
    await log.close();
    await using again = await openLog(directory, SMALL);
    assert.deepEqual(await valuesOf(again.topic("orders")), ["new"]);
  }, SMALL));

test("topics are kept as their settings say, without an option of the log", async () => {
  const clock = new ManualClock();
  await withLog(
    async (log) => {
      await log.createTopic("short", { settings: { "retention.bytes": "5000" } });
      await log.createTopic("kept");
      await put(log.topic("kept"), "a");
      await fill(log.topic("short"));
      clock.advance(baseLimits.retentionIntervalMs);
      // Changes run one after another, so this waits for the retention pass.
      await log.truncateFront(0);
      const { lowestOffset } = log.topic("short");
      assert.ok(lowestOffset > 50 && lowestOffset < 90, `${lowestOffset}`);
      assert.deepEqual(await valuesOf(log.topic("kept")), ["a"]);
    },
    { ...SMALL, clock },
  );
});

test("damaged records of a topic are reported, never skipped", () =>
  withLog(async (log, directory) => {
    await fill(log.topic("orders"));
    await log.close();
    const folder = join(directory, "logs", "default");
    const [oldest = ""] = (await readdir(folder)).filter((name) => name.endsWith(".log")).sort();
    const bytes = await readFile(join(folder, oldest));
    const at = bytes.indexOf("5 xxx");
    bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    await writeFile(join(folder, oldest), bytes);
    await using again = await openLog(directory, SMALL);
    const orders = again.topic("orders");
    await assert.rejects(orders.read(5), { code: "DATA_LOSS" });
    await assert.rejects(valuesOf(orders), { code: "DATA_LOSS" });
    assert.equal((await valuesOf(orders, 6)).length, 94);
  }, SMALL));
