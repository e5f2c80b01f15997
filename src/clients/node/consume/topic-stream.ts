import {
  batchEndOffset,
  Deque,
  invalid,
  onAbort,
  pause,
  ProglogError,
  reportIncomplete,
  type TopicInfo,
  unknownPartition,
  withFields,
} from "#base";
import { checkOffset, checkRecords } from "../arguments.ts";
import type { Calls } from "../calls.ts";
import * as limits from "../limits.ts";
import type { TopicRecordsOptions } from "../options.ts";
import { Backoff } from "../retry.ts";
import { listTopic } from "../topics/partition-counts.ts";
import { warn } from "../warnings.ts";
import { PartitionReader, type ResolvedRange } from "./partition-reader.ts";
import type { BatchSource, LastBatch } from "./read-batches.ts";
import { TOPIC_RECORDS } from "./read-record.ts";
import {
  type Message,
  type MessageSource,
  type PartitionProgress,
  RecordStream,
} from "./record-stream.ts";

/** The records of all partitions of a topic. */
export class TopicStream extends RecordStream {
  readonly #reader: WholeTopicReader;

  /** @private Made by `WholeTopic.records`. */
  constructor(calls: Calls, topic: string, options: TopicRecordsOptions, topicEpoch?: number) {
    const reader = new WholeTopicReader(calls, topic, options, topicEpoch);
    super((signal) => reader.messages(signal), options, TOPIC_RECORDS, options.limit);
    this.#reader = reader;
  }

  /**
   * For each partition, the offset after the last record that was returned. Pass it as `from` to
   * continue. Before reading has begun, it is the list in `from`, or empty.
   */
  get position(): number[] {
    return this.#reader.position;
  }
}

interface Partition {
  readonly reader: PartitionReader;
  readonly range: ResolvedRange;
  readonly progress: PartitionProgress;
  readonly last: LastBatch;
  /** The offset after the batches that have arrived. */
  next: number;
  /** Records are known to exist up to this offset. */
  knownEnd: number;
  /** It has a stream, or waits for one. */
  isBusy: boolean;
}

/** One stream of one partition. */
interface Turn {
  readonly partition: Partition;
  readonly batches: BatchSource;
  /** It reads records that exist, so it ends without new ones. */
  readonly isFinite: boolean;
}

/** What to do with the outcome of a call. */
type Step = () => Message | undefined;

/**
 * Reads all partitions of a topic, with bounded memory and streams.
 *
 * Partitions take turns. A turn is a stream that ends after its share of `limits.topicStreamsBytesMax`,
 * and messages are returned in the order of their arrival, so no partition delays the others. Up to
 * `limits.topicStreamsMax` partitions wait for new records in their streams. With more, one request
 * polls the ends of all, and only partitions with new records get a turn.
 *
 * Outcomes of calls are handled only when the next message is requested, so a reader that pauses starts
 * no calls.
 */
class WholeTopicReader {
  readonly #calls: Calls;
  readonly #topic: string;
  readonly #options: TopicRecordsOptions;
  readonly #stop = new AbortController();
  readonly #partitions: Partition[] = [];
  readonly #waiting = new Deque<Partition>();
  readonly #turns = new Set<Turn>();
  #finiteCount = 0;
  readonly #steps = new Deque<Step>();
  #wake: (() => void) | undefined;
  /** All calls name it, so that they fail if another topic gets the name. */
  #topicEpoch: number | undefined;
  /** The highest number of partitions that was reported. */
  #count = 0;
  #isGrowing = false;
  #isPolling = false;
  #pollPauseMs = 0;

  /** Without `topicEpoch`, it reads the topic that has the name when reading begins. */
  constructor(calls: Calls, topic: string, options: TopicRecordsOptions, topicEpoch?: number) {
    this.#topicEpoch = topicEpoch;
    this.#calls = calls;
    this.#topic = topic;
    this.#options = options;
  }

  get position(): number[] {
    const { from } = this.#options;
    if (this.#partitions.length === 0 && isList(from)) return [...from];
    return this.#partitions.map(({ progress }) => progress.position);
  }

  async *messages(signal: AbortSignal): MessageSource {
    const { follow = false, limit } = this.#options;
    const forget = onAbort(signal, (error) => {
      this.#stop.abort(error);
      this.#fail(error);
    });
    let unwatch: (() => void) | undefined;
    try {
      await this.#begin();
      if (limit === 0) return;
      if (follow) {
        unwatch = this.#calls.counts.watch(this.#topic, (count) => {
          this.#push(() => {
            this.#reported(count);
            return undefined;
          });
        });
      }
      for (;;) {
        this.#startCalls();
        if (!follow && this.#turns.size === 0) break;
        if (this.#steps.length === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
        const message = this.#steps.shift()?.();
        if (message !== undefined) yield message;
      }
      const heldBack = this.#partitions.flatMap(({ range }) => range.heldBack);
      reportIncomplete(this.#topic, heldBack, this.#options, warn);
    } finally {
      forget();
      unwatch?.();
      this.#stop.abort();
      await Promise.allSettled(Array.from(this.#turns, ({ batches }) => batches.return()));
    }
  }

  async #begin(): Promise<void> {
    const { from = "start", limit, consistency, onIncomplete } = this.#options;
    checkFrom(from);
    checkRecords({ limit, onIncomplete });
    const log = this.#topic;
    const options = { consistency, signal: this.#stop.signal };
    // The epoch comes first: if it still holds afterwards, the number is of the same topic.
    const linearizable = consistency === "linearizable";
    this.#topicEpoch = (
      await this.#readerOf(0).offsetsOfOneServer(options, linearizable)
    ).topicEpoch;
    this.#count = await this.#calls.counts.forRead(log, options);
    if (isList(from) && from.length > this.#count) {
      throw unknownPartition({ topic: log, partition: from.length - 1 }, this.#count);
    }
    this.#add(await this.#open(from));
  }

  /** Finds the ranges of the partitions that are not read yet. */
  #open(from: NonNullable<TopicRecordsOptions["from"]>): Promise<Partition[]> {
    const { follow, consistency, decode } = this.#options;
    const { signal } = this.#stop;
    const topic = this.#topic;
    const first = this.#partitions.length;
    const opened = Array.from(
      { length: this.#count - first },
      async (_, at): Promise<Partition> => {
        const partition = first + at;
        const reader = this.#readerOf(partition);
        const start = isList(from) ? (from[partition] ?? "start") : from;
        const range = await reader
          .resolve({ from: start, follow, consistency, decode, signal })
          .catch((error: unknown) => Promise.reject(inPartition(error, partition)));
        const progress = { topic, partition, position: range.from, end: range.end };
        const knownEnd = range.follow ? range.from : range.end;
        return { reader, range, progress, last: {}, next: range.from, knownEnd, isBusy: false };
      },
    );
    return Promise.all(opened);
  }

  #readerOf(partition: number): PartitionReader {
    const target = { log: this.#topic, partition, topicEpoch: this.#topicEpoch };
    return new PartitionReader(this.#calls, target);
  }

  #add(partitions: readonly Partition[]): void {
    this.#partitions.push(...partitions);
    for (const partition of partitions) this.#offer(partition);
  }

  #reported(count: number): void {
    this.#count = Math.max(this.#count, count);
  }

  /** Whether streams wait for new records. */
  get #hasOpenEnds(): boolean {
    return this.#options.follow === true && this.#partitions.length <= limits.topicStreamsMax;
  }

  #offer(partition: Partition): void {
    if (partition.isBusy || !(this.#hasOpenEnds || partition.next < partition.knownEnd)) return;
    partition.isBusy = true;
    this.#waiting.push(partition);
  }

  #startCalls(): void {
    // Streams that have waited since the topic had fewer partitions do not count: they may never end.
    while (this.#waiting.length > 0 && this.#finiteCount < limits.topicStreamsMax) {
      this.#startTurn(this.#waiting.shift() as Partition);
    }
    if (!this.#isGrowing && this.#count > this.#partitions.length) {
      this.#isGrowing = true;
      this.#await(this.#open("start"), (partitions) => {
        this.#isGrowing = false;
        this.#add(partitions);
      });
    }
    if (!this.#isPolling && this.#options.follow === true && !this.#hasOpenEnds) {
      this.#isPolling = true;
      this.#await(this.#poll(), (listed) => {
        this.#isPolling = false;
        if (listed !== undefined) this.#polled(listed);
      });
    }
  }

  #startTurn(partition: Partition): void {
    const isFinite = !this.#hasOpenEnds;
    const sharesCount = Math.min(this.#partitions.length, limits.topicStreamsMax);
    const range = withFields(partition.range, {
      from: partition.next,
      end: isFinite ? partition.knownEnd : Infinity,
      // The range already includes what a linearizable read must see.
      linearizable: false,
      bytesMax: Math.floor(limits.topicStreamsBytesMax / sharesCount),
    });
    const turn = { partition, isFinite, batches: partition.reader.part(range, partition.last) };
    this.#turns.add(turn);
    if (isFinite) this.#finiteCount += 1;
    this.#receive(turn);
  }

  #receive(turn: Turn): void {
    const { partition } = turn;
    const { progress } = partition;
    const received = turn.batches
      .next()
      .catch((error: unknown) => Promise.reject(inPartition(error, progress.partition)));
    this.#await(received, ({ value: batches }) => {
      if (batches !== undefined) {
        partition.next = batchEndOffset(batches.at(-1) as Uint8Array);
        this.#receive(turn);
        return { progress, batches };
      }
      this.#turns.delete(turn);
      if (turn.isFinite) this.#finiteCount -= 1;
      partition.isBusy = false;
      this.#offer(partition);
      return undefined;
    });
  }

  /** Undefined if the answering server is behind. Rejects if the topic is gone. */
  async #poll(): Promise<TopicInfo | undefined> {
    const { connection, followRetry } = this.#calls;
    const { signal } = this.#stop;
    const backoff = new Backoff(followRetry);
    await pause(this.#pollPauseMs, signal);
    for (;;) {
      try {
        const beganMs = performance.now();
        const listed = await listTopic(connection, this.#topic, {
          signal,
          timeoutMs: limits.attemptTimeoutMs,
        });
        const pauseMs = limits.topicPollPausePerDuration * (performance.now() - beganMs);
        this.#pollPauseMs = Math.min(
          Math.max(pauseMs, limits.topicPollMsMin),
          limits.topicPollMsMax,
        );
        if (listed !== undefined && epochOf(listed) === this.#topicEpoch) return listed;
        await this.#partitions[0]?.reader.offsetsOfOneServer({ signal });
        return undefined;
      } catch (caught) {
        const error = ProglogError.from(caught);
        if (!error.retryable || backoff.failed(error)) throw error;
        await backoff.wait(error, signal);
      }
    }
  }

  #polled({ partitions }: TopicInfo): void {
    this.#reported(partitions.length);
    for (const [at, partition] of this.#partitions.entries()) {
      // A turn that waited for an open transaction would take the stream of another partition.
      const { next = 0, stable = next } = partitions[at] ?? {};
      partition.knownEnd = Math.max(partition.knownEnd, stable);
      this.#offer(partition);
    }
  }

  #await<T>(call: Promise<T>, then: (value: T) => Message | undefined): void {
    call.then(
      (value) => this.#push(() => then(value)),
      (error: unknown) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    this.#push(() => {
      throw error;
    });
  }

  #push(step: Step): void {
    this.#steps.push(step);
    this.#wake?.();
  }
}

function isList(from: unknown): from is readonly number[] {
  return Array.isArray(from);
}

function checkFrom(from: NonNullable<TopicRecordsOptions["from"]>): void {
  if (isList(from)) {
    for (const offset of from) checkOffset(offset, 'each offset in "from"');
  } else if (from !== "start" && from !== "end" && !(from instanceof Date)) {
    throw invalid(
      `"from" of a whole topic must be "start", "end", a Date or a list with one offset for each partition, not ${JSON.stringify(from)}`,
    );
  } else {
    checkRecords({ from });
  }
}

/** The second half of a topic's id is its epoch. */
function epochOf({ id }: TopicInfo): number {
  return Number.parseInt(id.replaceAll("-", "").slice(16), 16);
}

/** Errors about offsets need the partition of those offsets. */
function inPartition(caught: unknown, partition: number): ProglogError {
  const error = ProglogError.from(caught);
  if (error.code !== "OFFSET_OUT_OF_RANGE" && error.code !== "DATA_LOSS") return error;
  const details = withFields(error.details, { partition: String(partition) });
  return new ProglogError(error.code, `partition ${partition}: ${error.message}`, {
    cause: error,
    details,
  });
}
