import type { Duplex } from "node:stream";
import type {
  Metadata,
  ServerInterceptingCall,
  ServerInterceptingCallInterface,
  ServerInterceptor,
} from "@grpc/grpc-js";
import { LOG_METHODS, statusName } from "#protocols/api";
import type { CallFacts, CallKind, CallObserver, ObservedCall, Span } from "#base";
import { explainRefusals } from "./message-size.ts";
import { openCallOf } from "./open-call.ts";

type Next = ServerInterceptingCallInterface;
type Listener = Parameters<Next["start"]>[0];
type Status = Parameters<Next["sendStatus"]>[0];
type Message = Parameters<Next["sendMessage"]>[0];

/**
 * The spans of sampled calls. A handler and this interceptor share only the metadata of the call.
 */
const spans = new WeakMap<Metadata, Span>();

/** The client address of each connection. */
const peers = new WeakMap<Duplex, string>();

/** The span of a call, if it is traced. */
export function spanOf(call: { readonly metadata: Metadata }): Span | undefined {
  return spans.get(call.metadata);
}

/**
 * Reports one call to an observer: its beginning, its messages, and its end. One object is both
 * call and listener, because it is created for every call.
 */
class WatchedCall implements Next, Listener, CallFacts {
  readonly #next: Next;
  readonly #observer: CallObserver;
  readonly #kind: CallKind;
  #listener: Listener | undefined;
  #metadata: Metadata | undefined;
  #observed: ObservedCall | undefined;
  #ended = false;
  #socket: Duplex | undefined;

  constructor(next: Next, observer: CallObserver, kind: CallKind) {
    this.#next = next;
    this.#observer = observer;
    this.#kind = kind;
  }

  peer(): string {
    return (this.#socket && peers.get(this.#socket)) ?? this.#next.getPeer();
  }

  header(name: string): string | undefined {
    const [value] = this.#metadata?.get(name) ?? [];
    return typeof value === "string" ? value : undefined;
  }

  // From the client to the handler.

  start(listener: Listener): void {
    this.#listener = listener;
    this.#next.start(this);
  }

  onReceiveMetadata(metadata: Metadata): void {
    this.#metadata = metadata;
    this.#socket = openCallOf(this.#next)?.connection.socket;
    // grpc-js no longer knows the address after the client has closed the connection.
    if (this.#socket && !peers.has(this.#socket)) peers.set(this.#socket, this.#next.getPeer());
    const observed = this.#begun();
    if (observed.span !== undefined) spans.set(metadata, observed.span);
    this.#listener?.onReceiveMetadata(metadata);
  }

  onReceiveMessage(message: Message): void {
    this.#begun().received(lengthOf(message));
    this.#listener?.onReceiveMessage(message);
  }

  onReceiveHalfClose(): void {
    this.#listener?.onReceiveHalfClose();
  }

  onCancel(): void {
    // grpc-js also calls this for calls that were answered, when their stream is closed.
    if (!this.#ended) {
      const deadline = Number(this.#next.getDeadline());
      this.#end(deadline <= Date.now() ? "DEADLINE_EXCEEDED" : "CANCELLED");
    }
    this.#listener?.onCancel();
  }

  // From the handler to the client.

  sendMetadata(metadata: Metadata): void {
    this.#next.sendMetadata(metadata);
  }

  sendMessage(message: Message, callback: () => void): void {
    this.#begun().sent(lengthOf(message));
    this.#next.sendMessage(message, callback);
  }

  sendStatus(status: Status): void {
    const name = statusName(status.code);
    this.#end(name, name === "OK" ? undefined : status.details);
    this.#next.sendStatus(status);
  }

  /** grpc-js rejected the request itself. */
  refused({ code, details }: Status): void {
    this.#end(statusName(code), details);
  }

  startRead(): void {
    this.#next.startRead();
  }

  getPeer(): string {
    return this.#next.getPeer();
  }

  getDeadline(): ReturnType<Next["getDeadline"]> {
    return this.#next.getDeadline();
  }

  getHost(): string {
    return this.#next.getHost();
  }

  getAuthContext(): ReturnType<Next["getAuthContext"]> {
    return this.#next.getAuthContext();
  }

  getConnectionInfo(): ReturnType<Next["getConnectionInfo"]> {
    return this.#next.getConnectionInfo();
  }

  getMetricsRecorder(): ReturnType<Next["getMetricsRecorder"]> {
    return this.#next.getMetricsRecorder();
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
export function watching(observer: CallObserver): ServerInterceptor {
  // Bounded by the number of methods: calls of unknown methods do not reach interceptors.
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
    explainRefusals(call, method.path, (status) => watched.refused(status));
    return watched as unknown as ServerInterceptingCall;
  };
}
