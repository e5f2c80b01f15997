import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { crc32 } from "node:zlib";
import { type Program, valueAt } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  keysWith,
  ORDERS,
  orders,
  serverOf,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import { putU32, seededRandom } from "#base";
import type { Pack } from "../packs/pack.ts";
import { keyOf } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { runBackup } from "../writer/backup.ts";
import type { Catalog } from "./catalog.ts";
import { claim, takeOver, takeOverForStart } from "./claim.ts";
import { decodeHead, encodeHead } from "./head.ts";
import { rebuildHead } from "./rebuild.ts";
import { sweepAll } from "./sweep.ts";
import { readArchive } from "./view.ts";

const random = seededRandom(1);

/** A writer that is moved step by step. */
class Writer {
  readonly catalog: Catalog;
  readonly store: MemoryStore;
  readonly source: PackSource;

  constructor(catalog: Catalog, store: MemoryStore, source: PackSource) {
    this.catalog = catalog;
    this.store = store;
    this.source = source;
  }

  static async claiming(store: MemoryStore, source: PackSource): Promise<Writer> {
    const ports = { store, random, pageRowsMax: 2, retry: <T>(step: () => Promise<T>) => step() };
    const request = { kind: "continuous", owner: "one", log: source, allowsGap: true } as const;
    return new Writer((await claim(ports, request)).catalog, store, source);
  }

  async list(pack: Pack): Promise<void> {
    const row = await this.catalog.upload(pack);
    await this.catalog
      .update(({ packs }) => ({ packs: [...packs, row] }))
      .finally(() => this.catalog.release(row));
  }

  async pack(from: number, last: number): Promise<void> {
    await this.list(await this.source.pack(from, last));
  }

  async tail(from: number, last: number): Promise<void> {
    const { epoch } = this.catalog.head;
    const { key, body } = (await this.source.tail(from, last)).named({ epoch, serial: 0 });
    await this.store.put(key, body);
  }
}

/** Three packs up to index 6, two of them in a page, and a tail up to index 8, of a log with 12. */
async function begun(program: Program = orders(10)): Promise<Writer> {
  const writer = await Writer.claiming(new MemoryStore(), (await serverOf(program)).source());
  for (const from of [1, 3, 5]) await writer.pack(from, from + 1);
  for (const index of [7, 8]) await writer.tail(index, index);
  return writer;
}

/** Runs `action` just before the next request that matches. */
function before(store: MemoryStore, request: RegExp, action: () => Promise<unknown>): void {
  store.intercept = async ({ method, key }, carryOut) => {
    if (request.test(`${method} ${key}`)) {
      store.intercept = undefined;
      await action();
    }
    return carryOut();
  };
}

describe("head", () => {
  test("keeps all its fields, and every changed or missing byte is damage", async () => {
    const { head } = await viewOf((await begun()).store);
    const erasures = [{ topicId: 2, partition: 3, from: 4, to: 5, index: 2 ** 40 }];
    const full = { ...head, erasures, tails: [{ epoch: 1, end: 9 }, ...head.tails] };
    const bytes = encodeHead(full);
    assert.deepEqual(decodeHead(bytes, { location: "here" }), full);
    for (let at = 0; at < bytes.length; at++) {
      const changed = bytes.with(at, (bytes[at] ?? 0) ^ 1);
      for (const wrong of [changed, bytes.subarray(0, at)]) {
        assert.throws(() => decodeHead(wrong, { location: "here" }), { code: "DATA_LOSS" });
      }
    }
  });

  test("of a newer version or feature level is refused, and so is one above 4 MiB", async () => {
    const { head } = await viewOf((await begun()).store);
    for (const at of [8, 48, 52]) {
      const bytes = encodeHead(head).with(at, 99);
      putU32(bytes, 4, crc32(bytes.subarray(8, 96)));
      assert.throws(() => decodeHead(bytes, { location: "here" }), { code: "UNSUPPORTED_FORMAT" });
    }
    const erasure = { topicId: 2, partition: 3, from: 4, to: 5, index: 6 };
    const erasures = Array.from({ length: 120_000 }, () => erasure);
    assert.throws(() => encodeHead({ ...head, erasures }), { code: "RESOURCE_EXHAUSTED" });
  });
});

describe("a view", () => {
  test("is whole if the writer replaces a page or the tail while it is read", async () => {
    for (const request of [/^list/, /^get head/, /^get pages/, /^get tail/]) {
      const writer = await begun();
      const store = new MemoryStore(writer.store.objects);
      before(store, request, async () => {
        await writer.pack(7, 9);
        await writer.catalog.update(({ packs }) => ({ packs: packs.slice(1) }));
        await sweepAll(writer.catalog);
      });
      assert.equal((await readArchive(store))?.nextIndex, 10, String(request));
    }
  });

  test("has no gap if listings in another order miss uploads, and show later ones", async () => {
    const writer = await begun(orders(20));
    const reader = new MemoryStore(writer.store.objects);
    reader.pageKeysMax = 1;
    // Objects with an even last digit come first, so a listing is past them when it reaches the others.
    reader.sortKeyOf = (key) => `${Number(key.at(-1)) % 2} ${key}`;
    await writer.tail(9, 9);
    await writer.tail(10, 10);
    const uploads = [11, 13];
    reader.intercept = async ({ method }, carryOut) => {
      const answer = carryOut();
      const isAtOdd = method === "list" && JSON.stringify(answer).includes("8-0000000000000009");
      const first = isAtOdd ? uploads.shift() : undefined;
      if (first !== undefined) {
        for (const index of [first, first + 1]) await writer.tail(index, index);
      }
      return answer;
    };
    assert.equal((await readArchive(reader))?.nextIndex, 15);
  });

  test("is never shorter because a page, a tail object or head is lost", async () => {
    const { store, source } = await begun();
    const without = (key: string | undefined): Promise<unknown> => {
      const copy = store.copy();
      assert.ok(copy.objects.delete(key ?? ""));
      return readArchive(copy);
    };
    for (const key of ["head", ...store.keys("pages/"), store.keys("tail/")[0]]) {
      await assert.rejects(without(key), { code: "DATA_LOSS" }, key);
    }
    await Writer.claiming(store, source);
    await assert.rejects(without(store.keys("tail/")[1]), /entry 8 is missing/);
  });
});

describe("a claim", () => {
  test("keeps an upload that comes before its epoch, and none that comes after its end", async () => {
    const former = await begun();
    const store = new MemoryStore(former.store.objects);
    before(store, /^swap head/, () => former.tail(9, 9).then(() => former.catalog.confirm()));
    const next = await Writer.claiming(store, former.source);
    await former.tail(10, 10);
    assert.equal((await viewOf(store)).nextIndex, 10);
    await assert.rejects(former.catalog.confirm(), { code: "LOCKED" });
    await assert.rejects(former.pack(7, 12), { code: "LOCKED" });
    // The late tail object, the pack, and its page.
    assert.equal(await sweepAll(next.catalog), 3);
  });

  test("ends the tail that an interrupted claim left open", async () => {
    const former = await begun();
    const { store, source } = former;
    store.intercept = async ({ method }, carryOut) => {
      const result = await Promise.resolve(carryOut());
      if (method === "swap") throw storeDown();
      return result;
    };
    await assert.rejects(Writer.claiming(store, source), { code: "UNAVAILABLE" });
    store.intercept = undefined;
    assert.deepEqual((await Writer.claiming(store, source)).catalog.head.tails, [
      { epoch: 1, end: 9 },
      { epoch: 3, end: Infinity },
    ]);
  });

  test("for a take-over needs a log with the last entry", async () => {
    const program = orders(10);
    const { store } = await begun(program);
    orders(60, program).removeAll();
    program.moveLogStart();
    const server = await serverOf(program);
    await server.clean();
    const taken = takeOver({ store, owner: "two", log: server.source() });
    await assert.rejects(taken, /the log begins at index \d+, but the archive ends at index 8/);
    await assert.rejects(takeOver({ store: new MemoryStore(), owner: "two" }), /no archive/);
  });

  test("for a start allows a new log only without entries, and never after an error", async () => {
    const program = orders(10);
    const writer = await begun(program);
    const { store, source } = writer;
    await writer.tail(9, 12);
    await Writer.claiming(store, (await serverOf(orders(2, program))).source());
    const start = (other: MemoryStore, check?: () => void) =>
      takeOverForStart({ store: other, owner: "two", giveUpAfterMs: 0, check });
    const empty = new MemoryStore(new Map([["probe-1", Uint8Array.of(1)]]));
    assert.equal(await start(empty), undefined);
    await Writer.claiming(empty, source);
    assert.equal(await start(empty), undefined);
    assert.equal((await viewOf(empty)).head.owner, "two");
    await assert.rejects(start(store, () => assert.fail("several voters")));
    assert.equal((await viewOf(store)).head.owner, "one");
    const view = await start(store);
    assert.deepEqual([view?.head.owner, view?.nextIndex, view?.head.goalIndex], ["two", 13, 14]);
    store.objects.delete("head");
    await assert.rejects(start(store), { code: "DATA_LOSS" });
    store.intercept = () => Promise.reject(storeDown());
    await assert.rejects(start(store), { code: "UNAVAILABLE" });
  });
});

describe("a sweep", () => {
  test("leaves running uploads, a pack whose listing has no answer, and other files", async () => {
    const writer = await begun();
    const { store, catalog, source } = writer;
    store.objects.set("packs/notes.txt", Uint8Array.of(1));
    const running = await catalog.upload(await source.pack(9, 10));
    let late = (): unknown => undefined;
    store.intercept = ({ method }, carryOut) => {
      if (method !== "swap") return Promise.resolve(carryOut());
      late = carryOut;
      return Promise.reject(storeDown());
    };
    await assert.rejects(writer.pack(7, 8), { code: "UNAVAILABLE" });
    await assert.rejects(sweepAll(catalog), { code: "UNAVAILABLE" });
    store.intercept = undefined;
    late();
    await sweepAll(catalog);
    const kept = [...catalog.packs, running].map(keyOf);
    assert.equal(kept.length, 5);
    assert.deepEqual(store.keys("packs/"), [...kept, "packs/notes.txt"]);
  });

  test("leaves a pack that got its name before the sweep began, and was uploaded after that", async () => {
    const writer = await begun();
    const { catalog, store, source } = writer;
    const pack = { ...(await source.pack(7, 8)), name: catalog.reserveName() };
    before(store, /^list packs/, () => writer.list(pack));
    await sweepAll(catalog);
    assert.equal(catalog.packs.length, 4);
    assert.deepEqual(store.keys("packs/"), catalog.packs.map(keyOf));
  });

  test("keeps unlisted packs after the last listed one if the archive is the only copy", async () => {
    for (const isOnlyCopy of [false, true]) {
      const { catalog, store, source } = await begun();
      await catalog.update(() => ({ isOnlyCopy }));
      for (const from of [catalog.head.packsEnd, catalog.head.packsEnd + 2]) {
        catalog.release(await catalog.upload(await source.pack(from, from + 1)));
      }
      const all = store.keys("packs/");
      await sweepAll(catalog);
      assert.deepEqual(store.keys("packs/"), isOnlyCopy ? all : all.slice(0, -2));
    }
  });

  test("keeps an unlisted pack that fills a gap if the archive is the only copy", async () => {
    for (const isOnlyCopy of [false, true]) {
      const { catalog, store } = await begun();
      const middle = catalog.packs[1] ?? assert.fail();
      await catalog.update(({ packs }) => ({
        isOnlyCopy,
        packs: packs.filter((row) => row !== middle),
      }));
      await sweepAll(catalog);
      assert.equal(store.objects.has(keyOf(middle)), isOnlyCopy);
    }
  });

  test("of a deposed writer deletes nothing", async () => {
    const former = await begun();
    await (await Writer.claiming(former.store, former.source)).pack(7, 9);
    const objects = new Map(former.store.objects);
    await assert.rejects(sweepAll(former.catalog), { code: "LOCKED" });
    assert.deepEqual(former.store.objects, objects);
  });
});

describe("a rebuilt head", () => {
  test("has the packs and the tail, but no stale upload, and the right log adopts it", async () => {
    const program = orders(10);
    const former = await begun(program);
    const { store, source } = former;
    const next = await Writer.claiming(store, source);
    await next.tail(9, 10);
    await former.tail(9, 12);
    await former.catalog.upload(await source.pack(7, 12));
    // The upload before this one has failed.
    await next.catalog.upload(await source.pack(9, 9));
    const { packs, tail } = await viewOf(store);
    assert.equal(await rebuildHead({ store }), false);
    store.objects.delete("head");
    await assert.rejects(Writer.claiming(store, source), { code: "DATA_LOSS" });
    assert.equal(await rebuildHead({ store }), true);
    const view = await viewOf(store);
    assert.deepEqual([view.packs, view.tail], [packs, tail]);
    await assertRestores(store, program, 10);
    const shorter = (await serverOf(orders(2))).source();
    await assert.rejects(Writer.claiming(store, shorter), /is not a continuation/);
    assert.equal((await Writer.claiming(store, source)).catalog.head.owner, "one");
  });

  test("leaves out damaged packs, and does not hide that the last one is among them", async () => {
    const program = orders(60);
    program.erase(ORDERS, 3, 4);
    const source = (await serverOf(orders(60, program))).source();
    const whole = new MemoryStore();
    await runBackup({ store: whole, source });
    const { packs } = await viewOf(whole);
    const erasing = packs.find(({ erasureCount }) => erasureCount > 0) ?? assert.fail();
    for (const [row, at] of [
      [packs[1], -1],
      [erasing, 0],
      [packs.at(-1), -1],
    ] as const) {
      const key = keyOf(row ?? assert.fail());
      const store = whole.copy();
      const bytes = store.objects.get(key) ?? assert.fail();
      store.objects.set(key, bytes.with(at, (bytes.at(at) ?? 0) ^ 1));
      store.objects.delete("head");
      const leftOut: string[] = [];
      await rebuildHead({ store, onLeftOut: (each) => leftOut.push(each) });
      const view = await viewOf(store);
      assert.deepEqual([leftOut, view.packs], [[key], packs.filter((each) => each !== row)]);
      await assertRestores(store, program, 10);
      if (row !== packs.at(-1)) continue;
      await assert.rejects(assertRestores(store, program), /run the backup again/);
      await runBackup({ store, source });
      await assertRestores(store, program);
    }
  });

  test("prefers a rewritten pack, and makes erasures pending again", async () => {
    const program = orders(40);
    const server = await serverOf(program);
    const earlier = new MemoryStore();
    await runBackup({ store: earlier, source: server.source() });
    const store = earlier.copy();
    program.erase(ORDERS, 3, 4);
    await runBackup({ store, source: (await server.follow(program)).source() });
    const { packs } = await viewOf(store);
    for (const [key, bytes] of earlier.objects) store.objects.set(key, bytes);
    store.objects.delete("head");
    await rebuildHead({ store });
    const view = await viewOf(store);
    assert.deepEqual([view.packs, view.erasures], [packs, program.erasures]);
    await runBackup({ store, source: server.source() });
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
    await assert.rejects(rebuildHead({ store: new MemoryStore() }), /no archive/);
  });
});
