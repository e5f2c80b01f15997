/** Archives a random program from two logs with different segments, and restores it at many targets. */
import assert from "node:assert/strict";
import { describeArchive, planRestore, verifyArchive } from "../../src/storage/archive/index.ts";
import { readArchive } from "../../src/storage/archive/catalog/view.ts";
import { readObject } from "../../src/storage/archive/packs/stored.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { below, chance, seededRandom } from "../../src/base/index.ts";
import type { Entry } from "../../src/base/index.ts";
import { archiveTail, backUp, restored } from "./archives.ts";
import { Program, Server, valueAt, valuesIn } from "./log-program.ts";

export interface ModelCounts {
  restored: number;
  rejected: number;
}

export async function runRestoreModel(seed: number, targets: number): Promise<ModelCounts> {
  const random = seededRandom(seed);
  const isContinuous = seed % 2 === 1;
  // Without a hold, the logs delete and empty records before they are copied.
  const isHeld = seed % 4 >= 2;
  const retentionMs = !isContinuous && !isHeld && chance(random, 0.5) ? 600 : 0;
  const program = new Program();
  const store = new MemoryStore();
  const servers = [
    await Server.open({ segmentBytesMax: 1_000 + below(random, 3_000) }),
    await Server.open({ segmentBytesMax: 4_000 + below(random, 12_000) }),
  ];
  for (let round = 0; round < 4; round++) {
    program.grow(random, 10 + below(random, 70));
    const packsEnd = (await readArchive(store))?.head.packsEnd ?? 0;
    for (const server of servers) {
      if (isHeld) server.log.entries.committed.hold(packsEnd);
      await server.follow(program);
      if (chance(random, 0.8)) await server.clean();
    }
    const server = servers[below(random, 2)] as Server;
    if (isContinuous) {
      const ends = [1, 2, 3].map(() => program.grow(random, 1 + below(random, 12)).lastIndex);
      await archiveTail(store, server, program, ends);
    } else {
      await backUp(store, server, { retentionMs, nowMs: program.timeOf(program.lastIndex) });
    }
  }

  const view = (await readArchive(store)) ?? assert.fail("there is no archive");
  for (const [at, { before }] of view.packs.entries()) {
    const gapStart = view.packs[at - 1]?.after.index ?? Infinity;
    for (const each of program.erasures) {
      if (each.index >= gapStart && each.index < before.index) program.lostErasures.add(each);
    }
  }
  const { restorable, end } = await verifyArchive({ store });
  assert.deepEqual((await describeArchive({ store })).restorable, restorable);
  assert.equal(end?.index, program.lastIndex);
  assert.equal(restorable.at(-1)?.last.index, program.lastIndex, "the end is exact");
  if (isHeld) assert.equal(restorable[0]?.first.index, 1, "a hold keeps every index exact");
  if (isHeld) assert.equal(restorable.length, 1);
  if (!isContinuous) await assertErased(store, program);

  const edges = restorable.flatMap(({ first, last }) => [first.index, last.index]);
  const others = Array.from({ length: targets }, () => 1 + below(random, program.lastIndex));
  const counts = { restored: 0, rejected: 0 };
  for (const index of new Set([...edges, ...edges.map((each) => each - 1), ...others])) {
    const target = { kind: "index", index } as const;
    if (!restorable.some(({ first, last }) => first.index <= index && index <= last.index)) {
      await assert.rejects(planRestore({ store, target }), { code: "INVALID_ARGUMENT" });
      counts.rejected += 1;
      continue;
    }
    const timeMs = program.timeOf(index);
    const isLastOfTime = index === program.lastIndex || program.timeOf(index + 1) > timeMs;
    const { log, producers } = await restored(
      store,
      isLastOfTime ? { kind: "time", timeMs } : target,
    );
    await program.check(log, producers, index);
    await log.close();
    counts.restored += 1;
  }
  return counts;
}

/** After a run of a backup, no object has the content of an erased record. */
async function assertErased(store: MemoryStore, program: Program): Promise<void> {
  const { packs } = (await readArchive(store)) ?? assert.fail("there is no archive");
  assert.equal(store.keys("packs/").length, packs.length);
  const entries: Entry[] = [];
  for (const row of packs) {
    await readObject({ store }, row, { frames: (frames) => void entries.push(...frames.entries) });
  }
  const values = new Set(await valuesIn(entries));
  for (const erasure of program.erasures.filter((each) => !program.lostErasures.has(each))) {
    for (let offset = erasure.from; offset < erasure.to; offset++) {
      assert.ok(!values.has(valueAt(erasure, offset)), `${valueAt(erasure, offset)} is erased`);
    }
  }
}
