/**
 * grpc-js keeps the process alive while any call is open, and has no option for idle streams. This file uses private
 * fields of the bundled copy. If a later version changes them, the client keeps no streams, and a test fails.
 */

interface Transport {
  readonly session: { readonly closed: boolean; readonly destroyed: boolean };
  readonly disconnectHandled: boolean;
  addActiveCall(call: SubchannelCall): void;
  removeActiveCall(call: SubchannelCall): void;
}

interface SubchannelCall {
  readonly transport: Transport;
  readonly finalStatus: object | null;
}

/** The layers between a stream and its HTTP/2 call: interceptors, name resolution, retries and load balancing. */
interface Layers {
  readonly call?: {
    readonly call?: {
      readonly child?: {
        readonly underlyingCalls?: readonly {
          readonly call?: { readonly child?: SubchannelCall };
        }[];
      };
    };
  };
}

/** A gRPC stream's call on its HTTP/2 connection. */
export class TransportCall {
  readonly #call: SubchannelCall;

  private constructor(call: SubchannelCall) {
    this.#call = call;
  }

  /** Returns undefined until the stream has started on a connection. */
  static of(stream: object): TransportCall | undefined {
    const call = (stream as Layers).call?.call?.child?.underlyingCalls?.at(-1)?.call?.child;
    return call?.transport.removeActiveCall === undefined ? undefined : new TransportCall(call);
  }

  /** False once the call has ended, or either side has begun to close the connection. Events report that later. */
  get isOpen(): boolean {
    const { transport, finalStatus } = this.#call;
    const { session, disconnectHandled } = transport;
    return finalStatus === null && !disconnectHandled && !session.closed && !session.destroyed;
  }

  /** Lets the process exit, and stops the keepalive pings, unless the connection has other calls. */
  unref(): void {
    this.#call.transport.removeActiveCall(this.#call);
  }

  /** Undoes `unref`. Call it only while `isOpen` is true, because only the end of the call would undo this. */
  ref(): void {
    this.#call.transport.addActiveCall(this.#call);
  }
}
