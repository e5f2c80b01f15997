import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { Server, valueAt } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  assertSwept,
  keysWith,
  ORDERS,
  orders,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import { leader, type Options, Rig, standby } from "../../../../test/archive/writing-server.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { type Observer, ProglogError, silentObserver } from "#base";
import { segmentPath } from "../../log/segment/segment-files.ts";
import { ProducerTable } from "#cluster/replica";
import { takeOver, takeOverForStart } from "../catalog/claim.ts";
import { rebuildHead } from "../catalog/rebuild.ts";
import { readSide } from "../packs/stored.ts";
import { verifyArchive } from "../restore/verify.ts";
import { MemoryStore, storeDown, type StoreRequest } from "../testing/memory-store.ts";
import { runBackup } from "./backup.ts";
import { scrubRequestBytes } from "./limits.ts";

const MINUTE_MS = 60_000;

describe("the continuous writer", () => {
  test("archives each entry within 1.5 intervals, with two requests in each", async (t) => {
    const rig = await leader(t);
    const { time, store, writer, program } = rig;
    let tailRequests = 0;
    store.intercept = async ({ method, key }, carryOut) => {
      if (method === "get" || (method === "put" && key.startsWith("tail/"))) tailRequests += 1;
      await time.sleep(30);
      return carryOut();
    };
    const lastIndexes: number[] = [];
    for (let step = 0; step < 100; step++) {
      await rig.append(1);
      lastIndexes.push(program.lastIndex);
      await time.pass(100);
      const { archivedIndex, lagMs } = writer.status;
      assert.ok(archivedIndex >= (lastIndexes.at(-12) ?? 0), `${archivedIndex} at step ${step}`);
      assert.notEqual(lagMs, null);
    }
    const { packs } = await viewOf(store);
    assert.ok(packs.length > 3, "closed segments become packs");
    assert.ok(tailRequests <= 2 * 11 + packs.length, `${tailRequests} requests`);
    await rig.catchUp();
    await time.pass(2_000);
    await assertRestores(store, program);
    await assertSwept(store);
    const { location } = store;
    const archivedIndex = program.lastIndex;
    const status = { location, state: "archiving", archivedIndex, lagMs: 0, problem: null };
    assert.deepEqual(writer.status, status);
  });

  test("keeps that lag while a pack slows the uploads of the tail down", async (t) => {
    const rig = await leader(t, { limits: { waitingSegmentsMax: Infinity } });
    const { time, store, writer, program } = rig;
    let isPacking = false;
    store.intercept = async ({ method, key }, carryOut) => {
      isPacking ||= key.startsWith("packs/");
      if (method === "put" && isPacking) await time.sleep(key.startsWith("packs/") ? 20_000 : 650);
      return carryOut();
    };
    const lastIndexes: number[] = [];
    for (let step = 0; step < 80; step++) {
      await rig.append(1);
      lastIndexes.push(program.lastIndex);
      await time.pass(100);
      assert.ok(writer.status.archivedIndex >= (lastIndexes.at(-15) ?? 0), `at step ${step}`);
    }
    assert.ok(isPacking);
  });

  test("sends one request in ten seconds while the cluster is idle, and a follower ever fewer", async (t) => {
    const rig = await leader(t, { limits: { checkIntervalMs: 30 * MINUTE_MS } });
    const follower = await standby(t, { peer: rig });
    await rig.append(1);
    await rig.catchUp();
    // Only the follower has a closed segment that is in no pack.
    await follower.append(20);
    await rig.time.pass(MINUTE_MS);
    const before = [rig.store.requests, follower.store.requests] as const;
    await rig.time.pass(25 * MINUTE_MS);
    assert.equal(rig.store.requests - before[0], 25 * 6);
    const polls = follower.store.requests - before[1];
    assert.ok(polls > 0 && polls < 8, `${polls} requests`);
  });

  for (const [limit, value] of [
    ["tailObjectsMax", 3],
    ["tailEpochsMax", 4],
    ["tailAgeMsMax", 70_000],
  ] as const) {
    test(`replaces the tail by a pack at ${limit}`, async (t) => {
      const rig = await leader(t, { limits: { [limit]: value } });
      for (let count = 0; count < 3; count++) {
        assert.equal(rig.store.keys("tail/").length, count);
        await rig.append(1);
        await rig.catchUp();
        if (limit !== "tailEpochsMax") continue;
        rig.writer.setLeading(false);
        rig.writer.setLeading(true);
      }
      await rig.time.until(() => rig.store.keys("tail/").length === 0, 15_000);
      assert.equal(rig.store.keys("packs/").length, 2);
      await assertRestores(rig.store, rig.program);
    });
  }

  test("deletes an obsolete tail object that arrives during a sweep", async (t) => {
    const rig = await leader(t);
    const { time, store } = rig;
    await time.pass(2_000);
    const order: string[] = [];
    store.intercept = async ({ method, key }, carryOut) => {
      if (!key.startsWith("tail/")) return carryOut();
      if (method === "put") await time.sleep(4_000);
      const result = carryOut();
      order.push(method);
      if (method === "list") await time.sleep(5_000);
      return result;
    };
    await rig.append(1);
    await time.pass(1_100);
    await rig.append(20);
    await time.pass(20_000);
    assert.deepEqual(order.slice(0, 2), ["list", "put"]);
    store.intercept = undefined;
    await assertSwept(store);
  });

  test("while the store is down, reports it, holds the log, and then catches up by packs", async (t) => {
    const rig = await leader(t);
    const { time, writer, store, program, server } = rig;
    rig.goDown();
    await rig.append(80);
    const before = program.lastIndex;
    await rig.purge();
    await time.pass(MINUTE_MS);
    const heldIndex = server.log.entries.firstIndex;
    assert.equal(heldIndex, 1);
    const { state, lagMs, problem } = writer.status;
    assert.deepEqual([state, problem], ["retrying", storeDown().message]);
    assert.ok((lagMs ?? 0) >= MINUTE_MS);
    // Two tasks fail and retry: the upload, and the reading of `head`.
    assert.ok(store.requests < 110, `${store.requests} requests`);
    assert.deepEqual(rig.events, ["archive.claimed", "archive.failed", "archive.failed"]);
    const tails: string[] = [];
    store.intercept = ({ method, key }, carryOut) => {
      if (method === "put" && key.startsWith("tail/")) tails.push(key);
      return Promise.resolve(carryOut());
    };
    await rig.catchUp();
    assert.ok(Number(tails[0]?.slice(22, 38) ?? Infinity) > 40, "the tail has paused");
    await assertRestores(store, program, before);
    await time.until(() => writer.status.state === "archiving");
    await server.clean();
    assert.ok(server.log.entries.firstIndex > heldIndex);
  });

  test("reports an outage of the store while the cluster is idle, and its end", async (t) => {
    const { time, writer, store, events } = await leader(t, { scrubBytesPerSecond: 1e9 });
    await time.pass(MINUTE_MS);
    for (const outageMs of [0, 5 * MINUTE_MS]) {
      store.intercept = () => Promise.reject(storeDown());
      await time.until(() => writer.status.state === "retrying", 13_000);
      await time.pass(outageMs);
      assert.equal(writer.status.problem, storeDown().message);
      store.intercept = undefined;
      await time.until(() => writer.status.problem === null, 11_000);
    }
    const outage = ["archive.failed", "archive.recovered"];
    assert.deepEqual(events, ["archive.claimed", ...outage, ...outage]);
  });

  test("archives the segments before a damaged one, and uploads them once", async (t) => {
    const rig = await standby(t, { program: orders(60) });
    const [, end = 0] = rig.server.source().segmentEnds(1);
    rig.server.disk.medium.flipBit(segmentPath(DIRECTORY, end + 1, "log"), 500 * 8);
    let uploads = 0;
    rig.store.intercept = ({ method, key }, carryOut) => {
      if (method === "put" && key.startsWith("packs/")) uploads += 1;
      return Promise.resolve(carryOut());
    };
    rig.writer.setLeading(true);
    await rig.time.until(() => rig.writer.status.archivedIndex >= end, 5_000);
    await rig.time.pass(MINUTE_MS);
    assert.deepEqual([rig.writer.status.state, uploads], ["retrying", 2]);
    await assertRestores(rig.store, rig.program, end);
  });

  test("on a follower, holds the log until it has read that packs have it", async (t) => {
    const rig = await leader(t, { program: orders(60) });
    const follower = await standby(t, { peer: rig });
    follower.goDown();
    await follower.time.pass(1_000);
    await follower.append(60);
    await follower.purge();
    const { log } = follower.server;
    const { packsEnd } = (await viewOf(rig.store)).head;
    assert.ok(log.entries.firstIndex <= packsEnd);
    assert.equal(follower.writer.status.state, "standby");
    follower.store.intercept = undefined;
    await rig.catchUp();
    await rig.time.pass(MINUTE_MS);
    await follower.server.clean();
    assert.ok(log.entries.firstIndex > packsEnd);
  });

  for (const isDamaged of [false, true]) {
    test(`continues after a gap with a pack, and keeps the ${isDamaged ? "erasures of a damaged" : "entries of the"} tail`, async (t) => {
      const rig = await leader(t, { program: orders(5) });
      const { program, store, server } = rig;
      const packed = program.lastIndex;
      program.newProducer();
      await rig.append(2);
      await rig.catchUp();
      program.erase(ORDERS, 1, 2);
      await rig.catchUp();
      const archived = program.lastIndex;
      const [key = ""] = store.keys("tail/");
      if (isDamaged) store.objects.get(key)?.fill(0, 0, 100);
      rig.goDown();
      // The log forgets the erasure.
      await rig.purge();
      await rig.append(60);
      server.source().hold(Infinity);
      await rig.purge();
      store.intercept = undefined;
      await rig.catchUp();
      assert.ok(rig.events.includes("archive.gap"));
      await assertRestores(store, program, isDamaged ? packed : archived);
      await assertRestores(store, program);
    });
  }

  test("has no gap if the log deletes entries that are only in the tail", async (t) => {
    const program = orders(5);
    program.newProducer();
    const rig = await leader(t, { program, limits: { waitingSegmentsMax: 99 } });
    const { store, server } = rig;
    const { committed: committedEntries } = server.log.entries;
    const { state } = await committedEntries.stateAt(program.lastIndex + 1, new ProducerTable());
    await rig.append(1);
    await rig.time.until(() => store.keys("tail/").length > 0);
    store.intercept = ({ method, key }, carryOut) =>
      method === "put" && key.startsWith("packs/")
        ? Promise.reject(storeDown())
        : Promise.resolve(carryOut());
    await rig.append(60);
    await rig.catchUp();
    const archived = program.lastIndex;
    server.source().hold(Infinity);
    await rig.purge();
    await rig.append(20);
    assert.ok(server.log.entries.firstIndex > 40);
    await rig.catchUp();
    store.intercept = undefined;
    await rig.time.until(() => store.keys("packs/").length > 1);
    await rig.time.pass(2_000);
    assert.ok(!rig.events.includes("archive.gap"));
    await assertRestores(store, program, archived);
    await assertRestores(store, program);
    const { packs } = await viewOf(store);
    const side = await readSide({ store }, packs[1] ?? assert.fail());
    assert.deepEqual([...side.state], [...state]);
  });

  for (const by of ["the leader", "the next leader"]) {
    test(`${by} takes erased content out of all objects in ten minutes`, async (t) => {
      const rig = await leader(t, { program: orders(33) });
      const { program, store, time } = rig;
      await rig.append(1);
      await rig.catchUp();
      program.erase(ORDERS, 3, 4);
      program.erase(ORDERS, 33, 34);
      await rig.catchUp();
      const left = (): string[] => [3, 33].flatMap((at) => keysWith(store, valueAt(ORDERS, at)));
      assert.equal(left().length, 2);
      await assertRestores(store, program, 30);
      if (by === "the leader") {
        await time.pass(9.9 * MINUTE_MS);
      } else {
        rig.writer.setLeading(false);
        await leader(t, { peer: rig });
      }
      await time.until(() => left().length === 0, 15_000);
      await assertRestores(store, program);
    });
  }

  test("keeps the erasures of a damaged tail that a gap replaces", async (t) => {
    const rig = await leader(t);
    const { program, store, time, server } = rig;
    const before = program.lastIndex;
    for (let count = 0; count < 2; count++) await rig.append(1).then(() => rig.catchUp());
    program.erase(ORDERS, 0, 1);
    const erasureIndex = program.lastIndex;
    await rig.catchUp();
    rig.writer.setLeading(false);
    store.objects.delete(store.keys("tail/")[1] ?? "");
    server.source().hold(Infinity);
    // After the second time, no segment knows the erasure.
    for (let count = 0; count < 2; count++) await rig.append(60).then(() => rig.purge());
    await rig.append(20);
    assert.ok(server.log.entries.firstIndex > erasureIndex);
    rig.writer.setLeading(true);
    await time.until(() => rig.events.includes("archive.gap"));
    const { packs, erasures } = await viewOf(store);
    assert.equal(packs[0]?.after.index, before + 1);
    assert.ok(erasures.some(({ index }) => index === erasureIndex));
  });

  test("repeats only the failed requests of a rewrite", async (t) => {
    const rig = await leader(t, { program: orders(60), limits: { maintenanceIntervalMs: 5_000 } });
    const { program, store, time } = rig;
    // Each request for a pack fails the first time, so a job that began again would never end.
    const failing = new Set<string>();
    store.intercept = ({ method, key }, carryOut) => {
      const request = `${method} ${key}`;
      if (!key.startsWith("packs/") || failing.delete(request)) return Promise.resolve(carryOut());
      failing.add(request);
      return Promise.reject(storeDown());
    };
    program.erase(ORDERS, 3, 40);
    await rig.catchUp();
    await time.until(() => rig.events.includes("archive.erased"));
    assert.ok(!rig.events.includes("archive.failed"));
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 3)), []);
    await assertRestores(store, program);
  });

  test("reports a read that always fails, although its other reads succeed", async (t) => {
    const limits = { maintenanceIntervalMs: 5_000, headPollMs: 100 };
    const rig = await leader(t, { program: orders(60), limits, onLost: () => assert.fail() });
    rig.store.intercept = ({ method, key }, carryOut) =>
      method === "get" && key.startsWith("packs/")
        ? Promise.reject(storeDown())
        : Promise.resolve(carryOut());
    rig.program.erase(ORDERS, 3, 4);
    await rig.catchUp();
    await rig.time.until(() => rig.writer.status.problem === storeDown().message, 20_000);
  });

  test("deletes packs after the retention", async (t) => {
    const rig = await leader(t, { program: orders(60), retentionMs: 15 * MINUTE_MS });
    await rig.purge();
    await rig.append(40);
    await rig.time.pass(11 * MINUTE_MS);
    await assertRestores(rig.store, rig.program, 10);
    await rig.time.pass(10 * MINUTE_MS);
    assert.deepEqual(keysWith(rig.store, valueAt(ORDERS, 3)), []);
    await assertRestores(rig.store, rig.program);
    await assertSwept(rig.store);
  });

  test("flushes without waiting for the interval, and closes while the store hangs", async (t) => {
    const rig = await leader(t, { intervalMs: 60 * MINUTE_MS });
    await rig.append(1);
    await rig.writer.flush();
    await assertRestores(rig.store, rig.program);
    rig.store.intercept = () => new Promise(() => undefined);
    await rig.append(1);
    const stop = new AbortController();
    const flushed = rig.writer.flush(stop.signal);
    await rig.time.pass(1_000);
    stop.abort();
    await assert.rejects(flushed, { code: "CANCELLED" });
    await rig.writer.close();
    assert.equal(rig.writer.status.state, "standby");
  });

  test("stops for an operator after wrong credentials, and continues when they are right", async (t) => {
    const rig = await leader(t);
    rig.goDown(new ProglogError("CONFIGURATION", "wrong key"));
    await rig.append(1);
    await assert.rejects(rig.writer.flush(), /wrong key/);
    assert.equal(rig.writer.status.state, "stopped");
    rig.store.intercept = undefined;
    await rig.catchUp();
  });

  test("claims an archive whose store accepts one write of head a second", async (t) => {
    const rig = await leader(t);
    rig.writer.setLeading(false);
    let writtenAtMs = -Infinity;
    rig.store.intercept = ({ method, key }, carryOut) => {
      if (method === "swap" && key === "head") {
        const nowMs = rig.time.clock.monotonic();
        if (nowMs - writtenAtMs < 1_000) return Promise.reject(storeDown());
        writtenAtMs = nowMs;
      }
      return Promise.resolve(carryOut());
    };
    await rig.append(40);
    await rig.lead();
    await assertRestores(rig.store, rig.program);
  });

  test("claims again after a former leader has claimed late", async (t) => {
    const rig = await leader(t);
    (await leader(t, { peer: rig })).writer.setLeading(false);
    await rig.append(1);
    await rig.catchUp();
    assert.deepEqual(rig.events, ["archive.claimed", "archive.deposed", "archive.claimed"]);
    await assertRestores(rig.store, rig.program);
  });

  test("after a take-over, counts nothing more, and reports the loss once", async (t) => {
    const lost: string[] = [];
    const rig = await leader(t, { onLost: ({ message }) => lost.push(message) });
    await rig.append(1);
    await rig.catchUp();
    const { lastIndex } = rig.program;
    const view = await takeOverForStart({ store: rig.store, owner: "next" });
    assert.equal(view?.nextIndex, lastIndex + 1);
    await rig.append(1);
    await rig.time.pass(2 * MINUTE_MS);
    assert.equal(lost.length, 1);
    assert.match(lost[0] ?? "", /belongs to the cluster next/);
    assert.equal(rig.writer.status.state, "stopped");
    assert.equal(rig.writer.status.archivedIndex, lastIndex);
    assert.equal(rig.store.keys("tail/").length, 2);
    assert.equal((await viewOf(rig.store)).nextIndex, lastIndex + 1);
    const log = rig.server.source();
    await takeOver({ store: rig.store, owner: (await log.barrier()).clusterId, log });
    await rig.catchUp();
  });

  test("notices a take-over without an append, if the loss ends the server", async (t) => {
    let isLost = false;
    const rig = await leader(t, { onLost: () => (isLost = true) });
    await takeOverForStart({ store: rig.store, owner: "next" });
    await rig.time.until(() => isLost, 15_000);
  });

  for (const when of ["before", "after"]) {
    test(`sees a take-over ten seconds after an outage that began ${when} its claim, with one read`, async (t) => {
      let losses = 0;
      const first = await leader(t);
      first.writer.setLeading(false);
      const rig = await standby(t, { peer: first, onLost: () => (losses += 1) });
      const { store, time, writer } = rig;
      if (when === "after") await rig.lead();
      rig.goDown();
      writer.setLeading(true);
      await takeOver({ store: first.store, owner: "other" });
      await time.pass(2 * MINUTE_MS);
      // The worst moment: an attempt has just failed.
      let lastMs = 0;
      store.intercept = () => {
        lastMs = time.clock.monotonic();
        return Promise.reject(storeDown());
      };
      await time.until(() => lastMs > 0 && time.clock.monotonic() - lastMs > 2_000);
      store.intercept = ({ method, key }, carryOut) =>
        method === "get" && key === "head"
          ? Promise.resolve(carryOut())
          : Promise.reject(storeDown());
      await time.until(() => losses === 1, 9_000);
      const loss = await time.answer(writer.findLoss(new AbortController().signal));
      assert.match(loss?.message ?? "", /belongs to the cluster other/);
    });
  }

  test("with other entries, stays stopped also when its log has deleted them", async (t) => {
    const rig = await leader(t, { program: orders(5) });
    rig.writer.setLeading(false);
    const program = orders(4);
    program.newTerm();
    const copy = await standby(t, { peer: rig, program });
    const before = new Map(rig.store.objects);
    copy.writer.setLeading(true);
    await copy.time.until(() => copy.events.includes("archive.diverged"));
    await copy.append(60);
    copy.server.source().hold(Infinity);
    await copy.purge();
    await copy.time.pass(2 * MINUTE_MS);
    assert.equal(copy.writer.status.state, "stopped");
    assert.deepEqual(rig.store.objects, before);
  });

  test("replaces a tail that has lost an object", async (t) => {
    const rig = await leader(t);
    for (let count = 0; count < 3; count++) await rig.append(1).then(() => rig.catchUp());
    rig.writer.setLeading(false);
    rig.store.objects.delete(rig.store.keys("tail/")[1] ?? "");
    await assert.rejects(viewOf(rig.store), { code: "DATA_LOSS", message: /entry 6 is missing/ });
    await rig.lead();
    await rig.time.until(() => rig.store.keys("tail/").length === 0);
    await assertRestores(rig.store, rig.program);
  });

  test("and a backup never share a location", async (t) => {
    const rig = await leader(t);
    const source = rig.server.source();
    await assert.rejects(
      runBackup({ store: rig.store, source }),
      /a backup cannot be written to it/,
    );
    const store = new MemoryStore();
    await runBackup({ store, source });
    const { writer, time } = await standby(t, { store });
    writer.setLeading(true);
    await assert.rejects(time.answer(writer.flush()), /contains backups/);
  });
});

describe("the leader of a damaged archive", () => {
  const SCRUBS = { scrubBytesPerSecond: 1e9, limits: { checkIntervalMs: 5_000, pageRowsMax: 2 } };
  const keyAt = ({ store }: Rig, prefix: string, at: number): string =>
    store.keys(prefix).at(at) ?? assert.fail(`there is no ${prefix} ${at}`);
  const flip = ({ store }: Rig, key: string, at: number): void => {
    const bytes = store.objects.get(key)?.slice() ?? assert.fail();
    store.objects.set(key, bytes.with(at, (bytes.at(at) ?? 0) ^ 1));
  };
  const HARMS: Readonly<Record<string, (rig: Rig, key: string) => unknown>> = {
    missing: ({ store }, key) => store.objects.delete(key),
    cut: ({ store }, key) => store.objects.set(key, new Uint8Array(9)),
    changed: (rig, key) => flip(rig, key, 60),
  };

  async function withTail(t: TestContext, options: Partial<Options> = SCRUBS): Promise<Rig> {
    const rig = await leader(t, { program: orders(100), ...options });
    for (let count = 0; count < 2; count++) await rig.append(1).then(() => rig.catchUp());
    assert.equal(rig.store.keys("tail/").length, 2);
    return rig;
  }

  async function assertRepairs({ time, events, writer, store, program }: Rig): Promise<void> {
    await time.until(() => events.includes("archive.repaired") && writer.status.problem === null);
    await time.pass(2_000);
    await verifyArchive({ store: store.copy() });
    await assertRestores(store, program);
    await assertSwept(store);
  }

  for (const prefix of ["packs/", "pages/", "tail/"]) {
    for (const [state, harm] of Object.entries(HARMS)) {
      test(`repairs an object in ${prefix} that is ${state}`, async (t) => {
        const rig = await withTail(t);
        harm(rig, keyAt(rig, prefix, -1));
        await assertRepairs(rig);
        await assertRestores(rig.store, rig.program, 50);
        assert.deepEqual(rig.events, ["archive.claimed", "archive.damaged", "archive.repaired"]);
      });
    }
  }

  test("claims it although the row of its last tail object is damaged", async (t) => {
    const rig = await withTail(t);
    rig.writer.setLeading(false);
    flip(rig, keyAt(rig, "tail/", -1), -1);
    const next = await leader(t, { ...SCRUBS, peer: rig });
    await next.time.until(() => next.store.keys("tail/").length === 0);
    await assertRestores(next.store, next.program);
  });

  test("repairs from segments with other ends, and fills the gap of a rebuilt head", async (t) => {
    const rig = await withTail(t);
    rig.writer.setLeading(false);
    for (const key of ["head", keyAt(rig, "packs/", 0)]) rig.store.objects.delete(key);
    const { program } = rig;
    const server = await (await Server.open({ segmentBytesMax: 1_500 })).follow(program);
    const next = new Rig(t, server, { ...SCRUBS, program, peer: rig });
    const before = new Map(rig.store.objects);
    next.writer.setLeading(true);
    await assert.rejects(
      next.time.answer(next.writer.flush()),
      /contains packs .*, but its catalog object "head" is missing.*--rebuild/,
    );
    assert.deepEqual(rig.store.objects, before);
    await rebuildHead({ store: rig.store });
    rig.store.objects.delete(keyAt(rig, "packs/", 0));
    await next.time.until(() => next.events.includes("archive.damaged"));
    await assertRepairs(next);
    await assertRestores(rig.store, program, 3);
  });

  test("reports a pack that its log has deleted, keeps archiving, and sees it put back", async (t) => {
    const gauges = new Map<string, number | undefined>();
    const observer: Observer = {
      ...silentObserver,
      gauge: (name, to) => void gauges.set(name, to),
    };
    const rig = await withTail(t, { ...SCRUBS, observer });
    const { store, time, writer } = rig;
    await rig.purge();
    const key = keyAt(rig, "packs/", 0);
    const bytes = store.objects.get(key) ?? assert.fail();
    store.objects.delete(key);
    await time.until(() => writer.status.state === "stopped");
    assert.match(
      writer.status.problem ?? "",
      /^packs.* is missing.* Restore the object from a copy/,
    );
    writer.collect();
    assert.equal(gauges.get("archive_damaged_objects"), 1);
    await rig.append(1);
    await time.answer(writer.flush(undefined, { repairs: true }));
    await assertRestores(store, rig.program);
    store.objects.set(key, bytes);
    await time.until(() => writer.status.state === "archiving", 10_000);
    await assertRestores(store, rig.program, 3);
  });

  test("sees within a few checks that a pack with a flipped bit was put back", async (t) => {
    const limits = { ...SCRUBS.limits, scrubRoundMs: MINUTE_MS };
    const rig = await withTail(t, { ...SCRUBS, limits });
    const { store, time, writer } = rig;
    await rig.purge();
    const key = keyAt(rig, "packs/", 0);
    const bytes = store.objects.get(key) ?? assert.fail();
    store.objects.set(key, bytes.with(0, (bytes[0] ?? 0) ^ 1));
    await time.until(() => /is damaged/.test(writer.status.problem ?? ""));
    store.objects.set(key, bytes);
    await time.until(() => writer.status.state === "archiving", 15_000);
  });

  test("uploads no erased record again, also if its log has forgotten the erasure", async (t) => {
    const limits = { ...SCRUBS.limits, maintenanceIntervalMs: 1_000 };
    const rig = await withTail(t, { limits });
    const { program, store, time, server } = rig;
    const value = valueAt(ORDERS, 3);
    program.erase(ORDERS, 3, 4);
    await rig.catchUp();
    await time.until(() => rig.events.includes("archive.erased"));
    program.removeAll();
    program.moveLogStart();
    await rig.catchUp();
    assert.equal(server.log.committedTopics.table.erasures.count, 0);
    const seen: string[] = [];
    store.intercept = (_, carryOut) => {
      seen.push(...keysWith(store, value));
      return Promise.resolve(carryOut());
    };
    store.objects.delete(keyAt(rig, "packs/", 0));
    await assertRepairs(rig);
    assert.deepEqual(seen, []);
    assert.equal(keysWith(store, valueAt(ORDERS, 2)).length, 1);
  });

  test("believes no listing and no single read", async (t) => {
    const rig = await withTail(t);
    const { store, time } = rig;
    const before = new Map(store.objects);
    const read = new Set<string>();
    store.intercept = <T>({ method, key }: StoreRequest, carryOut: () => T) => {
      const isHidden = method === "list" || (key !== "head" && !read.has(key));
      read.add(key);
      if (isHidden) store.objects.clear();
      const answer = carryOut();
      for (const [each, bytes] of before) store.objects.set(each, bytes);
      return Promise.resolve(answer);
    };
    const { requests } = store;
    await time.pass(20_000);
    assert.ok(store.requests > requests + 4 * before.size);
    assert.deepEqual(rig.events, ["archive.claimed"]);
  });

  test("does not miss a pack that cleanup replaces during the check", async (t) => {
    const rig = await withTail(t, {
      limits: { checkIntervalMs: 5_000, maintenanceIntervalMs: 1_000 },
    });
    const { store, time } = rig;
    let isHeld = false;
    store.intercept = async ({ method, key }, carryOut) => {
      if (!isHeld && method === "list" && key === "packs/") {
        isHeld = true;
        await time.sleep(10_000);
        assert.ok(rig.events.includes("archive.erased"));
      }
      return carryOut();
    };
    await time.until(() => isHeld);
    rig.program.erase(ORDERS, 3, 4);
    await rig.catchUp();
    await time.pass(15_000);
    assert.deepEqual(rig.events, ["archive.claimed", "archive.pack-rewritten", "archive.erased"]);
  });

  test("reads each object back once, at its rate", async (t) => {
    const rig = await withTail(t, { ...SCRUBS, scrubBytesPerSecond: scrubRequestBytes });
    const readAtMs: number[] = [];
    rig.store.intercept = ({ method, key }, carryOut) => {
      if (method === "get" && key !== "head") readAtMs.push(rig.time.clock.monotonic());
      return Promise.resolve(carryOut());
    };
    await rig.time.pass(MINUTE_MS);
    assert.equal(readAtMs.length, rig.store.keys("").filter((key) => key.includes("/")).length);
    assert.ok(readAtMs.every((ms, at) => ms >= (readAtMs[at - 1] ?? -Infinity) + 1_000));
  });

  test("checks and repairs in a flush that asks for it", async (t) => {
    const rig = await withTail(t, {});
    for (const prefix of ["packs/", "tail/"]) rig.store.objects.delete(keyAt(rig, prefix, 0));
    await rig.time.answer(rig.writer.flush(undefined, { repairs: true }));
    await assertRestores(rig.store, rig.program);
  });

  for (const late of ["tail/", "packs/"]) {
    test(`begins anew in an emptied location, despite its late upload to ${late}`, async (t) => {
      // A reading of `head` would show the empty location before the upload.
      const limits = { headPollMs: 10 * MINUTE_MS };
      const rig = await withTail(t, { intervalMs: late === "tail/" ? 100 : 60_000, limits });
      const { store, time } = rig;
      store.objects.clear();
      await rig.append(late === "tail/" ? 1 : 40);
      await time.until(() => store.keys(late).length > 0);
      assert.ok(!store.objects.has("head"));
      await time.until(() => store.objects.has("head"));
      await time.answer(rig.writer.flush());
      await time.pass(2_000);
      await assertRestores(store, rig.program);
      await assertSwept(store);
    });
  }

  test("begins anew over the tail of its own log, but not over that of another", async (t) => {
    const rig = await withTail(t, {});
    const { store, time } = rig;
    rig.writer.setLeading(false);
    for (const key of ["head", ...store.keys("packs/")]) store.objects.delete(key);
    const other = await standby(t, { peer: rig, program: orders(3) });
    other.writer.setLeading(true);
    await assert.rejects(
      time.answer(other.writer.flush()),
      /tail objects .* that are not in this log/,
    );
    other.writer.setLeading(false);
    await leader(t, { peer: rig });
    await time.pass(2_000);
    await assertRestores(store, rig.program);
    await assertSwept(store);
  });
});
