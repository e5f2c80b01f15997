import { withFields } from "#base";
import type { ServersInfo } from "#base";

/**
 * A listener for clients outside the cluster's network, who need different server addresses than internal clients do.
 * gRPC and HTTP share one external port, and the Kafka protocol has another.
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
 * Returns the server list for a client that connected to `port`. If that is the external port, each server's external
 * address replaces both its gRPC and its HTTP address.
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
