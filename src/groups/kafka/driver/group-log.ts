import { setImmediate as nextTurn } from "node:timers/promises";
import {
  batchEndOffset,
  concatBytes,
  GROUPS_TOPIC,
  ProglogError,
  RecordCursor,
  withFetches,
} from "#base";
import type { AppendResponse, AppendStream, AppendTarget, Clock, Observer } from "#base";
import { encodeEmptyEntry, GroupTable } from "#groups/kafka/core";
import type { AppliedEntry } from "#groups/kafka/core";
import { scanTopic, StateGrowth } from "#server/service";
import type { Topics } from "#server/service";
import { notCoordinating } from "./errors.ts";
import * as serviceLimits from "../../../server/service/limits.ts";
import * as groupLimits from "../core/limits.ts";
import * as limits from "./limits.ts";
import { Phases } from "./phases.ts";

const TO: AppendTarget = { topic: GROUPS_TOPIC, partition: 0, create: true };
const decoder = new TextDecoder();

interface GroupLogOptions {
  readonly topics: Topics;
  /** Deletes the records of `GROUPS_TOPIC` below an offset. */
  readonly deleteBefore: (offset: number) => Promise<unknown>;
  readonly clock: Clock;
  readonly observer: Observer;
}

/** An entry with its position in the topic. */
interface PlacedEntry extends AppliedEntry {
  readonly offset: number;
}

/** The state written by earlier coordinators. */
interface Stored {
  readonly entries: readonly PlacedEntry[];
  /** The encoded table, if there is one. It includes all entries before `entries`. */
  readonly table: Uint8Array | undefined;
  readonly next: number;
}

/**
 * The replicated state of consumer groups, as records of a topic. Each record is an entry of the `GroupTable`, without
 * a key. When many of them have accumulated, the whole table follows in records whose key is `from/part/parts`: that
 * snapshot includes all entries below the offset `from`. The records below are then deleted, so that the next
 * coordinator has little to read.
 *
 * The coordinator specifies the expected offset of each record. If another server has written since, the append is
 * rejected: this server is not the coordinator any more. The only other records are the offsets that transactions
 * commit; see `letAppend`.
 */
export class GroupLog {
  readonly #options: GroupLogOptions;
  /** Aborted when another server may coordinate. */
  readonly #over: AbortSignal;
  readonly table: GroupTable = new GroupTable();
  /** The offset of the next record. */
  #next = 0;
  /** The offset after the last applied entry. */
  #applied = 0;
  readonly #growth: StateGrowth;
  #inFlight = 0;
  #writingTable: Promise<boolean> | undefined;
  #hasIgnored = false;
  /** After a failed append, the stream's later appends are rejected, and nothing is retried automatically. */
  #stream: AppendStream = {};
  readonly #phases = new Phases<"own" | "transactions">();

  private constructor(options: GroupLogOptions, over: AbortSignal) {
    this.#options = options;
    this.#over = over;
    this.#growth = new StateGrowth(options.clock, limits.groupTableEveryBytes);
  }

  /** Reads everything that earlier coordinators have committed. */
  static async open(options: GroupLogOptions, signal: AbortSignal): Promise<GroupLog> {
    const groups = new GroupLog(options, signal);
    const { entries, table, next } = await readStored(options.topics, signal);
    for (const step of groups.table.restoreInSteps(table ?? new Uint8Array())) await nextTurn(step);
    for (const [at, entry] of entries.entries()) {
      if (at % limits.groupElementsPerTurn === 0) await nextTurn();
      signal.throwIfAborted();
      groups.#apply(entry);
    }
    groups.#next = next;
    groups.#applied = next;
    groups.forgetDeletedTopics();
    groups.table.deleteUnused();
    return groups;
  }

  /** Whether `writeTable` should be called. */
  get isTableDue(): boolean {
    return this.#growth.isRewriteDue(this.table.bytes);
  }

  /**
   * Appends an entry, and applies it when it is committed. Entries are in the topic in the order of the
   * calls. After an error with `notAppended`, this entry and all later ones in flight are not in the
   * topic, and further ones can be appended. After any other error, the outcome is unknown: open the
   * log again.
   */
  append(payload: Uint8Array): Promise<void> {
    return this.#phases.run("own", async () => {
      const { baseOffset, timestampMs } = await this.#write(payload);
      this.#apply({ payload, appendedAt: timestampMs });
      this.#applied = baseOffset + 1;
    });
  }

  /** Creates the topic if it is missing, because a transaction cannot. Rejects like `append`. */
  async createTopic(): Promise<void> {
    if (this.#options.topics.partition(TO) === undefined) await this.append(encodeEmptyEntry());
  }

  /**
   * Calls `append`, which may commit a transaction with offsets and must not reject. Then applies all records that
   * transactions have added. After a rejection, open the log again.
   *
   * The coordinator's own appends wait meanwhile, because their offset is not known. Reserving offsets for the
   * transaction would make the appends of other groups fail whenever its producer is fenced.
   */
  letAppend(append: () => Promise<void>): Promise<void> {
    return this.#phases.run("transactions", async () => {
      await append();
      await this.#catchUp();
    });
  }

  /** Applies the records that transactions have appended. Safe to call concurrently. */
  async #catchUp(): Promise<void> {
    const { topics } = this.#options;
    const partition = topics.partition(TO);
    const end = partition?.highWatermark ?? 0;
    const stepBytes = serviceLimits.stateReadBytes;
    while (partition !== undefined && this.#next < end) {
      const batches =
        partition.readCached(this.#next, stepBytes) ??
        (await withFetches(
          () => partition.read(this.#next, stepBytes, this.#over),
          "",
          this.#over,
        ));
      // A deposed coordinator must not advance past its successor's records, or its appends would be accepted again.
      if (this.#over.aborted || !topics.isLeading) throw notCoordinating();
      for (const { key, ...entry } of recordsOf(batches)) {
        if (key === "" && entry.offset >= this.#next) this.#apply(entry);
      }
      for (const batch of batches) this.#next = Math.max(this.#next, batchEndOffset(batch));
      this.#applied = this.#next;
    }
  }

  /**
   * Appends a snapshot of the table, and deletes the entries that it covers. Resolves with whether they were deleted.
   * If not, the next snapshot deletes them. Rejects like `append`.
   */
  writeTable(): Promise<boolean> {
    this.#writingTable ??= this.#writeTable().finally(() => (this.#writingTable = undefined));
    return this.#writingTable;
  }

  async #writeTable(): Promise<boolean> {
    this.#growth.reset();
    this.forgetDeletedTopics();
    // Encode in steps, because encoding a full table in one turn takes longer than an election timeout.
    for (const step of this.table.prepareEncoding()) await nextTurn(step);
    // Wait one turn, after which every entry is either in flight or applied.
    await nextTurn();
    this.#over.throwIfAborted();
    // Prefer `#next`, because `#applied` is still below the previous snapshot if no entry has followed that snapshot.
    const from = this.#inFlight === 0 ? this.#next : this.#applied;
    const encoded = this.table.encode();
    const count = Math.ceil(encoded.length / groupLimits.groupEntryBytesMax);
    const writes = Array.from({ length: count }, (_, part) => {
      const at = part * groupLimits.groupEntryBytesMax;
      const key = new TextEncoder().encode(`${from}/${part}/${count}`);
      const value = encoded.subarray(at, at + groupLimits.groupEntryBytesMax);
      return this.#phases.run("own", () => this.#write(value, key));
    });
    await Promise.all(writes);
    return this.#options.deleteBefore(from).then(
      () => true,
      () => false,
    );
  }

  /** Drops the offsets of deleted topics. They never apply to a recreated topic, which has a new id. */
  forgetDeletedTopics(): void {
    const isDeleted = (id: number): boolean => this.#options.topics.withId(id) === undefined;
    const deleted = new Set([...this.table.topicIds].filter(isDeleted));
    if (deleted.size > 0) this.table.deleteTopics(deleted);
  }

  /**
   * A program with an embedded log or server can write to the topic. Records that are not valid entries are ignored.
   */
  #apply(entry: AppliedEntry): void {
    try {
      this.table.apply(entry);
    } catch (caught) {
      const { code, message } = ProglogError.from(caught);
      if (code !== "UNSUPPORTED_FORMAT") throw caught;
      if (!this.#hasIgnored) {
        this.#options.observer.log("warn", "kafka.group-entry-ignored", { reason: message });
      }
      this.#hasIgnored = true;
    }
    this.#growth.add(entry.payload.length);
  }

  async #write(value: Uint8Array, key: Uint8Array | null = null): Promise<AppendResponse> {
    const expectedOffset = this.#next;
    this.#next += 1;
    this.#inFlight += 1;
    const stream = this.#stream;
    try {
      return await this.#options.topics.append({ key, value }, { to: TO, expectedOffset, stream });
    } catch (caught) {
      const error = ProglogError.from(caught);
      if (error.notAppended) this.#next = Math.min(this.#next, expectedOffset);
      throw error;
    } finally {
      this.#inFlight -= 1;
      if (this.#inFlight === 0) this.#stream = {};
    }
  }
}

async function readStored(topics: Topics, signal: AbortSignal): Promise<Stored> {
  await topics.readBarrier(signal);
  const partition = topics.partition(TO);
  if (partition === undefined) return { entries: [], table: undefined, next: 0 };
  let entries: PlacedEntry[] = [];
  let table: Uint8Array | undefined;
  const parts: Uint8Array[] = [];
  const next = await scanTopic(partition, signal, nextTurn, (batch) => {
    for (const { key, ...entry } of recordsOf([batch])) {
      if (key === "") {
        entries.push(entry);
        continue;
      }
      const [from = 0, part = 0, count = 0] = key.split("/").map(Number);
      // An earlier coordinator may have stopped partway through writing its table.
      if (part === 0) parts.length = 0;
      parts.push(entry.payload);
      if (parts.length !== part + 1 || part + 1 !== count) continue;
      table = concatBytes(parts);
      entries = entries.filter(({ offset }) => offset >= from);
    }
  });
  return { entries, table, next };
}

function* recordsOf(
  batches: readonly Uint8Array[],
): Generator<PlacedEntry & { readonly key: string }> {
  const cursor = new RecordCursor();
  for (const batch of batches) {
    cursor.open(batch);
    while (cursor.next()) {
      const payload = cursor.value();
      if (payload === null) continue;
      const key = decoder.decode(cursor.key() ?? undefined);
      const { offset, timestampMs: appendedAt } = cursor;
      yield { key, offset, appendedAt, payload: payload.slice() };
    }
  }
}
