/** Merges of packs outside the retention. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { restored } from "../../../../test/archive/archives.ts";
import { Program, Server, valueAt } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  assertSwept,
  keysWith,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import {
  leader,
  type Options,
  type Rig,
  standby,
} from "../../../../test/archive/writing-server.ts";
import { priceAt, PriceList, PRICES } from "../../../../test/log/price-list.ts";
import { addTraffic, rigOf } from "../../../../test/log/sparse-rig.ts";
import {
  ENTRY_TYPE,
  ProglogError,
  seededRandom,
  silentObserver,
  SPARSE_LEVEL,
  systemClock,
} from "#base";
import { ProducerTable } from "#cluster/replica";
import { encodeFrames, offsetsOf, PartsFile, skipBetween } from "#storage/log";
import type { PartitionId } from "#storage/log";
import { Catalog, commandPorts } from "../catalog/catalog.ts";
import { readHead } from "../catalog/head.ts";
import { rebuildHead } from "../catalog/rebuild.ts";
import { fillForJoin, planJoin } from "../cold-source/join-and-restore.ts";
import { stateAfter } from "../packs/cleanup.ts";
import { PackBuilder } from "../packs/pack.ts";
import { isSparse, keyOf, type Row } from "../packs/row.ts";
import { readSide } from "../packs/stored.ts";
import { ArchivedBatches } from "../restore/archived-batches.ts";
import { givenUpIn } from "../restore/plan.ts";
import { describeArchive, planRestore } from "../restore/plan.ts";
import { restoreLog } from "../restore/restore.ts";
import { verifyArchive } from "../restore/verify.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { runBackup } from "./backup.ts";
import { PackMerger } from "./pack-merger.ts";

const KEPT = { topicId: 3, partition: 0 };
const BUSY = { topicId: 4, partition: 0 };
const RETENTION = { retentionMs: 4_000, limits: { pageRowsMax: 8 } };
const TIERING = { ...RETENTION, beginsTiering: () => true };

function newProgram(level = SPARSE_LEVEL): Program {
  const program = new Program();
  program.raiseLevel(level);
  program.create("kept");
  program.create("busy");
  return program;
}

function removeAllOf(program: Program, { topicId }: PartitionId): void {
  const partition = program.partitionsAt().find((each) => each.topicId === topicId);
  program.removeBefore({ topicId, partition: 0 }, partition?.next ?? assert.fail());
}

/** Five records that stay, each before `count` that are removed. */
function traffic(count: number, program = newProgram()): Program {
  for (let round = 0; round < 5; round++) {
    program.append(KEPT);
    for (let at = 0; at < count; at++) program.append(BUSY, 3);
    program.newTerm();
  }
  removeAllOf(program, BUSY);
  program.newTerm();
  return program;
}

/** Lets all entries become older than the retention. */
async function age({ time, program, server }: Rig): Promise<void> {
  await server.follow(program);
  await time.pass(Math.max(0, program.timeOf(program.lastIndex) - time.clock.now()));
  for (let ms = 0; ms < 12_000; ms += 100) await time.pass(100);
}

async function merged(t: TestContext, program: Program, options: Partial<Options> = {}) {
  const rig = await leader(t, { program, ...RETENTION, ...options });
  await age(rig);
  return rig;
}

/** A backup at the time of the program's last entry. The entries are 10 ms apart. */
async function backUp(store: MemoryStore, program: Program, server: Server, retentionMs = 0) {
  const source = (await server.follow(program)).source();
  const clock = { ...systemClock, now: () => program.timeOf(program.lastIndex) };
  return runBackup({ store, source, retentionMs, clock });
}

/** A backup without a retention. Its last pack has one entry, so a retention of 1 ms begins at the end of the others. */
async function backedUp(program: Program) {
  const store = new MemoryStore();
  const server = await Server.open();
  await backUp(store, program, server);
  program.newTerm();
  await backUp(store, program, server);
  return { store, server, program };
}

const packsOf = async (store: MemoryStore) =>
  (await viewOf(store)).packs as [Row, Row, Row, ...Row[]];
const bytesOf = ({ objects }: MemoryStore): number =>
  [...objects.values()].reduce((sum, { length }) => sum + length, 0);

/** Counts the requests and the downloaded bytes of packs. */
function watch(t: TestContext, store: MemoryStore) {
  const seen = { gets: 0, bytes: 0, puts: 0 };
  const get = store.get.bind(store);
  const put = store.put.bind(store);
  t.mock.method(store, "get", async (...[key, options]: Parameters<typeof get>) => {
    const object = await get(key, options);
    if (!key.startsWith("packs/")) return object;
    const { from = 0, to = object?.sizeBytes ?? 0 } = options?.range ?? {};
    seen.gets += 1;
    seen.bytes += to - from;
    return object;
  });
  t.mock.method(store, "put", (...call: Parameters<typeof put>) => {
    if (call[0].startsWith("packs/")) seen.puts += 1;
    return put(...call);
  });
  return seen;
}

for (const [name, options] of Object.entries({ archive: RETENTION, "only copy": TIERING })) {
  test(`the objects of an ${name} follow the live records, not the traffic`, async (t) => {
    const costs = [];
    for (const count of [4, 100]) {
      const { store, program } = await merged(t, traffic(count), options);
      await assertRestores(store, program);
      await assertSwept(store);
      await verifyArchive({ store });
      assert.deepEqual(keysWith(store, valueAt(BUSY, 0)), []);
      costs.push({ objects: store.objects.size, bytes: bytesOf(store) });
    }
    const [few, many] = costs as [(typeof costs)[0], (typeof costs)[0]];
    assert.equal(many.objects, few.objects);
    assert.ok(many.bytes < 1.1 * few.bytes, JSON.stringify(costs));
  });
}

test("the removals in the tail of a quiet log reach the packs, and the last pack is short", async (t) => {
  const rig = await merged(t, traffic(4));
  for (let at = 0; at < 4; at++) rig.program.append(BUSY);
  removeAllOf(rig.program, BUSY);
  await age(rig);
  assert.deepEqual(keysWith(rig.store, valueAt(BUSY, 60)), []);
  assert.equal((await packsOf(rig.store)).length, 2);
  await assertRestores(rig.store, rig.program);
});

test("nothing is merged with an unlimited retention, or before the retention begins at level 6", async (t) => {
  const unlimited = await merged(t, traffic(10), { retentionMs: 0 });
  assert.deepEqual((await packsOf(unlimited.store)).filter(isSparse), []);
  const { store, program, server } = await backedUp(traffic(10, newProgram(5)));
  assert.ok((await backUp(store, program, server, 1)).rewrittenPacks > 5);
  program.raiseLevel(SPARSE_LEVEL);
  await backUp(store, program, server, 1);
  assert.deepEqual((await packsOf(store)).filter(isSparse), []);
  // The packs have emptied runs.
  program.newTerm();
  await backUp(store, program, server, 1);
  assert.equal((await packsOf(store)).length, 3);
  await assertRestores(store, program);
  await assertSwept(store);
});

test("every entry within the retention, and every target that is offered, is restored exactly", async () => {
  let mergedCount = 0;
  for (let seed = 1; seed <= 2; seed++) {
    const store = new MemoryStore();
    const program = newProgram();
    const random = seededRandom(seed);
    const server = await Server.open();
    program.append(KEPT);
    for (let run = 0; run < 4; run++) {
      program.grow(random, 50);
      await backUp(store, program, server, 150);
      await assertRestores(store, program);
    }
    const fromMs = program.timeOf(program.lastIndex) - 150;
    for (let index = program.lastIndex; program.timeOf(index) >= fromMs; index -= 3) {
      await assertRestores(store, program, index);
    }
    const { restorable } = await describeArchive({ store });
    for (const { first, last } of restorable) {
      for (const { index } of [first, last]) await assertRestores(store, program, index);
    }
    if ((await packsOf(store)).some(isSparse)) mergedCount += 1;
    await verifyArchive({ store });
  }
  assert.ok(mergedCount > 0);
});

test("records that were removed within the retention stay", async () => {
  const program = traffic(10);
  for (let at = 0; at < 40; at++) program.append(BUSY);
  removeAllOf(program, KEPT);
  const { store, server } = await backedUp(program);
  await backUp(store, program, server, 25);
  assert.ok((await packsOf(store)).some(isSparse));
  await assertRestores(store, program, program.lastIndex - 3);
});

test("dropped entries are not downloaded, and live packs are not copied again", async (t) => {
  const program = newProgram();
  for (let round = 0; round < 6; round++) {
    // A batch has about 100 KB.
    program.append(KEPT, 700);
    for (let at = 0; at < 8; at++) program.append(BUSY, 700);
  }
  removeAllOf(program, BUSY);
  const store = new MemoryStore();
  const server = await Server.open({ segmentBytesMax: 500_000 });
  await backUp(store, program, server);
  const formerBytes = bytesOf(store);
  const seen = watch(t, store);
  for (let run = 0; run < 4; run++) {
    if (run === 2) {
      assert.ok(bytesOf(store) < formerBytes / 7);
      assert.ok(seen.bytes < formerBytes / 5, `${seen.bytes} of ${formerBytes} bytes`);
      seen.bytes = 0;
    }
    program.append(BUSY);
    removeAllOf(program, BUSY);
    await backUp(store, program, server, 1);
  }
  assert.ok(seen.bytes < 50_000, `${seen.bytes} bytes`);
  await assertRestores(store, program);
});

test("after the first pass, only the packs with newly removed records are examined", async (t) => {
  const program = newProgram();
  const later = program.create("later");
  for (let at = 0; at < 800; at++) program.append(at === 300 ? later : KEPT, 3);
  const firstIndex = program.lastIndex;
  program.delete(later);
  program.removeBefore(KEPT, 3);
  const { store } = await backedUp(program);
  const { head, packs } = await viewOf(store);
  const catalog = new Catalog(commandPorts({ store }), { head, pages: [], packs }, undefined);
  const options = { catalog, clock: systemClock, examinedPacksMax: Infinity };
  const merger = new PackMerger(options);
  await merger.examine(await stateAfter({ store }, packs, firstIndex));
  const state = await stateAfter({ store }, packs, firstIndex + 2);
  const seen = watch(t, store);
  await merger.examine(state);
  assert.ok(packs.length > 100 && seen.gets < 25, `${seen.gets} requests, ${packs.length} packs`);
});

test("a merged pack loses the records that are removed later, and an idle leader reads no pack", async (t) => {
  const program = newProgram();
  const later = program.create("later");
  // Too large to be merged in passing.
  program.append(later, 700);
  const rig = await merged(t, traffic(4, program));
  assert.equal(keysWith(rig.store, valueAt(later, 0)).length, 1);
  program.delete(later);
  await age(rig);
  assert.deepEqual(keysWith(rig.store, valueAt(later, 0)), []);
  const seen = watch(t, rig.store);
  await age(rig);
  assert.deepEqual(seen, { gets: 0, bytes: 0, puts: 0 });
  await assertRestores(rig.store, program);
});

test("a backlog is merged without waiting between its steps", async (t) => {
  const former = await merged(t, traffic(60), { retentionMs: 0 });
  await former.writer.close();
  const limits = { examinedPacksMax: 8 };
  const rig = await leader(t, { peer: former, retentionMs: 20_000, limits });
  const count = (): number => rig.store.keys("packs/").length;
  const formerCount = count();
  await rig.time.until(() => count() < formerCount - 4);
  // The next regular pass is five seconds later.
  await rig.time.until(() => count() < 6, 2_000);
  await assertRestores(rig.store, rig.program);
});

test("a merge whose result lacks a live record keeps its inputs, and raises the alert", async (t) => {
  const events: string[] = [];
  const note = (name: string): void => void events.push(name);
  const observer = {
    ...silentObserver,
    log: (_: string, event: string) => note(event),
    count: note,
  };
  const withoutRows = t.mock.method(PartsFile.prototype, "rowsFrom", () => Promise.resolve([]));
  const { store, program, time } = await merged(t, traffic(10), { observer });
  const backup = await backedUp(traffic(10));
  await assert.rejects(
    backUp(backup.store, backup.program, backup.server, 1),
    /was missing offsets 0/,
  );
  withoutRows.mock.restore();
  assert.ok(events.includes("archive.merge-proof-failed"));
  assert.ok(events.includes("log_merge_proofs_failed_total"));
  await assertRestores(store, program);
  await time.pass(600_000);
  await time.until(() => store.keys("packs/").length === 2);
  await assertRestores(store, program);
});

test("a damaged or frozen pack stays, and the packs around it are merged", async (t) => {
  for (const isFrozen of [false, true]) {
    const former = await merged(t, traffic(20), { retentionMs: 0 });
    await former.writer.close();
    const rig = await standby(t, { ...TIERING, peer: former, reliance: cold() });
    const [key] = keysWith(rig.store, valueAt(KEPT, 2)) as [string];
    const bytes = Buffer.from(rig.store.objects.get(key) as Uint8Array);
    const details = { frozen: "true", key };
    if (isFrozen) {
      rig.store.intercept = (request, carryOut) =>
        request.method === "get" && request.key === key
          ? Promise.reject(new ProglogError("CONFIGURATION", "frozen", { details }))
          : Promise.resolve(carryOut());
    } else {
      const at = bytes.indexOf(valueAt(KEPT, 2));
      rig.store.objects.set(key, Buffer.from(bytes).fill(0, at, at + 4));
    }
    await rig.lead();
    await age(rig);
    const packs = await packsOf(rig.store);
    assert.ok(packs.map(keyOf).includes(key) && packs.length <= 5, `${packs.length} packs`);
    rig.store.objects.set(key, bytes);
    await assertRestores(rig.store, rig.program);
  }
});

/** The leader cannot repair the first packs. */
function cold(): Options["reliance"] {
  return {
    archiveId: undefined,
    isCold: (_, toIndex) => toIndex < 90,
    takeSuspectIndexes: () => [],
  };
}

test("an only copy lists no result that it has not read back", async (t) => {
  const former = await merged(t, traffic(10), { ...TIERING, retentionMs: 0 });
  await former.writer.close();
  const rig = await standby(t, { ...TIERING, peer: former });
  const { packsEnd } = (await viewOf(rig.store)).head;
  rig.store.intercept = ({ method, key }, carryOut) => {
    const result = carryOut();
    const isMerged =
      method === "put" && key.startsWith("packs/") && Number.parseInt(key.slice(6), 10) < packsEnd;
    if (isMerged) rig.store.objects.get(key)?.fill(1, 400, 410);
    return Promise.resolve(result);
  };
  await rig.lead();
  await age(rig);
  assert.deepEqual((await packsOf(rig.store)).filter(isSparse), []);
  await assertRestores(rig.store, rig.program);
});

test("an erasure reaches a record in a merged pack", async (t) => {
  const rig = await merged(t, traffic(10), { limits: { maintenanceIntervalMs: 1_000 } });
  rig.program.erase(KEPT, 2, 3);
  await age(rig);
  assert.deepEqual(keysWith(rig.store, valueAt(KEPT, 2)), []);
  assert.equal((await viewOf(rig.store)).erasures.length, 0);
  await assertRestores(rig.store, rig.program);
});

/** Backs a log up, with a retention that begins before the entry that `addEntry` appends. */
async function mergeAll(store: MemoryStore, server: Server, addEntry: () => Promise<void>) {
  const source = server.source();
  await runBackup({ store, source });
  await addEntry();
  const clock = { ...systemClock, now: () => server.log.lastAppendedAt + 1 };
  await runBackup({ store, source, clock, retentionMs: 1 });
  assert.equal((await packsOf(store)).length, 3);
}

test("an abort stays with its records, and a transaction stays open across a merged pack", async () => {
  const store = new MemoryStore();
  const server = await Server.open();
  const rig = rigOf(server.log);
  rig.init("slow");
  rig.produce("slow", "kept/0");
  await addTraffic(rig, 12);
  await mergeAll(store, server, () => {
    rig.end("slow", "abort");
    return rig.commit();
  });
  rig.log = (await restored(store, { kind: "end" })).log;
  await rig.check();
});

test("a merged pack has the current copy of a compacted topic, and erasures find it there", async (t) => {
  const store = new MemoryStore();
  const server = await Server.open();
  const prices = await PriceList.create(server.log);
  await prices.put(ENTRY_TYPE.featureLevel, Uint8Array.of(SPARSE_LEVEL, 0, 0, 0));
  for (const keys of ["s", ""]) {
    await prices.write(keys + "ab".repeat(10));
    await prices.round();
  }
  await prices.endSegment();
  await mergeAll(store, server, () => prices.write("c"));
  assert.deepEqual(keysWith(store, priceAt(1)), []);
  const [first] = await packsOf(store);
  assert.deepEqual(keysWith(store, priceAt(0)), [keyOf(first)]);
  // The log no longer knows the copy in the pack, and the entry that created it is skipped.
  await prices.round();
  const found: number[] = [];
  const get = t.mock.method(store, "get");
  await new ArchivedBatches({ store }).search(server.source().clusterId, {
    ranges: [{ ...PRICES, from: 0, to: 1 }],
    wantsDeleted: undefined,
    topics: server.log.topics,
    fromIndex: 0,
    signal: new AbortController().signal,
    take: ({ batch }) => Promise.resolve(void found.push(offsetsOf(batch).from)),
  });
  assert.ok(found.includes(0));
  assert.ok(
    get.mock.calls.every(({ arguments: [key, options] }) => key !== keyOf(first) || options?.range),
  );
  await prices.erase(0);
  await runBackup({ store, source: server.source() });
  assert.deepEqual(keysWith(store, priceAt(0)), []);
  const { log } = await restored(store, { kind: "end" });
  assert.deepEqual(await new PriceList(log).read(), await prices.read());
});

test("entries that an operator has given up stay lost, whether their records are removed or not", async () => {
  const { store, program, server } = await backedUp(traffic(20));
  const { head, version } = (await readHead(store)) ?? assert.fail();
  const packs = await packsOf(store);
  const catalog = new Catalog(commandPorts({ store }), { head, pages: [], packs }, version);
  const keys = [valueAt(KEPT, 1), valueAt(BUSY, 150)].flatMap((text) => keysWith(store, text));
  const lost = packs.filter((row) => keys.includes(keyOf(row)));
  for (const row of lost) {
    const builder = await PackBuilder.after(await readSide({ store }, row));
    const frames = encodeFrames([
      skipBetween(row.before, row.after, { requiredCommitIndex: 1, isLost: true }),
    ]);
    builder.add(frames);
    const end = await readSide({ store }, packs[packs.indexOf(row) + 1] as Row);
    const given = await catalog.upload(await builder.finish(0, () => [frames.bytes], end));
    await catalog.update((state) => ({
      packs: state.packs.map((each) => (each === row ? given : each)),
    }));
  }
  await backUp(store, program, server, 1);
  assert.equal((await packsOf(store)).length, 3);
  assert.deepEqual(
    await givenUpIn({ store }, await planRestore({ store, target: { kind: "end" } })),
    lost.map(({ before, after }) => ({ fromIndex: before.index, toIndex: after.index - 1 })),
  );
});

test("after a failure at any request, the archive restores, also with a rebuilt head, and the next run ends the work", async () => {
  const { store: whole, program, server } = await backedUp(traffic(6));
  for (let nth = 1, isHit = true; isHit; nth++) {
    const store = whole.copy();
    let writes = 0;
    store.intercept = ({ method }, carryOut) => {
      if (method !== "get" && method !== "list") writes += 1;
      return writes >= nth
        ? Promise.reject(new ProglogError("PERMISSION_DENIED", "crash"))
        : Promise.resolve(carryOut());
    };
    isHit = await backUp(store, program, server, 1).then(
      () => false,
      () => true,
    );
    store.intercept = undefined;
    await assertRestores(store, program);
    const rebuilt = store.copy();
    rebuilt.objects.delete("head");
    await rebuildHead({ store: rebuilt });
    await assertRestores(rebuilt, program);
    await backUp(store, program, server, 1);
    assert.equal(store.keys("packs/").length, 3);
  }
});

test("a rebuild ignores the late result of a deposed writer if a part of it has been replaced", async () => {
  const { store, program, server } = await backedUp(traffic(10));
  const deposed = store.copy();
  await backUp(deposed, program, server, 1);
  const [late] = await packsOf(deposed);
  await backUp(store, program, server);
  program.erase(KEPT, 2, 3);
  await backUp(store, program, server);
  const listed = await packsOf(store);
  store.objects.set(keyOf(late), deposed.objects.get(keyOf(late)) as Uint8Array);
  store.objects.delete("head");
  await rebuildHead({ store });
  assert.deepEqual(await packsOf(store), listed);
});

/** An archive before and after its merges. The reader's store changes from one to the other at a request. */
async function overtaking(
  t: TestContext,
  read: (store: MemoryStore, program: Program) => Promise<unknown>,
) {
  const former = await merged(t, traffic(40), { ...TIERING, retentionMs: 0 });
  await former.writer.close();
  const before = former.store.copy();
  const { store: after, program } = await merged(t, former.program, { ...TIERING, peer: former });
  for (let nth = 1, isHit = true; isHit; nth += Math.ceil(nth / 3)) {
    const store = before.copy();
    let gets = 0;
    store.intercept = ({ key }, carryOut) => {
      if (key.startsWith("packs/") && ++gets === nth) {
        store.objects.clear();
        for (const [each, bytes] of after.objects) store.objects.set(each, bytes);
      }
      return Promise.resolve(carryOut());
    };
    await read(store, program);
    isHit = gets >= nth;
  }
}

test("a join that a merge overtakes gets a cold segment for each entry", async (t) => {
  let joins = 0;
  await overtaking(t, async (store, program) => {
    const server = await Server.open();
    const { packs, ...plan } = (await planJoin({ store })) ?? assert.fail();
    // Every other join would end inside the merged pack.
    const planned = packs.slice(0, joins++ % 2 === 0 ? undefined : -5);
    await fillForJoin({
      store,
      ...plan,
      packs: planned,
      log: server.log,
      newState: () => new ProducerTable(),
    });
    const { log } = await server.reopen();
    assert.equal(log.entries.firstIndex, 1);
    assert.deepEqual(log.repairs.damage, []);
    for (let index = 1; index <= log.lastIndex; index++) {
      assert.equal(await log.entries.termAt(index), program.entries[index - 1]?.term);
    }
  });
});

test("a restore and a check that a merge overtakes go on", async (t) => {
  await overtaking(t, async (store, program) => {
    const plan = await planRestore({ store, target: { kind: "end" } });
    const { log, producers } = await Server.open();
    await restoreLog({ store, plan, log });
    await log.startAsOf(plan.index);
    await program.check(log, producers, program.lastIndex);
  });
  await overtaking(t, (store) => verifyArchive({ store }));
});

test("a restore whose target a merge has taken since its plan says so", async () => {
  const { store, program, server } = await backedUp(traffic(10));
  const plan = await planRestore({ store, target: { kind: "index", index: 10 } });
  await backUp(store, program, server, 1);
  const { log } = await Server.open();
  await assert.rejects(restoreLog({ store: store.copy(), plan, log }), {
    code: "UNAVAILABLE",
    message: /entries .* were replaced or deleted while they were being read/,
  });
});
