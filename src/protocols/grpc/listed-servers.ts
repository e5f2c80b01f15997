import { withFields } from "#base";
import type { ServersInfo } from "#base";
import { serversFrom, WORKAROUNDS } from "#server/service";
import type { ExternalPort } from "#server/service";
import type { UnaryCall } from "./calls.ts";
import { localPortOf } from "./open-call.ts";

interface ListingOptions {
  readonly name?: string | undefined;
  readonly external?: ExternalPort | undefined;
  readonly isConnected?: ((name: string) => boolean) | undefined;
}

/** The servers that GetServers returns to this client. */
export function listedServers(
  call: UnaryCall,
  all: ServersInfo,
  { name, external, isConnected }: ListingOptions,
): ServersInfo {
  const listed = serversFrom(localPortOf(call), all, external);
  if (!WORKAROUNDS.omitDeadServers(call.metadata.get("user-agent").join(" "))) return listed;
  const servers = listed.servers.filter(({ id }) => id === name || isConnected?.(id) !== false);
  // The book's client asks again only after a failed connection, so it would keep a list without a leader forever.
  return servers.some(({ isLeader }) => isLeader) ? withFields(listed, { servers }) : listed;
}
