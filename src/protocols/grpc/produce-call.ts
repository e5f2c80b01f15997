import { memoryPlan } from "#memory";
import type { ServerDuplexStream } from "@grpc/grpc-js";
import { ProglogError, Quota } from "#base";
import { CallOrigin } from "./calls.ts";
import type { StatusOf } from "./calls.ts";
import * as limits from "./limits.ts";
import { openCallOf } from "./open-call.ts";
import type { AppendCaller, ReadStream } from "./produce.ts";

export type DuplexCall = ServerDuplexStream<Buffer, Buffer>;

/**
 * Limits the bytes of in-flight requests across all append streams of a server. Each client (subject) may use only a
 * share of that limit.
 */
export class InFlightBytes {
  readonly #bytes = new Quota(memoryPlan().grpcAppendingBytes);
  /** The streams that are paused until their subject has capacity again, by subject. */
  readonly #held = new Map<string, Set<ProduceCall>>();

  isFullFor(subject: string): boolean {
    return !this.#bytes.admits(subject, 1);
  }

  add(subject: string, bytes: number): void {
    this.#bytes.add(subject, bytes);
  }

  release(subject: string, bytes: number): void {
    this.#bytes.add(subject, -bytes);
    if (this.#held.size === 0) return;
    for (const [waiting, calls] of [...this.#held]) {
      if (this.isFullFor(waiting)) continue;
      this.#held.delete(waiting);
      for (const call of calls) call.readOrHold();
    }
  }

  hold(subject: string, call: ProduceCall): void {
    this.#held.set(subject, (this.#held.get(subject) ?? new Set<ProduceCall>()).add(call));
  }

  forget(subject: string, call: ProduceCall): void {
    this.#held.get(subject)?.delete(call);
  }
}

export interface ProduceCallOptions {
  readonly inFlight: InFlightBytes;
  readonly statusOf: StatusOf;
}

/**
 * The callbacks through which `ProduceCall` notifies its owner. The owner orders the responses and handles failures.
 */
interface Receiver {
  /** Passed to the log with each append of this stream. Once one append fails, the log rejects the later ones. */
  readonly stream?: ReadStream;
  readonly onMessage: (message: Buffer) => void;
  /** The client has ended its side of the stream. */
  readonly onEnd: () => void;
  readonly onClose: () => void;
}

/**
 * Handles flow control and termination for an append stream. Reading pauses while too many messages await a response,
 * or while the client does not read its responses.
 */
export class ProduceCall {
  readonly caller: AppendCaller;
  readonly #subject: string;
  readonly #call: DuplexCall;
  readonly #options: ProduceCallOptions;
  readonly #receiver: Receiver;
  #pendingCount = 0;
  #pendingBytes = 0;
  #isReading = true;
  #peerReads = true;
  /** `draining`: no more messages are read, and the received ones still get responses. */
  #state: "open" | "draining" | "closed" = "open";

  constructor(call: DuplexCall, options: ProduceCallOptions, receiver: Receiver) {
    this.#call = call;
    this.#options = options;
    this.#receiver = receiver;
    const origin = new CallOrigin(call);
    this.#subject = origin.subject;
    this.caller = { stream: receiver.stream, origin, access: openCallOf(call)?.access };
    call.on("data", (message: Buffer) => {
      if (this.isOpen) receiver.onMessage(message);
    });
    call.on("end", () => {
      this.stopReading();
      receiver.onEnd();
    });
    call.on("drain", () => {
      this.#peerReads = true;
      this.readOrHold();
    });
    call.on("cancelled", () => this.#close());
    this.readOrHold();
  }

  get isOpen(): boolean {
    return this.#state === "open";
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  get isReading(): boolean {
    return this.isOpen && this.#isReading;
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  /**
   * Counts a received message as in flight. It counts against this stream's limits until `respond` is called, and
   * against the server-wide limit until `release` is called.
   */
  count(bytes: number): void {
    this.#pendingCount += 1;
    this.#pendingBytes += bytes;
    this.#options.inFlight.add(this.#subject, bytes);
  }

  /** Call when a message's appends have settled, even if its response must still wait for earlier responses. */
  release(bytes: number): void {
    this.#options.inFlight.release(this.#subject, bytes);
  }

  /** Puts a message back at the front of the stream's read buffer. Call this only while reading is paused. */
  putBack(message: Buffer): void {
    this.#call.unshift(message);
  }

  /** Sends one response for `count` requests, whose total size is `bytes`. */
  respond(bytes: number, response: Buffer, count = 1): void {
    this.#pendingCount -= count;
    this.#pendingBytes -= bytes;
    if (!this.#call.write(response)) this.#peerReads = false;
  }

  /**
   * Pauses reading if an in-flight limit is reached or the client is not reading its responses. Otherwise, resumes
   * reading.
   */
  readOrHold(): void {
    if (!this.isOpen) return;
    const { inFlight } = this.#options;
    const isHeld = inFlight.isFullFor(this.#subject);
    if (isHeld) inFlight.hold(this.#subject, this);
    // Once paused, resume only when usage falls below half of each limit. Otherwise the stream would pause and resume
    // for every message.
    const share = this.#isReading ? 1 : 0.5;
    const hasCapacity =
      this.#pendingCount < share * limits.streamInFlightMax &&
      this.#pendingBytes < share * limits.streamInFlightBytesMax &&
      (this.caller.stream?.inflatedBytes ?? 0) < share * limits.streamInflatedBytesMax;
    const isReading = hasCapacity && this.#peerReads && !isHeld;
    if (isReading === this.#isReading) return;
    this.#isReading = isReading;
    if (isReading) this.#call.resume();
    else this.#call.pause();
  }

  stopReading(): void {
    if (!this.isOpen) return;
    this.#state = "draining";
    this.#call.pause();
  }

  /** Ends the stream. Set `notAppended` only if every request that has no response is certain not to be in the log. */
  end(error: ProglogError | undefined, notAppended: boolean): void {
    if (this.isClosed) return;
    this.#close();
    if (error === undefined) {
      this.#call.end();
      return;
    }
    const { code, message, details, cause } = error;
    const reported = new ProglogError(code, message, { details, notAppended, cause });
    this.#call.emit("error", this.#options.statusOf(reported, this.#call));
  }

  #close(): void {
    if (this.isClosed) return;
    this.#state = "closed";
    this.#options.inFlight.forget(this.#subject, this);
    this.#receiver.onClose();
  }
}
