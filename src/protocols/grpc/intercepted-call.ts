import type { Metadata, ServerInterceptingCallInterface, ServerInterceptor } from "@grpc/grpc-js";

/** The next call object in the interceptor chain, towards the client. */
export type Next = ServerInterceptingCallInterface;
export type Listener = Parameters<Next["start"]>[0];
export type Status = Parameters<Next["sendStatus"]>[0];

/**
 * Like grpc-js's `ServerInterceptor`, but may return any object that implements the call interface. grpc-js's own type
 * requires an instance of its class, although it uses only the interface at runtime.
 */
export type Interceptor = (...args: Parameters<ServerInterceptor>) => Next;

/**
 * The base class of interceptors. It forwards every event of a call unchanged, and subclasses override the events that
 * they need. One object serves as both call and listener, to save allocations: grpc-js's `ServerInterceptingCall`
 * creates several objects per call, and closures per message.
 */
export class InterceptedCall implements Next, Listener {
  readonly #next: Next;
  #listener: Listener | undefined;

  constructor(next: Next) {
    this.#next = next;
  }

  // From the client to the handler.

  start(listener: Listener | undefined): void {
    this.#listener = listener;
    this.#next.start(this);
  }

  onReceiveMetadata(metadata: Metadata): void {
    this.#listener?.onReceiveMetadata(metadata);
  }

  onReceiveMessage(message: unknown): void {
    this.#listener?.onReceiveMessage(message);
  }

  onReceiveHalfClose(): void {
    this.#listener?.onReceiveHalfClose();
  }

  onCancel(): void {
    this.#listener?.onCancel();
  }

  // From the handler to the client.

  sendMetadata(metadata: Metadata): void {
    this.#next.sendMetadata(metadata);
  }

  sendMessage(message: unknown, callback: () => void): void {
    this.#next.sendMessage(message, callback);
  }

  sendStatus(status: Status): void {
    this.#next.sendStatus(status);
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
}
