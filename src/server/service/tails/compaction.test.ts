/** Readers of a partition whose batches are packed anew while they read. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { gunzipSync, gzipSync } from "node:zlib";
import { ServedLog } from "../../../../test/support/served-log.ts";
import { withoutRecords } from "../../../../test/support/removed-records.ts";
import { decodeConsumeBatchResponse, decodeConsumeResponse } from "#api/codecs";
import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  batchBaseOffset,
  batchEndOffset,
  below,
  chance,
  checkBatchChecksum,
  decodeBatch,
  encodeBatch,
  isIncompleteBatch,
  readBatchHeader,
  replaceRecords,
  seededRandom,
  splitBatches,
  stampBatch,
} from "#base";
import type { DecodedRecord, Random } from "#base";
import { CONSUME_RESPONSES } from "../../../protocols/grpc/consume-stream.ts";
import { readRecord } from "../consume.ts";
import type { PartitionReader } from "../topics.ts";
import { BATCHES } from "./page.ts";
import type { TailOptions, TailSink, TailStream } from "./stream.ts";
import { Tails } from "./tails.ts";
import type { PartitionTails } from "./tails.ts";

interface Packing {
  readonly isRemoved?: (offset: number) => boolean;
  readonly isGzip?: boolean;
  readonly valueBytes?: number;
}

function recordAt(offset: number, valueBytes = 4): DecodedRecord {
  const text = new TextEncoder().encode(String(offset));
  const value = new Uint8Array(valueBytes).fill(offset);
  const headers = [{ key: "h", value: text }];
  return { offset, timestampMs: 1_000 + ((offset * 37) % 100), key: text, value, headers };
}

/** An original, or with `isRemoved` a batch of a copy. */
function batchOf(from: number, to: number, { isRemoved, isGzip, valueBytes }: Packing): Uint8Array {
  const records = Array.from({ length: to - from }, (_, at) => recordAt(from + at, valueBytes));
  const whole = encodeBatch(records, { nowMs: 1, baseOffset: from, leaderEpoch: 3 });
  const batch = isRemoved === undefined ? whole : withoutRecords(whole, isRemoved);
  const block = batch.subarray(BATCH_OVERHEAD_BYTES);
  const mark = isRemoved === undefined ? 0 : BATCH_ATTRIBUTES.erased;
  if (isGzip !== true || block.length === 0) return replaceRecords(batch, block, mark);
  return replaceRecords(batch, gzipSync(block), mark | BATCH_CODEC.gzip);
}

/** Three compressed records of this size are too large for a page. */
const LARGE_BYTES = 900_000;

function largeBatchOf(from: number, to: number): Uint8Array {
  const header = encodeBatch(new Array(to - from).fill({ value: null }), { nowMs: 1 });
  const records = Array.from({ length: to - from }, (_, delta) => {
    const fillers = new Array<{ value: null }>(delta).fill({ value: null });
    const all = encodeBatch([...fillers, { value: new Uint8Array(LARGE_BYTES) }], { nowMs: 1 });
    return withoutRecords(all, (offset) => offset < delta).subarray(BATCH_OVERHEAD_BYTES);
  });
  const batch = replaceRecords(header, gzipSync(Buffer.concat(records)), BATCH_CODEC.gzip);
  stampBatch(batch, from, 3);
  return batch;
}

const topics = await ServedLog.start();

/** It returns one batch for each read. */
class Partition implements PartitionReader {
  readonly topic = "prices";
  readonly topicId = 5;
  readonly partition = 0;
  readonly lowestOffset = 0;
  readonly tails: PartitionTails = new Tails(topics).of(this);
  isCompacted = true;
  isCached = false;
  erasures = 0;
  /** Called when a read from the disk has its result. */
  afterRead = (): void => undefined;
  #batches: readonly Uint8Array[];

  constructor(batches: readonly Uint8Array[]) {
    this.#batches = batches;
  }

  get highWatermark(): number {
    return batchEndOffset(this.#batches.at(-1) as Uint8Array);
  }

  get stableOffset(): number {
    return this.highWatermark;
  }

  switchTo(batches: readonly Uint8Array[]): void {
    this.#batches = batches;
    this.erasures += 1;
  }

  read(offset: number): Promise<Uint8Array[]> {
    const found = this.#at(offset);
    this.afterRead();
    return nextTurn(found);
  }

  readCached(offset: number): Uint8Array[] | undefined {
    return this.isCached ? this.#at(offset) : undefined;
  }

  readonly offsetAtTime = (): Promise<undefined> => Promise.resolve(undefined);
  readonly onCommit = (): (() => void) => () => undefined;
  readonly isErased = (): boolean => false;

  #at(offset: number): Uint8Array[] {
    return this.#batches.filter((batch) => batchEndOffset(batch) > offset).slice(0, 1);
  }
}

/** A stream that gets one chunk for each call of `next`. */
class Reader implements TailSink, Disposable {
  readonly #stream: TailStream;
  #waiting: { resolve: (chunk: Buffer) => void; reject: (error: Error) => void } | undefined;

  constructor({ tails }: Partition, options: TailOptions) {
    this.#stream = tails.follow(this, options);
  }

  next(): Promise<Buffer> {
    this.#stream.resume();
    return new Promise((resolve, reject) => (this.#waiting = { resolve, reject }));
  }

  async batches(): Promise<Uint8Array[]> {
    return splitBatches(decodeConsumeBatchResponse(await this.next()).batches);
  }

  async offset(): Promise<number> {
    return decodeConsumeResponse(await this.next()).offset;
  }

  write(chunk: Buffer): boolean {
    this.#waiting?.resolve(chunk);
    return false;
  }

  end(): void {
    this.fail(new Error("the stream has ended"));
  }

  fail(error: Error): void {
    this.#waiting?.reject(error);
  }

  [Symbol.dispose](): void {
    this.#stream.close();
  }
}

function recordsIn(batch: Uint8Array): DecodedRecord[] {
  checkBatchChecksum(batch, readBatchHeader(batch));
  const copies = new Uint8Array(batch);
  return decodeBatch(copies, { inflate: (block) => new Uint8Array(gunzipSync(block)) });
}

const rangeOf = (batch: Uint8Array): string => `${batchBaseOffset(batch)}-${batchEndOffset(batch)}`;

/** A client that skips records only below its first offset. */
class SimpleClient {
  readonly records: DecodedRecord[] = [];
  next: number;
  readonly #from: number;
  #seen: Uint8Array | undefined;
  #known: Uint8Array | undefined;

  constructor(from: number) {
    this.next = this.#from = from;
  }

  connect(server: Partition): Reader {
    this.#known = this.#seen;
    const offset = this.#known === undefined ? this.next : this.next - 1;
    return new Reader(server, { format: BATCHES, offset });
  }

  take(batches: Uint8Array[]): void {
    const again = this.#known && (batches.shift() as Uint8Array);
    if (again !== undefined) {
      const isSame = Buffer.compare(again, this.#known as Uint8Array) === 0;
      assert.ok(isSame || isIncompleteBatch(again), "the client would report a restored log");
      if (batchEndOffset(again) > this.next) batches.unshift(again);
    }
    this.#known = undefined;
    for (const batch of batches) {
      assert.ok(batchBaseOffset(batch) <= this.next && batchEndOffset(batch) > this.next);
      this.records.push(...recordsIn(batch).filter(({ offset }) => offset >= this.#from));
      this.next = batchEndOffset(batch);
      this.#seen = batch;
    }
  }
}

const END = 300;
const survives = (offset: number): boolean => offset % 3 === 0;

function randomBatches(random: Random, isCopy: boolean): Uint8Array[] {
  const batches: Uint8Array[] = [];
  const isRemoved = (offset: number): boolean => !survives(offset) && chance(random, 0.8);
  for (let from = 0; from < END;) {
    const to = Math.min(END, from + 1 + below(random, isCopy ? 90 : 20));
    const isGzip = chance(random, 0.3);
    batches.push(batchOf(from, to, isCopy ? { isGzip, isRemoved } : { isGzip }));
    from = to;
  }
  return batches;
}

test("the released client gets each surviving record once, across switches and changes of servers", async () => {
  for (let seed = 1; seed <= 12; seed++) {
    const random = seededRandom(seed);
    const behind = new Partition(randomBatches(random, false));
    const ahead = new Partition(randomBatches(random, false));
    ahead.isCached = seed % 2 === 0;
    const from = below(random, 10);
    const client = new SimpleClient(from);
    while (client.next < END) {
      using reader = client.connect(chance(random, 0.4) ? behind : ahead);
      do {
        client.take(await reader.batches());
        if (chance(random, 0.4)) ahead.switchTo(randomBatches(random, true));
      } while (client.next < END && chance(random, 0.6));
    }
    const offsets = client.records.map(({ offset }) => offset);
    const expected = Array.from({ length: END - from }, (_, at) => from + at).filter(
      (offset) => survives(offset) || offsets.includes(offset),
    );
    assert.deepEqual(
      client.records,
      expected.map((offset) => recordAt(offset)),
      `seed ${seed}`,
    );
  }
});

test("the released client repeats nothing if only the last record of a new batch is left", async () => {
  for (const isGzip of [false, true]) {
    const partition = new Partition([batchOf(0, 9, {}), batchOf(9, 10, {})]);
    const client = new SimpleClient(0);
    using reader = client.connect(partition);
    client.take(await reader.batches());
    partition.switchTo([batchOf(0, 10, { isGzip, isRemoved: (offset) => !survives(offset) })]);
    client.take(await reader.batches());
    assert.equal(client.records.map(({ offset }) => offset).join(""), "0123456789");
  }
});

test("the first batch is cut only in a compacted partition, and an unreadable one stays whole", async () => {
  const original = batchOf(0, 6, {});
  const firstMessage = async (batch: Uint8Array, isCompacted: boolean): Promise<Uint8Array[]> => {
    const partition = new Partition([batch]);
    partition.isCompacted = isCompacted;
    using reader = new Reader(partition, { format: BATCHES, offset: 2 });
    return await reader.batches();
  };
  assert.deepEqual((await firstMessage(original, true)).map(rangeOf), ["2-3", "3-6"]);
  assert.deepEqual((await firstMessage(original, false)).map(rangeOf), ["0-6"]);
  const unreadable = replaceRecords(original, new Uint8Array(40), BATCH_CODEC.gzip);
  assert.deepEqual((await firstMessage(unreadable, true)).map(rangeOf), ["0-6"]);
  const large = await firstMessage(largeBatchOf(0, 4), true);
  assert.deepEqual(
    large.flatMap(recordsIn).map(({ offset, value }) => [offset, value?.length]),
    [2, 3].map((offset) => [offset, LARGE_BYTES]),
  );
});

test("a stream does not get the page of another one that begins before its position", async () => {
  const partition = new Partition([batchOf(0, 2, {}), batchOf(2, 4, {})]);
  partition.isCompacted = false;
  using first = new Reader(partition, { format: BATCHES, offset: 0 });
  assert.deepEqual((await first.batches()).map(rangeOf), ["0-2"]);
  partition.readCached = (offset) => [batchOf(0, 2, {}), batchOf(2, 4, {})].slice(offset / 2);
  using second = new Reader(partition, { format: BATCHES, offset: 0 });
  assert.deepEqual((await second.batches()).map(rangeOf), ["0-2", "2-4"]);
  assert.deepEqual((await first.batches()).map(rangeOf), ["2-4"]);
});

test("after a switch, neither a cached page nor a running read returns a removed record", async () => {
  const partition = new Partition([batchOf(0, 10, {})]);
  using early = new Reader(partition, { format: CONSUME_RESPONSES, offset: 0 });
  assert.equal(await early.offset(), 0);
  partition.switchTo([batchOf(0, 10, { isRemoved: (offset) => offset < 4 })]);
  partition.afterRead = () => {
    partition.afterRead = () => undefined;
    partition.switchTo([batchOf(0, 10, { isRemoved: (offset) => offset < 7 })]);
  };
  using late = new Reader(partition, { format: CONSUME_RESPONSES, offset: 0 });
  assert.deepEqual([await late.offset(), await early.offset()], [7, 7]);
});

const never = (): AbortSignal => new AbortController().signal;

test("a stream within a large batch continues in the batches that replace it", async () => {
  const partition = new Partition([largeBatchOf(0, 4)]);
  using reader = new Reader(partition, { format: CONSUME_RESPONSES, offset: 0 });
  assert.equal(await reader.offset(), 0);
  partition.switchTo([batchOf(0, 3, { isRemoved: (offset) => offset < 2 }), batchOf(3, 4, {})]);
  assert.deepEqual([await reader.offset(), await reader.offset()], [2, 3]);
});

test("single reads of a large batch that is replaced meanwhile get their own records", async () => {
  const partition = new Partition([largeBatchOf(0, 6)]);
  let reads = 0;
  // Both have found the large batch. The batch that replaces it for the first has the same end.
  partition.afterRead = () => {
    if (++reads === 2) partition.switchTo([batchOf(0, 3, {}), largeBatchOf(3, 6)]);
  };
  const read = (offset: number): Promise<number> =>
    readRecord(partition.tails, offset, never, (cursor) => cursor.offset);
  assert.deepEqual(await Promise.all([read(4), read(1)]), [4, 1]);
});
