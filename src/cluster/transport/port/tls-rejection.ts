import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { formatAddress } from "#base";
import * as baseLimits from "../../../base/limits.ts";

/** Why a connection was rejected. */
export interface Rejection {
  readonly reason: string;
  /**
   * `address:port` of the client, if the operator can fix the problem. Undefined for frequent
   * harmless cases: port scans, and health checks that only connect.
   */
  readonly peer?: string | undefined;
}

/** Descriptions of client certificate problems, by Node's verification code. */
const CERTIFICATE_PROBLEMS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: "has expired",
  CERT_NOT_YET_VALID: "is not valid yet",
  INVALID_PURPOSE: "is not valid for client authentication; issue a client certificate",
  CERT_SIGNATURE_FAILURE: "has an invalid signature",
};
const UNKNOWN_AUTHORITY = "is signed by a CA that this server does not trust";

/** Descriptions of handshake failures, by OpenSSL's error code. */
const HANDSHAKE_PROBLEMS: readonly (readonly [code: RegExp, reason: string])[] = [
  [
    /PEER_DID_NOT_RETURN_A_CERTIFICATE/,
    "the client did not present a certificate, but this port requires one",
  ],
  [
    /HTTP_REQUEST|WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|BAD_RECORD_TYPE/,
    "the client does not use TLS, but this port requires it",
  ],
  [/UNSUPPORTED_PROTOCOL|ALERT_PROTOCOL_VERSION/, "the client does not support TLS 1.3"],
  [/NO_APPLICATION_PROTOCOL/, "the client and this port have no protocol in common (ALPN)"],
  [
    /NO_SHARED_CIPHER|NO_SUITABLE_(?:KEY_SHARE|GROUPS)/,
    "the client and this port have no cipher or curve in common",
  ],
  [
    /ALERT_(?:UNKNOWN_CA|BAD_CERTIFICATE|CERTIFICATE_\w+|UNSUPPORTED_CERTIFICATE)/,
    "the client does not accept this server's certificate",
  ],
];

/** The reason for a failed TLS handshake. `socket` may already be closed. */
export function tlsRejection(error: Error, socket: TLSSocket): Rejection {
  const { code = "" } = error as NodeJS.ErrnoException;
  // Node's types declare an `Error`, but the value is the code of the failed verification.
  const certificate = socket.authorizationError as unknown;
  const client = clientOf(socket);
  const peer = client === undefined ? "unknown" : addressOf(client);
  if (typeof certificate === "string") {
    const problem = CERTIFICATE_PROBLEMS[certificate] ?? UNKNOWN_AUTHORITY;
    return { reason: `the client's certificate ${problem} (${certificate})`, peer };
  }
  const known = HANDSHAKE_PROBLEMS.find(([pattern]) => pattern.test(code));
  if (known !== undefined) return { reason: known[1], peer };
  if (code === "ECONNRESET" && (client?.bytesRead ?? 0) > 0) {
    const reason =
      "the client closed the connection during the TLS handshake; it may not trust this server's certificate or its name";
    return { reason, peer };
  }
  return { reason: `no TLS: ${wordsOf(error)}` };
}

export function addressOf({ remoteAddress = "unknown", remotePort = 0 }: Socket): string {
  return formatAddress(remoteAddress, remotePort);
}

/**
 * Returns the TCP socket that a TLS socket wraps. It is needed for the client's address, which a closed TLS socket no
 * longer reports. `_parent` is private to Node. If Node removes it, the address is logged as "unknown", and a test
 * fails.
 */
export function clientOf(socket: TLSSocket): Socket | undefined {
  return (socket as unknown as { readonly _parent?: Socket })._parent;
}

/** Returns a TLS error's code, or else its message, as one short line. The text contains no secrets. */
function wordsOf(error: Error): string {
  const { code } = error as NodeJS.ErrnoException;
  return (code ?? error.message).replaceAll(/[^ -~]+/g, " ").slice(0, baseLimits.errorTextCharsMax);
}
