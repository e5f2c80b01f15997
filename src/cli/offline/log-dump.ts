import {
  hasCode,
  isCompactedAway,
  isEmptiedBatch,
  isMarkerBatch,
  markerResult,
  readBatchHeader,
} from "#base";
import type { ProducerIdentity, ProglogError } from "#base";
import { isUnreadable, openBatch } from "#storage/compression";
import {
  decodeCompaction,
  decodeRemovals,
  decodeSkip,
  decodeTopicChange,
  decodeTransaction,
  ENTRY_TYPE,
  isSkip,
  NEW_PRODUCER_ID,
  partsIn,
  topicsIn,
  TopicTable,
} from "#storage/log";
import type { Entry, Log, PartitionId, TopicChange, TopicPart } from "#storage/log";
import { EXIT } from "../exit-codes.ts";
import { inSnakeCase, jsonOf } from "../output/output.ts";
import type { Output } from "../output/output.ts";
import { writeRecord } from "../output/record-printer.ts";
import type { Context } from "../run.ts";
import { openOffline, readableEntries } from "./data-directory.ts";

export interface DumpOptions {
  readonly records?: boolean;
}

const TYPE_NAMES = new Map(
  Object.entries(ENTRY_TYPE).map(([name, type]) => [type, inSnakeCase(name)]),
);

/** Prints all readable entries. Damaged ranges and unreadable batches are reported on stderr and skipped. */
export async function dump(
  context: Context,
  directory: string,
  options: DumpOptions,
): Promise<number> {
  const { out, signal } = context;
  await using data = await openOffline(context, directory, "read");
  const { log } = data;
  if (log.topics.size > 0 && !context.json) {
    context.terminal.say(
      "showing entries for all topics: base_offset and record_count refer to the default topic, and the parts field lists the other topics",
    );
  }
  if (log.tiering.status.coldSegments > 0) {
    context.terminal.say("entries stored only in the archive (cold segments) are not shown");
  }
  let exitCode: number = EXIT.done;
  const report = (error: ProglogError): void => {
    context.report(error);
    exitCode = EXIT.failed;
  };
  const topics = await topicsAtStart(log);
  const entries = readableEntries(log, signal, {
    onDamage: report,
    onCold: (after) => topics.restore(after.encoded),
  });
  const lines = new EntryLines(log, topics, options.records ?? false);
  for await (const group of entries) {
    for (const entry of group) {
      if (isSkip(entry)) await lines.passSkip(entry);
      const line = lines.next(entry);
      if (options.records === true) await writeWithRecords(out, line, report);
      else out.json(line);
    }
    if (out.isFull) await out.flush();
  }
  return exitCode;
}

/** The JSON output for an entry or one of its parts. `records` holds the raw batch. */
interface Line {
  readonly [name: string]: unknown;
  readonly parts?: readonly Line[];
  readonly records?: Uint8Array;
}

/** Writes an entry as JSON, one record at a time, because the whole entry could exceed the maximum string length. */
async function writeWithRecords(
  out: Output,
  { parts, records, ...facts }: Line,
  report: (error: ProglogError) => void,
  suffix = "\n",
): Promise<void> {
  out.text(jsonOf(facts).slice(0, -1));
  if (parts !== undefined) {
    out.text(',"parts":[');
    for (const [index, part] of parts.entries()) {
      await writeWithRecords(out, part, report, index < parts.length - 1 ? "," : "");
    }
    out.text("]");
  }
  try {
    if (records !== undefined) await writeRecords(out, records);
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    out.text(`,"unreadable":${JSON.stringify(error.code)}`);
    report(error);
  }
  out.text(`}${suffix}`);
}

async function writeRecords(out: Output, batch: Uint8Array): Promise<void> {
  const cursor = await openBatch(batch);
  out.text(',"records":[');
  while (cursor.next()) await writeRecord(out, cursor, cursor.unreadBytes > 0 ? "," : "");
  out.text("]");
}

/** Loads the topic table as it was before the log's first entry. It is incomplete if the stored state is unreadable. */
async function topicsAtStart(log: Log): Promise<TopicTable> {
  const topics = new TopicTable();
  const marker = await log.entries.prefixMarker();
  if (marker !== undefined) topics.restore(topicsIn(marker.state));
  return topics;
}

/** Formats entries in log order. It replays topic changes, because entries refer to topics only by id. */
class EntryLines {
  readonly #log: Log;
  readonly #topics: TopicTable;
  readonly #withRecords: boolean;
  /** `#topics` already reflects all entries before this index. */
  #nextIndex = 0;

  constructor(log: Log, topics: TopicTable, withRecords: boolean) {
    this.#log = log;
    this.#topics = topics;
    this.#withRecords = withRecords;
  }

  /**
   * Reloads the topic table after a skip entry. The entries that it replaces may have changed topics, and cannot be
   * replayed. So the table is restored from the side file of a later segment, which includes those changes.
   */
  async passSkip({ index }: Entry): Promise<void> {
    if (index < this.#nextIndex) return;
    const marker = await this.#log.entries.markerAfter(index).catch((error: unknown) => {
      // Continue if the stored topic state is damaged. Topics that still exist are named from the current topic table.
      if (!hasCode(error, "DATA_LOSS")) throw error;
    });
    if (marker === undefined) return;
    this.#topics.restore(topicsIn(marker.state));
    this.#nextIndex = marker.firstIndex;
  }

  next(entry: Entry): Line {
    const { index, term, baseOffset, appendedAt, recordCount, payload } = entry;
    const type = TYPE_NAMES.get(entry.type);
    const line = { index, term, type, baseOffset, appendedAt, recordCount, bytes: payload.length };
    const content = this.#contentOf(entry);
    if (index >= this.#nextIndex && !isSkip(entry)) this.#topics.apply(entry);
    return { ...line, ...content };
  }

  #contentOf(entry: Entry): object {
    const { type, payload } = entry;
    if (type === ENTRY_TYPE.records) return this.#batch(payload);
    if (type === ENTRY_TYPE.skip) return decodeSkip(entry);
    if (type === ENTRY_TYPE.topic) return this.#change(decodeTopicChange(payload));
    if (type === ENTRY_TYPE.topicRecords) return { parts: this.#parts(entry) };
    if (type === ENTRY_TYPE.transaction) return this.#transaction(entry);
    if (type === ENTRY_TYPE.compaction) return this.#compaction(entry);
    if (type !== ENTRY_TYPE.removal) return {};
    const { removals, erasures, forgotten } = decodeRemovals(payload);
    const removed = removals.map(({ offset, removedBytes, ...id }) => {
      return { ...this.#nameOf(id), lowestOffset: offset, removedBytes };
    });
    const named = (ranges: typeof erasures): object[] =>
      ranges.map(({ from, to, ...id }) => ({ ...this.#nameOf(id), from, to }));
    return {
      ...(removed.length > 0 && { removals: removed }),
      ...(erasures.length > 0 && { erasures: named(erasures) }),
      ...(forgotten.length > 0 && { forgotten: named(forgotten) }),
    };
  }

  #parts(entry: Entry): object[] {
    return partsIn(entry).map((part) => {
      const { baseOffset, recordCount } = readBatchHeader(part.batch);
      const { length: bytes } = part.batch;
      const facts = { baseOffset, recordCount, bytes };
      return { ...this.#positionOf(part), ...facts, ...this.#batch(part.batch) };
    });
  }

  /**
   * Returns the JSON fields that identify a batch's topic and partition. If the batch is in a compacted copy, they name
   * the partition that was compacted, and `copyId` identifies the copy.
   */
  #positionOf(part: TopicPart): object {
    const origin = part.origin ?? this.#topics.copyWithId(part.topicId)?.origin;
    if (origin === undefined) return this.#nameOf(part);
    const sourceAppendedAt = part.origin?.appendedAt;
    return { ...this.#nameOf(origin), copyId: part.topicId, sourceAppendedAt };
  }

  #compaction({ payload, index }: Entry): object {
    const { kind, ...facts } = decodeCompaction(payload);
    return { change: kind, ...this.#nameOf(facts), copyId: index, ...facts };
  }

  #transaction(entry: Entry): object {
    const change = decodeTransaction(entry.payload);
    const idOf = ({ id }: ProducerIdentity): number => (id === NEW_PRODUCER_ID ? entry.index : id);
    const { kind, producer } = change;
    const { transactionalId } =
      kind === "init" ? change : (this.#topics.transactions.ofProducer(producer.id) ?? {});
    const head = {
      change: kind,
      transactionalId,
      producerId: idOf(producer),
      producerEpoch: producer.epoch,
    };
    switch (kind) {
      case "init":
        return {
          ...head,
          owner: change.owner,
          timeoutMs: change.timeoutMs,
          dropped: change.dropped,
        };
      case "add":
        return { ...head, partitions: change.partitions.map((each) => this.#nameOf(each)) };
      case "offsets":
        return head;
      case "end": {
        const { result, next } = change;
        const aborted = change.aborted.map((each) => ({ ...this.#nameOf(each), ...each }));
        const after = { nextProducerId: idOf(next), nextProducerEpoch: next.epoch };
        return { ...head, result, ...after, aborted, parts: this.#parts(entry) };
      }
    }
  }

  #change(change: TopicChange): object {
    const { kind, ...facts } = change;
    const topic = change.kind === "create" ? change.name : this.#topicName(change.topicId);
    return { change: kind, topic, ...facts, name: undefined };
  }

  #nameOf({ topicId, partition }: PartitionId): object {
    return { topic: this.#topicName(topicId), topicId, partition };
  }

  /** Returns undefined for a deleted topic whose creation entry is damaged, because its name is then unknown. */
  #topicName(id: number): string | undefined {
    return (this.#topics.withId(id) ?? this.#log.topics.withId(id))?.name;
  }

  #batch(batch: Uint8Array): object {
    if (isCompactedAway(batch)) return { removed: true, compacted: true };
    if (isEmptiedBatch(batch)) return { removed: true };
    const { producerId, producerEpoch, baseSequence, attributes } = readBatchHeader(batch);
    const stamp = producerId < 0 ? {} : { producerId, producerEpoch, baseSequence };
    if (isMarkerBatch(batch)) return { attributes, ...stamp, marker: markerResult(batch) };
    if (!this.#withRecords) return { attributes, ...stamp };
    return { attributes, ...stamp, records: batch };
  }
}
