/**
 * In a compacted topic, erasing the last record of a key would make its previous value current again. A tombstone
 * prevents that. The tombstone is appended first, so the previous value does not reappear even if the leader fails
 * between the two steps.
 */
import { encodeBatch, isTransactionalBatch, ProglogError } from "#base";
import type { AppendStream, Clock, RecordCursor, RecordInput } from "#base";
import { isUnreadable } from "#storage/compression";
import { isErasable } from "#storage/log";
import type { OffsetRange, Partition } from "#storage/log";
import type { Replica } from "#cluster/replica";
import { Batches } from "./batches.ts";

/**
 * The maximum total size of the distinct keys that one erasure by offset keeps in memory, in order to append tombstones
 * for them in a compacted topic.
 */
const erasedKeysBytesMax = 64 * 1024 * 1024;
/** The total size of the keys in one batch of tombstones. A single key may exceed it. */
const tombstoneBatchBytes = (1024 * 1024) / 4;
/**
 * The number of attempts to append a batch of tombstones. An attempt fails if another record has taken the expected
 * offset.
 */
const tombstoneAttemptsMax = 8;
/**
 * If a client's append conflicts with an append of tombstones, client appends to that partition are paused so that the
 * retry can succeed. This is the maximum duration of the pause.
 */
const tombstoneHoldMsMax = 1_000;

export interface TombstonesDeps {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** The last record of a key in one partition, among the records that are not being erased. */
interface Last {
  readonly offset: number;
  readonly timestampMs: number;
  readonly hasValue: boolean;
}

/** The state tracked for each distinct key among the records being erased. */
interface Key {
  /** The last record that has this key, among the records being erased. */
  erased: Omit<Last, "hasValue">;
  readonly staying: Map<Partition, Last>;
  /** Whether a transaction that may still be open has a record with this key. */
  isPending: boolean;
}

/**
 * Appends one batch of tombstones. If other appends to the partition are paused by `appends.hold`, `options.stream`
 * must be the stream that is exempt from the pause.
 */
export async function appendTombstones(
  { replica, clock }: TombstonesDeps,
  { topic, partition }: Partition,
  tombstones: readonly Pick<RecordInput, "key" | "timestampMs">[],
  options: { readonly expectedOffset?: number; readonly stream?: AppendStream } = {},
): Promise<void> {
  const records = tombstones.map((each) => ({ ...each, value: null }));
  const batch = encodeBatch(records, { nowMs: Math.floor(clock.now()) });
  // `isChecked` skips schema validation, because the key may predate the topic's schema.
  await replica.appends.appendBatch(batch, {
    to: { topic: topic.name, partition },
    isChecked: true,
    isOfServer: true,
    ...options,
  });
}

/** The tombstones for one erasure by offset. */
export class Tombstones {
  /** The number of committed tombstones. */
  count = 0;
  /** Whether an append has failed with an unknown outcome. */
  isUncertain = false;
  readonly #deps: TombstonesDeps;
  readonly #erasedIn: Partition;
  readonly #range: OffsetRange;
  readonly #batches: Batches;
  /** Indexed by the key's bytes, decoded as Latin-1. */
  readonly #keys = new Map<string, Key>();
  #keysBytes = 0;
  /**
   * The offset at which `#catchUp` resumes in each partition. All earlier records have been read, and none of them
   * belongs to an open transaction.
   */
  readonly #finalTo = new Map<Partition, number>();

  constructor(deps: TombstonesDeps, erasedIn: Partition, range: OffsetRange) {
    this.#deps = deps;
    this.#erasedIn = erasedIn;
    this.#range = range;
    this.#batches = new Batches(deps.replica, deps.signal);
  }

  /**
   * Appends the tombstones. Call it before the erasure, which destroys the keys. A key that has moved between partitions
   * needs one in each partition that has a value for it.
   */
  async append(): Promise<void> {
    await this.#read(this.#erasedIn, this.#range, (record, isFinal) => {
      if (isFinal) this.#noteErased(record);
    });
    if (this.#keys.size === 0) return;
    const { partitions } = this.#erasedIn.topic;
    for (const partition of partitions) await this.#catchUp(partition);
    // A key needs a tombstone only if its latest record is being erased. Decide that for all keys before appending
    // anything, because a new tombstone would itself count as its key's latest record.
    for (const [name, key] of this.#keys) if (!this.#isCurrent(key)) this.#keys.delete(name);
    for (const partition of partitions) this.#rejectPending(partition);
    for (const partition of partitions) {
      while (this.#revivedIn(partition).length > 0) await this.#appendSome(partition);
    }
  }

  /**
   * Appends one batch of tombstones. A client may concurrently append a new value for one of the keys, which a
   * tombstone must not delete. So the append sets `expectedOffset`, and after a conflict it reads the new records and
   * retries.
   */
  async #appendSome(partition: Partition): Promise<void> {
    const { replica, clock } = this.#deps;
    const stream: AppendStream = {};
    let release: (() => void) | undefined;
    let cancelTimer: (() => void) | undefined;
    try {
      for (let attempt = 0; attempt < tombstoneAttemptsMax; attempt++) {
        const expectedOffset = await this.#catchUp(partition);
        this.#rejectPending(partition);
        // Give each tombstone the timestamp of the erased record. Client-side tables order records from different
        // partitions by timestamp, so a later timestamp could delete a newer value in another partition.
        const tombstones = this.#revivedIn(partition).map((name) => ({
          key: Buffer.from(name, "latin1"),
          timestampMs: Math.max(0, this.#keys.get(name)?.erased.timestampMs ?? 0),
        }));
        if (tombstones.length === 0) return;
        try {
          await appendTombstones(this.#deps, partition, tombstones, { expectedOffset, stream });
          this.count += tombstones.length;
          await this.#catchUp(partition);
          return;
        } catch (error) {
          if (!(error instanceof ProglogError)) throw error;
          this.isUncertain = error.code !== "OFFSET_MISMATCH" && !error.notAppended;
          if (error.code !== "OFFSET_MISMATCH") throw error;
          stream.failed = undefined;
        }
        const to = { topic: partition.topic.name, partition: partition.partition };
        release ??= replica.appends.hold({ ...to, except: stream });
        cancelTimer ??= clock.after(tombstoneHoldMsMax, release);
      }
    } finally {
      cancelTimer?.();
      release?.();
    }
    throw new ProglogError(
      "UNAVAILABLE",
      "every attempt to append the tombstones conflicted with another append",
    );
  }

  /** A tombstone would delete the value of an open transaction, but the key needs one if that transaction aborts. */
  #rejectPending(partition: Partition): void {
    for (const { isPending, staying } of this.#keys.values()) {
      if (!isPending || staying.get(partition)?.hasValue !== true) continue;
      throw new ProglogError("UNAVAILABLE", "an open transaction has a record with the same key");
    }
  }

  /**
   * Whether the record being erased is the latest one of its key. This uses the same order as client-side tables: by
   * offset within a partition, and by timestamp across partitions.
   */
  #isCurrent({ erased, staying }: Key): boolean {
    return [...staying].every(([partition, last]) =>
      partition === this.#erasedIn
        ? last.offset < erased.offset
        : last.timestampMs <= erased.timestampMs,
    );
  }

  /**
   * Returns the keys that still need a tombstone in this partition, because the erasure would make an older value
   * current again. Returns only as many keys as fit into one batch.
   */
  #revivedIn(partition: Partition): string[] {
    const names: string[] = [];
    let bytes = 0;
    for (const [name, { staying }] of this.#keys) {
      if (staying.get(partition)?.hasValue !== true) continue;
      bytes += name.length + 16;
      if (names.length > 0 && bytes > tombstoneBatchBytes) break;
      names.push(name);
    }
    return names;
  }

  /** Reads the records of a partition that are new since the last call, and resolves with the end offset. */
  async #catchUp(partition: Partition): Promise<number> {
    const from = this.#finalTo.get(partition);
    const { stableOffset, nextOffset: to } = partition;
    await this.#read(partition, { from: from ?? 0, to }, (record, isFinal) => {
      const { offset, timestampMs } = record;
      const name = nameOf(record);
      const key = this.#keys.get(name);
      const isErased = partition === this.#erasedIn && isIn(this.#range, offset);
      if (key === undefined || isErased) return;
      const hasValue = record.valueStart >= 0;
      if (!isFinal) key.isPending = true;
      else if (offset <= (key.staying.get(partition)?.offset ?? -1)) return;
      // A client has written a new value for the key in the meantime, so the key needs no tombstone.
      else if (from !== undefined && hasValue) this.#keys.delete(name);
      else key.staying.set(partition, { offset, timestampMs, hasValue });
    });
    this.#finalTo.set(partition, stableOffset);
    return to;
  }

  #noteErased(record: RecordCursor): void {
    const name = nameOf(record);
    const erased = { offset: record.offset, timestampMs: record.timestampMs };
    if (!this.#keys.has(name)) this.#keysBytes += name.length;
    this.#keys.set(name, { erased, staying: new Map(), isPending: false });
    if (this.#keysBytes <= erasedKeysBytesMax) return;
    const message = `the keys of these records total more than ${erasedKeysBytesMax} bytes`;
    throw new ProglogError("INVALID_ARGUMENT", message);
  }

  /**
   * Calls `visit` for each record in the range that has a key. Aborted records below the last stable offset are
   * skipped. Transactional records at or above that offset are passed with `isFinal` set to false, because their
   * transaction may still be open.
   *
   * Unreadable batches are skipped. A client-side table cannot read them either, and stops at the first one.
   */
  async #read(
    partition: Partition,
    range: OffsetRange,
    visit: (record: RecordCursor, isFinal: boolean) => void,
  ): Promise<void> {
    const records = this.#deps.replica.log.records.partition(partition);
    const stable = Math.min(records.stableOffset, range.to);
    const parts = [
      [{ from: range.from, to: stable }, undefined],
      [{ from: Math.max(range.from, stable), to: range.to }, "uncommitted"],
    ] as const;
    for (const [part, isolation] of parts) {
      for await (const batch of this.#batches.read(records, part, isolation, () => undefined)) {
        if (!isErasable(batch)) continue;
        const isFinal = isolation === undefined || !isTransactionalBatch(batch);
        const { lowestOffset } = records;
        try {
          await this.#batches.visit(batch, (record) => {
            const { offset, keyStart } = record;
            if (keyStart >= 0 && offset >= lowestOffset && isIn(part, offset)) {
              visit(record, isFinal);
            }
          });
        } catch (error) {
          if (!isUnreadable(error)) throw error;
        }
      }
    }
  }
}

function nameOf({ bytes, keyStart, keyEnd }: RecordCursor): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset + keyStart, keyEnd - keyStart).toString(
    "latin1",
  );
}

function isIn({ from, to }: OffsetRange, offset: number): boolean {
  return from <= offset && offset < to;
}
