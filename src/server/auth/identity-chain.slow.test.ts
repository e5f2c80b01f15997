/** The kind of authority that a certificate descends from, whatever else is presented with it. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { before, describe, test } from "node:test";
import { createAuthority, issueCertificate } from "./issue-certificate.ts";
import type { KeyPairPem } from "./issue-certificate.ts";
import { chainOrigin } from "./identity-chain.ts";
import { makeAuthority } from "./testing/authorities.ts";

const parsed = ({ cert }: KeyPairPem): X509Certificate => new X509Certificate(cert);
const leafOf = (authority: KeyPairPem): Promise<KeyPairPem> =>
  issueCertificate({ authority, kind: "client", name: "root" });

describe("the origin of a chain", () => {
  let clients: KeyPairPem;
  let peers: KeyPairPem;

  before(async () => {
    clients = await createAuthority("clients");
    peers = await createAuthority("peers");
  });

  function originOf(
    leaf: KeyPairPem,
    presented: readonly KeyPairPem[] = [],
    { ofClients = [clients], ofPeers = [peers] } = {},
  ): string {
    const authorities = {
      clientAuthorities: ofClients.map(parsed),
      peerAuthorities: ofPeers.map(parsed),
    };
    return chainOrigin(parsed(leaf), authorities, presented.map(parsed));
  }

  test("is the authority that signed the certificate; one in both files signs clients", async () => {
    const [client, peer] = await Promise.all([leafOf(clients), leafOf(peers)]);
    assert.equal(originOf(client), "clients");
    assert.equal(originOf(peer), "peers");
    assert.equal(originOf(peer, [], { ofClients: [clients, peers], ofPeers: [peers] }), "clients");
    assert.equal(originOf(peer, [], { ofClients: [clients], ofPeers: [] }), "unknown");
  });

  test("is found through intermediates, in any order and among others", async () => {
    for (const [root, origin] of [[clients, "clients"] as const, [peers, "peers"] as const]) {
      const upper = await makeAuthority({ name: "upper", signedBy: root });
      const lower = await makeAuthority({ name: "lower", signedBy: upper });
      const leaf = await leafOf(lower);
      assert.equal(originOf(leaf, [lower, upper]), origin);
      assert.equal(originOf(leaf, [clients, upper, peers, lower]), origin);
      assert.equal(originOf(leaf, [lower]), "unknown");
    }
  });

  test("is the nearest authority of the files, so that a cross-signature changes nothing", async () => {
    const [client, peer] = await Promise.all([leafOf(clients), leafOf(peers)]);
    const clientsByPeers = await makeAuthority({
      name: "clients",
      keyOf: clients,
      signedBy: peers,
    });
    const peersByClients = await makeAuthority({ name: "peers", keyOf: peers, signedBy: clients });
    assert.equal(originOf(client, [clientsByPeers, peers]), "clients");
    assert.equal(originOf(peer, [peersByClients, clients]), "peers");
    const below = await makeAuthority({ name: "below", signedBy: peers });
    const leaf = await leafOf(below);
    assert.equal(originOf(leaf, [below], { ofClients: [below], ofPeers: [peers] }), "clients");
  });

  test("is ambiguous when authorities of both kinds signed the intermediate", async () => {
    const byClients = await makeAuthority({ name: "between", signedBy: clients });
    const byPeers = await makeAuthority({ name: "between", keyOf: byClients, signedBy: peers });
    const leaf = await leafOf(byClients);
    assert.equal(originOf(leaf, [byClients, byPeers]), "both");
    assert.equal(originOf(leaf, [byPeers, byClients]), "both");
    assert.equal(originOf(leaf, [byPeers]), "peers");
  });

  test("does not change when an authority is renewed with its key, in either file first", async () => {
    const renewed = await makeAuthority({ name: "clients", keyOf: clients });
    const leaf = await leafOf(clients);
    const below = await makeAuthority({ name: "below", signedBy: clients });
    const leafBelow = await leafOf(below);
    for (const [first, second] of [
      [clients, renewed],
      [renewed, clients],
    ] as const) {
      const files = { ofClients: [first], ofPeers: [second, peers] };
      assert.equal(originOf(leaf, [], files), "clients");
      assert.equal(originOf(leafBelow, [below], files), "clients");
    }
  });

  test("does not depend on the serial number that a certificate quotes of its issuer", async () => {
    const renewed = await makeAuthority({ name: "clients", keyOf: clients });
    const quoting = await makeAuthority({ name: "x", signedBy: clients, quotesSerial: true });
    assert.equal(parsed(quoting).checkIssued(parsed(renewed)), false);
    const files = { ofClients: [renewed], ofPeers: [clients] };
    assert.equal(originOf(quoting, [], files), "clients");
  });

  test("needs the name and the key of an authority", async () => {
    const sameName = await createAuthority("clients");
    const sameKey = await makeAuthority({ name: "others", keyOf: clients });
    const [ofSameName, ofSameKey] = await Promise.all([leafOf(sameName), leafOf(sameKey)]);
    assert.equal(originOf(ofSameName), "unknown");
    assert.equal(originOf(ofSameKey), "unknown");
    const ofPeers = [sameName, sameKey];
    assert.equal(originOf(ofSameName, [], { ofClients: [clients], ofPeers }), "peers");
    assert.equal(originOf(ofSameKey, [], { ofClients: [clients], ofPeers }), "peers");
  });

  test("is unknown when more certificates are presented than a chain has", async () => {
    const below = await makeAuthority({ name: "below", signedBy: clients });
    const many = Array.from({ length: 8 }, () => peers);
    assert.equal(originOf(await leafOf(below), [below, ...many.slice(1)]), "clients");
    assert.equal(originOf(await leafOf(below), [below, ...many]), "unknown");
    assert.equal(originOf(await leafOf(clients), many.concat(many)), "clients");
  });

  test("ignores a presented certificate whose key OpenSSL cannot read", async () => {
    const below = await makeAuthority({ name: "below", signedBy: clients });
    const der = Buffer.from(parsed(below).raw);
    // id-ecPublicKey, 1.2.840.10045.2.1, becomes 1.2.840.10045.2.127.
    const at = der.indexOf(Buffer.from("2a8648ce3d0201", "hex"));
    der[at + 6] = 0x7f;
    const unreadable = new X509Certificate(der);
    assert.throws(() => unreadable.publicKey);
    const authorities = { clientAuthorities: [parsed(clients)], peerAuthorities: [] };
    const leaf = parsed(await leafOf(below));
    assert.equal(chainOrigin(leaf, authorities, [unreadable]), "unknown");
    assert.equal(chainOrigin(leaf, authorities, [unreadable, parsed(below)]), "clients");
  });
});
