import { deadTopicOf, type ProglogError } from "#base";
import type { Clock, GroupRange, LeasedRecord } from "#base";
import { DEAD_LETTERS, holeAt, copyOf, withoutHidden } from "#groups/consumers/core";
import type {
  Found,
  Group,
  JobError,
  Leased,
  Purpose,
  Source,
  SourceRecords,
} from "#groups/consumers/core";
import { memoryPlan } from "#memory";
import { topicDeleted } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { Chunk } from "./chunk.ts";
import { completed, originOfLetter } from "./dead-letters/dead-letter.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "./limits.ts";
import type { Dependencies } from "./options.ts";
import { PartitionRecords } from "./partition-records.ts";
import type { RecordsOwner } from "./partition-records.ts";
import type { RecordCache } from "./record-cache.ts";
import { GONE } from "./chunk.ts";
import {
  decodeCopy,
  type ErrorPointer,
  type HeldRecords,
  isStored,
  errorIn,
} from "./held/held-records.ts";

/** The uncommitted records of one topic, by partition. */
export type Arrivals = ReadonlyMap<number, Chunk>;

/** What all groups share. `onChange` is called when a group has been woken, or has set its timer. */
interface Shared {
  readonly cache: RecordCache;
  readonly held: HeldRecords;
  readonly deps: Dependencies;
  readonly onChange: () => void;
  readonly untilCommitted: () => Promise<void>;
}

/**
 * Reads records for one group, from its topic's partitions and from its dead-letter topic. It must not be used to read
 * a topic that has been deleted.
 */
export class GroupRecords implements RecordsOwner {
  readonly cache: RecordCache;
  readonly clock: Clock;
  readonly #group: Group;
  readonly #deps: Dependencies;
  readonly #onChange: () => void;
  readonly #untilCommitted: () => Promise<void>;
  readonly #partitions = new Map<number, PartitionRecords>();
  readonly #unsubscribes: (() => void)[] = [];
  readonly #heldRecords: HeldRecords;
  #letters: PartitionRecords | undefined;
  #held: PartitionRecords | undefined;

  constructor(group: Group, { cache, held, deps, onChange, untilCommitted }: Shared) {
    this.#heldRecords = held;
    this.cache = cache;
    this.clock = deps.clock;
    this.#group = group;
    this.#deps = deps;
    this.#onChange = onChange;
    this.#untilCommitted = untilCommitted;
  }

  get subject(): string {
    return this.#group.owner;
  }

  /**
   * The size of one log read. Reads are smaller for topics with many partitions, so that the cache can hold one read
   * from every partition at the same time.
   */
  get readBytes(): number {
    const bytes = Math.floor(memoryPlan().cursorReadBytes / this.#group.partitions.length);
    return Math.min(bytes, limits.chunkBytesMax);
  }

  readonly of = (source: Source): SourceRecords => {
    if (source.partition !== DEAD_LETTERS) {
      const records = withoutHidden(this.#partition(source.partition), source);
      return source.held.next(0) < records.lowest ? this.#withCopies(records, source) : records;
    }
    const letters = this.#lettersOf(source);
    return {
      lowest: letters.lowest,
      end: letters.end,
      keysAt: (offset, purpose) => letters.keysAt(offset, purpose),
      recordAt: (offset, purpose) => this.#letterAt(letters, offset, purpose),
    };
  };

  /** Returns an error, or undefined while it is being read. */
  errorOf(error: JobError | ErrorPointer): JobError | undefined {
    if ("text" in error) return error;
    const found = this.#heldAt(error.offset, "front");
    return found && errorIn(found, error.key);
  }

  /**
   * Makes uncommitted records visible to this group while `use` runs. They never enter the shared cache, so nothing has
   * to be undone if their entry fails.
   */
  withArrivals(arrivals: Arrivals, use: () => void): void {
    for (const [partition, chunk] of arrivals) this.#partition(partition).uncommitted = chunk;
    try {
      use();
    } finally {
      for (const partition of arrivals.keys()) this.#partition(partition).uncommitted = undefined;
    }
  }

  problemOf(source: Source): ProglogError | undefined {
    const { partition } = source;
    const records = partition === DEAD_LETTERS ? this.#letters : this.#partitions.get(partition);
    // The topic's deletion can commit together with the entry that a response waits for.
    const exists = records && this.#deps.topics.withId(records.log.topicId) !== undefined;
    return exists ? records.problemOf(source) : undefined;
  }

  /** Calls `listener` after each commit to the topic, until `unwatch`. Call it again after partitions are added. */
  watch(listener: () => void): void {
    const unsubscribes = this.#unsubscribes;
    while (unsubscribes.length < this.#group.partitions.length) {
      unsubscribes.push(this.#partition(unsubscribes.length).log.onCommit(listener));
    }
  }

  unwatch(): void {
    for (const unsubscribe of this.#unsubscribes.splice(0)) unsubscribe();
  }

  /** Returns the record at `offset`, reading it from the log if needed. Rejects if the topic is deleted meanwhile. */
  async fetch(source: Source, offset: number): Promise<Found> {
    for (let attempt = 0; attempt < limits.fetchAttemptsMax; attempt++) {
      const found = this.of(source).recordAt(offset, "front");
      if (found !== undefined) return found;
      const row = source.held.get(offset);
      const copy = row === undefined ? -1 : copyOf(this.#group, row);
      if (this.#heldRecords.isUncommitted(copy)) await this.#untilCommitted();
      const all = [this.#letters, this.#held, ...this.#partitions.values()];
      await Promise.all(all.map(async (records) => records?.settled()));
    }
    throw this.cache.notKeptError();
  }

  /** Like `fetch`, for the lookup of a copied job. It does not rely on an earlier failure, because a repair may have followed. */
  fetchCopy(source: Source, offset: number): Promise<Found> {
    this.#held?.retryNow();
    return this.fetch(source, offset);
  }

  /**
   * Reads the unfinished records of an existing lease again, for a retried poll. Records that no longer exist are
   * omitted. `lost` has their offsets.
   */
  async fetchLeased({
    source,
    from,
    to,
    later,
  }: Leased): Promise<{ records: LeasedRecord[]; lost: GroupRange[] }> {
    const lost: GroupRange[] = [];
    const records: LeasedRecord[] = [];
    for (let offset = from, at = 0; offset < to; at++) {
      const start = offset;
      const found = await this.fetch(source, offset);
      if (found.kind === "record") records.push(found.record);
      // Stop at a record that is too large or unreadable. Results are cumulative, so a result for a later record would
      // also finish this one, which the worker has not received.
      else if (found.kind !== "gone") break;
      const hole =
        found.kind === "gone" && later === undefined
          ? holeAt(this.of(source), offset, "front")
          : undefined;
      offset = later === undefined ? (hole?.to ?? offset + 1) : (later[at] ?? to);
      // With partition ordering, a leased offset range can include gaps left by compaction or transactions. No records
      // were leased at those offsets, so do not report them as lost.
      const isGap = source.group.order === "partition" && hole?.isGap === true;
      if (found.kind === "gone" && !isGap) {
        lost.push({ from: start, to: Math.min(hole?.to ?? start + 1, to) });
      }
    }
    return { records, lost };
  }

  onRead(afterMs: number): void {
    const group = this.#group;
    if (group.isDeleted) return;
    if (afterMs > 0) {
      group.wakeAt(this.clock.monotonic() + afterMs);
    } else {
      group.wake();
      this.#onChange();
    }
  }

  onUnreadable({ topic, partition }: PartitionReader, offset: number, error: ProglogError): void {
    const fields = { group: this.#group.name, topic, partition, offset, reason: error.message };
    this.#deps.observer.log("error", "consumer.read-failed", fields);
  }

  /** Serves the held jobs whose records retention has deleted from their copies. */
  #withCopies(records: SourceRecords, { held, group }: Source): SourceRecords {
    const { lowest, end, isCompacted } = records;
    const recordAt = (offset: number, purpose: Purpose): Found | undefined => {
      const row = offset < lowest ? held.get(offset) : undefined;
      if (row === undefined) return records.recordAt(offset, purpose);
      const found = this.#heldAt(copyOf(group, row), purpose);
      return found && decodeCopy(group, row, found);
    };
    return {
      lowest,
      end,
      isCompacted,
      keysAt: (offset, purpose) => records.keysAt(offset, purpose),
      recordAt,
    };
  }

  #heldAt(offset: number, purpose: Purpose): Found | undefined {
    if (this.#heldRecords.isUncommitted(offset)) {
      this.onRead(0);
      return undefined;
    }
    const { log } = this.#heldRecords;
    if (log === undefined || !isStored(log, offset)) return GONE;
    if (this.#held?.log !== log) this.#held = new PartitionRecords(log, this);
    return this.#held.recordAt(offset, purpose);
  }

  #partition(partition: number): PartitionRecords {
    let records = this.#partitions.get(partition);
    if (records === undefined) {
      records = this.#open(this.#group.topic, this.#group.topicId, partition);
      this.#partitions.set(partition, records);
    }
    return records;
  }

  #lettersOf({ lettersTopicId, group }: Source): PartitionRecords {
    if (this.#letters?.log.topicId !== lettersTopicId) {
      this.#letters = this.#open(deadTopicOf(group), lettersTopicId, 0);
    }
    return this.#letters;
  }

  #open(topic: string, topicId: number, partition: number): PartitionRecords {
    const log = this.#deps.topics.partition({ topic, partition });
    if (log?.topicId !== topicId) throw topicDeleted(topic);
    return new PartitionRecords(log, this);
  }

  /**
   * Looks up a dead letter for a redrive. If it was stored without content, the content is read from the original
   * record. Otherwise the worker would receive a null value and could mistake it for a tombstone.
   */
  #letterAt(letters: PartitionRecords, offset: number, purpose: Purpose): Found | undefined {
    const letter = letters.recordAt(offset, purpose);
    if (letter?.kind !== "record") return letter;
    const origin = letter.record.value === null ? originOfLetter(letter.record.headers) : undefined;
    if (origin?.isOmitted !== true) return letter;
    const { topicId, partitions } = this.#group;
    const isOwn = origin.topicId === topicId && partitions[origin.partition] !== undefined;
    const records = isOwn ? this.#partition(origin.partition) : undefined;
    const exists = records !== undefined && origin.offset < records.end;
    const found = exists ? records.recordAt(origin.offset, purpose) : ({ kind: "gone" } as const);
    if (found?.kind === "unfit") {
      return { kind: "unfit", record: letter.record, reason: found.reason };
    }
    if (found?.kind !== "record") return found;
    const bytes = letter.bytes + found.bytes;
    if (bytes <= baseLimits.largeBatchBytesMax) {
      return { kind: "record", record: completed(letter.record, found.record), bytes };
    }
    const reason = `the dead letter and its original record total ${bytes} bytes, but a worker can receive at most ${baseLimits.largeBatchBytesMax}`;
    return { kind: "unfit", record: letter.record, reason };
  }
}
