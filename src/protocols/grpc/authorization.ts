import { constants } from "node:http2";
import { status } from "@grpc/grpc-js";
import { CLUSTER_METHODS, LOG_METHODS, toServiceError } from "#api/codecs";
import { METHOD_NAMES, METHODS } from "#api/methods";
import { ProglogError, withFields } from "#base";
import { isAboutToken, permissionOfMethod } from "#server/service";
import type { CallAccess, Gate } from "#server/service";
import type { GrpcConnections } from "./connections.ts";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next, Status } from "./intercepted-call.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import type { OpenCall } from "./open-call.ts";

/** The unary methods that change something. Once begun, they get their response even if their token ends. */
const CHANGING: ReadonlySet<string> = new Set([
  ...(["Produce", "ProduceAll", "Schedule", "CreateProducer", "Work"] as const).map(
    (name) => LOG_METHODS[name].path,
  ),
  ...METHOD_NAMES.filter((name) => METHODS[name].changes).map((name) => CLUSTER_METHODS[name].path),
]);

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
    if (rejection !== undefined) {
      beginning?.discardRequest();
      return new RejectedCall(call, rejection);
    }
    if (beginning !== undefined) beginning.access = access;
    if (beginning === undefined || permission === undefined || permission.scope === "none") {
      return call;
    }
    if (requestStream || responseStream) {
      return new RevocableStream(call, beginning, (revoke) => gate.watch(access, revoke));
    }
    const rechecked = new RecheckedCall(call, access, !permission.actions.includes("produce"));
    if (access.caller.onEnd !== undefined) rechecked.endWithToken(CHANGING.has(path));
    return rechecked;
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
  #isChange = false;
  #unsubscribe: (() => void) | undefined;

  constructor(next: Next, access: CallAccess, appendsNothing: boolean) {
    super(next);
    this.#access = access;
    this.#appendsNothing = appendsNothing;
  }

  /** Ends the call as soon as the caller's token ends. A change is ended only until its request is complete. */
  endWithToken(isChange: boolean): void {
    this.#isChange = isChange;
    this.#unsubscribe = this.#access.caller.onEnd?.((error) => this.#reject(error));
  }

  override onCancel(): void {
    this.#unsubscribe?.();
    super.onCancel();
  }

  override onReceiveMessage(message: unknown): void {
    if (!this.#rejectIfRevoked("asked")) super.onReceiveMessage(message);
  }

  override onReceiveHalfClose(): void {
    if (this.#isChange) this.#unsubscribe?.();
    if (!this.#isRejected) super.onReceiveHalfClose();
  }

  override sendMessage(message: Buffer, callback: () => void): void {
    if (this.#isRejected || (this.#appendsNothing && this.#rejectIfRevoked("answered"))) return;
    this.#unsubscribe?.();
    super.sendMessage(message, callback);
  }

  override sendStatus(sent: Status): void {
    this.#unsubscribe?.();
    if (!this.#isRejected) super.sendStatus(sent);
  }

  #rejectIfRevoked(stage: Stage): boolean {
    if (this.#isRejected) return true;
    const rejection = this.#access.rejectionAfterWait();
    if (rejection === undefined) return false;
    // If the response is ready, the handler has already run, and an admin request may have changed state. Drop
    // `notAppended` from the error in that case, because it would tell the client that nothing happened.
    const { code, message } = rejection;
    this.#reject(stage === "asked" ? rejection : new ProglogError(code, message));
    return true;
  }

  #reject(error: ProglogError): void {
    this.sendStatus(statusOf(error));
    this.#isRejected = true;
  }
}

/** A stream that is ended when its permission is revoked, or its token ends. */
class RevocableStream extends InterceptedCall {
  readonly #open: OpenCall;
  readonly #leave: () => void;

  constructor(
    next: Next,
    open: OpenCall,
    receive: (revoke: (error: ProglogError) => void) => () => void,
  ) {
    super(next);
    this.#open = open;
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
   * keep the stream open. The stream is therefore reset after `revokedLingerMs`. If only its token has ended, the
   * requests that have begun first get their responses, for as long as a shutdown would wait for them.
   *
   * So do those of a pooled stream, which stands for separate calls. It ends without the error, because its next
   * request may be for a topic that is still allowed.
   */
  #revoke(error: ProglogError): void {
    const { stream, stopReading, pooled } = this.#open;
    const stopsReading = stopReading !== undefined && isAboutToken(error);
    const isGraceful = stopsReading || pooled !== undefined;
    const { code, message, details } = error;
    if (stopsReading) stopReading(new ProglogError(code, message, { details, notAppended: true }));
    else if (pooled !== undefined) pooled.end(error);
    else super.sendStatus(statusOf(error));
    const timer = setTimeout(
      () => stream.close(constants.NGHTTP2_CANCEL),
      isGraceful ? serviceLimits.drainTimeoutMs : serviceLimits.revokedLingerMs,
    );
    stream.once("close", () => clearTimeout(timer));
  }
}
