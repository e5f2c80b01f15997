import assert from "node:assert/strict";
import {
  decodeBatch,
  encodeBatch,
  ProglogError,
  seededRandom,
  stampBatch,
} from "../../src/base/index.ts";
import type { Disk, EntryType, LogOptions, Partition } from "../../src/storage/log/index.ts";
import {
  encodeLogStart,
  encodeParts,
  encodeTopicChange,
  ENTRY_TYPE,
  Log,
} from "../../src/storage/log/index.ts";
import { ManualClock } from "./manual-clock.ts";

export const DIRECTORY = "/data/logs/default";

/** The expected content of a log as readers see it, kept independently of the log. */
export interface Expected {
  /** The value at each offset. */
  readonly values: readonly string[];
  readonly lowest: number;
  /** The number of records in the topic beside `default`. */
  readonly inTopic?: number;
}

/** During an operation the content may be `before`, `after`, or any length in between. */
export interface Journal {
  before: Expected;
  after: Expected;
}

export function newJournal(): Journal {
  const nothing = { values: [], lowest: 0 };
  return { before: nothing, after: nothing };
}

export async function openOn(disk: Disk, options: Partial<LogOptions> = {}): Promise<Log> {
  return Log.open({
    directory: DIRECTORY,
    disk,
    random: seededRandom(7),
    clock: new ManualClock(),
    scrubBytesPerSecond: 0,
    freeBytesMin: 0,
    segmentBytesMax: 1500,
    tailCacheBytesMax: 0,
    ...options,
  });
}

export async function prepare(disk: Disk): Promise<void> {
  await disk.makeDirectory(DIRECTORY);
  for (const parent of ["/", "/data", "/data/logs"]) await disk.syncDirectory(parent);
}

/** Appends one batch to the pending group. */
export function appendBatch(log: Log, values: readonly string[]): void {
  const encoder = new TextEncoder();
  const payload = encodeBatch(
    values.map((value) => ({ value: encoder.encode(value) })),
    { nowMs: 1 },
  );
  stampBatch(payload, log.nextOffset, 1);
  log.append({
    index: log.lastIndex + 1,
    term: 1,
    type: ENTRY_TYPE.records,
    baseOffset: log.nextOffset,
    appendedAt: log.lastAppendedAt + 1,
    recordCount: values.length,
    payload,
  });
}

/** Appends an entry that has no records of `default`. */
export function put(log: Log, type: EntryType, payload: Uint8Array): void {
  const { lastIndex, nextOffset: baseOffset, lastAppendedAt: appendedAt } = log;
  const index = lastIndex + 1;
  log.append({ index, term: 1, type, baseOffset, appendedAt, recordCount: 0, payload });
}

/** Returns the only partition of the new topic. */
export function createTopic(log: Log, name: string): Partition {
  if (log.control.featureLevel === 0) put(log, ENTRY_TYPE.featureLevel, Uint8Array.of(1, 0, 0, 0));
  const change = { kind: "create", name, partitions: 1, settings: {} } as const;
  put(log, ENTRY_TYPE.topic, encodeTopicChange(change));
  return log.topics.named(name)?.partitions[0] as Partition;
}

const TOPIC = "orders";

/** Appends one record to the topic, and creates the topic before the first one. */
export function appendToTopic(log: Log): void {
  const { topicId, nextOffset } = log.topics.named(TOPIC)?.partitions[0] ?? createTopic(log, TOPIC);
  const batch = encodeBatch([{ value: new TextEncoder().encode(`order ${nextOffset}`) }], {
    nowMs: 1,
  });
  stampBatch(batch, nextOffset, 1);
  put(log, ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition: 0, batch }]));
}

function sizeOfTopic(log: Log): number {
  return log.topics.named(TOPIC)?.partitions[0]?.nextOffset ?? 0;
}

/** Reads the topic, and checks that the journal allows its size. */
export async function checkTopic(log: Log, { before, after }: Journal): Promise<void> {
  const limitOffset = sizeOfTopic(log);
  const sizes = [before.inTopic ?? 0, after.inTopic ?? 0];
  assert.ok(limitOffset >= Math.min(...sizes), `${limitOffset} orders, ${sizes.join(" or ")}`);
  assert.ok(limitOffset <= Math.max(...sizes), `${limitOffset} orders, ${sizes.join(" or ")}`);
  const partition = log.topics.named(TOPIC)?.partitions[0];
  for (let next = 0; partition !== undefined && next < limitOffset;) {
    const options = { maxBytes: 4096, limitOffset };
    const batches = await log.records.partition(partition).readBatches(next, options);
    assert.ok(batches.length > 0, `order ${next} is returned`);
    for (const { offset, value } of batches.flatMap((batch) => decodeBatch(batch))) {
      assert.equal(offset, next++);
      assert.equal(new TextDecoder().decode(value ?? undefined), `order ${offset}`);
    }
  }
}

/**
 * Uses all operations of a log: small and large groups, new segments, idle fences, truncations at
 * both ends, hard state, a clean shutdown and a second start.
 */
export class Workload {
  readonly #disk: Disk;
  readonly #journal: Journal;
  readonly #clock = new ManualClock();
  #serial = 0;
  #log: Log | undefined;

  constructor(disk: Disk, journal: Journal) {
    this.#disk = disk;
    this.#journal = journal;
  }

  async run(): Promise<void> {
    await this.#open();
    await this.#append([2]);
    await this.#append([1, 1, 1]);
    await this.#idle();
    for (let i = 0; i < 6; i++) await this.#append([3, 2]);
    await this.#cutBack();
    await this.#append([2, 2]);
    await this.#hardState();
    for (let i = 0; i < 6; i++) await this.#append([4]);
    await this.#cutFront();
    await this.#reclaim();
    await this.#append([1]);
    await this.#close();
    await this.#open();
    await this.#append([2]);
    await this.#idle();
    await this.#append([1, 3]);
  }

  async #open(): Promise<void> {
    this.#log = await openOn(this.#disk, { clock: this.#clock });
  }

  get #open_(): Log {
    assert.ok(this.#log !== undefined);
    return this.#log;
  }

  /** Appends batches of the given sizes in one group. */
  async #append(sizes: readonly number[]): Promise<void> {
    const log = this.#open_;
    const { values, lowest, inTopic = 0 } = this.#journal.before;
    const all = [...values];
    appendToTopic(log);
    this.#journal.after = { values: all, lowest, inTopic: inTopic + 1 };
    for (const size of sizes) {
      const batch = Array.from({ length: size }, () => this.#nextValue());
      all.push(...batch);
      this.#journal.after = { values: all, lowest, inTopic: inTopic + 1 };
      appendBatch(log, batch);
    }
    try {
      await log.sync();
    } catch (error) {
      // Entries that were durable before the disk was full remain.
      const kept = { values: all.slice(0, log.nextOffset), lowest, inTopic: sizeOfTopic(log) };
      if (error instanceof ProglogError && error.notAppended) this.#journal.after = kept;
      throw error;
    }
    this.#done();
  }

  #nextValue(): string {
    const serial = this.#serial++;
    return `value ${serial} ${"x".repeat((serial * 7) % 90)}`;
  }

  async #idle(): Promise<void> {
    this.#clock.advance(1000);
    // The log writes the fence in the background, and the next operation waits for it.
    await this.#open_.sync();
  }

  /** Truncates the last two entries, which may be in an earlier segment. */
  async #cutBack(): Promise<void> {
    const log = this.#open_;
    const from = log.lastIndex - 3;
    const [entry, ...later] = await log.entries.read(from, { maxBytes: 100_000 });
    assert.ok(entry !== undefined);
    const { values, lowest, inTopic = 0 } = this.#journal.before;
    const cut = [entry, ...later].filter(({ type }) => type === ENTRY_TYPE.topicRecords).length;
    const kept = values.slice(0, entry.baseOffset);
    this.#journal.after = { values: kept, lowest, inTopic: inTopic - cut };
    await log.truncation.removeFrom(from);
    this.#done();
  }

  async #cutFront(): Promise<void> {
    const log = this.#open_;
    const offset = 12;
    this.#journal.after = { ...this.#journal.before, lowest: offset };
    const start = log.retention.logStartAt(offset);
    log.append({
      index: log.lastIndex + 1,
      term: 1,
      type: ENTRY_TYPE.logStart,
      baseOffset: log.nextOffset,
      appendedAt: log.lastAppendedAt,
      recordCount: 0,
      payload: encodeLogStart(start, log.control.featureLevel),
    });
    try {
      await log.sync();
    } catch (error) {
      if (error instanceof ProglogError && error.notAppended) {
        this.#journal.after = this.#journal.before;
      }
      throw error;
    }
    while ((await log.retention.startAt(start)) > 0);
    this.#done();
  }

  /** Rewrites segments without the removed records, which changes nothing that can be read. */
  async #reclaim(): Promise<void> {
    const log = this.#open_;
    log.setCommitIndex(log.lastIndex);
    const { sizeBytes } = log.entries;
    await log.retention.reclaim.run();
    assert.ok(log.entries.sizeBytes < sizeBytes, "a segment was rewritten");
  }

  async #hardState(): Promise<void> {
    await this.#open_.saveHardState({ ...this.#open_.hardState, term: 1, vote: 5 });
  }

  async #close(): Promise<void> {
    await this.#open_.close();
  }

  #done(): void {
    this.#journal.before = this.#journal.after;
  }
}

/** Reads all records of a log. */
export async function readAll(log: Log): Promise<Expected> {
  const values: string[] = [];
  const decoder = new TextDecoder();
  const limitOffset = log.entries.syncedOffset;
  let at = log.records.lowestOffset;
  while (at < limitOffset) {
    const batches = await log.records.readBatches(at, { maxBytes: 4096, limitOffset });
    assert.ok(batches.length > 0, `offset ${at} of ${limitOffset} returns a batch`);
    for (const batch of batches) {
      for (const record of decodeBatch(batch)) {
        if (record.offset < at) continue;
        assert.equal(record.offset, at, "offsets are dense");
        values[at++] = decoder.decode(record.value ?? undefined);
      }
    }
  }
  return { values, lowest: log.records.lowestOffset };
}

/** Checks that the content of a log is one of those that the journal allows. */
export function checkAllowed(found: Expected, next: number, journal: Journal): void {
  const { before, after } = journal;
  const lengths = [before.values.length, after.values.length];
  assert.ok(next >= Math.min(...lengths), `${next} records, ${lengths.join(" or ")} expected`);
  assert.ok(next <= Math.max(...lengths), `${next} records, ${lengths.join(" or ")} expected`);
  assert.ok([before.lowest, after.lowest].includes(found.lowest), `lowest is ${found.lowest}`);
  const longest = before.values.length > after.values.length ? before.values : after.values;
  for (let at = found.lowest; at < next; at++) {
    assert.equal(found.values[at], longest[at], `offset ${at}`);
  }
}
