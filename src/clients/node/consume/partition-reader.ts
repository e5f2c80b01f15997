import {
  decodeConsumeResponse,
  decodeGetOffsetsResponse,
  decodeLinearizableOffsets,
  encodeConsumeRequest,
  encodeGetOffsetsRequest,
  type Offsets,
  type RequestedTopic,
  type TopicOffsets,
} from "#api/codecs";
import {
  DEFAULT_TOPIC,
  endByError,
  type HeldRange,
  type IncompleteOptions,
  located,
  type PartitionEnds,
  readable,
  reading,
  reportIncomplete,
  type TopicPartition,
  withFields,
} from "#base";
import {
  checkStart,
  isBeyondEnd,
  neededEnd,
  type OwnEnd,
  planRead,
  startTimeMs,
} from "#clients/core";
import { checkOffset, checkRecords } from "../arguments.ts";
import type { Calls } from "../calls.ts";
import type { CallOptions } from "../connection/connection.ts";
import type { OffsetsOptions, ReadOptions, RecordsOptions } from "../options.ts";
import { warn } from "../warnings.ts";
import { type BatchSource, countRecords, readBatches, type ReadRange } from "./read-batches.ts";
import type { ReadRecord } from "./read-record.ts";

/** The offsets to read. `heldBack` lists the committed records that are excluded because of an open transaction. */
export interface ResolvedRange extends ReadRange, IncompleteOptions {
  readonly heldBack: readonly HeldRange[];
}

/** The calls that read one partition. They are documented in `Topic`. */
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
    return publicOffsets(await this.storedOffsets(options));
  }

  /** Like `offsets`, but includes the internal fields that reads need. */
  async storedOffsets(options: OffsetsOptions): Promise<TopicOffsets> {
    const known = await this.offsetsOfOneServer(options);
    const isLinearizable = options.consistency === "linearizable";
    const {
      next: end,
      stable,
      visibleEnd,
    } = isLinearizable ? await this.#linearizableEnd(options) : known;
    const next = Math.max(known.next, end);
    // If a lagging server found no record at or after the timestamp, the match may be among the records that it has not
    // received yet. Return that server's end offset, which may be too early but is never too late.
    const isAsked = options.timestampMs !== undefined && next > known.next;
    const atTimestamp = known.atTimestamp ?? (isAsked ? known.next : undefined);
    return {
      lowest: known.lowest,
      next,
      atTimestamp,
      visibleEnd,
      ...(stable !== undefined && { stable }),
    };
  }

  /** Fetches the partition's offsets from a single server. They may be stale unless `linearizable` is set. */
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

  /** Reads the range, and then reports any records that open transactions have held back. */
  batches(range: ResolvedRange): BatchSource {
    const batches = readBatches(this.#calls, range);
    return range.heldBack.length === 0 ? batches : this.#reporting(batches, range);
  }

  async *#reporting(source: BatchSource, range: ResolvedRange): BatchSource {
    let left = range.limit ?? Infinity;
    for await (const batches of source) {
      left -= countRecords(batches, range.from);
      yield batches;
    }
    if (left > 0) reportIncomplete(this.topic, range.heldBack, range, warn);
  }

  /** Converts a position to offsets. Calls the server only if necessary. */
  async resolve(options: RecordsOptions): Promise<ResolvedRange> {
    checkRecords(options);
    const { from = "start", follow = false, onIncomplete } = options;
    if (typeof from === "number" && follow) {
      return withFields(this.#range(options, from, Infinity, undefined), { heldBack: [] });
    }
    const timestampMs = startTimeMs(from);
    const offsets = await this.offsetsOfOneServer(withFields(options, { timestampMs }));
    const needed = neededEnd(this.#ownEnd, offsets.topicEpoch, options.minOffset);
    const serverView = { partition: this.partition, offsets, needed };
    // The linearizable end, which covers other clients' appends, is needed only if `from` is beyond this server's end
    // or the caller asked for it.
    const isShort = typeof from === "number" && isBeyondEnd(from, serverView);
    const isLinearizable = options.consistency === "linearizable";
    const latest = isShort || isLinearizable ? await this.#linearizableEnd(options) : offsets;
    const known = withFields(serverView, { latest });
    const { start, end, heldBack } = planRead(known, from, options);
    checkStart(start, known);
    const range = this.#range(options, start, end, offsets.topicEpoch);
    return withFields(range, { heldBack, onIncomplete });
  }

  /** Fetches the partition's end offsets. They cover every record acknowledged to any client before this call. */
  async #linearizableEnd({ signal }: CallOptions): Promise<PartitionEnds> {
    const request = encodeGetOffsetsRequest(
      withFields(this.#target, {
        timestampMs: undefined,
        linearizable: true,
      }),
    );
    const offsets = await reading(() =>
      this.#calls.read("GetOffsets", request, decodeLinearizableOffsets, { signal }),
    );
    // A 0.1.0 server has no linearizable `GetOffsets`, so get the end offset from the error of an out-of-range read.
    return offsets ?? { next: await endByError((offset) => this.read(offset, { signal })) };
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
      decode: options.decode,
      minOffset: own === undefined ? minOffset : own.next - 1,
      signal: options.signal,
    };
  }
}

export function publicOffsets({ lowest, next, atTimestamp, stable }: TopicOffsets): Offsets {
  return { lowest, next, atTimestamp, ...(stable !== undefined && { stable }) };
}
