/** Why a server cannot be used. */
export interface ConnectProblem {
  /** A short text on one line. */
  readonly text: string;
  /**
   * The kind of TLS misconfiguration that caused the failure, if any. When this field is set, retries will fail until a
   * certificate is changed, or until the client and the server agree on whether to use TLS.
   */
  readonly tls?: TlsProblem | undefined;
}

/** Part of the public API: `details.tls` of the error. */
export type TlsProblem = "server-certificate" | "client-certificate" | "protocol";

export interface ConnectFacts {
  readonly isPlaintext: boolean;
  /** The client has a certificate that it sends when the server asks. */
  readonly hasCertificate?: boolean;
}

export const USE_RPC_PORT = "use the RPC port, 8400 by default";

/**
 * Maps error texts of grpc-js, Node and OpenSSL to a cause. `$1` and the like are groups of the
 * pattern.
 */
const CAUSES: readonly (readonly [pattern: RegExp, text: string, tls?: TlsProblem])[] = [
  [
    /^(connect ECONNREFUSED .*)$/,
    "nothing is listening there ($1): start the server or correct the address",
  ],
  [/^(getaddrinfo ENOTFOUND .*)$/, "the host name cannot be resolved ($1): correct the address"],
  [
    /^Hostname\/IP does not match certificate's altnames: (\S+) is not among (.*)$/,
    "its certificate is for $2, not for $1: use one of these names, or set one as the TLS server name " +
      "(tls.serverName, --tls-server-name)",
    "server-certificate",
  ],
  [/^(Hostname\/IP does not match .*)$/, "$1", "server-certificate"],
  [
    /^(unable to (?:verify the first|get (?:local )?issuer) certificate|self[- ]signed certificate[^;]*)(?:;.*)?$/,
    "its certificate is signed by a CA that this client does not trust ($1): provide that CA's " +
      "certificate (tls.caFile, --tls-ca-file)",
    "server-certificate",
  ],
  [/^certificate has expired$/, "its certificate has expired", "server-certificate"],
  [/^certificate is not yet valid$/, "its certificate is not valid yet", "server-certificate"],
  [
    /alert certificate required/,
    "it requires a client certificate (tls.certFile and keyFile, --tls-cert-file and --tls-key-file)",
    "client-certificate",
  ],
  [
    /alert (unknown ca|bad certificate|certificate \w+|unsupported certificate)/,
    "it does not accept the client certificate ($1)",
    "client-certificate",
  ],
  [/alert protocol version/, "it does not support TLS 1.3", "protocol"],
  [
    /wrong version number|packet length too long/,
    "it does not use TLS: connect without certificates, or to its TLS port",
    "protocol",
  ],
  [
    /disconnected before secure TLS connection/,
    "it closed the connection during the TLS handshake: perhaps it does not use TLS",
  ],
  [
    /alert no application protocol/,
    `it does not use gRPC: perhaps this is the HTTP port (${USE_RPC_PORT})`,
    "protocol",
  ],
  [
    /^Protocol error$/,
    `it does not use gRPC: perhaps this is the gossip port, or it belongs to another program (${USE_RPC_PORT})`,
  ],
];
/**
 * Matches the timestamp that grpc-js appends to an error message. It is present only if the error occurred after the
 * TCP and TLS handshakes.
 */
const TIME = / \(\d{4}-[\dT:.-]+Z\)$/;
/** The server closed the connection before it sent any HTTP/2 frame. */
const HUNG_UP = /^(?:Failed to connect|(?:read|write) E(?:CONNRESET|PIPE)|socket hang up)$/;
/** Selects the readable part of an OpenSSL error. */
const OPENSSL = /^.*?error:[0-9A-F]+:[^:]*:[^:]*:([^:]+).*$/;

/**
 * The diagnosis for repeated disconnects right after the TLS handshake. The cause has to be inferred, because a Node
 * server sends no TLS alert when it rejects a client certificate.
 */
export const CERTIFICATE_REJECTED: ConnectProblem = {
  text:
    "it closes each connection after the TLS handshake: it does not accept the client certificate. Perhaps " +
    "another CA signed it, it has expired, or it was not issued for clients",
  tls: "client-certificate",
};

export const NEEDS_TLS: ConnectProblem = {
  text: "it requires TLS: provide its CA certificate (tls.caFile, --tls-ca-file)",
  tls: "protocol",
};

/**
 * Why a connection failed, from the text of grpc-js's error. `hungUp` is set if the server closed the connection
 * without giving a reason.
 */
export function connectProblem(
  message: string | undefined,
  { isPlaintext, hasCertificate = false }: ConnectFacts,
): ConnectProblem & { readonly hungUp?: boolean } {
  const [line = ""] = (message ?? "").trim().split("\n", 1);
  const text = line
    .replace(TIME, "")
    .replace(/^Error(?: \[\w+\])?: /, "")
    .replace(OPENSSL, "$1");
  if (text === "") return { text: "the connection failed" };
  if (TIME.test(line) && HUNG_UP.test(text)) {
    const hint = isPlaintext
      ? `: perhaps it requires TLS, this is the HTTP or Kafka port (${USE_RPC_PORT}), or the server has reached its connection limit`
      : hasCertificate
        ? " after the TLS handshake: perhaps it does not accept the client certificate"
        : "";
    return { text: `it closed the connection immediately${hint}`, hungUp: true };
  }
  // The TLS handshake has agreed on HTTP/2, so this is the GOAWAY of a full server.
  if (!isPlaintext && text === "Protocol error") {
    return { text: "it refused the connection: perhaps it has reached its connection limit" };
  }
  for (const [pattern, words, tls] of CAUSES) {
    const found = pattern.exec(text);
    if (found === null) continue;
    return { text: words.replace(/\$(\d)/g, (_all, at: string) => found[Number(at)] ?? ""), tls };
  }
  return { text };
}
