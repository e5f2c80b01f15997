import { abortError, offsetOutOfRange, ProglogError } from "#base";
import type { Clock, Isolation, Labels, Observer } from "#base";
import { awaitsCopy, skipErased, topicWithId } from "#storage/log";
import type { FoundBatch, Log, OffsetRange, PartitionRecords } from "#storage/log";
import { checkOffset } from "./appends/checks.ts";
import * as logLimits from "../../storage/log/limits.ts";
import type { Repair } from "./repair.ts";

const FROM_MEMORY: Labels = { from: "memory" };
const FROM_DISK: Labels = { from: "disk" };

export interface ReplicaPartitionDeps {
  readonly topics: Log["committedTopics"];
  readonly clock: Clock;
  readonly readBarrier: (signal: AbortSignal | undefined) => Promise<void>;
  readonly repair: Pick<Repair, "hasUntriedSources">;
  readonly repairsFromArchive: boolean;
}

/**
 * Reads the committed records of a partition on this replica. Implements the services' `PartitionReader`, which
 * documents the members. Unlike a plain log read, it accounts for replication: the leader may be ahead of this replica,
 * and other replicas may have records that this disk has lost.
 */
export class ReplicaPartition {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  readonly #records: PartitionRecords;
  readonly #deps: ReplicaPartitionDeps;
  readonly #observer: Observer;

  constructor(records: PartitionRecords, deps: ReplicaPartitionDeps, observer: Observer) {
    // A topic that is already deleted has no name, and its reads fail with `UNKNOWN_LOG`.
    this.topic = topicWithId(deps.topics.table, records.topicId)?.name ?? "";
    this.topicId = records.topicId;
    this.partition = records.partition;
    this.#records = records;
    this.#deps = deps;
    this.#observer = observer;
  }

  get lowestOffset(): number {
    return this.#records.lowestOffset;
  }

  get highWatermark(): number {
    return this.#records.highWatermark;
  }

  get stableOffset(): number {
    return this.#records.stableOffset;
  }

  get visibleEnd(): number | undefined {
    return this.#records.visibleEnd;
  }

  get hasHiddenOffsets(): boolean {
    return this.#records.hasHiddenOffsets === true;
  }

  get isCompacted(): boolean {
    return this.#records.isCompacted;
  }

  onCommit(listener: () => void): () => void {
    return this.#records.onCommit(listener);
  }

  get erasures(): number {
    return this.#deps.topics.erasures;
  }

  hasChanged(erasures: number, from: number, to: number): boolean {
    return this.#deps.topics.changes.hasSince(erasures, this, { from, to });
  }

  get lastErasure(): number | undefined {
    return this.#deps.topics.table.erasures.lastIndexIn(this) || undefined;
  }

  erasedIn(range: OffsetRange): number {
    const ranges = this.#deps.topics.table.erasures.within(this, range);
    return ranges.reduce((sum, { from, to }) => sum + to - from, 0);
  }

  isErased(offset: number): boolean {
    const { erasures } = this.#deps.topics.table;
    return erasures.within(this, { from: offset, to: offset + 1 }).length > 0;
  }

  skipErased(batches: readonly Uint8Array[], offset: number): Promise<readonly Uint8Array[]> {
    return skipErased(this, batches, offset, this.#deps.topics.table.erasures);
  }

  async read(
    offset: number,
    maxBytes: number,
    signal?: AbortSignal,
    isolation?: Isolation,
    form?: "joined",
  ): Promise<readonly Uint8Array[]> {
    const { clock } = this.#deps;
    const startedAt = clock.monotonic();
    const batches = await this.#read(offset, maxBytes, signal, isolation, form === "joined");
    this.#observer.measure("read_duration_seconds", (clock.monotonic() - startedAt) / 1_000);
    this.#observer.count("reads_total", 1, FROM_DISK);
    return batches;
  }

  /** Returns undefined if a disk read is needed, or the offset is out of range. */
  readCached(
    offset: number,
    maxBytes: number,
    isolation?: Isolation,
  ): readonly Uint8Array[] | undefined {
    const { lowestOffset, highWatermark: limitOffset } = this.#records;
    if (!(offset >= lowestOffset && offset <= limitOffset)) return undefined;
    const batches =
      offset === limitOffset
        ? []
        : this.#records.readCached(offset, { maxBytes, limitOffset, isolation });
    if (batches !== undefined) this.#observer.count("reads_total", 1, FROM_MEMORY);
    return batches;
  }

  offsetAtTime(timestampMs: number, signal?: AbortSignal): Promise<number | undefined> {
    if (signal?.aborted === true) return Promise.reject(abortError(signal));
    return this.#records.offsetAtTime(timestampMs).catch((error: unknown) => {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      return this.#repeatWithCopy(() => this.#records.offsetAtTime(timestampMs), signal);
    });
  }

  async appendsFrom(offset: number, end: number, maxBytes: number): Promise<FoundBatch[]> {
    const options = { maxBytes, limitOffset: Math.min(end, this.highWatermark) };
    const read = async (): Promise<FoundBatch[]> =>
      (await this.#records.readFound?.(offset, options)) ?? [];
    return read().catch((error: unknown) => {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      return this.#repeatWithCopy(read, undefined);
    });
  }

  async #read(
    offset: number,
    maxBytes: number,
    signal: AbortSignal | undefined,
    isolation: Isolation | undefined,
    joinsBatches: boolean,
  ): Promise<readonly Uint8Array[]> {
    const records = this.#records;
    if (signal?.aborted === true) throw abortError(signal);
    checkOffset(offset);
    // An offset above the local high watermark may already be committed on the leader, so catch up before rejecting it.
    // An offset below `lowestOffset` can be rejected immediately, because a committed deletion is never undone.
    if (offset > records.highWatermark) await this.#deps.readBarrier(signal);
    const { lowestOffset, highWatermark: limitOffset } = records;
    if (offset < lowestOffset || offset > limitOffset) throw offsetOutOfRange(offset, records);
    if (offset === limitOffset) return [];
    const { clock } = this.#deps;
    const endMs = clock.monotonic() + logLimits.partitionReadMs;
    const isDue = (): boolean => clock.monotonic() >= endMs;
    const options = { maxBytes, limitOffset, isolation, isDue, joinsBatches };
    try {
      return await records.readBatches(offset, options);
    } catch (error) {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      return this.#repeatWithCopy(() => records.readBatches(offset, options), signal);
    }
  }

  /**
   * Retries a read that failed because other replicas have compacted the records and this replica does not have the
   * compaction's output yet. Catches up with the leader first. If the leader does not have that output either, for
   * example after a forced recovery, the records are lost.
   */
  async #repeatWithCopy<T>(read: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    const { erasures } = this;
    await this.#deps.readBarrier(signal);
    return read().catch((error: unknown) => {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      if (erasures === this.erasures) throw error;
      const message = "this server has not caught up with the latest compaction round; try again";
      throw new ProglogError("UNAVAILABLE", message, { cause: error });
    });
  }

  /**
   * Converts `DATA_LOSS` to `UNAVAILABLE` while a repair may still restore the records. Clients retry after
   * `UNAVAILABLE`, but give up after `DATA_LOSS`.
   */
  #temporaryIfRepairable(error: unknown): unknown {
    if (!(error instanceof ProglogError) || error.code !== "DATA_LOSS") return error;
    if (!this.#deps.repair.hasUntriedSources || "cold" in error.details) return error;
    const { details } = error;
    const orArchive = this.#deps.repairsFromArchive ? " or the archive" : "";
    const message = `${error.message}; they are being restored from the other servers${orArchive}`;
    return new ProglogError("UNAVAILABLE", message, { cause: error, details });
  }
}
