/** Backups, the continuous archive and restores across rounds of compaction. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { backUp, restored } from "../../../../test/archive/archives.ts";
import { Server } from "../../../../test/archive/log-program.ts";
import { keysWith, Time, viewOf } from "../../../../test/archive/writer-rig.ts";
import { priceAt, PriceList, PRICES, segmentsWith } from "../../../../test/log/price-list.ts";
import { beginCopy, fillCopy, switchToCopy } from "../../../../test/log/rounds.ts";
import { packsWithErased } from "../packs/cleanup.ts";
import { keyOf, rangeOf } from "../packs/row.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { ArchiveWriter } from "../writer/archive-writer.ts";
import { runBackup } from "../writer/backup.ts";
import { planRestore } from "./plan.ts";
import { verifyArchive } from "./verify.ts";

/** A server, an empty store, and the records at the points that `note` has seen. */
async function start() {
  const server = await Server.open();
  const prices = await PriceList.create(server.log);
  const store = new MemoryStore();
  const points = new Map<number, string[]>();
  const note = async (): Promise<number> => {
    points.set(prices.nowMs, await prices.read());
    return prices.nowMs;
  };
  const at = async (timeMs: number): Promise<PriceList> =>
    new PriceList((await restored(store, { kind: "time", timeMs })).log);
  const assertPoints = async (change = (record: string): string => record): Promise<void> => {
    for (const [timeMs, records] of points) {
      assert.deepEqual(await (await at(timeMs)).read(), records.map(change));
    }
    await verifyArchive({ store });
  };
  return { server, prices, store, note, at, assertPoints };
}

/** Two rounds, with points before, inside and after each. Offset 0 survives both. */
async function twoRounds(prices: PriceList, note: () => Promise<number>): Promise<void> {
  for (const keys of ["s", ""]) {
    await prices.write(keys + "ab".repeat(10));
    await note();
    await beginCopy(prices.log, prices.put, PRICES);
    const step = await fillCopy(prices.log, prices.put, { batchBytes: 1_000 });
    await prices.write("c");
    await note();
    await switchToCopy(prices.log, prices.put, step);
    await note();
  }
}

const withoutSecret = (record: string): string => (record === "s0" ? "-0" : record);

test("a restore has the records of its time: before, during and after rounds", async () => {
  const { server, prices, store, note, assertPoints } = await start();
  await twoRounds(prices, note);
  await backUp(store, server);
  await assertPoints();
});

test("a log that is restored in the middle of a round can be compacted", async () => {
  const { server, prices, store, at } = await start();
  await prices.write("saab");
  await beginCopy(server.log, prices.put, PRICES);
  const step = await fillCopy(server.log, prices.put);
  const timeMs = prices.nowMs - 1;
  await switchToCopy(server.log, prices.put, step);
  await backUp(store, server);
  const past = await at(timeMs);
  assert.ok(past.log.topics.unfinishedCopy !== undefined);
  assert.deepEqual(await past.read(), ["s0", "a1", "a2", "b3"]);
  past.nowMs = timeMs;
  await past.round();
  assert.deepEqual(await past.read(), ["s0", "a2", "b3"]);
});

for (const deletesSegments of [false, true]) {
  test(`a backup after the originals were ${deletesSegments ? "deleted" : "emptied"} rejects their time`, async () => {
    const { server, prices, store, note, assertPoints } = await start();
    await prices.write("sab");
    await note();
    await backUp(store, server);
    await prices.write("ab".repeat(20));
    const timeMs = prices.nowMs;
    await prices.round();
    await prices.endSegment();
    await (deletesSegments ? prices.trim() : server.log.retention.reclaim.run());
    assert.deepEqual(segmentsWith(server.disk, priceAt(20)), []);
    await note();
    await backUp(store, server);
    const target = { kind: "time", timeMs } as const;
    await assert.rejects(planRestore({ store, target }), { code: "INVALID_ARGUMENT" });
    await assertPoints();
  });
}

test("the continuous archive holds originals and former copies until it has them", async () => {
  const { server, prices, store, note, assertPoints } = await start();
  const time = new Time();
  const options = { store, source: server.source(), intervalMs: 1_000, retentionMs: 0 };
  await using writer = new ArchiveWriter({ ...options, clock: time.clock });
  await twoRounds(prices, note);
  await prices.endSegment();
  await prices.trim();
  await server.log.retention.reclaim.run();
  assert.equal(segmentsWith(server.disk, priceAt(0)).length, 3);
  writer.setLeading(true);
  await time.answer(writer.flush());
  await server.clean();
  assert.equal(segmentsWith(server.disk, priceAt(0)).length, 1);
  await assertPoints();

  // This copy is only in the tail.
  await prices.round();
  await time.answer(writer.flush());
  await prices.erase(0);
  await time.answer(writer.flush());
  await assertPoints(withoutSecret);
  await time.until(() => keysWith(store, priceAt(0)).length === 0, 1_300_000);
  await assertPoints(withoutSecret);
});

test("an erasure reaches former copies in a backup, and downloads no other pack", async () => {
  const { server, prices, store, note, assertPoints } = await start();
  await twoRounds(prices, note);
  await prices.endSegment();
  await backUp(store, server);
  const erasure = { ...PRICES, from: 30, to: 31, index: server.log.lastIndex };
  const found = await packsWithErased({ store }, (await viewOf(store)).packs, [erasure]);
  // Its original, and the second copy, which spans its offset.
  assert.equal(found.size, 2);
  assert.equal(keysWith(store, priceAt(0)).length, 3);
  await prices.erase(0);
  const { rewrittenPacks } = await runBackup({ store, source: server.source() });
  assert.deepEqual([rewrittenPacks, keysWith(store, priceAt(0))], [3, []]);
  await assertPoints(withoutSecret);
});

test("erasures at both ends of a partition reach a copy that spans several packs", async () => {
  const { server, prices, store } = await start();
  await prices.write("abcdefghijklmnopqrstuvwxyz");
  await prices.endSegment();
  await prices.round();
  await prices.endSegment();
  await backUp(store, server);
  const offsets = [0, 25];
  const packsWithContent = (): string[] =>
    offsets.flatMap((offset) => keysWith(store, priceAt(offset)));
  assert.equal(new Set(packsWithContent()).size, 4, "each original and each copy has its own pack");
  for (const offset of offsets) await prices.erase(offset);
  await runBackup({ store, source: server.source() });
  assert.deepEqual(packsWithContent(), []);
});

test("damage in the list of a pack's copies keeps an erasure pending, and fails the check", async () => {
  const { server, prices, store, note } = await start();
  await twoRounds(prices, note);
  await backUp(store, server);
  const row = (await viewOf(store)).packs.find(({ sectionBytes }) => sectionBytes.copies > 0);
  assert.ok(row !== undefined);
  const bytes = store.objects.get(keyOf(row)) ?? assert.fail("the pack is missing");
  const { from } = rangeOf(row, "copies");
  store.objects.set(keyOf(row), bytes.with(from, (bytes[from] ?? 0) ^ 1));
  await assert.rejects(verifyArchive({ store }), { code: "DATA_LOSS" });
  await prices.erase(0);
  await assert.rejects(backUp(store, server), { code: "DATA_LOSS" });
  assert.equal((await viewOf(store)).erasures.length, 1);
});

test("the retention of a backup drops originals and former copies, and keeps the current one", async () => {
  const { server, prices, store, note, assertPoints } = await start();
  await prices.write("k", await prices.createTopic("kept"));
  await twoRounds(prices, () => Promise.resolve(0));
  await prices.endSegment();
  await prices.endSegment();
  await backUp(store, server);
  prices.nowMs += 60_000;
  await prices.write("d");
  await backUp(store, server, { nowMs: await note(), retentionMs: 30_000 });
  const counts = [0, 5, 30].map((offset) => keysWith(store, priceAt(offset)).length);
  assert.deepEqual(counts, [1, 0, 0]);
  await assertPoints();
});
