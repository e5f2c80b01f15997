import {
  Arena,
  batchHasGaps,
  batchRecordCount,
  bytesOfSnapshot,
  DEFAULT_TOPIC_ID,
  ENTRY_TYPE,
  getU32,
  getU64,
  isInternalTopic,
  isMarkerBatch,
  type ProglogError,
  putU32,
  putU64,
  snapshotOf,
  unsupportedFormat,
} from "#base";
import type { ByteSnapshot, CompactionRound, Entry, ArenaChunk, TopicSettings } from "#base";
import { decodeCompaction } from "../format/compaction-entry.ts";
import type { CompactionBegin, CompactionSwitch } from "../format/compaction-entry.ts";
import type { SideState } from "../format/control-entries.ts";
import { decodeLogStart, dropsErasures } from "../format/log-start.ts";
import {
  comparePartitions,
  decodeRemovals,
  decodeSettings,
  decodeTopicChange,
  encodeSettings,
  originalPartBytes,
  NO_SETTINGS,
  offsetsOf,
  partsIn,
} from "../format/topic-entry.ts";
import type {
  LostEnd,
  PartitionId,
  Removal,
  TopicChange,
  TopicPart,
} from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { decodeCopyState, encodeCopyState, newCopyState } from "./copy-state.ts";
import type { CopyState } from "./copy-state.ts";
import { Erasures } from "./erasures.ts";
import { NameOrder } from "./name-order.ts";
import { TransactionTable } from "./transaction-table.ts";
import {
  FLAGS,
  HEAD_BYTES,
  ROW,
  ROW_BYTES,
  TOPIC_BYTES,
  VERSION,
  flagsOfTable,
} from "./table-layout.ts";

/**
 * A partition of a topic. Its getters read the current values from the topic table. After the topic is deleted, they
 * keep returning the last values.
 */
export class Partition implements PartitionId {
  readonly topic: StoredTopic;
  readonly partition: number;
  /** The compacted copy that serves reads below `ownLowestOffset`. Only `TopicTable` may set this field. */
  copy: Copy | undefined = undefined;

  constructor(topic: StoredTopic, partition: number) {
    this.topic = topic;
    this.partition = partition;
  }

  get topicId(): number {
    return this.topic.id;
  }

  /** The first offset that is not removed. */
  get lowestOffset(): number {
    return (this.copy ?? this).ownLowestOffset;
  }

  /** The first offset that is neither removed nor compacted. */
  get ownLowestOffset(): number {
    return this.#read(ROW.lowestOffset);
  }

  get nextOffset(): number {
    return this.#read(ROW.nextOffset);
  }

  /** The first offset of the oldest open transaction, but at least `lowestOffset`; `nextOffset` if none is open. */
  get stableOffset(): number {
    const first = this.topic.transactions.firstOpenOffset(this);
    return first === undefined ? this.nextOffset : Math.max(first, this.lowestOffset);
  }

  /** The offset after the last record that is neither aborted nor in an open transaction. */
  get visibleEnd(): number {
    return this.topic.transactions.countsOf(this)?.visibleEnd ?? this.nextOffset;
  }

  get hasHiddenOffsets(): boolean {
    return (this.topic.transactions.countsOf(this)?.hiddenOffsets ?? 0) > 0;
  }

  /** When the last batch was appended, in ms since 1970, rounded up to seconds; 0: never. */
  get lastAppendedAt(): number {
    const { rows, place } = this.topic;
    return 1_000 * getU32(rows.bytes, place.at + this.partition * ROW_BYTES + ROW.lastAppendedAt);
  }

  /** The size of all batches that were ever appended. */
  get appendedBytes(): number {
    return this.#read(ROW.appendedBytes);
  }

  /** The size of all batches that are removed or compacted. */
  get removedBytes(): number {
    return this.#read(ROW.removedBytes);
  }

  /** The size of the batches from `ownLowestOffset` on, approximately. */
  get ownBytes(): number {
    return Math.max(0, this.appendedBytes - this.removedBytes);
  }

  /** The partition's total size: its uncompacted batches plus its current compacted copy. */
  get sizeBytes(): number {
    return this.ownBytes + (this.copy?.ownBytes ?? 0);
  }

  /** The compaction round that produced the current copy. */
  get lastRound(): CompactionRound | undefined {
    if (this.copy === undefined) return undefined;
    const { switchedAt, records, removedRecords, removedBytes } = this.copy.state;
    return { timeMs: switchedAt, keptRecords: records, removedRecords, removedBytes };
  }

  #read(field: number): number {
    const { rows, place } = this.topic;
    return getU64(rows.bytes, place.at + this.partition * ROW_BYTES + field);
  }
}

/**
 * A *compacted copy* holds the records of a partition that survived compaction, at their original offsets. The copy is
 * stored as the only partition of an unnamed topic, so reads, repairs and disk cleanup treat it like any other
 * partition.
 */
export class Copy extends Partition {
  /** The partition that was compacted to produce this copy. */
  readonly origin: Partition;
  /** Only `TopicTable` changes this state. */
  state: CopyState;

  constructor(topic: StoredTopic, origin: Partition, state: CopyState) {
    super(topic, 0);
    this.origin = origin;
    this.state = state;
  }
}

const NO_PARTITIONS: readonly Partition[] = [];

/** A topic. Only the table changes it. */
export class StoredTopic {
  /** A topic's id is the index of the log entry that created the topic. */
  readonly id: number;
  readonly name: string;
  settings: TopicSettings;
  /** The buffer that holds the encoded state of this topic's partitions, one row each, in the byte range `place`. */
  rows: Arena;
  place: ArenaChunk;
  /** The byte range of the topic's encoded name and settings in the table's `#texts` buffer. */
  text: ArenaChunk;
  /** The transactions of the table that contains this topic. */
  readonly transactions: TransactionTable;
  /** Created lazily, because there may be 100,000 topics. */
  #partitions = NO_PARTITIONS;

  constructor(
    { id, name, settings }: Pick<StoredTopic, "id" | "name" | "settings">,
    { rows, place, text }: Pick<StoredTopic, "rows" | "place" | "text">,
    transactions: TransactionTable,
  ) {
    this.id = id;
    this.name = name;
    this.settings = settings;
    this.rows = rows;
    this.place = place;
    this.text = text;
    this.transactions = transactions;
  }

  get partitionCount(): number {
    return this.place.length / ROW_BYTES;
  }

  /** `Partition.appendedBytes`, for scans of all topics, which must not create the partitions' objects. */
  appendedBytesOf(partition: number): number {
    return getU64(this.rows.bytes, this.place.at + partition * ROW_BYTES + ROW.appendedBytes);
  }

  get partitions(): readonly Partition[] {
    const known = this.#partitions;
    if (known.length === this.partitionCount) return known;
    const all = known.length === 0 ? [new Partition(this, 0)] : [...known];
    while (all.length < this.partitionCount) all.push(new Partition(this, all.length));
    return (this.#partitions = all);
  }
}

/**
 * All topics of a log except the `default` topic, with the offsets of their partitions. The table is a pure function of
 * the log's entries, so every replica has the same table at the same index.
 *
 * Entries are validated before they are appended. A batch or topic change can therefore be inconsistent with the table
 * only if earlier entries were damaged. Until those are repaired, the table applies what it can.
 *
 * Offsets, names and settings are kept in encoded form. Every new segment stores the whole table, and encoding 100,000
 * topics would delay the segment roll.
 *
 * Compacted copies are stored like topics, but are excluded from topic lists, counts and lookups by name.
 */
export class TopicTable implements SideState {
  /** By id, which is also the order of creation. */
  readonly #byId = new Map<number, StoredTopic>();
  readonly #byName = new Map<string, StoredTopic>();
  /** By id, which is also the order of creation. */
  readonly #copies = new Map<number, Copy>();
  #unfinished: Copy | undefined;
  #rows = new Arena();
  #texts = new Arena();
  /** A counter that increases at least with each change other than an append of batches. */
  version: number = 0;
  /** A counter that increases after each change of a topic's settings. */
  settingsVersion: number = 0;
  /** The number of records that `apply` has added to user topics. Not part of the encoded table. */
  appliedRecords: number = 0;
  /** Undefined until its first use. */
  #order: NameOrder<StoredTopic> | undefined;
  #isIncomplete = false;
  /** The erasures of all topics, including `default`. */
  readonly erasures: Erasures = new Erasures();
  readonly transactions: TransactionTable = new TransactionTable();

  /**
   * Whether entries were lost to damage, possibly including some that created topics. A topic that is missing here may
   * then exist.
   */
  get isIncomplete(): boolean {
    return this.#isIncomplete;
  }

  /** All topics, oldest first. */
  get all(): Iterable<StoredTopic> {
    return this.#byId.values();
  }

  get names(): Iterable<string> {
    return this.#byName.keys();
  }

  /** All topics, sorted by name. Returns the same array until a topic is created or deleted. */
  get sorted(): readonly StoredTopic[] {
    return (this.#order ??= new NameOrder(this.all)).sorted;
  }

  /** Like `sorted`, but yields to the event loop if many topics are not sorted yet, as after a restart. */
  async sortedInTurns(): Promise<readonly StoredTopic[]> {
    await (this.#order ??= new NameOrder(this.all)).prepare();
    return this.sorted;
  }

  get size(): number {
    return this.#byId.size;
  }

  get partitionCount(): number {
    return this.#rows.usedBytes / ROW_BYTES - this.#copies.size;
  }

  /** All compacted copies, oldest first, including the one that compaction may still be writing. */
  get copies(): Iterable<Copy> {
    return this.#copies.values();
  }

  /** The copy that the running compaction round is writing. Only one round runs at a time. */
  get unfinishedCopy(): Copy | undefined {
    return this.#unfinished;
  }

  /** The size of the encoded table in bytes. It excludes the transaction table, which has separate size limits. */
  get encodedBytes(): number {
    const { encodedBytes } = this.erasures;
    const isEmpty = this.size === 0 && !this.#isIncomplete && encodedBytes === 0;
    if (isEmpty) return 0;
    return HEAD_BYTES + this.#rows.usedBytes + this.#texts.usedBytes + encodedBytes;
  }

  named(name: string): StoredTopic | undefined {
    return this.#byName.get(name);
  }

  withId(id: number): StoredTopic | undefined {
    return this.#byId.get(id);
  }

  copyWithId(id: number): Copy | undefined {
    return this.#copies.get(id);
  }

  /** Looks up a partition. The id may also refer to a compacted copy. */
  partition({ topicId, partition }: PartitionId): Partition | undefined {
    const topic = this.#byId.get(topicId);
    if (topic !== undefined) return topic.partitions[partition];
    return partition === 0 ? this.#copies.get(topicId) : undefined;
  }

  /**
   * Checks that each batch in the entry belongs to an existing partition and starts at that partition's next offset.
   * Returns a description of the first mismatch, or undefined if there is none.
   */
  conflictWith(entry: Entry, parts: readonly TopicPart[] = partsIn(entry)): string | undefined {
    const ends = new Map<Partition, number>();
    for (const part of parts) {
      const { from, to } = offsetsOf(part.batch);
      const partition = this.partition(part);
      const next = partition && (ends.get(partition) ?? partition.nextOffset);
      if (partition === undefined || from !== next) {
        const found = next === undefined ? "does not exist" : `expects offset ${next}, not ${from}`;
        return `partition ${part.partition} of topic ${part.topicId} ${found}`;
      }
      ends.set(partition, to);
    }
    return undefined;
  }

  apply(entry: Entry, parts: readonly TopicPart[] = partsIn(entry)): void {
    this.#applyParts(entry, parts);
    // Only the batches of a compacted copy free space in the arenas.
    if (entry.type === ENTRY_TYPE.topicRecords && this.#unfinished === undefined) return;
    this.version += 1;
    this.#apply(entry);
    if (this.#rows.isSparse) this.#rows.pack(this.#chunks("place"));
    if (this.#texts.isSparse) this.#texts.pack(this.#chunks("text"));
  }

  #apply(entry: Entry): void {
    const { type, payload, index } = entry;
    if (type === ENTRY_TYPE.transaction) {
      const exists = (id: PartitionId): boolean => this.#rowOf(id) !== undefined;
      this.transactions.apply(entry, exists);
    } else if (type === ENTRY_TYPE.topic) {
      this.#change(decodeTopicChange(payload), index);
    } else if (type === ENTRY_TYPE.removal) {
      const { removals, erasures, forgotten } = decodeRemovals(payload);
      for (const removal of removals) this.#removeBefore(removal);
      for (const erasure of erasures) {
        this.erasures.add({ ...erasure, index });
        this.#cancelRoundOf(erasure);
      }
      const exists = ({ topicId }: PartitionId): boolean =>
        topicId === DEFAULT_TOPIC_ID || this.#byId.has(topicId);
      if (forgotten.length > 0) this.erasures.forget(forgotten, index, exists);
    } else if (type === ENTRY_TYPE.compaction) {
      this.#applyCompaction(entry);
    } else if (type === ENTRY_TYPE.logStart && dropsErasures(payload)) {
      this.erasures.removeBefore(decodeLogStart(payload).index);
    }
  }

  #applyParts(entry: Entry, parts: readonly TopicPart[]): void {
    for (const part of parts) {
      const row = this.#rowOf(part);
      if (row === undefined) continue;
      const { bytes } = this.#rows;
      const appendedBytes = getU64(bytes, row + ROW.appendedBytes) + originalPartBytes(part);
      const { from, to } = offsetsOf(part.batch);
      putU64(bytes, row + ROW.nextOffset, to);
      putU64(bytes, row + ROW.appendedBytes, appendedBytes);
      putU32(bytes, row + ROW.lastAppendedAt, Math.ceil(entry.appendedAt / 1_000));
      const topic = this.#byId.get(part.topicId);
      if (topic === undefined) {
        this.#countCopied(this.#copies.get(part.topicId) as Copy, batchRecordCount(part.batch));
        continue;
      }
      const isHidden = isMarkerBatch(part.batch) || batchHasGaps(part.batch);
      if (!isInternalTopic(topic) && !isHidden) this.appliedRecords += to - from;
      if (isHidden || !this.transactions.isEmpty) this.transactions.applyPart(part, entry);
    }
  }

  /**
   * Applies a removal of all records before `offset`. If that offset lies within the partition's compacted copy,
   * `removedBytes` refers to the copy's batches instead of the partition's original ones.
   */
  #removeBefore({ topicId, partition: number, offset, removedBytes }: Removal): void {
    const partition = this.#byId.get(topicId)?.partitions[number];
    if (partition === undefined || offset <= partition.lowestOffset) return;
    this.#cancelRoundOf(partition);
    const { copy } = partition;
    if (copy !== undefined && offset < partition.ownLowestOffset) {
      // Cap `removedBytes` at the size of the compacted copy. If the removal was planned before that compaction
      // finished, `removedBytes` was computed from the batches that the copy has replaced, and can be larger.
      this.#raise(copy, offset, Math.min(removedBytes, copy.appendedBytes));
      return;
    }
    if (copy !== undefined) this.#removeCopy(copy);
    this.#raise(partition, offset, removedBytes);
  }

  /** Advances a partition's `ownLowestOffset` to `offset`. Its compacted copy, if any, is not affected. */
  #raise(partition: Partition, offset: number, removedBytes: number): void {
    if (offset <= partition.ownLowestOffset) return;
    const row = this.#rowOf(partition) as number;
    const { bytes } = this.#rows;
    putU64(bytes, row + ROW.lowestOffset, offset);
    // Keep the next offset at or above the lowest offset. It can be lower if the removed records were in a damaged
    // entry that was never applied.
    putU64(bytes, row + ROW.nextOffset, Math.max(offset, partition.nextOffset));
    putU64(bytes, row + ROW.removedBytes, removedBytes);
  }

  #applyCompaction({ payload, index, appendedAt }: Entry): void {
    const step = decodeCompaction(payload);
    const copy = this.#unfinished;
    if (step.kind === "begin") {
      if (copy !== undefined) this.#removeCopy(copy);
      this.#begin(step, index);
    } else if (copy?.topicId === step.copyId) {
      if (step.kind === "cancel") this.#removeCopy(copy);
      else this.#switchTo(copy, step, appendedAt);
    }
  }

  #begin({ topicId, partition, offset }: CompactionBegin, id: number): void {
    const origin = this.#byId.get(topicId)?.partitions[partition];
    if (origin === undefined) return;
    const state = newCopyState(offset);
    const text = this.#addText(id, "", encodeCopyState(origin, state));
    const topic = this.#newTopic(id, "", NO_SETTINGS, { place: this.#addRows(id, 0, 1), text });
    const copy = new Copy(topic, origin, state);
    this.#addCopy(copy);
    this.#raise(copy, offset, 0);
  }

  #countCopied(copy: Copy, records: number): void {
    if (records === 0) return;
    const { state, nextOffset: recordsEnd } = copy;
    this.#setState(copy, { ...state, records: state.records + records, recordsEnd });
  }

  #switchTo(copy: Copy, step: CompactionSwitch, switchedAt: number): void {
    const { offset, removedRecords, tombstones } = step;
    const { origin } = copy;
    const { sizeBytes, appendedBytes } = origin;
    // The copy's next offset is normally `offset` already. It is lower if the copy's last batches were in a damaged
    // entry that could not be applied.
    putU64(this.#rows.bytes, copy.topic.place.at + ROW.nextOffset, offset);
    if (origin.copy !== undefined) this.#removeCopy(origin.copy);
    origin.copy = copy;
    this.#unfinished = undefined;
    this.#raise(origin, offset, offset === origin.nextOffset ? appendedBytes : step.removedBytes);
    const removedBytes = Math.max(0, sizeBytes - origin.sizeBytes);
    const round = { switchedAt, removedRecords, removedBytes, tombstones };
    this.#setState(copy, { ...copy.state, ...round, isCurrent: true });
  }

  /**
   * Cancels a running compaction of the partition by deleting its unfinished copy. That copy may contain records that
   * have since been removed or erased, and switching to it would make them readable again.
   */
  #cancelRoundOf(id: PartitionId): void {
    const copy = this.#unfinished;
    if (copy !== undefined && comparePartitions(copy.origin, id) === 0) this.#removeCopy(copy);
  }

  #setState(copy: Copy, state: CopyState): void {
    copy.state = state;
    this.#texts.remove(copy.topic.text);
    copy.topic.text = this.#addText(copy.topicId, "", encodeCopyState(copy.origin, state));
  }

  #addCopy(copy: Copy): void {
    this.#copies.set(copy.topicId, copy);
    if (copy.state.isCurrent) copy.origin.copy = copy;
    else this.#unfinished = copy;
  }

  #removeCopy(copy: Copy): void {
    this.#copies.delete(copy.topicId);
    if (copy.state.isCurrent) copy.origin.copy = undefined;
    else this.#unfinished = undefined;
    this.#release(copy.topic);
  }

  /** Marks the table as incomplete, and advances the next offsets past damaged entries. See `skipLostTopics`. */
  lost(ends: readonly LostEnd[] | number): void {
    this.#isIncomplete = true;
    const { bytes } = this.#rows;
    if (typeof ends === "number") {
      for (const { place } of this.all) {
        for (let row = place.at; row < place.at + place.length; row += ROW_BYTES) {
          const next = getU64(bytes, row + ROW.nextOffset) + ends * limits.lostOffsetsPerEntry;
          putU64(bytes, row + ROW.nextOffset, next);
        }
      }
    } else {
      this.skipTo(ends);
    }
  }

  /** Clears the `isIncomplete` flag that `lost()` has set. `repair/incomplete-topics.ts` decides when that is safe. */
  markComplete(): void {
    this.#isIncomplete = false;
  }

  /** Advances each listed partition's next offset to the given value. An offset is never lowered. */
  skipTo(ends: readonly LostEnd[]): void {
    const { bytes } = this.#rows;
    for (const end of ends) {
      const row = this.#rowOf(end);
      if (row === undefined || end.nextOffset <= getU64(bytes, row + ROW.nextOffset)) continue;
      putU64(bytes, row + ROW.nextOffset, end.nextOffset);
    }
  }

  /** The byte position of a partition's row in `#rows`. */
  #rowOf({ topicId, partition }: PartitionId): number | undefined {
    const topic = this.#byId.get(topicId) ?? this.#copies.get(topicId)?.topic;
    const exists = topic !== undefined && partition < topic.partitionCount;
    return exists ? topic.place.at + partition * ROW_BYTES : undefined;
  }

  #change(change: TopicChange, index: number): void {
    if (change.kind === "create") {
      const { name, settings, partitions } = change;
      const previous = this.#byName.get(name);
      if (previous !== undefined) this.#remove(previous);
      const text = this.#addText(index, name, encodeSettings(settings));
      const place = this.#addRows(index, 0, partitions);
      this.#add(this.#newTopic(index, name, settings, { place, text }));
      return;
    }
    const topic = this.#byId.get(change.topicId);
    if (topic === undefined) return;
    if (change.kind === "delete") {
      this.#remove(topic);
      return;
    }
    // Cancel a running compaction round, because the new settings may keep records that it has dropped.
    if (this.#unfinished?.origin.topic === topic) this.#removeCopy(this.#unfinished);
    topic.settings = change.settings;
    this.settingsVersion += 1;
    this.#texts.remove(topic.text);
    topic.text = this.#addText(topic.id, topic.name, encodeSettings(topic.settings));
    if (change.partitions > topic.partitionCount) this.#grow(topic, change.partitions);
  }

  #newTopic(
    id: number,
    name: string,
    settings: TopicSettings,
    { place, text }: Pick<StoredTopic, "place" | "text">,
  ): StoredTopic {
    return new StoredTopic(
      { id, name, settings },
      { rows: this.#rows, place, text },
      this.transactions,
    );
  }

  #add(topic: StoredTopic): void {
    this.#byId.set(topic.id, topic);
    this.#byName.set(topic.name, topic);
    this.#order?.add(topic);
  }

  #grow(topic: StoredTopic, partitions: number): void {
    const { place, partitionCount } = topic;
    const grown = this.#addRows(topic.id, partitionCount, partitions);
    this.#rows.bytes.copyWithin(grown.at, place.at, place.at + place.length);
    this.#rows.remove(place);
    topic.place = grown;
  }

  #remove(topic: StoredTopic): void {
    for (const partition of this.#copies.size === 0 ? NO_PARTITIONS : topic.partitions) {
      this.#cancelRoundOf(partition);
      if (partition.copy !== undefined) this.#removeCopy(partition.copy);
    }
    this.#byId.delete(topic.id);
    this.#byName.delete(topic.name);
    this.transactions.deleteTopic(topic.id);
    this.#order?.remove(topic);
    this.#release(topic);
  }

  #release(topic: StoredTopic): void {
    const { place } = topic;
    this.#texts.remove(topic.text);
    this.#rows.remove(place);
    // Copy the rows, because readers may still hold the topic after the arena has been packed.
    topic.rows = new Arena(this.#rows.bytes.slice(place.at, place.at + place.length));
    topic.place = { at: 0, length: place.length };
  }

  /**
   * Allocates rows for `count` partitions, and initialises those from partition number `from` on. The caller must fill
   * in the rows of the lower partitions.
   */
  #addRows(topicId: number, from: number, count: number): ArenaChunk {
    const place = this.#rows.add(count * ROW_BYTES);
    const { bytes } = this.#rows;
    for (let partition = from; partition < count; partition++) {
      putU64(bytes, place.at + partition * ROW_BYTES, topicId);
      putU32(bytes, place.at + partition * ROW_BYTES + ROW.partition, partition);
    }
    return place;
  }

  #addText(topicId: number, name: string, encodedSettings: Uint8Array): ArenaChunk {
    const text = this.#texts.add(TOPIC_BYTES + name.length + encodedSettings.length);
    const { bytes } = this.#texts;
    putU64(bytes, text.at, topicId);
    putU32(bytes, text.at + 8, name.length);
    putU32(bytes, text.at + 12, encodedSettings.length);
    const nameAt = text.at + TOPIC_BYTES;
    // Names consist of ASCII characters.
    for (let i = 0; i < name.length; i++) bytes[nameAt + i] = name.charCodeAt(i);
    bytes.set(encodedSettings, nameAt + name.length);
    return text;
  }

  /**
   * Encodes the table deterministically. An empty table encodes to zero bytes. The sections are:
   *
   * - Header: version u32 (1) · topic count u32 · partition count u32 · flags u32.
   * - One row per partition, sorted by topic id and partition: topic id u64 · partition u32 · last append u32 (s) ·
   *   lowest offset u64 · next offset u64 · appended bytes u64 · removed bytes u64.
   * - For each topic: id u64 · name length u32 · settings length u32 · name · settings. A compacted copy is encoded as
   *   a topic with an empty name, and with its `CopyState` in place of the settings.
   * - The transaction table and the erasure ranges, if there are any.
   */
  encode(): Uint8Array {
    return bytesOfSnapshot(this.snapshot());
  }

  snapshot(): ByteSnapshot {
    const transactions = this.transactions.encode();
    if (this.encodedBytes === 0 && transactions.length === 0) return snapshotOf([]);
    const erasures = new Uint8Array(this.erasures.encodedBytes);
    this.erasures.encodeInto(erasures, 0);
    const head = new Uint8Array(HEAD_BYTES);
    putU32(head, 0, VERSION);
    putU32(head, 4, this.size + this.#copies.size);
    putU32(head, 8, this.partitionCount + this.#copies.size);
    const flags =
      (this.#isIncomplete ? FLAGS.incomplete : 0) +
      (erasures.length > 0 ? FLAGS.erasures : 0) +
      (transactions.length > 0 ? FLAGS.transactions : 0);
    putU32(head, 12, flags);
    // Appends overwrite the rows, so copy them now. A text is only ever replaced.
    const rows = bytesOfSnapshot(this.#rows.snapshot(() => this.#chunks("place")));
    const texts = this.#texts.snapshot(() => this.#chunks("text"));
    return snapshotOf([head, rows, texts, transactions, erasures]);
  }

  /**
   * Returns one byte range for each topic and compacted copy, in id order. `place` selects the range of its partition
   * rows, and `text` the range of its name and settings.
   */
  #chunks(kind: "place" | "text"): ArenaChunk[] {
    const copies = [...this.copies].reverse();
    const chunks = new Array<ArenaChunk>(this.size + copies.length);
    let count = 0;
    const add = (topic: StoredTopic): void => {
      chunks[count++] = kind === "place" ? topic.place : topic.text;
    };
    this.#byId.forEach((topic, id) => {
      while (copies.length > 0 && (copies.at(-1) as Copy).topicId < id) {
        add((copies.pop() as Copy).topic);
      }
      add(topic);
    });
    for (const { topic } of copies.reverse()) add(topic);
    return chunks;
  }

  /** Throws `UNSUPPORTED_FORMAT` if the bytes are malformed. */
  restore(bytes: Uint8Array): void {
    this.version += 1;
    this.settingsVersion += 1;
    this.#byId.clear();
    this.#byName.clear();
    this.#copies.clear();
    this.#unfinished = undefined;
    this.#order = undefined;
    this.#rows = new Arena();
    this.#texts = new Arena();
    this.#isIncomplete = false;
    this.erasures.clear();
    this.transactions.clear();
    if (bytes.length === 0) return;
    if (bytes.length < HEAD_BYTES || getU32(bytes, 0) !== VERSION) {
      throw malformed("has an unknown version");
    }
    const topics = getU32(bytes, 4);
    const { isIncomplete, hasErasures, hasTransactions } = flagsOfTable(bytes);
    this.#isIncomplete = isIncomplete;
    const end = hasErasures ? this.erasures.restoreFromEnd(bytes) : bytes.length;
    if (end === undefined) throw malformed("is truncated");
    const textsEnd = hasTransactions
      ? this.transactions.restoreFromEnd(bytes.subarray(0, end))
      : end;
    const rowsEnd = HEAD_BYTES + getU32(bytes, 8) * ROW_BYTES;
    if (rowsEnd > textsEnd) throw malformed("is truncated");
    this.#rows = new Arena(bytes.slice(HEAD_BYTES, rowsEnd));
    this.#texts = new Arena(bytes.slice(rowsEnd, textsEnd));
    const texts = Buffer.from(this.#texts.bytes.buffer);
    let row = 0;
    let at = 0;
    for (let read = 0; read < topics; read++) {
      const topic = this.#restoreTopic(texts, row, at);
      if (topic.name === "") this.#restoreCopy(topic, texts);
      else this.#add(topic);
      row += topic.place.length;
      at += topic.text.length;
    }
    if (row !== this.#rows.usedBytes) throw malformed("is out of order");
    if (at !== this.#texts.usedBytes) throw malformed("has extra bytes");
  }

  /**
   * Decodes the topic whose id, name and settings are at position `at` in `texts`. `row` is the byte position of its
   * first partition row.
   */
  #restoreTopic(texts: Buffer, row: number, at: number): StoredTopic {
    const nameAt = at + TOPIC_BYTES;
    if (nameAt > texts.length) throw malformed("is truncated");
    const id = getU64(texts, at);
    const settingsAt = nameAt + getU32(texts, at + 8);
    const end = settingsAt + getU32(texts, at + 12);
    if (end > texts.length) throw malformed("is truncated");
    // Decode as Latin-1, because names are ASCII and a UTF-8 decoder takes ten times as long.
    const name = texts.toString("latin1", nameAt, settingsAt);
    const hasSettings = settingsAt < end && name !== "";
    const settings = hasSettings ? decodeSettings(texts.subarray(settingsAt, end)) : NO_SETTINGS;
    const place = { at: row, length: this.#rowsOfTopic(id, row) };
    return this.#newTopic(id, name, settings, { place, text: { at, length: end - at } });
  }

  /**
   * Restores a compacted copy. Topics are restored in id order, and the source partition's topic has a lower id, so it
   * is already in the table.
   */
  #restoreCopy(topic: StoredTopic, texts: Buffer): void {
    const { at, length } = topic.text;
    const { origin: id, state } = decodeCopyState(texts.subarray(at + TOPIC_BYTES, at + length));
    const origin = this.#byId.get(id.topicId)?.partitions[id.partition];
    if (origin === undefined || topic.partitionCount !== 1) {
      throw malformed("contains invalid metadata for a compacted partition");
    }
    this.#addCopy(new Copy(topic, origin, state));
  }

  /** The total size in bytes of a topic's partition rows, which begin at the byte position `from`. */
  #rowsOfTopic(topicId: number, from: number): number {
    const { bytes } = this.#rows;
    let at = from;
    for (let partition = 0; at < bytes.length && getU64(bytes, at) === topicId; partition++) {
      if (getU32(bytes, at + ROW.partition) !== partition) throw malformed("is out of order");
      at += ROW_BYTES;
    }
    return at - from;
  }
}

function malformed(what: string): ProglogError {
  return unsupportedFormat(`the topic table ${what}`);
}
