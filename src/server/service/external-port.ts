import { withFields } from "#base";
import type { ServersInfo } from "#base";

/**
 * The port for clients outside the network, who reach the servers at other addresses than those
 * inside.
 */
export interface ExternalPort {
  /** Whether a local port is the external port. */
  readonly isAt: (port: number | undefined) => boolean;
  /**
   * The `host:port` of a server for outside clients, by the server's name; undefined if the server
   * has not announced one.
   */
  readonly addressOf: (name: string) => string | undefined;
}

/**
 * The list of servers with the addresses for clients of this port. The external port serves both gRPC
 * and HTTP.
 */
export function serversFrom(
  port: number | undefined,
  info: ServersInfo,
  external: ExternalPort | undefined,
): ServersInfo {
  if (external?.isAt(port) !== true) return info;
  const servers = info.servers.map((server) => {
    const address = external.addressOf(server.id);
    if (address === undefined) return server;
    return withFields(server, { rpcAddress: address, httpAddress: address });
  });
  return withFields(info, { servers });
}
