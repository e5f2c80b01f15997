import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { makeFolder } from "../../../../test/support/program.ts";
import { commandExists, skipUnless } from "../../../../test/support/require.ts";
import { systemClock } from "#base";
import { keysIn, LONG, type Objects, read, testReading, text } from "../testing/store-contract.ts";
import { bodyOf } from "./body.ts";
import { openStore } from "./open-store.ts";
import { tarFileOutput, TarWriter } from "./tar.ts";

const env = {};

async function tarWith(t: TestContext, objects: Objects): Promise<string> {
  const path = join(makeFolder(t), "backup.tar");
  const writer = new TarWriter(await tarFileOutput(path), systemClock);
  await Promise.all(Object.entries(objects).map(([key, bytes]) => writer.put(key, bodyOf(bytes))));
  await writer.finish();
  await writer[Symbol.asyncDispose]();
  return path;
}

describe("a tar file as a store", () => {
  testReading(async (t, objects) => openStore(await tarWith(t, objects), { env }));

  test(
    "tar unpacks it into a directory store, and packs a file that is read",
    skipUnless(commandExists("tar"), "the program tar"),
    async (t) => {
      const path = await tarWith(t, { "packs/a": LONG, head: Buffer.from("h") });
      const folder = makeFolder(t);
      execFileSync("tar", ["-x", "-f", path, "-C", folder]);
      execFileSync("tar", ["-c", "-f", path, "-C", folder, "."], {
        env: { ...process.env, COPYFILE_DISABLE: "1" },
      });
      for (const store of [openStore(folder, { env }), openStore(path, { env })]) {
        assert.deepEqual(await keysIn(store), ["head", "packs/a"]);
        assert.ok((await read(store, "packs/a"))?.equals(LONG));
      }
    },
  );

  test("the folder of its only backup is no part of the keys", async (t) => {
    const one = { "srv/a/packs/a": LONG, "srv/a/head.3": Buffer.from("h") };
    const store = openStore(await tarWith(t, one), { env });
    assert.equal(String(await read(store, "head")), "h");
    assert.ok((await read(store, "packs/a"))?.equals(LONG));
    const two = openStore(await tarWith(t, { ...one, "srv/b/head": Buffer.from("h") }), { env });
    assert.equal(await two.get("head"), undefined);
  });

  test("a file that is cut anywhere, or has a damaged header, is rejected", async (t) => {
    const path = await tarWith(t, { "packs/a": Buffer.alloc(700, 1), head: Buffer.from("h") });
    const whole = fs.readFileSync(path);
    const cut = [0, 100, 512, 1536, 2048, 2560, whole.length - 1].map((end) =>
      whole.subarray(0, end),
    );
    for (const bytes of [...cut, Buffer.from(whole).fill(1, 1540, 1541), Buffer.alloc(2048, 7)]) {
      fs.writeFileSync(path, bytes);
      await assert.rejects(openStore(path, { env }).get("head"), {
        code: "DATA_LOSS",
        message: /not a complete backup/,
      });
    }
  });

  test("an unfinished file has another name and is removed; a failure is final", async (t) => {
    const folder = makeFolder(t);
    const writer = new TarWriter(await tarFileOutput(join(folder, "backup.tar")), systemClock);
    await writer.put("packs/a", text("a"));
    assert.match(fs.readdirSync(folder).join(), /^backup\.tar\.\w+\.partial$/);
    const changed = { ...text("b"), chunks: () => [Buffer.from("longer")] };
    await assert.rejects(writer.put("packs/b", changed), { code: "STORAGE_FAILED" });
    await assert.rejects(writer.finish(), { code: "STORAGE_FAILED" });
    await writer[Symbol.asyncDispose]();
    assert.deepEqual(fs.readdirSync(folder), []);
  });

  test("an existing file is neither replaced nor changed", async (t) => {
    const path = await tarWith(t, { head: Buffer.from("h") });
    await assert.rejects(tarFileOutput(path), { code: "CONFIGURATION", message: /exists/ });
    await assert.rejects(openStore(path, { env }).delete(["head"]), /cannot be changed/);
  });
});
