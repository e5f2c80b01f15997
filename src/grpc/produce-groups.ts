import { decodeProduceGroup, encodeProduceGroupResult } from "../api/index.ts";
import type { ProduceResult } from "../api/index.ts";
import type { ProglogError } from "../base/index.ts";
import { failureOf } from "../service/index.ts";
import { openCallOf } from "./open-call.ts";
import { ProduceCall } from "./produce-call.ts";
import type { DuplexCall, ProduceCallOptions } from "./produce-call.ts";

export interface ProduceGroupsOptions extends ProduceCallOptions {
  readonly onClose: (stream: ProduceGroups) => void;
}

/**
 * One stream of groups of appends. Every request is a separate append: it has no order relative to
 * the others, and its failure does not end the stream. A group is answered when all of its requests
 * are.
 *
 * The stream ends only after every received group is answered. So when the stream ends, the client
 * knows that nothing else was appended.
 */
export class ProduceGroups {
  readonly #grpcCall: DuplexCall;
  readonly #call: ProduceCall;
  readonly #options: ProduceGroupsOptions;
  /** Why the server has stopped reading groups; undefined if the client has ended the stream. */
  #error: ProglogError | undefined;

  constructor(call: DuplexCall, options: ProduceGroupsOptions) {
    this.#grpcCall = call;
    this.#options = options;
    this.#call = new ProduceCall(call, options, {
      onMessage: (message) => this.#receive(message),
      onEnd: () => this.#endIfAnswered(),
      onClose: () => options.onClose(this),
    });
  }

  /** Stops reading groups. Received groups are still answered. */
  stop(error: ProglogError): void {
    if (!this.#call.isOpen) return;
    this.#error = error;
    this.#call.stopReading();
    this.#endIfAnswered();
  }

  #receive(message: Buffer): void {
    let group;
    try {
      group = decodeProduceGroup(message);
    } catch (caught) {
      this.stop(failureOf(caught));
      return;
    }
    const { id, parts } = group;
    openCallOf(this.#grpcCall)?.access?.beginRequest();
    this.#call.count(message.length);
    const results: ProduceResult[] = [];
    let unsettled = parts.length;
    const settle = (at: number, result: ProduceResult): void => {
      results[at] = result;
      unsettled -= 1;
      if (unsettled === 0) this.#answer(message.length, { id, parts: results });
    };
    for (const [at, request] of parts.entries()) {
      const { appends, statusOf } = this.#options;
      const fail = (caught: unknown): void => settle(at, statusOf(caught, this.#grpcCall));
      try {
        const proposed = appends.propose(request as Buffer, this.#call.caller);
        proposed.then((answer) => settle(at, appends.encode(answer)), fail);
      } catch (caught) {
        fail(caught);
      }
    }
    if (parts.length === 0) this.#answer(message.length, { id, parts: [] });
    this.#call.readOrHold();
  }

  #answer(bytes: number, result: Parameters<typeof encodeProduceGroupResult>[0]): void {
    this.#call.release(bytes);
    if (this.#call.isClosed) return;
    this.#call.answer(bytes, encodeProduceGroupResult(result));
    if (this.#call.isOpen) this.#call.readOrHold();
    else this.#endIfAnswered();
  }

  #endIfAnswered(): void {
    // No other groups were read, so nothing else was appended.
    if (this.#call.unanswered === 0) this.#call.end(this.#error, true);
  }
}
