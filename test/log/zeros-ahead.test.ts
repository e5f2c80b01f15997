/** Zeros ahead of the last frame: where they are, and that they hide no loss. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import type { Log, LogOptions } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { ManualClock } from "./manual-clock.ts";
import { appendBatch, DIRECTORY, openOn, prepare, readAll } from "./workload.ts";

const SEGMENT = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
const OPTIONS = { segmentBytesMax: 1024 * 1024 };
const GROUPS = limits.zerosAfterGroups + 4;

interface Busy {
  readonly disk: FaultDisk;
  readonly log: Log;
  readonly clock: ManualClock;
}

async function append(log: Log, groups: number, bytes = 300): Promise<void> {
  for (let n = 0; n < groups; n++) {
    appendBatch(log, [`${log.nextOffset} `.padEnd(bytes, "x")]);
    await log.sync();
  }
}

/** A log in the middle of a burst of small groups. */
async function busy(options: Partial<LogOptions> = {}, capacityBytes?: number): Promise<Busy> {
  const disk = new FaultDisk({ random: seededRandom(1), capacityBytes });
  const clock = new ManualClock();
  await prepare(disk);
  const log = await openOn(disk, { ...OPTIONS, clock, ...options });
  await append(log, GROUPS);
  return { disk, log, clock };
}

function zeroBytes({ disk, log }: Busy): number {
  const files = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  const sizes = files.map((name) => disk.medium.bytes(`${DIRECTORY}/${name}`, "durable").length);
  return sizes.reduce((sum, size) => sum + size) - log.entries.sizeBytes;
}

function durableWrites({ calls }: FaultDisk): number {
  return calls.filter(({ kind }) => kind === "durableWrite").length;
}

/** Appends a group and makes the synced mark cover it, while the zeros stay. */
async function appendMarked({ log, clock }: Busy): Promise<void> {
  await nextTurn();
  appendBatch(log, ["marked"]);
  const synced = log.sync();
  // The write has cancelled the idle fence.
  clock.advance(limits.syncedMarkIntervalMs);
  await synced;
}

test("small groups in a row overwrite zeros, which are no part of the log's size", async () => {
  const state = await busy();
  assert.equal(durableWrites(state.disk), GROUPS - limits.zerosAfterGroups);
  assert.ok(
    zeroBytes(state) > 0 && state.log.entries.sizeBytes < GROUPS * 600,
    `${zeroBytes(state)} zeros`,
  );
  const again = await openOn(state.disk.crash({ keep: "none" }), OPTIONS);
  assert.deepEqual(again.repairs.recovery.damage, []);
  assert.equal(again.entries.sizeBytes, state.log.entries.sizeBytes);
  assert.equal((await readAll(again)).values.length, GROUPS);
});

describe("the size of a preallocation follows the speed of the disk", () => {
  /** The most zeros during a new series of groups, in which each fsync takes `syncMs`. */
  async function mostZeroBytes(syncMs: number): Promise<number> {
    const state = await busy({ segmentBytesMax: 16 * limits.zerosBytesMax });
    const { disk, log, clock } = state;
    await append(log, 1, limits.zerosBytesMin);
    disk.onCall = ({ kind, path }) => {
      if (kind === "sync" && path.endsWith(".log")) queueMicrotask(() => clock.advance(syncMs));
    };
    let mostBytes = 0;
    for (let n = 0; n < 4 * GROUPS; n++) {
      await append(log, 1, limits.zerosGroupBytesMax / 2);
      mostBytes = Math.max(mostBytes, zeroBytes(state));
    }
    return mostBytes;
  }

  test("a slow disk gets the smallest", async () => {
    assert.equal(await mostZeroBytes(2 * limits.zerosWriteMs), limits.zerosBytesMin);
  });

  test("a fast disk gets the largest", async () => {
    assert.equal(await mostZeroBytes(1), limits.zerosBytesMax);
  });
});

describe("the zeros are cut durably, and their descriptor is closed", () => {
  const ends: Record<string, (state: Busy) => Promise<unknown>> = {
    "when the log is idle": ({ clock }) => {
      clock.advance(limits.idleFenceDelayMs);
      return nextTurn();
    },
    "at a stop": ({ log }) => log.close(),
    "at a truncation": ({ log }) => log.truncation.removeFrom(log.lastIndex + 1),
    "before the next segment": ({ log }) => append(log, 1, OPTIONS.segmentBytesMax),
  };
  for (const [when, end] of Object.entries(ends)) {
    test(when, async () => {
      const state = await busy();
      await nextTurn();
      await end(state);
      assert.equal(zeroBytes(state), 0);
      const open = state.disk.openFiles.filter((path) => path.endsWith(".log"));
      // One for appends, and one with which the start has read the segment.
      assert.ok(open.length <= 2, open.join(" "));
    });
  }
});

test("no zeros are written with relaxed fsync, near the reserve, or for large groups", async () => {
  const relaxed = await busy({ fsync: false });
  const nearlyFull = await busy({}, OPTIONS.segmentBytesMax + limits.zerosBytesMax);
  const large = await busy();
  await large.log.truncation.removeFrom(large.log.lastIndex + 1);
  await append(large.log, GROUPS, limits.zerosGroupBytesMax);
  for (const { disk, log } of [relaxed, nearlyFull, large]) {
    assert.equal(disk.medium.bytes(SEGMENT).length, log.entries.sizeBytes);
  }
});

test("appends succeed if the zeros do not fit, or if no descriptor is left", async () => {
  const state = await busy();
  const { disk, log } = state;
  await log.truncation.removeFrom(log.lastIndex + 1);
  disk.capacityBytes = disk.usedBytes + 5 * limits.diskPageBytes;
  await append(log, GROUPS);
  assert.equal(zeroBytes(state), 0);
  disk.capacityBytes = Infinity;
  disk.openFilesMax = disk.openFiles.length;
  await append(log, GROUPS);
  assert.equal(zeroBytes(state), 0);
  assert.equal((await openOn(disk.crash({ keep: "none" }), OPTIONS)).nextOffset, 3 * GROUPS);
});

for (const kind of ["durableWrite", "sync"] as const) {
  for (const error of ["ENOSPC", "EIO"] as const) {
    test(`${error} in the ${kind} step of an overwrite ends the log`, async () => {
      const { disk, log } = await busy();
      disk.inject({ kind }, { error });
      await assert.rejects(append(log, 1), { code: "STORAGE_FAILED" });
      await assert.rejects(append(log, 1), { code: "STORAGE_FAILED" });
      await log.close();
      assert.deepEqual(disk.openFiles, []);
    });
  }
}

describe("with zeros ahead, recovery reports as damage", () => {
  /** Each loses the record at the offset `GROUPS`. */
  const losses: Record<string, (state: Busy) => Promise<void>> = {
    "a lost write before a fence": async ({ disk, log }) => {
      disk.inject({ kind: "durableWrite" }, { forget: true });
      await append(log, 2);
    },
    "a misdirected write before a fence": async ({ disk, log }) => {
      disk.inject(
        { kind: "durableWrite" },
        { misdirect: { position: log.entries.sizeBytes + 8192 } },
      );
      await append(log, 2);
    },
    "a changed bit before a fence": async ({ disk, log }) => {
      disk.inject({ kind: "durableWrite" }, { flipBit: 8 * 200 });
      await append(log, 2);
    },
    "a lost last write below the synced mark": async (state) => {
      state.disk.inject({ kind: "durableWrite" }, { forget: true });
      await appendMarked(state);
    },
    "a tail below the synced mark that reads as zeros": async (state) => {
      const { sizeBytes } = state.log.entries;
      await appendMarked(state);
      state.disk.medium.overwrite(SEGMENT, sizeBytes, new Uint8Array(4096));
    },
    "a file that ends below the synced mark": async (state) => {
      const { sizeBytes } = state.log.entries;
      await appendMarked(state);
      state.disk.medium.resize(SEGMENT, sizeBytes);
    },
  };
  for (const [what, lose] of Object.entries(losses)) {
    test(what, async () => {
      const state = await busy();
      await lose(state);
      assert.ok(zeroBytes(state) !== 0, "the file has its zeros, unless it was shortened");
      const again = await openOn(state.disk.crash({ keep: "none" }), OPTIONS);
      const lost = again.repairs.recovery.damage.map(({ fromOffset, toOffset }) => [
        fromOffset,
        toOffset,
      ]);
      assert.deepEqual(lost, [[GROUPS, GROUPS + 1]]);
      assert.equal(again.nextOffset, state.log.nextOffset, "no offset is used twice");
    });
  }
});

test("a lost write that neither a fence nor the mark confirms is reported as torn", async () => {
  const { disk, log } = await busy();
  disk.inject({ kind: "durableWrite" }, { forget: true });
  await append(log, 1);
  const again = await openOn(disk.crash({ keep: "none" }), OPTIONS);
  assert.notEqual(again.repairs.recovery.tornBytes, 0);
});

test("an unreadable page among the zeros is not taken for a torn write", async () => {
  const { disk, log } = await busy();
  const next = disk.crash({ keep: "none" });
  const touching = log.entries.sizeBytes + 2 * limits.diskPageBytes;
  next.inject({ kind: "read", path: ".log", touching, always: true }, { error: "EIO" });
  await assert.rejects(openOn(next, OPTIONS), { code: "STORAGE_FAILED" });
});
