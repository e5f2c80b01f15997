/** A round of compaction by hand, at the level of the log. It keeps all keys in memory. */
import assert from "node:assert/strict";
import { CopyBatchBuilder, ENTRY_TYPE, gapBatches, withFetches } from "../../src/base/index.ts";
import type { EntryType, RecordCursor } from "../../src/base/index.ts";
import { openBatch } from "../../src/storage/compression/index.ts";
import { checkCompaction, encodeCompaction, encodeParts } from "../../src/storage/log/index.ts";
import type { CompactionStep, Log, Partition, PartitionId } from "../../src/storage/log/index.ts";

/** Appends an entry without records of `default`. It may also commit it. */
export type Put = (type: EntryType, payload: Uint8Array) => unknown;

export interface RoundOptions {
  /** A boundary between committed batches. Default: the stable offset. */
  readonly end?: number;
  readonly dropTombstones?: boolean;
  /** The size of the copy's batches. Default: 200. */
  readonly batchBytes?: number;
}

export type Switch = Extract<CompactionStep, { kind: "switch" }>;

/** All three steps. The switch has an effect for readers when the caller commits it. */
export async function compactByHand(
  log: Log,
  put: Put,
  id: PartitionId,
  options: RoundOptions = {},
): Promise<void> {
  await beginCopy(log, put, id);
  await switchToCopy(log, put, await fillCopy(log, put, options));
}

/** Raises the feature level if necessary. Returns the id of the copy. */
export async function beginCopy(log: Log, put: Put, id: PartitionId): Promise<number> {
  if (log.control.featureLevel < 4) await put(ENTRY_TYPE.featureLevel, Uint8Array.of(4, 0, 0, 0));
  const { topicId, partition, lowestOffset: offset } = present(log.topics.partition(id));
  await putStep(log, put, { kind: "begin", topicId, partition, offset });
  return present(log.topics.unfinishedCopy).topicId;
}

/** Appends the last committed record of each key, and those without a key. Returns the switch. */
export async function fillCopy(log: Log, put: Put, options: RoundOptions = {}): Promise<Switch> {
  const copy = present(log.topics.unfinishedCopy);
  const origin = present(log.committedTopics.table.partition(copy.origin));
  const { topicId, partition } = origin;
  const { end = origin.stableOffset, dropTombstones = false, batchBytes = 200 } = options;
  const last = new Map<string | undefined, number>();
  const removedBytes = await visit(log, origin, end, (each) => last.set(keyOf(each), each.offset));

  const builder = new CopyBatchBuilder(copy.lowestOffset, batchBytes);
  const payloads: Uint8Array[] = [];
  let appendedAt = 0;
  const add = (batches: readonly Uint8Array[]): void => {
    const part = {
      topicId: copy.topicId,
      partition: 0,
      origin: { topicId, partition, appendedAt },
    };
    for (const batch of batches) payloads.push(encodeParts([{ ...part, batch }]));
  };
  let removedRecords = 0;
  let keptTombstones = 0;
  await visit(log, origin, end, (cursor, sourceTime) => {
    const key = keyOf(cursor);
    const isNull = cursor.valueStart < 0;
    const isReplaced = key !== undefined && last.get(key) !== cursor.offset;
    // An erased record has neither key nor value.
    if (isReplaced || (isNull && (dropTombstones || key === undefined))) {
      removedRecords += 1;
      return;
    }
    if (isNull) keptTombstones += 1;
    while (!builder.add(cursor)) add(builder.finish(log.lastTerm));
    appendedAt = sourceTime;
  });
  if (builder.count > 0) add(builder.finish(log.lastTerm));
  add(gapBatches(builder.nextOffset, end, log.lastTerm));
  for (const payload of payloads) await put(ENTRY_TYPE.topicRecords, payload);

  const tombstones = keptTombstones > 0 ? { offset: end, sinceMs: log.lastAppendedAt } : undefined;
  const step = { topicId, partition, copyId: copy.topicId, offset: end };
  return { kind: "switch", ...step, removedBytes, removedRecords, tombstones };
}

export function switchToCopy(log: Log, put: Put, step: Switch): Promise<void> {
  return putStep(log, put, step);
}

async function putStep(log: Log, put: Put, step: CompactionStep): Promise<void> {
  checkCompaction(step, log.topics);
  await put(ENTRY_TYPE.compaction, encodeCompaction(step));
}

/** Passes each record below `end` to `take`. Returns the size of all own batches below `end`. */
async function visit(
  log: Log,
  partition: Partition,
  end: number,
  take: (cursor: RecordCursor, appendedAt: number) => unknown,
): Promise<number> {
  let bytes = partition.removedBytes;
  for (let next = partition.lowestOffset; next < end;) {
    const records = log.records.partition(partition);
    const offset = next;
    const found = await withFetches(() =>
      records.readFound(offset, { maxBytes: 1e6, limitOffset: end }),
    );
    assert.ok(found.length > 0, "the end is not above the stable offset");
    for (const { batch, to, appendedAt, formerBytes, origin } of found) {
      const cursor = await openBatch(batch);
      cursor.skipTo(next);
      while (cursor.next()) take(cursor, appendedAt);
      if (origin === undefined) bytes += formerBytes;
      next = to;
    }
  }
  return bytes;
}

function keyOf(cursor: RecordCursor): string | undefined {
  const key = cursor.key();
  return key === null ? undefined : Buffer.from(key).toString("latin1");
}

function present<T>(value: T | undefined): T {
  return value ?? assert.fail("the partition or its copy does not exist");
}
