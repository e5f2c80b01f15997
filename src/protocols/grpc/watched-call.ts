import type { Duplex } from "node:stream";
import type { Metadata } from "@grpc/grpc-js";
import { CLUSTER_METHODS, JOB_STREAM_METHODS, LOG_METHODS, statusName } from "#api/codecs";
import type { ServiceStatus } from "#api/codecs";
import type { CallFacts, CallKind, CallObserver, ObservedCall, Span } from "#base";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next, Status } from "./intercepted-call.ts";
import { explainRejections } from "./message-size.ts";
import { openCallOf } from "./open-call.ts";
import type { RequestWatcher } from "./pooled-stream.ts";

type Method = Pick<Parameters<Interceptor>[0], "path" | "requestStream" | "responseStream">;

/** For each stream that can be pooled, the unary method whose calls it carries. */
const UNARY_METHODS: ReadonlyMap<string, Method> = new Map([
  [LOG_METHODS.ProduceGroups.path, LOG_METHODS.Produce],
  [LOG_METHODS.ScheduleStream.path, LOG_METHODS.Schedule],
  [LOG_METHODS.WorkStream.path, LOG_METHODS.Work],
  [JOB_STREAM_METHODS.WaitForJobsStream.path, CLUSTER_METHODS.WaitForJobs],
  [JOB_STREAM_METHODS.GetJobStream.path, CLUSTER_METHODS.GetJob],
]);

/** The spans of sampled calls, keyed by call metadata, the only object that a handler and this interceptor share. */
const spans = new WeakMap<Metadata, Span>();

/** The client address of each connection. */
const peers = new WeakMap<Duplex, string>();

/** The span of a call, if it is traced. */
export function spanOf(call: { readonly metadata: Metadata }): Span | undefined {
  return spans.get(call.metadata);
}

/** The base of the interceptors that report to an observer. It finds out how its gRPC call has ended. */
abstract class Watcher extends InterceptedCall implements CallFacts {
  readonly #observer: CallObserver;
  readonly #kind: CallKind;
  #metadata: Metadata | undefined;
  #ended = false;
  #socket: Duplex | undefined;

  constructor(next: Next, observer: CallObserver, kind: CallKind) {
    super(next);
    this.#observer = observer;
    this.#kind = kind;
  }

  peer(): string {
    return (this.#socket && peers.get(this.#socket)) ?? this.getPeer();
  }

  header(name: string): string | undefined {
    const [value] = this.#metadata?.get(name) ?? [];
    return typeof value === "string" ? value : undefined;
  }

  override onReceiveMetadata(metadata: Metadata): void {
    this.#metadata = metadata;
    this.#socket = openCallOf(this)?.connection.socket;
    // Cache the address, because grpc-js loses it when the client closes the connection.
    if (this.#socket && !peers.has(this.#socket)) peers.set(this.#socket, this.getPeer());
    this.onStart?.(metadata);
    super.onReceiveMetadata(metadata);
  }

  override onCancel(): void {
    // grpc-js also calls this for completed calls, when their stream is closed.
    if (!this.#ended) {
      const deadline = Number(this.getDeadline());
      this.#end(deadline <= Date.now() ? "DEADLINE_EXCEEDED" : "CANCELLED");
    }
    super.onCancel();
  }

  override sendStatus(status: Status): void {
    const name = statusName(status.code);
    this.#end(name, name === "OK" ? undefined : status.details);
    super.sendStatus(status);
  }

  /** grpc-js rejected the request itself. */
  rejected({ code, details }: Status): void {
    this.#end(statusName(code), details);
  }

  protected get hasEnded(): boolean {
    return this.#ended;
  }

  protected begin(): ObservedCall {
    return this.#observer.begin(this.#kind, this);
  }

  protected onStart?(metadata: Metadata): void;
  protected abstract onEnd(code: string, error: string | undefined): void;

  #end(code: string, error?: string): void {
    if (this.#ended) return;
    this.#ended = true;
    this.onEnd(code, error);
  }
}

/** Reports one call: its beginning, its messages, and its end. */
class WatchedCall extends Watcher {
  #observed: ObservedCall | undefined;

  override onReceiveMessage(message: unknown): void {
    this.#begun().received(lengthOf(message));
    super.onReceiveMessage(message);
  }

  override sendMessage(message: unknown, callback: () => void): void {
    this.#begun().sent(lengthOf(message));
    super.sendMessage(message, callback);
  }

  protected override onStart(metadata: Metadata): void {
    const { span } = this.#begun();
    if (span !== undefined) spans.set(metadata, span);
  }

  protected onEnd(code: string, error: string | undefined): void {
    this.#begun().end(code, error);
  }

  #begun(): ObservedCall {
    return (this.#observed ??= this.begin());
  }
}

/**
 * Reports each request of a pooled stream as a call of the unary method. Rates, error ratios and latencies then do not
 * depend on whether a client had a stream open. The stream itself is not reported, because it is mostly idle.
 */
class WatchedRequests extends Watcher implements RequestWatcher {
  /** The requests without a response. The handler bounds their number, because it stops reading. */
  readonly #running = new Map<Buffer, ObservedCall>();
  #wasUsed = false;

  override onReceiveMessage(request: Buffer): void {
    if (!this.hasEnded) {
      const observed = this.begin();
      observed.received(request.length);
      this.#running.set(request, observed);
      this.#wasUsed = true;
    }
    super.onReceiveMessage(request);
  }

  responding(request: Buffer, response: Buffer, failure?: ServiceStatus): void {
    const observed = this.#running.get(request);
    this.#running.delete(request);
    observed?.sent(response.length);
    observed?.end(failure === undefined ? "OK" : statusName(failure.code), failure?.details);
  }

  protected onEnd(code: string, error: string | undefined): void {
    // A stream that is rejected at its start, such as for a missing permission, fails the request that opened it.
    if (!this.#wasUsed && error !== undefined) this.begin().end(code, error);
    // A request that crosses the normal end of its stream was not served, and the client sends it again.
    const outcome = code === "OK" ? "CANCELLED" : code;
    for (const observed of this.#running.values()) observed.end(outcome, error);
    this.#running.clear();
  }
}

/** The size of messages of other services (health, reflection) is not recorded. */
function lengthOf(message: unknown): number {
  return Buffer.isBuffer(message) ? message.length : 0;
}

/**
 * Reports every call of every service. It must be the first interceptor, so that it sees the
 * rejections of the others.
 */
export function watching(observer: CallObserver): Interceptor {
  // This cache has at most one entry per registered method, because grpc-js does not run interceptors for unknown
  // methods.
  const kinds = new Map<string, CallKind>();
  const kindOf = (method: Method): CallKind => {
    let kind = kinds.get(method.path);
    if (kind === undefined) {
      const [, service = "", name = ""] = method.path.split("/");
      const mayWait = method.path === LOG_METHODS.Work.path;
      const isStream = method.requestStream || method.responseStream || mayWait;
      kind = { system: "grpc", service, method: name, isStream };
      kinds.set(method.path, kind);
    }
    return kind;
  };
  return (method, call) => {
    const unary = UNARY_METHODS.get(method.path);
    const open = unary && openCallOf(call);
    const watched =
      unary !== undefined && open?.wantsPooling === true
        ? (open.watcher = new WatchedRequests(call, observer, kindOf(unary)))
        : new WatchedCall(call, observer, kindOf(method));
    explainRejections(call, method.path, (status) => watched.rejected(status));
    return watched;
  };
}
