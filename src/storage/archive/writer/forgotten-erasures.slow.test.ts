/** Backups and restores of a log that forgets erasures. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Server, valueAt } from "../../../../test/archive/log-program.ts";
import type { Program } from "../../../../test/archive/log-program.ts";
import { keysWith, ORDERS, orders, serverOf, viewOf } from "../../../../test/archive/writer-rig.ts";
import { silentObserver, SPARSE_LEVEL } from "#base";
import type { Observer } from "#base";
import { DEFAULT_PARTITION, REMOVALS_MAX } from "#storage/log";
import { rebuildHead } from "../catalog/rebuild.ts";
import { headErasuresMax } from "../limits.ts";
import { appendLaterErasures } from "../restore/later-erasures.ts";
import { planRestore } from "../restore/plan.ts";
import { restoreLog } from "../restore/restore.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { runBackup, runOneTimeBackup } from "./backup.ts";

const SECRET = valueAt(DEFAULT_PARTITION, 1);

/** A permanent record, and three of `default`. */
function withSecret(): Program {
  const program = orders(1);
  program.raiseLevel(SPARSE_LEVEL);
  for (let at = 0; at < 3; at++) program.append(DEFAULT_PARTITION);
  return program;
}

/** Erases the secret and forgets that, within one segment. Further segments follow. */
function eraseAndForget(program: Program): Program {
  program.erase(DEFAULT_PARTITION, 1, 2);
  program.removeBefore(DEFAULT_PARTITION, 3);
  program.putRanges([], program.erasures);
  for (let at = 0; at < 60; at++) program.append(DEFAULT_PARTITION);
  program.removeBefore(DEFAULT_PARTITION, 63);
  return program;
}

/** Resolves with the indexes that the run has warned of. */
async function backUp(store: MemoryStore, server: Server): Promise<number[]> {
  const warned: number[] = [];
  await runBackup({ store, source: server.source(), onMissedErasures: (at) => warned.push(at) });
  return warned;
}

test("a backup that has missed a forgotten erasure says so, and a new one has no content", async () => {
  const program = withSecret();
  const server = await serverOf(program);
  const store = new MemoryStore();
  await backUp(store, server);
  const end = program.lastIndex + 1;
  await (await server.follow(eraseAndForget(program))).clean();
  assert.deepEqual(await backUp(store, server), [end]);
  assert.notDeepEqual(keysWith(store, SECRET), []);
  const fresh = new MemoryStore();
  assert.deepEqual([await backUp(fresh, server), keysWith(fresh, SECRET)], [[], []]);
});

test("a backup reports a gap if a merge has dropped an erasure below the log start", async () => {
  const program = orders(0);
  program.raiseLevel(SPARSE_LEVEL);
  for (let at = 0; at < 3; at++) program.append(DEFAULT_PARTITION);
  const server = await serverOf(program);
  const store = new MemoryStore();
  await backUp(store, server);
  program.erase(DEFAULT_PARTITION, 1, 2);
  const erasureIndex = program.lastIndex;
  program.append(ORDERS);
  for (let at = 0; at < 3; at++) program.append(DEFAULT_PARTITION);
  program.removeBefore(DEFAULT_PARTITION, 6);
  program.moveLogStart();
  for (let at = 0; at < 60; at++) program.append(DEFAULT_PARTITION);
  program.removeBefore(DEFAULT_PARTITION, 66);
  await (await server.follow(program)).clean();
  const { gaps } = await runBackup({ store, source: server.source() });
  const { packs } = await viewOf(store);
  assert.ok(
    packs.some(({ before }) => before.index === erasureIndex),
    "no pack is missing",
  );
  assert.notDeepEqual(keysWith(store, SECRET), []);
  assert.deepEqual(gaps, [{ fromIndex: erasureIndex, toIndex: erasureIndex }]);
});

test("a backup that gets the entry of a forgotten erasure applies it, also to an earlier restore", async () => {
  const program = withSecret();
  const server = await serverOf(program);
  const store = new MemoryStore();
  await backUp(store, server);
  const target = { kind: "index", index: program.lastIndex } as const;
  await server.follow(eraseAndForget(program));
  assert.deepEqual([await backUp(store, server), keysWith(store, SECRET)], [[], []]);
  const plan = await planRestore({ store, target });
  const { log } = await Server.open();
  await restoreLog({ store, plan, log });
  await log.saveHardState({ ...log.hardState, term: 2 });
  await appendLaterErasures({ store, plan, log, nowMs: 0 });
  const all = { from: 0, to: Infinity };
  assert.deepEqual(log.topics.erasures.within(DEFAULT_PARTITION, all), [{ from: 1, to: 2 }]);
});

test("forgetting a range that has since grown keeps the later records restorable", async () => {
  const program = withSecret();
  program.erase(DEFAULT_PARTITION, 1, 2);
  const finished = [...program.erasures];
  program.erase(DEFAULT_PARTITION, 2, 3);
  const server = await serverOf(program);
  const store = new MemoryStore();
  await backUp(store, server);
  program.append(DEFAULT_PARTITION);
  const { lastIndex: index } = program;
  program.removeBefore(DEFAULT_PARTITION, 4);
  program.putRanges([], finished);
  server.source().hold(index);
  await (await server.follow(program)).trim();
  await backUp(store, server);
  assert.equal(server.log.topics.erasures.forgotten.all[0]?.index, program.lastIndex);
  assert.equal((await planRestore({ store, target: { kind: "index", index } })).index, index);
  assert.deepEqual(keysWith(store, SECRET), []);
});

test("a restore warns if a sparse pack after its target lacks a forgotten erasure", async () => {
  const program = withSecret();
  const server = await serverOf(program);
  const store = new MemoryStore();
  await backUp(store, server);
  const target = { kind: "index", index: program.lastIndex } as const;
  await (await server.follow(eraseAndForget(program))).clean();
  await backUp(store, server);
  const plan = await planRestore({ store, target });
  const { log } = await Server.open();
  await restoreLog({ store, plan, log });
  const reasons: unknown[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (_level, _event, fields) => void reasons.push(fields?.["reason"]),
  };
  await appendLaterErasures({ store, plan, log, nowMs: 0, observer });
  assert.equal(reasons.length, 1);
  assert.match(String(reasons[0]), /erasures made after the restore target are no longer recorded/);
});

test("one segment can have more erasures than `head` has room for", async () => {
  const program = withSecret();
  const server = await Server.open({ segmentBytesMax: 64 * 1024 * 1024 });
  const store = new MemoryStore();
  await backUp(store, await server.follow(program));
  for (let first = 0; first <= 1.1 * headErasuresMax; first += REMOVALS_MAX) {
    const { topicId, partition } = ORDERS;
    const ranges = Array.from({ length: REMOVALS_MAX }, (_, at) => {
      return { topicId, partition, from: 2 * (first + at), to: 2 * (first + at) + 1 };
    });
    program.putRanges(ranges);
    program.putRanges([], ranges);
  }
  await backUp(store, await server.follow(program));
  assert.deepEqual(keysWith(store, valueAt(ORDERS, 0)), []);
  await runOneTimeBackup({ source: server.source(), output: new MemoryStore() });
  store.objects.delete("head");
  await rebuildHead({ store });
  assert.ok((await viewOf(store)).head.erasures.length >= headErasuresMax / 2);
});
