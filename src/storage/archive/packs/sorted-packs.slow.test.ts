/** Backups, restores and cold reads of packs that are sorted by partition. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Program, recordsIn, Server, valueAt } from "../../../../test/archive/log-program.ts";
import { assertRestores, keysWith, Time, viewOf } from "../../../../test/archive/writer-rig.ts";
import { below, seededRandom, SORTED_LEVEL, withFetches } from "#base";
import type { PartitionId } from "#storage/log";
import { settle } from "../../log/testing/tiered-log.ts";
import { ColdPacks } from "../cold-source/cold-packs.ts";
import { verifyArchive } from "../restore/verify.ts";
import { openStore } from "../stores/open-store.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { startMockS3 } from "../testing/mock-s3.ts";
import { ArchiveWriter } from "../writer/archive-writer.ts";
import { runBackup } from "../writer/backup.ts";
import { keyOf, objectOf, rangeOf, type Row } from "./row.ts";
import { type Download, SortedPacks } from "./sorted-pack.ts";
import { readEntries, readObject, readRange, readRow } from "./stored.ts";

const SIZES = { segmentBytesMax: 60_000, sortedChunkBytes: 30_000 } as const;
const PARTITIONS = 8;

function interleaved(rounds: number): { program: Program; ids: PartitionId[] } {
  const program = new Program();
  program.raiseLevel(SORTED_LEVEL);
  const { topicId } = program.create("orders", PARTITIONS);
  const ids = Array.from({ length: PARTITIONS }, (_, partition) => ({ topicId, partition }));
  for (let round = 0; round < rounds; round++) for (const id of ids) program.append(id);
  return { program, ids };
}

async function sortedRowsOf(store: MemoryStore): Promise<Row[]> {
  const rows = (await viewOf(store)).packs.filter(({ sectionBytes }) => sectionBytes.runs > 0);
  assert.ok(rows.length > 0, "no pack is sorted");
  return rows;
}

test("sorted packs restore every earlier run and no erased record, for random entries", async () => {
  for (let seed = 1; seed <= 3; seed++) {
    const random = seededRandom(seed);
    const { program, ids } = interleaved(40);
    const server = await Server.open(SIZES);
    const store = new MemoryStore();
    const backUp = async (): Promise<number> => {
      await (await server.follow(program)).log.retention.reclaim.run();
      return (await runBackup({ store, source: server.source() })).lastIndex;
    };
    const ends = [await backUp()];
    const erased = ids[below(random, ids.length)] ?? assert.fail();
    assert.equal(keysWith(store, valueAt(erased, 3)).length, 1);
    await sortedRowsOf(store);
    program.erase(erased, 3, 4);
    ends.push(await backUp());
    assert.deepEqual(keysWith(store, valueAt(erased, 3)), []);
    await sortedRowsOf(store);
    program.grow(random, 100);
    ends.push(await backUp());
    for (const end of ends) await assertRestores(store, program, end);
    await verifyArchive({ store });
  }
});

for (const framing of ["content-length", "chunked"]) {
  test(`partial and whole reads of sorted packs keep their connection (${framing})`, async (t) => {
    const { program, ids } = interleaved(40);
    const server = await (await Server.open(SIZES)).follow(program);
    const memory = new MemoryStore();
    await server.log.retention.reclaim.run();
    await runBackup({ store: memory, source: server.source() });
    const [row] = (await sortedRowsOf(memory)) as [Row];
    const object = memory.objects.get(keyOf(row)) ?? assert.fail();
    const s3 = await startMockS3(t);
    s3.replyWith((response, { headers }) => {
      const [first = 0, last = object.length - 1] = headers.range?.match(/\d+/g)?.map(Number) ?? [];
      response.writeHead(206, {
        etag: '"1"',
        "content-range": `bytes ${first}-${last}/${object.length}`,
        ...(framing === "chunked" ? {} : { "content-length": last + 1 - first }),
      });
      response.write(object.subarray(first, last + 1), () => response.end());
    });
    const access = { store: openStore("s3://bucket/", { env: s3.env }) };

    const download: Download = (range) => readRange(access, objectOf(row), range);
    const pack = (await new SortedPacks().open(row, download)) ?? assert.fail();
    for (const { objectPosition: from, sizeBytes } of ids.flatMap((id) => pack.runsOf(id))) {
      await download({ from, to: from + sizeBytes });
    }
    await readEntries(access, row, { fromIndex: row.before.index, toIndex: row.before.index });
    await readEntries(access, row, { fromIndex: row.after.index - 1, toIndex: Infinity });
    await readObject(access, row, { frames: () => undefined });
    await readRow(access, objectOf(row));
    assert.ok(s3.requests.length > PARTITIONS);
    assert.equal(new Set(s3.requests.map(({ socket }) => socket)).size, 1);
  });
}

describe("a cold reader of one partition", () => {
  async function evicted() {
    const { program, ids } = interleaved(200);
    const time = new Time();
    const store = new MemoryStore();
    const server = await (await Server.open(SIZES)).follow(program);
    const { log } = server;
    const reliance = { archiveId: undefined, isCold: () => false, takeSuspectIndexes: () => [] };
    const ports = { store, clock: time.clock, random: seededRandom(1) };
    const limits = { maintenanceIntervalMs: 1_000, checkIntervalMs: 1_000 };
    const timing = { intervalMs: 1_000, retentionMs: 0, limits, beginsTiering: () => true };
    const writer = new ArchiveWriter({ ...ports, ...timing, reliance, source: server.source() });
    writer.setLeading(true);
    for (let step = 0; step < 20; step++) await time.pass(250);
    await writer.close();
    log.entries.committed.hold(Infinity);
    const storeArchiveId = (): Promise<void> => Promise.resolve();
    const source = new ColdPacks({ ...ports, reliance, log: server.source(), storeArchiveId });
    log.tiering.start({ source, localBytes: 1 });
    await log.startAsOf(log.lastIndex);
    await time.answer(settle(log));
    const rows = await sortedRowsOf(store);
    assert.ok(log.tiering.status.coldSegments >= 5);
    const id = ids[3] ?? assert.fail();
    const readAll = async (): Promise<void> => {
      const reader = log.records.partition(
        log.committedTopics.table.partition(id) ?? assert.fail(),
      );
      for (let next = 0; next < 200;) {
        const options = { maxBytes: 1e6, limitOffset: 200 };
        for (const batch of await withFetches(() => reader.readBatches(next, options))) {
          assert.deepEqual(await recordsIn(batch), [[next, valueAt(id, next++)]]);
        }
      }
    };
    return { store, rows, id, readAll: () => time.answer(readAll()) };
  }

  test("needs a request for each chunk, not for each record", async () => {
    const { store, rows, readAll } = await evicted();
    const before = store.requests;
    await readAll();
    // Each pack has a directory and up to three chunks.
    assert.ok(store.requests - before <= 4 * rows.length, `${store.requests - before} requests`);
  });

  test("reads past a damaged run of its neighbour, and a damaged directory", async () => {
    const { store, rows, id, readAll } = await evicted();
    const flip = (row: Row, positionIn: (bytes: Buffer) => number): void => {
      const bytes = Buffer.from(store.objects.get(keyOf(row)) ?? assert.fail());
      const at = positionIn(bytes);
      bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
      store.objects.set(keyOf(row), bytes);
    };
    const [first, second] = rows as [Row, Row];
    flip(first, (bytes) => bytes.indexOf(valueAt({ ...id, partition: 4 }, 1)));
    flip(second, () => rangeOf(second, "runs").from + 60);
    await readAll();
    await assert.rejects(verifyArchive({ store }), { code: "DATA_LOSS" });
  });
});
