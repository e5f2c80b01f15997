import { isIP } from "node:net";
import { describeValue, formatAddress, invalid } from "#base";
import * as limits from "../limits.ts";

/** A server's address. */
export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** The URI scheme of cluster addresses. */
export const SCHEME = "proglog";
const DEFAULT_PORT = 8400;
/** Matches a port without a host. It must be rejected, or the system resolver would read 8400 as IP 0.0.32.208. */
const PORT_ALONE = /^\d{1,5}$/;

/** Matches gRPC's built-in URI schemes. The client does not use cluster discovery for such addresses. */
const GRPC_SCHEMES = /^(dns|unix|unix-abstract|ipv4|ipv6|xds):/;

/**
 * Converts the address that the user gave (`host:port`, several separated by commas, or a URI) to a
 * grpc-js target.
 */
export function targetOf(address: string): {
  readonly target: string;
  readonly isCluster: boolean;
} {
  checkAddress(address);
  if (GRPC_SCHEMES.test(address)) return { target: address, isCluster: false };
  const seeds = parseSeeds(address);
  return { target: `${SCHEME}:///${seeds.map(formatHostPort).join(",")}`, isCluster: true };
}

/** Checks the type at run time, because a JavaScript program may pass an unset environment variable. */
function checkAddress(address: unknown): void {
  if (typeof address === "string") return;
  const advice = Array.isArray(address)
    ? 'separate several addresses with commas, as in addresses.join(",")'
    : "if it comes from an environment variable, check that the variable is set";
  throw invalid(
    `the address must be a string such as "127.0.0.1:8400", not ${describeValue(address)}: ${advice}`,
  );
}

/**
 * The addresses of `proglog://host:port,host:port`, with or without the scheme. Throws
 * `INVALID_ARGUMENT`.
 */
export function parseSeeds(address: string): HostPort[] {
  const list = address.replace(new RegExp(`^${SCHEME}:`), "").replaceAll(/^\/+|\/+$/g, "");
  const seeds = new Map<string, HostPort>();
  for (const part of list.split(",")) {
    const seed = parseHostPort(part.trim());
    if (seed === undefined) {
      throw invalid(`"${part}" is not a valid host:port address${remedy(part.trim())}`);
    }
    seeds.set(formatHostPort(seed), seed);
  }
  if (seeds.size > limits.clientServersMax) {
    throw invalid(
      `too many addresses (${seeds.size}): at most ${limits.clientServersMax} are allowed`,
    );
  }
  return [...seeds.values()];
}

function remedy(part: string): string {
  const scheme = /^[a-z][a-z\d+.-]*:\/\//i.exec(part)?.[0];
  if (scheme !== undefined) {
    return `: remove ${scheme} and use the gRPC port, by default ${DEFAULT_PORT}`;
  }
  return PORT_ALONE.test(part) ? `: use localhost:${part} for a server on this machine` : "";
}

/** `host:port`, `[::1]:port`, or a host alone; undefined for anything else. */
export function parseHostPort(text: string): HostPort | undefined {
  if (PORT_ALONE.test(text)) return undefined;
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:/?#@[\]]+))(?::(\d{1,5}))?$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  if (host === undefined || (match?.[1] !== undefined && isIP(host) !== 6)) return undefined;
  const port = match?.[3] === undefined ? DEFAULT_PORT : Number(match[3]);
  return port > 0 && port < 65_536 ? { host, port } : undefined;
}

export function formatHostPort({ host, port }: HostPort): string {
  return formatAddress(host, port);
}
