import { isIP } from "node:net";
import { checkServerIdentity, type PeerCertificate } from "node:tls";

/** The prefix of Node's error for a name mismatch. */
const NAME_MISMATCH = "Hostname/IP does not match certificate's altnames: ";
const DOMAIN = ".address.proglog";

/**
 * The server name for the TLS handshake. RFC 6066 does not allow an IP address there, so it is
 * encoded as a name, which `checkIdentity` decodes.
 */
export function tlsNameOf(host: string): string {
  return isIP(host) === 0 ? host : `ip-${host.replaceAll(".", "_").replaceAll(":", "-")}${DOMAIN}`;
}

/**
 * Node's check of a server's certificate, for a name that `tlsNameOf` made. The error lists all
 * names of the certificate; Node's own error does not for an IP address.
 */
export function checkIdentity(name: string, certificate: PeerCertificate): Error | undefined {
  const host = hostOf(name);
  const error = checkServerIdentity(host, certificate);
  if (error === undefined || certificate.subjectaltname === undefined) return error;
  error.message = `${NAME_MISMATCH}${host} is not among ${certificate.subjectaltname.slice(0, 200)}`;
  return error;
}

function hostOf(name: string): string {
  if (!name.startsWith("ip-") || !name.endsWith(DOMAIN)) return name;
  return name.slice("ip-".length, -DOMAIN.length).replaceAll("_", ".").replaceAll("-", ":");
}
