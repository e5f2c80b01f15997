import { constants } from "node:crypto";
import type { Socket } from "node:net";
import { createSecureContext, createServer } from "node:tls";
import type { SecureContext, SecureContextOptions, Server, TLSSocket } from "node:tls";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { ClientHello } from "./client-hello.ts";
import type { AwaitClient } from "./connection-slots.ts";
import type { HandshakePacer } from "./handshake-pacer.ts";
import { clientOf, tlsRejection } from "./tls-rejection.ts";
import type { Rejection } from "./tls-rejection.ts";

/** The TLS server name (SNI) that servers send to each other. It makes the listener present its peer certificate. */
export const PEER_SERVER_NAME = "peer.proglog";

export interface TlsListenerOptions {
  /** The server's certificate and the trusted CAs: `cert`, `key`, `ca`. */
  readonly context: SecureContextOptions;
  /** Clients must present a certificate that is signed by `ca`. */
  readonly asksForCertificate: boolean;
  /** Clients without a certificate are accepted too, because they authenticate in another way. */
  readonly isCertificateOptional?: boolean | undefined;
  /** The certificates for connections from peers. Default: `context`. */
  readonly peerContext?: (() => SecureContextOptions) | undefined;
}

export interface TlsEvents {
  /** The ALPN names of the supported protocols, in order of preference. */
  readonly names: readonly string[];
  readonly servesPeers: boolean;
  /** Called if a connection claims to come from another server. Its handshake has not proved that yet. */
  readonly onPeerClaimed: (socket: Socket) => void;
  /** Finds the TCP socket that an open TLS socket wraps. */
  readonly tcpOf: (socket: TLSSocket) => Socket | undefined;
  readonly onSecure: (socket: TLSSocket) => void;
  readonly onRejected: (rejection: Rejection) => void;
}

const FIXED: SecureContextOptions = {
  minVersion: "TLSv1.3",
  // Disable session resumption, because it skips the verification of the client's certificate. Since the first
  // handshake, the certificate may have expired, or its CA may have ceased to be trusted.
  secureOptions: constants.SSL_OP_NO_TICKET,
};

/**
 * Node's private handle of a TCP socket. `socket.pause()` has no effect during a handshake, because TLS reads from the
 * handle directly. A test fails if a later Node version removes these methods.
 */
interface Handle {
  readonly readStop?: () => void;
  readonly readStart?: () => void;
}

/**
 * Performs the TLS handshakes of a port and returns connections that are encrypted and verified. The server computes
 * twice in a handshake: for the client's hello, and for its certificate and last message. Both are paced.
 */
export class TlsListener {
  readonly #server: Server;
  readonly #events: TlsEvents;
  readonly #pacer: HandshakePacer;
  readonly #awaitClient: AwaitClient;
  /** The TCP sockets whose handshakes have begun, each with the function that cancels its timeout. */
  readonly #begun = new Map<Socket, () => void>();
  /** The TCP sockets that are being read for their client's last message, and whether each claims to be a peer. */
  readonly #finishing = new Map<Socket, boolean>();
  #finishedInTurn = 0;
  readonly #peerContext: (() => SecureContextOptions) | undefined;
  /** The cached TLS context for connections from other servers. `of` holds the options that it was built from. */
  #peer: { readonly of: SecureContextOptions; readonly context: SecureContext } | undefined;

  constructor(
    options: TlsListenerOptions,
    events: TlsEvents,
    pacer: HandshakePacer,
    awaitClient: AwaitClient,
  ) {
    this.#events = events;
    this.#pacer = pacer;
    this.#awaitClient = awaitClient;
    this.#peerContext = options.peerContext;
    this.#server = createServer({
      ...FIXED,
      ...options.context,
      requestCert: options.asksForCertificate,
      rejectUnauthorized: options.asksForCertificate && options.isCertificateOptional !== true,
      // `#awaitClient` times out first.
      handshakeTimeout: baseLimits.timerMsMax,
      ALPNCallback: ({ protocols }) => events.names.find((name) => protocols.includes(name)),
      SNICallback: (name, callback) => callback(null, this.#contextFor(name)),
    });
    const reject = (error: Error, socket: TLSSocket): void => {
      socket.destroy();
      events.onRejected(tlsRejection(error, socket));
    };
    this.#server.on("secureConnection", (socket) => {
      this.#finished(socket);
      // If client certificates are optional, Node verifies a certificate but does not reject an invalid one, so reject
      // it here.
      const isWrong = !socket.authorized && socket.getPeerX509Certificate() !== undefined;
      if (options.asksForCertificate && isWrong) reject(socket.authorizationError, socket);
      else events.onSecure(socket);
    });
    this.#server.on("tlsClientError", (error, socket) => {
      if (this.#finished(socket)) reject(error, socket);
      else socket.destroy();
    });
  }

  take(socket: Socket): void {
    const hello: ClientHello = new ClientHello(socket, this.#awaitClient, {
      onRejected: (reason) => this.#events.onRejected({ reason }),
      onArrived: (bytes) => {
        // The server name is in the hello as plain text.
        const isPeer = this.#events.servesPeers && bytes.includes(PEER_SERVER_NAME);
        const begin = (): void => {
          if (hello.release()) this.#begin(socket, isPeer);
        };
        if (isPeer) {
          this.#events.onPeerClaimed(socket);
          this.#pacer.forPeer(begin);
        } else {
          this.#pacer.begin(socket.remoteAddress ?? "", begin);
        }
      },
    });
  }

  /**
   * Forgets a handshake, and returns whether it was in progress. Call it before closing the socket, so that the log
   * does not blame the client.
   */
  abandon(socket: Socket): boolean {
    this.#begun.get(socket)?.();
    this.#finishing.delete(socket);
    return this.#begun.delete(socket);
  }

  #begin(socket: Socket, isPeer: boolean): void {
    this.#finishing.set(socket, isPeer);
    const cancelTimeout = this.#awaitClient(() => {
      this.abandon(socket);
      socket.destroy();
      this.#events.onRejected({ reason: "timed out during the TLS handshake" });
    });
    this.#begun.set(socket, cancelTimeout);
    this.#server.emit("connection", socket);
  }

  /**
   * Counts a finished handshake. Node computes its end as soon as the client's bytes are read, and thousands of clients
   * can respond at the same moment. So when a turn has had its share, this stops reading the other handshakes, and
   * lets the pacer resume them a few at a time. Returns false if the handshake was abandoned.
   */
  #finished(secure: TLSSocket): boolean {
    const tcp = this.#events.tcpOf(secure) ?? clientOf(secure);
    if (tcp !== undefined && !this.abandon(tcp)) return false;
    if (this.#finishedInTurn === 0) setImmediate(() => (this.#finishedInTurn = 0));
    this.#finishedInTurn += 1;
    if (this.#finishedInTurn <= limits.handshakeStepsPerTurn) return true;
    for (const [socket, isPeer] of this.#finishing) {
      handleOf(socket)?.readStop?.();
      const resume = (): void => {
        if (!this.#begun.has(socket)) return;
        this.#finishing.set(socket, isPeer);
        handleOf(socket)?.readStart?.();
      };
      if (isPeer) this.#pacer.forPeer(resume);
      else this.#pacer.continue(resume);
    }
    this.#finishing.clear();
    return true;
  }

  /** Sets the certificates for new handshakes. */
  renew(context: SecureContextOptions): void {
    this.#server.setSecureContext({ ...FIXED, ...context });
  }

  #contextFor(name: string): SecureContext | undefined {
    const of = name === PEER_SERVER_NAME ? this.#peerContext?.() : undefined;
    if (of === undefined) return undefined;
    if (this.#peer?.of !== of) {
      this.#peer = { of, context: createSecureContext({ ...FIXED, ...of }) };
    }
    return this.#peer.context;
  }
}

function handleOf(socket: Socket): Handle | undefined {
  return (socket as { readonly _handle?: Handle | null })._handle ?? undefined;
}
