/**
 * Test fixtures for tiering: an in-memory archive, and a log with four topics (one written often, one written rarely,
 * the `default` topic and an internal topic).
 */
import assert from "node:assert/strict";
import {
  concatBytes,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  GROUPS_TOPIC,
  ProglogError,
  stampBatch,
  withFetches,
} from "#base";
import type { Entry, EntryType } from "#base";
import type { ColdPack, ColdSource, IndexRange } from "../cold/source.ts";
import { encodeFrames } from "../copy/frames.ts";
import { noSideState } from "../format/control-entries.ts";
import type { PrefixMarker } from "../format/side-file.ts";
import { indexAfter } from "../format/skip-entry.ts";
import { encodeParts, encodeTopicChange } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { type PartitionRecords, Partitions } from "../read/partitions.ts";
import { Indexes } from "../segment/indexes.ts";
import { defaultBytesOf } from "../segment/segment-sizes.ts";

export const TOPICS: readonly string[] = ["default", "busy", "rare", GROUPS_TOPIC];

/** Appends an entry. Its timestamp equals its index, and the term increases every 25 entries. */
export function put(log: Log, type: EntryType, payload: Uint8Array): void {
  const index = log.lastIndex + 1;
  const recordCount = type === ENTRY_TYPE.records ? 1 : 0;
  const term = Math.ceil(index / 25);
  log.append({
    index,
    term,
    type,
    baseOffset: log.nextOffset,
    appendedAt: index,
    recordCount,
    payload,
  });
}

export async function commit(log: Log): Promise<void> {
  await log.sync();
  log.setCommitIndex(log.lastIndex);
}

export function produce(log: Log, name: string, bytes: number): void {
  const to = log.topics.named(name)?.partitions[0];
  const { nextOffset } = to ?? log;
  const value = Buffer.from(`<${name} ${nextOffset}>`.padEnd(bytes));
  const batch = encodeBatch([{ value }], { nowMs: 1 });
  stampBatch(batch, nextOffset, 1);
  if (to === undefined) {
    put(log, ENTRY_TYPE.records, batch);
  } else {
    put(log, ENTRY_TYPE.topicRecords, encodeParts([{ topicId: to.topicId, partition: 0, batch }]));
  }
}

export async function fill(log: Log, rounds: number, busyBytes = 1_500): Promise<void> {
  put(log, ENTRY_TYPE.featureLevel, new Uint8Array([1, 0, 0, 0]));
  for (const name of TOPICS.slice(1)) {
    put(
      log,
      ENTRY_TYPE.topic,
      encodeTopicChange({ kind: "create", name, partitions: 1, settings: {} }),
    );
  }
  for (let round = 0; round < rounds; round++) {
    produce(log, "busy", busyBytes);
    produce(log, "default", 300);
    if (round % 3 === 0) produce(log, GROUPS_TOPIC, 0);
    if (round % 7 === 0) produce(log, "rare", 0);
    await commit(log);
  }
}

export function recordsOf(log: Log, topic: string): PartitionRecords {
  return new Partitions(log).find({ topic, partition: 0 });
}

/** Reads all record values of a topic. Each offset that fails with `DATA_LOSS` appears as the string "lost". */
export async function valuesOf(log: Log, topic: string, subject = ""): Promise<string[]> {
  const records = recordsOf(log, topic);
  const options = { maxBytes: 20_000, limitOffset: records.highWatermark };
  const values: string[] = [];
  const next = (): number => records.lowestOffset + values.length;
  while (next() < options.limitOffset) {
    try {
      const batches = await withFetches(() => records.readBatches(next(), options), subject);
      assert.ok(batches.length > 0);
      for (const { offset, value } of batches.flatMap((batch) => decodeBatch(batch))) {
        assert.equal(offset, next());
        values.push(
          Buffer.from(value ?? [])
            .toString()
            .trim(),
        );
      }
    } catch (error) {
      if (!(error instanceof ProglogError) || error.code !== "DATA_LOSS") throw error;
      assert.equal(Number(error.details["from_offset"]), next());
      do values.push("lost");
      while (next() < Number(error.details["to_offset"]));
    }
  }
  return values;
}

export async function contentOf(log: Log): Promise<string[][]> {
  return Promise.all(TOPICS.map((topic) => valuesOf(log, topic)));
}

export async function entriesOf(log: Log): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (
    let next = log.entries.firstIndex;
    next <= log.lastIndex;
    next = indexAfter(entries.at(-1) as Entry)
  ) {
    entries.push(...(await log.entries.read(next, { maxBytes: 5_000 })));
  }
  return entries;
}

export async function settle(log: Log): Promise<void> {
  for (let steps = 0; await log.tiering.step(); steps++) assert.ok(steps < 1_000);
}

export class MemoryArchive implements ColdSource {
  /** The archived entries. Include skips to simulate sparse packs. */
  entries: readonly Entry[];
  first: PrefixMarker;
  isDown = false;
  hangs = false;
  isOnlyCopy = false;
  coveredEnd: number = Infinity;
  requiredCommitIndex = 0;
  lost = { from: 0, to: 0 };
  knowsLoss = false;

  constructor(entries: readonly Entry[], first: PrefixMarker) {
    this.entries = entries;
    this.first = first;
  }

  static async of(log: Log): Promise<MemoryArchive> {
    return new MemoryArchive(
      await entriesOf(log),
      (await log.entries.prefixMarker()) as PrefixMarker,
    );
  }

  readonly covers: ColdSource["covers"] = (_, { index }) =>
    Promise.resolve(index <= Math.min(this.coveredEnd, this.endIndex));

  readonly startAfter: ColdSource["startAfter"] = (index) => {
    const { firstIndex } = this.first;
    if (firstIndex <= index) return Promise.resolve(undefined);
    return this.lost.from <= firstIndex && firstIndex <= this.lost.to
      ? Promise.reject(new ProglogError("UNAVAILABLE", "the first pack is missing"))
      : Promise.resolve(this.first);
  };

  missing: ColdSource["missing"] = () =>
    Promise.resolve(this.knowsLoss ? [{ from: this.lost.from, to: this.lost.to + 1 }] : []);

  readonly pendingErasures: ColdSource["pendingErasures"] = () => Promise.resolve(() => false);

  readonly defaultSpans: ColdSource["defaultSpans"] = () =>
    Promise.resolve(
      this.entries.map((entry) => ({
        from: entry.baseOffset,
        to: entry.baseOffset + entry.recordCount,
        bytes: defaultBytesOf(entry),
      })),
    );

  bytesIn({ from, to }: IndexRange): number {
    return this.#between(from, to).reduce((sum, { payload }) => sum + payload.length, 0);
  }

  #between(from: number, to: number): Entry[] {
    return this.entries.filter((entry) => indexAfter(entry) > from && entry.index < to);
  }

  setOnlyCopy(isOnlyCopy: boolean): Promise<void> {
    this.isOnlyCopy = isOnlyCopy;
    return Promise.resolve();
  }

  readonly read: ColdSource["read"] = async (fromIndex, toIndex, take) => {
    if (this.isDown) throw new ProglogError("UNAVAILABLE", "the store is down");
    if (this.hangs) await new Promise(() => undefined);
    for (const entry of this.#between(Math.max(fromIndex, this.first.firstIndex), toIndex + 1)) {
      if (entry.index >= this.lost.from && entry.index <= this.lost.to) {
        throw new ProglogError("DATA_LOSS", "missing", {
          details: { from_index: String(entry.index), to_index: String(this.lost.to) },
        });
      }
      await take([entry], this.requiredCommitIndex);
    }
  };

  get endIndex(): number {
    const last = this.entries.at(-1);
    return last === undefined ? 1 : indexAfter(last);
  }

  async pack(log: Log, from: number, to: number): Promise<ColdPack> {
    const side = await log.entries.committed.stateAt(from, noSideState);
    const { bytes, entries, positions } = encodeFrames(this.#between(from, to));
    const sizeBytes = bytes.length;
    const indexes = new Indexes(side.previousTerm);
    entries.forEach((entry, at) => indexes.note(entry, positions[at] as number));
    const chunks: Uint8Array[] = [];
    await indexes.parts?.write(
      { write: (chunk) => Promise.resolve(void chunks.push(chunk)) },
      sizeBytes,
    );
    const index = indexes.offsets.encode(sizeBytes);
    const time = indexes.times.encode(sizeBytes);
    return { side, sizeBytes, index, time, parts: concatBytes(chunks) };
  }
}
