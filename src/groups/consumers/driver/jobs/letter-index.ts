/**
 * Maps the position of a failed record (its "origin") to its dead letter. The index is only in memory: a leader reads
 * each dead letter once, when a lookup first needs it.
 *
 * A finished job without a dead letter is reported as successful, so the index must allow for dead letters that were
 * removed. Each dead letter therefore stores `deadBelow`, an offset above the origins of all earlier dead letters from
 * its partition. After a gap in the dead-letter topic, the index takes that offset from each partition's next dead
 * letter. Jobs below it that have no dead letter are reported as unknown.
 */
import { abortError, firstIndexWhere, ProglogError } from "#base";
import type { RecordHeader, Sharer } from "#base";
import type { Group } from "#groups/consumers/core";
import { memoryPlan } from "#memory";
import type { PartitionReader, ReadCaller } from "#server/service";
import { originOfLetter, trailOfLetter } from "../dead-letter.ts";
import * as limits from "../limits.ts";
import type { RecordCache } from "../record-cache.ts";
import { readChunk } from "./read-chunk.ts";

/** The dead letters that came from one partition, sorted by the offsets of their original records (`origins`). */
interface PartitionLetters {
  readonly origins: number[];
  /** For each element of `origins`, the offset of that record's latest dead letter. */
  readonly letters: number[];
  unknownBelow: number;
  /** The offset in the dead-letter topic of this partition's last indexed dead letter, or -1 if there is none. */
  last: number;
}

export class LetterIndex {
  readonly log: PartitionReader;
  readonly epoch: number;
  /** The next offset to read in the dead-letter topic. */
  end = 0;
  /** No dead letter is missing between this offset and `end`. Earlier ones may have been deleted or erased. */
  completeFrom = 0;
  size = 0;
  readonly #group: Group;
  readonly #partitions = new Map<number, PartitionLetters>();
  #reading: Promise<void> | undefined;

  constructor(group: Group, log: PartitionReader) {
    this.#group = group;
    this.log = log;
    this.epoch = group.epoch;
  }

  /**
   * Returns the offset of a record's latest dead letter, "none" if it has none, or "unknown" if its dead letter may
   * have been removed. `offset` must be below the partition's `Outcomes.deadBelow`.
   */
  find(partition: number, offset: number): number | "none" | "unknown" {
    const known = this.#partitions.get(partition);
    if (known === undefined) return "unknown";
    const at = positionIn(known.origins, offset);
    if (known.origins[at] === offset) return known.letters[at] as number;
    // The index has no dead letter for this record. In two cases, the record may have had one that was lost. First, the
    // dead-letter topic has a gap after the last dead letter from this partition. Second, the index has no dead letter
    // for any later record of the partition either, as when a restore has lost the end of the dead-letter topic.
    const mayBeMissing = known.last < this.completeFrom || at === known.origins.length;
    return mayBeMissing || offset < known.unknownBelow ? "unknown" : "none";
  }

  /** Reads the next chunk of the dead-letter topic into the index. Concurrent callers wait for the same read. */
  readMore(cache: RecordCache, sender: Sharer): Promise<void> {
    this.#reading ??= this.#read(cache, sender).finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  async #read(cache: RecordCache, sender: Sharer): Promise<void> {
    const chunk = await readChunk(cache, this.log, this.end, {
      readBytes: limits.chunkBytesMax,
      sender,
    });
    for (const offset of chunk?.offsets ?? []) {
      const found = offset < this.end ? undefined : chunk?.recordAt(offset);
      // Skip dead letters that have been erased, which can be recognized by their missing headers.
      if (found?.kind !== "record" || found.record.headers.length === 0) continue;
      this.#skipTo(offset);
      this.#add(offset, found.record.headers);
      this.end = offset + 1;
    }
    this.#skipTo(chunk?.to ?? this.log.lowestOffset);
    if (this.size > limits.indexedLettersMax) this.#dropOldest();
  }

  #skipTo(offset: number): void {
    if (offset > this.end) this.end = this.completeFrom = offset;
  }

  #add(letter: number, headers: readonly RecordHeader[]): void {
    const { topicId, partition, offset } = originOfLetter(headers);
    const trail = trailOfLetter(headers);
    const source = topicId === this.#group.topicId ? this.#group.partitions[partition] : undefined;
    if (trail === undefined || trail.generation !== source?.outcomes.generation) return;
    const known = this.#partitions.get(partition) ?? {
      origins: [],
      letters: [],
      unknownBelow: 0,
      last: -1,
    };
    this.#partitions.set(partition, known);
    // If the dead-letter topic has a gap since the previous dead letter from this partition, records below
    // `trail.deadBelow` may have lost their dead letters. Treat their outcomes as unknown. Do the same for a
    // partition's first indexed dead letter, because the dead-letter topic may have been deleted and recreated.
    if (known.last < this.completeFrom) {
      known.unknownBelow = Math.max(known.unknownBelow, trail.deadBelow);
    }
    known.last = letter;
    const at = positionIn(known.origins, offset);
    const replaced = known.origins[at] === offset ? 1 : 0;
    known.origins.splice(at, replaced, offset);
    known.letters.splice(at, replaced, letter);
    this.size += 1 - replaced;
  }

  #dropOldest(): void {
    for (const known of this.#partitions.values()) {
      const dropped = known.origins.splice(0, known.origins.length >>> 2);
      known.letters.splice(0, dropped.length);
      known.unknownBelow = Math.max(known.unknownBelow, (dropped.at(-1) ?? -1) + 1);
      this.size -= dropped.length;
    }
  }
}

function positionIn(origins: readonly number[], offset: number): number {
  return firstIndexWhere(origins.length, (at) => (origins[at] as number) >= offset);
}

/** The dead-letter indexes of all groups, with LRU eviction. */
export class LetterIndexes {
  readonly #byGroup = new Map<Group, LetterIndex>();
  readonly #sizeMax: number;

  constructor(bytesMax: number = memoryPlan().letterIndexBytes) {
    this.#sizeMax = bytesMax / limits.indexedLetterBytes;
  }

  of(group: Group, log: PartitionReader): LetterIndex {
    const known = this.#byGroup.get(group);
    const isCurrent = known?.log.topicId === log.topicId && known.epoch === group.epoch;
    const index = isCurrent ? known : new LetterIndex(group, log);
    this.#byGroup.delete(group);
    this.#byGroup.set(group, index);
    return index;
  }

  /** Reads the dead letters below `end` into an index. */
  async extend(
    index: LetterIndex,
    end: number,
    cache: RecordCache,
    caller: ReadCaller,
  ): Promise<void> {
    while (index.end < end) {
      if (caller.signal?.aborted === true) throw abortError(caller.signal);
      await index.readMore(cache, caller);
      this.trim(index);
    }
  }

  /**
   * Evicts the least recently used indexes until the total size is within the limit. Call it after adding to the index
   * `grown`. Throws `UNAVAILABLE` if that index was evicted, so that the caller stops filling it.
   */
  trim(grown: LetterIndex): void {
    let size = 0;
    let isKept = false;
    for (const [group, index] of [...this.#byGroup].reverse()) {
      size += index.size;
      if (group.isDeleted || size > this.#sizeMax) this.#byGroup.delete(group);
      else isKept ||= index === grown;
    }
    if (!isKept) {
      throw new ProglogError(
        "UNAVAILABLE",
        "the dead-letter index was evicted from memory: try again",
      );
    }
  }
}
