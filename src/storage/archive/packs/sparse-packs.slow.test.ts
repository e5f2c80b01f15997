/** Backups, the continuous archive and restores of a log with sparse segments. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { restored } from "../../../../test/archive/archives.ts";
import { type Program, Server, START_MS, valueAt } from "../../../../test/archive/log-program.ts";
import {
  assertRestores,
  keysWith,
  ORDERS,
  orders,
  serverOf,
  viewOf,
} from "../../../../test/archive/writer-rig.ts";
import { leader, Rig } from "../../../../test/archive/writing-server.ts";
import { below, seededRandom, SPARSE_LEVEL } from "#base";
import { DEFAULT_PARTITION, encodeFrames, skipBetween } from "#storage/log";
import { clockErrorMsMin } from "../../log/limits.ts";
import { Catalog, commandPorts, emptyState } from "../catalog/catalog.ts";
import { rebuildHead } from "../catalog/rebuild.ts";
import { describeArchive, givenUpIn, planRestore } from "../restore/plan.ts";
import { restoreLog } from "../restore/restore.ts";
import { verifyArchive } from "../restore/verify.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { runBackup, runOneTimeBackup } from "../writer/backup.ts";
import { PackBuilder } from "./pack.ts";
import { isSparse, keyOf, type Row } from "./row.ts";
import type { BackupSource } from "./source.ts";
import { receivePack } from "./stream.ts";

const END = { kind: "end" } as const;

/** One permanent record in `ORDERS`. */
function pinned(): Program {
  const program = orders(1);
  program.raiseLevel(SPARSE_LEVEL);
  return program;
}

/** Records of `default`, with a permanent one after every `every`. */
function traffic(program: Program, count: number, every = Infinity): Program {
  for (let at = 1; at <= count; at++) {
    program.append(DEFAULT_PARTITION);
    if (at % every === 0) program.append(ORDERS);
  }
  return program;
}

async function expire(server: Server, program: Program): Promise<void> {
  program.removeBefore(DEFAULT_PARTITION, program.partitionsAt()[0]?.next ?? 0);
  await (await server.follow(program)).clean();
}

/** As `proglog backup` sees a server. `beforePack` can change the log between two requests. */
function remote(server: Server, beforePack?: (from: number) => Promise<void>): BackupSource {
  return {
    barrier: () => server.source().barrier(),
    cursorAt: (index) => server.source().cursorAt(index),
    newState: () => server.source().newState(),
    pack: async (from, last, options) => {
      await beforePack?.(from);
      return receivePack(server.source().stream(from, last), from, options);
    },
  };
}

for (const [name, sourceOf] of [
  ["own log", (server: Server): BackupSource => server.source()],
  ["stream", remote],
] as const) {
  describe(`a backup from the ${name}`, () => {
    const backUp = (store: MemoryStore, server: Server) =>
      runBackup({ store, source: sourceOf(server) });

    test("and its restore follow the live records, not the traffic", async () => {
      const costs = [];
      for (const count of [100, 1_000]) {
        const program = traffic(pinned(), count);
        const store = new MemoryStore();
        const server = await serverOf(program);
        await expire(server, program);
        const { totalBytes, packs } = await backUp(store, server);
        await assertRestores(store, program);
        await verifyArchive({ store });
        const { log } = await restored(store, END);
        assert.ok(totalBytes < 12_000 && log.entries.sizeBytes < 12_000, `${totalBytes} bytes`);
        costs.push(packs);
      }
      assert.deepEqual(costs, [3, 3]);
    });

    test("continues wherever its last run ended in what is sparse since", async () => {
      const program = traffic(pinned(), 60, 5);
      for (let end = 4; end < 14; end++) {
        const server = await Server.open();
        const store = new MemoryStore();
        const own = traffic(pinned(), 60, 5);
        await backUp(store, await server.follow(own, end));
        await expire(server, own);
        assert.deepEqual((await backUp(store, server)).gaps, []);
        const { packs } = await viewOf(store);
        assert.ok(packs.some((row) => isSparse(row) && row.before.index === end + 1));
        await assertRestores(store, own);
        await assertRestores(store, program, end);
        await verifyArchive({ store });
      }
    });

    test("has every earlier run and no erased record, for random entries", async () => {
      let sparse = 0;
      for (let seed = 1; seed <= 4; seed++) {
        const random = seededRandom(seed);
        const program = pinned();
        const server = await Server.open();
        const store = new MemoryStore();
        const ends: number[] = [];
        for (let run = 0; run < 4; run++) {
          program.grow(random, 20 + below(random, 100));
          await (await server.follow(program)).log.retention.reclaim.run();
          ends.push((await backUp(store, server)).lastIndex);
        }
        sparse += (await viewOf(store)).packs.filter(isSparse).length;
        for (const end of ends) await assertRestores(store, program, end);
        await verifyArchive({ store });
      }
      assert.ok(sparse > 4, `${sparse} sparse packs`);
    });
  });
}

describe("a backup across skips", () => {
  /** A backup of 20 entries, and a server that has merged them with many later ones. */
  async function behind(meanwhile?: (program: Program) => void) {
    const program = traffic(pinned(), 16);
    const store = new MemoryStore();
    const server = await serverOf(program);
    await runBackup({ store, source: remote(server) });
    meanwhile?.(program);
    await expire(server, traffic(program, 100));
    return { program, store, server };
  }

  test("rejects a target between the ends of a sparse pack, and names the nearest ones", async () => {
    const { program, store, server } = await behind();
    await runBackup({ store, source: remote(server) });
    const { lastIndex } = program;
    const message = new RegExp(`were merged.*\\(index 20\\) and .*\\(index ${lastIndex}\\)$`);
    for (const target of [
      { kind: "index", index: 21 },
      { kind: "time", timeMs: program.timeOf(20) + 1 },
      { kind: "time", timeMs: program.timeOf(50) },
    ] as const) {
      await assert.rejects(planRestore({ store, target }), { code: "INVALID_ARGUMENT", message });
    }
    const target = { kind: "time", timeMs: program.timeOf(20) } as const;
    assert.equal((await planRestore({ store, target })).index, 20);
    const { restorable } = await describeArchive({ store });
    const ends = restorable.flatMap(({ first, last }) => [first.index, last.index]);
    assert.deepEqual(ends, [1, 20, lastIndex, lastIndex]);
  });

  test("applies an erasure whose entry is skipped, also after a rebuild of head", async () => {
    const { store, server } = await behind((program) => program.erase(DEFAULT_PARTITION, 3, 4));
    const secret = valueAt(DEFAULT_PARTITION, 3);
    assert.equal(keysWith(store, secret).length, 1);
    await runBackup({ store, source: remote(server) });
    assert.deepEqual(keysWith(store, secret), []);
    store.objects.delete("head");
    await rebuildHead({ store });
    assert.equal((await viewOf(store)).erasures.length, 1);
  });

  test("rejects a log with another term or other offsets at its end", async () => {
    const { store } = await behind();
    const changes = [
      (program: Program): void => program.newTerm(),
      (program: Program): void => {
        program.append(DEFAULT_PARTITION, 17);
        program.append(ORDERS);
      },
    ];
    for (const change of changes) {
      const program = pinned();
      change(program);
      const other = await serverOf(traffic(program, 100));
      await expire(other, program);
      await assert.rejects(runBackup({ store, source: remote(other) }), {
        code: "CONFIGURATION",
        message: /is not a continuation of the archive/,
      });
    }
  });

  test("fails if its last pack is lost, which has the only state there", async () => {
    const { store, server } = await behind();
    store.objects.delete(store.keys("packs/").at(-1) ?? "");
    const run = runBackup({ store, source: remote(server) });
    await assert.rejects(run, {
      code: "DATA_LOSS",
      message: /no readable object that ends just before the entry/,
    });
  });

  test("continues after a merge between two packs, also into a tar file", async () => {
    for (const isOneTime of [false, true]) {
      const program = traffic(pinned(), 100, 10);
      const store = new MemoryStore();
      const server = await serverOf(program);
      let requests = 0;
      const source = remote(server, async () => {
        if (++requests === 3) await expire(server, program);
      });
      await (isOneTime
        ? runOneTimeBackup({ output: store, source })
        : runBackup({ store, source }));
      assert.deepEqual((await viewOf(store)).packs.slice(0, 3).map(isSparse), [false, false, true]);
      await assertRestores(store, program);
    }
  });

  test("becomes sparse at a merge between two reads of one pack", async () => {
    const program = pinned();
    for (let at = 0; at < 300; at++) program.append(DEFAULT_PARTITION, 100);
    const server = await (await Server.open({ segmentBytesMax: 1_200_000 })).follow(program);
    async function* chunks(): AsyncGenerator<Uint8Array> {
      let count = 0;
      for await (const chunk of server.source().stream(1, program.lastIndex)) {
        if (++count === 4) await expire(server, program);
        yield chunk;
      }
    }
    const { facts } = await receivePack(chunks(), 1);
    assert.ok(isSparse(facts) && facts.batchBytes > 100_000);
    assert.equal(facts.requiredCommitIndex, program.lastIndex);
  });
});

describe("a restore of sparse packs", () => {
  /** Packs of ten entries each, of which the last nine are skipped. Entries are `stepMs` apart. */
  async function manySmall({ isLost = false, stepMs = 1 } = {}) {
    const program = pinned();
    const store = new MemoryStore();
    program.removeBefore(ORDERS, 1);
    const first = program.lastIndex + 1;
    for (let at = 0; at < 200; at++) program.newProducer();
    for (const [at, entry] of program.entries.entries()) {
      program.entries[at] = { ...entry, appendedAt: START_MS + at * stepMs };
    }
    const server = await serverOf(program);
    const { committed } = server.log.entries;
    const ports = commandPorts({ store });
    const catalog = new Catalog(
      ports,
      emptyState("backup", "ab".repeat(16), ports.random),
      undefined,
    );
    const stateAt = (index: number) => committed.stateAt(index, server.source().newState());
    const upload = async (from: number, next: number): Promise<Row> => {
      const builder = await PackBuilder.after(await stateAt(from));
      const start = await committed.cursorAt(from + 1);
      const end = await committed.cursorAt(next);
      const skip = skipBetween(start, end, {
        requiredCommitIndex: 1,
        isLost: isLost && from === first,
      });
      const frames = encodeFrames([...(await committed.read(from, from)), skip]);
      builder.add(frames);
      return catalog.upload(await builder.finish(0, () => [frames.bytes], await stateAt(next)));
    };
    const packs = [await catalog.upload(await server.source().pack(1, first - 1))];
    for (let from = first; from <= program.lastIndex; from += 10) {
      packs.push(await upload(from, from + 10));
    }
    await catalog.update(() => ({ packs }));
    return { program, store, first, catalog, upload };
  }

  test("makes one piece of many small ones, and can end at each", async () => {
    const { program, store, first } = await manySmall();
    const { log, producers } = await restored(store, END);
    await program.check(log, producers, program.lastIndex);
    assert.equal(log.entries.segmentCount, 3);
    await assertRestores(store, program, first + 29);
  });

  test("lets no piece span more than a year", async () => {
    const { store } = await manySmall({ stepMs: clockErrorMsMin / 100 });
    assert.equal((await restored(store, END)).log.entries.segmentCount, 4);
  });

  test("continues inside a pack that has replaced those it was reading", async () => {
    const { program, store, first, catalog, upload } = await manySmall();
    const plan = await planRestore({ store, target: END });
    const { packs } = catalog;
    const merged = await upload(first, first + 150);
    await catalog.update(() => ({ packs: packs.toSpliced(1, 15, merged) }));
    for (const row of packs.slice(8, 16)) store.objects.delete(keyOf(row));
    const { log, producers } = await Server.open();
    await restoreLog({ store, plan, log });
    await program.check(log, producers, program.lastIndex);
    await verifyArchive({ store, view: plan.view });
  });

  test("names the entries that an operator has given up", async () => {
    const { store, first } = await manySmall({ isLost: true });
    const plan = await planRestore({ store, target: END });
    const expected = [{ fromIndex: first + 1, toIndex: first + 9 }];
    assert.deepEqual(await givenUpIn({ store }, plan), expected);
  });

  test("ends with an error on a disk that is full at any point", async () => {
    const { store } = await manySmall();
    const plan = await planRestore({ store, target: END });
    const neededBytes = (await restored(store, END)).disk.usedBytes;
    let failures = 0;
    for (let freeBytes = 0; freeBytes < neededBytes; freeBytes += 2_048) {
      const { log, disk } = await Server.open();
      disk.capacityBytes = disk.usedBytes + freeBytes;
      await restoreLog({ store, plan, log }).catch((error: unknown) => {
        assert.match(String(error), /the disk is full: this restore needs/);
        failures += 1;
      });
    }
    assert.ok(failures > 2);
  });
});

describe("the continuous archive of a sparse log", () => {
  const limits = { checkIntervalMs: 1_000 };

  test("begins with sparse packs, and continues with a tail", async (t) => {
    const program = traffic(pinned(), 200, 20);
    const server = await serverOf(program);
    await expire(server, program);
    const rig = await new Rig(t, server, { program }).lead();
    await rig.append(1).then(() => rig.catchUp());
    const { packs, tail } = await viewOf(rig.store);
    assert.ok(packs.some(isSparse) && tail.length > 0, "sparse packs and a tail");
    await assertRestores(rig.store, program);
  });

  for (const lost of [[0], [2], [2, 3], [0, 1, 3]]) {
    test(`replaces the lost packs ${lost.join(", ")} inside a sparse segment`, async (t) => {
      const rig = await leader(t, { program: traffic(pinned(), 150, 25), limits });
      const { program, server, store, time, events } = rig;
      const { packs } = await viewOf(store);
      await expire(server, program);
      await rig.catchUp();
      assert.ok(
        (server.source().segmentEnds(1)[0] ?? 0) > (packs[5]?.after.index ?? Infinity),
        "merged",
      );
      for (const at of lost) store.objects.delete(keyOf(packs[at] ?? assert.fail()));
      await time.until(
        () => events.includes("archive.repaired") && rig.writer.status.problem === null,
      );
      await verifyArchive({ store });
      await assertRestores(store, program);
      assert.ok((await viewOf(store)).packs.some(isSparse));
    });
  }

  for (const isLastLost of [false, true]) {
    test(`continues after its hold has ended${isLastLost ? ", without its last pack" : ""}`, async (t) => {
      const first = await leader(t, { program: traffic(pinned(), 50, 10) });
      await first.append(1).then(() => first.catchUp());
      await first.writer.close();
      const { program, store } = first;
      const server = await serverOf(traffic(program, 100, 10));
      await expire(server, program);
      if (isLastLost) store.objects.delete(store.keys("packs/").at(-1) ?? "");
      const rig = await new Rig(t, server, { program, peer: first, limits }).lead();
      if (isLastLost) await rig.time.until(() => rig.events.includes("archive.repaired"));
      assert.equal(rig.events.includes("archive.gap"), isLastLost);
      await verifyArchive({ store });
      await assertRestores(store, program);
    });
  }
});
