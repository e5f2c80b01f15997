import { setImmediate as nextTurn } from "node:timers/promises";
import {
  batchBaseOffset,
  batchEndOffset,
  ColdRead,
  isGapBatch,
  needsFetch,
  onAbort,
  ProglogError,
  skipsErased,
} from "#base";
import type { Isolation } from "#base";
import { failureOf } from "#server/service";
import type { CallAccess, PartitionReader, Topics } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import { epochError } from "../call.ts";
import type { KafkaCall } from "../call.ts";
import { dataErrorOf, KAFKA_ERROR } from "../errors.ts";
import * as limits from "../limits.ts";
import type { FETCH } from "../messages/index.ts";
import type { ReadAhead } from "../read-ahead.ts";
import { keptBytesOf } from "../request-memory.ts";
import type { RequestMemory } from "../request-memory.ts";
import { ownTurn } from "../long-steps.ts";
import { answerPartitions } from "./elements.ts";
import { isolationOf, pastGaps, withoutGaps } from "./isolation.ts";

type Request = RequestOf<typeof FETCH>;
type Response = ResponseOf<typeof FETCH>;
type PartitionAnswer = Response["responses"][number]["partitions"][number];

/** The epochs of requests that name all partitions. */
const NEW_SESSION = 0;
const NO_SESSION = -1;
/** From this version on, requests name topics by their ids. */
const TOPIC_IDS_SINCE = 13;

/**
 * The batches of several partitions. Waits until there are `minBytes` of them, a partition has an
 * error, or `maxWaitMs` have passed, or for less time if other requests need its memory. Only the first
 * batch of the answer may exceed the limits of the request (KIP-74).
 *
 * An answer ends when it is full, or when its reads have taken `kafkaFetchReadsMs`. The connection's next
 * fetch then begins with the first partition that got nothing, and continues round the request. So each
 * partition is served within one round, even if the client always asks in the same order.
 *
 * With `read_committed`, aborted batches are left out, so the list of aborted transactions is empty.
 * With `erased.records=skip`, erased records are left out at both isolation levels.
 *
 * A partition with cold records counts as empty until they are fetched, so that it delays no other one.
 */
export async function fetch(request: Request, call: KafkaCall): Promise<Response> {
  // This server has no sessions (KIP-227). The client had one with another server at this address, and
  // names only the partitions that have changed. After the error, it names all.
  if (request.sessionEpoch !== NEW_SESSION && request.sessionEpoch !== NO_SESSION) {
    return { errorCode: KAFKA_ERROR.unknownFetchSession, responses: [] };
  }
  const reads = await Reads.open(request, call);
  const isCommittedOnly = isolationOf(request.isolationLevel) === "committed";
  const endMs = call.memory.arrivedAtMs + Math.min(request.maxWaitMs, limits.kafkaWaitMsMax);
  try {
    for (;;) {
      await reads.advance();
      const leftMs = endMs - performance.now();
      if (reads.isComplete || leftMs <= 0 || call.ending.aborted) {
        call.services.observer.count("read_records_total", reads.records);
        return reads.answer();
      }
      await reads.nextCommit(leftMs);
      // As in Kafka, EndTxn is answered first: the handler of a record may use the same producer.
      if (isCommittedOnly && call.services.transactions.hasIds) await nextTurn();
    }
  } finally {
    reads.unsubscribe();
  }
}

interface TopicReads {
  /** Undefined if no topic has the id. */
  readonly topic: string | undefined;
  readonly topicId: string;
  readonly partitions: readonly Read[];
}

class Reads {
  readonly #topics: readonly TopicReads[];
  /** In the order in which they are served. */
  readonly #all: readonly Read[];
  readonly #starts: Set<PartitionReader>;
  readonly #minBytes: number;
  readonly #maxBytes: number;
  readonly #ending: AbortSignal;
  readonly #subject: string;
  readonly #access: CallAccess | undefined;
  readonly #memory: RequestMemory;
  /** The records in the answer. */
  #bytes = 0;
  /** Batches that were read, and did not fit or are aborted. */
  #droppedBytes = 0;
  /** No further batch is read. */
  #isFull = false;
  /** The request must not wait any longer. */
  #isDue = false;
  #subscriptions: readonly (() => void)[] | undefined;
  #wake: (() => void) | undefined;
  /** Ends the waits for the archive. The downloads continue, for the client's next request. */
  #fetching: AbortController | undefined;

  private constructor(
    { minBytes, maxBytes }: Request,
    call: KafkaCall,
    topics: readonly TopicReads[],
  ) {
    this.#access = call.access();
    this.#topics = topics;
    this.#starts = call.connection.fetchStarts;
    this.#all = rotated(
      topics.flatMap(({ partitions }) => partitions),
      this.#starts,
    );
    this.#maxBytes = Math.min(maxBytes, limits.kafkaFetchBytesMax);
    this.#minBytes = Math.min(minBytes, this.#maxBytes);
    this.#ending = call.ending;
    this.#subject = call.subject;
    this.#memory = call.memory;
  }

  static async open(request: Request, call: KafkaCall): Promise<Reads> {
    const access = call.access();
    const { term } = call.topics.servers();
    const view = {
      topics: call.topics,
      ahead: call.connection.ahead,
      isolation: isolationOf(request.isolationLevel),
    };
    const asked = request.topics.map(({ topic: name, topicId, partitions }) => {
      const topic = call.version < TOPIC_IDS_SINCE ? name : call.topicWithId(topicId);
      return { topic, topicId, partitions };
    });
    const topics = await answerPartitions(call, asked, (each, { topic }) => {
      const log =
        topic === undefined
          ? KAFKA_ERROR.unknownTopicId
          : call.partition(topic, each.partition, access);
      const error = typeof log === "number" ? log : errorOf(each, term);
      return new Read(each, typeof log === "number" ? undefined : log, error, view);
    });
    return new Reads(request, call, topics);
  }

  get records(): number {
    return this.#all.reduce((sum, read) => sum + read.records, 0);
  }

  get isComplete(): boolean {
    if (this.#isFull || this.#isDue || this.#all.length === 0) return true;
    let bytes = 0;
    for (const read of this.#all) {
      if (read.errorCode !== KAFKA_ERROR.none) return true;
      bytes += read.countedBytes;
    }
    return bytes >= this.#minBytes;
  }

  /** Reads what has been committed since the last call. */
  async advance(): Promise<void> {
    const endMs = performance.now() + limits.kafkaFetchReadsMs;
    let count = 0;
    for (const read of this.#all) {
      if (this.#isFull) return;
      if (!read.hasMore) continue;
      // What does not fit would be dropped and read again. The next fetch begins with this partition.
      if (this.#bytes >= Math.max(1, this.#minBytes) && read.aheadBytes > this.#freeBytes) {
        this.#isFull = true;
        return;
      }
      if (++count % limits.kafkaElementsPerTurn === 0) await ownTurn(this.#subject);
      const missingBytes = await this.#advance(read, this.#bytes === 0 ? Infinity : endMs);
      if (missingBytes === 0) continue;
      // The batch is read again, because a request holds no records while it waits for room.
      await this.#memory.waitToAnswer(missingBytes);
      await this.#advance(read, Infinity);
    }
  }

  /** Adds the batches that fit. Returns the size of the answer's first batch if it has no room, or 0. */
  async #advance(read: Read, diskEndMs: number): Promise<number> {
    const batches = await read.next(
      Math.min(this.#freeBytes, read.freeBytes),
      this.#memory,
      this.#ending,
      diskEndMs,
    );
    this.#droppedBytes += read.skippedBytes;
    if (read.cold !== undefined) {
      this.#fetching ??= new AbortController();
      void read.fetchCold(this.#subject, this.#fetching.signal).then(() => this.#wake?.());
    }
    const [first] = batches;
    if (first === undefined) return 0;
    const isFirst = this.#bytes === 0;
    // Other requests can have taken room during the read.
    const { freeBytes: ownBytes } = read;
    const freeBytes = this.#freeBytes;
    let bytesMax = Math.min(freeBytes, ownBytes);
    if (isFirst && first.length > bytesMax) {
      if (!this.#memory.tryToAnswer(first.length)) return first.length;
      bytesMax = first.length;
      // After a wait, an earlier partition could have records, and this batch would not be the first.
      this.#isDue = true;
    }
    const { bytes, leftOut } = read.add(batches, bytesMax);
    this.#bytes += bytes;
    this.#memory.growAnswerTo(this.#bytes);
    if (leftOut !== undefined) {
      this.#droppedBytes += leftOut.length;
      if (bytes + leftOut.length > ownBytes) read.close();
      else this.#isFull = true;
    }
    // Only a read shows the size of a batch, and thousands of partitions can have one that is too large.
    this.#isFull ||= this.#freeBytes <= 0 || this.#droppedBytes >= limits.kafkaFetchBytesMax;
    return 0;
  }

  get #freeBytes(): number {
    return Math.min(this.#maxBytes, this.#memory.answerBytesMax) - this.#bytes;
  }

  /** Resolves after the next commit to one of the partitions, and at the latest after `ms`. */
  nextCommit(ms: number): Promise<void> {
    if (this.#all.some(({ hasMore }) => hasMore)) return Promise.resolve();
    const wake = (): void => this.#wake?.();
    this.#subscriptions ??= this.#all.map((read) => read.onCommit(wake));
    return new Promise((resolve) => {
      const timer = setTimeout(wake, ms);
      const release = onAbort(this.#ending, wake);
      this.#wake = () => {
        clearTimeout(timer);
        release();
        this.#wake = undefined;
        resolve();
      };
      this.#memory.giveWay = () => {
        this.#isDue = true;
        wake();
      };
    });
  }

  unsubscribe(): void {
    this.#memory.giveWay = undefined;
    this.#fetching?.abort();
    for (const unsubscribe of this.#subscriptions ?? []) unsubscribe();
  }

  answer(): Response {
    this.#noteStart();
    // For an error in one partition, kafkajs drops the records of all.
    if (this.#bytes === 0) for (const read of this.#all) read.errorCode ||= read.archiveErrorCode;
    for (const { topic, partitions } of this.#topics) {
      // The access list may have changed while the request waited for records.
      const wasAllowed = partitions.some(({ errorCode }) => errorCode !== KAFKA_ERROR.topicDenied);
      if (topic === undefined || !wasAllowed || this.#access?.isRevoked(topic) !== true) continue;
      for (const read of partitions) read.errorCode = KAFKA_ERROR.topicDenied;
    }
    return {
      responses: this.#topics.map(({ topic = "", topicId, partitions }) => ({
        topic,
        topicId,
        partitions: partitions.map((read) => read.answer(this.#maxBytes)),
      })),
    };
  }

  #noteStart(): void {
    const log = this.#all.find(({ isLeftOut }) => isLeftOut)?.log;
    if (log === undefined) return;
    const starts = this.#starts.add(log);
    if (starts.size > limits.kafkaFetchStartsMax)
      starts.delete(starts.values().next().value as PartitionReader);
  }
}

/** The same cycle, from the partition that has been in `starts` longest. Removes that one from there. */
function rotated(reads: readonly Read[], starts: Set<PartitionReader>): readonly Read[] {
  if (starts.size === 0) return reads;
  const asked = new Set(reads.map(({ log }) => log));
  const start = [...starts].find((log) => asked.has(log));
  if (start === undefined) return reads;
  starts.delete(start);
  const at = reads.findIndex(({ log }) => log === start);
  return [...reads.slice(at), ...reads.slice(0, at)];
}

type Asked = Request["topics"][number]["partitions"][number];

function errorOf({ currentLeaderEpoch, fetchOffset }: Asked, term: number): number {
  const stale = epochError(currentLeaderEpoch, term);
  const isNegative = stale === KAFKA_ERROR.none && fetchOffset < 0;
  return isNegative ? KAFKA_ERROR.offsetOutOfRange : stale;
}

interface View {
  readonly topics: Pick<Topics, "withId">;
  readonly ahead: ReadAhead;
  readonly isolation: Isolation;
}

/** What one request reads of one partition. */
class Read {
  readonly #partition: number;
  readonly #log: PartitionReader | undefined;
  readonly #topics: View["topics"];
  readonly #ahead: ReadAhead;
  readonly #isolation: Isolation;
  readonly #bytesMax: number;
  readonly #batches: Uint8Array[] = [];
  readonly #from: number;
  #next: number;
  /** The last batches were not in the log's memory. */
  #isFromDisk = false;
  /** The partition has failed, or its next batch does not fit. */
  #isOver = false;
  #isAtLimit = false;
  #bytes = 0;
  errorCode: number;
  /** About how much aborted data the last call of `next` has read from the disk. */
  skippedBytes = 0;
  /** The next batches must be fetched first. */
  cold: ColdRead | undefined;
  #fetches = 0;
  /** Unlike `errorCode`, it does not end the wait, because the client would ask again at once. */
  archiveErrorCode: number = KAFKA_ERROR.none;

  constructor(asked: Asked, log: PartitionReader | undefined, errorCode: number, view: View) {
    this.#topics = view.topics;
    this.#ahead = view.ahead;
    this.#isolation = view.isolation;
    this.#from = asked.fetchOffset;
    this.#partition = asked.partition;
    this.#log = log;
    this.#next = asked.fetchOffset;
    this.#bytesMax = asked.partitionMaxBytes;
    this.errorCode = errorCode;
    this.#isOver = errorCode !== KAFKA_ERROR.none;
  }

  get log(): PartitionReader | undefined {
    return this.#log;
  }

  /** Whether it has records, and the answer has none of them. */
  get isLeftOut(): boolean {
    return this.#bytes === 0 && (this.#isAtLimit || this.hasMore);
  }

  /** The offsets that the answer covers. */
  get records(): number {
    return this.#next - this.#from;
  }

  /** What is left of the client's limit for this partition. */
  get freeBytes(): number {
    return this.#bytesMax - this.#bytes;
  }

  /** The size of its next batches if they were read ahead, or 0. */
  get aheadBytes(): number {
    return this.#log === undefined ? 0 : this.#ahead.readyBytes(this.#log, this.#next);
  }

  /** Towards `minBytes`. As in Kafka, a partition with more records than its limit counts as the limit. */
  get countedBytes(): number {
    return this.#isAtLimit ? Math.max(this.#bytes, this.#bytesMax) : this.#bytes;
  }

  /** Whether there are records that the request has room for. */
  get hasMore(): boolean {
    if (this.#log === undefined || this.#isOver || this.cold !== undefined) return false;
    const hasRoom = this.#bytes === 0 || this.#bytes < this.#bytesMax;
    if (!hasRoom) return false;
    const ends = this.#ends;
    // A read reports the error of a deleted topic, and of an offset beyond the end.
    if (ends === undefined || this.#next > ends.highWatermark) return true;
    return this.#next < (this.#isolation === "committed" ? ends.stableOffset : ends.highWatermark);
  }

  /** Undefined if the topic was deleted. */
  get #ends():
    Pick<PartitionReader, "highWatermark" | "stableOffset" | "lowestOffset"> | undefined {
    try {
      const { highWatermark, stableOffset, lowestOffset } = this.#log as PartitionReader;
      return { highWatermark, stableOffset, lowestOffset };
    } catch {
      return undefined;
    }
  }

  /** The next batches: at most `bytesMax`, or one. None after an error, and none from the disk after `diskEndMs`. */
  async next(
    bytesMax: number,
    memory: RequestMemory,
    signal: AbortSignal,
    diskEndMs: number,
  ): Promise<readonly Uint8Array[]> {
    const log = this.#log as PartitionReader;
    const wanted = Math.max(1, bytesMax);
    const isolation = this.#isolation;
    this.skippedBytes = 0;
    try {
      const cached = log.readCached(this.#next, wanted, isolation);
      if (cached === undefined && performance.now() >= diskEndMs) return [];
      this.#isFromDisk = cached === undefined;
      const readAt = (offset: number): Promise<readonly Uint8Array[]> =>
        memory.reading(wanted, () => log.read(offset, wanted, signal, isolation));
      let read =
        cached ??
        (await this.#ahead.take(log, this.#next, isolation)) ??
        (await readAt(this.#next));
      if (this.#mustSkip(read)) read = await this.#skipErased(read, this.#next);
      if (isolation === "uncommitted" && read.some(isGapBatch)) {
        read = await pastGaps(read, log.highWatermark, async (offset) => {
          const more = await readAt(offset);
          return this.#mustSkip(more) ? this.#skipErased(more, offset) : more;
        });
      }
      if (this.#repeats(read)) {
        this.close();
        return [];
      }
      const batches = withoutGaps(read);
      // A gap batch does not tell the size of its aborted batch, and a read returns at least one.
      if (batches !== read && this.#isFromDisk && isolation === "committed") {
        const readBytes = Math.max(wanted, limits.kafkaAbortedReadBytesMin);
        this.skippedBytes = Math.max(
          0,
          batches.reduce((rest, { length }) => rest - length, readBytes),
        );
      }
      return batches;
    } catch (error) {
      if (error instanceof ColdRead) {
        this.cold = error;
        return [];
      }
      this.#isOver = true;
      // What was read before is sent, and the client gets the error when it continues there.
      const isShown = this.#bytes === 0 && !signal.aborted;
      if (isShown) this.errorCode = dataErrorOf(ProglogError.from(error));
      return [];
    }
  }

  /** Whether the batches have erased records, and the topic leaves those out. */
  #mustSkip(batches: readonly Uint8Array[]): boolean {
    const log = this.#log as PartitionReader;
    const last = batches.at(-1);
    if (last === undefined || !skipsErased(this.#topics.withId(log.topicId)?.settings))
      return false;
    return (log.erasedIn?.({ from: this.#next, to: batchEndOffset(last) }) ?? 0) > 0;
  }

  async #skipErased(
    batches: readonly Uint8Array[],
    offset: number,
  ): Promise<readonly Uint8Array[]> {
    return (await this.#log?.skipErased?.(batches, offset)) ?? batches;
  }

  /** Waits for the batches in the archive. Never rejects. */
  async fetchCold(subject: string, signal: AbortSignal): Promise<void> {
    if (!needsFetch(this.cold, this.#fetches++)) return;
    try {
      await this.cold.fetch(subject, signal);
      this.cold = undefined;
    } catch (caught) {
      const error = failureOf(caught);
      // Consumers repeat a Fetch after this code.
      this.archiveErrorCode = error.retryable ? KAFKA_ERROR.storageError : dataErrorOf(error);
    }
  }

  /** Whether compaction has packed records that the answer has into the first of these batches. */
  #repeats([first]: readonly Uint8Array[]): boolean {
    return this.#bytes > 0 && first !== undefined && batchBaseOffset(first) < this.#next;
  }

  /** Adds the first batches, up to `bytesMax`. Returns their size, and the next one. */
  add(
    batches: readonly Uint8Array[],
    bytesMax: number,
  ): { readonly bytes: number; readonly leftOut: Uint8Array | undefined } {
    let bytes = 0;
    let count = 0;
    for (const batch of batches) {
      if (bytes + batch.length > bytesMax) break;
      bytes += batch.length;
      count += 1;
      this.#next = batchEndOffset(batch);
    }
    for (const part of compacted(batches.slice(0, count), bytes)) this.#batches.push(part);
    this.#bytes += bytes;
    return { bytes, leftOut: batches[count] };
  }

  /** The next batch exceeds the limit of the partition, or cannot follow the others. */
  close(): void {
    this.#isOver = true;
    this.#isAtLimit = true;
  }

  onCommit(listener: () => void): () => void {
    return this.#log?.onCommit(listener) ?? ((): void => undefined);
  }

  /** Also tells the read-ahead where the client will continue. `bytesMax` is the limit of the request. */
  answer(bytesMax: number): PartitionAnswer {
    const isolation = this.#isolation;
    const abortedTransactions = isolation === "committed" ? [] : null;
    const partitionIndex = this.#partition;
    const ends = this.#log && this.#ends;
    const isDeleted = this.#log !== undefined && ends === undefined;
    const errorCode = isDeleted ? KAFKA_ERROR.unknownTopicOrPartition : this.errorCode;
    if (ends === undefined || errorCode !== KAFKA_ERROR.none) {
      // The client may have lost its permission, or this server the leadership.
      this.#ahead.clear();
      return { partitionIndex, errorCode, highWatermark: -1, abortedTransactions, records: [] };
    }
    if (this.#isFromDisk && this.#bytes > 0) {
      const log = this.#log as PartitionReader;
      const stepBytes = Math.min(bytesMax, this.#bytesMax);
      this.#ahead.answered(log, this.#from, this.#next, stepBytes, isolation);
    }
    const { highWatermark, stableOffset: lastStableOffset, lowestOffset: logStartOffset } = ends;
    return {
      partitionIndex,
      errorCode,
      highWatermark,
      lastStableOffset,
      logStartOffset,
      abortedTransactions,
      records: this.#batches,
    };
  }
}

/**
 * Batches are views of buffers, which can have the batches of many other partitions too. They are copied
 * if they would keep much more memory in use than they have reserved.
 */
function compacted(batches: readonly Uint8Array[], bytes: number): readonly Uint8Array[] {
  const views = joined(batches);
  return keptBytesOf(views) > 2 * bytes ? [Buffer.concat(views, bytes)] : views;
}

/** One view for each sequence of adjacent batches. The encoder would copy small ones. */
function joined(batches: readonly Uint8Array[]): readonly Uint8Array[] {
  const views: Uint8Array[] = [];
  for (let at = 0; at < batches.length;) {
    const first = batches[at++] as Uint8Array;
    const { buffer, byteOffset } = first;
    let end = byteOffset + first.length;
    for (
      let next = batches[at];
      next?.byteOffset === end && next.buffer === buffer;
      next = batches[++at]
    )
      end += next.length;
    views.push(
      end === byteOffset + first.length
        ? first
        : new Uint8Array(buffer, byteOffset, end - byteOffset),
    );
  }
  return views;
}
