import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch, ENTRY_TYPE, stampBatch } from "#base";
import type { EntryType } from "#base";
import { ENTRY_HEADER_BYTES } from "../format/entry.ts";
import { encodeParts, encodeTopicChange } from "../format/topic-entry.ts";
import { TopicRows } from "../segment/side-search.ts";
import { TopicTable } from "../topics/topic-table.ts";
import { firstKept } from "./total-retention.ts";
import { type SizedLog, type SizedSegment, TotalSize } from "./total-size.ts";

const ALL_COMMITTED = Number.MAX_SAFE_INTEGER;

/** Segments with one entry of the same size each, of which every tenth belongs to `kept`, and the others to `debug`. */
function fakeLog(count: number, { isCold = false, hasDamage = false, fillMs = 60_000 } = {}) {
  const table = new TopicTable();
  let index = 1;
  const apply = (type: EntryType, payload: Uint8Array): void =>
    table.apply({
      index: index++,
      term: 1,
      type,
      baseOffset: 0,
      appendedAt: 0,
      recordCount: 0,
      payload,
    });
  for (const name of ["kept", "debug"]) {
    apply(
      ENTRY_TYPE.topic,
      encodeTopicChange({ kind: "create", name, partitions: 1, settings: {} }),
    );
  }
  const batch = encodeBatch([{ value: new Uint8Array(1_000) }], { nowMs: 1 });
  const batchBytes = encodeParts([{ topicId: 1, partition: 0, batch }]).length;
  const sizeBytes = ENTRY_HEADER_BYTES + batchBytes;
  const reads = { count: 0 };
  const segments = Array.from({ length: count }, (_, at) => {
    const rows = new TopicRows(table.encode());
    const head = { firstIndex: index, nextOffset: 0, topicBytes: at * batchBytes };
    const id = { topicId: at % 10 === 0 ? 1 : 2, partition: 0 };
    stampBatch(batch, table.partition(id)?.nextOffset ?? 0, 1);
    apply(ENTRY_TYPE.topicRecords, encodeParts([{ ...id, batch }]));
    const topicsBefore = () => {
      reads.count += 1;
      return Promise.resolve(hasDamage && at % 7 < 3 ? undefined : rows);
    };
    const end = { index, offset: 0, term: 1, appendedAt: at * fillMs };
    return { firstIndex: head.firstIndex, head, end, sizeBytes, isCold, damage: [], topicsBefore };
  });
  const space = { freeBytes: Infinity };
  const log = {
    control: { topicBytes: count * batchBytes },
    start: { lowestOffset: 0 },
    topics: table,
    space,
  };
  return {
    reads,
    space,
    deleteDebug: () => apply(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: 2 })),
    /** The limit, the last cut and the committed part are numbers of segments. */
    firstKept(limit: number, cutAt = 0, committed = count) {
      const size = new TotalSize(
        segments as unknown as SizedSegment[],
        log as unknown as SizedLog,
        table,
      );
      const rule = { bytesMax: limit * sizeBytes, cutIndex: segments[cutAt]?.firstIndex ?? 0 };
      const commitIndex = (segments[committed]?.firstIndex ?? ALL_COMMITTED) - 1;
      return firstKept(segments, size, rule, commitIndex);
    },
  };
}

test("nothing is cut up to the limit, and no more than needed above it", async () => {
  const log = fakeLog(100);
  assert.equal(await log.firstKept(100), undefined);
  assert.equal(log.reads.count, 0);
  assert.equal(await log.firstKept(99.9), 1);
  assert.equal(await log.firstKept(97), 3);
});

test("segments that wait for their deletion cost no further records", async () => {
  assert.equal(await fakeLog(5).firstKept(3, 2), undefined);
});

test("a cut advances by a tenth of the segments, and passes no uncommitted entry", async () => {
  const log = fakeLog(100);
  assert.equal(await log.firstKept(4), 10);
  assert.equal(await log.firstKept(4, 10), 20);
  assert.equal(await log.firstKept(4, 0, 2), 2);
  assert.equal(await log.firstKept(4, 0, 3), 3);
});

test("cuts keep up with appends that fill more than a tenth of the segments between two passes", async () => {
  // A limit of 1 GiB at 90 MB/s: eight segments, and seven more in each pass.
  assert.equal(await fakeLog(8 + 7, { fillMs: 1_400 }).firstKept(8), 7);
  // A wrong limit still does not empty a long log at once.
  assert.equal(await fakeLog(100, { fillMs: 1_400 }).firstKept(4), 22);
});

test("the active segment stays, however large it is", async () => {
  assert.equal(await fakeLog(1).firstKept(0.4), undefined);
  assert.equal(await fakeLog(2).firstKept(0.4), 1);
});

test("removed records count while the disk has no room to rewrite their segments", async () => {
  const log = fakeLog(100);
  log.deleteDebug();
  assert.equal(await log.firstKept(11), undefined);
  log.space.freeBytes = 0;
  assert.equal(await log.firstKept(11), 10);
});

test("damaged states make no removed record count", async () => {
  const log = fakeLog(100, { isCold: true, hasDamage: true });
  log.deleteDebug();
  assert.equal(await log.firstKept(10), undefined);
  assert.equal(await log.firstKept(9), 1);
});

test("the check of 100,000 cold segments reads the states of a few", async () => {
  const log = fakeLog(100_000, { isCold: true });
  log.deleteDebug();
  assert.equal(await log.firstKept(10_000), undefined);
  assert.ok(log.reads.count <= 34, `${log.reads.count} reads`);
  log.reads.count = 0;
  const kept = (await log.firstKept(9_000)) ?? assert.fail("no cut");
  // Only the headers of the live entries are uncertain.
  assert.ok(kept > 4_000 && kept <= 10_000 && kept % 10 === 1, `${kept}`);
  assert.ok(log.reads.count <= 110, `${log.reads.count} reads`);
});
