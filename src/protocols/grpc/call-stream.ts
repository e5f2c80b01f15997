import { onAbort } from "#base";
import type { ProglogError } from "#base";
import { failureOf, isLargeRequest } from "#server/service";
import type { Holding, LargeTurn } from "#server/service";
import { lazySignalOf } from "./calls.ts";
import type { StatusOf, UnaryCall } from "./calls.ts";
import { openCallOf } from "./open-call.ts";
import type { DuplexCall } from "./produce-call.ts";

/** What a handler needs for one request, whether that is a unary call or part of a stream. */
export interface RequestScope {
  readonly call: Pick<DuplexCall, "getHost">;
  /** Aborted when the call or the stream has ended. */
  readonly signal: () => AbortSignal;
  /** Charges memory until the response has been sent. */
  readonly holding: Pick<Holding, "hold" | "holdResponse" | "endLarge" | "keepTurn"> | undefined;
}

export interface CallStreamOptions {
  /** Must charge its response with `holdResponse`. */
  readonly respond: (request: Buffer, scope: RequestScope) => Promise<Buffer>;
  /** Set if the requests only wait. `stop` then abandons the one in progress. */
  readonly onlyWaits?: boolean;
  readonly statusOf: StatusOf;
  readonly onClose: (stream: CallStream) => void;
}

/**
 * A sequence of calls of one unary method. The next request is read only after the previous response is sent, so a
 * stream holds as much memory as one call. An error ends the stream.
 */
export class CallStream {
  readonly #call: DuplexCall;
  readonly #options: CallStreamOptions;
  readonly #signal: () => AbortSignal;
  #isResponding = false;
  /** Set once the stream is ending, after which new requests are ignored. Without `error`, it ends normally. */
  #ending: { readonly error?: ProglogError } | undefined;
  #isClosed = false;

  constructor(call: DuplexCall, options: CallStreamOptions) {
    this.#call = call;
    this.#options = options;
    this.#signal = lazySignalOf(call);
    call.on("data", (request: Buffer) => {
      if (this.#ending === undefined) void this.#serve(request);
    });
    call.on("end", () => this.#end({}));
    call.on("cancelled", () => this.#close());
    openCallOf(call)?.allowPooling({ end: (revoked) => this.#endPooled(revoked) });
  }

  /** Ends the stream. A request in progress still gets its response, unless it only waits. */
  stop(error: ProglogError): void {
    if (this.#options.onlyWaits === true) this.#isResponding = false;
    this.#end({ error });
  }

  #endPooled(revoked: ProglogError | undefined): void {
    const isWaiting = this.#isResponding && this.#options.onlyWaits === true;
    if (revoked !== undefined && isWaiting) this.stop(revoked);
    else this.#end({});
  }

  async #serve(request: Buffer): Promise<void> {
    const call = this.#call;
    const open = openCallOf(call);
    let heldBytes = 0;
    let responseBytes = 0;
    let hasRequestTurn = isLargeRequest(request.length);
    let responseTurn: LargeTurn | undefined;
    let forgetCancel: (() => void) | undefined;
    const holding = {
      hold: (bytes: number): void => {
        heldBytes += bytes;
        open?.hold(bytes);
      },
      holdResponse: (bytes: number): void => {
        responseBytes += bytes;
        open?.holdResponse(bytes);
      },
      endLarge: (): void => {
        if (hasRequestTurn) open?.endLarge();
        hasRequestTurn = false;
      },
      keepTurn: (turn: LargeTurn): void => {
        responseTurn = turn;
        // grpc-js does not call the callback of a write after the call has been cancelled.
        forgetCancel = onAbort(this.#signal(), () => turn.end());
      },
    };
    this.#isResponding = true;
    call.pause();
    holding.hold(request.length);
    open?.access?.beginRequest();
    try {
      const encoded = await this.#options.respond(request, { call, signal: this.#signal, holding });
      open?.watcher?.responding(request, encoded);
      if (!this.#isClosed) await new Promise((resolve) => call.write(encoded, resolve));
    } catch (caught) {
      this.#ending = { error: failureOf(caught) };
    }
    holding.endLarge();
    responseTurn?.end();
    forgetCancel?.();
    open?.hold(-heldBytes);
    open?.holdResponse(-responseBytes);
    this.#isResponding = false;
    if (this.#ending !== undefined) {
      this.#end(this.#ending);
      return;
    }
    call.resume();
    open?.responded();
  }

  #end(ending: { readonly error?: ProglogError }): void {
    const { error } = (this.#ending ??= ending);
    if (this.#isResponding || this.#isClosed) return;
    this.#close();
    if (error === undefined) this.#call.end();
    else this.#call.emit("error", this.#options.statusOf(error, this.#call));
  }

  #close(): void {
    this.#ending ??= {};
    this.#isClosed = true;
    this.#options.onClose(this);
  }
}

/** The scope of a unary call, which holds its memory until it ends. */
export function scopeOf(call: UnaryCall): RequestScope {
  return { call, signal: lazySignalOf(call), holding: openCallOf(call) };
}

/** Charges a response to the memory meter until it has been sent. */
export function held({ holding }: RequestScope, response: Buffer): Buffer {
  holding?.holdResponse(response.length);
  return response;
}
