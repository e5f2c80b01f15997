import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Program, valueAt } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  assertSwept,
  keysWith,
  ORDERS,
  orders,
  serverOf,
  Time,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import { ProglogError, seededRandom } from "#base";
import { planRestore } from "../restore/plan.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { runBackup, runOneTimeBackup } from "./backup.ts";

const limits = { pageRowsMax: 2, packIntervalMs: 0 };

describe("a backup", () => {
  test("restores exactly, and a later run copies only the new entries", async () => {
    const random = seededRandom(1);
    const program = new Program().grow(random, 60);
    const server = await serverOf(program);
    const store = new MemoryStore();
    const first = await runBackup({ store, source: server.source(), limits });
    assert.equal(first.entries, program.lastIndex);
    await assertRestores(store, program);
    await server.follow(program.grow(random, 30));
    const fractions: number[] = [];
    const second = await runBackup({
      store,
      source: server.source(),
      limits,
      onProgress: ({ doneEntries, totalEntries }) => fractions.push(doneEntries / totalEntries),
    });
    assert.equal(second.entries, program.lastIndex - first.lastIndex);
    assert.deepEqual([fractions[0], fractions.at(-1)], [0, 1]);
    assert.ok((await viewOf(store)).head.pages.length > 0);
    await assertRestores(store, program);
    await assertRestores(store, program, first.lastIndex);
    await assertSwept(store);
    assert.equal((await runBackup({ store, source: server.source() })).packs, 0);
  });

  for (const moves of [false, true]) {
    test(`continues to the entry that ${moves ? "deletes its segments" : "empties its records"} during the run`, async () => {
      const program = orders(60);
      const server = await serverOf(program);
      const store = new MemoryStore();
      const source = server.source();
      const pack = source.pack.bind(source);
      source.pack = async (...range) => {
        source.pack = pack;
        program.removeAll();
        if (moves) program.moveLogStart();
        await (await server.follow(program)).clean();
        return pack(...range);
      };
      assert.equal((await runBackup({ store, source })).lastIndex, program.lastIndex);
      await assertRestores(store, program);
    });
  }

  test("takes erased content out of the packs of earlier runs", async () => {
    const program = orders(60);
    const server = await serverOf(program);
    const store = new MemoryStore();
    const { lastIndex } = await runBackup({ store, source: server.source(), limits });
    assert.equal(keysWith(store, valueAt(ORDERS, 3)).length, 1);
    program.erase(ORDERS, 3, 4);
    await server.follow(program);
    assert.equal((await runBackup({ store, source: server.source(), limits })).rewrittenPacks, 1);
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
    assert.deepEqual((await viewOf(store)).erasures, []);
    await assertRestores(store, program, lastIndex);
    await assertSwept(store);
  });

  test("with a damaged pack, fails after the other erasures and the retention, until that pack expires", async () => {
    const program = orders(60);
    const server = await serverOf(program);
    const store = new MemoryStore();
    await runBackup({ store, source: server.source() });
    // The search for erased records begins with the state in a middle pack.
    const keys = store.keys("packs/");
    const erased = [3, 55].map((offset) => valueAt(ORDERS, offset));
    const intact = erased.flatMap((value) => keysWith(store, value));
    for (const key of keys.filter((each) => !intact.includes(each))) {
      store.objects.set(key, new Uint8Array(store.objects.get(key)?.length ?? 0));
    }
    for (const offset of [3, 30, 55]) program.erase(ORDERS, offset, offset + 1);
    const source = (await server.follow(program)).source();
    await assert.rejects(runBackup({ store, source }), { code: "DATA_LOSS" });
    for (const value of erased) assert.deepEqual(keysWith(store, value), []);

    program.removeAll();
    program.moveLogStart();
    await server.follow(orders(30, program));
    const clock = { ...new Time().clock, now: () => program.timeOf(program.lastIndex) };
    const run = () => runBackup({ store, source, clock, retentionMs: 10 });
    await assert.rejects(run(), { code: "DATA_LOSS" });
    await run();
    await assertRestores(store, program);
  });

  test("keeps only those erasures pending whose packs cannot be rewritten", async () => {
    const program = orders(60);
    const server = await serverOf(program);
    const store = new MemoryStore();
    await runBackup({ store, source: server.source() });
    store.objects.delete(keysWith(store, valueAt(ORDERS, 3))[0] ?? "");
    for (const offset of [3, 55]) program.erase(ORDERS, offset, offset + 1);
    const source = (await server.follow(program)).source();
    await assert.rejects(runBackup({ store, source }), { code: "DATA_LOSS" });
    assert.deepEqual((await viewOf(store)).erasures, program.erasures.slice(0, 1));
  });

  test("reports a gap, and applies the erasures in it", async () => {
    const program = orders(20);
    const server = await serverOf(program);
    const store = new MemoryStore();
    const { lastIndex } = await runBackup({ store, source: server.source() });
    program.erase(ORDERS, 3, 4);
    orders(40, program).removeAll();
    program.moveLogStart();
    await (await server.follow(program)).clean();
    const { gaps } = await runBackup({ store, source: server.source() });
    assert.deepEqual(gaps, [
      { fromIndex: lastIndex + 1, toIndex: server.log.entries.firstIndex - 1 },
    ]);
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
    await assertRestores(store, program, lastIndex);
    await assertRestores(store, program);
  });

  for (const moves of [false, true]) {
    test(`${moves ? "deletes" : "rewrites"} packs only when their records left the log before the retention`, async () => {
      const program = orders(60);
      const before = program.lastIndex;
      program.removeAll();
      if (moves) program.moveLogStart();
      const removedAtMs = program.timeOf(program.lastIndex);
      const server = await serverOf(orders(60, program));
      const store = new MemoryStore();
      const run = (nowMs: number) => {
        const clock = { ...new Time().clock, now: () => nowMs };
        return runBackup({ store, source: server.source(), limits, clock, retentionMs: 10_000 });
      };
      await run(removedAtMs + 9_900);
      await assertRestores(store, program, before);
      // A clock far ahead of the log may be wrong.
      await run(removedAtMs + 1e9);
      await assertRestores(store, program, before);
      const { expiredPacks, rewrittenPacks } = await run(removedAtMs + 10_500);
      assert.ok((moves ? expiredPacks : rewrittenPacks) >= 2);
      assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
      const target = { kind: "index", index: before } as const;
      await assert.rejects(planRestore({ store, target }), { code: "INVALID_ARGUMENT" });
      await assertRestores(store, program, program.lastIndex - 10);
      await assertSwept(store);
    });
  }

  test("survives a lost answer to each request, and a failure at each is completed by the next run", async () => {
    const program = orders(20);
    const server = await serverOf(program);
    const earlier = new MemoryStore();
    const { lastIndex } = await runBackup({ store: earlier, source: server.source(), limits });
    orders(20, program).erase(ORDERS, 3, 4);
    const source = (await server.follow(program)).source();
    const time = new Time();
    for (let at = 1, hasFailed = true; hasFailed; at++) {
      for (const error of [storeDown(), new ProglogError("CANCELLED", "Ctrl-C")]) {
        const store = earlier.copy();
        let requests = 0;
        store.intercept = async (_, carryOut) => {
          const result = await Promise.resolve(carryOut());
          if (++requests === at) throw error;
          return result;
        };
        const run = time.answer(runBackup({ store, source, limits, clock: time.clock }));
        if (error.code === "UNAVAILABLE") {
          await run;
        } else if ((hasFailed = await run.then(() => false, Boolean))) {
          const target = { kind: "index", index: lastIndex } as const;
          await planRestore({ store, target });
          await runBackup({ store, source, limits });
        }
        assert.equal((await viewOf(store)).nextIndex, program.lastIndex + 1);
        assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
        await assertSwept(store);
      }
    }
  });

  test("gives up if the store stays down", async () => {
    const source = (await serverOf(orders(1))).source();
    const store = new MemoryStore();
    store.intercept = () => Promise.reject(storeDown());
    const time = new Time();
    const run = runBackup({ store, source, clock: time.clock, giveUpAfterMs: 1_000 });
    await assert.rejects(time.answer(run), { code: "UNAVAILABLE" });
  });

  test("changes nothing in a location with other files, another cluster or other entries", async () => {
    const server = await serverOf(orders(5));
    const store = new MemoryStore();
    await runBackup({ store, source: server.source() });
    const other = orders(4);
    other.newTerm();
    const cases = [
      [new MemoryStore(new Map([["notes.txt", Uint8Array.of(1)]])), server.source(), /notes.txt/],
      [store, server.source({ clusterId: () => "other" }), /belongs to the cluster abab/],
      [store, (await serverOf(orders(4))).source(), /log ends at index 6.*archive ends at index 7/],
      [store, (await serverOf(other)).source(), /different entries at index 7/],
    ] as const;
    for (const [target, source, message] of cases) {
      const before = new Map(target.objects);
      await assert.rejects(runBackup({ store: target, source }), {
        code: "CONFIGURATION",
        message,
      });
      assert.deepEqual(target.objects, before);
    }
  });

  test("for a tar file, writes one object at a time, and head once and last", async () => {
    const program = new Program().grow(seededRandom(3), 80);
    const source = (await serverOf(program)).source();
    const output = new MemoryStore();
    const keys: string[] = [];
    let running = 0;
    output.intercept = async ({ key }, carryOut) => {
      assert.equal(++running, 1);
      keys.push(key);
      await new Promise(setImmediate);
      running -= 1;
      return carryOut();
    };
    await runOneTimeBackup({ output, source, limits });
    assert.equal(keys.indexOf("head"), keys.length - 1);
    await assertRestores(output, program);
  });
});
