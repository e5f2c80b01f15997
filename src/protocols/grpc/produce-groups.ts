import { decodeProduceGroup, encodeProduceGroupResult } from "#api/codecs";
import type { Group, ProduceResult, ServiceStatus } from "#api/codecs";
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
 * Handles a `ProduceGroups` stream, in which each message carries a group of append requests. The requests are
 * independent: they may be appended in any order, and a failed one does not end the stream. Each group gets one
 * response, after all of its requests have settled.
 *
 * The server responds to every group that it has read before it ends the stream. The client can therefore conclude that
 * a group without a response was not appended.
 */
export class ProduceGroupsCall {
  readonly #grpcCall: DuplexCall;
  readonly #call: ProduceCall;
  readonly #options: ProduceGroupsOptions;
  /** The error that made the server stop reading the stream, if any. */
  #error: ProglogError | undefined;

  constructor(call: DuplexCall, options: ProduceGroupsOptions) {
    this.#grpcCall = call;
    this.#options = options;
    this.#call = new ProduceCall(call, options, {
      onMessage: (message) => this.#receive(message),
      onEnd: () => this.#endIfDrained(),
      onClose: () => options.onClose(this),
    });
    openCallOf(call)?.allowPooling({ end: () => this.stop() });
  }

  /** Stops reading the stream. Request groups that were already received still get their responses. */
  stop(error?: ProglogError): void {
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
    const { caller } = this.#call;
    // Decode each request only when it is needed. Decoding the whole group up front could create half a million record
    // headers at once.
    const appends = {
      length: parts.length,
      at: (position: number) => recordAppendOf(parts[position] as Uint8Array, caller, topics),
    };
    void appendRecords(topics, appends, caller.origin).then((outcomes) => {
      const results = outcomes.map((outcome) =>
        outcome instanceof ProglogError ? statusOf(outcome, this.#grpcCall) : outcome,
      );
      this.#respond(message, { id, parts: results });
    });
    this.#call.readOrHold();
  }

  #respond(request: Buffer, result: Group<ProduceResult>): void {
    this.#call.release(request.length);
    if (this.#call.isClosed) return;
    const open = openCallOf(this.#grpcCall);
    const response = encodeProduceGroupResult(result);
    open?.watcher?.responding(request, response, result.parts.find(isFailure));
    this.#call.respond(request.length, response);
    open?.responded();
    if (this.#call.isOpen) this.#call.readOrHold();
    else this.#endIfDrained();
  }

  #endIfDrained(): void {
    // Once every request group that the server read has its response, any remaining groups were never read. It is
    // therefore safe to report them as `notAppended`.
    if (this.#call.pendingCount === 0) this.#call.end(this.#error, true);
  }
}

function isFailure(result: ProduceResult): result is ServiceStatus {
  return !("baseOffset" in result);
}
