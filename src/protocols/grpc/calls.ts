import type { handleUnaryCall, sendUnaryData, ServerUnaryCall } from "@grpc/grpc-js";
import { GRPC_STATUS, toServiceError, WIRE_STATUS } from "#api/codecs";
import type { ServiceStatus } from "#api/codecs";
import { isError, ProglogError } from "#base";
import type { AppendOrigin, Observer } from "#base";
import { failureOf } from "#server/service";
import { clientOf, openCallOf, subjectOf } from "./open-call.ts";

export type UnaryCall = ServerUnaryCall<Buffer, Buffer>;

/** Converts a caught error to the status of a call, and logs internal errors. */
export type StatusOf = (
  caught: unknown,
  call: Pick<UnaryCall, "getHost" | "getPath">,
) => ServiceStatus;

export function statusWith(observer: Observer): StatusOf {
  return (caught, call) => {
    const failure = failureOf(caught);
    if (WIRE_STATUS[failure.code].grpc === GRPC_STATUS.INTERNAL) {
      const { cause, code, message } = failure;
      const stack = isError(cause) ? cause.stack : undefined;
      observer.log("error", "grpc.request-failed", {
        method: call.getPath(),
        code,
        error: stack ?? message,
      });
    }
    return toServiceError(openCallOf(call)?.access?.shown(failure) ?? failure);
  };
}

type UnaryHandler = (request: Buffer, call: UnaryCall) => Promise<Buffer> | Buffer;

/** Creates the handler of a unary method. A thrown error becomes the status of the call. */
export function unary(statusOf: StatusOf, handle: UnaryHandler): handleUnaryCall<Buffer, Buffer> {
  return unaryCounted(statusOf, async (request, call) =>
    counted(call, await handle(request, call)),
  );
}

/** Charges a response to the memory meter until the call has ended. */
export function counted(call: UnaryCall, bytes: Buffer): Buffer {
  openCallOf(call)?.holdResponse(bytes.length);
  return bytes;
}

/** Like `unary`, but the handler must charge its response to the memory meter itself, by calling `counted`. */
export function unaryCounted(
  statusOf: StatusOf,
  handle: UnaryHandler,
): handleUnaryCall<Buffer, Buffer> {
  return (call, callback) => {
    void reply(statusOf, handle, call, callback);
  };
}

async function reply(
  statusOf: StatusOf,
  handle: UnaryHandler,
  call: UnaryCall,
  callback: sendUnaryData<Buffer>,
): Promise<void> {
  let bytes: Buffer;
  try {
    bytes = await handle(call.request, call);
  } catch (caught) {
    callback(statusOf(caught, call));
    return;
  }
  callback(null, bytes);
}

/**
 * A cheaper form of `unary` for the most frequent method: `ask` starts the operation, and `encode` serializes its
 * result just before it is sent. This needs one promise per call. Async functions would create four, which would all
 * stay in memory until the fsync. The response must be short, because it is not charged to the memory meter.
 */
export function unaryInSteps<T>(
  statusOf: StatusOf,
  ask: (request: Buffer, call: UnaryCall) => Promise<T>,
  encode: (result: T) => Buffer,
): handleUnaryCall<Buffer, Buffer> {
  return (call, callback) => {
    const fail = (caught: unknown): void => callback(statusOf(caught, call));
    let asked: Promise<T>;
    try {
      asked = ask(call.request, call);
    } catch (caught) {
      fail(caught);
      return;
    }
    const reply = (handle: T): void => {
      let bytes: Buffer;
      try {
        bytes = encode(handle);
      } catch (caught) {
        fail(caught);
        return;
      }
      callback(null, bytes);
    };
    asked.then(reply, fail);
  };
}

interface Cancellable {
  readonly cancelled: boolean;
  on(event: "cancelled", listener: () => void): unknown;
}

/** Aborted when the client cancels, disconnects, or its deadline passes. */
export function signalOf(call: Cancellable): AbortSignal {
  const controller = new AbortController();
  const abort = (): void => controller.abort(new ProglogError("CANCELLED", "the call has ended"));
  if (call.cancelled) abort();
  else call.on("cancelled", abort);
  return controller.signal;
}

/** Creates the signal on first use, because for many calls the signal would cost more than the call itself. */
export function lazySignalOf(call: Cancellable): () => AbortSignal {
  let signal: AbortSignal | undefined;
  return () => (signal ??= signalOf(call));
}

interface Call {
  getHost(): string;
  getPeer(): string;
  getDeadline(): Date | number;
}

/** Identifies the client that sent an append. Its principal is rarely needed, so it is looked up lazily. */
export class CallOrigin implements AppendOrigin {
  readonly #call: Call;
  #subject: string | undefined;
  #connection: string | undefined;

  constructor(call: Call) {
    this.#call = call;
  }

  get subject(): string {
    this.#subject ??= subjectOf(this.#call);
    return this.#subject;
  }

  get clientId(): string | undefined {
    return clientOf(this.#call)?.clientId;
  }

  get connection(): string {
    return (this.#connection ??= this.#call.getPeer());
  }

  get deadlineMs(): number | undefined {
    const deadline = Number(this.#call.getDeadline());
    return Number.isFinite(deadline) ? deadline : undefined;
  }
}
