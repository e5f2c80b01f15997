import { Metadata, status as grpcStatus } from "@grpc/grpc-js";
import { CLUSTER_METHODS, JOB_STREAM_METHODS, LOG_METHODS, toServiceError } from "#api/codecs";
import { RECORD_METHOD_NAMES } from "#api/methods";
import {
  freeBuffer,
  handedOverIn,
  ProglogError,
  THROTTLE_HEADER,
  THROTTLED_REASON,
  throttleNotice,
  withFields,
} from "#base";
import { QuotaTurn } from "#server/service";
import type { ClientSession, ClientTable, QuotaKey } from "#server/service";
import type { GrpcConnections } from "./connections.ts";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next, Status } from "./intercepted-call.ts";
import * as serviceLimits from "../../server/service/limits.ts";
import * as limits from "./limits.ts";
import { explainRejections } from "./message-size.ts";
import type { MessageDecoder, OpenCall } from "./open-call.ts";

/**
 * The quota for which the requests of a method wait. Read streams wait in `TailStream`, and the calls of workers in
 * `WorkCalls`, because their lease renewals must not.
 */
const QUOTA_KEYS: ReadonlyMap<string, QuotaKey> = new Map([
  ...Object.entries(LOG_METHODS).flatMap(([name, { path }]): [string, QuotaKey][] => {
    if (/^(Produce|Schedule)/.test(name)) return [[path, "producer_byte_rate"]];
    return /^(Consume|Search)$/.test(name) ? [[path, "consumer_byte_rate"]] : [];
  }),
  ...RECORD_METHOD_NAMES.map((name): [string, QuotaKey] => [
    CLUSTER_METHODS[name].path,
    "consumer_byte_rate",
  ]),
  [JOB_STREAM_METHODS.GetJobStream.path, "consumer_byte_rate"],
]);

/** Counts the calls in the client table, and delays those that exceed a quota. */
export class CallMeter {
  readonly #clients: ClientTable;
  readonly #connections: GrpcConnections;
  readonly #held = new Set<MeteredCall>();

  constructor(clients: ClientTable, connections: GrpcConnections) {
    this.#clients = clients;
    this.#connections = connections;
  }

  /** Must be the first interceptor, because only grpc-js's own call object has the decoder. It adds no object. */
  readonly findDecoder: Interceptor = (_method, call) => {
    const open = this.#connections.beginning;
    if (open !== undefined) open.decoder = (call as { decoder?: MessageDecoder }).decoder;
    return call;
  };

  /** Must precede `coalescing`, which expects no other writer beside the handler. */
  readonly interceptor: Interceptor = ({ path, responseStream }, call) => {
    // `explainRejections` needs grpc-js's own call object, so it works only if this interceptor is first in the chain.
    explainRejections(call, path);
    const open = this.#connections.beginning;
    // Health checks and reflection do not make a client.
    if (open === undefined || path.startsWith("/grpc.")) return call;
    const client = open.identify(this.#clients);
    return new MeteredCall(call, open, client, QUOTA_KEYS.get(path), responseStream, this.#held);
  };

  /** Passes the delayed requests to their handlers. Call it once those reject all requests, at shutdown. */
  releaseAll(): void {
    for (const call of [...this.#held]) call.release();
  }
}

/**
 * Holds a request until it is the client's turn. grpc-js reads no further message meanwhile, so HTTP/2's flow control
 * stops this stream, but not the other calls of the connection.
 */
class MeteredCall extends InterceptedCall {
  readonly #open: OpenCall;
  readonly #client: ClientSession;
  readonly #key: QuotaKey | undefined;
  readonly #isStream: boolean;
  readonly #allHeld: Set<MeteredCall>;
  #turn: QuotaTurn | undefined;
  #held: Buffer | undefined;
  #isOver = false;
  #cancelRejection: (() => void) | undefined;
  #notices: ThrottleNotices | undefined;
  /** When the handler got the request of a unary append. */
  #appendedAtMs: number | undefined;

  constructor(
    next: Next,
    open: OpenCall,
    client: ClientSession,
    key: QuotaKey | undefined,
    isStream: boolean,
    allHeld: Set<MeteredCall>,
  ) {
    super(next);
    this.#open = open;
    this.#client = client;
    this.#key = key;
    this.#isStream = isStream;
    this.#allHeld = allHeld;
    if (isStream) open.metered = this;
  }

  override startRead(): void {
    this.#open.isReadPending = true;
    super.startRead();
  }

  override onReceiveMessage(message: Buffer): void {
    this.#open.delivered();
    const key = this.#key;
    this.#client.count(1, message.length, 0);
    if (key === undefined || this.#isOver || this.#client.throttle(key) === undefined) {
      this.#pass(message);
      return;
    }
    this.#turn ??= new QuotaTurn(this.#client, key, () => this.release());
    if (this.#turn.take()) this.#pass(message);
    else this.#hold(message, key);
  }

  override sendMessage(message: Buffer, callback: () => void): void {
    this.#client.count(0, 0, message.length);
    super.sendMessage(message, callback);
    // grpc-js has copied the message, but keeps the original too until the copy is sent. The meter counts only one.
    if (message.length >= serviceLimits.responseBytesMin) {
      handedOverIn([message]).forEach(freeBuffer);
    }
  }

  override sendStatus(status: Status): void {
    if (
      this.#key === "consumer_byte_rate" &&
      status.code !== grpcStatus.OK &&
      this.#held === undefined
    ) {
      this.#client.chargeRead(0);
    }
    this.#end();
    super.sendStatus(status);
  }

  override onCancel(): void {
    this.#end();
    super.onCancel();
  }

  /** Called when a quota starts or stops delaying this stream. */
  setThrottled(isThrottled: boolean): void {
    if (this.#isOver || !this.#open.wantsNotices) return;
    this.#notices ??= new ThrottleNotices(this.#client, (notice, sent) =>
      super.sendMessage(notice, sent),
    );
    this.#notices.setThrottled(isThrottled);
  }

  release(): void {
    const message = this.#held;
    this.#turn?.take();
    this.#stopHolding();
    if (message !== undefined) this.#pass(message);
  }

  #pass(message: Buffer): void {
    if (this.#key === "producer_byte_rate") {
      this.#client.produced(message.length);
      if (!this.#isStream) this.#appendedAtMs = this.#client.clock.monotonic();
    }
    super.onReceiveMessage(message);
  }

  #hold(message: Buffer, key: QuotaKey): void {
    this.#held = message;
    this.#allHeld.add(this);
    if (this.#isStream) {
      this.#open.hold(message.length);
      this.#open.connection.throttledCalls.add(this.#open);
      this.setThrottled(true);
      return;
    }
    if (this.#open.wantsNotices) {
      const metadata = new Metadata();
      metadata.set(THROTTLE_HEADER, "1");
      super.sendMetadata(metadata);
    }
    const leftMs = Number(this.getDeadline()) - Date.now();
    if (leftMs === Infinity) return;
    const marginMs = Math.min(
      leftMs / 2,
      this.#open.wantsNotices ? limits.throttledRetryMarginMs : limits.throttledDeadlineMarginMs,
    );
    this.#cancelRejection = this.#client.clock.after(leftMs - marginMs, () => this.#reject(key));
  }

  #stopHolding(): void {
    const message = this.#held;
    if (message === undefined) return;
    this.#held = undefined;
    this.#allHeld.delete(this);
    this.#turn?.cancel();
    this.#cancelRejection?.();
    if (!this.#isStream) return;
    this.#open.hold(-message.length);
    this.setThrottled(false);
  }

  /** Unlike after a timeout, the client then knows the cause, and that nothing was appended. */
  #reject(key: QuotaKey): void {
    const throttleMs = String(this.#client.throttle(key)?.delayMs() ?? 0);
    const error = new ProglogError(
      "RESOURCE_EXHAUSTED",
      `the client's quota ${key} would delay the call beyond its deadline: retry it, or raise the quota`,
      { details: { reason: THROTTLED_REASON, throttleMs }, notAppended: true },
    );
    this.sendStatus(withFields(toServiceError(error), { code: grpcStatus.RESOURCE_EXHAUSTED }));
  }

  #end(): void {
    this.#isOver = true;
    this.#stopHolding();
    this.#notices?.close();
    if (this.#appendedAtMs === undefined) return;
    this.#client.countWait(this.#client.clock.monotonic() - this.#appendedAtMs);
    this.#appendedAtMs = undefined;
  }
}

/** Tells the client regularly for how long its stream was delayed, so that it does not take the server for stalled. */
class ThrottleNotices {
  readonly #clock: ClientSession["clock"];
  readonly #send: (notice: Buffer, sent: () => void) => void;
  /** Set while the stream is delayed: the time up to which `#unreportedMs` counts. */
  #countedUntilMs: number | undefined;
  #unreportedMs = 0;
  #isSending = false;
  #cancelTimer: (() => void) | undefined;

  constructor({ clock }: ClientSession, send: (notice: Buffer, sent: () => void) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  setThrottled(isThrottled: boolean): void {
    const nowMs = this.#clock.monotonic();
    this.#unreportedMs += nowMs - (this.#countedUntilMs ?? nowMs);
    this.#countedUntilMs = isThrottled ? nowMs : undefined;
    if (isThrottled) {
      this.#cancelTimer ??= this.#clock.after(limits.throttleNoticeMs, () => this.#report());
    }
  }

  close(): void {
    this.#cancelTimer?.();
  }

  #report(): void {
    this.#cancelTimer = undefined;
    this.setThrottled(this.#countedUntilMs !== undefined);
    // Notices must not pile up for a client that does not read.
    if (this.#isSending) return;
    this.#isSending = true;
    const notice = Buffer.from(throttleNotice(Math.ceil(this.#unreportedMs)));
    this.#unreportedMs = 0;
    this.#send(notice, () => (this.#isSending = false));
  }
}
