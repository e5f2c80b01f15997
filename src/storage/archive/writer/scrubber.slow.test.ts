import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { ORDERS, orders } from "../../../../test/archive/writer-rig.ts";
import { leader, type Rig } from "../../../../test/archive/writing-server.ts";
import { ProglogError } from "#base";
import { readArchive } from "../catalog/view.ts";
import { scrubRequestBytes } from "./limits.ts";
import { PROGRESS_KEY } from "./scrub-progress.ts";

const MINUTE_MS = 60_000;
const ROUND_MS = 10 * MINUTE_MS;
/** About one object a second. */
const SLOW = {
  scrubBytesPerSecond: scrubRequestBytes,
  limits: { checkIntervalMs: 5_000, scrubRoundMs: ROUND_MS, pageRowsMax: 4 },
};

/** Leaders that follow each other, and the objects that they download whole. */
class Succession {
  readonly downloads: string[] = [];
  rig: Rig;
  refused = "";
  readonly #t: TestContext;

  constructor(t: TestContext, rig: Rig) {
    this.#t = t;
    this.rig = rig;
  }

  /** An archive of many packs and a tail that no scrub has read. */
  static async begin(t: TestContext): Promise<Succession> {
    const rig = await leader(t, { program: orders(200), limits: SLOW.limits });
    for (let count = 0; count < 2; count++) await rig.append(1).then(() => rig.catchUp());
    assert.ok(rig.store.keys("packs/").length > 12 && rig.store.keys("tail/").length === 2);
    return new Succession(t, rig);
  }

  get objects(): string[] {
    return ["packs/", "tail/"].flatMap((prefix) => this.rig.store.keys(prefix));
  }

  /** A new process leads for this time. */
  async lead(ms: number): Promise<void> {
    await this.rig.writer.close();
    const { store, time } = (this.rig = await leader(this.#t, { ...SLOW, peer: this.rig }));
    const get = store.get.bind(store);
    store.get = (key, options) => {
      if (key === this.refused) return Promise.reject(new ProglogError("CONFIGURATION", "denied"));
      if (/^(packs|tail)\//.test(key) && (options?.range?.from ?? 0) === 0) {
        this.downloads.push(key);
      }
      return get(key, options);
    };
    await this.rig.server.clean();
    await time.pass(ms);
  }

  /** Returns the intact bytes. */
  flip(key: string): Uint8Array {
    const { objects } = this.rig.store;
    const bytes = objects.get(key) ?? assert.fail(key);
    objects.set(key, bytes.with(20, (bytes[20] ?? 0) ^ 1));
    return bytes;
  }
}

describe("the scrub under changing leaders", () => {
  test("reads every object in each round, although no leader lasts for one", async (t) => {
    const run = await Succession.begin(t);
    const { objects, downloads } = run;
    for (let round = 0; round < 2; round++) {
      for (const _ of objects) await run.lead(4_000);
      assert.deepEqual([...new Set(downloads)], objects);
      assert.ok(downloads.splice(0).length <= 2 * objects.length);
      await run.rig.writer.close();
      await run.rig.time.pass(ROUND_MS);
      // The tail is read only once.
      objects.splice(run.rig.store.keys("packs/").length);
    }
  });

  test("downloads only new and rewritten packs until the next round", async (t) => {
    const run = await Succession.begin(t);
    await run.lead(MINUTE_MS);
    run.downloads.length = 0;
    await run.lead(MINUTE_MS);
    assert.deepEqual(run.downloads, [] as string[]);

    const former = new Set(run.objects);
    run.rig.program.erase(ORDERS, 3, 4);
    await run.rig.append(40);
    await run.rig.catchUp();
    await run.lead(MINUTE_MS);
    const added = run.objects.filter((key) => !former.has(key));
    assert.ok(added.includes(run.objects[0] ?? ""), "the first pack is rewritten");
    const reread = run.objects.filter((key) => run.downloads.includes(key));
    assert.deepEqual(reread, added);
  });

  test("remembers a damaged pack that it has passed, until it is put back", async (t) => {
    const run = await Succession.begin(t);
    await run.rig.purge();
    const [key = ""] = run.objects;
    const intact = run.flip(key);
    for (const ms of [4_000, 4_000, MINUTE_MS, 4_000]) {
      await run.lead(ms);
      assert.match(run.rig.writer.status.problem ?? "", /is damaged/);
    }
    run.rig.store.objects.set(key, intact);
    await run.lead(MINUTE_MS);
    assert.equal(run.rig.writer.status.problem, null);
    run.downloads.length = 0;
    await run.lead(MINUTE_MS);
    assert.deepEqual(run.downloads, []);
  });

  test("passes a pack that the store refuses, and reads it later", async (t) => {
    const run = await Succession.begin(t);
    const { objects } = run;
    const refused = (run.refused = objects[2] ?? "");
    for (const _ of [...objects, "one more"]) await run.lead(4_000);
    const unread = (): string[] => objects.filter((key) => !run.downloads.includes(key));
    assert.deepEqual(unread(), [refused]);
    run.refused = "";
    await run.lead(4_000);
    assert.deepEqual(unread(), []);
  });

  test("begins again if its progress is damaged, or that of an earlier archive", async (t) => {
    const run = await Succession.begin(t);
    await run.lead(MINUTE_MS);
    const { store } = run.rig;
    const emptyAllButProgress = async (): Promise<void> => {
      await run.rig.writer.close();
      await store.delete(store.keys("").filter((key) => key !== PROGRESS_KEY));
      assert.equal(await readArchive(store), undefined);
    };
    for (const spoil of [() => run.flip(PROGRESS_KEY), emptyAllButProgress]) {
      await spoil();
      run.downloads.length = 0;
      await run.lead(MINUTE_MS);
      assert.deepEqual(run.downloads, run.objects);
    }
  });
});
