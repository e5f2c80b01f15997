import type { TLSSocket } from "node:tls";
import { BackgroundLoop, membersOf, onAbort, systemClock } from "#base";
import type { ConfigurationMember, Observer } from "#base";
import { firstReached } from "#cluster/transport";
import type { PeerAddress } from "#cluster/transport";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "../limits.ts";
import type { Security } from "../security.ts";
import type { Cluster } from "./cluster.ts";
import { peerHandshake, whyNotTrusted } from "./peer-dial.ts";

const METRIC = "tls_certificate_untrusted";

interface TrustWatchOptions {
  /** The name of this server. */
  readonly name: string;
  /** Whether this server is configured for a cluster, even if the cluster has no other member yet. */
  readonly expectsPeers: boolean;
  readonly security: Security;
  readonly cluster: Pick<Cluster, "replica" | "servers">;
  readonly observer: Observer;
}

/**
 * Warns about certificates and CA files that would prevent servers from connecting to each other. Existing connections
 * stay open when the files are reloaded, so such a mistake would otherwise go unnoticed until the next restart.
 *
 * An existing connection still uses the old certificates, so this class makes a fresh TLS handshake with each running
 * member. The handshake verifies only that the member's certificate is valid for a TLS server. Each server checks for
 * itself that its certificate is also valid for a TLS client. For a stopped member, the last result is kept.
 */
export class TrustWatch {
  readonly #options: TrustWatchOptions;
  readonly #loop: BackgroundLoop;
  /** Why the certificate of each checked server is rejected; undefined if it is trusted. */
  readonly #problems = new Map<string, string | undefined>();

  constructor(options: TrustWatchOptions) {
    this.#options = options;
    const step = (): Promise<number> => this.#check();
    this.#loop = new BackgroundLoop({ name: "peer_tls.trust", clock: systemClock, step });
    options.security.onRenewal(() => this.#loop.wake());
    if (options.security.context !== undefined) this.#loop.wake();
  }

  close(): Promise<void> {
    return this.#loop.close();
  }

  /** Returns the time until the next check. */
  async #check(): Promise<number> {
    const { name, expectsPeers, security, cluster, observer } = this.#options;
    const members = membersOf(cluster.replica.status.configuration).map((each) => each.name);
    // Check this server's certificate against its own CA file only in a cluster. A standalone server may validly have a
    // certificate from a public CA, and use the CA file only to verify clients.
    const needsTrust = expectsPeers || members.length > 1;
    this.#report(name, needsTrust ? security.ownCertificateProblem : undefined);

    // Probe only live servers, because a stopped server's last address may belong to another program by now.
    const peers = cluster.servers
      .alive()
      .filter((each) => each.name !== name && members.includes(each.name));
    for (const server of this.#problems.keys()) {
      if (server === name || members.includes(server)) continue;
      this.#problems.delete(server);
      observer.gauge(METRIC, undefined, { server });
    }
    await Promise.all(peers.map((peer) => this.#probe(peer)));
    return limits.trustCheckIntervalMs;
  }

  /**
   * Like a peer connection, the probe succeeds if either the host name or the gossiped IP address works, because stale
   * DNS may point to another server.
   */
  async #probe(peer: ConfigurationMember): Promise<void> {
    const { security, cluster } = this.#options;
    const stop = new AbortController();
    const cancel = systemClock.after(baseLimits.handshakeTimeoutMs, () => stop.abort());
    const release = onAbort(this.#loop.signal, () => stop.abort());
    let problem: string | undefined;
    const dial = async (address: PeerAddress, signal: AbortSignal): Promise<TLSSocket> => {
      const socket = await peerHandshake(security, address, { signal, rejectUnauthorized: false });
      const reason = whyNotTrusted(socket, peer.name, security);
      closeGracefully(socket);
      if (reason === undefined) return socket;
      problem = reason;
      throw new Error(reason);
    };
    try {
      const { host, port, otherHost } = cluster.servers.addressOf(peer);
      await firstReached(
        otherHost === undefined ? [host] : [host, otherHost],
        (each, signal) => dial({ host: each, port }, signal),
        systemClock,
        stop.signal,
      );
      this.#report(peer.name, undefined);
    } catch {
      // Report only a certificate problem. After any other connection failure, the state of the peer's certificate is
      // unknown, so keep the result of the previous probe.
      if (problem !== undefined) this.#report(peer.name, problem);
    } finally {
      cancel();
      release();
    }
  }

  #report(server: string, reason: string | undefined): void {
    const { observer } = this.#options;
    observer.gauge(METRIC, reason === undefined ? 0 : 1, { server });
    const previous = this.#problems.get(server);
    this.#problems.set(server, reason);
    if (reason === previous) return;
    if (reason === undefined) observer.log("info", "peer_tls.trusted", { server });
    else observer.log("error", "peer_tls.untrusted", { server, reason });
  }
}

/** Ends the connection without a TCP reset, which the other server would log as an aborted handshake. */
function closeGracefully(socket: TLSSocket): void {
  const timer = setTimeout(() => socket.destroy(), baseLimits.handshakeTimeoutMs).unref();
  socket.once("close", () => clearTimeout(timer));
  socket.unref().resume().end();
}
