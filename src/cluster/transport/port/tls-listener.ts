import { constants } from "node:crypto";
import type { Socket } from "node:net";
import { createSecureContext, createServer } from "node:tls";
import type { SecureContext, SecureContextOptions, Server, TLSSocket } from "node:tls";
import * as baseLimits from "../../../base/limits.ts";
import { tlsRejection } from "./tls-rejection.ts";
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
 * Performs the TLS handshakes of a port and returns connections that are encrypted and verified.
 */
export class TlsListener {
  readonly #server: Server;
  readonly #peerContext: (() => SecureContextOptions) | undefined;
  /** The cached TLS context for connections from other servers. `of` holds the options that it was built from. */
  #peer: { readonly of: SecureContextOptions; readonly context: SecureContext } | undefined;

  constructor(options: TlsListenerOptions, events: TlsEvents) {
    this.#peerContext = options.peerContext;
    this.#server = createServer({
      ...FIXED,
      ...options.context,
      requestCert: options.asksForCertificate,
      rejectUnauthorized: options.asksForCertificate && options.isCertificateOptional !== true,
      handshakeTimeout: baseLimits.handshakeTimeoutMs,
      ALPNCallback: ({ protocols }) => events.names.find((name) => protocols.includes(name)),
      SNICallback: (name, callback) => callback(null, this.#contextFor(name)),
    });
    const reject = (error: Error, socket: TLSSocket): void => {
      socket.destroy();
      events.onRejected(tlsRejection(error, socket));
    };
    this.#server.on("secureConnection", (socket) => {
      // If client certificates are optional, Node verifies a certificate but does not reject an invalid one, so reject
      // it here.
      const isWrong = !socket.authorized && socket.getPeerX509Certificate() !== undefined;
      if (options.asksForCertificate && isWrong) reject(socket.authorizationError, socket);
      else events.onSecure(socket);
    });
    this.#server.on("tlsClientError", reject);
  }

  take(socket: Socket): void {
    this.#server.emit("connection", socket);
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
