/** Decides which values of the `Host` header the HTTP ports accept. */
import { isIP } from "node:net";
import { hostname } from "node:os";
import type { AgentConfig } from "./config/settings.ts";
import { isLoopback, parseAddress } from "./config/values.ts";

export type HostCheck = (host: string) => boolean;

/**
 * Domains that do not exist in the public DNS: reserved ones (RFC 6761, RFC 6762, RFC 8375, ICANN's `internal`), and
 * others that are common in private networks and not delegated. `svc` belongs to Kubernetes Services.
 */
const PRIVATE_DOMAINS: readonly string[] = [
  "localhost",
  "local",
  "home.arpa",
  "internal",
  "svc",
  "lan",
  "home",
  "corp",
];

type HostSettings = Pick<
  AgentConfig,
  | "bindAddr"
  | "serverTlsCertFile"
  | "advertiseRpcAddr"
  | "advertiseHttpAddr"
  | "advertiseExternalAddr"
  | "httpAllowHost"
  | "httpAllowOrigin"
>;

/**
 * Returns a function that says whether the HTTP API accepts a value of `Host`, in addition to loopback hosts. It takes
 * a host without a port, in lower case, with an IPv6 address in brackets.
 *
 * This protects against DNS rebinding: if the domain of a web page resolves to the address of this server, the page can
 * read from the server as from its own site. Its GET requests have no `Origin`, so only `Host` shows the domain.
 *
 * - With TLS, all hosts are accepted, because the browser rejects the certificate.
 * - On a non-loopback address, any host that cannot be an attacker's domain is accepted: IP addresses, and names that
 *   do not exist in the public DNS.
 * - On loopback, only configured names are accepted, because a name on the local network (mDNS) could resolve there
 *   too.
 */
export function acceptedHosts(config: HostSettings): HostCheck {
  if (config.httpAllowHost.includes("*") || config.httpAllowOrigin.includes("*")) return () => true;
  const isOwn = ownHosts(config);
  return isOnLoopback(config) ? isOwn : (host) => isOwn(host) || isPrivate(host);
}

/**
 * Returns a stricter check than `acceptedHosts`: whether a host definitely refers to this server. A web page whose
 * origin has such a host is allowed to modify data. Matching a wildcard is not enough, and neither is being a private
 * name, which any machine on the network could claim.
 */
export function ownHosts(config: HostSettings): HostCheck {
  if (config.serverTlsCertFile !== "") return () => true;
  const { bindAddr, advertiseRpcAddr, advertiseHttpAddr, advertiseExternalAddr } = config;
  const addresses = [bindAddr, advertiseRpcAddr, advertiseHttpAddr, advertiseExternalAddr];
  const known = new Set([
    ...addresses.flatMap((address) => parseAddress(address)?.host.toLowerCase() ?? []),
    ...config.httpAllowHost,
    ...config.httpAllowOrigin.flatMap((origin) => (origin === "*" ? [] : new URL(origin).hostname)),
  ]);
  known.delete("*");
  if (isOnLoopback(config)) return (host) => known.has(host);
  known.add(hostname().toLowerCase());
  return (host) => known.has(host) || isAddress(host);
}

/** The `Host` check for the `registryListener` port. `own` is the host name that clients use to reach the port. */
export function registryHosts(own: string): HostCheck {
  const name = own.toLowerCase();
  return (host) => host === name || isAddress(host) || isPrivate(host);
}

function isOnLoopback({ bindAddr }: HostSettings): boolean {
  return isLoopback(parseAddress(bindAddr)?.host ?? "");
}

function isAddress(host: string): boolean {
  return isIP(host.replace(/^\[(.*)\]$/, "$1")) !== 0;
}

/**
 * Whether a host name cannot exist in the public DNS. That includes names without a dot, such as those of containers,
 * local machines and Kubernetes Services.
 */
function isPrivate(host: string): boolean {
  return !host.includes(".") || PRIVATE_DOMAINS.some((domain) => host.endsWith(`.${domain}`));
}
