import type { ServerDuplexStream } from "@grpc/grpc-js";
import { ProglogError } from "../base/index.ts";
import type { AppendAnswer } from "../base/index.ts";
import { failureOf } from "../service/index.ts";
import { CallOrigin } from "./calls.ts";
import type { StatusOf, SubjectAt } from "./calls.ts";
import * as limits from "./limits.ts";
import { openCallOf } from "./open-call.ts";
import type { AppendCaller, AppendMethod, ReadStream } from "./produce.ts";

type Call = ServerDuplexStream<Buffer, Buffer>;

/** A stream of appends whose reading can be paused. */
interface Held {
  readOrHold(): void;
}

/** The bytes of unanswered requests in all streams of a server, which limits them together. */
export class InFlightBytes {
  #bytes = 0;
  readonly #held = new Set<Held>();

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
    for (const stream of held) stream.readOrHold();
  }

  hold(stream: Held): void {
    this.#held.add(stream);
  }

  forget(stream: Held): void {
    this.#held.delete(stream);
  }
}

export interface ProduceStreamOptions {
  readonly appends: AppendMethod;
  readonly inFlight: InFlightBytes;
  readonly statusOf: StatusOf;
  readonly subjectAt: SubjectAt;
  readonly onClose: (stream: ProduceStream) => void;
}

/** One request of a stream, from its arrival to its answer. */
interface Slot {
  readonly bytes: number;
  answer: AppendAnswer | undefined;
  error: ProglogError | undefined;
  next: Slot | undefined;
}

/**
 * One stream of appends. Requests are proposed as they arrive, and answered in order. Reading
 * pauses while too many are unanswered, or while the client does not read its answers.
 *
 * After a failure no further request is proposed. The stream ends only when all proposed requests
 * have an outcome, because only then is it known whether anything after the last answer is in the
 * log. It ends with the error of the first unanswered request. `notAppended` is set if that request
 * and all later ones were rejected.
 */
export class ProduceStream {
  readonly #call: Call;
  readonly #appends: AppendMethod;
  readonly #inFlight: InFlightBytes;
  readonly #statusOf: StatusOf;
  readonly #onClose: (stream: ProduceStream) => void;
  /** The unanswered requests, in order. */
  #first: Slot | undefined;
  #last: Slot | undefined;
  #count = 0;
  #bytes = 0;
  /** Tells the log which appends belong together, so that none is appended after a failed one. */
  readonly #stream: ReadStream = { inflatedBytes: 0 };
  readonly #caller: AppendCaller;
  #reading = true;
  #peerReads = true;
  #unsettled = 0;
  #state: "open" | "failed" | "ended" | "closed" = "open";

  constructor(call: Call, options: ProduceStreamOptions) {
    this.#call = call;
    this.#appends = options.appends;
    this.#inFlight = options.inFlight;
    this.#statusOf = options.statusOf;
    this.#onClose = options.onClose;
    const origin = new CallOrigin(call, options.subjectAt);
    this.#caller = { stream: this.#stream, origin, access: openCallOf(call)?.access };
    call.on("data", (request: Buffer) => {
      this.#receive(request);
    });
    call.on("end", () => {
      if (this.#state === "open") this.#state = "ended";
      this.#answer();
    });
    call.on("drain", () => {
      this.#peerReads = true;
      this.readOrHold();
    });
    call.on("cancelled", () => {
      this.#close();
    });
    this.readOrHold();
  }

  /** Stops proposing requests. Proposed ones are still answered. */
  stop(error: ProglogError): void {
    if (this.#state === "open") this.#refuse(error, 0);
  }

  /** Reads requests while there is memory for them. */
  readOrHold(): void {
    if (this.#state !== "open") return;
    const held = this.#inFlight.full;
    if (held) this.#inFlight.hold(this);
    // Reading resumes only after half of the limit is answered, so that it does not stop and start
    // for each request.
    const share = this.#reading ? 1 : 0.5;
    const room =
      this.#count < share * limits.streamInFlightMax &&
      this.#bytes < share * limits.streamInFlightBytesMax &&
      this.#stream.inflatedBytes < share * limits.streamInflatedBytesMax;
    const reading = room && this.#peerReads && !held;
    if (reading === this.#reading) return;
    this.#reading = reading;
    if (reading) this.#call.resume();
    else this.#call.pause();
  }

  #receive(request: Buffer): void {
    if (this.#state !== "open") return;
    let proposed: Promise<AppendAnswer>;
    try {
      proposed = this.#appends.propose(request, this.#caller);
    } catch (caught) {
      this.#refuse(failureOf(caught), request.length);
      return;
    }
    const slot = this.#enter(request.length);
    this.#unsettled += 1;
    proposed.then(
      (answer) => {
        slot.answer = answer;
        this.#settle(slot);
      },
      (caught: unknown) => {
        slot.error = failureOf(caught);
        this.#fail();
        this.#settle(slot);
      },
    );
    this.readOrHold();
  }

  #enter(bytes: number): Slot {
    const slot: Slot = { bytes, answer: undefined, error: undefined, next: undefined };
    if (this.#last === undefined) this.#first = slot;
    else this.#last.next = slot;
    this.#last = slot;
    this.#count += 1;
    this.#bytes += bytes;
    this.#inFlight.add(bytes);
    return slot;
  }

  /** Adds a request that was never proposed at its place in the order. */
  #refuse(error: ProglogError, bytes: number): void {
    this.#enter(bytes).error = error;
    this.#inFlight.release(bytes);
    this.#fail();
    this.#answer();
  }

  #fail(): void {
    if (this.#state !== "open" && this.#state !== "ended") return;
    this.#state = "failed";
    this.#call.pause();
  }

  #settle(slot: Slot): void {
    this.#unsettled -= 1;
    this.#inFlight.release(slot.bytes);
    if (slot === this.#first || this.#unsettled === 0) this.#answer();
  }

  /** Sends the answers that are next in order. Ends the stream if all requests have an outcome. */
  #answer(): void {
    if (this.#state === "closed") return;
    while (this.#first?.answer !== undefined) {
      const { answer, bytes } = this.#first;
      this.#leave(this.#first);
      if (!this.#call.write(this.#appends.encode(answer))) this.#peerReads = false;
      this.#bytes -= bytes;
    }
    if (this.#unsettled > 0 || this.#state === "open") this.readOrHold();
    else this.#end();
  }

  #leave(slot: Slot): void {
    this.#first = slot.next;
    if (slot.next === undefined) this.#last = undefined;
    this.#count -= 1;
  }

  #end(): void {
    const error = this.#first?.error;
    let notAppended = true;
    for (let slot = this.#first; slot !== undefined; slot = slot.next) {
      if (slot.error?.notAppended !== true) notAppended = false;
    }
    this.#close();
    if (error === undefined) {
      this.#call.end();
      return;
    }
    const { code, message, details, cause } = error;
    const reported = new ProglogError(code, message, { details, notAppended, cause });
    this.#call.emit("error", this.#statusOf(reported, this.#call));
  }

  #close(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#first = undefined;
    this.#last = undefined;
    this.#inFlight.forget(this);
    this.#onClose(this);
  }
}
