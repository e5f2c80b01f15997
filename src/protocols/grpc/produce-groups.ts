import { decodeProduceGroup, encodeProduceGroupResult } from "#api/codecs";
import type { Group, ProduceResult } from "#api/codecs";
import { ProglogError } from "#base";
import { appendRecords, failureOf } from "#server/service";
import type { Topics } from "#server/service";
import { openCallOf } from "./open-call.ts";
import { ProduceCall } from "./produce-call.ts";
import type { DuplexCall, ProduceCallOptions } from "./produce-call.ts";
import { recordAppendOf } from "./produce.ts";

export interface ProduceGroupsOptions extends ProduceCallOptions {
  readonly topics: Topics;
  readonly onClose: (stream: ProduceGroupsCall) => void;
}

/**
 * A `ProduceGroups` stream. Every request is a separate append: it is unordered relative to the others, and its failure
 * does not end the stream. A group's response is sent when all of its requests have settled.
 *
 * The stream ends only after every received group has its response, so the client then knows that nothing else was
 * appended.
 */
export class ProduceGroupsCall {
  readonly #grpcCall: DuplexCall;
  readonly #call: ProduceCall;
  readonly #options: ProduceGroupsOptions;
  /** The error that made the server stop reading the stream; undefined if the client ended the stream. */
  #error: ProglogError | undefined;

  constructor(call: DuplexCall, options: ProduceGroupsOptions) {
    this.#grpcCall = call;
    this.#options = options;
    this.#call = new ProduceCall(call, options, {
      onMessage: (message) => this.#receive(message),
      onEnd: () => this.#endIfDrained(),
      onClose: () => options.onClose(this),
    });
  }

  /** Stops reading the stream. Request groups that were already received still get their responses. */
  stop(error: ProglogError): void {
    if (!this.#call.isOpen) return;
    this.#error = error;
    this.#call.stopReading();
    this.#endIfDrained();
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
    const { topics, statusOf } = this.#options;
    const { access, origin } = this.#call.caller;
    // The requests are decoded one at a time, because together they can have half a million headers.
    const appends = {
      length: parts.length,
      at: (position: number) => recordAppendOf(parts[position] as Uint8Array, access, topics),
    };
    void appendRecords(topics, appends, origin).then((outcomes) => {
      const results = outcomes.map((outcome) =>
        outcome instanceof ProglogError ? statusOf(outcome, this.#grpcCall) : outcome,
      );
      this.#respond(message.length, { id, parts: results });
    });
    this.#call.readOrHold();
  }

  #respond(bytes: number, result: Group<ProduceResult>): void {
    this.#call.release(bytes);
    if (this.#call.isClosed) return;
    this.#call.respond(bytes, encodeProduceGroupResult(result));
    if (this.#call.isOpen) this.#call.readOrHold();
    else this.#endIfDrained();
  }

  #endIfDrained(): void {
    // Every request group that was read has its response, so `notAppended` is true for any others that the client sent.
    if (this.#call.pendingCount === 0) this.#call.end(this.#error, true);
  }
}
