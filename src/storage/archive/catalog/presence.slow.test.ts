import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { viewOf } from "../../../../test/archive/writer-rig.ts";
import { leader, type Rig } from "../../../../test/archive/writing-server.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { takeOver, takeOverForStart } from "./claim.ts";
import type { StartOptions } from "./claim.ts";

const RESERVES = { isReserved: true };
const TIERS = { beginsTiering: () => true };
const RUNNING = { code: "CONFIGURATION", message: /is running without --archive-restore/ };
const ONLY_COPY = { code: "CONFIGURATION", message: /holds the only copy .* --take-over --force/ };

/** The start of an empty server with `archive-restore`. */
function start({ store, time }: Rig, options: Partial<StartOptions> = {}): Promise<unknown> {
  const own = new MemoryStore(store.objects);
  return time.answer(
    takeOverForStart({ store: own, clock: time.clock, owner: "next", ...options }),
  );
}

describe("a start from an empty directory", () => {
  test("leaves the archive to an idle owner that reserves it, and changes nothing", async (t) => {
    const rig = await leader(t, RESERVES);
    const before = new Map(rig.store.objects);
    for (let count = 0; count < 3; count++) await assert.rejects(start(rig), RUNNING);
    assert.deepEqual(rig.store.objects, before);
    await rig.append(1);
    await rig.catchUp();
    assert.deepEqual(rig.events, ["archive.claimed"]);
  });

  test("takes it from such an owner that has ended, unless it is the only copy", async (t) => {
    const rig = await leader(t, RESERVES);
    await rig.writer.close();
    await start(rig);
    assert.deepEqual(rig.store.keys("probe-"), []);
    await start(rig, { owner: "third", onAsking: () => assert.fail() });

    const tiered = await leader(t, { ...RESERVES, ...TIERS });
    await tiered.time.until(() => tiered.events.includes("archive.tiering-begun"));
    await assert.rejects(start(tiered), ONLY_COPY);
    await tiered.writer.close();
    await assert.rejects(start(tiered), ONLY_COPY);
    await takeOver({ store: tiered.store, owner: "restored", isForced: true });
    await assert.rejects(start(tiered), ONLY_COPY, "the restored server has not started yet");
  });

  test("follows the last claim of the owner", async (t) => {
    const first = await leader(t, { ...RESERVES, ...TIERS });
    await first.time.until(() => first.events.includes("archive.tiering-begun"));
    await first.writer.close();
    await leader(t, { peer: first, ...TIERS });
    await start(first, { onAsking: () => assert.fail() });
    assert.equal((await viewOf(first.store)).head.owner, "next");
  });

  test("is rejected if the owner reserves the archive, or begins tiering, during that start", async (t) => {
    const rig = await leader(t);
    await rig.writer.close();
    const check = async (): Promise<void> => {
      await leader(t, { peer: rig, ...RESERVES });
    };
    const late = takeOverForStart({ store: rig.store, owner: "next", check });
    await assert.rejects(late, RUNNING);

    let isDue = false;
    const tiered = await leader(t, { ...RESERVES, beginsTiering: () => isDue });
    await assert.rejects(start(tiered, { onAsking: () => (isDue = true) }), ONLY_COPY);
  });

  test("does not count an outage of the store as silence of the owner", async (t) => {
    const rig = await leader(t, RESERVES);
    const { clock } = rig.time;
    const store = new MemoryStore(rig.store.objects);
    const endMs = clock.monotonic() + 30_000;
    rig.store.intercept = store.intercept = (_, carryOut) =>
      store.keys("probe-").length > 0 && clock.monotonic() < endMs
        ? Promise.reject(storeDown())
        : Promise.resolve(carryOut());
    await assert.rejects(start(rig, { store }), RUNNING);
  });
});
