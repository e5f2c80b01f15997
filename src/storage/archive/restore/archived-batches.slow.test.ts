/** What the search of an erasure finds in an archive, and what that search and the cleaner download. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { backUp } from "../../../../test/archive/archives.ts";
import { Program, Server, valueAt } from "../../../../test/archive/log-program.ts";
import { keysWith, viewOf } from "../../../../test/archive/writer-rig.ts";
import { PriceList, PRICES } from "../../../../test/log/price-list.ts";
import { compactByHand } from "../../../../test/log/rounds.ts";
import { below, ENTRY_TYPE, isEmptiedBatch, ProglogError, seededRandom } from "#base";
import { DEFAULT_PARTITION, offsetsOf, partsIn } from "#storage/log";
import type { Erasure, PartitionId } from "#storage/log";
import { keyOf, objectBytes, rangeOf } from "../packs/row.ts";
import type { GetOptions, StoredObject } from "../stores/object-store.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { ArchivedBatches } from "./archived-batches.ts";

class CountingStore extends MemoryStore {
  /** Of packs. */
  bytes = 0;
  readonly wholePacks: string[] = [];

  override get(key: string, options: GetOptions = {}): Promise<StoredObject | undefined> {
    const { from = 0, to = this.objects.get(key)?.length ?? 0 } = options.range ?? {};
    if (key.startsWith("packs/")) this.bytes += to - from;
    if (key.startsWith("packs/") && options.range === undefined) this.wholePacks.push(key);
    return super.get(key, options);
  }
}

const nameOf = ({ topicId, partition }: PartitionId, offset: number): string =>
  `${topicId}/${partition}/${offset}`;

/** Archives a server. `search` returns the first offsets of the batches that it gets, and the fraction that it downloads. */
async function archived(server: Server) {
  const store = new CountingStore();
  await backUp(store, server);
  const { head, packs } = await viewOf(store);
  const totalBytes = packs.reduce((sum, row) => sum + objectBytes(row), 0);
  const batches = new ArchivedBatches({ store });
  const found: string[] = [];
  const search = async (ranges: readonly Erasure[], wantsDeleted?: (name: string) => boolean) => {
    store.bytes = found.length = 0;
    await batches.search(head.owner, {
      ranges,
      wantsDeleted,
      topics: server.log.topics,
      fromIndex: 0,
      signal: new AbortController().signal,
      take: (stored) => {
        const name = nameOf(stored, offsetsOf(stored.batch).from);
        return Promise.resolve(void found.push(stored.isCopy ? `copy of ${name}` : name));
      },
    });
    return store.bytes / totalBytes;
  };
  return { store, packs, found, search };
}

const serverWith = async (program: Program, segmentBytesMax: number): Promise<Server> =>
  (await Server.open({ segmentBytesMax })).follow(program);

const allOf = (id: PartitionId): Erasure => ({ ...id, from: 0, to: Infinity });

test("every batch of a range is found, whatever the sizes of the entries around it", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const random = seededRandom(seed);
    const program = new Program();
    const wide = program.create("wide", 2);
    const ids = [DEFAULT_PARTITION, wide, { ...wide, partition: 1 }, program.create("other")];
    for (let at = 0; at < 300; at++) {
      const records = [1, 1, 1, 3, 25, 60, 400][below(random, 7)];
      program.append(ids[below(random, 4)] as PartitionId, records);
      if (at % 50 === 0) program.newTerm();
    }
    const { found, search } = await archived(await serverWith(program, 150_000 * seed));
    for (const { topicId, partition, next } of program.partitionsAt()) {
      const from = below(random, next / 3);
      const gap = Math.floor(next / 2);
      const ranges = [
        { topicId, partition, from, to: gap },
        { topicId, partition, from: gap + 500, to: next + 500 },
      ];
      await search(ranges);
      const batches = program.entries.flatMap((entry) =>
        entry.type === ENTRY_TYPE.records
          ? { ...DEFAULT_PARTITION, batch: entry.payload }
          : partsIn(entry),
      );
      for (const each of batches) {
        const offsets = offsetsOf(each.batch);
        const isOwn = each.topicId === topicId && each.partition === partition;
        const isWanted = ranges.some((range) => range.from < offsets.to && offsets.from < range.to);
        if (isOwn && isWanted && !isEmptiedBatch(each.batch)) {
          assert.ok(
            found.includes(nameOf(each, offsets.from)),
            `${seed}: ${nameOf(each, offsets.from)}`,
          );
        }
      }
    }
  }
});

/** `users`, `default` and three topics that are deleted have records in every pack, between large ones. */
async function interleaved() {
  const program = new Program();
  const [users, letters, foreign] = ["users", "users.mail.dead", "debug.mail.dead"].map((name) =>
    program.create(name),
  ) as [PartitionId, PartitionId, PartitionId];
  const debug = program.create("debug");
  const brief: PartitionId[] = [];
  for (let round = 0; round < 6; round++) {
    for (const id of [users, DEFAULT_PARTITION, letters]) {
      program.append(id);
      program.append(round % 2 === 0 ? debug : foreign, 1_500);
    }
    // No state has these two.
    for (const name of ["users.brief.dead", "scratch"]) {
      const id = program.create(name);
      for (let at = name === "scratch" ? 75 : 1; at > 0; at--) program.append(id, 20);
      program.delete(id);
      if (name !== "scratch") brief.push(id);
    }
  }
  program.append(debug, 4_000);
  for (const id of [letters, foreign, debug]) program.delete(id);
  return { users, letters, brief, ...(await archived(await serverWith(program, 1_000_000))) };
}

const isOfUsers = (name: string): boolean => name.startsWith("users.");

test("a topic and its deleted letters cost their own batches, and the indexes once", async () => {
  const { users, letters, brief, found, search, packs } = await interleaved();
  assert.ok(packs.length > 3);
  for (const id of [users, DEFAULT_PARTITION]) {
    const fraction = await search([allOf(id)]);
    assert.ok(fraction < 0.03, `${fraction}`);
    for (let offset = 0; offset < 6; offset++) assert.ok(found.includes(nameOf(id, offset)));
  }
  const fraction = await search([], isOfUsers);
  assert.ok(fraction < 0.06, `${fraction}`);
  for (let offset = 0; offset < 6; offset++) assert.ok(found.includes(nameOf(letters, offset)));
  for (const id of brief) assert.ok(found.includes(nameOf(id, 0)));
  assert.equal(await search([], () => false), 0);
});

test("a damaged index hides no batch, and a lost pack none of the others", async () => {
  const { users, store, found, search, packs } = await interleaved();
  const [damaged = assert.fail(), lost = assert.fail()] = packs;
  const bytes = store.objects.get(keyOf(damaged)) ?? assert.fail();
  bytes.fill(1, rangeOf(damaged, "parts").from, rangeOf(damaged, "parts").to);
  store.objects.delete(keyOf(lost));
  await assert.rejects(search([allOf(users)], isOfUsers), { code: "DATA_LOSS" });
  for (const offset of [0, 5]) assert.ok(found.includes(nameOf(users, offset)));
});

test("a frozen pack keeps neither the search nor the cleaner from the others", async () => {
  const program = new Program();
  const users = program.create("users");
  for (let at = 0; at < 40; at++) program.append(users, 20);
  const server = await serverWith(program, 12_000);
  const { store, packs, found, search } = await archived(server);
  const frozen = keyOf(packs[packs.length >>> 1] ?? assert.fail());
  const error = new ProglogError("CONFIGURATION", "frozen", { details: { frozen: "true" } });
  store.intercept = ({ key }, carryOut) =>
    key === frozen ? Promise.reject(error) : Promise.resolve(carryOut());
  await assert.rejects(search([allOf(users)]), error);
  for (const offset of [0, 780]) assert.ok(found.includes(nameOf(users, offset)));
  program.erase(users, 0, 800);
  await assert.rejects(backUp(store, await server.follow(program)), error);
  assert.deepEqual(keysWith(store, `value ${users.topicId}/`), [frozen]);
});

test("present and former copies are found, also those of deleted letters, and no others", async () => {
  const server = await Server.open({ segmentBytesMax: 20_000 });
  const prices = await PriceList.create(server.log);
  const letters = await prices.createTopic("prices.a.dead");
  const other = await prices.createTopic("other");
  await prices.write("s");
  await prices.write("s", letters);
  await prices.write("s", other);
  for (const id of [PRICES, letters, other]) {
    for (let round = 0; round < 3; round++) await compactByHand(server.log, prices.put, id);
    await prices.endSegment();
    await compactByHand(server.log, prices.put, id);
    await prices.endSegment();
  }
  await prices.deleteTopic(letters);
  const { found, search } = await archived(server);
  const copiesOf = (id: PartitionId): number =>
    found.filter((name) => name === `copy of ${nameOf(id, 0)}`).length;
  await search([{ ...PRICES, from: 0, to: 1 }], () => true);
  assert.deepEqual([PRICES, letters, other].map(copiesOf), [4, 4, 0]);
});

test("the cleaner downloads the packs that it rewrites, and lists them together", async () => {
  const program = new Program();
  const [users, rare, clicks] = ["users", "rare", "clicks"].map((name) => program.create(name)) as [
    PartitionId,
    PartitionId,
    PartitionId,
  ];
  for (let round = 0; round < 40; round++) {
    if (round % 13 === 0) program.append(rare);
    program.append(users, 100);
    for (let at = 0; at < 3; at++) program.append(clicks, 100);
  }
  const server = await serverWith(program, 12_000);
  const { store, packs } = await archived(server);
  for (let offset = 0; offset < 4_000; offset += 2) program.erase(users, offset, offset + 1);
  // One range with many packs between its records.
  program.erase(rare, 0, 4);
  await server.follow(program);
  let headWrites = 0;
  store.intercept = ({ method }, carryOut) => {
    if (method === "swap") headWrites += 1;
    return Promise.resolve(carryOut());
  };
  await backUp(store, server);
  const replaced = packs.map(keyOf).filter((key) => !store.objects.has(key));
  assert.ok(replaced.length >= 20 && replaced.length < packs.length);
  assert.deepEqual(store.wholePacks, replaced);
  assert.ok(headWrites < 15, `${headWrites} writes of head`);
  for (const value of [valueAt(users, 0), valueAt(users, 3_998), valueAt(rare, 3)]) {
    assert.deepEqual(keysWith(store, value), []);
  }
  assert.equal(keysWith(store, valueAt(users, 3_999)).length, 1);
});
