import { isIP } from "node:net";
import { misconfigured, type ProglogError } from "#base";

/** A DNS name. The first label can be a wildcard. Underscores are allowed, because container names have them. */
const DNS_NAME =
  /^(?=.{1,253}$)(?:\*\.)?(?:[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?(?:\.|$))+(?<!\.)$/;
const SCHEME = /^[a-z][a-z0-9+.-]*:\/\//i;

/**
 * Parses the host names and IP addresses for a certificate. Each value may also be a URL or a comma-separated list.
 * Throws `CONFIGURATION` for an invalid host, which would otherwise go unnoticed until a connection fails.
 */
export function hostsForCertificate(given: readonly string[]): string[] {
  return [...new Set(given.flatMap(hostsOf))];
}

function hostsOf(text: string): string[] {
  const parts = text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
  if (parts.length === 0) throw invalidHost(text, "is empty");
  return parts.map((part) => {
    const host = hostOf(part);
    if (host === undefined) throw invalidHost(part, "is not a host name or an IP address");
    if (!hasPort(part)) return host;
    throw invalidHost(part, `has a port, but a certificate is valid for all ports: use ${host}`);
  });
}

function hasPort(part: string): boolean {
  if (isIP(part) !== 0) return false;
  const [authority = ""] = part.replace(SCHEME, "").split(/[/?#]/, 1);
  return /:\d*$/.test(authority);
}

function hostOf(part: string): string | undefined {
  if (isIP(part) !== 0) return part.includes("%") ? undefined : part.toLowerCase();
  const isUrl = SCHEME.test(part);
  const url = `http://${part.replace(SCHEME, "")}`;
  if (!URL.canParse(url) || (!isUrl && /[/?#@\\]/.test(part))) return undefined;
  const host = new URL(url).hostname.replace(/^\[(.*)\]$/, "$1").replace(/\.$/, "");
  // Reject IPv4 shorthand such as `10.1`. The URL parser expands it, but it is not a valid address in a certificate.
  if (isIP(host) === 4 && !part.includes(host)) return undefined;
  return isIP(host) !== 0 || DNS_NAME.test(host) ? host : undefined;
}

function invalidHost(part: string, why: string): ProglogError {
  return misconfigured(`--host ${JSON.stringify(part)} ${why}`);
}
