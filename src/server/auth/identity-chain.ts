import type { X509Certificate } from "node:crypto";
import * as limits from "./limits.ts";

/** The authorities that a server trusts, by what they sign. */
export interface SigningAuthorities {
  /** Of `--server-tls-ca-file`. Absent: no certificate is a client's. */
  readonly clientAuthorities?: readonly X509Certificate[] | undefined;
  /** Of `--peer-tls-ca-file`. An authority that is in both lists signs clients. */
  readonly peerAuthorities: readonly X509Certificate[];
}

/** `both`: the chain leads to an authority of either kind. `unknown`: it leads to none. */
export type ChainOrigin = "clients" | "peers" | "both" | "unknown";

/**
 * The kind of authority that a certificate descends from. TLS has verified one path from the
 * certificate to a trusted authority, but Node does not tell which. This function therefore follows
 * every path that TLS could have taken, by name and signature alone, and gives an answer only if
 * all of them agree. On each path the authority nearest to the certificate decides: a
 * cross-signature above it changes nothing.
 *
 * `presented` are the other certificates that were sent with it, in any order.
 */
export function chainOrigin(
  certificate: X509Certificate,
  { clientAuthorities = [], peerAuthorities }: SigningAuthorities,
  presented: readonly X509Certificate[] = presentedWith(certificate),
): ChainOrigin {
  const origins = new Set<ChainOrigin>();
  const path = new Set([certificate]);
  // A set that grows is iterated to its new end, and holds each certificate once.
  for (const next of path) {
    const hasSignedNext = (authority: X509Certificate): boolean => hasSigned(authority, next);
    if (clientAuthorities.some(hasSignedNext)) origins.add("clients");
    else if (peerAuthorities.some(hasSignedNext)) origins.add("peers");
    else if (presented.length > limits.chainCertificatesMax) return "unknown";
    else for (const issuer of presented.filter(hasSignedNext)) path.add(issuer);
  }
  const [origin = "unknown"] = origins;
  return origins.size > 1 ? "both" : origin;
}

/** Node links the certificates that the other end sent as if each had issued the one before it. */
function presentedWith(certificate: X509Certificate): X509Certificate[] {
  const presented: X509Certificate[] = [];
  let next = certificate.issuerCertificate;
  while (next !== undefined && presented.length <= limits.chainCertificatesMax) {
    presented.push(next);
    next = next.issuerCertificate;
  }
  return presented;
}

/**
 * Whether the authority's name and key match. Its own certificate may be a renewed one:
 * `checkIssued` alone would reject that where the signed certificate quotes the old serial number.
 */
function hasSigned(authority: X509Certificate, certificate: X509Certificate): boolean {
  if (certificate.issuer !== authority.subject && !certificate.checkIssued(authority)) return false;
  try {
    return certificate.verify(authority.publicKey);
  } catch {
    // OpenSSL cannot read the key, so it cannot have verified a path through it either.
    return false;
  }
}
