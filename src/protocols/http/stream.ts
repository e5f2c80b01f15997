import type { ServerResponse } from "node:http";
import { invalid, withFields } from "#base";
import type { ObservedCall, ProglogError } from "#base";
import { ResponseSlot, WholeTopicStream } from "#server/service";
import type {
  ClientSession,
  PartitionTails,
  TailOptions,
  Tails,
  TailStream,
  TopicSink,
  TopicStreamOptions,
} from "#server/service";
import type { OpenRequest } from "./connections.ts";
import type { HttpLimits } from "./context.ts";
import { errorBody } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import * as limits from "./limits.ts";
import { FORMATS, lineFormatOf } from "./record-formats.ts";
import type { StreamKind } from "./record-formats.ts";

export const STREAM_TYPES: Readonly<Record<StreamKind, string>> = {
  ndjson: "application/x-ndjson",
  sse: "text/event-stream",
};

type StreamExchange = Pick<
  HttpExchange,
  "request" | "response" | "call" | "open" | "startStream" | "fail"
> &
  Partial<Pick<HttpExchange, "client">>;

/**
 * The last server-sent event id of a stream that has reached its end. An `EventSource` that reconnects with this id
 * gets status 204, which stops it from reconnecting again.
 */
export const LAST_OF_ALL = "end";

/**
 * Streams records from the log to an HTTP response. Records written in the same event loop turn are sent as one chunk.
 * Reading from the log pauses while the response has too many unsent bytes.
 *
 * The response headers are delayed until the stream has its first record, ends, or catches up with the log. An earlier
 * failure can therefore be reported with an HTTP error status, which no client mistakes for an empty response.
 */
export class HttpRecordStream implements TopicSink {
  readonly client: ClientSession | undefined;
  readonly #exchange: StreamExchange;
  readonly #response: ServerResponse;
  readonly #call: ObservedCall;
  readonly #kind: StreamKind;
  readonly #limits: HttpLimits;
  readonly #onClose: (stream: HttpRecordStream) => void;
  #tail: TailStream | WholeTopicStream | undefined;
  /**
   * Returns the `id:` and `data:` prefix of the next server-sent event. Set only when streaming all partitions of a
   * topic. Such streams share their encoded records, but each has different event ids and so builds its own prefix.
   */
  #startOfEvent: (() => string) | undefined;
  #hasPositionIds = false;
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  /** Bytes written to the response and not yet sent. */
  #unsentBytes = 0;
  #held = false;
  #hasHeaders = false;
  /**
   * Whether the stream stops at a fixed offset. If so, `fail` reports even retryable errors, so that the client does
   * not mistake a truncated response for a complete one.
   */
  #hasEnd = false;
  /** The last id passed to `tellPosition` before the headers were sent. It is written right after them. */
  #firstId: string | undefined;
  #ended = false;
  #heartbeat: NodeJS.Timeout | undefined;
  #active = false;
  /** True while a record is only partly written. Writing anything else at that point would corrupt the record. */
  #isInRecord = false;
  #lastId: string | undefined;
  readonly #open: OpenRequest;
  readonly #slot: ResponseSlot;

  constructor(
    exchange: StreamExchange,
    kind: StreamKind,
    limits: HttpLimits,
    onClose: (stream: HttpRecordStream) => void,
  ) {
    const { response, call, open } = exchange;
    this.client = exchange.client;
    this.#exchange = exchange;
    this.#response = response;
    this.#call = call;
    this.#kind = kind;
    this.#limits = limits;
    this.#onClose = onClose;
    this.#open = open;
    this.#slot = new ResponseSlot(open.responseSlots, () => this.#tail?.resume());
  }

  /**
   * Starts streaming one partition's records to the response. The first write happens in a later event loop turn.
   * Throws the errors of `PartitionTails.follow`.
   */
  follow(tails: PartitionTails, options: Omit<TailOptions, "format">): void {
    this.#hasEnd = Number.isFinite(options.endOffset);
    this.#tail = tails.follow(this, withFields(options, { format: FORMATS[this.#kind] }));
    this.#watchResponse();
  }

  /**
   * Like `follow`, but streams all partitions of a topic. If `hasIds` is set, each event's id lists the stream's
   * current offset in every partition.
   */
  followTopic(tails: Tails, options: Omit<TopicStreamOptions, "formatOf">, hasIds: boolean): void {
    this.#hasPositionIds = hasIds;
    this.#hasEnd = options.endOffsets !== undefined;
    const stream = new WholeTopicStream(
      tails,
      this,
      withFields(options, { formatOf: lineFormatOf }),
    );
    this.#tail = stream;
    if (this.#kind === "sse") {
      this.#startOfEvent = () => (hasIds ? `id: ${stream.position.join(".")}\ndata: ` : "data: ");
    }
    this.#watchResponse();
  }

  onPartitions(count: number, moreBytes: number): void {
    if (this.#hasPositionIds) checkEventIdCapacity(count);
    this.#open.hold(moreBytes);
  }

  #watchResponse(): void {
    // Drain the request, because Node reports a client disconnect only after the request has been fully read.
    this.#exchange.request.resume();
    this.#response.once("close", () => this.#close());
  }

  /** Starts the response with status 200, unless the headers were already sent. */
  sendHeaders(): void {
    if (this.#hasHeaders || this.#ended) return;
    this.#hasHeaders = true;
    this.#exchange.startStream(STREAM_TYPES[this.#kind]);
    if (this.#firstId !== undefined) this.tellPosition(this.#firstId);
    if (this.#kind !== "sse") return;
    this.#heartbeat = setInterval(() => this.#beat(), this.#limits.heartbeatMs);
    this.#heartbeat.unref();
  }

  /** The headers, and the heartbeats that follow them, keep a client from timing out while its quota delays it. */
  setThrottled(isThrottled: boolean): void {
    if (isThrottled) this.sendHeaders();
  }

  caughtUp(): void {
    this.sendHeaders();
  }

  /**
   * Sends the stream's position as a server-sent event with an id and no data. If the client reconnects before it has
   * received a record, it sends this id back. It then resumes at the same offset, even if the log has grown meanwhile.
   */
  tellPosition(id: string): void {
    if (!this.#hasHeaders) this.#firstId = id;
    else if (this.#kind === "sse") this.#push(Buffer.from(`id: ${id}\n\n`));
  }

  /**
   * Called when the stream skips offsets that have no record. Sends the last skipped offset as an event id, so that the
   * client can detect the end of the log even if the log ends with such a gap.
   */
  skipped(nextOffset: number): boolean {
    this.tellPosition(String(nextOffset - 1));
    return !this.#held;
  }

  /** Sets the id that is sent after the last record. A client that reconnects sends it back. */
  endsWith(id: string): void {
    this.#lastId = id;
  }

  hasCapacity(): boolean {
    return this.#slot.reserve();
  }

  releaseCapacity(): void {
    this.#slot.release();
  }

  write(chunk: Buffer, isPartial = false): boolean {
    this.sendHeaders();
    const startOfEvent = this.#startOfEvent;
    if (startOfEvent !== undefined && !this.#isInRecord) this.#send(Buffer.from(startOfEvent()));
    this.#send(chunk);
    if (startOfEvent !== undefined && !isPartial) this.#send(LINE_END);
    this.#isInRecord = isPartial;
    this.#slot.release();
    return !this.#held;
  }

  #send(chunk: Buffer): void {
    this.#active = true;
    this.#call.sent(chunk.length);
    this.#push(chunk);
  }

  end(): void {
    if (this.#ended) return;
    this.sendHeaders();
    if (this.#kind === "sse" && this.#lastId !== undefined) {
      this.#push(Buffer.from(`id: ${this.#lastId}\n\n`));
    }
    this.#finish();
  }

  #finish(): void {
    this.#flush();
    this.#ended = true;
    this.#response.end();
  }

  /**
   * Ends the stream with an error. If the headers were already sent, the error is written as the last line or event,
   * with two exceptions:
   *
   * - An event stream omits a retryable error or writes it as an SSE comment, because an `EventSource` reconnects and
   *   resumes automatically.
   * - If a record is only partly written, the response is aborted, so that no client treats that record as complete.
   */
  fail(error: ProglogError): void {
    if (this.#ended) return;
    if (this.#isInRecord) {
      this.#ended = true;
      this.#response.destroy(error);
      return;
    }
    this.#slot.release();
    if (!this.#hasHeaders) {
      this.#ended = true;
      this.#exchange.fail(error);
      return;
    }
    const json = JSON.stringify(errorBody(error));
    if (this.#kind === "ndjson") this.#send(Buffer.from(`${json}\n`));
    else if (!error.retryable) this.#send(Buffer.from(`event: failure\ndata: ${json}\n\n`));
    else if (this.#hasEnd) this.#send(Buffer.from(`: ${json}\n\n`));
    this.#finish();
  }

  /** Ends the stream because the server shuts down, or because the permission was revoked. */
  stop(error: ProglogError): void {
    this.#tail?.close();
    this.fail(error);
  }

  #push(chunk: Buffer): void {
    if (this.#pending.length === 0) process.nextTick(() => this.#flush());
    this.#pending.push(chunk);
    this.#pendingBytes += chunk.length;
    this.#open.holdResponse(chunk.length);
    this.#held = this.#pendingBytes + this.#unsentBytes >= this.#limits.streamBufferBytesMax;
  }

  #flush(): void {
    const bytes = this.#pendingBytes;
    if (bytes === 0 || this.#ended) return;
    const chunk = this.#pending.length === 1 ? this.#pending[0] : Buffer.concat(this.#pending);
    this.#pending = [];
    this.#pendingBytes = 0;
    this.#unsentBytes += bytes;
    this.client?.count(0, 0, bytes);
    this.#response.write(chunk, () => this.#sent(bytes));
  }

  #sent(bytes: number): void {
    this.#unsentBytes -= bytes;
    this.#open.holdResponse(-bytes);
    if (!this.#held || this.#unsentBytes > this.#limits.streamBufferBytesMax / 2) return;
    this.#held = false;
    this.#tail?.resume();
  }

  #beat(): void {
    if (!this.#active && !this.#isInRecord && this.#unsentBytes === 0) this.#push(HEARTBEAT);
    this.#active = false;
  }

  #close(): void {
    this.#ended = true;
    this.#pending = [];
    this.#slot.release();
    clearInterval(this.#heartbeat);
    this.#tail?.close();
    this.#onClose(this);
  }
}

/** Throws if there are too many partitions for an event id to list an offset for each. */
export function checkEventIdCapacity(partitionsCount: number): void {
  if (partitionsCount <= limits.eventIdPartitionsMax) return;
  throw invalid(
    `the topic has ${partitionsCount} partitions, but a server-sent event id can contain at most ${limits.eventIdPartitionsMax} offsets: add event_ids=false or read NDJSON, and resume with "offset"`,
  );
}

/** A comment, which `EventSource` ignores. */
const HEARTBEAT = Buffer.from(":\n\n");
const LINE_END = Buffer.from("\n");
