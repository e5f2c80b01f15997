import assert from "node:assert/strict";
import { buffer } from "node:stream/consumers";
import { describe, test } from "node:test";
import { type Clock, seededRandom } from "#base";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import type { GetOptions, ObjectStore } from "./object-store.ts";
import { retryingStore } from "./retry.ts";

const BYTES = Uint8Array.from({ length: 250 }, (_, at) => at);

/** With a clock whose waits take no time. */
function setUp() {
  let nowMs = 0;
  const after: Clock["after"] = (ms, callback) => {
    nowMs += ms;
    queueMicrotask(callback);
    return () => undefined;
  };
  const clock = { now: () => nowMs, monotonic: () => nowMs, after };
  const below = new MemoryStore(new Map([["a", BYTES]]));
  const store = retryingStore(below, { clock, random: seededRandom(1), giveUpAfterMs: 1_000 });
  return { below, store, clock };
}

/** Each download fails after this many bytes, also if they are its last ones. */
function cutDownloads(store: MemoryStore, lengthBytes: number, onCut?: () => void): void {
  const get = store.get.bind(store);
  store.get = async (key, options) => {
    const object = await get(key, options);
    if (object === undefined) return undefined;
    const chunks = (async function* (): AsyncGenerator<Uint8Array> {
      yield (await buffer(object.chunks)).subarray(0, lengthBytes);
      onCut?.();
      throw storeDown();
    })();
    return { ...object, chunks };
  };
}

async function read(store: ObjectStore, key: string, options?: GetOptions): Promise<Uint8Array> {
  return new Uint8Array(await buffer(((await store.get(key, options)) ?? assert.fail()).chunks));
}

describe("a retrying store", () => {
  test("continues a cut download at its next byte, for as long as it gets further", async () => {
    const { below, store, clock } = setUp();
    cutDownloads(below, 10);
    assert.deepEqual(await read(store, "a"), BYTES);
    assert.equal(below.requests, 25);
    assert.ok(clock.now() > 2_000);
    assert.deepEqual(await read(store, "a", { range: { from: 7, to: 42 } }), BYTES.slice(7, 42));
    assert.deepEqual(await read(store, "a", { range: { from: 235, to: 999 } }), BYTES.slice(235));
  });

  test("gives up on a download that gets no further, and its job does not wait again", async () => {
    const { below, store, clock } = setUp();
    cutDownloads(below, 0);
    await assert.rejects(read(store, "a"), { code: "UNAVAILABLE", retryable: false });
    assert.equal(clock.now(), 1_000);
  });

  test("does not give up on a request while other reads get further", async () => {
    const { below, store } = setUp();
    below.objects.set("b", BYTES);
    let failures = 0;
    below.intercept = async ({ key }, carryOut) => {
      if (key === "b" || ++failures > 20) return carryOut();
      await read(store, "b");
      throw storeDown();
    };
    assert.deepEqual(await read(store, "a"), BYTES);
  });

  test("does not join the bytes of two versions", async () => {
    for (const change of [
      (objects: Map<string, Uint8Array>) => objects.set("a", BYTES.toReversed()),
      (objects: Map<string, Uint8Array>) => objects.delete("a"),
    ]) {
      const { below, store } = setUp();
      cutDownloads(below, 10, () => change(below.objects));
      await assert.rejects(read(store, "a"), { message: /replaced or deleted/, retryable: true });
    }
  });

  test("repeats only the page of a listing that failed, and no write", async () => {
    const { below, store } = setUp();
    for (const key of "bcdef") below.objects.set(key, BYTES);
    below.pageKeysMax = 2;
    below.intercept = (_, carryOut) =>
      below.requests % 2 === 1 ? Promise.reject(storeDown()) : Promise.resolve(carryOut());
    let keys = "";
    for await (const { key } of store.list("")) keys += key;
    assert.deepEqual([keys, below.requests], ["abcdef", 6]);
    await assert.rejects(store.swap("g", BYTES, undefined), { code: "UNAVAILABLE" });
  });
});
