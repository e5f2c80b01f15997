import type { X509Certificate } from "node:crypto";
import type { SecureContextOptions } from "node:tls";
import { misconfigured, systemClock } from "#base";
import type { Clock, Observer } from "#base";
import { readAuthorities, readPair } from "./pem.ts";
import { Reloaded } from "./reloaded.ts";

/** Files in PEM. */
export interface TlsPaths {
  readonly certFile: string;
  readonly keyFile: string;
  /** The CAs that sign clients' certificates. Empty: clients need no certificate. */
  readonly caFile: string;
}

/**
 * The purpose of a certificate: a `server` certificate is presented to clients, and a `peer` certificate is used at
 * both ends of a connection between servers.
 */
export type TlsRole = "server" | "peer";

/** A certificate with its key and the trusted CAs, checked to belong together. */
export interface TlsMaterial {
  readonly certificate: X509Certificate;
  /** The other certificates of the same file: intermediate CAs. */
  readonly chain: readonly X509Certificate[];
  readonly authorities: readonly X509Certificate[];
  /** For a TLS context; `ca` is absent if there is no CA. */
  readonly options: SecureContextOptions;
}

const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
const USAGES: Readonly<Record<TlsRole, readonly string[]>> = {
  server: [SERVER_AUTH],
  peer: [SERVER_AUTH, CLIENT_AUTH],
};
const WRONG_USAGE: Readonly<Record<TlsRole, string>> = {
  server: "servers: create one with proglog certs issue --kind server --name <host>",
  peer:
    "both server and client authentication: for --peer-tls-cert-file, create one for each server with " +
    "proglog certs issue --kind peer --name <node name> --cluster-name <cluster name> --host <address>",
};

/** Opens the files, and reads them again when they change. Rejects with `CONFIGURATION`. */
export function openTlsFiles(
  paths: TlsPaths,
  role: TlsRole,
  options: { readonly clock?: Clock | undefined; readonly observer?: Observer | undefined } = {},
): Promise<Reloaded<TlsMaterial>> {
  const { certFile, keyFile, caFile } = paths;
  const clock = options.clock ?? systemClock;
  return Reloaded.open({
    ...options,
    name: `${role}_tls`,
    paths: [certFile, keyFile, ...(caFile === "" ? [] : [caFile])],
    load: (contents) => loadTlsMaterial(paths, contents, role, clock.now()),
  });
}

/**
 * Catches problems that Node would report only during a handshake, or never. Checks that each file has the expected
 * contents, that key and certificate belong together, and that the certificate is valid now and for this role. Throws
 * `CONFIGURATION` with a message that names the file.
 */
export function loadTlsMaterial(
  { certFile, keyFile, caFile }: TlsPaths,
  [certPem = Buffer.alloc(0), keyPem = Buffer.alloc(0), caPem]: readonly Buffer[],
  role: TlsRole,
  nowMs: number,
): TlsMaterial {
  const pair = readPair({ name: certFile, bytes: certPem }, { name: keyFile, bytes: keyPem });
  checkValidity(certFile, pair.certificate, nowMs);
  checkUsage(certFile, pair.certificate, role);
  const authorities = caPem === undefined ? [] : readAuthorities({ name: caFile, bytes: caPem });
  const ca = authorities.map((authority) => authority.toString());
  const options = { ...pair.pem, ...(caPem === undefined ? {} : { ca }) };
  return { certificate: pair.certificate, chain: pair.chain, authorities, options };
}

function checkValidity(file: string, certificate: X509Certificate, nowMs: number): void {
  const { validFrom, validTo } = certificate;
  if (nowMs < Date.parse(validFrom)) {
    throw misconfigured(`${file} is not valid before ${validFrom}`);
  }
  if (nowMs > Date.parse(validTo)) throw misconfigured(`${file} expired on ${validTo}`);
}

/** Whether a client can present this certificate. */
export function isClientCertificate(certificate: X509Certificate): boolean {
  return !certificate.ca && isValidFor(certificate, [CLIENT_AUTH]);
}

function isValidFor(certificate: X509Certificate, needed: readonly string[]): boolean {
  // Despite its name, this property has the extended key usages. Without any, a certificate is
  // valid for all uses.
  const usages = certificate.keyUsage as string[] | undefined;
  return usages === undefined || needed.every((usage) => usages.includes(usage));
}

/** Whether the extended key usages of a certificate allow a role. */
export function allowsRole(certificate: X509Certificate, role: TlsRole): boolean {
  // On Deno, `keyUsage` lists the names of the basic key usages instead of the OIDs of the extended ones. Skip the
  // check in that case. A certificate with the wrong usage is then rejected later, during the TLS handshake.
  const isUnknown = (certificate.keyUsage as string[] | undefined)?.some((use) => !/^\d/.test(use));
  return isUnknown === true || isValidFor(certificate, USAGES[role]);
}

function checkUsage(file: string, certificate: X509Certificate, role: TlsRole): void {
  if (allowsRole(certificate, role)) return;
  throw misconfigured(`${file} contains a certificate that is not valid for ${WRONG_USAGE[role]}`);
}
