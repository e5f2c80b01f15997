import { connect } from "node:tls";
import type { TLSSocket } from "node:tls";
import { onAbort } from "#base";
import { dialPlain, PEER_SERVER_NAME, RAFT_ALPN } from "#cluster/transport";
import type { PeerAddress, PeerDial } from "#cluster/transport";
import { scheduledLookup } from "#threads";
import type { Security } from "../security.ts";

/** The part of `Security` that authenticates other servers. */
export type PeerSecurity = Pick<
  Security,
  "context" | "dialContext" | "peerOf" | "rejectsPeers" | "remedyFor"
>;

/** The reason why all peers are rejected if a login is required without TLS. */
export const PEERS_REJECTED =
  "an ACL or a users file is configured without TLS, so other servers cannot be authenticated";

/** Opens connections to other servers. With TLS, the peer's certificate must contain the peer's name. */
export function peerDial(security: PeerSecurity): PeerDial {
  if (security.rejectsPeers) return () => Promise.reject(new Error(PEERS_REJECTED));
  if (security.context === undefined) return dialPlain;
  return async (address, { name, signal }) => {
    const socket = await peerHandshake(security, address, { signal, rejectUnauthorized: true });
    const reason = whyNotTrusted(socket, name, security);
    if (reason === undefined) return socket;
    socket.destroy();
    throw new Error(reason);
  };
}

/** Connects with the current certificates. The other end is not authenticated until it has passed `whyNotTrusted`. */
export function peerHandshake(
  { dialContext }: PeerSecurity,
  { host, port }: PeerAddress,
  { signal, rejectUnauthorized }: { signal: AbortSignal; rejectUnauthorized: boolean },
): Promise<TLSSocket> {
  if (dialContext?.ca === undefined) {
    const flags = "--peer-tls-ca-file or --server-tls-ca-file";
    return Promise.reject(new Error(`other servers cannot be authenticated without ${flags}`));
  }
  return new Promise((resolve, reject) => {
    const socket = connect({
      ...dialContext,
      host,
      port,
      lookup: scheduledLookup,
      // This SNI value is not a host name. It makes the other server present its peer certificate.
      servername: PEER_SERVER_NAME,
      checkServerIdentity: () => undefined,
      rejectUnauthorized,
      ALPNProtocols: [RAFT_ALPN],
      minVersion: "TLSv1.3",
    });
    socket.setNoDelay(true);
    const release = onAbort(signal, () => socket.destroy(signal.reason as Error));
    // Keep this listener after connecting: in TLS 1.3, the other server rejects our certificate only after the
    // handshake.
    socket.on("error", reject);
    socket.once("close", () =>
      reject(new Error("the connection was closed during the TLS handshake")),
    );
    socket.once("secureConnect", () => {
      release();
      resolve(socket);
    });
  });
}

/** Returns why the other end is not trusted, or undefined if it has proved that it is the named server. */
export function whyNotTrusted(
  socket: TLSSocket,
  name: string,
  security: PeerSecurity,
): string | undefined {
  if (!socket.authorized) {
    return `the peer's certificate cannot be verified against this server's CA files (${String(socket.authorizationError)})`;
  }
  if (socket.alpnProtocol !== RAFT_ALPN) {
    return "the remote endpoint does not support proglog's server-to-server protocol";
  }
  const found = security.peerOf(socket);
  if (found === undefined) {
    return `its certificate does not identify a server of this cluster: ${security.remedyFor(name)}`;
  }
  if (found === "any" || found.name === name) return undefined;
  return `its certificate belongs to ${found.name}`;
}
