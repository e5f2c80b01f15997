import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { Readable } from "node:stream";
import { describe, test } from "node:test";
import { crc32 } from "node:zlib";
import { Program, Server, valueAt, valuesIn } from "../../../../test/archive/log-program.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { concatBytes, equalBytes, putU32, seededRandom } from "#base";
import type { Entry } from "#base";
import { DEFAULT_PARTITION, encodeFrames } from "#storage/log";
import { segmentPath } from "../../log/segment/segment-files.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { packsWithErased, packsWithRemoved, rewritePack, stateAfter } from "./cleanup.ts";
import type { Pack } from "./pack.ts";
import { decodeRow, encodeRow, keyOf, objectBytes, rangeOf, ROW_BYTES, SECTIONS } from "./row.ts";
import type { Row } from "./row.ts";
import type { PackSource } from "./source.ts";
import { readEntries, readErasures, readObject, readRow } from "./stored.ts";
import { receivePack } from "./stream.ts";

async function put(store: MemoryStore, pack: Pack, serial = 0): Promise<Row> {
  const { key, row, body } = pack.named({ epoch: 1, serial });
  await store.put(key, body);
  return row;
}

async function packAll(store: MemoryStore, source: PackSource, from = 1): Promise<Row[]> {
  const rows: Row[] = [];
  for (let next = from; next <= source.commitIndex; next = rows.at(-1)?.after.index ?? 0) {
    rows.push(await put(store, await source.pack(next, source.commitIndex, store)));
  }
  return rows;
}

async function entriesIn(store: MemoryStore, rows: readonly Row[]): Promise<Entry[]> {
  const all: Entry[] = [];
  for (const row of rows) {
    await readObject({ store }, row, { frames: ({ entries }) => void all.push(...entries) });
  }
  return all;
}

async function bytesOf(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return concatBytes(all);
}

const objectOf = (pack: Pack) => bytesOf(pack.named({ epoch: 1, serial: 1 }).body.chunks());

async function serverWith(program: Program, segmentBytesMax = 4_000): Promise<Server> {
  return (await Server.open({ segmentBytesMax })).follow(program);
}

function filled(count: number): Program {
  const program = new Program();
  const topic = program.create("orders");
  for (let at = 0; at < count; at++) program.append(at % 4 === 0 ? DEFAULT_PARTITION : topic);
  return program;
}

const ORDERS = { topicId: 2, partition: 0 };

describe("a pack", () => {
  test("has the same bytes from logs with other boundaries, fences and salts, and from a stream", async () => {
    const program = new Program().grow(seededRandom(2), 100);
    const one = (await serverWith(program, 1_000_000)).source();
    const other = await Server.open({ segmentBytesMax: 20_000, random: seededRandom(9) });
    for (let index = 1; index <= program.lastIndex; index++) await other.follow(program, index);
    const from = (other.source().segmentEnds(1)[0] ?? 0) + 1;
    assert.ok(from > 1);
    const expected = await objectOf(await one.pack(from, from + 9));
    assert.deepEqual(await objectOf(await other.source().pack(from, from + 9)), expected);
    const stream = await bytesOf(one.stream(from, from + 9));
    const bytewise = Readable.from([...stream].map((byte) => Uint8Array.of(byte)));
    assert.deepEqual(await objectOf(await receivePack(bytewise, from)), expected);
  });

  test("has the same bytes and digest from large entries, whose stored frames are used", async () => {
    const program = filled(2);
    for (const count of [300, 1, 1, 3_000, 300, 1]) program.append(ORDERS, count);
    const source = (await serverWith(program, 4_000_000)).source();
    const store = new MemoryStore();
    const pack = await source.pack(1, program.lastIndex, store);
    const received = await receivePack(source.stream(1, program.lastIndex), 1, store);
    const { row, body } = received.named({ epoch: 1, serial: 1 });
    const bytes = await objectOf(pack);
    assert.deepEqual(body.md5, createHash("md5").update(bytes).digest());
    assert.deepEqual(await put(store, pack, 1), row);
    const { from, to } = rangeOf(row, "log");
    assert.ok(equalBytes(bytes.subarray(from, to), encodeFrames(program.entries).bytes));
  });

  test("needs no replay after a pack that ended inside its segment, and has the same bytes", async (t) => {
    const program = new Program().grow(seededRandom(3), 200);
    const server = await serverWith(program, 1_000_000);
    const source = server.source();
    const { mock } = t.mock.method(server.log.entries.committed, "knownStateAt");
    for (let from = 1; from + 9 <= program.lastIndex; from += 10) {
      const expected = await objectOf(await server.source().pack(from, from + 9));
      mock.resetCalls();
      assert.deepEqual(await objectOf(await source.pack(from, from + 9)), expected);
      assert.equal(mock.callCount(), from === 1 ? 1 : 0);
    }
  });

  test("ends with its segment, or at its size limit; a range must be committed", async () => {
    const server = await serverWith(filled(100));
    const source = server.source();
    const rows = await packAll(new MemoryStore(), source);
    const ends = rows.map(({ after }) => after.index - 1);
    assert.deepEqual(ends, [...source.segmentEnds(1), 102]);
    const tail = await server.source({ tailBytesMax: 1 }).tail(3, 102);
    assert.equal(tail.facts.after.index, (ends[0] ?? 0) + 1);
    for (const [from, to] of [
      [0, 5],
      [5, 4],
      [5, 103],
      [1.5, 5],
    ] as const) {
      await assert.rejects(source.pack(from, to), { code: "INVALID_ARGUMENT" });
    }
    assert.equal(await source.cursorAt(104), undefined);
    assert.deepEqual(await source.cursorAt(103), rows.at(-1)?.after);
  });

  test("can begin and end inside a run of emptied entries, and needs the later commit", async () => {
    const program = filled(100);
    const server = await serverWith(program, 10_000);
    assert.equal((await server.source().pack(10, 20)).facts.requiredCommitIndex, 0);
    program.removeAll();
    await (await server.follow(program)).clean();
    program.newTerm();
    // The removal may be committed on another server only.
    const barrier = async (): Promise<void> => {
      await server.follow(program);
    };
    const store = new MemoryStore();
    const row = await put(store, await server.source({ barrier }).pack(10, 20));
    assert.equal(row.requiredCommitIndex, program.lastIndex);
    const header = (entry: Entry): object => ({ ...entry, payload: undefined });
    const entries = await entriesIn(store, [row]);
    assert.deepEqual(entries.map(header), program.entries.slice(9, 20).map(header));
    assert.deepEqual(await valuesIn(entries), []);
  });

  test("is not stored if its segment is rewritten or deleted before the upload", async () => {
    const program = filled(100);
    const server = await serverWith(program);
    const pack = await server.source().pack(1, 102);
    const store = new MemoryStore();
    program.removeAll();
    await (await server.follow(program)).clean();
    await assert.rejects(put(store, pack), { code: "UNAVAILABLE", retryable: false });
    program.moveLogStart();
    await (await server.follow(program)).clean();
    await assert.rejects(put(store, pack), { code: "OFFSET_OUT_OF_RANGE" });
    assert.deepEqual(store.keys(), []);
  });

  test("is not made of damaged entries; a damaged fence does no harm", async () => {
    const server = await serverWith(filled(100));
    const source = server.source();
    const expected = await objectOf(await source.pack(1, 102));
    const path = segmentPath(DIRECTORY, 1, "log");
    server.disk.medium.flipBit(path, 20 * 8);
    assert.deepEqual(await objectOf(await source.pack(1, 102)), expected);
    server.disk.medium.flipBit(path, 2_000 * 8);
    await assert.rejects(source.pack(1, 102), { code: "DATA_LOSS" });
    await assert.rejects(source.tail(1, 102), { code: "DATA_LOSS" });
    await assert.rejects(bytesOf(source.stream(1, 102)), { code: "DATA_LOSS" });
    assert.equal(server.log.repairs.damage.length, 1, "repair learns of it");
  });

  test("is not made of a stream that is damaged, cut, too long or from another index", async () => {
    const stream = await bytesOf((await serverWith(filled(3))).source().stream(2, 5));
    const rejected = (bytes: Uint8Array, from = 2): Promise<void> =>
      assert.rejects(receivePack(Readable.from([bytes]), from), { code: "UNAVAILABLE" });
    for (let at = 0; at < stream.length; at += at < stream.length - 40 ? 7 : 1) {
      await rejected(stream.subarray(0, at));
      await rejected(stream.with(at, (stream[at] ?? 0) ^ 1));
    }
    await rejected(concatBytes([stream, Uint8Array.of(0)]));
    await rejected(stream, 3);
  });
});

describe("a stored object", () => {
  for (const kind of ["pack", "tail"] as const) {
    test(`${kind}: a flipped bit in any section, another length or its absence is DATA_LOSS`, async () => {
      const store = new MemoryStore();
      const row = await put(store, await (await serverWith(filled(5))).source()[kind](2, 7));
      const key = keyOf(row);
      const bytes = store.objects.get(key) ?? assert.fail();
      assert.deepEqual(await readRow({ store }, { key, sizeBytes: bytes.length }), row);
      const ranges = SECTIONS.map((section) => rangeOf(row, section)).filter((r) => r.to > r.from);
      assert.equal(ranges.length, kind === "pack" ? 5 : 1);
      const broken = [bytes.subarray(0, -1), concatBytes([bytes, bytes]), new Uint8Array(0)];
      for (const { from, to } of [
        ...ranges,
        { from: bytes.length - ROW_BYTES, to: bytes.length },
      ]) {
        for (let at = to - 1; at >= from; at -= Math.ceil((to - from) / 40)) {
          broken.push(bytes.with(at, (bytes[at] ?? 0) ^ 4));
        }
      }
      for (const each of broken) {
        store.objects.set(key, each);
        await assert.rejects(entriesIn(store, [row]), { code: "DATA_LOSS", details: { key } });
      }
      store.objects.delete(key);
      await assert.rejects(entriesIn(store, [row]), { code: "DATA_LOSS", message: /is missing/ });
    });
  }

  test("is rejected under another name, or with a newer version or feature level", async () => {
    const store = new MemoryStore();
    const row = await put(store, await (await serverWith(filled(5))).source().tail(2, 7));
    const key = keyOf({ ...row, epoch: 2 });
    store.objects.set(key, store.objects.get(keyOf(row)) ?? assert.fail());
    await assert.rejects(
      readRow({ store }, { key, sizeBytes: objectBytes(row) }),
      /name or size does not match/,
    );
    const newer = encodeRow(row);
    putU32(newer, 4, 2);
    putU32(newer, ROW_BYTES - 4, crc32(newer.subarray(0, -4)));
    for (const bytes of [newer, encodeRow({ ...row, featureLevel: 99 })]) {
      assert.throws(() => decodeRow(bytes), { code: "UNSUPPORTED_FORMAT" });
    }
  });

  test("returns any of its entries", async () => {
    const program = filled(100);
    const store = new MemoryStore();
    const [row] = await packAll(store, (await serverWith(program, 100_000)).source());
    assert.ok(row !== undefined && row.sectionBytes.index > 100);
    for (let fromIndex = 1; fromIndex <= 102; fromIndex++) {
      const entries = await readEntries({ store }, row, { fromIndex, toIndex: fromIndex + 2 });
      assert.deepEqual(entries, program.entries.slice(fromIndex - 1, fromIndex + 2));
    }
  });
});

describe("rewriting", () => {
  test("finds exactly the packs of an erasure, and leaves no content in any codec", async () => {
    const program = new Program();
    const topic = program.create("orders");
    for (let round = 0; round < 12; round++) {
      for (const codec of ["none", "gzip", "snappy", "lz4", "zstd"] as const) {
        program.append(topic, 3, codec);
      }
      program.append(DEFAULT_PARTITION, 3, round % 2 === 0 ? "gzip" : "none");
    }
    const server = await serverWith(program);
    const store = new MemoryStore();
    const rows = await packAll(store, server.source());
    const before = await valuesIn(await entriesIn(store, rows));
    for (let offset = 61; offset < 76; offset += 3) program.erase(topic, offset, offset + 1);
    program.erase(DEFAULT_PARTITION, 26, 28);
    program.delete(topic);
    const later = await packAll(store, (await server.follow(program)).source(), 75);
    const erasures = [];
    for (const row of later) erasures.push(...(await readErasures({ store }, row)));
    assert.equal(erasures.length, 6);

    const found = await packsWithErased({ store }, [...rows, ...later], erasures);
    assert.ok(found.size < rows.length / 2);
    for (const row of found.keys()) {
      const pack = (await rewritePack({ store }, row, { erasures })) ?? assert.fail("it has none");
      const rewritten = await put(store, pack, 1);
      assert.equal(rewritten.requiredCommitIndex, 0);
      assert.equal(await rewritePack({ store }, rewritten, { erasures }), undefined);
      rows[rows.indexOf(row)] = rewritten;
    }
    const erased = erasures.flatMap((each) => [
      valueAt(each, each.from),
      valueAt(each, each.to - 1),
    ]);
    const left = before.filter((value) => !erased.includes(value));
    assert.equal(left.length, before.length - 7);
    assert.deepEqual(await valuesIn(await entriesIn(store, rows)), left);
  });

  test("is not needed for new objects: they have no content that the log knows as erased", async () => {
    const program = filled(8);
    program.erase(ORDERS, 1, 2);
    const store = new MemoryStore();
    const source = (await serverWith(program)).source();
    const rows = [
      await put(store, await source.pack(1, 6)),
      await put(store, await source.tail(1, 6)),
    ];
    const values = await valuesIn(await entriesIn(store, rows));
    assert.equal(values.length, 6);
    assert.ok(!values.includes(valueAt(ORDERS, 1)));
    program.newTerm();
    const next = await (await serverWith(program)).source().pack(12, 12);
    assert.deepEqual(next.earlierErasures, program.erasures);
  });

  test("empties the packs of which a state has removed half, once, with that state as needs", async () => {
    const program = filled(200);
    program.removeBefore(ORDERS, 75);
    const index = program.lastIndex;
    program.removeAll();
    const store = new MemoryStore();
    const rows = await packAll(store, (await serverWith(program)).source());
    const removed = await stateAfter({ store }, rows, index);
    const wanted = async (): Promise<Row[]> => {
      const found: Row[] = [];
      for await (const row of packsWithRemoved({ store }, rows, removed)) found.push(row);
      return found;
    };
    const found = await wanted();
    assert.deepEqual(found, rows.slice(0, found.length));
    assert.ok(Math.abs((found.at(-1)?.after.index ?? 0) - 103) < 15);
    for (const row of found) {
      const pack = (await rewritePack({ store }, row, { erasures: [], removed })) ?? assert.fail();
      assert.equal(pack.facts.requiredCommitIndex, index);
      rows[rows.indexOf(row)] = await put(store, pack, 1);
    }
    assert.deepEqual(await wanted(), []);
    const values = await valuesIn(await entriesIn(store, rows));
    assert.ok(values.length >= 125 && values.length < 135, `${values.length} records`);
    assert.ok(
      values.includes(valueAt(DEFAULT_PARTITION, 0)) && values.includes(valueAt(ORDERS, 75)),
    );
  });
});
