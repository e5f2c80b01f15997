import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { type Program, type Server, valueAt } from "../../../test/archive/log-program.ts";
import {
  assertRestores,
  assertSwept,
  keysWith,
  ORDERS,
  orders,
  serverOf,
  Time,
  viewOf,
} from "../../../test/archive/writer-rig.ts";
import { DIRECTORY } from "../../../test/log/workload.ts";
import { ProglogError, seededRandom, silentObserver } from "../../base/index.ts";
import { segmentPath } from "../../log/segment/segment-files.ts";
import { ProducerTable } from "../../replica/index.ts";
import { takeOver, takeOverForStart } from "../catalog/claim.ts";
import { readSide } from "../packs/stored.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { ArchiveWriter, type ArchiveWriterOptions } from "./archive-writer.ts";
import { runBackup } from "./backup.ts";

const MINUTE_MS = 60_000;

/** A server with its writer. Peers share the program, the time and the bucket. */
class Rig {
  readonly program: Program;
  readonly server: Server;
  readonly time: Time;
  readonly store: MemoryStore;
  readonly writer: ArchiveWriter;
  readonly events: string[] = [];

  constructor(t: TestContext, server: Server, options: Options) {
    const { program, peer } = options;
    this.program = program;
    this.server = server;
    this.time = peer?.time ?? new Time();
    this.store = new MemoryStore(peer?.store.objects);
    this.writer = new ArchiveWriter({
      store: this.store,
      source: server.source(),
      intervalMs: 1_000,
      retentionMs: 0,
      clock: this.time.clock,
      random: seededRandom(peer === undefined ? 1 : 2),
      observer: { ...silentObserver, log: (_, event) => this.events.push(event) },
      ...options,
    });
    t.after(() => this.writer.close());
  }

  async append(count: number): Promise<void> {
    await this.server.follow(orders(count, this.program));
  }

  async catchUp(): Promise<void> {
    const { time, writer, server, program } = this;
    await server.follow(program);
    await time.until(() => writer.status.archivedIndex === program.lastIndex);
  }

  async lead(): Promise<this> {
    this.writer.setLeading(true);
    await this.catchUp();
    return this;
  }

  /** Deletes all records, and the segments that the hold allows. */
  async purge(): Promise<void> {
    this.program.removeAll();
    this.program.moveLogStart();
    await (await this.server.follow(this.program)).clean();
  }

  goDown(error: Error = storeDown()): void {
    this.store.intercept = () => Promise.reject(error);
  }
}

interface Options extends Partial<ArchiveWriterOptions> {
  readonly program: Program;
  readonly peer?: Rig;
}

async function standby(t: TestContext, options: Partial<Options> = {}): Promise<Rig> {
  const program = options.program ?? options.peer?.program ?? orders(2);
  return new Rig(t, await serverOf(program), { ...options, program });
}

async function leader(t: TestContext, options: Partial<Options> = {}): Promise<Rig> {
  return (await standby(t, options)).lead();
}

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

  test("sends no request while the cluster is idle, and a follower ever fewer", async (t) => {
    const rig = await leader(t);
    const follower = await standby(t, { peer: rig });
    await rig.append(1);
    await rig.catchUp();
    // Only the follower has a closed segment that is in no pack.
    await follower.append(20);
    await rig.time.pass(MINUTE_MS);
    const before = [rig.store.requests, follower.store.requests] as const;
    await rig.time.pass(25 * MINUTE_MS);
    assert.equal(rig.store.requests, before[0]);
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

  test("while the store is down, reports it, holds the log, and then catches up by packs", async (t) => {
    const rig = await leader(t);
    const { time, writer, store, program, server } = rig;
    rig.goDown();
    await rig.append(80);
    const before = program.lastIndex;
    await rig.purge();
    await time.pass(MINUTE_MS);
    const heldIndex = server.log.firstIndex;
    assert.equal(heldIndex, 1);
    const { state, lagMs, problem } = writer.status;
    assert.deepEqual([state, problem], ["retrying", storeDown().message]);
    assert.ok((lagMs ?? 0) >= MINUTE_MS);
    assert.ok(store.requests < 60, `${store.requests} requests`);
    assert.deepEqual(rig.events, ["archive.claimed", "archive.failed"]);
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
    assert.ok(server.log.firstIndex > heldIndex);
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
    assert.ok(log.firstIndex <= packsEnd);
    assert.equal(follower.writer.status.state, "standby");
    follower.store.intercept = undefined;
    await rig.catchUp();
    await rig.time.pass(MINUTE_MS);
    await follower.server.clean();
    assert.ok(log.firstIndex > packsEnd);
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
    const { committedEntries } = server.log;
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
    assert.ok(server.log.firstIndex > 40);
    await rig.catchUp();
    store.intercept = undefined;
    await rig.time.until(() => store.keys("packs/").length > 1);
    await rig.time.pass(2_000);
    assert.ok(!rig.events.includes("archive.gap"));
    await assertRestores(store, program, archived);
    await assertRestores(store, program);
    const { packs } = await viewOf(store);
    const side = await readSide(store, packs[1] ?? assert.fail());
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
      if (by === "the leader") await time.pass(9.9 * MINUTE_MS);
      else {
        rig.writer.setLeading(false);
        await leader(t, { peer: rig });
      }
      await time.until(() => left().length === 0, 15_000);
      await assertRestores(store, program);
    });
  }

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

  test("and a backup never share a place", async (t) => {
    const rig = await leader(t);
    const source = rig.server.source();
    await assert.rejects(runBackup({ store: rig.store, source }), /cannot take a backup/);
    const store = new MemoryStore();
    await runBackup({ store, source });
    const { writer, time } = await standby(t, { store });
    writer.setLeading(true);
    await assert.rejects(time.answer(writer.flush()), /has backups/);
  });
});
