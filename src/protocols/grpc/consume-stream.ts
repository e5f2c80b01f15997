import type { ServerWritableStream } from "@grpc/grpc-js";
import { decodeConsumeRequest, encodeConsumeResponseAt } from "#api/codecs";
import { ResponseSlot, checkOffsets, isBehind, tailsOf } from "#server/service";
import type { RecordFormat, TailFormat, Tails, TailSink, TailStream } from "#server/service";
import { lazySignalOf } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import { openCallOf, subjectOf } from "./open-call.ts";

type Call = ServerWritableStream<Buffer, Buffer>;
type Source = Pick<TailStream, "resume" | "close">;

interface StreamOptions {
  readonly format: TailFormat;
  readonly statusOf: StatusOf;
}

/** Records as `ConsumeResponse`s. */
export const CONSUME_RESPONSES: RecordFormat = Object.freeze({
  kind: "records",
  encode: encodeConsumeResponseAt,
});

/** Implements ConsumeStream and ConsumeBatches: records from an offset on, including new ones. */
export function consumeStream(all: Tails, call: Call, options: StreamOptions): void {
  void follow(all, call, new CallSink(call, options.statusOf), options.format);
}

/** Starts streaming records to `sink`. This happens synchronously, unless this server must first catch up. */
async function follow(all: Tails, call: Call, sink: CallSink, format: TailFormat): Promise<void> {
  try {
    const signal = lazySignalOf(call);
    const decoded = decodeConsumeRequest(call.request);
    const access = openCallOf(call)?.access;
    const found = tailsOf(all, decoded, access, signal);
    const tails = found instanceof Promise ? await found : found;
    const request = checkOffsets(tails.log, decoded);
    if (request.minOffset !== undefined && isBehind(tails.log, request)) {
      await tails.waitFor(request.minOffset, signal(), subjectOf(call));
    }
    if (call.cancelled) return;
    const { offset, maxRecords, maxBytes } = request;
    const options = { subject: subjectOf(call), format, offset, maxRecords, maxBytes };
    sink.follow(tails.viewFor(request.decode, access).follow(sink, options));
  } catch (caught) {
    if (!call.cancelled) sink.fail(caught);
  }
}

/** Responses up to this size are not charged to the memory meter, because most are sent immediately. */
const SHORT_BYTES_MAX = 16 * 1024;

/** Writes a stream of the log to a call. Instances must be small, because there may be ten thousand. */
export class CallSink implements TailSink {
  readonly #call: Call;
  readonly #statusOf: StatusOf;
  #stream: Source | undefined;
  /** Bytes written since the call's buffer was last empty. */
  #bytes = 0;
  #listens = false;
  #slot: ResponseSlot | undefined;

  constructor(call: Call, statusOf: StatusOf) {
    this.#call = call;
    this.#statusOf = statusOf;
  }

  /** Resumes the stream when the call has capacity, and closes it with the call. */
  follow(stream: Source): void {
    this.#stream = stream;
    this.#call.on("cancelled", () => {
      stream.close();
      this.#slot?.release();
    });
  }

  hasCapacity(): boolean {
    if (this.#slot === undefined) {
      const open = openCallOf(this.#call);
      if (open === undefined) return true;
      this.#slot = new ResponseSlot(open.connection.responseSlots, () => this.#stream?.resume());
    }
    return this.#slot.reserve();
  }

  releaseCapacity(): void {
    this.#slot?.release();
  }

  write(chunk: Buffer): boolean {
    const hasCapacity = this.send(chunk);
    this.releaseCapacity();
    return hasCapacity;
  }

  /** Like `write`, but does not release the stream's response slot (its reservation of memory for a response). */
  protected send(chunk: Buffer): boolean {
    // The call's buffer limits the number of messages, not their bytes.
    if (this.#call.writableLength === 0) this.#bytes = 0;
    this.#bytes += chunk.length;
    const isFull = this.#bytes >= serviceLimits.streamBufferBytesMax;
    const isShort = this.#bytes <= SHORT_BYTES_MAX;
    const hasCapacity = isShort ? this.#call.write(chunk) : this.#writeCounted(chunk, isFull);
    if (isFull) return false;
    if (!hasCapacity && !this.#listens) {
      this.#listens = true;
      this.#call.on("drain", () => this.#stream?.resume());
    }
    return hasCapacity;
  }

  end(): void {
    this.#call.end();
  }

  fail(caught: unknown): void {
    this.#call.emit("error", this.#statusOf(caught, this.#call));
  }

  #writeCounted(chunk: Buffer, isFull: boolean): boolean {
    const open = openCallOf(this.#call);
    const { length } = chunk;
    open?.holdResponse(length);
    return this.#call.write(chunk, () => {
      open?.holdResponse(-length);
      if (isFull) this.#stream?.resume();
    });
  }
}
