/** The contract tests that every `ObjectStore` must pass. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { ProglogError } from "#base";
import { bodyOf, md5Of } from "../stores/body.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { GetOptions, ObjectBody, ObjectStore } from "../stores/object-store.ts";

export type Objects = Readonly<Record<string, Uint8Array>>;

export function text(content: string): ObjectBody {
  return bodyOf(Buffer.from(content));
}

export async function read(
  store: ObjectStore,
  key: string,
  options?: GetOptions,
): Promise<Buffer | undefined> {
  const object = await store.get(key, options);
  if (object === undefined) return undefined;
  const chunks: Uint8Array[] = [];
  for await (const chunk of object.chunks) chunks.push(chunk);
  return Buffer.concat(chunks);
}

export async function keysIn(store: ObjectStore, prefix = ""): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of store.list(prefix)) keys.push(key);
  return keys;
}

/** Longer than any store's chunk size, and non-repeating, so that a read at a wrong position is detected. */
export const LONG: Buffer = Buffer.from(
  Uint32Array.from({ length: 600_001 }, (_, at) => at).buffer,
);

/** `storeWith` returns a store that has exactly these objects. */
export function testReading(
  storeWith: (t: TestContext, objects: Objects) => Promise<ObjectStore>,
): void {
  void test("reads objects and their ranges, and cuts a range at the object's end", async (t) => {
    const store = await storeWith(t, {
      "packs/long": LONG,
      "packs/empty": Buffer.alloc(0),
      head: LONG,
    });
    for (const key of ["packs/long", "head"]) {
      assert.ok((await read(store, key))?.equals(LONG));
      const end = LONG.length;
      const ranges = [
        [0, 1],
        [5, 5],
        [1_000_000, 2_100_000],
        [end - 3, end + 9],
        [end, end + 9],
      ];
      for (const [from = 0, to = 0] of ranges) {
        const bytes = await read(store, key, { range: { from, to } });
        assert.ok(bytes?.equals(LONG.subarray(from, to)), `${key} ${from}-${to}`);
      }
    }
    const object = await store.get("packs/long", { range: { from: 7, to: 9 } });
    assert.equal(object?.sizeBytes, LONG.length);
    for await (const chunk of object.chunks) assert.ok(chunk.length > 0);
    assert.equal((await read(store, "packs/empty", { range: { from: 0, to: 4 } }))?.length, 0);
    assert.equal(await store.get("packs/other"), undefined);
    assert.equal(await store.get("other"), undefined);
  });

  void test("lists by prefix, in the order of the keys, with sizes", async (t) => {
    const keys = ["head", "packs/10", "packs/2", "tail/1/1-2", "tail/1/2-3", "tail/12/3-4"];
    const objects = Object.fromEntries(keys.toReversed().map((key) => [key, Buffer.from(key)]));
    const store = await storeWith(t, objects);
    assert.deepEqual(await keysIn(store), keys);
    assert.deepEqual(await keysIn(store, "tail/1/"), keys.slice(3, 5));
    assert.deepEqual(await keysIn(store, "tail/1"), keys.slice(3));
    assert.deepEqual(await keysIn(store, "pages/"), []);
    for await (const { key, sizeBytes } of store.list("")) assert.equal(sizeBytes, key.length);
  });

  void test("a read can be left or cancelled, and the store still works", async (t) => {
    const store = await storeWith(t, { "packs/long": LONG });
    for await (const chunk of (await store.get("packs/long"))?.chunks ?? []) {
      if (chunk.length > 0) break;
    }
    const signal = AbortSignal.abort();
    await assert.rejects(store.get("packs/long", { signal }), { code: "CANCELLED" });
    assert.ok((await read(store, "packs/long"))?.equals(LONG));
  });
}

/** Registers the tests for writes, and those of `testReading`. `emptyStore` must return a new store each time. */
export function testWriting(emptyStore: (t: TestContext) => ObjectStore): void {
  testReading(async (t, objects) => {
    const store = emptyStore(t);
    for (const [key, bytes] of Object.entries(objects)) await store.put(key, bodyOf(bytes));
    return store;
  });

  void test("a body that changes, fails or is cancelled leaves no object", async (t) => {
    const store = emptyStore(t);
    const body = { ...bodyOf(LONG), md5: await md5Of(bodyOf(LONG), undefined) };
    const damaged = store.needsMd5 === true ? [[Buffer.from(LONG).fill(0xff, 9, 10)]] : [];
    for (const chunks of [...damaged, [LONG.subarray(1)], [LONG, LONG.subarray(0, 1)]]) {
      await assert.rejects(store.put("packs/a", { ...body, chunks: () => chunks }), {
        code: "UNAVAILABLE",
      });
    }
    const failure = new ProglogError("DATA_LOSS", "the source is damaged");
    function* failing(): Generator<Uint8Array> {
      yield LONG;
      throw failure;
    }
    await assert.rejects(store.put("packs/a", { ...body, chunks: failing }), failure);
    const stop = new AbortController();
    function* cancelling(): Generator<Uint8Array> {
      yield LONG.subarray(0, 9);
      stop.abort();
      yield LONG.subarray(9);
    }
    await assert.rejects(store.put("packs/a", { ...body, chunks: cancelling }, stop), {
      code: "CANCELLED",
    });
    assert.deepEqual(await keysIn(store), []);
  });

  void test("swap needs the current version, which get returns too", async (t) => {
    const store = emptyStore(t);
    const first = await store.swap("head", Buffer.from("1"), undefined);
    assert.equal(await store.swap("head", Buffer.from("x"), undefined), undefined);
    const second = await store.swap("head", Buffer.from("2"), first);
    assert.equal(await store.swap("head", Buffer.from("x"), first), undefined);
    const object = await store.get("head");
    assert.ok(object !== undefined && object.version === second);
    for await (const chunk of object.chunks) assert.equal(Buffer.from(chunk).toString(), "2");
    assert.deepEqual(await keysIn(store), ["head"]);
    await store.delete(["head"]);
    assert.equal(await store.swap("head", Buffer.from("x"), second), undefined);
    await store.swap("head", Buffer.from("3"), undefined);
    assert.equal(await store.swap("head", Buffer.from("x"), first), undefined);
  });

  void test("of several swaps from one version, one wins", async (t) => {
    const store = emptyStore(t);
    let version: string | undefined;
    for (let round = 0; round < 4; round++) {
      const contents = [0, 1, 2, 3].map((writer) => Buffer.from(`${round}-${writer}`));
      const versions = await Promise.all(contents.map((each) => store.swap("head", each, version)));
      const winners = contents.filter((_, at) => versions[at] !== undefined);
      assert.deepEqual(winners, [await read(store, "head")]);
      version = versions.find((each) => each !== undefined);
    }
  });

  void test("deletes objects, also missing ones, and passes the test of conditions", async (t) => {
    const store = emptyStore(t);
    for (const key of ["packs/a", "packs/b", "tail/1/a"]) await store.put(key, text(key));
    await store.delete([]);
    await store.delete(["packs/a", "packs/missing", "tail/1/a", "tail/2/a"]);
    await checkConditions(store);
    assert.deepEqual(await keysIn(store), ["packs/b"]);
  });
}
