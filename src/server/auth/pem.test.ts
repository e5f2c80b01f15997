import assert from "node:assert/strict";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { test } from "node:test";
import { credentials } from "../../../test/support/credentials.ts";
import { connect } from "#clients/node";
import { issueCertificate } from "./issue-certificate.ts";
import { readAuthorities, readCertificates, readPair } from "./pem.ts";

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

test("common variants of PEM files", async (t) => {
  const made = await credentials();
  const { authority, server, root } = made;
  const der = new X509Certificate(authority.cert).raw;
  const key = createPrivateKey(root.key);
  const certificate = (text: string | Buffer) => ({ name: "a.pem", bytes: Buffer.from(text) });

  await t.test(
    "CRLF, a byte-order mark, text around the blocks and older names are accepted",
    () => {
      const texts = [
        authority.cert.replaceAll("\n", "\r\n"),
        `\ufeff${authority.cert}`,
        `\ufeff\r\nBag Attributes: ü\n${authority.cert}\n\n`,
        authority.cert.replaceAll("BEGIN ", "BEGIN X509 ").replaceAll("END ", "END X509 "),
      ];
      for (const text of texts) {
        assert.equal(readAuthorities(certificate(text))[0]?.raw.equals(der), true);
        void connect("localhost:1", { tls: { ca: text } }).close();
      }
      const both = `\ufeff${root.key}${root.cert}`.replaceAll("\n", "\r\n");
      readPair(certificate(both), certificate(both));
      void connect("localhost:1", { tls: { cert: both, key: both } }).close();
    },
  );

  const pkcs12 = Buffer.from("3082045e02010330820414", "hex");
  const pkcs7 = Buffer.from("3082045e06092a864886f70d010702a0", "hex");
  const wrong: readonly [string, string | Buffer, RegExp][] = [
    ["an empty file", "", /^a\.pem is empty/],
    ["blank lines", "\ufeff\r\n \n", /^a\.pem is empty/],
    ["DER", der, /^a\.pem is in DER format, .*openssl x509 -inform der/],
    ["PKCS #12", pkcs12, /^a\.pem is a PKCS #12 archive/],
    ["PKCS #7", pkcs7, /^a\.pem is in PKCS #7/],
    ["UTF-16", utf16(authority.cert), /^a\.pem is not UTF-8 text: save it as UTF-8/],
    ["a picture", Buffer.from("89504e470d0a1a0a0000", "hex"), /^a\.pem is not UTF-8 text/],
    ["other text", "<html>", /^a\.pem has no certificate: it contains no PEM block/],
    [
      "a key",
      root.key,
      /^a\.pem has no certificate: it contains a PEM block of type "PRIVATE KEY"/,
    ],
    ["half a certificate", authority.cert.slice(0, 200), /^a\.pem is truncated/],
    ["a damaged one", authority.cert.replace(/\n.{9}/, "\nAAAAAAAAA"), /^a\.pem .* damaged/],
  ];
  for (const [name, bytes, says] of wrong) {
    await t.test(`instead of certificates: ${name}`, () => {
      assert.throws(() => readCertificates(certificate(bytes)), {
        code: "CONFIGURATION",
        message: says,
      });
      // The client has the same checks, and names the option where there is no file.
      const message = new RegExp(says.source.replace("a\\.pem", "tls\\.ca"));
      assert.throws(() => connect("localhost:1", { tls: { ca: bytes } }), { message });
    });
  }

  const passphrase = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: "x" };
  const wrongKeys: readonly [string, string | Buffer, RegExp][] = [
    ["an empty file", "", /^k\.pem is empty: it must contain a private key/],
    ["DER", key.export({ type: "pkcs8", format: "der" }), /^k\.pem .*openssl pkey -inform der/],
    ["UTF-16", utf16(root.key), /^k\.pem is not UTF-8 text/],
    ["one with a passphrase", key.export(passphrase as never), /^k\.pem .* passphrase/],
    [
      "an older one with a passphrase",
      key.export({ ...passphrase, type: "sec1" } as never),
      /^k\.pem .* passphrase/,
    ],
    [
      "a certificate",
      root.cert,
      /^k\.pem does not contain a private key \(found a PEM block of type "CERTIFICATE"/,
    ],
    [
      "that of another certificate",
      server.key,
      /^k\.pem does not contain the private key for .* c\.pem/,
    ],
  ];
  for (const [name, bytes, says] of wrongKeys) {
    await t.test(`instead of the key: ${name}`, () => {
      const cert = { name: "c.pem", bytes: Buffer.from(root.cert) };
      const wrongKey = { name: "k.pem", bytes: Buffer.from(bytes) };
      assert.throws(() => readPair(cert, wrongKey), { code: "CONFIGURATION", message: says });
    });
  }

  await t.test("a chain in the wrong order is rejected, with the remedy", () => {
    const cert = { name: "c.pem", bytes: Buffer.from(authority.cert + root.cert) };
    const pair = () => readPair(cert, { name: "k.pem", bytes: Buffer.from(root.key) });
    assert.throws(pair, /first certificate in c\.pem .* move the matching certificate to the top/);
  });

  await t.test(
    "a client may trust a self-signed certificate, and no other that is not an authority's",
    async () => {
      const ca = { name: "ca.pem", bytes: Buffer.from(server.cert) };
      assert.throws(
        () => readAuthorities(ca),
        /ca\.pem contains a certificate that is not a CA certificate/,
      );
      assert.throws(() => readAuthorities(ca, { allowsSelfSigned: true }), /CN=localhost/);
      const mixed = { name: "ca.pem", bytes: Buffer.from(server.cert + authority.cert) };
      assert.throws(() => readAuthorities(mixed));
      assert.equal(readAuthorities(mixed, { allowsSelfSigned: true }).length, 2);
      const other = await issueCertificate({ authority, kind: "client", name: "x" });
      assert.throws(() => connect("localhost:1", { tls: { cert: other.cert } }), /but no key/);
    },
  );
});
