import { assert, detach } from "#base";
import type { ColdRead, ProglogError, Sharer } from "#base";
import { failureOf } from "../failures.ts";
import type { PartitionReader } from "../topics.ts";
import { inPartition, partitionsFrom } from "../whole-topic.ts";
import type { TailFormat } from "./page.ts";
import type { TailOptions, TailSink, TailStream } from "./stream.ts";
import type { ChangeListener, ChangeWatch, Tails } from "./tails.ts";

/**
 * The estimated memory that a stream needs for each partition. This includes the per-partition objects that all readers
 * share, which are allocated when the partition gets its first reader.
 */
const PARTITION_BYTES = 2 * 1024;

export interface TopicSink extends TailSink {
  /**
   * Called when partitions are added to the stream. `count` is the new total, and `moreBytes` is the additional memory
   * that the stream holds until it ends. If this throws, the stream fails with the error.
   */
  onPartitions(count: number, moreBytes: number): void;
  /** No partition has more to write for now. */
  onIdle?(): void;
}

export interface TopicStreamOptions extends Pick<TailOptions, "sender"> {
  /** All partitions of a topic, in their order. */
  readonly partitions: readonly PartitionReader[];
  /** The offset at which to start reading each partition. */
  readonly offsets: readonly number[];
  /**
   * The exclusive end offset of each partition. At least one must be above its start offset. If undefined, the stream
   * waits for new records, including those in partitions that are added later.
   */
  readonly endOffsets: readonly number[] | undefined;
  /** The record limit across all partitions, or 0 for no limit. Applies only to record formats. */
  readonly maxRecords: number;
  readonly formatOf: (partition: PartitionReader) => TailFormat;
  /**
   * Partitions that the client has read before. Their first read starts one offset earlier, if that offset still
   * exists, so that the client can compare the batch with its own copy and detect a restored log.
   */
  readonly resumed?: readonly number[];
}

/** A partition of the stream. */
interface Source {
  readonly log: PartitionReader;
  readonly endOffset: number;
  readonly watch: ChangeWatch | undefined;
}

/**
 * Writes all partitions of a topic to one sink. The stream takes the partitions that have records in round-robin order,
 * and reads the log once for each. One such read, with the writing of its records, is called a visit.
 *
 * Only one visit runs at a time. So the stream keeps no more data in memory than a single-partition stream (one page,
 * read or large batch), and a client that stops reading occupies no slot for disk reads.
 */
export class WholeTopicStream implements ChangeListener {
  readonly sender: Sharer;
  readonly #tails: Tails;
  readonly #sink: TopicSink;
  readonly #endOffsets: readonly number[] | undefined;
  readonly #formatOf: TopicStreamOptions["formatOf"];
  readonly #resumed: Set<number>;
  readonly #sources: Source[] = [];
  readonly #offsets: number[] = [];
  /** The partitions with unread records, in the order in which the stream will read them. */
  readonly #queue = new Set<number>();
  /**
   * The number of partitions that have not been read up to their end offset. This includes partitions that an open
   * transaction is blocking.
   */
  #unfinishedCount = 0;
  #visit: { readonly partition: number; readonly stream: TailStream } | undefined;
  /**
   * The partitions whose next records must be downloaded from the archive, in download order. They stay out of `#queue`
   * while they wait.
   */
  readonly #cold = new Map<number, ColdRead>();
  /**
   * The current download from the archive, which is for one partition. The next download starts only after the stream
   * has read from that partition. If downloads ran ahead of a slow client, their data would expire before it is read.
   */
  #fetch:
    { readonly partition: number; readonly stop: AbortController; isDone: boolean } | undefined;
  #recordsLeft: number;
  /**
   * The stream works in rounds, and reads each partition that has records once per round. `#roundVisits` is the number
   * of reads left in this round. `#roundRecords` is the record limit for each read, which divides the stream's
   * remaining limit evenly among the partitions.
   */
  #roundVisits = 0;
  #roundRecords = 0;
  /**
   * How many slots this stream holds in the share for whole-topic streams. It needs one slot for reading, plus one for
   * each partition that it watches for new records.
   */
  #shareSlots = 0;
  /**
   * Whether this object holds a slot in the server's stream limit (see `Tails.admit`). It holds one between the reads
   * of two partitions, so that the next read is not rejected if the server reaches the limit in the meantime.
   */
  #keepsSlot = false;
  #isFull = false;
  #ended = false;

  /** Nothing is written before the next turn of the event loop. Throws like `PartitionTails.follow`. */
  constructor(tails: Tails, sink: TopicSink, options: TopicStreamOptions) {
    this.sender = options.sender ?? "";
    this.#tails = tails;
    this.#sink = sink;
    this.#visitSink.client = sink.client;
    this.#endOffsets = options.endOffsets;
    this.#formatOf = options.formatOf;
    this.#resumed = new Set(options.resumed);
    this.#recordsLeft = options.maxRecords || Infinity;
    try {
      this.#takeShare(1);
      tails.admit(this.sender);
      this.#keepsSlot = true;
      this.#add(options.partitions, options.offsets);
      // Partitions may have been added since the caller listed them.
      if (this.#follows) this.#addNew();
      assert(this.#unfinishedCount > 0, "a stream that ends has records");
      this.#next();
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** The next offset of each partition. During `write`, it is already past the record being written. */
  get position(): readonly number[] {
    return this.#offsets;
  }

  get #follows(): boolean {
    return this.#endOffsets === undefined;
  }

  /** Called when the sink can accept data again. */
  resume(): void {
    this.#isFull = false;
    this.#visit?.stream.resume();
  }

  /** Closes the stream. The sink receives no further calls. */
  close(): void {
    this.#ended = true;
    this.#visit?.stream.close();
    this.#fetch?.stop.abort();
    for (const { watch } of this.#sources) watch?.close();
    this.#releaseSlot();
    this.#tails.releaseShare(this.#shareSlots, this.sender);
    this.#shareSlots = 0;
  }

  fail(error: ProglogError): void {
    if (this.#ended) return;
    this.close();
    this.#sink.fail(error);
  }

  onChange(partition: number): void {
    try {
      if (this.#follows) this.#addNew();
      if (partition !== this.#visit?.partition) this.#enqueue(partition);
      this.#next();
    } catch (caught) {
      this.fail(failureOf(caught));
    }
  }

  #takeShare(slots: number): void {
    this.#tails.takeShare(slots, this.sender);
    this.#shareSlots += slots;
  }

  #keepSlot(): void {
    this.#tails.readmit(this.sender);
    this.#keepsSlot = true;
  }

  #releaseSlot(): void {
    if (this.#keepsSlot) this.#tails.leave(this.sender);
    this.#keepsSlot = false;
  }

  #addNew(): void {
    const { log } = this.#sources[0] as Source;
    const added = partitionsFrom(this.#tails.topics, log, this.#sources.length);
    if (added.length > 0) {
      this.#add(
        added.map((each) => log.viewOf?.(each) ?? each),
        [],
      );
    }
  }

  /** Adds partitions to the stream. A partition that is missing from `offsets` is read from its lowest offset. */
  #add(partitions: readonly PartitionReader[], offsets: readonly number[]): void {
    const count = this.#sources.length + partitions.length;
    if (this.#follows) this.#takeShare(partitions.length);
    this.#sink.onPartitions(count, partitions.length * PARTITION_BYTES);
    for (const log of partitions) {
      const offset = offsets[log.partition] ?? log.lowestOffset;
      const endOffset = this.#endOffsets?.[log.partition] ?? Infinity;
      this.#offsets.push(offset);
      if (offset < endOffset) this.#unfinishedCount += 1;
      const waits = endOffset > log.stableOffset;
      if (waits && !this.#follows) this.#takeShare(1);
      const watch = waits ? this.#tails.of(log).watch(this) : undefined;
      this.#sources.push({ log, endOffset, watch });
      this.#enqueue(log.partition);
    }
  }

  #enqueue(partition: number): void {
    if (this.#cold.has(partition)) return;
    const { log, endOffset } = this.#sources[partition] as Source;
    const offset = this.#offsets[partition] as number;
    if (offset < Math.min(endOffset, log.stableOffset)) this.#queue.add(partition);
  }

  #next(): void {
    if (this.#visit !== undefined) return;
    const [cold] = this.#cold;
    if (cold !== undefined && this.#fetch === undefined) detach(this.#fetchFor(...cold));
    const [partition] = this.#fetch?.isDone === true ? [this.#fetch.partition] : this.#queue;
    if (partition === undefined) {
      this.#sink.onIdle?.();
      if (cold === undefined) this.#sink.caughtUp?.();
      return;
    }
    if (this.#roundVisits === 0) {
      this.#roundVisits = this.#queue.size + this.#cold.size;
      this.#roundRecords = Math.ceil(this.#recordsLeft / this.#roundVisits);
    }
    this.#roundVisits -= 1;
    this.#queue.delete(partition);
    const { log, endOffset } = this.#sources[partition] as Source;
    this.#releaseSlot();
    const offset = this.#offsets[partition] as number;
    const mayRepeat = this.#resumed.delete(partition) && offset > log.lowestOffset;
    const options = {
      sender: this.sender,
      format: this.#formatOf(log),
      offset: mayRepeat ? offset - 1 : offset,
      mayRepeat,
      endOffset,
      maxRecords: Math.min(this.#roundRecords, this.#recordsLeft),
      isOneRead: true,
    };
    const stream = this.#tails.of(log).follow(this.#visitSink, options, true);
    this.#visit = { partition, stream };
  }

  async #fetchFor(partition: number, cold: ColdRead): Promise<void> {
    const fetch = { partition, stop: new AbortController(), isDone: false };
    this.#fetch = fetch;
    try {
      await cold.fetch(this.sender, fetch.stop.signal);
      fetch.isDone = true;
      if (!this.#ended) this.#next();
    } catch (caught) {
      this.fail(inPartition(failureOf(caught), partition));
    }
  }

  /**
   * Stops reading the current partition because its next records must be downloaded from the archive. Other partitions
   * can then send their new records during the download. Returns whether the read was postponed.
   *
   * A read is postponed only once, so that it cannot be retried forever. If the retried read needs another download,
   * the whole stream waits for that download.
   */
  #postpone(cold: ColdRead): boolean {
    if (!this.#follows || this.#visit === undefined) return false;
    const { partition, stream } = this.#visit;
    if (this.#cold.has(partition)) return false;
    if (stream.offset < (this.#offsets[partition] as number)) this.#resumed.add(partition);
    else this.#advance(false);
    stream.close();
    this.#visit = undefined;
    this.#cold.set(partition, cold);
    this.#keepSlot();
    this.onChange(partition);
    return true;
  }

  /**
   * Saves the offset at which to resume the partition that is being read, and returns the partition's number.
   * `isInRecord` means that a record is partly sent. The saved offset is then the one after that record.
   */
  #advance(isInRecord: boolean): number {
    assert(this.#visit !== undefined, "only the stream of the visit calls its sink");
    const { partition, stream } = this.#visit;
    this.#offsets[partition] = stream.offset + (isInRecord ? 1 : 0);
    return partition;
  }

  #endVisit(): void {
    const partition = this.#advance(false);
    this.#visit = undefined;
    if (this.#cold.delete(partition)) this.#fetch = undefined;
    const { endOffset } = this.#sources[partition] as Source;
    if ((this.#offsets[partition] as number) >= endOffset) this.#unfinishedCount -= 1;
    try {
      this.#keepSlot();
      this.#enqueue(partition);
      if (this.#recordsLeft > 0 && this.#unfinishedCount > 0) {
        this.#next();
        return;
      }
    } catch (caught) {
      this.fail(failureOf(caught));
      return;
    }
    this.close();
    this.#sink.end();
  }

  readonly #visitSink: TailSink = {
    client: undefined,
    setThrottled: (isThrottled) => this.#sink.setThrottled?.(isThrottled),
    // Check `#isFull` too, because the previous partition's last record may have filled the sink.
    hasCapacity: () => !this.#isFull && this.#sink.hasCapacity?.() !== false,
    releaseCapacity: () => this.#sink.releaseCapacity?.(),
    write: (chunk, isPartial = false) => {
      this.#advance(isPartial);
      if (!isPartial) this.#recordsLeft -= 1;
      this.#isFull = !this.#sink.write(chunk, isPartial);
      return !this.#isFull;
    },
    takesFetch: (cold) => this.#postpone(cold),
    end: () => this.#endVisit(),
    fail: (error) => this.fail(inPartition(error, this.#advance(false))),
  };
}
