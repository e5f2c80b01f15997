/**
 * Writes a PKCS #12 file (RFC 7292), in which browsers import a certificate with its key. Node encrypts
 * the key (PBES2 with AES-256); this file adds the container and its HMAC-SHA-256.
 */
import { createHash, createHmac, randomBytes } from "node:crypto";
import type { PemPair } from "./pem.ts";

const TAG = {
  integer: 0x02,
  octets: 0x04,
  null: 0x05,
  oid: 0x06,
  bmpString: 0x1e,
  sequence: 0x30,
  set: 0x31,
  explicit0: 0xa0,
} as const;

/** DER-encoded object identifiers, in hex. */
const OID = {
  data: "2a864886f70d010701", // 1.2.840.113549.1.7.1
  friendlyName: "2a864886f70d010914", // 1.2.840.113549.1.9.20
  localKeyId: "2a864886f70d010915", // 1.2.840.113549.1.9.21
  x509Certificate: "2a864886f70d01091601", // 1.2.840.113549.1.9.22.1
  shroudedKeyBag: "2a864886f70d010c0a0102", // 1.2.840.113549.1.12.10.1.2
  certBag: "2a864886f70d010c0a0103", // 1.2.840.113549.1.12.10.1.3
  sha256: "608648016503040201", // 2.16.840.1.101.3.4.2.1
} as const;

const VERSION = 3;
/**
 * The iteration count for key derivation, the same as Node uses to encrypt the private key. It is too low to protect a
 * weak password, so the password is always generated randomly.
 */
const ITERATIONS = 2_048;
const PASSWORD_BYTES = 12;
const SHA256_BLOCK_BYTES = 64;
/** Distinguishes the MAC key from other derived keys (appendix B.3). */
const MAC_PURPOSE = 3;

export interface Pkcs12 {
  readonly bytes: Buffer;
  /** The randomly generated password that protects the file. */
  readonly password: string;
}

/** `label` is the name that a browser shows. */
export function createPkcs12(pair: PemPair, label: string): Pkcs12 {
  const password = randomBytes(PASSWORD_BYTES).toString("hex");
  const keyId = createHash("sha256").update(pair.certificate.raw).digest();
  // The private key and the leaf certificate both get these attributes, which mark them as a pair.
  const attributes = der(
    TAG.set,
    ...[
      sequence(oid("friendlyName"), der(TAG.set, der(TAG.bmpString, utf16(label)))),
      sequence(oid("localKeyId"), der(TAG.set, der(TAG.octets, keyId))),
      // DER orders the elements of a set by their bytes.
    ].sort((a, b) => a.compare(b)),
  );
  const certificateBags = [pair.certificate, ...pair.chain].map(({ raw }, at) => {
    const bag = sequence(oid("x509Certificate"), der(TAG.explicit0, der(TAG.octets, raw)));
    return sequence(oid("certBag"), der(TAG.explicit0, bag), ...(at === 0 ? [attributes] : []));
  });
  const key = pair.key.export({
    type: "pkcs8",
    format: "der",
    cipher: "aes-256-cbc",
    passphrase: password,
  });
  const keyBag = sequence(oid("shroudedKeyBag"), der(TAG.explicit0, key), attributes);
  const safe = sequence(data(sequence(...certificateBags)), data(sequence(keyBag)));
  const version = der(TAG.integer, Buffer.of(VERSION));
  return { bytes: sequence(version, data(safe), macOf(safe, password)), password };
}

function macOf(content: Buffer, password: string): Buffer {
  const salt = randomBytes(16);
  // Derive the MAC key as in RFC 7292, appendix B.2. The key is exactly one SHA-256 output long, so the RFC's outer
  // loop, which produces further output blocks, is not needed.
  let key = Buffer.concat([
    Buffer.alloc(SHA256_BLOCK_BYTES, MAC_PURPOSE),
    inWholeBlocks(salt),
    inWholeBlocks(utf16(`${password}\0`)),
  ]);
  for (let round = 0; round < ITERATIONS; round++) key = createHash("sha256").update(key).digest();
  const digest = createHmac("sha256", key).update(content).digest();
  return sequence(
    sequence(sequence(oid("sha256"), der(TAG.null)), der(TAG.octets, digest)),
    der(TAG.octets, salt),
    der(TAG.integer, bigEndian(ITERATIONS)),
  );
}

/** Pads `bytes` to a multiple of the SHA-256 block size by repeating them. */
function inWholeBlocks(bytes: Buffer): Buffer {
  return Buffer.alloc(Math.ceil(bytes.length / SHA256_BLOCK_BYTES) * SHA256_BLOCK_BYTES, bytes);
}

function utf16(text: string): Buffer {
  return Buffer.from(text, "utf16le").swap16();
}

/** A `ContentInfo` without encryption. */
function data(content: Buffer): Buffer {
  return sequence(oid("data"), der(TAG.explicit0, der(TAG.octets, content)));
}

function oid(name: keyof typeof OID): Buffer {
  return der(TAG.oid, Buffer.from(OID[name], "hex"));
}

function sequence(...elements: readonly Buffer[]): Buffer {
  return der(TAG.sequence, ...elements);
}

function der(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const length = bigEndian(content.length);
  const head = content.length < 0x80 ? Buffer.of(tag) : Buffer.of(tag, 0x80 | length.length);
  return Buffer.concat([head, length, content]);
}

function bigEndian(value: number): Buffer {
  const hex = value.toString(16);
  return Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, "hex");
}
