import { acceptingSeveral, encodeSeveral, splitProduceBatchRequest } from "#api/codecs";
import type { AppendResponse, ProglogError } from "#base";
import { failureOf, rejectionOf } from "#server/service";
import { ProduceCall } from "./produce-call.ts";
import type { DuplexCall, ProduceCallOptions } from "./produce-call.ts";
import type { AppendMethod } from "./produce.ts";

export interface ProduceStreamOptions extends ProduceCallOptions {
  readonly appends: AppendMethod;
  readonly onClose: (stream: ProduceStream) => void;
}

/** One request of a stream, from its arrival to its response. */
interface Slot {
  readonly bytes: number;
  result: AppendResponse | undefined;
  error: ProglogError | undefined;
  next: Slot | undefined;
}

/**
 * Handles one stream of appends. Requests are proposed as they arrive, and responses are sent in request order.
 *
 * Once a request fails, no more requests are proposed. The stream waits for the outcome of those already proposed, and
 * then ends with the error of the first failed request. The wait is needed to set `notAppended` correctly: the error
 * has that flag only if neither the failed request nor any later request can be in the log.
 *
 * One gRPC message can carry several requests. Each is handled as if it had arrived in its own message.
 */
export class ProduceStream {
  readonly #call: ProduceCall;
  readonly #appends: AppendMethod;
  /** A linked list of the requests that await a response, in arrival order. */
  #first: Slot | undefined;
  #last: Slot | undefined;
  #unsettled = 0;
  #hasResponded = false;
  /**
   * Whether to combine several responses into one message. Set once the client has sent several requests in one
   * message, which shows that it supports this format.
   */
  #joinsResponses = false;
  #willRespond = false;

  constructor(call: DuplexCall, options: ProduceStreamOptions) {
    this.#appends = options.appends;
    this.#call = new ProduceCall(call, options, {
      stream: { inflatedBytes: 0 },
      onMessage: (message) => this.#split(message),
      onEnd: () => this.#respond(),
      onClose: () => {
        this.#first = undefined;
        this.#last = undefined;
        options.onClose(this);
      },
    });
  }

  /** Stops proposing requests. Requests that were already proposed still get responses. */
  stop(error: ProglogError): void {
    if (this.#call.isOpen) this.#reject(error, 0);
  }

  #split(message: Buffer): void {
    let requests: Buffer[] | undefined;
    try {
      if (this.#appends.hasSeveral === true) requests = splitProduceBatchRequest(message);
    } catch (caught) {
      this.#reject(rejectionOf(caught), message.length);
      return;
    }
    if (requests === undefined) {
      this.#receive(message);
      return;
    }
    this.#joinsResponses = true;
    for (const request of requests) {
      this.#receive(request);
      if (this.#call.isReading) continue;
      // The stream has reached a limit, so put the unprocessed requests back. They are elements of the repeated
      // protobuf field `several`, so the remaining bytes form a valid message by themselves.
      const rest = message.subarray(request.byteOffset + request.length - message.byteOffset);
      if (this.#call.isOpen && rest.length > 0) this.#call.putBack(rest);
      return;
    }
  }

  #receive(request: Buffer): void {
    let proposed: Promise<AppendResponse>;
    try {
      proposed = this.#appends.propose(request, this.#call.caller);
    } catch (caught) {
      this.#reject(failureOf(caught), request.length);
      return;
    }
    const slot = this.#enter(request.length);
    this.#unsettled += 1;
    proposed.then(
      (result) => {
        slot.result = result;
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
    const slot: Slot = { bytes, result: undefined, error: undefined, next: undefined };
    if (this.#last === undefined) this.#first = slot;
    else this.#last.next = slot;
    this.#last = slot;
    this.#call.count(bytes);
    return slot;
  }

  /** Rejects a request without proposing it. Its error is queued behind the earlier requests. */
  #reject(error: ProglogError, bytes: number): void {
    this.#enter(bytes).error = error;
    this.#call.release(bytes);
    this.#call.stopReading();
    this.#respond();
  }

  #settle(slot: Slot): void {
    this.#unsettled -= 1;
    this.#call.release(slot.bytes);
    if (slot !== this.#first && this.#unsettled > 0) return;
    if (this.#joinsResponses) this.#respondSoon();
    else this.#respond();
  }

  /** Defers `#respond` to the next tick, so that one call handles all requests that were committed together. */
  #respondSoon(): void {
    if (this.#willRespond) return;
    this.#willRespond = true;
    process.nextTick(() => {
      this.#willRespond = false;
      this.#respond();
    });
  }

  /** Sends the responses that are next in order. Ends the stream if all requests have an outcome. */
  #respond(): void {
    if (this.#call.isClosed) return;
    const joined: Buffer[] = [];
    let joinedBytes = 0;
    while (this.#first?.result !== undefined) {
      const { result, bytes, next } = this.#first;
      // Unlink the slot: a finished slot in V8's old generation would keep all later slots alive.
      this.#first.next = undefined;
      this.#first = next;
      if (next === undefined) this.#last = undefined;
      if (this.#joinsResponses) {
        joined.push(this.#appends.encode(result));
        joinedBytes += bytes;
      } else {
        this.#send(bytes, this.#appends.encode(result), 1);
      }
    }
    if (joined.length > 0) this.#send(joinedBytes, encodeSeveral(joined), joined.length);
    if (this.#call.isOpen) this.#call.readOrHold();
    else if (this.#unsettled === 0) this.#end();
  }

  #send(requestBytes: number, message: Buffer, count: number): void {
    const isOffer = this.#appends.hasSeveral === true && !this.#hasResponded;
    this.#hasResponded = true;
    this.#call.respond(requestBytes, isOffer ? acceptingSeveral(message) : message, count);
  }

  #end(): void {
    let notAppended = true;
    for (let slot = this.#first; slot !== undefined; slot = slot.next) {
      if (slot.error?.notAppended !== true) notAppended = false;
    }
    this.#call.end(this.#first?.error, notAppended);
  }
}
