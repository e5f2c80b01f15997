import {
  decodeConsumeResponse,
  decodeGetOffsetsResponse,
  decodeLinearizableOffsets,
  encodeConsumeRequest,
  encodeGetOffsetsRequest,
  type Offsets,
  type RequestedTopic,
  type TopicOffsets,
} from "../../api/index.ts";
import {
  DEFAULT_TOPIC,
  endByError,
  located,
  offsetOutOfRange,
  readable,
  reading,
  type TopicPartition,
  withFields,
} from "../../base/index.ts";
import { checkOffset, checkRecords } from "../arguments.ts";
import type { Calls, OwnEnd } from "../calls.ts";
import type { CallOptions } from "../connection/connection.ts";
import type { OffsetsOptions, ReadOptions, RecordsOptions } from "../options.ts";
import { type BatchSource, type LastBatch, readBatches, type ReadRange } from "./read-batches.ts";
import type { ReadRecord } from "./read-record.ts";

/** The calls that read one partition. `Topic` describes them. */
export class PartitionReader implements TopicPartition {
  readonly topic: string;
  readonly partition: number;
  readonly #calls: Calls;
  readonly #target: RequestedTopic;

  constructor(calls: Calls, target: RequestedTopic) {
    this.topic = target.log || DEFAULT_TOPIC;
    this.partition = target.partition ?? 0;
    this.#calls = calls;
    this.#target = target;
  }

  read(offset: number, options: ReadOptions): Promise<ReadRecord> {
    return reading(async () => {
      checkOffset(offset);
      if (options.minOffset !== undefined) checkOffset(options.minOffset, "minOffset");
      const range = this.#range(options, offset, offset + 1, undefined);
      const request = encodeConsumeRequest(
        withFields(range, { offset, maxRecords: 0, maxBytes: 0 }),
      );
      const record = await this.#calls.read("Consume", request, decodeConsumeResponse, options);
      return located(readable(record), this);
    });
  }

  async offsets(options: OffsetsOptions): Promise<Offsets> {
    const known = await this.offsetsOfOneServer(options);
    const isLinearizable = options.consistency === "linearizable";
    const { next: end, stable } = isLinearizable ? await this.#linearizableEnd(options) : known;
    const next = Math.max(known.next, end);
    // The server cannot tell the time of records that it does not have: the first of them is the
    // answer.
    const isAsked = options.timestampMs !== undefined && next > known.next;
    const atTimestamp = known.atTimestamp ?? (isAsked ? known.next : undefined);
    return { lowest: known.lowest, next, atTimestamp, ...(stable !== undefined && { stable }) };
  }

  /** The offsets of one server's copy. */
  offsetsOfOneServer(options: OffsetsOptions, linearizable = false): Promise<TopicOffsets> {
    const { topicEpoch: topicEpochMin } = this.#ownEnd;
    const { timestampMs } = options;
    const request = encodeGetOffsetsRequest(
      withFields(this.#target, {
        topicEpochMin,
        timestampMs,
        linearizable,
      }),
    );
    return reading(() =>
      this.#calls.read("GetOffsets", request, decodeGetOffsetsResponse, options),
    );
  }

  batches(range: ReadRange, last?: LastBatch): BatchSource {
    const { connection, timeoutMs, followRetry, retry } = this.#calls;
    return readBatches(connection, range, range.follow ? followRetry : retry, timeoutMs, last);
  }

  /** Converts a position to offsets. Calls the server only if necessary. */
  async resolve(options: RecordsOptions): Promise<ReadRange> {
    checkRecords(options);
    const { from = "start", follow = false } = options;
    if (typeof from === "number" && follow) return this.#range(options, from, Infinity, undefined);
    const timestampMs = from instanceof Date ? from.getTime() : undefined;
    const { lowest, next, stable, atTimestamp, topicEpoch } = await this.offsetsOfOneServer(
      withFields(options, {
        timestampMs,
      }),
    );
    // The server may not have the records yet that another server acknowledged to this client.
    const own = this.#ownEnd;
    const ownNext = own.topicEpoch === topicEpoch ? own.next : 0;
    // A read ends before an open transaction, unless it needs records behind it.
    let readEnd = Math.max(stable ?? next, ownNext, (options.minOffset ?? -1) + 1);
    let logEnd = Math.max(next, readEnd);
    // Records acknowledged to other clients matter only in these two cases, which need a
    // linearizable read.
    const isShort = typeof from === "number" && from > logEnd;
    const isLinearizable = options.consistency === "linearizable";
    if (isShort || isLinearizable) {
      const latest = await this.#linearizableEnd(options);
      logEnd = Math.max(logEnd, latest.next);
      readEnd = isLinearizable ? logEnd : Math.max(readEnd, latest.stable ?? latest.next);
    }
    let start: number;
    if (typeof from === "number") start = from;
    else if (from === "start") start = lowest;
    else if (from === "end") start = readEnd;
    // If the server has no record since then, the first record that it lacks may be the one.
    else start = atTimestamp ?? next;
    if (start > logEnd || start < lowest) {
      throw offsetOutOfRange(start, { lowestOffset: lowest, highWatermark: logEnd });
    }
    return this.#range(options, start, follow ? Infinity : readEnd, topicEpoch);
  }

  /** `next` is one past the last record that was acknowledged to any client before this call. */
  async #linearizableEnd({ signal }: CallOptions): Promise<Pick<Offsets, "next" | "stable">> {
    const request = encodeGetOffsetsRequest(
      withFields(this.#target, {
        timestampMs: undefined,
        linearizable: true,
      }),
    );
    const offsets = await reading(() =>
      this.#calls.read("GetOffsets", request, decodeLinearizableOffsets, { signal }),
    );
    return offsets ?? { next: await this.#endByError(signal) };
  }

  /** The same for a server of version 0.1.0, which has no linearizable `GetOffsets`. */
  #endByError(signal: AbortSignal | undefined): Promise<number> {
    return endByError((offset) => this.read(offset, { signal }));
  }

  get #ownEnd(): OwnEnd {
    return this.#calls.ownEnd(this.#target);
  }

  #range(
    options: RecordsOptions,
    from: number,
    end: number,
    topicEpoch: number | undefined,
  ): ReadRange {
    const { minOffset } = options;
    const own = minOffset === undefined && this.#ownEnd.next > 0 ? this.#ownEnd : undefined;
    return {
      topicEpoch: topicEpoch ?? this.#target.topicEpoch,
      topicEpochMin: own?.topicEpoch,
      from,
      end,
      limit: options.limit ?? Infinity,
      follow: options.follow ?? false,
      log: this.#target.log,
      partition: this.#target.partition,
      linearizable: options.consistency === "linearizable",
      minOffset: own === undefined ? minOffset : own.next - 1,
      signal: options.signal,
    };
  }
}
