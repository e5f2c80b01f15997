import { detach } from "#base";
import type { Semaphore, Sharer } from "#base";
import { readQueueOf } from "../read-queue.ts";
import type { PartitionReader } from "../topics.ts";
import * as baseLimits from "../../../base/limits.ts";
import type { Run, TailFormat } from "./page.ts";

/** One read from the disk, for all streams at the same offset. */
export class TailRead {
  readonly reads: TailReads;
  readonly offset: number;
  run: Run | undefined;
  error: unknown;
  /**
   * The value of `log.erasures` when the read began. Used to detect whether erasure or compaction has made the result
   * stale.
   */
  erasures = 0;
  /**
   * `askers` are the senders that have queued for a disk read slot on behalf of this read. `holder` is the first of
   * them that got one.
   */
  readonly askers: Set<Sharer> = new Set<Sharer>();
  holder: Sharer | undefined;
  /** Streams that have not processed the result yet. */
  readonly waiting: Set<TailReader> = new Set<TailReader>();

  constructor(reads: TailReads, offset: number) {
    this.reads = reads;
    this.offset = offset;
  }
}

/** Converts batches from the log to a `Run`. They are decompressed only for streams that send individual records. */
type RunOf = (
  batches: readonly Uint8Array[],
  offset: number,
  sender?: Sharer,
) => Run | Promise<Run>;

/**
 * The form in which a disk read returns its data: decompressed for `records`, as stored for `batches`, or with the
 * first batch split by `cutRun` for `cut`. Streams can share a read only if they need the same form.
 */
export type ReadKind = TailFormat["kind"] | "cut";

export interface TailReader {
  readonly sender: Sharer;
  /**
   * Called when the disk read has finished. The reader must call `TailReads.release` the next time that the scheduler
   * runs it.
   */
  onRead(): void;
}

/**
 * Performs disk reads for streams whose next records are not in memory. At most `tailReadsMax` reads hold memory at a
 * time, and each keeps its slot until all streams that share it have processed the result. A stream processes one
 * result before it starts another read, so it never waits for a slot while holding one, and streams cannot deadlock.
 */
export class TailReads {
  readonly #log: PartitionReader;
  readonly #byOffset = new Map<number, TailRead>();
  readonly #slots: Semaphore;
  readonly #runOf: RunOf;

  constructor(log: PartitionReader, slots: Semaphore, runOf: RunOf) {
    this.#runOf = runOf;
    this.#log = log;
    this.#slots = slots;
  }

  start(offset: number, reader: TailReader): TailRead {
    let read = this.#byOffset.get(offset);
    if (read === undefined) {
      read = new TailRead(this, offset);
      this.#byOffset.set(offset, read);
    }
    read.waiting.add(reader);
    this.#ask(read, reader.sender);
    return read;
  }

  /** Call this when the reader has processed the result, or is closed. */
  release(read: TailRead, reader: TailReader): void {
    if (!read.waiting.delete(reader) || read.waiting.size > 0) return;
    const finished = this.#byOffset.get(read.offset) !== read;
    if (finished) this.#slots.release(read.holder);
  }

  /**
   * Queues for a disk read slot on behalf of `sender`. Several senders can share a read, which starts as soon as any
   * of them gets a slot.
   */
  #ask(read: TailRead, sender: Sharer): void {
    if (read.holder !== undefined || read.askers.has(sender)) return;
    read.askers.add(sender);
    const queue = readQueueOf(sender, this.#log);
    const wait = this.#slots.acquire(queue);
    if (wait === undefined) this.#begin(read, queue);
    else detach(wait.then(() => this.#begin(read, queue)));
  }

  #begin(read: TailRead, sender: Sharer): void {
    if (read.holder === undefined && read.waiting.size > 0) {
      read.holder = sender;
      detach(this.#perform(read));
      return;
    }
    if (read.holder === undefined && this.#byOffset.get(read.offset) === read) {
      this.#byOffset.delete(read.offset);
    }
    this.#slots.release(sender);
  }

  async #perform(read: TailRead): Promise<void> {
    read.erasures = this.#log.erasures;
    try {
      const batches = await this.#log.read(read.offset, baseLimits.readChunkBytes);
      read.run = await this.#runOf(batches, read.offset, read.holder);
    } catch (error) {
      read.error = error;
    }
    // A later reader at the same offset starts a new read.
    this.#byOffset.delete(read.offset);
    if (read.waiting.size === 0) {
      this.#slots.release(read.holder);
      return;
    }
    for (const reader of read.waiting) reader.onRead();
  }
}
