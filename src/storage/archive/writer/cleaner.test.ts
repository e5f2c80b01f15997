/** A pack must leave the set of flawed packs, or the cleaner would rewrite it forever. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { backUp } from "../../../../test/archive/archives.ts";
import { orders, serverOf } from "../../../../test/archive/writer-rig.ts";
import { systemClock as clock } from "#base";
import { commandPorts } from "../catalog/catalog.ts";
import { claim } from "../catalog/claim.ts";
import { keyOf } from "../packs/row.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { Cleaner } from "./cleaner.ts";
import { PackAges } from "./pack-ages.ts";

async function withFlawedPack() {
  const server = await serverOf(orders(5));
  const store = new MemoryStore();
  await backUp(store, server);
  const log = server.source();
  const { clusterId: owner } = await log.barrier(undefined);
  const ports = commandPorts({ store });
  const { catalog } = await claim(ports, { kind: "backup", owner, log, allowsGap: true });
  const row = catalog.packs[0] ?? assert.fail();
  const flawed = new Set([row]);
  const cleaner = new Cleaner({
    catalog,
    clock,
    flawed,
    retentionMs: 0,
    ages: new PackAges(clock, 0),
    examinedPacksMax: Infinity,
    onRewritten: () => undefined,
    onUnproven: () => assert.fail(),
    onExpired: () => assert.fail(),
  });
  return { store, key: keyOf(row), flawed, cleaner };
}

test("a flawed pack is rewritten once, and its object is deleted", async () => {
  const { store, key, flawed, cleaner } = await withFlawedPack();
  await cleaner.clean();
  const packs = store.keys("packs/");
  assert.deepEqual([packs.length, packs.includes(key)], [1, false]);
  await cleaner.clean();
  assert.deepEqual([store.keys("packs/"), flawed.size], [packs, 0]);
});

test("a flawed pack that cannot be read is reported once, and then left alone", async () => {
  const { store, key, cleaner } = await withFlawedPack();
  store.objects.delete(key);
  await assert.rejects(cleaner.clean(), { code: "DATA_LOSS" });
  assert.equal(await cleaner.clean(), false);
});
