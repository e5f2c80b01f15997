/**
 * Finds a group's dead letters by their origin. The index is only in memory: a leader reads each letter once, when a
 * lookup first needs it.
 *
 * A missing letter must not make its job look successful, regardless of what removed it. So each letter states the
 * `deadBelow` of its partition, which is above the origins of all earlier letters. After a hole in the queue, the next
 * letter of each partition thus gives the offset below which outcomes are unknown.
 */
import { firstIndexWhere, ProglogError } from "#base";
import type { RecordHeader } from "#base";
import type { Group } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import { originOfLetter, trailOfLetter } from "../dead-letter.ts";
import * as limits from "../limits.ts";
import type { RecordCache } from "../record-cache.ts";
import { readChunk } from "./read-chunk.ts";

/** The letters of one partition, sorted by origin. */
interface PartitionLetters {
  readonly origins: number[];
  /** The offset of the latest letter for each origin. */
  readonly letters: number[];
  unknownBelow: number;
  /** The offset of the last letter; −1 before the first. */
  last: number;
}

export class LetterIndex {
  readonly log: PartitionReader;
  readonly epoch: number;
  /** The letters below this offset have been read. */
  end = 0;
  /** No letter is missing from this offset up to `end`. */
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

  /** The offset of a record's latest dead letter. The record must be below its partition's `deadBelow`. */
  find(partition: number, offset: number): number | "none" | "unknown" {
    const known = this.#partitions.get(partition);
    if (known === undefined) return "unknown";
    const at = positionIn(known.origins, offset);
    if (known.origins[at] === offset) return known.letters[at] as number;
    // Above all known origins, a dead letter may also be missing, for example if a restore lost the end of the queue.
    const mayBeMissing = known.last < this.completeFrom || at === known.origins.length;
    return mayBeMissing || offset < known.unknownBelow ? "unknown" : "none";
  }

  /** Reads the next letters. Concurrent calls share the read. */
  readMore(cache: RecordCache, subject: string): Promise<void> {
    this.#reading ??= this.#read(cache, subject).finally(() => (this.#reading = undefined));
    return this.#reading;
  }

  async #read(cache: RecordCache, subject: string): Promise<void> {
    const chunk = await readChunk(cache, this.log, this.end, {
      readBytes: limits.chunkBytesMax,
      subject,
    });
    for (const offset of chunk?.offsets ?? []) {
      const found = offset < this.end ? undefined : chunk?.recordAt(offset);
      // An erased letter has no headers.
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
    // The first dead letter also counts as following a hole, because the whole queue may have been deleted before it.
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

  of(group: Group, log: PartitionReader): LetterIndex {
    const known = this.#byGroup.get(group);
    const isCurrent = known?.log.topicId === log.topicId && known.epoch === group.epoch;
    const index = isCurrent ? known : new LetterIndex(group, log);
    this.#byGroup.delete(group);
    this.#byGroup.set(group, index);
    return index;
  }

  /** Call this when an index has grown. Throws `UNAVAILABLE` if `grown` itself was evicted, which stops its reads. */
  trim(grown: LetterIndex): void {
    let size = 0;
    let isKept = false;
    for (const [group, index] of [...this.#byGroup].reverse()) {
      size += index.size;
      if (group.isDeleted || size > limits.allIndexedLettersMax) this.#byGroup.delete(group);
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
