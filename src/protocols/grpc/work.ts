/**
 * The gRPC handlers for `Work`, `Schedule` and their streams. These calls serve consumer groups, which the leader
 * manages.
 */
import {
  decodeScheduleRequest,
  decodeWorkRequest,
  encodeScheduleResponse,
  encodeWorkResponse,
} from "#api/codecs";
import type { ProglogError, WorkResponse } from "#base";
import { failureOf, isLargeRequest, workBudget } from "#server/service";
import type { WorkCalls } from "#server/service";
import { counted, lazySignalOf } from "./calls.ts";
import type { StatusOf, UnaryCall } from "./calls.ts";
import { openCallOf } from "./open-call.ts";
import type { DuplexCall } from "./produce-call.ts";

export function handleWork(work: WorkCalls, request: Buffer, call: UnaryCall): Promise<Buffer> {
  const open = openCallOf(call);
  return work.respond(decodeWorkRequest(request, workBudget()), {
    access: open?.access,
    client: open?.client,
    signal: lazySignalOf(call),
    holding: open,
    responseSlots: open?.connection.responseSlots,
    encode: (response) => counted(call, encodeWorkResponse(response)),
  });
}

export async function handleSchedule(
  work: WorkCalls,
  request: Buffer,
  call: UnaryCall,
): Promise<Buffer> {
  const open = openCallOf(call);
  const port = {
    access: open?.access,
    client: open?.client,
    signal: lazySignalOf(call),
    holding: open,
  };
  return encodeScheduleResponse(await work.schedule(decodeScheduleRequest(request), port));
}

export interface WorkStreamOptions {
  readonly method: "Work" | "Schedule";
  readonly work: WorkCalls;
  readonly statusOf: StatusOf;
  readonly onClose: (stream: WorkStream) => void;
}

/**
 * A sequence of `Work` or `Schedule` calls. The next request is read only after the previous response is sent, so a
 * stream holds as much memory as one call. An error ends the stream.
 */
export class WorkStream {
  readonly #call: DuplexCall;
  readonly #options: WorkStreamOptions;
  readonly #signal: () => AbortSignal;
  #isResponding = false;
  /**
   * Set once the stream is ending, after which new requests are ignored. `error` is absent if the client ended the
   * stream normally.
   */
  #ending: { readonly error?: ProglogError } | undefined;
  #isClosed = false;

  constructor(call: DuplexCall, options: WorkStreamOptions) {
    this.#call = call;
    this.#options = options;
    this.#signal = lazySignalOf(call);
    call.on("data", (request: Buffer) => {
      if (this.#ending === undefined) void this.#serve(request);
    });
    call.on("end", () => this.#end({}));
    call.on("cancelled", () => this.#close());
  }

  /** Ends the stream. A request in progress still gets its response. */
  stop(error: ProglogError): void {
    this.#end({ error });
  }

  async #serve(request: Buffer): Promise<void> {
    const call = this.#call;
    const open = openCallOf(call);
    let heldBytes = 0;
    let responseBytes = 0;
    const hold = (bytes: number): void => {
      heldBytes += bytes;
      open?.hold(bytes);
    };
    this.#isResponding = true;
    call.pause();
    hold(request.length);
    open?.access?.beginRequest();
    const held = (bytes: Buffer): Buffer => {
      responseBytes = bytes.length;
      open?.holdResponse(responseBytes);
      return bytes;
    };
    const { method, work } = this.#options;
    const port = {
      access: open?.access,
      client: open?.client,
      signal: this.#signal,
      holding: { hold },
      responseSlots: open?.connection.responseSlots,
      encode: (response: WorkResponse) => held(encodeWorkResponse(response)),
    };
    try {
      const encoded =
        method === "Work"
          ? await work.respond(decodeWorkRequest(request, workBudget()), port)
          : held(encodeScheduleResponse(await work.schedule(decodeScheduleRequest(request), port)));
      if (!this.#isClosed) await new Promise((resolve) => call.write(encoded, resolve));
    } catch (caught) {
      this.#ending = { error: failureOf(caught) };
    }
    if (isLargeRequest(request.length)) open?.endLarge();
    open?.hold(-heldBytes);
    open?.holdResponse(-responseBytes);
    this.#isResponding = false;
    if (this.#ending === undefined) call.resume();
    else this.#end(this.#ending);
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
