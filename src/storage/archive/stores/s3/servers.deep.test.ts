/** The store and the commands against real S3 servers. Each starts once, because that takes seconds. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { AwsClient } from "aws4fetch";
import { makeFolder } from "../../../../../test/support/program.ts";
import { commandExists, skipUnless } from "../../../../../test/support/require.ts";
import { NEEDS_SEAWEED, startSeaweed } from "../../../../../test/support/seaweed.ts";
import { beginCli, runCli, succeeds } from "../../../../../test/support/server.ts";
import { freePort } from "../../../../../test/system/support/ports.ts";
import { startTestServer } from "#clients/test-server";
import { launchMinio, MINIO_KMS_KEY } from "../../testing/minio.ts";
import { KEYS, type S3Server } from "../../testing/s3-server.ts";
import { keysIn, LONG, read, testWriting, text } from "../../testing/store-contract.ts";
import { StoreProxy } from "../../testing/store-proxy.ts";
import { bodyOf } from "../body.ts";
import { checkConditions } from "../conditions.ts";
import type { ObjectStore } from "../object-store.ts";
import { openStore } from "../open-store.ts";

let s3: S3Server;
const storeAt = (path: string, more = {}): ObjectStore =>
  openStore(`s3://${path}`, { env: { ...s3.env, ...more } });

function testServer(start: () => Promise<S3Server>): void {
  let count = 0;
  before(async () => {
    s3 = await start();
  });
  after(() => s3.stop());

  testWriting(() => storeAt(`${s3.bucket}/test/${++count}`));

  test("a prefix may have any characters, and does not see a longer one", async () => {
    const prefix = `${s3.bucket}/a b+c&d<é>%41'(?#)`;
    const store = storeAt(prefix);
    await storeAt(`${prefix}2`).put("packs/other", text("other"));
    await store.put("packs/a", text("a"));
    assert.deepEqual(await keysIn(store), ["packs/a"]);
    assert.equal(String(await read(store, "packs/a")), "a");
    await store.delete(["packs/a"]);
    assert.deepEqual(await keysIn(store), []);
  });

  test("the probe warns about versioning only after it is enabled", async () => {
    const client = new AwsClient({ ...KEYS, service: "s3", region: "us-east-1", retries: 0 });
    const url = `${s3.endpoint}/versioned`;
    const warnings: string[] = [];
    const onWarning = (message: string): number => warnings.push(message);
    const store = openStore("s3://versioned/a", { env: s3.env, onWarning });
    assert.ok((await client.fetch(url, { method: "PUT" })).ok);
    await checkConditions(store);
    assert.equal(warnings.length, 0);
    const body = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    assert.ok((await client.fetch(`${url}?versioning`, { method: "PUT", body })).ok);
    await checkConditions(store);
    assert.match(warnings.join(), /has versioning/);
  });

  test("more than 1,000 objects are listed and deleted", async () => {
    const store = storeAt(`${s3.bucket}/many`);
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
      const store = storeAt(`${s3.bucket}/a`, { [name]: "wrong" });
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
    const env = { ...s3.env, PROGLOG_ADDRESS: server.address };
    const dataDir = join(makeFolder(t), "data");
    for (const command of [["backup"], ["restore", "--data-dir", dataDir], ["archive", "verify"]]) {
      const wrong = { ...env, AWS_SECRET_ACCESS_KEY: "wrong-secret" };
      const denied = await runCli([...command, `s3://${s3.bucket}/a`], { env: wrong });
      assert.match(denied.stderr, /Check AWS_ACCESS_KEY_ID/);
      assert.doesNotMatch(denied.stderr, /wrong-secret/);
      const missing = await runCli([...command, "s3://missing/a"], { env });
      assert.match(missing.stderr, /NoSuchBucket.*Create the bucket/);
      assert.deepEqual([denied.code, missing.code], [78, 78]);
    }
  });

  test("a backup is copied from a directory to a bucket and back, and continued in each", async (t) => {
    await using server = await startTestServer();
    const folder = makeFolder(t);
    const directory = join(folder, "backup");
    const path = `${s3.bucket}/copied`;
    const bucket = storeAt(path);
    const location = `s3://${path}`;
    const env = { ...s3.env, PROGLOG_ADDRESS: server.address };
    let records = 0;
    const backUp = async (location: string): Promise<void> => {
      await server.client().produce({ value: `record ${records++}` });
      await succeeds(["backup", location], env);
    };
    const assertWhole = async (location: string): Promise<void> => {
      const dataDir = join(folder, `data-${records}`);
      await succeeds(["restore", location, "--data-dir", dataDir], env);
      assert.equal((await succeeds(["log", "export", dataDir])).split("\n").length - 1, records);
    };
    // Like the usual tools, the copies delete nothing at their destination.
    for (let round = 0; round < 2; round++) {
      await backUp(directory);
      for (const name of fs.readdirSync(directory, { recursive: true, encoding: "utf8" })) {
        const file = join(directory, name);
        if (fs.statSync(file).isFile()) await bucket.put(name, bodyOf(fs.readFileSync(file)));
      }
      await assertWhole(location);
      await backUp(location);
      assert.deepEqual(await keysIn(bucket, "head"), ["head"]);
      for (const key of await keysIn(bucket)) {
        fs.mkdirSync(dirname(join(directory, key)), { recursive: true });
        fs.writeFileSync(join(directory, key), (await read(bucket, key)) ?? "");
      }
      await assertWhole(directory);
    }
  });
}

describe("MinIO as a store", skipUnless(commandExists("minio"), "the program minio"), () => {
  testServer(async () => launchMinio(await freePort()));

  test("backups are encrypted as the options say, and a restore needs no option", async (t) => {
    await using server = await startTestServer();
    await server.client().produce({ value: "a" });
    const env = { ...s3.env, PROGLOG_ADDRESS: server.address };
    const kms = ["--archive-encryption", "aws:kms", "--archive-kms-key"];
    const client = new AwsClient({ ...KEYS, service: "s3", region: "us-east-1", retries: 0 });
    for (const options of [
      ["--archive-encryption", "AES256"],
      [...kms, MINIO_KMS_KEY],
    ]) {
      const path = `${s3.bucket}/encrypted-${options.length}`;
      await succeeds(["backup", `s3://${path}`, ...options], env);
      await succeeds(["restore", `s3://${path}`, "--data-dir", join(makeFolder(t), "data")], env);
      for (const key of await keysIn(storeAt(path))) {
        const { headers } = await client.fetch(`${s3.endpoint}/${path}/${key}`, { method: "HEAD" });
        assert.equal(headers.get("x-amz-server-side-encryption"), options[1], key);
      }
    }
    const unknown = await runCli(["backup", `s3://${s3.bucket}/no-key`, ...kms, "other"], { env });
    assert.match(unknown.stderr, /Check --archive-encryption and --archive-kms-key/);
    const local = await runCli(["backup", join(makeFolder(t), "a"), ...kms, "other"], { env });
    assert.match(local.stderr, /directories and tar files are not encrypted/);
  });
});

describe("SeaweedFS as a store", NEEDS_SEAWEED, () => {
  testServer(() => startSeaweed());

  test("after Ctrl-C at any request, the backup is intact, and no server starts from a restore", async (t) => {
    await using server = await startTestServer();
    await using proxy = await StoreProxy.start(s3.endpoint);
    const folder = makeFolder(t);
    const location = `s3://${s3.bucket}/interrupted`;
    const env = { ...s3.env, PROGLOG_ADDRESS: server.address };
    const client = server.client();
    /** Interrupts while the answer to this request is due. False if the command needs fewer. */
    const interrupted = async (args: string[], request: number): Promise<boolean> => {
      const run = beginCli([...args, "--archive-endpoint", proxy.endpoint], env);
      const last = proxy.requests + request;
      proxy.intercept = () =>
        proxy.requests !== last
          ? undefined
          : async (deliver) => {
              await deliver();
              run.signal("SIGINT");
            };
      const { code, stdout, stderr } = await run.ended;
      if (proxy.requests < last && code === 0) return false;
      assert.deepEqual([code, stdout], [130, ""], stderr);
      assert.match(stderr, /^(reading .*\n)?proglog: interrupted\. .*run the command again/);
      return true;
    };
    await succeeds(["backup", location], env);
    let records = 0;
    do {
      // An interrupted run has left the backup as it was, or has completed it, or is reported.
      const { code, stderr } = await beginCli(["archive", "verify", location], env).ended;
      if (code !== 0) assert.match(stderr, /are intact, but the archive is not complete/);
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
      if (!fs.existsSync(dataDir)) continue;
      await assert.rejects(
        startTestServer({ dataDir }).then((started) => started.close()),
        /restore/,
      );
    }
    assert.equal((await succeeds(["log", "export", dataDir])).split("\n").length - 1, records);
  });
});
