import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { makeFolder } from "../../../../test/support/program.ts";
import { systemClock, systemRandom } from "#base";
import { emptyState } from "../catalog/catalog.ts";
import { encodeHead, readHead, readHeadSummary } from "../catalog/head.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { bodyOf } from "./body.ts";
import { CopiedHeadStore } from "./copied-head.ts";
import type { ObjectStore } from "./object-store.ts";
import { openStore } from "./open-store.ts";
import { tarFileOutput, TarWriter } from "./tar.ts";

const headOf = (epoch: number): Uint8Array =>
  encodeHead({ ...emptyState("backup", "cluster", systemRandom).head, epoch });

/** A directory, a bucket and a tar file with these files. The first two can list their names. */
async function storesWith(t: TestContext, files: Record<string, Uint8Array>) {
  const folder = makeFolder(t);
  const tar = join(makeFolder(t), "a.tar");
  await using writer = new TarWriter(await tarFileOutput(tar), systemClock);
  for (const [name, bytes] of Object.entries(files)) {
    fs.writeFileSync(join(folder, name), bytes);
    await writer.put(name, bodyOf(bytes));
  }
  await writer.finish();
  const bucket = new MemoryStore(new Map(Object.entries(files)));
  const stores: [ObjectStore, (() => string[])?][] = [
    [openStore(folder, { env: {} }), () => fs.readdirSync(folder)],
    [new CopiedHeadStore(bucket), () => bucket.keys()],
    [openStore(tar, { env: {} })],
  ];
  return stores;
}

describe("a head that was copied between kinds of stores", () => {
  test("the newest one counts under either name, and a swap leaves one", async (t) => {
    const older = headOf(4);
    const newer = headOf(5);
    for (const files of [
      { head: newer },
      { "head.3": newer },
      { "head.9": older, "head.10": newer },
      { "head.1": newer, "head.40": older },
      { head: older, "head.3": newer },
      { head: newer, "head.3": older },
    ]) {
      for (const [store, names] of await storesWith(t, files)) {
        const what = `${Object.keys(files).join()} in ${store.location}`;
        assert.equal((await readHeadSummary(store))?.epoch, 5, what);
        const { head, version } = (await readHead(store)) ?? assert.fail(what);
        assert.equal(head.epoch, 5, what);
        if (names === undefined) continue;
        assert.ok(await store.swap("head", headOf(6), version), what);
        assert.equal(await store.swap("head", headOf(7), version), undefined, what);
        assert.deepEqual([(await readHead(store))?.head.epoch, names().length], [6, 1], what);
      }
    }
  });

  test("a damaged one is reported, because it may be the newer one", async (t) => {
    const whole = headOf(4);
    const cut = headOf(5).subarray(0, 50);
    for (const files of [
      { head: whole, "head.3": cut },
      { head: cut, "head.3": whole },
    ]) {
      for (const [store] of await storesWith(t, files)) {
        await assert.rejects(readHead(store), { code: "DATA_LOSS" });
      }
    }
  });

  test("a bucket without a copy is listed once", async () => {
    const bucket = new MemoryStore(new Map([["head", headOf(1)]]));
    const store = new CopiedHeadStore(bucket);
    for (let count = 0; count < 3; count++) await readHeadSummary(store);
    assert.equal(bucket.requests, 4);
  });
});
