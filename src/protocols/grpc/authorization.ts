import { constants } from "node:http2";
import { status } from "@grpc/grpc-js";
import { toServiceError } from "#api/codecs";
import { ProglogError, withFields } from "#base";
import { permissionOfMethod } from "#server/service";
import type { CallAccess, Gate } from "#server/service";
import type { GrpcConnections } from "./connections.ts";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next, Status } from "./intercepted-call.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import type { OpenCall } from "./open-call.ts";

/**
 * Returns an interceptor that checks each call's permission, and fails an open call if the client loses that
 * permission.
 */
export function authorizing(gate: Gate, connections: GrpcConnections): Interceptor {
  return ({ path, requestStream, responseStream }, call) => {
    const { beginning } = connections;
    const permission = permissionOfMethod(path);
    const access = gate.accessOf(beginning?.caller, permission, path);
    // This check cannot cover specific topics or groups, because only the request headers are available here. The
    // method's handler checks those permissions.
    const rejection = access.rejectionAtStart();
    if (rejection !== undefined) return new RejectedCall(call, rejection);
    if (beginning !== undefined) beginning.access = access;
    if (beginning === undefined || permission === undefined || permission.scope === "none") {
      return call;
    }
    if (requestStream || responseStream) {
      return new RevocableStream(call, beginning.stream, (revoke) => gate.watch(access, revoke));
    }
    return new RecheckedCall(call, access, !permission.actions.includes("produce"));
  };
}

/** When the permission is rechecked: after the request has arrived, or when its response is ready. */
type Stage = "asked" | "answered";

/** Converts an error to a gRPC status. Its numeric code is unchanged, but is retyped as the enum of grpc-js. */
function statusOf(error: ProglogError): Status {
  const { code, ...rest } = toServiceError(error);
  return withFields(rest, { code: status[status[code] as keyof typeof status] });
}

/** Rejects the call immediately, without calling its handler. */
class RejectedCall extends InterceptedCall {
  readonly #rejection: ProglogError;

  constructor(next: Next, rejection: ProglogError) {
    super(next);
    this.#rejection = rejection;
  }

  override start(): void {
    super.start(undefined);
    super.sendStatus(statusOf(this.#rejection));
  }
}

/**
 * A unary call that rechecks the client's permission when the request message arrives, and again before the response is
 * sent. The permission may have been revoked meanwhile, for example while a read waited for a record. An append is not
 * rechecked before its response, so the client always learns the result.
 */
class RecheckedCall extends InterceptedCall {
  readonly #access: CallAccess;
  /** True if the method appends no records. That includes admin methods, even though they change state. */
  readonly #appendsNothing: boolean;
  #isRejected = false;

  constructor(next: Next, access: CallAccess, appendsNothing: boolean) {
    super(next);
    this.#access = access;
    this.#appendsNothing = appendsNothing;
  }

  override onReceiveMessage(message: unknown): void {
    if (!this.#rejectIfRevoked("asked")) super.onReceiveMessage(message);
  }

  override onReceiveHalfClose(): void {
    if (!this.#isRejected) super.onReceiveHalfClose();
  }

  override sendMessage(message: Buffer, callback: () => void): void {
    if (this.#appendsNothing && this.#rejectIfRevoked("answered")) return;
    super.sendMessage(message, callback);
  }

  override sendStatus(sent: Status): void {
    if (!this.#isRejected) super.sendStatus(sent);
  }

  #rejectIfRevoked(stage: Stage): boolean {
    const rejection = this.#access.rejectionAfterWait();
    if (rejection === undefined) return false;
    this.#isRejected = true;
    // If the response is ready, the handler has already run, and an admin request may have changed state. Drop
    // `notAppended` from the error in that case, because it would tell the client that nothing happened.
    const { code, message } = rejection;
    const reported = stage === "asked" ? rejection : new ProglogError(code, message);
    super.sendStatus(statusOf(reported));
    return true;
  }
}

/** A stream that is ended when its permission is revoked. */
class RevocableStream extends InterceptedCall {
  readonly #stream: OpenCall["stream"];
  readonly #leave: () => void;

  constructor(
    next: Next,
    stream: OpenCall["stream"],
    receive: (revoke: (error: ProglogError) => void) => () => void,
  ) {
    super(next);
    this.#stream = stream;
    this.#leave = receive((error) => this.#revoke(error));
  }

  override onCancel(): void {
    this.#leave();
    super.onCancel();
  }

  override sendStatus(sent: Status): void {
    this.#leave();
    super.sendStatus(sent);
  }

  /**
   * Ends the stream with the error. The status is queued behind earlier messages, so a client that does not read could
   * keep the stream open. The stream is therefore reset after `revokedLingerMs`.
   */
  #revoke(error: ProglogError): void {
    const stream = this.#stream;
    super.sendStatus(statusOf(error));
    const timer = setTimeout(
      () => stream.close(constants.NGHTTP2_CANCEL),
      serviceLimits.revokedLingerMs,
    );
    stream.once("close", () => clearTimeout(timer));
  }
}
