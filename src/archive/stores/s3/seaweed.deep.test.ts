/** The store and the commands share one SeaweedFS, because it takes seconds to start. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { makeFolder } from "../../../../test/support/program.ts";
import { NEEDS_SEAWEED, type Seaweed, startSeaweed } from "../../../../test/support/seaweed.ts";
import { beginCli, runCli, succeeds } from "../../../../test/support/server.ts";
import { startTestServer } from "../../../testing/index.ts";
import { keysIn, LONG, read, testWriting, text } from "../../testing/store-contract.ts";
import { StoreFront } from "../../testing/store-front.ts";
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

  test("wrong credentials and a missing bucket end each command with 78", async (t) => {
    await using server = await startTestServer();
    const env = { ...seaweed.env, PROGLOG_ADDRESS: server.address };
    const dataDir = join(makeFolder(t), "data");
    for (const command of [["backup"], ["restore", "--data-dir", dataDir], ["archive", "verify"]]) {
      const wrong = { ...env, AWS_SECRET_ACCESS_KEY: "wrong-secret" };
      const denied = await runCli([...command, `s3://${seaweed.bucket}/a`], { env: wrong });
      assert.match(denied.stderr, /Check AWS_ACCESS_KEY_ID/);
      assert.doesNotMatch(denied.stderr, /wrong-secret/);
      const missing = await runCli([...command, "s3://missing/a"], { env });
      assert.match(missing.stderr, /NoSuchBucket.*Create the bucket/);
      assert.deepEqual([denied.code, missing.code], [78, 78]);
    }
  });

  test("after Ctrl-C at any request, the backup is intact, and no server starts from a restore", async (t) => {
    await using server = await startTestServer();
    await using front = await StoreFront.start(seaweed.endpoint);
    const folder = makeFolder(t);
    const location = `s3://${seaweed.bucket}/interrupted`;
    const env = { ...seaweed.env, PROGLOG_ADDRESS: server.address };
    const client = server.client();
    /** Interrupts while the answer to this request is due. False if the command needs fewer. */
    const interrupted = async (args: string[], request: number): Promise<boolean> => {
      const run = beginCli([...args, "--archive-endpoint", front.endpoint], env);
      const last = front.requests + request;
      front.intercept = () =>
        front.requests !== last
          ? undefined
          : async (deliver) => {
              await deliver();
              run.signal("SIGINT");
            };
      const { code, stdout, stderr } = await run.ended;
      if (front.requests < last && code === 0) return false;
      assert.deepEqual([code, stdout], [130, ""], stderr);
      assert.match(stderr, /^proglog: interrupted\. .*run the command again/);
      return true;
    };
    await succeeds(["backup", location], env);
    let records = 0;
    do {
      // An interrupted run has left the backup as it was, or has completed it, or is reported.
      const { code, stderr } = await beginCli(["archive", "verify", location], env).ended;
      if (code !== 0) assert.match(stderr, /are intact, but it is not complete/);
      await client.produce({ value: `record ${records++}` });
    } while (records < 100 && (await interrupted(["backup", location], records)));
    assert.ok(records > 8 && records < 100, `${records} requests`);
    await succeeds(["archive", "verify", location], env);

    const dataDir = join(folder, "data");
    let request = 1;
    while (
      request < 100 &&
      (await interrupted(["restore", location, "--data-dir", dataDir], request++))
    ) {
      if (!existsSync(dataDir)) continue;
      await assert.rejects(
        startTestServer({ dataDir }).then((started) => started.close()),
        /restore/,
      );
    }
    assert.equal((await succeeds(["log", "export", dataDir])).split("\n").length - 1, records);
  });
});
