import { createPrivateKey, createPublicKey, randomBytes, webcrypto } from "node:crypto";
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { createAuthority } from "../issue-certificate.ts";
import type { KeyPairPem } from "../issue-certificate.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;

export interface AuthorityOptions {
  readonly name: string;
  /** The key pair of the CA. Default: a new one. */
  readonly keyOf?: KeyPairPem | undefined;
  /** The CA that signs the certificate. Default: self-signed. */
  readonly signedBy?: KeyPairPem | undefined;
  /**
   * Whether the certificate contains its issuer's name and serial number, as those of easy-rsa do.
   */
  readonly quotesSerial?: boolean | undefined;
  /** Default: a year from now. */
  readonly notAfter?: Date | undefined;
}

/** Creates a CA that `createAuthority` cannot: an intermediate, a renewed or a cross-signed one. */
export async function makeAuthority(options: AuthorityOptions): Promise<KeyPairPem> {
  const { name, keyOf = await createAuthority(name), signedBy } = options;
  const now = Date.now();
  const certificate = await x509.X509CertificateGenerator.create(
    {
      serialNumber: `40${randomBytes(15).toString("hex")}`,
      subject: [{ CN: [name] }],
      issuer: signedBy === undefined ? [{ CN: [name] }] : issuerName(signedBy),
      notBefore: new Date(now - 30 * DAY_MS),
      notAfter: options.notAfter ?? new Date(now + 365 * DAY_MS),
      signingAlgorithm: ALGORITHM,
      publicKey: await publicKeyOf(keyOf),
      signingKey: await signingKeyOf(signedBy ?? keyOf),
      extensions: [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
        ...(signedBy !== undefined && options.quotesSerial === true ? [serialOf(signedBy)] : []),
      ],
    },
    webcrypto,
  );
  return { cert: `${certificate.toString("pem")}\n`, key: keyOf.key };
}

/** The certificate followed by its chain, as in the file of a server or client. */
export function withChain({ cert, key }: KeyPairPem, ...chain: readonly KeyPairPem[]): KeyPairPem {
  return { cert: [cert, ...chain.map((each) => each.cert)].join(""), key };
}

function issuerName({ cert }: KeyPairPem): x509.Name {
  return new x509.X509Certificate(cert).subjectName;
}

function serialOf({ cert }: KeyPairPem): x509.Extension {
  const { issuerName: name, serialNumber } = new x509.X509Certificate(cert);
  const names = new x509.GeneralNames([{ type: "dn", value: name.toString() }]);
  return new x509.AuthorityKeyIdentifierExtension({ name: names, serialNumber });
}

function publicKeyOf({ key }: KeyPairPem): Promise<webcrypto.CryptoKey> {
  const der = createPublicKey(key).export({ format: "der", type: "spki" });
  return webcrypto.subtle.importKey("spki", der, ALGORITHM, true, ["verify"]);
}

function signingKeyOf({ key }: KeyPairPem): Promise<webcrypto.CryptoKey> {
  const der = createPrivateKey(key).export({ format: "der", type: "pkcs8" });
  return webcrypto.subtle.importKey("pkcs8", der, ALGORITHM, false, ["sign"]);
}
