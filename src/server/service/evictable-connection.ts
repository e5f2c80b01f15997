import type { Duplex } from "node:stream";

/** A protocol's view of one client connection, which the server may close to make room for another. */
export interface EvictableConnection {
  /** Whether the connection has had no call, stream or fetch for `connectionIdleMs`. */
  readonly isIdle: boolean;
  /** Closes the idle connection in a way that makes the client reconnect without an error. */
  evict(): void;
}

/**
 * The limit on the connections of all ports. A connection counts from the moment that its port accepts it, and the
 * protocols report what they learn about it afterwards. If a method returns false, the client has too many connections,
 * and the caller must close the socket without processing its request.
 */
export interface ConnectionLimit {
  /** Lets the limit close the connection while it is idle. */
  watch(socket: Duplex, connection: EvictableConnection): void;
  /** Counts the connection for `subject`, which has authenticated on it. */
  admit(socket: Duplex, subject: string): boolean;
  /** Counts the connection for the client id of its first request. Later calls have no effect. */
  identify(socket: Duplex, clientId: string): boolean;
}
