/** Sorted packs with a flipped bit or a zeroed block at every kind of position. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { describe, test } from "node:test";
import { Server } from "../../../../test/archive/log-program.ts";
import { Time, viewOf } from "../../../../test/archive/writer-rig.ts";
import { rigOf } from "../../../../test/log/sparse-rig.ts";
import type { Place } from "../../../../test/log/transaction-rig.ts";
import { below, decodeBatch, encodeBatch, ENTRY_TYPE, hasCode, isGapBatch } from "#base";
import { ProglogError, seededRandom, silentObserver, SORTED_LEVEL, withFetches } from "#base";
import { ChunkCache, CHUNK_HEAD_BYTES, decodeDirectory, encodeParts } from "#storage/log";
import { type Log, offsetsOf, type Run, type SortedChunk } from "#storage/log";
import { Partitions } from "../../log/read/partitions.ts";
import { literalsStart, piecesStart, runsStart } from "../../log/sorted/chunk-format.ts";
import { copySliceOf } from "../../log/sorted/chunk-metadata.ts";
import { settle } from "../../log/testing/tiered-log.ts";
import { type Head, readHead } from "../catalog/head.ts";
import { ColdPacks } from "../cold-source/cold-packs.ts";
import { planRestore } from "../restore/plan.ts";
import { restoreLog } from "../restore/restore.ts";
import { verifyArchive } from "../restore/verify.ts";
import type { ByteRange } from "../stores/object-store.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { ArchiveWriter, type ArchiveWriterOptions } from "../writer/archive-writer.ts";
import { IndexedPack } from "./indexed-pack.ts";
import { PackSegment } from "./pack-segment.ts";
import type { Pack } from "./pack.ts";
import { encodeRow, isSorted, keyOf, rangeOf, type Row, ROW_BYTES } from "./row.ts";
import { SortedPack } from "./sorted-pack.ts";
import { readObject } from "./stored.ts";

const SIZES = { segmentBytesMax: 90_000, sortedChunkBytes: 40_000 } as const;
const PLACES: readonly Place[] = ["orders/0", "orders/1", "orders/2", "orders/3", "default/0"];
const FAST = { maintenanceIntervalMs: 1_000, checkIntervalMs: 1_000 } as const;
const BLOCK_BYTES = 4_096;
const LOST = "lost";
const ALONE = {
  exist: () => false,
  haveLeader: () => true,
  read: () => Promise.resolve(undefined),
};

type Release = "current" | "0.7.0";

function chunksOf(row: Row, object: Buffer): SortedChunk[] {
  const { from, to } = rangeOf(row, "runs");
  const chunks = SortedPack.decode(row, object.subarray(from, to), new ChunkCache())?.chunks ?? [];
  return chunks.map((chunk) => ({ ...chunk, position: row.sectionBytes.side + chunk.position }));
}

/** Release 0.7.0 wrote zeros where chunks now have the copy of their metadata. */
async function withoutCopies(pack: Pack): Promise<Pack> {
  const { row, body } = pack.named({ epoch: 1, serial: 1 });
  const steps: Buffer[] = [];
  for await (const step of body.chunks()) steps.push(Buffer.from(step));
  const sections = Buffer.concat(steps).subarray(0, -ROW_BYTES);
  for (const chunk of chunksOf(row, sections)) {
    sections.fill(0, chunk.position + copySliceOf(chunk).from, chunk.position + chunk.sizeBytes);
  }
  const sha256 = new Uint8Array(createHash("sha256").update(sections).digest());
  const facts = { ...pack.facts, sha256 };
  const named: Pack["named"] = (name) => {
    const own = { ...facts, ...name };
    const bytes = Buffer.concat([sections, encodeRow(own)]);
    const md5 = createHash("md5").update(bytes).digest();
    return {
      key: keyOf(own),
      row: own,
      body: { sizeBytes: bytes.length, md5, chunks: () => [bytes] },
    };
  };
  return { ...pack, facts, named };
}

/** A server whose old segments are only in sorted packs. Most entries have batches of two partitions. */
class Tiered {
  readonly time: Time;
  readonly events: string[] = [];
  readonly server: Server;
  readonly store: MemoryStore;

  constructor(server: Server, store: MemoryStore, time = new Time()) {
    this.time = time;
    this.server = server;
    this.store = store;
  }

  static async filled(release: Release): Promise<Tiered> {
    const tiered = new Tiered(await Server.open(SIZES), new MemoryStore());
    const { log } = tiered.server;
    const rig = rigOf(log, SORTED_LEVEL);
    const random = seededRandom(1);
    const batchAt = (baseOffset: number): Uint8Array =>
      encodeBatch([{ value: Buffer.from(`${log.lastIndex}`.padEnd(120)) }], {
        nowMs: 1,
        baseOffset,
      });
    rig.create("orders", 4);
    for (let round = 0; round < 600; round++) {
      const first = below(random, 4);
      const parts = [first, (first + 1 + below(random, 3)) % 4].map((partition) => {
        const { topicId, nextOffset } = rig.at(`orders/${partition}`);
        return { topicId, partition, batch: batchAt(nextOffset) };
      });
      rig.put(ENTRY_TYPE.topicRecords, encodeParts(parts));
      if (round % 10 === 0) rig.put(ENTRY_TYPE.records, batchAt(log.nextOffset));
      if (round % 15 === 3) for (const place of PLACES.slice(2, 4)) rig.produce("writer", place);
      if (round % 15 === 5) rig.end("writer", round % 30 === 5 ? "abort" : "commit");
      if (round % 70 === 0) rig.term += 1;
      if (round % 5 === 0) await rig.commit();
    }
    await rig.commit();
    const source = tiered.server.source();
    const pack = source.pack.bind(source);
    if (release === "0.7.0") source.pack = (...request) => pack(...request).then(withoutCopies);
    await tiered.lead(({ verifiedEnd }) => verifiedEnd > log.lastIndex, {
      source,
      scrubBytesPerSecond: 0,
      limits: { maintenanceIntervalMs: 1e9 },
    });
    log.entries.committed.hold(Infinity);
    tiered.connect(1);
    await log.startAsOf(log.lastIndex);
    await tiered.time.answer(settle(log));
    assert.ok(log.tiering.status.coldSegments >= 2);
    await log.close();
    return tiered;
  }

  /** Starts a copy of a closed server with a copy of its archive. */
  async copy(): Promise<Tiered> {
    const time = new Time();
    const server = await time.answer(
      Server.open({ ...SIZES, clock: time.clock }, this.server.disk.clone()),
    );
    const copy = new Tiered(server, this.store.copy(), time);
    server.log.setCommitIndex(server.log.lastIndex);
    await server.log.startAsOf(server.log.lastIndex);
    copy.connect(2 ** 40);
    return copy;
  }

  get #ports() {
    const isCold = (from: number, to: number): boolean => this.server.log.tiering.isCold(from, to);
    const reliance = { archiveId: undefined, isCold, takeSuspectIndexes: () => [] };
    return { store: this.store, clock: this.time.clock, random: seededRandom(1), reliance };
  }

  connect(localBytes: number): void {
    const storeArchiveId = (): Promise<void> => Promise.resolve();
    const source = new ColdPacks({ ...this.#ports, log: this.server.source(), storeArchiveId });
    this.server.log.tiering.start({ source, localBytes });
    this.server.log.tiering.copyLostFrom(ALONE);
  }

  /** Runs the archive's writer, with its scrub, until `isDone`. */
  async lead(
    isDone: (head: Head) => boolean,
    options: Partial<ArchiveWriterOptions> = {},
  ): Promise<void> {
    const writer = new ArchiveWriter({
      ...this.#ports,
      source: this.server.source(),
      intervalMs: 1_000,
      retentionMs: 0,
      beginsTiering: () => true,
      limits: FAST,
      scrubBytesPerSecond: 1e9,
      observer: { ...silentObserver, log: (_, event) => void this.events.push(event) },
      ...options,
    });
    writer.setLeading(true);
    for (let step = 0; ; step++) {
      await this.time.pass(50);
      const found = await readHead(new MemoryStore(this.store.objects), {});
      if (found !== undefined && isDone(found.head)) break;
      assert.ok(step < 5_000, `never true: ${String(isDone)}`);
    }
    await this.time.answer(writer.close());
  }

  /** Leads until the writer has replaced and deleted these packs. */
  replace(keys: readonly string[]): Promise<void> {
    return this.lead(() => !keys.some((key) => this.store.objects.has(key)));
  }

  noticeLoss(): Promise<void> {
    return this.lead(({ lostPacks }) => lostPacks.length > 0);
  }

  content(): Promise<string[][]> {
    return this.time.answer(contentOf(this.server.log));
  }

  /** Flips a bit in a part of a pack, or zeroes up to a block of that part. */
  async damage(part: Part, how: "bit" | "block", seed: number): Promise<Row> {
    const random = seededRandom(seed);
    const row = (await viewOf(this.store)).packs[1] ?? assert.fail();
    const object = Buffer.from(this.store.objects.get(keyOf(row)) ?? assert.fail());
    const chunks = chunksOf(row, object);
    const chunk = chunks[seed % 2] ?? assert.fail("the pack has too few sorted chunks");
    const bytes = object.subarray(chunk.position);
    const runs = decodeDirectory(chunk, bytes.subarray(CHUNK_HEAD_BYTES, piecesStart(chunk))) ?? [];
    const { from, to } = PARTS[part]({
      row,
      chunk,
      runs,
      run: runs[below(random, runs.length)] as Run,
    });
    assert.ok(from < to);
    const at =
      from + below(random, how === "bit" ? to - from : Math.max(1, to - from - BLOCK_BYTES));
    if (how === "bit") bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << below(random, 8)), at);
    else bytes.fill(0, at, Math.min(to, at + BLOCK_BYTES));
    this.store.objects.set(keyOf(row), object);
    return row;
  }

  async conditions(): Promise<string[]> {
    const { store } = this;
    const rows = (await viewOf(store)).packs.filter(isSorted);
    const all = rows.map((row) => readObject({ store }, row, { frames: () => undefined }));
    return [...new Set(await Promise.all(all))];
  }

  async restored(): Promise<string[][]> {
    const { store } = this;
    const plan = await planRestore({ store, target: { kind: "end" } });
    const { log } = await Server.open(SIZES);
    await restoreLog({ store, plan, log });
    await log.startAsOf(plan.index);
    return contentOf(log);
  }
}

type Layout = { row: Row; chunk: SortedChunk; runs: Run[]; run: Run };
const endOf = (run: Run | undefined): number => (run?.position ?? 0) + (run?.sizeBytes ?? 0);

/** Byte ranges, relative to the chunk. */
const PARTS = {
  magic: () => ({ from: 0, to: 4 }),
  head: () => ({ from: 4, to: CHUNK_HEAD_BYTES }),
  directory: ({ chunk }) => ({ from: CHUNK_HEAD_BYTES, to: piecesStart(chunk) }),
  pieces: ({ chunk }) => ({ from: piecesStart(chunk), to: literalsStart(chunk) }),
  metadata: ({ chunk }) => ({ from: 0, to: literalsStart(chunk) }),
  places: ({ run }) => ({ from: run.position + run.batchBytes, to: endOf(run) }),
  padding: ({ chunk, runs }) => ({ from: endOf(runs.at(-1)), to: copySliceOf(chunk).from }),
  copy: ({ chunk }) => ({ from: copySliceOf(chunk).from, to: chunk.sizeBytes }),
  runs: ({ row, chunk }) => {
    const { from, to } = rangeOf(row, "runs");
    return { from: from - chunk.position, to: to - chunk.position };
  },
  literals: ({ chunk }) => ({ from: literalsStart(chunk), to: runsStart(chunk) }),
  batches: ({ run }) => ({ from: run.position, to: run.position + run.batchBytes }),
  twoRuns: ({ runs }) => ({ from: endOf(runs[1]) - 2_000, to: endOf(runs[1]) + 2_000 }),
} satisfies Record<string, (layout: Layout) => ByteRange>;
type Part = keyof typeof PARTS;

/** What a client gets for each offset. With `isRaw`, aborted records and markers too. */
async function contentOf(log: Log, isRaw = false): Promise<string[][]> {
  const content: string[][] = [];
  for (const place of PLACES) {
    const [topic = "", partition] = place.split("/");
    const records = new Partitions(log).find({ topic, partition: Number(partition) });
    const limitOffset = records.highWatermark;
    const options = {
      maxBytes: 5_000,
      limitOffset,
      ...(isRaw && { isolation: "uncommitted" as const }),
    };
    const values: string[] = [];
    while (values.length < limitOffset) {
      try {
        for (const batch of await withFetches(() => records.readBatches(values.length, options))) {
          const value = isGapBatch(batch)
            ? "hidden"
            : String(Buffer.from(decodeBatch(batch)[0]?.value ?? []));
          while (values.length < offsetsOf(batch).to) values.push(value);
        }
      } catch (error) {
        if (!hasCode(error, "DATA_LOSS")) throw error;
        values.push(LOST);
      }
    }
    content.push(values);
  }
  return content;
}

function lostIn(content: string[][]): string[] {
  return content.flatMap((values, at) =>
    values.flatMap((value, offset) => (value === LOST ? `${PLACES[at]}/${offset}` : [])),
  );
}

for (const release of ["current", "0.7.0"] as const) {
  describe(`a sorted pack of the ${release} format`, async () => {
    const original = await Tiered.filled(release);
    const expected = await (await original.copy()).content();
    const isOld = release === "0.7.0";
    const harmless: [Part, "bit" | "block"][] = [
      ...(["magic", "head", "directory", "places", "runs"] as const).flatMap((part) =>
        (["bit", "block"] as const).map((how): [Part, "bit" | "block"] => [part, how]),
      ),
      ["pieces", "bit"],
      ["padding", "bit"],
      ["copy", "bit"],
    ];
    if (!isOld) harmless.push(["pieces", "block"], ["metadata", "block"], ["copy", "block"]);

    for (const [seed, [part, how]] of harmless.entries()) {
      test(`loses nothing to a bad ${how} in: ${part}, and is rewritten`, async () => {
        const tiered = await original.copy();
        const { store, server } = tiered;
        const row = await tiered.damage(part, how, seed);
        const message = new RegExp(`^${keyOf(row)} .* no record is lost`);
        await assert.rejects(verifyArchive({ store }), { code: "DATA_LOSS", message });
        assert.deepEqual(await tiered.content(), expected);
        assert.deepEqual(await tiered.restored(), expected);
        const indexes = [row.before.index, row.before.index + 150];
        const found = new Set<number>();
        await new IndexedPack({ store }, row).readIndexes(
          indexes,
          ({ index }) => void found.add(index),
        );
        assert.ok(indexes.every((index) => found.has(index)));
        const merged = await new PackSegment({ store }, row).entries(row.before.index + 1, {
          maxBytes: 1e6,
        });
        assert.equal(merged.at(-1)?.index, row.after.index - 1);
        const flawed = isOld ? (await viewOf(store)).packs.filter(isSorted) : [row];
        await tiered.replace(flawed.map(keyOf));
        assert.ok(tiered.events.includes("archive.damaged"));
        assert.ok(server.log.tiering.isCold(row.before.index, row.before.index));
        assert.deepEqual(await tiered.conditions(), ["intact"]);
        await verifyArchive({ store });
        assert.deepEqual(await tiered.restored(), expected);
      });
    }

    const harmful: [Part, "bit" | "block"][] = [
      ["batches", "bit"],
      ["batches", "block"],
      ["twoRuns", "block"],
      ["literals", "bit"],
      ["literals", "block"],
    ];
    for (const [part, how] of harmful) {
      test(`gives up only unreadable records after a bad ${how} in: ${part}`, async () => {
        for (let seed = 1; seed <= 2; seed++) {
          const tiered = await original.copy();
          const { log } = tiered.server;
          const row = await tiered.damage(part, how, seed);
          await assert.rejects(
            verifyArchive(tiered),
            (error: Error) => !/no record is/.test(error.message),
          );
          const unreadable = new Set(lostIn(await tiered.time.answer(contentOf(log, true))));
          await tiered.noticeLoss();
          const { ranges } = await tiered.time.answer(
            log.tiering.giveUp(() => Promise.resolve(true)),
          );
          const listed = ranges.flatMap(({ topic, partition, from, to }) =>
            Array.from({ length: to - from }, (_, at) => `${topic}/${partition}/${from + at}`),
          );
          assert.deepEqual(
            listed.filter((each) => !unreadable.has(each)),
            [],
            `seed ${seed}`,
          );
          assert.deepEqual(
            lostIn(await tiered.time.answer(contentOf(log, true))).sort(),
            listed.sort(),
          );
          const content = await tiered.content();
          // In particular, no aborted record has become visible.
          const masked = expected.map((values, at) =>
            values.map((value, offset) => (content[at]?.[offset] === LOST ? LOST : value)),
          );
          assert.deepEqual(content, masked, `seed ${seed}`);
          await tiered.replace([keyOf(row)]);
          await verifyArchive(tiered);
          assert.deepEqual(await tiered.restored(), content, `seed ${seed}`);
        }
      });
    }
  });
}

test("a wrong digest that no damaged chunk explains still rejects a sorted pack", async () => {
  const { store } = await Tiered.filled("current");
  const row = (await viewOf(store)).packs[1] ?? assert.fail();
  const forged = { ...row, sha256: new Uint8Array(32) };
  const object = store.objects.get(keyOf(row)) ?? assert.fail();
  store.objects.set(keyOf(row), Buffer.concat([object.subarray(0, -ROW_BYTES), encodeRow(forged)]));
  await assert.rejects(readObject({ store }, forged, { frames: () => undefined }), /SHA-256/);
});

test("zeroed pieces of release 0.7.0 cost no record, and need no command", async () => {
  const original = await Tiered.filled("0.7.0");
  const expected = await (await original.copy()).content();
  const tiered = await original.copy();
  const row = await tiered.damage("pieces", "block", 1);
  await tiered.noticeLoss();
  const { tiering } = tiered.server.log;
  assert.equal((await tiered.time.answer(tiering.giveUp(() => Promise.resolve(false)))).records, 0);
  await tiered.time.pass(60_000);
  await tiered.time.answer(settle(tiered.server.log));
  await tiered.replace([keyOf(row)]);
  await verifyArchive(tiered);
  assert.deepEqual(await tiered.restored(), expected);
});

test("packs of release 0.7.0 get the copy once, unless they are frozen", async () => {
  const tiered = await (await Tiered.filled("0.7.0")).copy();
  const { store, events } = tiered;
  assert.deepEqual(await tiered.conditions(), ["unprotected"]);
  await verifyArchive({ store });
  const before = await viewOf(store);
  const [frozen = "", ...others] = before.packs.filter(isSorted).map(keyOf);
  store.intercept = ({ method, key }, carryOut) =>
    method === "get" && key === frozen
      ? Promise.reject(
          new ProglogError("CONFIGURATION", "frozen", { details: { frozen: "true", key } }),
        )
      : Promise.resolve(carryOut());
  await tiered.replace(others);
  // Later rounds of the scrub find nothing to rewrite.
  const limits = { ...FAST, scrubRoundMs: 1_000 };
  const untilMs = tiered.time.clock.monotonic() + 5_000;
  await tiered.lead(() => tiered.time.clock.monotonic() > untilMs, { limits });
  store.intercept = undefined;
  assert.equal(events.filter((event) => event === "archive.pack-rewritten").length, others.length);
  assert.deepEqual(
    [frozen, ...others].filter((key) => store.objects.has(key)),
    [frozen],
  );
  assert.deepEqual(await tiered.conditions(), ["unprotected", "intact"]);
  assert.equal((await viewOf(store)).head.featureLevel, before.head.featureLevel);
});
