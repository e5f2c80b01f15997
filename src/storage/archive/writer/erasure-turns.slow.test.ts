/** Erasures take turns with the archive's retention, and ages outlast a leader. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { valueAt } from "../../../../test/archive/log-program.ts";
import { assertRestores, keysWith, ORDERS, orders } from "../../../../test/archive/writer-rig.ts";
import { leader, type Rig, standby } from "../../../../test/archive/writing-server.ts";
import { type Observer, silentObserver, SPARSE_LEVEL } from "#base";
import { storeDown } from "../testing/memory-store.ts";

const limits = { maintenanceIntervalMs: 1_000 };
const HOUR_MS = 3_600_000;

function interceptUploads({ store }: Rig, before: () => Promise<void>): void {
  store.intercept = async ({ method, key }, carryOut) => {
    if (method === "put" && /^(packs|tail)\//.test(key)) await before();
    return carryOut();
  };
}

for (const work of ["rewrites", "merges"]) {
  test(`an erasure does not wait for a backlog of ${work}, which still ends`, async (t) => {
    const program = orders(1);
    if (work === "merges") program.raiseLevel(SPARSE_LEVEL);
    const count = work === "merges" ? 7_000 : 300;
    const former = await leader(t, { program: orders(count, program) });
    program.removeAll();
    await former.append(60).then(() => former.catchUp());
    await former.writer.close();
    const { time, store } = former;
    await time.pass(program.timeOf(program.lastIndex) - time.clock.now());
    const has = (offset: number): boolean => keysWith(store, valueAt(ORDERS, offset)).length > 0;

    const rig = await standby(t, {
      peer: former,
      retentionMs: 1,
      limits: { ...limits, examinedPacksMax: 1e4 },
    });
    let uploads = 0;
    interceptUploads(rig, () => {
      uploads += 1;
      return time.sleep(1_000);
    });
    await rig.lead();
    await time.until(() => uploads > 1);
    program.erase(ORDERS, count + 5, count + 6);
    await rig.append(1);
    await time.until(() => rig.events.includes("archive.erased"));
    assert.deepEqual([has(count + 5), has(count - 30)], [false, true]);
    await time.until(() => !has(count - 30));
    await assertRestores(store, program);
  });
}

for (const place of ["tail", "packs"]) {
  test(`a new leader reports the whole age of an erasure in the ${place}`, async (t) => {
    const former = await leader(t, { program: orders(60) });
    const { program, time } = former;
    await time.pass(5_000);
    program.erase(ORDERS, 5, 6);
    const erasedAtMs = program.timeOf(program.lastIndex);
    await former.catchUp();
    await former.append(place === "tail" ? 1 : 60).then(() => former.catchUp());
    await time.pass(5_000);
    await former.writer.close();
    await time.pass(2 * HOUR_MS);

    const gauges = new Map<string, number | undefined>();
    const observer: Observer = {
      ...silentObserver,
      gauge: (name, to) => void gauges.set(name, to),
    };
    const rig = await standby(t, { peer: former, observer, limits });
    const pendingHours = (): number => {
      rig.writer.collect();
      return Math.round((gauges.get("archive_oldest_pending_erasure_seconds") ?? NaN) / 3_600);
    };
    interceptUploads(rig, () => Promise.reject(storeDown()));
    await rig.lead();
    await time.until(() => pendingHours() === 2);
    if (place === "tail") {
      rig.writer.collect();
      const seconds = gauges.get("archive_oldest_pending_erasure_seconds");
      assert.equal(seconds, (time.clock.now() - erasedAtMs) / 1_000, "later entries do not count");
    }
    interceptUploads(rig, () => Promise.resolve());
    await time.until(() => pendingHours() === 0);
  });
}

test("a new leader reports the whole lag of the archive", async (t) => {
  const former = await leader(t);
  await former.writer.close();
  await former.append(1);
  await former.time.pass(2 * HOUR_MS);
  const rig = await standby(t, { peer: former });
  interceptUploads(rig, () => Promise.reject(storeDown()));
  rig.writer.setLeading(true);
  await rig.time.until(() => rig.events.includes("archive.claimed"));
  assert.equal(Math.round((rig.writer.status.lagMs ?? 0) / HOUR_MS), 2);
});

test("an erasure in many packs ends, although no leader has the time to rewrite them all", async (t) => {
  const rig = await leader(t, { program: orders(300) });
  const { program, store, time, writer } = rig;
  const packsLeft = (): number =>
    new Set(Array.from({ length: 250 }, (_, at) => keysWith(store, valueAt(ORDERS, at))).flat())
      .size;
  assert.ok(packsLeft() > 12);
  interceptUploads(rig, () => time.sleep(1_000));
  program.erase(ORDERS, 0, 250);
  await rig.append(1);
  for (let term = 0; term < 30 && packsLeft() > 0; term++) {
    writer.setLeading(false);
    writer.setLeading(true);
    await time.pass(6_000);
  }
  assert.equal(packsLeft(), 0);
  await assertRestores(store, program);
});
