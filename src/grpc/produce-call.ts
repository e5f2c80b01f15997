import type { ServerDuplexStream } from "@grpc/grpc-js";
import { ProglogError } from "../base/index.ts";
import { CallOrigin } from "./calls.ts";
import type { StatusOf, SubjectAt } from "./calls.ts";
import * as limits from "./limits.ts";
import { openCallOf } from "./open-call.ts";
import type { AppendCaller, ReadStream } from "./produce.ts";

export type DuplexCall = ServerDuplexStream<Buffer, Buffer>;

/** The bytes of unanswered requests in all streams of a server, which limits them together. */
export class InFlightBytes {
  #bytes = 0;
  readonly #held = new Set<ProduceCall>();

  get full(): boolean {
    return this.#bytes >= limits.serverInFlightBytesMax;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#held.size === 0 || this.full) return;
    const held = [...this.#held];
    this.#held.clear();
    for (const call of held) call.readOrHold();
  }

  hold(call: ProduceCall): void {
    this.#held.add(call);
  }

  forget(call: ProduceCall): void {
    this.#held.delete(call);
  }
}

export interface ProduceCallOptions {
  readonly inFlight: InFlightBytes;
  readonly statusOf: StatusOf;
  readonly subjectAt: SubjectAt;
}

/** The side of a stream that decides about the order of the answers, and about failures. */
interface Receiver {
  /** Tells the log which appends belong together, so that none is appended after a failed one. */
  readonly stream?: ReadStream;
  readonly onMessage: (message: Buffer) => void;
  /** The client has ended its side of the stream. */
  readonly onEnd: () => void;
  readonly onClose: () => void;
}

/**
 * The flow control and the end of a stream of appends. Reading pauses while too many messages are
 * unanswered, or while the client does not read its answers.
 */
export class ProduceCall {
  readonly caller: AppendCaller;
  readonly #call: DuplexCall;
  readonly #options: ProduceCallOptions;
  readonly #receiver: Receiver;
  #unanswered = 0;
  #unansweredBytes = 0;
  #isReading = true;
  #peerReads = true;
  /** `draining`: no more messages are read, and the received ones are still answered. */
  #state: "open" | "draining" | "closed" = "open";

  constructor(call: DuplexCall, options: ProduceCallOptions, receiver: Receiver) {
    this.#call = call;
    this.#options = options;
    this.#receiver = receiver;
    const origin = new CallOrigin(call, options.subjectAt);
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

  get unanswered(): number {
    return this.#unanswered;
  }

  /** Counts a message until `answer` for this stream, and until `release` for the server. */
  count(bytes: number): void {
    this.#unanswered += 1;
    this.#unansweredBytes += bytes;
    this.#options.inFlight.add(bytes);
  }

  /** The appends of a message have an outcome. Its answer may have to wait for earlier ones. */
  release(bytes: number): void {
    this.#options.inFlight.release(bytes);
  }

  /** Makes a message the next one to be read. Reading must have paused. */
  putBack(message: Buffer): void {
    this.#call.unshift(message);
  }

  /** Sends the answer to `count` messages of so many bytes. */
  answer(bytes: number, answer: Buffer, count = 1): void {
    this.#unanswered -= count;
    this.#unansweredBytes -= bytes;
    if (!this.#call.write(answer)) this.#peerReads = false;
  }

  /** Reads messages while there is memory for them. */
  readOrHold(): void {
    if (!this.isOpen) return;
    const { inFlight } = this.#options;
    const isHeld = inFlight.full;
    if (isHeld) inFlight.hold(this);
    // Reading resumes only after half of the limit is answered, so that it does not stop and start
    // for each message.
    const share = this.#isReading ? 1 : 0.5;
    const hasRoom =
      this.#unanswered < share * limits.streamInFlightMax &&
      this.#unansweredBytes < share * limits.streamInFlightBytesMax &&
      (this.caller.stream?.inflatedBytes ?? 0) < share * limits.streamInflatedBytesMax;
    const isReading = hasRoom && this.#peerReads && !isHeld;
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

  /** Ends the stream. `notAppended`: no message after the last answer is in the log. */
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
    this.#options.inFlight.forget(this);
    this.#receiver.onClose();
  }
}
