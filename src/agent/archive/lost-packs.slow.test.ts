/** Restores behind lost packs, compared record by record with what the log had. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { archiveTail } from "../../../test/archive/archives.ts";
import { Program, recordsIn, Server, valueAt } from "../../../test/archive/log-program.ts";
import { keysWith, orders, ORDERS, viewOf } from "../../../test/archive/writer-rig.ts";
import { TransactionRig } from "../../../test/log/transaction-rig.ts";
import { makeFolder } from "../../../test/support/program.ts";
import {
  batchEndOffset,
  below,
  hasCode,
  isMarkerBatch,
  ProglogError,
  seededRandom,
  withFetches,
} from "#base";
import { rebuildHead } from "#storage/archive";
import type { LostRange } from "#storage/archive";
import type { Log } from "#storage/log";
import { keyOf } from "../../storage/archive/packs/row.ts";
import { MemoryStore } from "../../storage/archive/testing/memory-store.ts";
import { offlineSettings, openDataLog } from "../data-log.ts";
import { restoreDataDirectory } from "./restore.ts";
import type { RestoreDirectoryOptions } from "./restore.ts";
import { startTiering } from "./cold-source-setup.ts";

const PASSING = { takeOver: true, force: true, allowLostPacks: true } as const;

/** The entries after `packedIndex` are in the tail. */
async function archiveOf(program: Program, packedIndex: number): Promise<MemoryStore> {
  const store = new MemoryStore();
  const server = await Server.open({ segmentBytesMax: 2_000 });
  await archiveTail(store, server, program, [program.lastIndex], packedIndex);
  return store;
}

const HARMS = {
  missing: () => undefined,
  shortened: (bytes: Uint8Array) => bytes.slice(0, -1),
  flipped: (bytes: Uint8Array, at: number) => bytes.with(at, (bytes[at] as number) ^ 1),
} as const;

function harm(store: MemoryStore, key: string, how: keyof typeof HARMS, at = 0): void {
  const bytes = store.objects.get(key) ?? assert.fail(key);
  const harmed = HARMS[how](Uint8Array.from(bytes), at % bytes.length);
  if (harmed === undefined) store.objects.delete(key);
  else store.objects.set(key, harmed);
}

async function rebuild(store: MemoryStore): Promise<void> {
  store.objects.delete("head");
  await rebuildHead({ store });
}

async function restored(
  t: TestContext,
  store: MemoryStore,
  options: Partial<RestoreDirectoryOptions> = PASSING,
) {
  const dataDir = join(makeFolder(t), "data");
  const { losses } = await restoreDataDirectory({ store, dataDir, ...options });
  const data = await openDataLog(offlineSettings(dataDir), { offline: true });
  data.log.setCommitIndex(data.log.lastIndex);
  data.log.retention.reclaim.start();
  startTiering(data, { store, localBytes: 2 ** 40 });
  // Each step fetches one segment without indexes, or finds that it cannot.
  while (await data.log.tiering.step().catch((error: unknown) => error instanceof ProglogError));
  return { log: data.log, losses, [Symbol.asyncDispose]: () => data[Symbol.asyncDispose]() };
}

/** The values by offset, and the ranges that fail with `DATA_LOSS`. */
async function contentOf(log: Log, topic: string, partition = 0) {
  const own = log.topics.named(topic)?.partitions[partition];
  const reads = own === undefined ? log.records : log.records.partition(own);
  const limitOffset = (own ?? log).nextOffset;
  const values = new Map<number, string | undefined>();
  const lost: { from: number; to: number }[] = [];
  for (let next = reads.lowestOffset; next < limitOffset;) {
    const from = next;
    try {
      const read = () => reads.readBatches(from, { maxBytes: 1, limitOffset });
      for (const batch of await withFetches(read)) {
        for (const [offset, value] of isMarkerBatch(batch) ? [] : await recordsIn(batch)) {
          if (offset >= from) values.set(offset, value ?? undefined);
        }
        next = batchEndOffset(batch);
      }
    } catch (error) {
      if (!hasCode(error, "DATA_LOSS")) throw error;
      lost.push({ from, to: (next = Number(error.details["to_offset"])) });
    }
    assert.ok(next > from, `a read of ${topic} at ${from} gets further`);
  }
  return { values, lost };
}

function has(ranges: readonly Pick<LostRange, "from" | "to">[], offset: number): boolean {
  return ranges.some(({ from, to }) => from <= offset && offset < to);
}

test("any lost packs lose only the printed ranges, which are their own records", async (t) => {
  for (let seed = 1; seed <= 8; seed++) {
    const random = seededRandom(seed);
    const program = orders(3).grow(random, 90);
    const store = await archiveOf(program, program.lastIndex - below(random, 12));
    const { packs } = await viewOf(store);
    const harmed = packs.filter((_, at) => at > 0 && below(random, 3) === 0);
    if (seed % 4 === 0) harmed.push(...packs.slice(0, 1));
    for (const row of harmed) {
      const how = (["missing", "shortened", "flipped"] as const)[below(random, 3)];
      harm(store, keyOf(row), how ?? "missing", below(random, 100_000));
    }
    if (harmed.length === packs.length) continue;
    const isLastLost = harmed.includes(packs.at(-1) ?? assert.fail());
    if (seed % 3 === 0 && !isLastLost) await rebuild(store);
    await using result = await restored(t, store);
    const { log, losses } = result;
    for (const model of program.partitionsAt()) {
      const { topicId, partition } = model;
      const where = `seed ${seed}, partition ${topicId}/${partition}`;
      const name = topicId === 0 ? "default" : log.topics.withId(topicId)?.name;
      if (name === undefined || (topicId !== 0 && !log.topics.partition(model))) {
        assert.ok(losses?.guessed, where);
        continue;
      }
      const { values, lost } = await contentOf(log, name, partition);
      const printed = (losses?.ranges ?? []).filter(
        (range) => range.topic === name && range.partition === partition,
      );
      const nextAt = (index: number): number =>
        program.partitionsAt(index).find((p) => p.topicId === topicId && p.partition === partition)
          ?.next ?? 0;
      const ofHarmed = harmed.map(({ before, after }) => {
        return { from: nextAt(before.index - 1), to: nextAt(after.index - 1) };
      });
      const erased = program.erasures.filter(
        (each) => each.topicId === topicId && each.partition === partition,
      );
      assert.ok((log.topics.partition(model) ?? log).nextOffset >= model.next, where);
      for (let offset = model.lowest; offset < model.next; offset++) {
        const at = `${where}, offset ${offset}`;
        assert.equal(has(lost, offset), has(printed, offset), at);
        if (has(lost, offset)) {
          assert.ok(has(ofHarmed, offset), at);
        } else {
          assert.equal(
            values.get(offset),
            has(erased, offset) ? undefined : valueAt(model, offset),
            at,
          );
        }
      }
    }
  }
});

test("a restore that meets a lost pack names the flag, and changes no owner", async (t) => {
  const program = orders(60);
  const whole = await archiveOf(program, program.lastIndex - 3);
  const keys = whole.keys("packs/");
  for (const key of [keys[0], keys[2], keys.at(-1)] as string[]) {
    for (const isRebuilt of [false, true]) {
      const store = whole.copy();
      harm(store, key, "shortened");
      if (isRebuilt) await rebuild(store);
      const head = store.objects.get("head");
      const isRisky = isRebuilt && key === keys.at(-1);
      const flags = `--take-over --allow-lost-packs${isRisky ? " --allow-lost-erasures" : ""}"`;
      for (const options of [{}, { takeOver: true }, ...(isRisky ? [PASSING] : [])]) {
        await assert.rejects(restored(t, store, options), { message: new RegExp(flags) });
      }
      await assert.rejects(restored(t, store, { allowLostPacks: true }), /requires --take-over/);
      assert.equal(store.objects.get("head"), head);
      await using result = await restored(t, store, { ...PASSING, allowLostErasures: isRisky });
      const { values, lost } = await contentOf(result.log, "orders");
      assert.equal(values.get(59), valueAt(ORDERS, 59));
      assert.deepEqual(
        result.losses?.ranges.map(({ from, to }) => ({ from, to })),
        lost,
      );
      assert.equal(lost.length, 1);
    }
  }
});

test("a lost last pack gives no offset twice, and keeps the later records of its topics", async (t) => {
  const program = orders(40);
  const quiet = program.create("quiet");
  program.append(quiet);
  orders(30, program);
  const born = program.create("born", 2);
  program.append(quiet);
  program.append({ ...born, partition: 1 });
  program.erase(ORDERS, 0, 1);
  const packedIndex = program.lastIndex;
  program.append({ ...born, partition: 1 });
  const store = new MemoryStore();
  const server = await Server.open({ segmentBytesMax: 6_000 });
  // The erasure stays pending, so the first pack has its content.
  store.intercept = async ({ method, key }, carryOut) => {
    if (method === "get" && key.startsWith("packs/")) throw new ProglogError("CONFIGURATION", "no");
    return Promise.resolve(carryOut());
  };
  await archiveTail(store, server, program, [], quiet.topicId);
  await archiveTail(store, server, program, [program.lastIndex], packedIndex);
  store.intercept = undefined;
  assert.equal(keysWith(store, valueAt(ORDERS, 0)).length, 1);
  const { packs, head } = await viewOf(store);
  const last = packs.at(-1) ?? assert.fail();
  assert.ok(last.before.index <= born.topicId && head.erasures.length === 1);
  const intact = store.objects.get(keyOf(last)) ?? assert.fail();
  harm(store, keyOf(last), "missing");
  await using result = await restored(t, store);
  const { log, losses } = result;
  const name = `lost-topic-${born.topicId}`;
  assert.deepEqual(losses?.guessed, { renamedTopics: [name] });
  assert.deepEqual(await contentOf(log, name, 1), {
    values: new Map([[1, valueAt({ ...born, partition: 1 }, 1)]]),
    lost: [{ from: 0, to: 1 }],
  });
  assert.ok((log.topics.partition(quiet)?.nextOffset ?? 0) > 2);
  assert.equal((await contentOf(log, "orders")).values.get(0), undefined);
  store.objects.set(keyOf(last), intact);
  await rebuild(store);
  await using again = await restored(t, store);
  assert.deepEqual(again.losses?.ranges, losses.ranges, "the archive has stored the guess");
  const copy = new MemoryStore(
    new Map([...store.objects].filter(([key]) => key.startsWith("packs/") && key <= keyOf(last))),
  );
  await rebuild(copy);
  await using salvaged = await restored(t, copy, {});
  assert.equal((await contentOf(salvaged.log, "quiet")).values.get(1), valueAt(quiet, 1));
});

test("several lost packs at the end stay out, also if they are all that the archive had", async (t) => {
  const program = orders(60);
  const whole = await archiveOf(program, program.lastIndex - 3);
  for (const keys of [whole.keys("packs/").slice(-3), whole.keys("packs/")]) {
    const store = whole.copy();
    for (const key of keys) harm(store, key, "missing");
    await using result = await restored(t, store);
    for (const key of keys) store.objects.set(key, whole.objects.get(key) ?? assert.fail());
    for (const isRebuilt of [false, true]) {
      if (isRebuilt) await rebuild(store);
      await using again = await restored(t, store);
      assert.deepEqual(again.losses?.ranges, result.losses?.ranges);
    }
  }
});

for (const isLast of [false, true]) {
  test(`no transaction counts as committed if its end or its producer is in a lost ${isLast ? "last" : "middle"} pack`, async (t) => {
    const rig = new TransactionRig((await Server.open()).log);
    const fill = (): void => rig.produce(undefined, "other/0", 1, 2_100);
    rig.create("a");
    rig.create("other");
    rig.produce(undefined, "a/0", 1, 1);
    rig.init("aborted");
    rig.produce("aborted", "a/0", 1, 1);
    fill();
    fill();
    const lostIndex = rig.log.lastIndex + 2;
    rig.produce(undefined, "other/0");
    rig.end("aborted", "abort");
    for (const writer of ["open", "committed"]) rig.init(writer);
    if (!isLast) for (let count = 0; count < 2; count++) fill();
    const packedIndex = rig.log.lastIndex;
    rig.produce("committed", "a/0", 1, 1);
    rig.produce("open", "a/0", 1, 1);
    rig.end("committed", "commit");
    await rig.commit();
    const program = new Program();
    while (program.lastIndex < rig.log.lastIndex) {
      program.entries.push(...(await rig.log.entries.read(program.lastIndex + 1, { maxBytes: 1 })));
    }
    const store = await archiveOf(program, packedIndex);
    const { packs } = await viewOf(store);
    const row = packs.find(({ after }) => after.index > lostIndex) ?? assert.fail();
    assert.equal(row === packs.at(-1), isLast);
    harm(store, keyOf(row), "missing");
    await using result = await restored(t, store);
    const { values, lost } = await contentOf(result.log, "a");
    assert.deepEqual([...values.keys()], [0, 3]);
    assert.deepEqual(lost, [
      { from: 1, to: 2 },
      { from: 2, to: 3 },
    ]);
    const printed = result.losses?.ranges.filter(({ topic }) => topic === "a");
    assert.deepEqual(
      printed?.map(({ kind, from }) => `${kind} ${from}`),
      ["undecided 1", "lost 2"],
    );
  });
}

test("a frozen pack is never lost, also beside a lost one", async (t) => {
  const program = orders(60);
  const store = await archiveOf(program, program.lastIndex - 3);
  const keys = store.keys("packs/");
  let frozen = keys.at(-1);
  store.intercept = async ({ method, key }, carryOut) => {
    if (method !== "get" || key !== frozen) return Promise.resolve(carryOut());
    throw new ProglogError("CONFIGURATION", "frozen", { details: { frozen: "true", key } });
  };
  await assert.rejects(restored(t, store), { code: "CONFIGURATION", message: "frozen" });
  frozen = keys[2];
  await assert.rejects(restored(t, store, {}), {
    code: "CONFIGURATION",
    message: /^frozen.*--allow-lost-packs/,
  });
  harm(store, keys[1] as string, "missing");
  await using result = await restored(t, store);
  assert.deepEqual(result.losses?.frozenPacks, [frozen]);
  const [{ to } = assert.fail()] = result.losses.ranges;
  const reads = result.log.records.partition(result.log.topics.partition(ORDERS) ?? assert.fail());
  const read = (offset: number) =>
    withFetches(() => reads.readBatches(offset, { maxBytes: 1, limitOffset: 60 }));
  await assert.rejects(read(to - 1), {
    code: "UNAVAILABLE",
    message: /the object containing them is frozen/,
  });
  assert.equal((await read(to)).length, 1);
});

test("giving up the lost packs of a restore changes no answer, also if the last one is among them", async (t) => {
  for (const positions of [[0, 2], [1, 2], [-1]]) {
    const program = orders(40);
    const store = await archiveOf(program, program.lastIndex - 5);
    const { packs } = await viewOf(store);
    for (const at of positions) harm(store, keyOf(packs.at(at) ?? assert.fail()), "missing");
    await using result = await restored(t, store);
    const { log } = result;
    const contents = (): Promise<unknown[]> =>
      Promise.all(
        ["default", ...log.topics.sorted.map(({ name }) => name)].map((name) =>
          contentOf(log, name),
        ),
      );
    const before = await contents();
    log.setCommitIndex(log.lastIndex);
    const read = (): Promise<undefined> => Promise.resolve(undefined);
    log.tiering.copyLostFrom({ exist: () => false, haveLeader: () => true, read });
    const loss = await log.tiering.giveUp(() => Promise.resolve(true));
    const printed = result.losses?.ranges.filter(({ kind }) => kind === "lost") ?? [];
    assert.ok(loss.isGivenUp && loss.records > 0);
    assert.equal(
      loss.records,
      printed.reduce((sum, { from, to }) => sum + to - from, 0),
    );
    assert.equal(log.tiering.status.lostSegments, 0);
    assert.deepEqual(await contents(), before);
    assert.equal((await log.tiering.giveUp(() => Promise.resolve(false))).records, 0);
  }
});
