/** Under heavy load, new entries go into packs without a tail. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Server } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  assertSwept,
  ORDERS,
  orders,
  Time,
} from "../../../../test/archive/writer-rig.ts";
import { ProglogError, seededRandom } from "#base";
import { MemoryStore } from "../testing/memory-store.ts";
import { ArchiveWriter } from "./archive-writer.ts";

/** Records in each of the ten appends of a second. */
const LIGHT = 4;
const HEAVY = 30;

async function start(t: TestContext, earlyPackSidesMin = 1, tiers = false) {
  const program = orders(2);
  const time = new Time();
  const store = new MemoryStore();
  const server = await (await Server.open({ segmentBytesMax: 300_000 })).follow(program);
  const writer = new ArchiveWriter({
    store,
    source: server.source(),
    intervalMs: 1_000,
    retentionMs: 0,
    clock: time.clock,
    random: seededRandom(1),
    limits: { earlyPackBytesMin: 20_000, earlyPackSidesMin, earlyPackRowsMax: 2 },
    ...(tiers && { beginsTiering: () => false }),
  });
  t.after(() => writer.close());
  writer.setLeading(true);
  const catchUp = () => time.until(() => writer.status.archivedIndex === program.lastIndex);
  await catchUp();
  const lastIndexes: number[] = [];
  /** Appends, checks the lag, and counts the uploads. */
  const load = async (records: number, seconds: number, beforePack = () => time.sleep(250)) => {
    const puts = { tail: 0, packs: 0 };
    store.intercept = async ({ method, key }, carryOut) => {
      if (method === "put") puts[key.startsWith("tail/") ? "tail" : "packs"] += 1;
      if (method === "put" && key.startsWith("packs/")) await beforePack();
      return carryOut();
    };
    for (let step = 0; step < 10 * seconds; step++) {
      program.append(ORDERS, records);
      await server.follow(program);
      lastIndexes.push(program.lastIndex);
      for (let ms = 0; ms < 100; ms += 20) await time.pass(20);
      assert.ok(writer.status.archivedIndex >= (lastIndexes.at(-15) ?? 0), `at step ${step}`);
    }
    return puts;
  };
  return { program, store, load, catchUp };
}

test("heavy load is uploaded once and within 1.5 intervals, and light load goes into the tail", async (t) => {
  const { program, store, load, catchUp } = await start(t);
  assert.equal((await load(LIGHT, 3)).packs, 0);
  await load(HEAVY, 3);
  const { tail, packs } = await load(HEAVY, 10);
  assert.ok(tail === 0 && packs <= 13, `${tail} tail objects, ${packs} packs`);
  assert.ok((await load(LIGHT, 3)).tail > 0);
  await catchUp();
  await assertRestores(store, program);
  await assertSwept(store);
});

test("a burst does not wait for the pack of a long tail", async (t) => {
  const { load } = await start(t);
  await load(LIGHT, 15);
  let end = (): void => undefined;
  const ended = new Promise<void>((resolve) => (end = resolve));
  assert.equal((await load(HEAVY, 4, () => ended).finally(() => end())).packs, 1);
});

test("the tail continues while packs fail", async (t) => {
  const { load } = await start(t);
  await load(HEAVY, 2);
  const refusal = new ProglogError("CONFIGURATION", "the object is too large");
  assert.ok((await load(HEAVY, 4, () => Promise.reject(refusal))).tail > 0);
});

test("a large state is not uploaded in each interval", async (t) => {
  const { load } = await start(t, 10_000);
  assert.equal((await load(HEAVY, 3)).packs, 0);
});

test("with tiering, an archive with many packs gets no early ones", async (t) => {
  const { load } = await start(t, 1, true);
  assert.equal((await load(HEAVY, 4)).packs, 1);
});
