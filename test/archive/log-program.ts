/** Random committed entries, and what readers must see after each. It knows nothing of segments. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { FaultDisk } from "../../sim/disk/index.ts";
import { logSource } from "../../src/storage/archive/packs/source.ts";
import type { LogSourceOptions, PackSource } from "../../src/storage/archive/packs/source.ts";
import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  below,
  chance,
  encodeBatch,
  seededRandom,
} from "../../src/base/index.ts";
import type { Entry, EntryType, Random } from "../../src/base/index.ts";
import { encodeLz4, openBatch } from "../../src/storage/compression/index.ts";
import {
  DEFAULT_PARTITION,
  encodeLogStart,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  ENTRY_TYPE,
  partsOf,
} from "../../src/storage/log/index.ts";
import type {
  Erasure,
  KnownErasure,
  Log,
  LogOptions,
  PartitionId,
} from "../../src/storage/log/index.ts";
import { encodeProducerCreated } from "../../src/cluster/replica/producers/codec.ts";
import { ProducerTable } from "../../src/cluster/replica/producers/producers.ts";
import { openOn, prepare } from "../log/workload.ts";
import { asSnappy, asZstd, compressed } from "../support/compressed.ts";

export const START_MS: number = Date.UTC(2026, 5, 1);

export interface ModelPartition extends PartitionId {
  readonly name: string;
  readonly lowest: number;
  readonly next: number;
}

const ENCODERS = { gzip: gzipSync, snappy: asSnappy, lz4: encodeLz4, zstd: asZstd } as const;
export type Codec = keyof typeof ENCODERS | "none";
const CODECS: readonly Codec[] = ["none", "none", "gzip", "snappy", "lz4", "zstd"];

export function valueAt({ topicId, partition }: PartitionId, offset: number): string {
  return `value ${topicId}/${partition}/${offset};`.padEnd(40 + ((offset * 37) % 200), ".");
}

export class Program {
  readonly entries: Entry[] = [];
  readonly erasures: KnownErasure[] = [];
  /** The partitions after each index. `default` is the first. */
  readonly #states: (readonly ModelPartition[])[] = [
    [{ ...DEFAULT_PARTITION, name: "default", lowest: 0, next: 0 }],
  ];
  readonly #batches: (PartitionId & { readonly index: number; readonly end: number })[] = [];
  readonly #sequences = new Map<string, number>();
  #producer: number | undefined;
  #logStart = 1;
  #level = 2;
  #term = 1;
  #nowMs = START_MS;

  constructor() {
    this.#put(ENTRY_TYPE.featureLevel, Uint8Array.of(2, 0, 0, 0));
  }

  get lastIndex(): number {
    return this.entries.length;
  }

  partitionsAt(index: number = this.lastIndex): readonly ModelPartition[] {
    return this.#states[index] ?? assert.fail(`there is no entry ${index}`);
  }

  timeOf(index: number): number {
    return this.entries[index - 1]?.appendedAt ?? assert.fail(`there is no entry ${index}`);
  }

  /** Adds random entries. */
  grow(random: Random, count: number): this {
    const pick = <T>(all: readonly T[]): T => all[below(random, all.length)] as T;
    for (const end = this.lastIndex + count; this.lastIndex < end;) {
      // Some entries share a time.
      this.#nowMs -= below(random, 2) * 10;
      const to = pick(this.partitionsAt());
      const roll = below(random, 100);
      if (roll < 5) {
        this.create(`topic-${below(random, 4)}`, 1 + below(random, 3));
      } else if (roll < 7 && to.topicId !== 0) {
        this.delete(to);
      } else if (roll < 15) {
        this.removeBefore(to, to.lowest + below(random, to.next - to.lowest + 1));
      } else if (roll < 17) {
        this.removeAll();
      } else if (roll < 21 && to.next > 0) {
        const from = below(random, to.next);
        this.erase(to, from, Math.min(to.next, from + 1 + below(random, 4)));
      } else if (roll < 23) {
        this.newTerm();
      } else if (roll < 25) {
        this.newProducer();
      } else {
        this.append(to, 1 + below(random, 4), pick(to.topicId ? CODECS : CODECS.slice(0, 3)));
      }
      if (chance(random, 0.05)) this.moveLogStart();
    }
    return this;
  }

  /** A topic with the name of an existing one replaces it. */
  create(name: string, partitions = 1): PartitionId {
    const topicId = this.lastIndex + 1;
    const added = Array.from({ length: partitions }, (_, partition) => {
      return { name, topicId, partition, lowest: 0, next: 0 };
    });
    const change = encodeTopicChange({ kind: "create", name, partitions, settings: {} });
    const others = this.partitionsAt().filter((each) => each.name !== name);
    this.#put(ENTRY_TYPE.topic, change, [...others, ...added]);
    return { topicId, partition: 0 };
  }

  delete({ topicId }: PartitionId): void {
    const left = this.partitionsAt().filter((each) => each.topicId !== topicId);
    this.#put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }), left);
  }

  append({ topicId, partition }: PartitionId, count = 1, codec: Codec = "none"): void {
    const id = { topicId, partition };
    const { next } = this.#find(id);
    const records = Array.from({ length: count }, (_, at) => ({
      value: Buffer.from(valueAt(id, next + at)),
    }));
    const key = `${this.#producer ?? 0}/${topicId}/${partition}`;
    const sequence = this.#sequences.get(key) ?? 0;
    this.#sequences.set(key, sequence + count);
    const stamp =
      this.#producer === undefined ? undefined : { id: this.#producer, epoch: 0, sequence };
    let batch = encodeBatch(records, {
      nowMs: 1,
      baseOffset: next,
      leaderEpoch: this.#term,
      stamp,
    });
    if (codec !== "none") {
      const block = ENCODERS[codec](batch.subarray(BATCH_OVERHEAD_BYTES));
      batch = new Uint8Array(compressed(batch, block, BATCH_CODEC[codec]));
    }
    const after = this.#with(id, { next: next + count });
    if (topicId === 0) this.#put(ENTRY_TYPE.records, batch, after, count);
    else this.#put(ENTRY_TYPE.topicRecords, encodeParts([{ ...id, batch }]), after);
    this.#batches.push({ ...id, index: this.lastIndex, end: next + count });
  }

  removeBefore({ topicId, partition }: PartitionId, offset: number): void {
    const after = this.#with({ topicId, partition }, { lowest: offset });
    const removal = { topicId, partition, offset, removedBytes: offset };
    if (topicId === 0) this.#putLogStart(after);
    else this.#put(ENTRY_TYPE.removal, encodeRemovals([removal]), after);
  }

  removeAll(): void {
    for (const each of this.partitionsAt()) this.removeBefore(each, each.next);
  }

  /** Moves the log start to the first entry with a record that is not removed. */
  moveLogStart(): void {
    const live = this.#batches.find((batch) =>
      this.partitionsAt().some((each) => isSame(each, batch) && each.lowest < batch.end),
    );
    this.#logStart = live?.index ?? this.lastIndex;
    this.#putLogStart(this.partitionsAt());
  }

  erase({ topicId, partition }: PartitionId, from: number, to: number): void {
    const erasure = { topicId, partition, from, to };
    this.#put(ENTRY_TYPE.removal, encodeRemovals([], [erasure]));
    this.erasures.push({ ...erasure, index: this.lastIndex });
  }

  /** One entry that erases or forgets ranges, outside the model. */
  putRanges(erased: readonly Erasure[], forgotten: readonly Erasure[] = []): void {
    this.#put(ENTRY_TYPE.removal, encodeRemovals([], erased, forgotten));
  }

  raiseLevel(level: number): void {
    this.#level = level;
    this.#put(ENTRY_TYPE.featureLevel, Uint8Array.of(level, 0, 0, 0));
  }

  newTerm(): void {
    this.#term += 1;
    this.#put(ENTRY_TYPE.noop, new Uint8Array(0));
  }

  newProducer(): void {
    this.#put(ENTRY_TYPE.producerCreated, encodeProducerCreated({ id: 0, epoch: 0, name: "" }));
    this.#producer = this.lastIndex;
  }

  /** Erasures that are in a gap of the archive. A restore may have their records or not. */
  readonly lostErasures: Set<KnownErasure> = new Set();

  #isErased(id: PartitionId, offset: number, isNull: boolean): boolean {
    return this.erasures.some(
      (each) =>
        isSame(each, id) &&
        each.from <= offset &&
        offset < each.to &&
        (isNull || !this.lostErasures.has(each)),
    );
  }

  /** Asserts that a log is the model after an index, with all erasures of the program. */
  async check(log: Log, producers: ProducerTable, index: number): Promise<void> {
    assert.equal(log.lastIndex, index);
    const found = [...log.topics.all].flatMap(({ name, partitions }) =>
      partitions.map(({ topicId, partition, lowestOffset: lowest, nextOffset: next }) => {
        return { topicId, partition, name, lowest, next };
      }),
    );
    const { lowestOffset: lowest } = log.records;
    const { nextOffset: next } = log;
    found.unshift({ ...DEFAULT_PARTITION, name: "default", lowest, next });
    assert.deepEqual(found, this.partitionsAt(index), `the partitions at ${index}`);
    for (const each of found) {
      const values = await valuesOf(log, each);
      const wanted = Array.from({ length: each.next - each.lowest }, (_, at) =>
        this.#isErased(each, each.lowest + at, values[at] === null)
          ? null
          : valueAt(each, each.lowest + at),
      );
      assert.deepEqual(values, wanted, `${each.name} at ${index}`);
    }
    const expected = new ProducerTable();
    for (const entry of this.entries.slice(0, index)) expected.apply(entry);
    assert.deepEqual(producers.encode(), expected.encode(), `the producers at ${index}`);
  }

  #find(id: PartitionId): ModelPartition {
    return this.partitionsAt().find((each) => isSame(each, id)) ?? assert.fail("no partition");
  }

  #with(id: PartitionId, change: Partial<ModelPartition>): ModelPartition[] {
    return this.partitionsAt().map((each) => (isSame(each, id) ? { ...each, ...change } : each));
  }

  #putLogStart(after: readonly ModelPartition[]): void {
    const offset = after[0]?.lowest ?? 0;
    const start = { index: this.#logStart, offset, retentionBytes: 0, retentionMs: 0 };
    this.#put(ENTRY_TYPE.logStart, encodeLogStart(start, this.#level), after);
  }

  #put(type: EntryType, payload: Uint8Array, after = this.partitionsAt(), recordCount = 0): void {
    const baseOffset = this.#find(DEFAULT_PARTITION).next;
    const appendedAt = (this.#nowMs += 10);
    const index = this.lastIndex + 1;
    this.entries.push({
      index,
      term: this.#term,
      type,
      baseOffset,
      appendedAt,
      recordCount,
      payload,
    });
    this.#states.push(after);
  }
}

function isSame(a: PartitionId, b: PartitionId): boolean {
  return a.topicId === b.topicId && a.partition === b.partition;
}

export async function recordsIn(batch: Uint8Array): Promise<[number, string | null][]> {
  const records: [number, string | null][] = [];
  for (const cursor = await openBatch(batch); cursor.next();) {
    const { offset, value } = cursor.record();
    records.push([offset, value && Buffer.from(value).toString()]);
  }
  return records;
}

async function valuesOf(log: Log, of: ModelPartition): Promise<(string | null)[]> {
  const partition = log.committedTopics.table.partition(of);
  const reader = partition === undefined ? log.records : log.records.partition(partition);
  const values: (string | null)[] = [];
  while (of.lowest + values.length < of.next) {
    const from = of.lowest + values.length;
    const batches = await reader.readBatches(from, {
      maxBytes: 4096,
      limitOffset: of.next,
    });
    assert.ok(batches.length > 0, `offset ${from} of ${of.name} is returned`);
    for (const batch of batches) {
      for (const [offset, value] of await recordsIn(batch)) if (offset >= from) values.push(value);
    }
  }
  return values;
}

/** The values in entries, also those in compressed batches. */
export async function valuesIn(entries: readonly Entry[]): Promise<string[]> {
  const values: string[] = [];
  for (const { type, payload } of entries) {
    const batches = type === ENTRY_TYPE.topicRecords ? partsOf(payload).map((p) => p.batch) : [];
    for (const batch of type === ENTRY_TYPE.records ? [payload] : batches) {
      if (batch.length === BATCH_OVERHEAD_BYTES) continue;
      for (const [, value] of await recordsIn(batch)) if (value !== null) values.push(value);
    }
  }
  return values;
}

/** A log on a disk in memory. */
export class Server {
  readonly disk: FaultDisk;
  readonly log: Log;
  readonly producers: ProducerTable;

  private constructor(disk: FaultDisk, log: Log, producers: ProducerTable) {
    this.disk = disk;
    this.log = log;
    this.producers = producers;
  }

  static async open(options: Partial<LogOptions> = {}, existing?: FaultDisk): Promise<Server> {
    const disk = existing ?? new FaultDisk({ random: seededRandom(1) });
    await prepare(disk);
    const producers = new ProducerTable();
    const log = await openOn(disk, { segmentBytesMax: 4_000, state: producers, ...options });
    return new Server(disk, log, producers);
  }

  source(options: Partial<LogSourceOptions> = {}): PackSource {
    return logSource(this.log, {
      clusterId: () => "ab".repeat(16),
      barrier: () => Promise.resolve(),
      newState: () => new ProducerTable(),
      ...options,
    });
  }

  /** Appends and commits the entries that the log lacks. */
  async follow(program: Program, lastIndex: number = program.lastIndex): Promise<this> {
    const { log } = this;
    for (const entry of program.entries.slice(log.lastIndex, lastIndex)) {
      log.append(entry);
      if (entry.index % 7 === 0) await log.sync();
    }
    await log.sync();
    log.setCommitIndex(log.lastIndex);
    return this;
  }

  /** Deletes and rewrites the segments that it may. */
  async clean(): Promise<void> {
    await this.trim();
    await this.log.retention.reclaim.run();
  }

  async trim(): Promise<void> {
    const { log } = this;
    for (let count = Infinity; log.entries.segmentCount < count;) {
      count = log.entries.segmentCount;
      await log.retention.startAt(log.control.logStart);
    }
  }

  /** As after a restart. */
  async reopen(): Promise<Server> {
    await this.log.close();
    const server = await Server.open({}, this.disk);
    server.log.setCommitIndex(server.log.lastIndex);
    return server;
  }
}
