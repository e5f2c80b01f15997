import type { AppendAnswer, ProglogError } from "../base/index.ts";
import { failureOf } from "../service/index.ts";
import { ProduceCall } from "./produce-call.ts";
import type { DuplexCall, ProduceCallOptions } from "./produce-call.ts";
import type { AppendMethod } from "./produce.ts";

export interface ProduceStreamOptions extends ProduceCallOptions {
  readonly appends: AppendMethod;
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
 * One stream of appends. Requests are proposed as they arrive, and answered in order.
 *
 * After a failure no further request is proposed. The stream ends only when all proposed requests
 * have an outcome, because only then is it known whether anything after the last answer is in the
 * log. It ends with the error of the first unanswered request. `notAppended` is set if that request
 * and all later ones were rejected.
 */
export class ProduceStream {
  readonly #call: ProduceCall;
  readonly #appends: AppendMethod;
  /** The unanswered requests, in order. */
  #first: Slot | undefined;
  #last: Slot | undefined;
  #unsettled = 0;

  constructor(call: DuplexCall, options: ProduceStreamOptions) {
    this.#appends = options.appends;
    this.#call = new ProduceCall(call, options, {
      stream: { inflatedBytes: 0 },
      onMessage: (request) => this.#receive(request),
      onEnd: () => this.#answer(),
      onClose: () => {
        this.#first = undefined;
        this.#last = undefined;
        options.onClose(this);
      },
    });
  }

  /** Stops proposing requests. Proposed ones are still answered. */
  stop(error: ProglogError): void {
    if (this.#call.isOpen) this.#refuse(error, 0);
  }

  #receive(request: Buffer): void {
    let proposed: Promise<AppendAnswer>;
    try {
      proposed = this.#appends.propose(request, this.#call.caller);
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
        this.#call.stopReading();
        this.#settle(slot);
      },
    );
    this.#call.readOrHold();
  }

  #enter(bytes: number): Slot {
    const slot: Slot = { bytes, answer: undefined, error: undefined, next: undefined };
    if (this.#last === undefined) this.#first = slot;
    else this.#last.next = slot;
    this.#last = slot;
    this.#call.count(bytes);
    return slot;
  }

  /** Adds a request that was never proposed at its place in the order. */
  #refuse(error: ProglogError, bytes: number): void {
    this.#enter(bytes).error = error;
    this.#call.release(bytes);
    this.#call.stopReading();
    this.#answer();
  }

  #settle(slot: Slot): void {
    this.#unsettled -= 1;
    this.#call.release(slot.bytes);
    if (slot === this.#first || this.#unsettled === 0) this.#answer();
  }

  /** Sends the answers that are next in order. Ends the stream if all requests have an outcome. */
  #answer(): void {
    if (this.#call.isClosed) return;
    while (this.#first?.answer !== undefined) {
      const { answer, bytes, next } = this.#first;
      this.#first = next;
      if (next === undefined) this.#last = undefined;
      this.#call.answer(bytes, this.#appends.encode(answer));
    }
    if (this.#call.isOpen) this.#call.readOrHold();
    else if (this.#unsettled === 0) this.#end();
  }

  #end(): void {
    let notAppended = true;
    for (let slot = this.#first; slot !== undefined; slot = slot.next) {
      if (slot.error?.notAppended !== true) notAppended = false;
    }
    this.#call.end(this.#first?.error, notAppended);
  }
}
