/** The upkeep of an archive under changing leaders, and beside packs that cannot be read. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { valueAt } from "../../../../test/archive/log-program.ts";
import { keysWith, ORDERS, orders, viewOf } from "../../../../test/archive/writer-rig.ts";
import { leader, type Rig, standby } from "../../../../test/archive/writing-server.ts";
import { ProglogError, seededRandom } from "#base";
import { keyOf } from "../packs/row.ts";
import { scrubRequestBytes } from "./limits.ts";
import { PROGRESS_KEY } from "./scrub-progress.ts";

const COUNT = 200;
/** A new leader does not trust its clock at once, so in `LEAD_MS` only its second round removes records. */
const ROUNDS = { maintenanceIntervalMs: 1_000 };
const LEAD_MS = 1_500;

/** A stopped leader whose archive has many packs with only removed records. */
async function withRemoved(t: TestContext): Promise<Rig> {
  const rig = await leader(t, { program: orders(COUNT) });
  rig.program.removeAll();
  await rig.append(60);
  await rig.catchUp();
  await rig.writer.close();
  await rig.time.pass(rig.program.timeOf(rig.program.lastIndex) - rig.time.clock.now());
  return rig;
}

function packsWithRemoved({ store }: Rig): string[] {
  const keys = Array.from({ length: COUNT - 20 }, (_, at) => keysWith(store, valueAt(ORDERS, at)));
  return [...new Set(keys.flat())];
}

function freeze({ store }: Rig, keys: readonly string[]): void {
  const frozen = new Set(keys);
  store.intercept = ({ method, key }, carryOut) => {
    if (method === "put") frozen.delete(key);
    if (method !== "get" || !frozen.has(key)) return Promise.resolve(carryOut());
    const details = { frozen: "true", key };
    return Promise.reject(new ProglogError("CONFIGURATION", "frozen", { details }));
  };
}

test("removed records leave all packs, although no leader lasts for a whole pass", async (t) => {
  let rig = await withRemoved(t);
  assert.ok(packsWithRemoved(rig).length > 12);
  for (let seed = 1; seed <= 40 && packsWithRemoved(rig).length > 0; seed++) {
    const limits = { ...ROUNDS, examinedPacksMax: 6 };
    rig = await leader(t, { peer: rig, retentionMs: 1, limits, random: seededRandom(seed) });
    await rig.time.pass(LEAD_MS);
    await rig.writer.close();
  }
  assert.deepEqual(packsWithRemoved(rig), []);
});

test("packs age across elections while their timestamps are in the future", async (t) => {
  const former = await withRemoved(t);
  const rig = await standby(t, { peer: former, retentionMs: 3 * LEAD_MS, limits: ROUNDS });
  const { clock } = rig.time;
  const now = clock.now.bind(clock);
  t.mock.method(clock, "now", () => now() - 86_400_000);
  const counts: number[] = [];
  for (let term = 0; term < 6; term++) {
    await rig.lead();
    await rig.time.pass(LEAD_MS);
    rig.writer.setLeading(false);
    counts.push(packsWithRemoved(rig).length);
  }
  assert.ok((counts[0] ?? 0) > 12, "one term is too short");
  assert.equal(counts.at(-1), 0);
});

test("a frozen pack keeps removed records only in itself and the pack before it", async (t) => {
  const former = await withRemoved(t);
  const keys = packsWithRemoved(former);
  const rig = await standby(t, { peer: former, retentionMs: 1, limits: ROUNDS });
  freeze(rig, keys.slice(2, 3));
  await rig.lead();
  await rig.time.pass(LEAD_MS);
  assert.deepEqual(packsWithRemoved(rig), keys.slice(1, 3));
});

/** Purges the log, and returns the pack that still has offset 20. */
async function packBelowLogStart(rig: Rig) {
  await rig.purge();
  await rig.append(30).then(() => rig.catchUp());
  await rig.server.clean();
  const [key = ""] = keysWith(rig.store, valueAt(ORDERS, 20));
  return { key, intact: rig.store.objects.get(key) ?? assert.fail() };
}

for (const harm of ["damaged", "missing"]) {
  for (const beginsTiering of [() => false, () => true]) {
    const archive = beginsTiering() ? "an only copy" : "an archive";
    test(`a ${harm} pack of ${archive} leaves only if it is below the log start and blocks an erasure`, async (t) => {
      const limits = { ...ROUNDS, checkIntervalMs: 1_000, scrubRoundMs: 2_000 };
      const options = { limits, beginsTiering, scrubBytesPerSecond: 1_000 * scrubRequestBytes };
      const rig = await leader(t, { ...options, program: orders(60) });
      const { program, store, time, writer } = rig;
      const { key, intact } = await packBelowLogStart(rig);
      const harmPack = async (): Promise<void> => {
        const at = intact.length >> 1;
        if (harm === "missing") store.objects.delete(key);
        else store.objects.set(key, intact.with(at, (intact[at] ?? 0) ^ 1));
        await time.until(() => /point-in-time restores/.test(writer.status.problem ?? ""), 60_000);
      };
      const isListed = async () => (await viewOf(store)).packs.map(keyOf).includes(key);
      await harmPack();
      await time.pass(5_000);
      assert.ok(await isListed(), "it can still be put back");

      program.erase(ORDERS, 20, 21);
      await rig.append(1).then(() => rig.catchUp());
      await time.until(() => rig.events.includes("archive.erased"), 60_000);
      assert.deepEqual([await isListed(), keysWith(store, valueAt(ORDERS, 20))], [false, []]);
      assert.ok(rig.events.includes("archive.gap"));
      assert.equal(keysWith(store, valueAt(ORDERS, 2)).length, 1, "the other packs stay");
      await time.until(() => writer.status.state === "archiving", 60_000);
    });
  }
}

test("a lost pack that was put back stays listed, even if it is frozen and blocks an erasure", async (t) => {
  const limits = { ...ROUNDS, checkIntervalMs: 1_000, scrubRoundMs: 2_000 };
  const scrubBytesPerSecond = 1_000 * scrubRequestBytes;
  const rig = await leader(t, { limits, scrubBytesPerSecond, program: orders(60) });
  const { program, store, time, writer } = rig;
  const { key, intact } = await packBelowLogStart(rig);
  store.objects.set(key, new Uint8Array(intact.length));
  await time.until(() => /point-in-time restores/.test(writer.status.problem ?? ""), 60_000);
  store.objects.set(key, intact);
  freeze(rig, [key]);

  program.erase(ORDERS, 20, 21);
  await rig.append(1).then(() => rig.catchUp());
  await time.pass(10_000);
  const { packs, erasures } = await viewOf(store);
  assert.deepEqual([packs.map(keyOf).includes(key), erasures.length], [true, 1]);
});

test("a lost pack with live records stays listed, and its erasure stays pending", async (t) => {
  const limits = { ...ROUNDS, checkIntervalMs: 1_000 };
  const rig = await leader(t, { limits, program: orders(60) });
  const { program, store, time } = rig;
  const [key = ""] = keysWith(store, valueAt(ORDERS, 20));
  // No repair can upload it again.
  store.intercept = ({ method, key: each }, carryOut) =>
    method === "put" && each.startsWith(key.slice(0, key.indexOf("-")))
      ? Promise.reject(new ProglogError("CONFIGURATION", "denied"))
      : Promise.resolve(carryOut());
  store.objects.delete(key);
  await time.until(() => rig.events.includes("archive.damaged"), 60_000);
  program.erase(ORDERS, 20, 21);
  await rig.append(1).then(() => rig.catchUp());
  await time.pass(30_000);
  const { packs, erasures } = await viewOf(store);
  assert.deepEqual([packs.map(keyOf).includes(key), erasures.length], [true, 1]);
});

test("a leader whose objects are frozen makes a pack of its tail, for restores and new servers", async (t) => {
  const limits = { checkIntervalMs: 5_000 };
  const options = { limits, scrubBytesPerSecond: 100 * scrubRequestBytes };
  const former = await leader(t, { ...options, program: orders(40) });
  await former.append(1).then(() => former.catchUp());
  await former.time.pass(10_000);
  await former.writer.close();
  const rig = await standby(t, { ...options, peer: former });
  const frozen = [...rig.store.keys("packs/"), PROGRESS_KEY];
  assert.ok(rig.store.keys("tail/").length > 0);
  freeze(rig, frozen);
  await rig.lead();
  await rig.time.until(() => rig.store.keys("tail/").length === 0);
  const last = (await viewOf(rig.store)).packs.at(-1) ?? assert.fail();
  assert.ok(!frozen.includes(keyOf(last)) && last.after.index > rig.program.lastIndex);
});
