import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { describe, test } from "node:test";
import { createAuthority, issueCertificate } from "./issue-certificate.ts";
import type { KeyPairPem } from "./issue-certificate.ts";
import { identityOf } from "./identity.ts";
import type { Identity, IdentityRules } from "./identity.ts";
import { makeAuthority } from "./testing/authorities.ts";

const RULES: IdentityRules = { clusterName: "proglog", peerAuthorities: [] };
const AUTHORITY = { subject: "CN=ca" } as unknown as X509Certificate;

/** The identity in a certificate for clients with these names, as Node writes them. */
function named(subject: string, subjectAltName?: string, rules = RULES): Identity {
  const names = { subject, subjectAltName, issuer: AUTHORITY.subject };
  const certificate = { ...names, verify: () => true } as unknown as X509Certificate;
  return identityOf(certificate, { ...rules, clientAuthorities: [AUTHORITY] });
}

describe("identity", () => {
  test("real certificates: a client by its common name, a peer by its URI", async () => {
    const authority = await createAuthority("ca");
    const client = await issueCertificate({ authority, kind: "client", name: "root" });
    const peer = await issueCertificate({
      authority,
      kind: "peer",
      name: "a",
      clusterName: "proglog",
      hosts: ["a.example"],
    });
    const server = await issueCertificate({ authority, kind: "server", name: "s.example" });
    const ofClients = { ...RULES, clientAuthorities: [new X509Certificate(authority.cert)] };
    const of = (pem: string, rules: IdentityRules = ofClients): Identity =>
      identityOf(new X509Certificate(pem), rules);
    assert.deepEqual(of(client.cert), { kind: "client", subject: "root" });
    assert.deepEqual(of(peer.cert), { kind: "peer", subject: "node:a", name: "a" });
    assert.equal(of(peer.cert, { ...ofClients, clusterName: "other" }).kind, "unidentified");

    // If certificates cannot have a URI, a separate authority for servers identifies them.
    const rules = { ...RULES, peerAuthorities: [new X509Certificate(authority.cert)] };
    assert.equal(of(client.cert, rules).kind, "unidentified");
    assert.equal(of(server.cert, rules).kind, "unidentified", "a name with dots is not a label");
    const label = await issueCertificate({ authority, kind: "server", name: "b" });
    assert.deepEqual(of(label.cert, rules), { kind: "peer", subject: "node:b", name: "b" });
    const impostor = await createAuthority("ca");
    const forged = await issueCertificate({ authority: impostor, kind: "client", name: "root" });
    assert.equal(
      of(forged.cert, rules).kind,
      "unidentified",
      "the issuer's name alone proves nothing",
    );
    assert.equal(of(forged.cert).kind, "unidentified", "the same applies to a client");
  });

  test("an intermediate authority signs what its own authority signs", async () => {
    const clients = await createAuthority("clients");
    const peers = await createAuthority("peers");
    const rules: IdentityRules = {
      ...RULES,
      clientAuthorities: [new X509Certificate(clients.cert)],
      peerAuthorities: [new X509Certificate(peers.cert)],
    };
    const identityBelow = async (root: KeyPairPem, kind: "client" | "server") => {
      const authority = await makeAuthority({ name: "between", signedBy: root });
      const { cert } = await issueCertificate({ authority, kind, name: "root" });
      return identityOf(new X509Certificate(cert), rules, [new X509Certificate(authority.cert)]);
    };
    assert.deepEqual(await identityBelow(clients, "client"), { kind: "client", subject: "root" });
    assert.equal((await identityBelow(peers, "client")).kind, "unidentified", "it has no DNS name");
    const peer = { kind: "peer", subject: "node:root", name: "root" };
    assert.deepEqual(await identityBelow(peers, "server"), peer);
  });

  const clients = [
    "root",
    "a",
    "Alice Smith",
    "svc@example.org",
    "team/a-1",
    "system:writer",
    "a.b_c",
  ];
  for (const name of clients) {
    test(`${name} is a client`, () => {
      assert.deepEqual(named(`O=x\nCN=${name}`), { kind: "client", subject: name });
    });
  }

  const tricks: Readonly<Record<string, string>> = {
    "a comma": "CN=root\\, *",
    "a newline": "CN=root\\0Ap",
    "a NUL": "CN=root\\00.evil.example",
    "a look-alike": "CN=r\u043e\u043et",
    "right to left": "CN=root\u202e",
    "a quote": 'CN="root"',
    "a star": "CN=*",
    "an empty name": "CN=",
    "no name": "O=root",
    "two names": "CN=root\nCN=other",
    "two names in one part": "CN=other+CN=root",
    "a peer's name": "CN=node:a",
    "a space around it": "CN=root ",
    "an escape sequence": "CN=root\\1B[31m",
    "sixty-five characters": `CN=${"a".repeat(65)}`,
  };
  for (const [name, subject] of Object.entries(tricks)) {
    test(`a common name with ${name} is rejected`, () => {
      const identity = named(subject);
      assert.equal(identity.kind, "unidentified");
      assert.match("reason" in identity ? identity.reason : "", /^[ -~]+$/);
    });
  }

  const uris: Readonly<Record<string, Identity["kind"]>> = {
    "URI:spiffe://proglog/node/a": "peer",
    "DNS:a, URI:spiffe://proglog/node/a, IP Address:127.0.0.1": "peer",
    "URI:spiffe://other/node/a": "unidentified",
    "URI:spiffe://proglog/node/": "unidentified",
    "URI:spiffe://proglog/node/*": "unidentified",
    "URI:spiffe://proglog/node/A": "unidentified",
    "URI:spiffe://proglog/node/a/b": "unidentified",
    "URI:spiffe://proglog/node/%61": "unidentified",
    "URI:SPIFFE://proglog/node/a": "unidentified",
    "URI:spiffe://proglog//node/a": "unidentified",
    "URI:spiffe://proglog/node": "unidentified",
    'URI:" spiffe://proglog/node/a"': "unidentified",
    'URI:"spiffe://proglog/node/a\\u002c URI:x"': "unidentified",
    "URI:spiffe://proglog/node/a, URI:spiffe://proglog/node/b": "unidentified",
    "URI:spiffe://proglog/node/a, URI:spiffe://mesh/ns/x": "unidentified",
    "URI:spiffe://mesh/ns/default/sa/writer": "client",
    'DNS:"a\\u002c URI:spiffe://proglog/node/a"': "client",
    "DNS:a.example": "client",
    "DNS:": "client",
    'URI:"never closed': "unidentified",
    nonsense: "unidentified",
  };
  for (const [names, kind] of Object.entries(uris)) {
    test(`${names} makes a ${kind}`, () => {
      assert.equal(named("CN=root", names).kind, kind);
    });
  }

  test("a certificate for all servers is a server's only where that is allowed", async () => {
    const authority = await createAuthority("ca");
    const { cert } = await issueCertificate({
      authority,
      kind: "peer",
      name: "*",
      clusterName: "proglog",
    });
    const certificate = new X509Certificate(cert);
    assert.equal(certificate.subjectAltName, "URI:spiffe://proglog/node/*");
    assert.equal(identityOf(certificate, RULES).kind, "unidentified");
    const rules = { ...RULES, allowsSharedPeers: true };
    assert.deepEqual(identityOf(certificate, rules), {
      kind: "peer",
      subject: "node:*",
      name: "*",
    });
    assert.equal(identityOf(certificate, { ...rules, clusterName: "other" }).kind, "unidentified");
    for (const name of ["**", "a*", "*/a", "%2a"]) {
      assert.equal(
        named("CN=*", `URI:spiffe://proglog/node/${name}`, rules).kind,
        "unidentified",
        name,
      );
    }
    assert.deepEqual(named("CN=x", "URI:spiffe://proglog/node/a", rules), {
      kind: "peer",
      subject: "node:a",
      name: "a",
    });
    assert.equal(
      named("CN=*", "DNS:*", rules).kind,
      "unidentified",
      "the common name says nothing",
    );
  });
});
