import type { Duplex } from "node:stream";
import type { Metadata } from "@grpc/grpc-js";
import { LOG_METHODS, statusName } from "#api/codecs";
import type { CallFacts, CallKind, CallObserver, ObservedCall, Span } from "#base";
import { InterceptedCall } from "./intercepted-call.ts";
import type { Interceptor, Next, Status } from "./intercepted-call.ts";
import { explainRejections } from "./message-size.ts";
import { openCallOf } from "./open-call.ts";

/** The spans of sampled calls, keyed by call metadata, the only object that a handler and this interceptor share. */
const spans = new WeakMap<Metadata, Span>();

/** The client address of each connection. */
const peers = new WeakMap<Duplex, string>();

/** The span of a call, if it is traced. */
export function spanOf(call: { readonly metadata: Metadata }): Span | undefined {
  return spans.get(call.metadata);
}

/** Reports one call to an observer: its beginning, its messages, and its end. */
class WatchedCall extends InterceptedCall implements CallFacts {
  readonly #observer: CallObserver;
  readonly #kind: CallKind;
  #metadata: Metadata | undefined;
  #observed: ObservedCall | undefined;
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
    const observed = this.#begun();
    if (observed.span !== undefined) spans.set(metadata, observed.span);
    super.onReceiveMetadata(metadata);
  }

  override onReceiveMessage(message: unknown): void {
    this.#begun().received(lengthOf(message));
    super.onReceiveMessage(message);
  }

  override onCancel(): void {
    // grpc-js also calls this for completed calls, when their stream is closed.
    if (!this.#ended) {
      const deadline = Number(this.getDeadline());
      this.#end(deadline <= Date.now() ? "DEADLINE_EXCEEDED" : "CANCELLED");
    }
    super.onCancel();
  }

  override sendMessage(message: unknown, callback: () => void): void {
    this.#begun().sent(lengthOf(message));
    super.sendMessage(message, callback);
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

  #begun(): ObservedCall {
    return (this.#observed ??= this.#observer.begin(this.#kind, this));
  }

  #end(code: string, error?: string): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#begun().end(code, error);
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
  return (method, call) => {
    let kind = kinds.get(method.path);
    if (kind === undefined) {
      const [, service = "", name = ""] = method.path.split("/");
      const mayWait = method.path === LOG_METHODS.Work.path;
      const isStream = method.requestStream || method.responseStream || mayWait;
      kind = { system: "grpc", service, method: name, isStream };
      kinds.set(method.path, kind);
    }
    const watched = new WatchedCall(call, observer, kind);
    explainRejections(call, method.path, (status) => watched.rejected(status));
    return watched;
  };
}
