import { withFields } from "#base";
import type { ServersInfo } from "#base";

/**
 * A port for clients outside the network, which reach the servers at other addresses than those
 * inside. There is one for gRPC and HTTP, and one for Kafka's protocol.
 */
export interface ExternalPort<Address = string> {
  /** Whether a local port is the external port. */
  readonly isAt: (port: number | undefined) => boolean;
  /**
   * The address of a server for outside clients, by the server's name; undefined if the server
   * has not announced one.
   */
  readonly addressOf: (name: string) => Address | undefined;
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
