import { constants } from "node:http2";
import { ServerInterceptingCall, status } from "@grpc/grpc-js";
import type { Metadata, ServerInterceptingCallInterface, ServerInterceptor } from "@grpc/grpc-js";
import { toServiceError } from "#protocols/api";
import { ProglogError, withFields } from "#base";
import { permissionOfMethod } from "#server/service";
import type { CallAccess, Gate } from "#server/service";
import type { GrpcConnections } from "./connections.ts";
import * as limits from "./limits.ts";
import type { OpenCall } from "./open-call.ts";

type Listener = Parameters<ServerInterceptingCallInterface["start"]>[0];
type Status = Parameters<ServerInterceptingCallInterface["sendStatus"]>[0];

/** Checks the permission of each call, and ends open calls when it is revoked. */
export function authorizing(gate: Gate, connections: GrpcConnections): ServerInterceptor {
  return ({ path, requestStream, responseStream }, call) => {
    const { beginning } = connections;
    const permission = permissionOfMethod(path);
    const access = gate.accessOf(beginning?.connection.caller, permission, path);
    // Headers name no topic or group, so the handlers check those.
    const refusal = access.refusalAtStart();
    if (refusal !== undefined) return new RefusedCall(call, refusal);
    if (beginning !== undefined) beginning.access = access;
    if (beginning === undefined || permission === undefined || permission.scope === "none") {
      return call as unknown as ServerInterceptingCall;
    }
    if (requestStream || responseStream) {
      return new RevocableStream(call, beginning.stream, (revoke) => gate.watch(access, revoke));
    }
    return new RecheckedCall(call, access, !permission.actions.includes("produce"));
  };
}

/** The request has arrived, or its answer is ready. */
type Stage = "asked" | "answered";

/** Converts the code to the enum of grpc-js, which has the same values. */
function statusOf(error: ProglogError): Status {
  const { code, ...rest } = toServiceError(error);
  return withFields(rest, { code: status[status[code] as keyof typeof status] });
}

const NO_LISTENER: Listener = {
  onReceiveMetadata: () => undefined,
  onReceiveMessage: () => undefined,
  onReceiveHalfClose: () => undefined,
  onCancel: () => undefined,
};

/** Rejects the call at once, without calling its handler. */
class RefusedCall extends ServerInterceptingCall {
  readonly #next: ServerInterceptingCallInterface;
  readonly #refusal: ProglogError;

  constructor(next: ServerInterceptingCallInterface, refusal: ProglogError) {
    super(next);
    this.#next = next;
    this.#refusal = refusal;
  }

  override start(): void {
    this.#next.start(NO_LISTENER);
    this.#next.sendStatus(statusOf(this.#refusal));
  }
}

/**
 * A call with one request. Its permission may be revoked before the request has arrived, or before
 * the record that it waits for is there. After an append the answer is sent in any case.
 */
class RecheckedCall extends ServerInterceptingCall {
  readonly #next: ServerInterceptingCallInterface;
  readonly #access: CallAccess;
  /** True for methods that append no records, including operators' changes. */
  readonly #appendsNothing: boolean;
  #isRefused = false;

  constructor(next: ServerInterceptingCallInterface, access: CallAccess, appendsNothing: boolean) {
    super(next);
    this.#next = next;
    this.#access = access;
    this.#appendsNothing = appendsNothing;
  }

  override start(listener: Listener): void {
    this.#next.start({
      onReceiveMetadata: (metadata) => listener.onReceiveMetadata(metadata),
      onReceiveMessage: (message) => {
        if (!this.#refuses("asked")) listener.onReceiveMessage(message);
      },
      onReceiveHalfClose: () => {
        if (!this.#isRefused) listener.onReceiveHalfClose();
      },
      onCancel: () => listener.onCancel(),
    });
  }

  override sendMetadata(metadata: Metadata): void {
    this.#next.sendMetadata(metadata);
  }

  override sendMessage(message: Buffer, callback: () => void): void {
    if (this.#appendsNothing && this.#refuses("answered")) return;
    this.#next.sendMessage(message, callback);
  }

  override sendStatus(sent: Status): void {
    if (!this.#isRefused) this.#next.sendStatus(sent);
  }

  #refuses(stage: Stage): boolean {
    const refusal = this.#access.refusalAfterWait();
    if (refusal === undefined) return false;
    this.#isRefused = true;
    // When the answer is ready, the request has been carried out. An operator's request may have
    // changed something, so `notAppended` must not be set.
    const { code, message } = refusal;
    const reported = stage === "asked" ? refusal : new ProglogError(code, message);
    this.#next.sendStatus(statusOf(reported));
    return true;
  }
}

/** A stream that is ended when its permission is revoked. */
class RevocableStream extends ServerInterceptingCall {
  readonly #next: ServerInterceptingCallInterface;
  readonly #stream: OpenCall["stream"] | undefined;
  readonly #leave: () => void;

  constructor(
    next: ServerInterceptingCallInterface,
    stream: OpenCall["stream"] | undefined,
    receive: (revoke: (error: ProglogError) => void) => () => void,
  ) {
    super(next);
    this.#next = next;
    this.#stream = stream;
    this.#leave = receive((error) => this.#revoke(error));
  }

  override start(listener: Listener): void {
    this.#next.start({
      onReceiveMetadata: (metadata) => listener.onReceiveMetadata(metadata),
      onReceiveMessage: (message) => listener.onReceiveMessage(message),
      onReceiveHalfClose: () => listener.onReceiveHalfClose(),
      onCancel: () => {
        this.#leave();
        listener.onCancel();
      },
    });
  }

  override sendStatus(sent: Status): void {
    this.#leave();
    this.#next.sendStatus(sent);
  }

  /**
   * The status follows the messages that were sent before. If the client does not read it in time,
   * the stream is closed.
   */
  #revoke(error: ProglogError): void {
    const stream = this.#stream;
    this.#next.sendStatus(statusOf(error));
    const timer = setTimeout(() => stream?.close(constants.NGHTTP2_CANCEL), limits.revokedLingerMs);
    stream?.once("close", () => clearTimeout(timer));
  }
}
