import assert from "node:assert/strict";
import { createHmac, pbkdf2Sync } from "node:crypto";
import { describe, test } from "node:test";
import { keysOfSalted, readOpening, ScramExchange } from "./scram.ts";

/** The examples of RFC 5802 (section 5) and RFC 7677 (section 3); the user's password is `pencil`. */
const EXAMPLES = [
  {
    hash: "sha1",
    nonce: "fyko+d2lbbFgONRv9qkxdawL",
    serverNonce: "3rfcNHYJY1ZVvWVs7j",
    salt: "QSXCR+Q6sek8bf92",
    proof: "v0X8v3Bz2T0CJGbJQyF0X+HI4Ts=",
    verifier: "rmF9pqV8S7suAoZWja4dJRkFsKQ=",
  },
  {
    hash: "sha256",
    nonce: "rOprNGfwEbeRWgbNEkqO",
    serverNonce: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
    salt: "W22ZaJ0SNY7soEsUEjb6gQ==",
    proof: "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    verifier: "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
  },
] as const;

function begun({ hash, nonce, serverNonce, salt }: (typeof EXAMPLES)[number]) {
  const salted = Buffer.from(salt, "base64");
  const iterations = 4096;
  const length = hash === "sha1" ? 20 : 32;
  const keys = keysOfSalted(hash, pbkdf2Sync("pencil", salted, iterations, length, hash));
  const opening = readOpening(`n,,n=user,r=${nonce}`);
  assert.equal(opening.user, "user");
  return new ScramExchange(hash, { salt: salted, iterations, ...keys }, opening, serverNonce);
}

describe("SCRAM", () => {
  for (const example of EXAMPLES) {
    const { hash, salt, proof, verifier } = example;
    const nonce = example.nonce + example.serverNonce;

    test(`gives the messages of the RFC's example with ${hash}`, () => {
      const exchange = begun(example);
      assert.equal(exchange.challenge, `r=${nonce},s=${salt},i=4096`);
      assert.equal(exchange.finish(`c=biws,r=${nonce},p=${proof}`), `v=${verifier}`);
    });

    test(`rejects wrong proofs, and messages of another exchange, with ${hash}`, () => {
      const exchange = begun(example);
      const wrong = `A${proof.slice(1)}`;
      assert.equal(exchange.finish(`c=biws,r=${nonce},p=${wrong}`), undefined);
      assert.equal(exchange.finish(`c=biws,r=${nonce},p=AAAA`), undefined);
      for (const message of [
        `c=biws,r=${nonce}x,p=${proof}`,
        `c=biws,r=x${nonce},p=${proof}`,
        `c=biws,r=${example.nonce},p=${proof}`,
        `c=eSws,r=${nonce},p=${proof}`,
        `c=biws,r=${nonce}`,
        "",
      ]) {
        assert.throws(() => exchange.finish(message), { code: "UNAUTHENTICATED" }, message);
      }
    });
  }

  test("accepts the repeated nonce of librdkafka before 2.6.1, if the proof covers it", () => {
    const [, example] = EXAMPLES;
    const { hash, nonce, serverNonce, salt, proof: otherProof } = example;
    const exchange = begun(example);
    const last = `c=biws,r=${nonce}${nonce}${serverNonce}`;
    const salted = pbkdf2Sync("pencil", Buffer.from(salt, "base64"), 4096, 32, hash);
    const signature = createHmac(hash, keysOfSalted(hash, salted).storedKey)
      .update(`n=user,r=${nonce},${exchange.challenge},${last}`)
      .digest();
    const clientKey = createHmac(hash, salted).update("Client Key").digest();
    const proof = Buffer.from(clientKey.map((byte, at) => byte ^ (signature[at] as number)));
    assert.match(exchange.finish(`${last},p=${proof.toString("base64")}`) ?? "", /^v=/);
    assert.equal(exchange.finish(`${last},p=${otherProof}`), undefined);
  });

  test("reads names with escapes, and ignores optional attributes", () => {
    const { user, nonce } = readOpening("y,a=a=2Cb=3D,n=a=2Cb=3D,r=x,t=1,tokenauth=false");
    assert.deepEqual([user, nonce], ["a,b=", "x"]);
  });

  test("rejects channel binding, another identity, mandatory extensions and wrong escapes", () => {
    for (const message of [
      "p=tls-unique,,n=user,r=x",
      "n,a=root,n=user,r=x",
      "n,,m=new,n=user,r=x",
      "n,,n=us=er,r=x",
      "n,,n=,r=x",
      "n,,n=user,r=",
      "n,,n=user,r=a\u0000",
      "",
    ]) {
      assert.throws(() => readOpening(message), { code: "UNAUTHENTICATED" }, message);
    }
  });
});
