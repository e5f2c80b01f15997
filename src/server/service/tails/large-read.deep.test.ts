import assert from "node:assert/strict";
import { test } from "node:test";
import { packed } from "../../../../test/support/compressed.ts";
import { recordToJsonChunks } from "#api/codecs";
import { batchEndOffset, encodeBatch, systemClock } from "#base";
import type { PartitionReader } from "../topics.ts";
import * as limits from "../limits.ts";
import { Meter } from "../memory/meter.ts";
import { LargeBatches } from "./large-batches.ts";
import { LargeRead } from "./large-read.ts";
import type { BatchEncoding, RecordEncoding, Step } from "./large-read.ts";

const RECORD_BYTES = 1_200_000;
const WHOLE: RecordEncoding<string> = { encode: ({ offset }) => String(offset) };
const IN_PIECES: RecordEncoding<string> = { ...WHOLE, encodeInChunks: recordToJsonChunks };

/** A partition with one batch of two oversized records. */
class Partition {
  readonly lowestOffset = 0;
  erasures = 0;
  reads = 0;
  batch = packed(["a", "b"].map((text) => ({ value: Buffer.alloc(RECORD_BYTES, text) })));

  read(): Promise<Uint8Array[]> {
    this.reads += 1;
    return Promise.resolve([this.batch]);
  }
}

/** A meter with room for two such batches and one answer, and a clock that the test moves. */
class Server {
  readonly meter = new Meter({ bytesMax: 6 * RECORD_BYTES });
  readonly large: LargeBatches;
  #nowMs = 0;
  #timer: (() => void) | undefined;

  constructor() {
    const after = (_ms: number, callback: () => void): (() => void) => {
      this.#timer = callback;
      return () => (this.#timer = undefined);
    };
    this.large = new LargeBatches(
      { ...systemClock, monotonic: () => this.#nowMs, after },
      this.meter,
    );
  }

  pass(ms: number): void {
    this.#nowMs += ms;
    const timer = this.#timer;
    this.#timer = undefined;
    timer?.();
  }
}

class Reader {
  readonly #read: LargeRead<string>;
  #wake = (): void => undefined;
  offset = 0;
  text = "";

  constructor(
    { large }: Server,
    partition: Partition,
    encoding: RecordEncoding<string> | BatchEncoding<string> = IN_PIECES,
  ) {
    const source = { large, log: partition as unknown as PartitionReader };
    const endOffset = batchEndOffset(partition.batch);
    this.#read = new LargeRead(source, endOffset, encoding, () => this.#wake());
  }

  poll(): Step<string> | undefined {
    const step = this.#read.next(this.offset);
    this.offset = step?.nextOffset ?? this.offset;
    this.text += step?.chunk ?? "";
    return step;
  }

  woken(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  async step(): Promise<void> {
    while (this.poll() === undefined) await this.woken();
  }
}

test("readers share a batch, the meter counts it, and it leaves when it is not read", async () => {
  const server = new Server();
  const partition = new Partition();
  await Promise.all(Array.from({ length: 10 }, () => new Reader(server, partition).step()));
  assert.equal(partition.reads, 1);
  assert.equal(server.meter.bytesMax - server.meter.free, 2 * RECORD_BYTES);
  server.pass(limits.largeBatchIdleMs);
  assert.equal(server.meter.free, server.meter.bytesMax);
});

test("a reader that stalls within a record gives way, and continues at the same byte", async () => {
  const server = new Server();
  const first = new Partition();
  const third = new Partition();
  const stalled = new Reader(server, first);
  await stalled.step();
  await new Reader(server, new Partition()).step();
  const waiting = new Reader(server, third).step();
  server.pass(limits.largeBatchStayMs - 1);
  assert.equal(third.reads, 0);
  server.pass(1);
  await waiting;
  while (stalled.offset < 2) await stalled.step();
  assert.equal(first.reads, 2);
  const json = (text: string, offset: number): string =>
    JSON.stringify({ offset, timestamp_ms: 1, value: text.repeat(RECORD_BYTES) });
  assert.ok(stalled.text === ["a", "b"].map(json).join(""));
});

test("a record that is erased while it is sent is not completed", async () => {
  const partition = new Partition();
  const reader = new Reader(new Server(), partition);
  await reader.step();
  partition.batch = packed([{ value: null }, { value: null }]);
  partition.erasures += 1;
  await assert.rejects(reader.step(), { code: "UNAVAILABLE" });
});

test("large answers wait for room, but not forever", async () => {
  const server = new Server();
  const partition = new Partition();
  await new Reader(server, partition).step();
  const other = server.meter.open(() => assert.fail("the meter has closed a connection"));
  other.hold(server.meter.free - 1.5 * RECORD_BYTES);
  const readers = Array.from({ length: 3 }, () => new Reader(server, partition, WHOLE));
  const served = (): number => readers.filter((each) => each.offset > 0 || each.poll()).length;
  assert.equal(served(), 1);
  server.pass(limits.largeBatchCheckMs);
  assert.equal(served(), 2);
  other.hold(RECORD_BYTES);
  for (let ms = 1_000; ms < limits.largeBatchPatienceMs; ms += 1_000) {
    server.pass(1_000);
    assert.equal(served(), 2);
  }
  server.pass(1_000);
  assert.equal(served(), 3);
});

test("a batch waits while connections hold the memory", async () => {
  const server = new Server();
  const partition = new Partition();
  const other = server.meter.open(() => assert.fail("the meter has closed a connection"));
  other.hold(5 * RECORD_BYTES);
  const read = new Reader(server, partition).step();
  server.pass(limits.largeBatchStayMs);
  assert.equal(partition.reads, 0);
  other.close();
  server.pass(limits.largeBatchCheckMs);
  await read;
});

test("readers of a batch that is large as it is stored share one read, and wait for room", async () => {
  const server = new Server();
  const partition = new Partition();
  const value = Buffer.alloc(2 * RECORD_BYTES - 100);
  partition.batch = encodeBatch([{ value }], { nowMs: 1, recordBytesMax: value.length });
  const readers = [0, 1, 2].map(
    () => new Reader(server, partition, { encodeBatch: () => "batch" }),
  );
  for (const reader of readers) reader.poll();
  await readers[0]?.woken();
  assert.deepEqual(
    readers.map((reader) => reader.poll()?.chunk),
    ["batch", "batch", undefined],
  );
  server.pass(limits.largeBatchCheckMs);
  assert.deepEqual([readers[2]?.poll()?.chunk, partition.reads], ["batch", 1]);
});
