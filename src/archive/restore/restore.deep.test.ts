import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { archiveTail, backUp, restored } from "../../../test/archive/archives.ts";
import { Program, Server, valueAt, valuesIn } from "../../../test/archive/log-program.ts";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import { DIRECTORY } from "../../../test/log/workload.ts";
import { seededRandom } from "../../base/index.ts";
import type { Clock } from "../../base/index.ts";
import { DEFAULT_PARTITION } from "../../log/index.ts";
import { Replica } from "../../replica/index.ts";
import { fixtureOptions } from "../../replica/testing/harness.ts";
import { claim, takeOverForStart } from "../catalog/claim.ts";
import { readArchive } from "../catalog/view.ts";
import { keyOf, rangeOf, SECTIONS } from "../packs/row.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { archiveEntrySource } from "./entry-source.ts";
import { configurationAtEnd, describeArchive, planRestore } from "./plan.ts";
import type { RestoreTarget } from "./plan.ts";
import { restoreLog } from "./restore.ts";
import { verifyArchive } from "./verify.ts";

const ORDERS = { topicId: 2, partition: 0 };
const END = { kind: "end" } as const;

function appendTo(program: Program, count: number): Program {
  if (program.lastIndex === 1) program.create("orders");
  for (let at = 0; at < count; at++) program.append(at % 4 === 0 ? DEFAULT_PARTITION : ORDERS);
  return program;
}

/** 102 entries in a backup. */
async function backedUp() {
  const program = appendTo(new Program(), 100);
  const server = await (await Server.open()).follow(program);
  const store = new MemoryStore();
  await backUp(store, server);
  return { program, server, store };
}

/** 62 entries in packs, and 20 more in two tail objects. */
async function archived() {
  const program = appendTo(new Program(), 60);
  const server = await (await Server.open()).follow(program);
  const store = new MemoryStore();
  await archiveTail(store, server, appendTo(program, 20), [72, 82]);
  return { program, server, store };
}

async function assertRestores(store: MemoryStore, program: Program, index: number): Promise<void> {
  const { log, producers } = await restored(store, { kind: "index", index });
  await program.check(log, producers, index);
}

function point(program: Program, index: number): string {
  return `${new Date(program.timeOf(index)).toISOString()} (index ${index})`;
}

async function rejection(store: MemoryStore, target: RestoreTarget): Promise<string> {
  let message = "";
  await assert.rejects(planRestore({ store, target }), (error: Error & { code: string }) => {
    message = error.message;
    return error.code === "INVALID_ARGUMENT";
  });
  return message;
}

/** Its timers end at once. */
const hurried: Clock = {
  now: () => 0,
  monotonic: () => 0,
  after: (_, callback) => {
    const timer = setImmediate(callback);
    return () => clearImmediate(timer);
  },
};

describe("the target of a restore", () => {
  test("a time means the last entry up to it, in packs and in the tail", async () => {
    const { program, store } = await archived();
    for (let index = 1; index <= 82; index++) {
      for (const laterMs of index < 82 ? [0, 9] : [0]) {
        const target = { kind: "time", timeMs: program.timeOf(index) + laterMs } as const;
        const plan = await planRestore({ store, target });
        assert.deepEqual([plan.index, plan.appendedAt], [index, program.timeOf(index)]);
      }
    }
  });

  test("outside the archive is rejected, with the nearest one", async () => {
    const { program, store } = await backedUp();
    const before = `before its first entry. The nearest exact target is ${point(program, 1)}`;
    const after = `after its last entry. The nearest exact target is ${point(program, 102)}`;
    for (const [target, text] of [
      [{ kind: "time", timeMs: program.timeOf(1) - 1 }, before],
      [{ kind: "time", timeMs: -1 }, before],
      [{ kind: "index", index: 0 }, before],
      [{ kind: "time", timeMs: program.timeOf(102) + 1 }, after],
      [{ kind: "index", index: 103 }, after],
    ] as const) {
      const message = await rejection(store, target);
      assert.ok(message.endsWith(text), message);
    }
    const empty = { store: new MemoryStore(), target: END };
    await assert.rejects(planRestore(empty), { code: "CONFIGURATION" });
    assert.equal(await configurationAtEnd(empty), undefined);
  });

  test("is rejected if a later removal has emptied its records", async () => {
    const { program, server, store } = await backedUp();
    appendTo(program, 100).removeBefore(ORDERS, 140);
    await (await server.follow(program)).clean();
    await backUp(store, server);
    const message = await rejection(store, { kind: "index", index: 150 });
    assert.ok(message.endsWith(`are ${point(program, 102)} and ${point(program, 203)}`), message);
    const { restorable } = await describeArchive({ store });
    assert.deepEqual(
      restorable.map(({ first, last }) => [first.index, last.index]),
      [
        [1, 102],
        [203, 203],
      ],
    );
    await assertRestores(store, program, 102);
    await assertRestores(store, program, 203);
  });

  test("is rejected in a gap, and after it until the log start has passed it", async () => {
    const { program, server, store } = await backedUp();
    appendTo(program, 100).removeAll();
    program.moveLogStart();
    appendTo(program, 2);
    await (await server.follow(program)).trim();
    await backUp(store, server);
    assert.ok(server.log.firstIndex > 150 && server.log.firstIndex < 204);
    const nearest = `are ${point(program, 102)} and ${point(program, 205)}`;
    for (const [target, why] of [
      [{ kind: "time", timeMs: program.timeOf(102) + 1 }, "it has a gap there"],
      [{ kind: "index", index: 150 }, "it has a gap there"],
      [{ kind: "index", index: 204 }, "the log had older records then"],
    ] as const) {
      const message = await rejection(store, target);
      assert.ok(message.includes(why) && message.endsWith(nearest), message);
    }
    await assertRestores(store, program, 205);
    await verifyArchive({ store });
  });

  test("must be named if the last run of a backup was interrupted", async () => {
    const { program, server, store } = await backedUp();
    await server.follow(appendTo(program, 50));
    store.intercept = (request, carryOut) =>
      request.key.startsWith("packs/")
        ? Promise.reject(new Error("killed"))
        : Promise.resolve(carryOut());
    await assert.rejects(backUp(store, server), /killed/);
    store.intercept = undefined;
    assert.match(await rejection(store, END), /ended before index 152.*\(index 102\)$/);
    assert.equal((await describeArchive({ store })).isUnfinished, true);
    await assert.rejects(verifyArchive({ store }), /intact, but it is not complete.*index 152/);
    await assertRestores(store, program, 102);
  });

  test("must be named until a continuous archive has caught up once", async () => {
    const program = appendTo(new Program(), 100);
    const server = await (await Server.open({ segmentBytesMax: 4_000 })).follow(program);
    const [store, source] = [new MemoryStore(), server.source()];
    const ports = { store, random: seededRandom(1), retry: <T>(step: () => Promise<T>) => step() };
    const leadUpTo = async (lastIndex: number): Promise<void> => {
      const request = { kind: "continuous", owner: "one", log: source, allowsGap: true } as const;
      const { catalog } = await claim(ports, request);
      while (catalog.head.packsEnd <= lastIndex) {
        const row = await catalog.upload(await source.pack(catalog.head.packsEnd || 1, lastIndex));
        await catalog.update(({ packs }) => ({ packs: [...packs, row] }));
      }
    };
    for (const lastIndex of [50, 101]) {
      await leadUpTo(lastIndex);
      assert.match(await rejection(store, END), /first upload has not reached index 102/);
      await assert.rejects(verifyArchive({ store }), /not complete/);
      await assert.rejects(takeOverForStart({ store, owner: "two" }), { code: "CONFIGURATION" });
      await assertRestores(store, program, lastIndex);
    }
    await leadUpTo(102);
    await server.follow(appendTo(program, 10));
    await leadUpTo(105);
    const { index, isUnfinished } = await planRestore({ store, target: END });
    assert.deepEqual([index, isUnfinished], [105, true]);
    await verifyArchive({ store });
  });
});

describe("a restore", () => {
  test("applies an erasure in the tail, also if it is after the target", async () => {
    const program = appendTo(new Program(), 60);
    const server = await (await Server.open()).follow(program);
    const store = new MemoryStore();
    appendTo(program, 4).erase(ORDERS, 3, 5);
    program.erase(DEFAULT_PARTITION, 15, 16);
    await archiveTail(store, server, program, [66, 68]);
    const secret = valueAt(ORDERS, 3);
    assert.ok([...store.objects.values()].some((bytes) => Buffer.from(bytes).includes(secret)));
    for (const index of [20, 64, 68]) {
      const { log, producers } = await restored(store, { kind: "index", index });
      await program.check(log, producers, index);
      const stored = await log.readEntries(1, { maxBytes: 1_000_000 });
      assert.ok(!(await valuesIn(stored)).includes(secret));
    }
  });

  test("and a check fail for a flipped bit in each section of each object, and for a cut or missing one", async () => {
    const { store } = await archived();
    const view = (await readArchive(store)) ?? assert.fail();
    assert.ok(view.packs.length > 2 && view.tail.length === 2);
    await verifyArchive({ store });
    const rows = [...view.packs.slice(0, 2), ...view.tail];
    for (const key of ["head", ...rows.map(keyOf)]) {
      const bytes = store.objects.get(key) ?? assert.fail(key);
      const row = rows.find((each) => keyOf(each) === key);
      const ranges = row === undefined ? [] : SECTIONS.map((section) => rangeOf(row, section));
      const places = [20, bytes.length - 9, ...ranges.map(({ from, to }) => (from + to) >>> 1)];
      const variants = [
        ...[...new Set(places)].map((at) => bytes.with(at, (bytes[at] ?? 0) ^ 1)),
        bytes.subarray(0, -1),
        // Nothing lists the last tail object.
        ...(row === view.tail[1] ? [] : [undefined]),
      ];
      for (const variant of variants) {
        const broken = store.copy();
        if (variant === undefined) broken.objects.delete(key);
        else broken.objects.set(key, variant);
        await assert.rejects(verifyArchive({ store: broken }), { code: "DATA_LOSS" }, key);
        await assert.rejects(restored(broken, END), { code: "DATA_LOSS" }, key);
      }
    }
  });

  test("and a check fail if the entries do not lead to the state of the next pack", async () => {
    const store = new MemoryStore();
    const program = appendTo(new Program(), 10);
    await backUp(store, await (await Server.open()).follow(program));
    // The same positions and times, but another topic.
    const other = new Program();
    other.create("others");
    await backUp(store, await (await Server.open()).follow(appendTo(appendTo(other, 10), 5)));
    const error = { code: "DATA_LOSS", message: /lead to another state/ };
    await assert.rejects(restored(store, END), error);
    await assert.rejects(verifyArchive({ store }), error);
  });

  test("continues when packs are rewritten or replace the tail meanwhile", async () => {
    const { program, server, store } = await backedUp();
    const plan = await planRestore({ store, target: END });
    program.erase(ORDERS, 50, 51);
    await backUp(store, await server.follow(program));
    const first = await Server.open();
    await restoreLog({ store, plan, log: first.log });
    await program.check(first.log, first.producers, 102);

    const live = await archived();
    const withTail = await planRestore({ store: live.store, target: END });
    await archiveTail(live.store, live.server, appendTo(live.program, 40), [], 122);
    for (const row of withTail.view.tail) live.store.objects.delete(keyOf(row));
    const { log, producers } = await Server.open();
    await restoreLog({ store: live.store, plan: withTail, log });
    await live.program.check(log, producers, 82);
  });

  test("fails if retention empties or deletes its packs meanwhile", async () => {
    for (const movesLogStart of [false, true]) {
      const { program, server, store } = await backedUp();
      const plan = await planRestore({ store, target: END });
      program.removeAll();
      if (movesLogStart) program.moveLogStart();
      const nowMs = appendTo(program, 100).timeOf(program.lastIndex);
      await backUp(store, await server.follow(program), { nowMs, retentionMs: 500 });
      await assert.rejects(restoreLog({ store, plan, log: (await Server.open()).log }), {
        code: "UNAVAILABLE",
        message: /try again/,
      });
    }
  });

  test("continues after failures of the store, also inside an object", async () => {
    const { program, store } = await backedUp();
    const get = store.get.bind(store);
    let count = 0;
    store.get = async (key, options) => {
      const object = await get(key, options);
      if (object === undefined || !key.startsWith("packs/") || count++ % 2 === 1) return object;
      const { chunks, sizeBytes } = object;
      const half = async function* (): AsyncGenerator<Uint8Array> {
        for await (const chunk of chunks) yield chunk.subarray(0, sizeBytes >>> 1);
        throw storeDown();
      };
      return { ...object, chunks: half() };
    };
    const plan = await planRestore({ store, target: END });
    const { log, producers } = await Server.open();
    let retries = 0;
    await restoreLog({ store, plan, log, clock: hurried, onRetry: () => (retries += 1) });
    assert.ok(count > 10);
    assert.equal(retries, count / 2);
    await program.check(log, producers, 102);
  });

  test("ends with an error on a disk that is full at any point", async () => {
    const { store } = await backedUp();
    const plan = await planRestore({ store, target: END });
    const neededBytes = (await restored(store, END)).disk.usedBytes;
    let failures = 0;
    for (let freeBytes = 0; freeBytes < neededBytes; freeBytes += 12_288) {
      const disk = new FaultDisk({ random: seededRandom(1) });
      const { log } = await Server.open({}, disk);
      disk.capacityBytes = disk.usedBytes + freeBytes;
      try {
        await restoreLog({ store, plan, log });
        assert.equal(log.syncedIndex, 102);
      } catch (error) {
        assert.match(String(error), /the disk is full: this restore needs about \d+ bytes/);
        failures += 1;
      }
    }
    assert.ok(failures > 5);
  });

  test("reports its progress, and ends when it is aborted", async () => {
    const { store } = await backedUp();
    const plan = await planRestore({ store, target: END });
    const done: number[] = [];
    const { log } = await Server.open();
    await restoreLog({ store, plan, log, onProgress: ({ doneBytes }) => done.push(doneBytes) });
    assert.deepEqual(
      done,
      done.toSorted((a, b) => a - b),
    );
    assert.equal(done.at(-1), plan.totalBytes);
    const stop = new AbortController();
    const options = { store, plan, signal: stop.signal, onProgress: () => stop.abort() };
    await assert.rejects(restoreLog({ ...options, log: (await Server.open()).log }), {
      code: "CANCELLED",
    });
  });
});

describe("the archive as a source of entries", () => {
  test("repairs a single server", async () => {
    const { program, server, store } = await archived();
    await server.log.close();
    const { disk } = server;
    for (const name of disk.medium.names(DIRECTORY).filter((each) => each.endsWith(".log")))
      disk.medium.flipBit(`${DIRECTORY}/${name}`, 500 * 8);
    const { log, producers } = await Server.open({}, disk);
    assert.equal((await log.verify()).size, log.segmentCount);
    const clock = new ManualClock();
    const lastSource = archiveEntrySource({ store, owner: () => "ab".repeat(16), clock });
    await using replica = await Replica.start({
      ...fixtureOptions,
      replicaId: 1,
      log,
      producers,
      clock,
      lastSource,
    });
    for (let turn = 0; turn < 1_000 && log.damage.length > 0; turn++) {
      clock.advance(500);
      await new Promise(setImmediate);
    }
    assert.equal((await log.verify()).size, 0);
    assert.deepEqual(
      await log.committedEntries.read(3, 5).then(valuesIn),
      await valuesIn(program.entries.slice(2, 5)),
    );
    await replica.appends.append({ value: Uint8Array.of(1) }, {});
  });

  test("has nothing for another cluster, and does not ask the store again at once", async () => {
    const { store } = await archived();
    const clock = new ManualClock();
    let owner = "cd".repeat(16);
    const source = archiveEntrySource({ store, owner: () => owner, clock });
    assert.deepEqual(await source(1, 5), []);
    owner = "ab".repeat(16);
    const { requests } = store;
    assert.deepEqual(await source(1, 5), []);
    assert.equal(store.requests, requests);
    clock.advance(30_000);
    assert.deepEqual(
      (await source(70, 80)).map(({ index }) => index),
      [70, 71, 72],
    );
  });
});
