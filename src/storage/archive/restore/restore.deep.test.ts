import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { archiveTail, backUp, restored } from "../../../../test/archive/archives.ts";
import { Program, Server, valueAt, valuesIn } from "../../../../test/archive/log-program.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { seededRandom } from "#base";
import type { Clock, Entry } from "#base";
import { DEFAULT_PARTITION } from "#storage/log";
import { Replica } from "#cluster/replica";
import { fixtureOptions } from "../../../cluster/replica/testing/harness.ts";
import { claim, takeOverForStart } from "../catalog/claim.ts";
import { rebuildHead } from "../catalog/rebuild.ts";
import { readArchive } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import { keyOf, rangeOf, SECTIONS } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { Downloads } from "./downloads.ts";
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

/** 62 entries in packs, and 40 more in 20 tail objects. */
async function withLongTail(change: (program: Program) => void = () => undefined) {
  const program = appendTo(new Program(), 60);
  const server = await (await Server.open()).follow(program);
  const store = new MemoryStore();
  change(appendTo(program, 30));
  appendTo(program, 102 - program.lastIndex);
  const ends = Array.from({ length: 20 }, (_, at) => 64 + 2 * at);
  await archiveTail(store, server, program, ends);
  return { program, store, view: (await readArchive(store)) ?? assert.fail() };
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
    const before = `before the archive's first entry. The nearest restorable point is ${point(program, 1)}`;
    const after = `after the archive's last entry. The nearest restorable point is ${point(program, 102)}`;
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
    assert.ok(server.log.entries.firstIndex > 150 && server.log.entries.firstIndex < 204);
    const nearest = `are ${point(program, 102)} and ${point(program, 205)}`;
    for (const [target, why] of [
      [{ kind: "time", timeMs: program.timeOf(102) + 1 }, "the archive has a gap at that point"],
      [{ kind: "index", index: 150 }, "the archive has a gap at that point"],
      [{ kind: "index", index: 204 }, "at that point, the log contained older records"],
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
    assert.match(await rejection(store, END), /stopped before reaching index 152.*\(index 102\)$/);
    assert.equal((await describeArchive({ store })).isUnfinished, true);
    await assert.rejects(
      verifyArchive({ store }),
      /intact, but the archive is not complete.*index 152/,
    );
    await assertRestores(store, program, 102);
  });

  test("must be named until a continuous archive has caught up once", async () => {
    const program = appendTo(new Program(), 100);
    const server = await (await Server.open({ segmentBytesMax: 4_000 })).follow(program);
    const store = new MemoryStore();
    const source = server.source();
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
      const stored = await log.entries.read(1, { maxBytes: 1_000_000 });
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
      const positions = [20, bytes.length - 9, ...ranges.map(({ from, to }) => (from + to) >>> 1)];
      const variants = [
        ...[...new Set(positions)].map((at) => bytes.with(at, (bytes[at] ?? 0) ^ 1)),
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
    const error = {
      code: "DATA_LOSS",
      message: /stored log state does not match the preceding entries/,
    };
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

  test("downloads an object again whose first download was spoilt", async () => {
    const { program, store } = await withLongTail();
    const spoilt = new Set<string>();
    store.intercept = ({ method, key }, carryOut) => {
      const bytes = method === "get" && key.includes("/") && store.objects.get(key);
      if (!bytes || spoilt.has(key)) return Promise.resolve(carryOut());
      spoilt.add(key);
      // In a tail object its row, which the plan reads; in a pack its entries.
      const at = key.startsWith("tail/") ? bytes.length - 1 : bytes.length >>> 1;
      store.objects.set(key, bytes.with(at, (bytes[at] ?? 0) ^ 1));
      const answer = carryOut();
      store.objects.set(key, bytes);
      return Promise.resolve(answer);
    };
    const access = { store: Downloads.of({ store, clock: hurried }), clock: hurried };
    const plan = await planRestore({ ...access, target: END });
    const { log, producers } = await Server.open();
    await restoreLog({ ...access, plan, log });
    await program.check(log, producers, program.lastIndex);
    assert.ok(spoilt.size > 10);
  });

  test("for a start reads each object once and several at a time, and repeats only failed requests", async () => {
    const { program, store, view } = await withLongTail();
    const reads = new Map<string, number>();
    const running = { packs: 0, tail: 0 };
    const most = { ...running };
    store.pageKeysMax = 3;
    store.intercept = async ({ method, key }, carryOut) => {
      const isRead = method === "get" || method === "list";
      if (isRead && store.requests % 5 === 0) throw storeDown();
      const kind = key.split("/")[0];
      if (method !== "get" || (kind !== "packs" && kind !== "tail")) return carryOut();
      reads.set(key, (reads.get(key) ?? 0) + 1);
      most[kind] = Math.max(most[kind], ++running[kind]);
      await new Promise(setImmediate);
      running[kind] -= 1;
      return carryOut();
    };
    const access = { store: Downloads.of({ store, clock: hurried }), clock: hurried };
    const check = async (view: ArchiveView): Promise<void> => {
      await configurationAtEnd({ ...access, view });
    };
    const taken = await takeOverForStart({ ...access, owner: "two", check });
    const plan = await planRestore({ ...access, view: taken, target: END });
    const { log, producers } = await Server.open();
    await restoreLog({ ...access, plan, log });
    await program.check(log, producers, program.lastIndex);
    assert.deepEqual(reads, new Map([...view.packs, ...view.tail].map((row) => [keyOf(row), 1])));
    assert.ok(most.packs > 1 && most.tail > 8, JSON.stringify(most));
  });

  test("leaves out what is removed at the target, and keeps it in a tail that it continues", async () => {
    const program = new Program();
    const busy = program.create("busy");
    const gone = program.create("gone");
    program.append(DEFAULT_PARTITION, 2);
    for (let at = 0; at < 30; at++) for (const id of [busy, gone]) program.append(id, 20);
    const server = await (await Server.open()).follow(program);
    program.append(busy, 20);
    program.append(busy, 1);
    const before = program.lastIndex;
    program.removeBefore(busy, 620);
    program.delete(gone);
    const store = new MemoryStore();
    await archiveTail(store, server, program, [program.lastIndex]);
    for (const [index, continuesArchive, count] of [
      [before, false, 1_223],
      [program.lastIndex, true, 23],
      [program.lastIndex, false, 3],
    ] as const) {
      const plan = await planRestore({ store, target: { kind: "index", index } });
      const { log, producers } = await Server.open();
      let neededBytes = 0;
      await restoreLog({
        store,
        plan,
        log,
        continuesArchive,
        onStart: (sizes) => ({ neededBytes } = sizes),
      });
      assert.ok(
        neededBytes >= log.entries.sizeBytes / 2,
        `${neededBytes} for ${log.entries.sizeBytes} bytes`,
      );
      await program.check(log, producers, index);
      const stored: Entry[] = [];
      while (stored.length < index) {
        stored.push(...(await log.entries.read(stored.length + 1, { maxBytes: 1_000_000 })));
      }
      assert.equal((await valuesIn(stored)).length, count);
    }
  });

  test("packs the entries of removed records while it runs", async () => {
    const program = new Program();
    const busy = program.create("busy");
    program.append(DEFAULT_PARTITION);
    for (let count = 1; count <= 7_500; count++) {
      program.append(busy);
      if (count % 500 === 0) program.removeBefore(busy, count - 1);
    }
    const options = { segmentBytesMax: 100_000 };
    const server = await Server.open(options);
    for (const entry of program.entries) server.log.append(entry);
    const store = new MemoryStore();
    await backUp(store, await server.follow(program));
    const plan = await planRestore({ store, target: END });
    const { log, producers } = await Server.open(options);
    await restoreLog({ store, plan, log });
    await program.check(log, producers, program.lastIndex);
    assert.ok(
      log.entries.sizeBytes < 7_500 * 48,
      `${log.entries.sizeBytes} bytes are more than the headers`,
    );
  });

  test("and a rebuild accept listings in any order", async () => {
    const { program, store, view } = await withLongTail();
    const list = store.list.bind(store);
    store.list = async function* (...call) {
      const all = [];
      for await (const object of list(...call)) all.unshift(object);
      yield* all;
    };
    await assertRestores(store, program, program.lastIndex);
    store.objects.delete("head");
    await rebuildHead({ store });
    assert.deepEqual((await readArchive(store))?.packs, view.packs);
    await assertRestores(store, program, program.lastIndex);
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
        assert.equal(log.entries.syncedIndex, 102);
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

describe("a damaged archive", () => {
  const flip = (at: number) => (bytes: Uint8Array) => bytes.with(at, (bytes.at(at) ?? 0) ^ 1);

  function damaged(store: MemoryStore, row: Row, change?: (bytes: Uint8Array) => Uint8Array) {
    const broken = store.copy();
    const key = keyOf(row);
    if (change === undefined) broken.objects.delete(key);
    else broken.objects.set(key, change(store.objects.get(key) ?? assert.fail()));
    return broken;
  }

  function naming(program: Program, index: number, ending: string) {
    return ({ code, message }: Error & { code: string }): boolean => {
      assert.ok(
        message.includes(`last restorable point before the damage is ${point(program, index)}`),
        message,
      );
      assert.ok(
        message.replace(/\. The restored server must then .*/, "").endsWith(ending),
        message,
      );
      return code === "DATA_LOSS";
    };
  }

  test("needs consent before a lost part of the tail, and applies the erasures after that part", async () => {
    const { program, store, view } = await withLongTail((each) => each.erase(ORDERS, 3, 5));
    const allowLostErasures = true;
    for (const [at, change] of [
      [0],
      [4],
      [4, flip(-9)],
      [4, (all: Uint8Array) => all.subarray(1)],
    ] as const) {
      const row = view.tail[at] ?? assert.fail();
      const broken = damaged(store, row, change);
      const last = row.before.index - 1;
      const command = naming(program, last, `--to-index ${last} --allow-lost-erasures"`);
      await assert.rejects(verifyArchive({ store: broken }), command);
      await assert.rejects(describeArchive({ store: broken }), command);
      const timeMs = program.timeOf(last);
      for (const target of [
        END,
        { kind: "index", index: last + 1 },
        { kind: "time", timeMs: timeMs + 1 },
      ] as const) {
        await assert.rejects(planRestore({ store: broken, target, allowLostErasures }), command);
      }
      for (const target of [
        { kind: "index", index: 30 },
        { kind: "time", timeMs },
      ] as const) {
        const flag = naming(program, last, "add --allow-lost-erasures");
        await assert.rejects(planRestore({ store: broken, target }), flag);
        const plan = await planRestore({ store: broken, target, allowLostErasures });
        const { log, producers } = await Server.open();
        await restoreLog({ store: broken, plan, log });
        await program.check(log, producers, target.kind === "time" ? last : 30);
      }
    }
  });

  test("does not take a replaced object for a lost one if the tail is damaged during a restore", async () => {
    for (const change of [undefined, flip(-9)]) {
      const { program, store } = await archived();
      /** A plan from before the writer replaced the packs. */
      const formerPlan = async (target: RestoreTarget) => {
        const plan = await planRestore({ store, target });
        const packs = plan.view.packs.map((row) => ({ ...row, serial: row.serial + 100 }));
        return { ...plan, view: { ...plan.view, packs } };
      };
      const early = await formerPlan({ kind: "index", index: 70 });
      const whole = await formerPlan(END);
      const last = whole.view.tail.at(-1) ?? assert.fail();
      const broken = damaged(store, last, change);

      const { log, producers } = await Server.open();
      await restoreLog({ store: broken, plan: early, log });
      await program.check(log, producers, 70);
      await assert.rejects(
        restoreLog({ store: broken, plan: whole, log: (await Server.open()).log }),
        { code: "DATA_LOSS", message: new RegExp(`^${keyOf(last)} `) },
      );
    }
  });

  test("says so if its end does not need the lost pack", async () => {
    const { program, server, store } = await backedUp();
    program.removeAll();
    program.moveLogStart();
    await backUp(store, await server.follow(appendTo(program, 5)));
    const broken = damaged(store, (await readArchive(store))?.packs[1] ?? assert.fail());
    await assert.rejects(
      verifyArchive({ store: broken }),
      /the latest state does not need this object/,
    );
    await assertRestores(broken, program, program.lastIndex);
  });

  test("needs consent for damaged entries only if their row counts an erasure", async () => {
    const { program, store, view } = await withLongTail((each) => each.erase(ORDERS, 3, 5));
    const erasing = view.tail.find(({ erasureCount }) => erasureCount > 0) ?? assert.fail();
    const early = { kind: "index", index: 30 } as const;
    await assert.rejects(restored(damaged(store, erasing, flip(20)), early), /--allow-lost/);
    const pack = view.packs[1] ?? assert.fail();
    const tail = view.tail[4] ?? assert.fail();
    for (const [row, change] of [[tail, flip(20)], [pack, flip(20)], [pack]] as const) {
      const broken = damaged(store, row, change);
      const last = row.before.index - 1;
      const command = naming(program, last, `--to-index ${last}"`);
      await assert.rejects(restored(broken, END), command);
      await assert.rejects(verifyArchive({ store: broken }), command);
      await assertRestores(broken, program, last);
      const { log, producers } = await restored(broken, {
        kind: "time",
        timeMs: program.timeOf(last),
      });
      await program.check(log, producers, last);
    }
  });
});

describe("the archive as a source of entries", () => {
  test("repairs a single server", async () => {
    const { program, server, store } = await archived();
    await server.log.close();
    const { disk } = server;
    for (const name of disk.medium.names(DIRECTORY).filter((each) => each.endsWith(".log"))) {
      disk.medium.flipBit(`${DIRECTORY}/${name}`, 500 * 8);
    }
    const { log, producers } = await Server.open({}, disk);
    assert.equal((await log.repairs.verify()).size, log.entries.segmentCount);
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
    for (let attempt = 0; attempt < 1_000 && log.repairs.damage.length > 0; attempt++) {
      clock.advance(500);
      await new Promise(setImmediate);
    }
    assert.equal((await log.repairs.verify()).size, 0);
    assert.deepEqual(
      await log.entries.committed.read(3, 5).then(valuesIn),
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
