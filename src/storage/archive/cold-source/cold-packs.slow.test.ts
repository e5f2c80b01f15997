import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { Program, Server, valueAt } from "../../../../test/archive/log-program.ts";
import {
  keysWith,
  ORDERS,
  orders,
  serverOf,
  Time,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import { ENTRY_TYPE, getU32, ProglogError, seededRandom } from "#base";
import { DEFAULT_PARTITION } from "#storage/log";
import { takeOver } from "../catalog/claim.ts";
import { decodeHead } from "../catalog/head.ts";
import { rebuildHead } from "../catalog/rebuild.ts";
import { keyOf, rangeOf, type Row } from "../packs/row.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { ArchiveWriter, type ArchiveWriterOptions } from "../writer/archive-writer.ts";
import { runBackup } from "../writer/backup.ts";
import { ColdPacks } from "./cold-packs.ts";

const NEVER = new AbortController().signal;

/** A leader with some packs. `reliance` only claims that its log has cold segments. */
async function tiered(
  t: TestContext,
  options: Partial<ArchiveWriterOptions> = {},
  segmentBytesMax = 4_000,
) {
  const program = orders(60);
  const time = new Time();
  const store = new MemoryStore();
  const server = await (await Server.open({ segmentBytesMax })).follow(program);
  const source = server.source();
  const reliance = {
    archiveId: undefined as string | undefined,
    coldEnd: 0,
    isCold: (fromIndex: number): boolean => fromIndex < reliance.coldEnd,
    takeSuspectIndexes: () => [],
  };
  const ports = { store, clock: time.clock, random: seededRandom(1), reliance };
  const limits = { maintenanceIntervalMs: 1_000, checkIntervalMs: 1_000 };
  const timing = { intervalMs: 1_000, retentionMs: 0, limits };
  const writer = new ArchiveWriter({
    ...ports,
    ...timing,
    source,
    beginsTiering: () => true,
    ...options,
  });
  t.after(() => writer.close());
  const coldOf = (log = source): ColdPacks =>
    new ColdPacks({ ...ports, log, storeArchiveId: () => Promise.resolve() });
  const cold = coldOf();
  const settle = async (): Promise<void> => {
    await server.follow(program);
    for (let step = 0; step < 20; step++) await time.pass(250);
  };
  const lead = (): Promise<void> => {
    writer.setLeading(false);
    writer.setLeading(true);
    return settle();
  };
  await lead();
  const head = () => decodeHead(store.objects.get("head") as Uint8Array, store);
  return {
    ...{ program, time, store, writer, reliance, cold, coldOf, settle, lead, head },
    packs: (await viewOf(store)).packs as [Row, Row, Row, ...Row[]],
    covers: ({ before, after }: Row, of = coldOf()) => time.answer(of.covers(before, after)),
    evictAll: (): void => {
      reliance.archiveId = String(head().archiveId);
      reliance.coldEnd = head().packsEnd;
    },
    read: async (from: number, to: number, of = cold): Promise<number[]> => {
      const indexes: number[] = [];
      await time.answer(
        of.read(
          from,
          to,
          (entries) => void indexes.push(...entries.map(({ index }) => index)),
          NEVER,
        ),
      );
      return indexes;
    },
  };
}

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, at) => from + at);

function flip({ objects }: MemoryStore, key: string, at: number): void {
  objects.set(
    key,
    (objects.get(key) as Uint8Array).map((byte, i) => (i === at ? byte ^ 1 : byte)),
  );
}

/** The store damages the packs that it gets from now on. */
function spoilUploads(store: MemoryStore): void {
  store.intercept = ({ method, key }, carryOut) => {
    const result = carryOut();
    if (method === "put" && key.startsWith("packs/")) flip(store, key, 600);
    return Promise.resolve(result);
  };
}

describe("an archive that is the only copy", () => {
  test("knows the size of default in each pack", async (t) => {
    const { program, cold, time, settle } = await tiered(t);
    for (let round = 0; round < 30; round++) orders(2, program).append(DEFAULT_PARTITION, 2);
    await settle();
    const spans = await time.answer(cold.defaultSpans());
    assert.ok(spans.filter(({ bytes }) => bytes > 0).length > 1);
    const batches = program.entries.filter(({ type }) => type === ENTRY_TYPE.records);
    for (const { from, to, bytes } of spans) {
      const inPack = batches.filter(({ baseOffset }) => baseOffset >= from && baseOffset < to);
      assert.equal(
        bytes,
        inPack.reduce((sum, { payload }) => sum + payload.length, 0),
      );
    }
  });

  test("keeps version 1 and allows no eviction until all members support tiering", async (t) => {
    let isSupported = false;
    const { store, packs, covers, settle } = await tiered(t, { beginsTiering: () => isSupported });
    const state = async () => [
      getU32(store.objects.get("head") as Uint8Array, 8),
      await covers(packs[1]),
    ];
    assert.deepEqual(await state(), [1, false]);
    isSupported = true;
    await settle();
    assert.deepEqual(await state(), [2, true]);
  });

  test("relies on no pack that the store returns damaged, neither a new one nor a rewritten one", async (t) => {
    const { store, program, packs, covers, settle, head, lead } = await tiered(t);
    spoilUploads(store);
    program.erase(ORDERS, 0, 1);
    await settle();
    const last = head().rows.at(-1) as Row;
    assert.equal(last.after.index, program.lastIndex + 1);
    assert.equal(await covers(last), false);
    assert.deepEqual(head().rows[0], packs[0]);
    store.intercept = undefined;
    await lead();
    assert.equal(await covers(last), true);
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 0)), []);
  });

  test("does not cover another cluster's log, nor a copy with other entries", async (t) => {
    const { program, packs, covers, coldOf } = await tiered(t);
    const foreign = (await serverOf(program)).source({ clusterId: () => "cd".repeat(16) });
    assert.equal(await covers(packs[1], coldOf(foreign)), false);
    const other = orders(1, new Program());
    other.newTerm();
    const copy = (await serverOf(orders(60, other))).source();
    const after = (await copy.cursorAt(packs[1].after.index - 1)) ?? assert.fail();
    assert.equal(await covers({ ...packs[1], after }, coldOf(copy)), false);
  });

  test("covers a segment whose pack ends inside a skip, if the newest pack ends in this log", async (t) => {
    const { program, packs, covers, coldOf } = await tiered(t);
    const end = packs[1].after;
    for (const laterMs of [0, 1]) {
      const log = (await serverOf(program)).source();
      const after = (await log.cursorAt(end.index - 1)) ?? assert.fail();
      const cursorAt = log.cursorAt.bind(log);
      log.cursorAt = async (index) => {
        const own = (await cursorAt(index)) ?? assert.fail();
        if (index === end.index) return { ...own, appendedAt: 0, offsetMin: 0 };
        return { ...own, appendedAt: own.appendedAt + laterMs };
      };
      assert.equal(await covers({ ...packs[1], after }, coldOf(log)), laterMs === 0);
    }
  });

  test("returns any range, also after a rewrite and with a damaged index", async (t) => {
    const { store, program, packs, read, settle, coldOf } = await tiered(t);
    for (let from = 1; from < 40; from += 3) {
      assert.deepEqual(await read(from, from + 20), range(from, from + 20));
    }
    program.erase(ORDERS, 0, 1);
    await settle();
    assert.ok(!store.objects.has(keyOf(packs[0])));
    assert.deepEqual(await read(2, 50), range(2, 50));
    flip(store, keyOf(packs[1]), rangeOf(packs[1], "index").from);
    const inside = packs[1].before.index + 1;
    assert.deepEqual(await read(inside, inside, coldOf()), [inside]);
  });

  test("requests a small entry without the large one after it, also when a rewrite has moved it", async (t) => {
    const { store, program, settle, read } = await tiered(t, {}, 1_000_000);
    program.append(ORDERS, 400);
    const small = orders(2, program).lastIndex;
    program.append(ORDERS, 400);
    program.erase(ORDERS, 0, 1);
    await settle();
    assert.deepEqual(await read(small, small), [small]);
    program.erase(ORDERS, 60, 400);
    await settle();
    const get = t.mock.method(store, "get");
    assert.deepEqual(await read(small, small), [small]);
    const { from = 0, to = Infinity } = get.mock.calls.at(-1)?.arguments[1]?.range ?? {};
    assert.ok(to - from < 32 * 1024, `${to - from} bytes`);
  });

  test("has the index of the next pack ready after a large read, and not after a small one", async (t) => {
    const { store, program, settle, read, head, coldOf } = await tiered(t, {}, 2_000_000);
    for (let i = 0; i < 45; i++) program.append(ORDERS, 4_000);
    await settle();
    const { before, after } = head().rows[1] as Row;
    const get = t.mock.method(store, "get");
    const requests: number[] = [];
    for (const to of [before.index, after.index - 1]) {
      const cold = coldOf();
      await read(before.index, to, cold);
      get.mock.resetCalls();
      await read(after.index, after.index, cold);
      requests.push(get.mock.callCount());
    }
    assert.deepEqual(requests, [2, 1]);
  });

  test("reports a lost pack for its entries only, until it is back", async (t) => {
    const { store, writer, packs, read, covers, settle, evictAll } = await tiered(t);
    const { before, after } = packs[1];
    const bytes = store.objects.get(keyOf(packs[1])) as Uint8Array;
    evictAll();
    store.objects.delete(keyOf(packs[1]));
    assert.deepEqual([await covers(packs[1]), await covers(packs[2])], [false, true]);
    const details = { from_index: String(before.index), to_index: String(after.index - 1) };
    await assert.rejects(read(1, 60), { code: "DATA_LOSS", details });
    assert.deepEqual(await read(after.index, 60), range(after.index, 60));
    await settle();
    assert.match(writer.status.problem ?? "", /reads and restores that need them will fail/);
    assert.equal(writer.status.state, "archiving");
    store.objects.set(keyOf(packs[1]), bytes);
    await settle();
    assert.deepEqual(await read(1, 60), range(1, 60));
    assert.equal(await covers(packs[1]), true);
  });

  test("is unavailable while its store is down or empty, and is not begun anew", async (t) => {
    const { store, writer, packs, read, covers, lead, evictAll } = await tiered(t);
    evictAll();
    await read(1, 2);
    store.intercept = () => Promise.reject(storeDown());
    await assert.rejects(read(1, 2), { code: "UNAVAILABLE", retryable: true });
    assert.equal(await covers(packs[0]), false);
    store.intercept = undefined;
    store.objects.clear();
    await assert.rejects(read(1, 2), { code: "UNAVAILABLE", retryable: true });
    await lead();
    assert.match(writer.status.problem ?? "", /contains no archive/);
    assert.deepEqual(store.keys(), []);
  });

  test("counts as absent only if the store answers, and has no pack that a rebuild would list", async (t) => {
    const { store, writer, evictAll, read, coldOf } = await tiered(t);
    evictAll();
    await writer.close();
    const detailsOf = (): Promise<unknown> =>
      read(2, 5, coldOf()).catch((error: unknown) => {
        const { code, details } = ProglogError.from(error);
        return { code, ...details };
      });
    store.objects.delete("head");
    assert.deepEqual(await detailsOf(), { code: "UNAVAILABLE" });
    store.objects.clear();
    const absent = { code: "UNAVAILABLE", absent: "true", from_index: "2", to_index: "5" };
    assert.deepEqual(await detailsOf(), absent);
    store.intercept = () => Promise.reject(storeDown());
    assert.deepEqual(await detailsOf(), { code: "UNAVAILABLE" });
  });

  test("counts as absent despite packs that begin after all cold entries", async (t) => {
    const { store, writer, reliance, packs, evictAll, read, coldOf } = await tiered(t);
    evictAll();
    await writer.close();
    const [, , late] = packs;
    for (const key of store.objects.keys()) if (key !== keyOf(late)) store.objects.delete(key);
    reliance.coldEnd = late.before.index + 1;
    const message = new RegExp(
      `such as ${keyOf(late)}, .* Do not delete anything there.*--rebuild`,
    );
    await assert.rejects(read(2, 5, coldOf()), { message, details: {} });
    reliance.coldEnd = late.before.index;
    const details = { absent: "true", from_index: "2", to_index: "5" };
    await assert.rejects(read(2, 5, coldOf()), { details });
  });

  test("replaces a former archive if it has all cold entries, and is of this log", async (t) => {
    const { reliance, packs, head, read, coldOf } = await tiered(t);
    Object.assign(reliance, { archiveId: "1", coldEnd: head().packsEnd + 1 });
    await assert.rejects(read(2, 5, coldOf()), /only in the archive 1,/);
    reliance.coldEnd = packs[1].after.index;
    const copy = await serverOf(new Program().grow(seededRandom(2), 200));
    await assert.rejects(read(2, 5, coldOf(copy.source())), /only in the archive 1,/);
    assert.deepEqual(await read(2, 5, coldOf()), range(2, 5));
  });

  test("is not continued from an older head, and keeps its id through a rebuild", async (t) => {
    const { store, program, writer, read, settle, lead, head, evictAll } = await tiered(t);
    const older = store.objects.get("head") as Uint8Array;
    orders(40, program);
    await settle();
    evictAll();
    const { archiveId, packsEnd } = head();
    store.objects.set("head", older);
    await lead();
    assert.match(writer.status.problem ?? "", /has already evicted later entries/);
    await assert.rejects(read(1, packsEnd - 1), { code: "UNAVAILABLE" });
    store.objects.delete("head");
    await rebuildHead({ store });
    assert.deepEqual(await read(1, packsEnd - 1), range(1, packsEnd - 1));
    await lead();
    assert.deepEqual(
      [head().archiveId, head().verifiedEnd, writer.status.problem],
      [archiveId, packsEnd, null],
    );
  });

  test("is not absent after a rebuild without its id, and the error says how to put that back", async (t) => {
    const { store, writer, reliance, read, coldOf, evictAll } = await tiered(t);
    evictAll();
    await writer.close();
    for (const key of ["head", "tiering"]) store.objects.delete(key);
    await rebuildHead({ store });
    const message = new RegExp(`an object "tiering" with the text ${reliance.archiveId} there`);
    await assert.rejects(read(2, 5, coldOf()), { message, details: {} });
    store.objects.set("tiering", Buffer.from(`${reliance.archiveId}\n`));
    store.objects.delete("head");
    await rebuildHead({ store });
    assert.deepEqual(await read(2, 5, coldOf()), range(2, 5));
  });

  test("keeps a damaged pack that a rebuild has left out", async (t) => {
    const { store, packs, read, covers, lead, evictAll } = await tiered(t);
    evictAll();
    flip(store, keyOf(packs[0]), rangeOf(packs[0], "copies").to);
    store.objects.delete("head");
    await rebuildHead({ store });
    await lead();
    assert.deepEqual([await covers(packs[0]), await covers(packs[1])], [false, true]);
    await assert.rejects(read(1, 60), { code: "DATA_LOSS" });
    assert.ok(store.objects.has(keyOf(packs[0])));
  });

  test("keeps such a pack through erasures, which wait if it may have their content", async (t) => {
    const { store, program, writer, packs, lead, settle, head, evictAll } = await tiered(t);
    evictAll();
    const key = keyOf(packs[0]);
    flip(store, key, rangeOf(packs[0], "copies").to);
    store.objects.delete("head");
    await rebuildHead({ store });
    program.erase(ORDERS, 0, 1);
    program.erase(ORDERS, 50, 51);
    await lead();
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 0)), [key]);
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 50)), []);
    assert.deepEqual(
      head().erasures.map(({ from }) => from),
      [0],
    );
    assert.match(writer.status.problem ?? "", /may contain both erased content/);
    store.objects.delete(key);
    await settle();
    assert.deepEqual([head().erasures, writer.status.problem], [[], null]);
  });

  test("keeps an intact pack if a rebuild has chosen a damaged rewrite of it", async (t) => {
    const { store, program, packs, lead, settle, head, evictAll } = await tiered(t);
    evictAll();
    const bytes = store.objects.get(keyOf(packs[0])) as Uint8Array;
    program.erase(ORDERS, 0, 1);
    await settle();
    flip(store, keyOf(head().rows[0] as Row), 600);
    store.objects.set(keyOf(packs[0]), bytes);
    store.objects.delete("head");
    await rebuildHead({ store });
    await lead();
    assert.ok(store.objects.has(keyOf(packs[0])));
  });

  test("tells a former owner with cold segments how to keep them", async (t) => {
    const { store, writer, lead, evictAll } = await tiered(t);
    evictAll();
    await takeOver({ store, owner: "cd".repeat(16), isForced: true });
    await lead();
    assert.match(writer.status.problem ?? "", /stop this server.*--local-bytes 0.*--force/);
    assert.doesNotMatch(writer.status.problem ?? "", /Use another location/);
  });

  test("keeps a rewritten pack of which an older head lists the former one", async (t) => {
    const { store, program, packs, read, settle, lead, evictAll } = await tiered(t);
    evictAll();
    const older = store.objects.get("head") as Uint8Array;
    program.erase(ORDERS, 0, 1);
    await settle();
    assert.ok(!store.objects.has(keyOf(packs[0])));
    store.objects.set("head", older);
    program.erase(ORDERS, 50, 51);
    await lead();
    store.objects.delete("head");
    await rebuildHead({ store });
    assert.deepEqual(await read(1, 60), range(1, 60));
  });

  test("takes no backup after a rebuild, which would lock its servers out", async (t) => {
    const { store, program, writer } = await tiered(t);
    await writer.close();
    store.objects.delete("head");
    await rebuildHead({ store });
    const source = (await serverOf(program)).source();
    await assert.rejects(runBackup({ store, source }), {
      message: /a backup cannot be written to it/,
    });
  });

  test("keeps a frozen pack while the log needs it, and sweeps beside it", async (t) => {
    const { store, program, writer, packs, read, settle, lead, evictAll } = await tiered(t, {
      retentionMs: 1_000,
    });
    evictAll();
    const key = keyOf(packs[0]);
    store.intercept = (request, carryOut) => {
      if (request.method !== "get" || request.key !== key) return Promise.resolve(carryOut());
      const details = { frozen: "true", key };
      return Promise.reject(new ProglogError("CONFIGURATION", "frozen", { details }));
    };
    program.erase(ORDERS, 0, 1);
    program.erase(ORDERS, 50, 51);
    await lead();
    await assert.rejects(read(1, 60), { code: "UNAVAILABLE", message: /frozen/ });
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 0)), [key]);
    assert.deepEqual(keysWith(store, valueAt(ORDERS, 50)), []);
    assert.equal(writer.status.state, "archiving");
    assert.match(writer.status.problem ?? "", /is frozen/);
    program.removeAll();
    program.moveLogStart();
    orders(60, program);
    await settle();
    await settle();
    assert.deepEqual([store.objects.has(key), writer.status.problem], [false, null]);
  });

  test("leaves out the entries of expired packs", async (t) => {
    const { program, time, cold, read, settle, head } = await tiered(t, { retentionMs: 1 });
    await read(1, 2);
    program.removeAll();
    program.moveLogStart();
    orders(40, program);
    await settle();
    const firstIndex = head().rows[0]?.before.index ?? 0;
    assert.ok(firstIndex > 1);
    assert.deepEqual(await read(1, 70), range(firstIndex, 70));
    assert.equal((await time.answer(cold.startAfter(1, NEVER)))?.firstIndex, firstIndex);
    assert.equal(await time.answer(cold.startAfter(firstIndex, NEVER)), undefined);
  });

  test("is taken over only by force", async (t) => {
    const { store } = await tiered(t);
    const owner = "cd".repeat(16);
    await assert.rejects(takeOver({ store, owner }), { code: "CONFIGURATION", message: /--force/ });
    assert.equal((await takeOver({ store, owner, isForced: true })).head.isOnlyCopy, true);
  });
});
