import { encodeProduceRequest, joinProduceRequests, type RequestedTarget } from "#api/codecs";
import type { AppendResponse, Deque, ProducerStamp, ProglogError } from "#base";
import * as limits from "../limits.ts";
import type { PlainCall, ProduceCall } from "./plain-call.ts";
import type { TransientProducer } from "./registration.ts";

/** Consecutive calls of a partition queue that share a producer stamp. Every attempt has the same records. */
export class StampedBatch {
  readonly calls: readonly PlainCall[];
  readonly first: ProduceCall;
  readonly producer: TransientProducer;
  readonly stamp: ProducerStamp;
  readonly stampedAtMs: number;
  state: "due" | "sent" | "failed" | "stored" = "due";
  /** The error of the last attempt. */
  error: ProglogError | undefined;
  /** An attempt has had an unknown outcome. */
  mayBeStored = false;
  /** An earlier batch was in flight during the last attempt, so this batch may have overtaken it. */
  wasPipelined = false;
  /** The last attempt was ended by the signal of its calls. */
  wasAborted = false;
  /** The server's rejection of the records. While it is set, `probe` is sent instead of the records. */
  rejection: ProglogError | undefined;

  /** Takes at least one call from the queue. */
  constructor(
    queue: Deque<PlainCall>,
    producer: TransientProducer,
    sequence: number,
    nowMs: number,
  ) {
    this.calls = takeCalls(queue);
    this.first = (this.calls[0] as PlainCall).given;
    this.producer = producer;
    this.stamp = { id: producer.id, epoch: producer.epoch, sequence };
    this.stampedAtMs = nowMs;
  }

  request(): Buffer {
    const requests = this.calls.map(({ given }) => given.request);
    return joinProduceRequests(requests, this.first.target, this.stamp);
  }

  /**
   * A request that appends nothing, and gets `OFFSET_MISMATCH` only if the batch's sequence is unused.
   * A null value passes every schema.
   */
  probe(): Buffer {
    const { log, partition } = this.first.target;
    const expectedOffset = Number.MAX_SAFE_INTEGER;
    return encodeProduceRequest({
      log,
      partition,
      record: { value: null },
      expectedOffset,
      stamp: this.stamp,
    });
  }

  fail(error: ProglogError): void {
    this.state = "failed";
    this.error = error;
    // `DUPLICATE_SEQUENCE` does not mean that this attempt was stored: it lacks `notAppended` only because an earlier
    // attempt may have been.
    this.mayBeStored ||= !error.notAppended && error.code !== "DUPLICATE_SEQUENCE";
    for (const call of this.calls) call.isSent = this.mayBeStored;
  }

  succeed(response: AppendResponse): void {
    this.state = "stored";
    const keepsOwn = this.calls.length > 1 && response.replacedTimestamps !== true;
    let offset = response.baseOffset;
    for (const call of this.calls) {
      call.succeed(
        offset++,
        (keepsOwn && call.given.timestampMs) || response.timestampMs,
        response,
      );
    }
  }
}

function takeCalls(queue: Deque<PlainCall>): PlainCall[] {
  const first = queue.shift() as PlainCall;
  const calls = [first];
  let bytes = first.given.request.length;
  for (let next = queue.peek(); next !== undefined; next = queue.peek()) {
    if (!next.isOver) {
      const { request, target, isConditional } = next.given;
      bytes += request.length;
      const isFull = bytes > limits.produceGroupBytesMax || calls.length >= first.batchRecordsMax;
      if (isFull || isConditional || !hasSameTerms(target, first.given.target)) break;
      calls.push(next);
    }
    queue.shift();
  }
  return calls;
}

/** Whether two calls of a partition can share a request. `log` can differ, because "" also names `default`. */
function hasSameTerms(a: RequestedTarget, b: RequestedTarget): boolean {
  return a.log === b.log && a.create === b.create && a.partitionCount === b.partitionCount;
}
