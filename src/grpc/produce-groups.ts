import type { ServerDuplexStream } from "@grpc/grpc-js";
import { decodeProduceGroup, encodeProduceGroupResult } from "../api/index.ts";
import type { ProduceResult } from "../api/index.ts";
import { ProglogError } from "../base/index.ts";
import { failureOf } from "../service/index.ts";
import { CallOrigin } from "./calls.ts";
import type { StatusOf, SubjectAt } from "./calls.ts";
import * as limits from "./limits.ts";
import { openCallOf } from "./open-call.ts";
import type { InFlightBytes } from "./produce-stream.ts";
import type { AppendCaller, AppendMethod } from "./produce.ts";

type Call = ServerDuplexStream<Buffer, Buffer>;

export interface ProduceGroupsOptions {
  readonly appends: AppendMethod;
  readonly inFlight: InFlightBytes;
  readonly statusOf: StatusOf;
  readonly subjectAt: SubjectAt;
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
  readonly #call: Call;
  readonly #options: ProduceGroupsOptions;
  readonly #caller: AppendCaller;
  #groups = 0;
  #bytes = 0;
  #isReading = true;
  #peerReads = true;
  /**
   * Set when no more groups are read: the client has ended the stream, or the server ends it with
   * `error`.
   */
  #end: { readonly error: ProglogError | undefined } | undefined;
  #isClosed = false;

  constructor(call: Call, options: ProduceGroupsOptions) {
    this.#call = call;
    this.#options = options;
    const origin = new CallOrigin(call, options.subjectAt);
    this.#caller = { origin, access: openCallOf(call)?.access };
    call.on("data", (message: Buffer) => this.#receive(message));
    call.on("end", () => this.#endWith(undefined));
    call.on("drain", () => {
      this.#peerReads = true;
      this.readOrHold();
    });
    call.on("cancelled", () => this.#close());
    this.readOrHold();
  }

  /** Stops reading groups. Received groups are still answered. */
  stop(error: ProglogError): void {
    this.#endWith(error);
  }

  /** Reads groups while there is memory for them. */
  readOrHold(): void {
    if (this.#end !== undefined || this.#isClosed) return;
    const { inFlight } = this.#options;
    if (inFlight.full) inFlight.hold(this);
    // Reading resumes only after half of the limit is answered, so that it does not stop and start
    // for each group.
    const share = this.#isReading ? 1 : 0.5;
    const hasRoom =
      this.#groups < share * limits.streamInFlightMax &&
      this.#bytes < share * limits.streamInFlightBytesMax;
    const isReading = hasRoom && this.#peerReads && !inFlight.full;
    if (isReading === this.#isReading) return;
    this.#isReading = isReading;
    if (isReading) this.#call.resume();
    else this.#call.pause();
  }

  #receive(message: Buffer): void {
    if (this.#end !== undefined || this.#isClosed) return;
    let group;
    try {
      group = decodeProduceGroup(message);
    } catch (caught) {
      this.#endWith(failureOf(caught));
      return;
    }
    const { id, parts } = group;
    openCallOf(this.#call)?.access?.beginRequest();
    this.#groups += 1;
    this.#bytes += message.length;
    this.#options.inFlight.add(message.length);
    const results: ProduceResult[] = [];
    let unsettled = parts.length;
    const settle = (at: number, result: ProduceResult): void => {
      results[at] = result;
      unsettled -= 1;
      if (unsettled === 0) this.#answer(message.length, { id, parts: results });
    };
    for (const [at, request] of parts.entries()) {
      const { appends } = this.#options;
      const fail = (caught: unknown): void => settle(at, this.#statusOf(caught));
      try {
        const proposed = appends.propose(request as Buffer, this.#caller);
        proposed.then((answer) => settle(at, appends.encode(answer)), fail);
      } catch (caught) {
        fail(caught);
      }
    }
    if (parts.length === 0) this.#answer(message.length, { id, parts: [] });
    this.readOrHold();
  }

  #answer(bytes: number, result: Parameters<typeof encodeProduceGroupResult>[0]): void {
    this.#groups -= 1;
    this.#bytes -= bytes;
    this.#options.inFlight.release(bytes);
    if (this.#isClosed) return;
    if (!this.#call.write(encodeProduceGroupResult(result))) this.#peerReads = false;
    if (this.#end === undefined) this.readOrHold();
    else this.#endIfAnswered();
  }

  #endWith(error: ProglogError | undefined): void {
    if (this.#end !== undefined || this.#isClosed) return;
    this.#end = { error };
    this.#call.pause();
    this.#endIfAnswered();
  }

  #endIfAnswered(): void {
    if (this.#groups > 0 || this.#isClosed) return;
    const error = this.#end?.error;
    this.#close();
    if (error === undefined) {
      this.#call.end();
      return;
    }
    // All received groups are answered, and no others were read.
    const { code, message, details, cause } = error;
    const reported = new ProglogError(code, message, { details, notAppended: true, cause });
    this.#call.emit("error", this.#statusOf(reported));
  }

  #statusOf(caught: unknown): ReturnType<StatusOf> {
    return this.#options.statusOf(caught, this.#call);
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#options.inFlight.forget(this);
    this.#options.onClose(this);
  }
}
