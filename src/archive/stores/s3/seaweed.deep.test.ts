import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { NEEDS_SEAWEED, type Seaweed, startSeaweed } from "../../../../test/support/seaweed.ts";
import { keysIn, LONG, read, testWriting, text } from "../../testing/store-contract.ts";
import { bodyOf } from "../body.ts";
import type { ObjectStore } from "../object-store.ts";
import { openStore } from "../open-store.ts";

describe("SeaweedFS as a store", NEEDS_SEAWEED, () => {
  let seaweed: Seaweed;
  let count = 0;
  before(async () => {
    seaweed = await startSeaweed();
  });
  after(() => seaweed.stop());
  const storeAt = (path: string, more = {}): ObjectStore =>
    openStore(`s3://${path}`, { env: { ...seaweed.env, ...more } });

  testWriting(() => storeAt(`${seaweed.bucket}/test/${++count}`));

  test("a prefix may have any characters, and does not see a longer one", async () => {
    const prefix = `${seaweed.bucket}/a b+c&d<é>%41'(?#)`;
    const store = storeAt(prefix);
    await storeAt(`${prefix}2`).put("packs/other", text("other"));
    await store.put("packs/a", text("a"));
    assert.deepEqual(await keysIn(store), ["packs/a"]);
    assert.equal(String(await read(store, "packs/a")), "a");
    await store.delete(["packs/a"]);
    assert.deepEqual(await keysIn(store), []);
  });

  test("more than 1,000 objects are listed and deleted", async () => {
    const store = storeAt(`${seaweed.bucket}/many`);
    const keys = Array.from({ length: 1_005 }, (_, at) => `tail/1/${10_000 + at}`);
    for (let at = 0; at < keys.length; at += 15) {
      await Promise.all(keys.slice(at, at + 15).map((key) => store.put(key, text(""))));
    }
    assert.deepEqual(await keysIn(store), keys);
    await store.delete(keys);
    assert.deepEqual(await keysIn(store), []);
  });

  test("wrong credentials and a missing bucket are named", async () => {
    for (const name of ["AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"]) {
      const store = storeAt(`${seaweed.bucket}/a`, { [name]: "wrong" });
      const refusal = { code: "CONFIGURATION", message: /Check AWS_ACCESS_KEY_ID/ };
      await assert.rejects(store.get("head"), refusal);
      await assert.rejects(store.put("packs/a", bodyOf(LONG)), refusal);
    }
    const refusal = { code: "CONFIGURATION", message: /NoSuchBucket.*Create the bucket/ };
    await assert.rejects(storeAt("missing/a").get("head"), refusal);
    await assert.rejects(keysIn(storeAt("missing/a")), refusal);
  });
});
