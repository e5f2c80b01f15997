/** In a short pause, the log saves only its synced mark. The zeros stay, and no fence follows the last group. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import { FENCE_BYTES, type Log } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { CRASHES } from "./crash-points.ts";
import { ONE_SEGMENT, readEach, SEGMENT } from "./damage.ts";
import { ManualClock } from "./manual-clock.ts";
import { appendBatch, DIRECTORY, openOn, prepare } from "./workload.ts";

const PATH = `${SEGMENT}.log`;
const STATE = `${DIRECTORY}/raft.state`;
const MARK_AT = 16_384;
const COMMIT_INDEX_AT = MARK_AT + 56;
const GROUPS_FOR_ZEROS = limits.zerosAfterGroups + 2;

class PausingLog {
  readonly disk = new FaultDisk({ random: seededRandom(1) });
  readonly clock = new ManualClock();
  readonly acknowledged: string[] = [];
  log!: Log;

  /** Each group is followed by a short pause. */
  static async after(groups: number, fsync = true): Promise<PausingLog> {
    const rig = new PausingLog();
    await prepare(rig.disk);
    rig.log = await openOn(rig.disk, { ...ONE_SEGMENT, clock: rig.clock, fsync });
    for (let n = 0; n < groups; n++) await rig.appendAndPause();
    return rig;
  }

  get zeroBytes(): number {
    return this.disk.medium.bytes(PATH, "durable").length - this.log.entries.sizeBytes;
  }

  async append(entries = 1): Promise<void> {
    const values = Array.from({ length: entries }, (_, at) => `value ${this.log.nextOffset + at}`);
    for (const value of values) appendBatch(this.log, [value]);
    await this.log.sync();
    this.acknowledged.push(...values);
  }

  async pause(ms: number = limits.idleFenceMs): Promise<void> {
    // The appender sets its timer a few microtasks after the acknowledgement.
    await nextTurn();
    this.clock.advance(ms);
    await nextTurn();
  }

  async appendAndPause(entries = 1): Promise<void> {
    await this.append(entries);
    await this.pause();
  }

  /** The calls that `work` causes, each with the extension of its file. */
  async callsOf(work: () => Promise<unknown>): Promise<string[]> {
    const { callCount } = this.disk;
    await work();
    const calls = this.disk.calls.slice(callCount);
    return calls.map(({ kind, path }) => `${kind} ${/\.(\w+)/.exec(path)?.[1]}`);
  }
}

test("a group and a short pause take one fsync each, and keep using the zeros", async () => {
  const rig = await PausingLog.after(GROUPS_FOR_ZEROS);
  for (let n = 0; n < 10; n++) {
    assert.deepEqual(await rig.callsOf(() => rig.append()), ["durableWrite log", "sync log"]);
    assert.deepEqual(await rig.callsOf(() => rig.pause()), ["write state", "sync state"]);
    assert.deepEqual(await rig.callsOf(() => rig.pause(limits.idleFenceDelayMs / 2)), []);
  }
});

test("a long pause cuts the zeros, and stores the commit index in a fence", async () => {
  const rig = await PausingLog.after(GROUPS_FOR_ZEROS);
  const { log } = rig;
  const { sizeBytes } = log.entries;
  log.setCommitIndex(log.lastIndex);
  await rig.pause(limits.idleFenceDelayMs - limits.idleFenceMs - 1);
  assert.ok(rig.zeroBytes > 0);
  await rig.pause(1);
  assert.deepEqual([rig.zeroBytes, log.entries.sizeBytes], [0, sizeBytes + FENCE_BYTES]);
  assert.equal((await openOn(rig.disk.clone(), ONE_SEGMENT)).commitIndex, log.lastIndex);
  assert.deepEqual(await rig.callsOf(() => rig.pause(10 * limits.idleFenceDelayMs)), []);
});

describe("the commit index after a short pause", () => {
  async function committedLog(): Promise<PausingLog> {
    const rig = await PausingLog.after(GROUPS_FOR_ZEROS);
    await rig.append(3);
    rig.log.setCommitIndex(rig.log.lastIndex - 1);
    await rig.pause();
    assert.ok(rig.zeroBytes > 0, "no idle fence is written yet");
    return rig;
  }

  test("survives a crash", async () => {
    const { log, disk } = await committedLog();
    assert.equal((await openOn(disk.clone(), ONE_SEGMENT)).commitIndex, log.lastIndex - 1);
  });

  test("is ignored if its checksum fails, and the mark still counts", async () => {
    const { log, disk } = await committedLog();
    const copy = disk.clone();
    copy.medium.overwrite(STATE, COMMIT_INDEX_AT, Uint8Array.of(1));
    copy.medium.overwrite(PATH, log.entries.sizeBytes - 1, Uint8Array.of(0xff));
    const reopened = await openOn(copy, ONE_SEGMENT);
    assert.deepEqual([reopened.commitIndex, reopened.repairs.damage.length], [0, 1]);
  });
});

describe("a commit index that rises after the idle fence", () => {
  const MARK_CALLS = ["write state", "sync state"];

  async function fencedLog(fsync = true): Promise<PausingLog> {
    const rig = await PausingLog.after(2, fsync);
    await rig.pause(limits.idleFenceDelayMs);
    return rig;
  }

  async function reopen(rig: PausingLog): Promise<Log> {
    return (rig.log = await openOn(rig.disk, { ...ONE_SEGMENT, clock: rig.clock }));
  }

  async function afterPowerFailure({ disk }: PausingLog): Promise<Log> {
    return openOn(disk.clone().crash({ keep: "none" }), ONE_SEGMENT);
  }

  test("is stored with one fsync", async () => {
    const rig = await fencedLog();
    for (const index of [1, 2]) {
      rig.log.setCommitIndex(index);
      assert.deepEqual(await rig.callsOf(() => rig.pause()), MARK_CALLS);
      assert.equal((await afterPowerFailure(rig)).commitIndex, index);
    }
    rig.log.setCommitIndex(2);
    assert.deepEqual(await rig.callsOf(() => rig.pause(10 * limits.idleFenceDelayMs)), []);
  });

  test("is written without an fsync if fsync is relaxed", async () => {
    const rig = await fencedLog(false);
    rig.log.setCommitIndex(2);
    assert.deepEqual(await rig.callsOf(() => rig.pause()), ["write state"]);
    assert.equal((await openOn(rig.disk.clone(), ONE_SEGMENT)).commitIndex, 2);
  });

  test("is stored if it rises during the fsync of that fence", async () => {
    const rig = await PausingLog.after(2);
    const sync = rig.disk.hold({ kind: "sync", path: /\.log$/ });
    await rig.pause(limits.idleFenceDelayMs);
    rig.log.setCommitIndex(2);
    sync.release();
    await rig.pause();
    assert.equal((await afterPowerFailure(rig)).commitIndex, 2);
  });

  test("needs no fsync of its own if an append follows", async () => {
    const rig = await fencedLog();
    rig.log.setCommitIndex(2);
    const calls = await rig.callsOf(() => rig.appendAndPause());
    assert.deepEqual(calls, ["write log", "sync log", ...MARK_CALLS]);
  });

  for (const [when, end] of [
    ["after a short pause", (rig: PausingLog) => rig.pause()],
    ["at the shutdown", (rig: PausingLog) => rig.log.close()],
  ] as const) {
    test(`is stored ${when} by a log that has had no append since a clean shutdown`, async () => {
      const rig = await fencedLog();
      await rig.log.close();
      (await reopen(rig)).setCommitIndex(2);
      await end(rig);
      assert.equal((await afterPowerFailure(rig)).commitIndex, 2);
    });
  }

  test("is stored again after a truncation has removed its fence", async () => {
    const rig = await PausingLog.after(2);
    rig.log.setCommitIndex(1);
    await rig.pause(limits.idleFenceDelayMs);
    await rig.log.truncation.removeFrom(2);
    await rig.pause();
    assert.equal((await afterPowerFailure(rig)).commitIndex, 1);
  });

  test("is stored when a full disk has room again, without retries in between", async () => {
    const rig = await fencedLog();
    rig.disk.inject({ kind: "write", path: /raft\.state/ }, { error: "ENOSPC" });
    rig.log.setCommitIndex(2);
    assert.deepEqual(await rig.callsOf(() => rig.pause()), ["write state"]);
    assert.deepEqual(await rig.callsOf(() => rig.pause()), []);
    await rig.pause(limits.freeBytesCheckIntervalMs);
    assert.equal((await afterPowerFailure(rig)).commitIndex, 2);
  });

  test("does not lower the mark of a log that has lost its end", async () => {
    const rig = await PausingLog.after(1);
    const { sizeBytes } = rig.log.entries;
    await rig.appendAndPause();
    const disk = rig.disk.clone();
    disk.medium.resize(PATH, sizeBytes);
    const clock = new ManualClock();
    (await openOn(disk, { ...ONE_SEGMENT, clock })).setCommitIndex(1);
    const markBytes = (): Uint8Array => disk.medium.bytes(STATE).slice(MARK_AT, COMMIT_INDEX_AT);
    const before = markBytes();
    clock.advance(limits.idleFenceMs);
    await nextTurn();
    assert.deepEqual(markBytes(), before);
  });

  test("is stored if a crash has left the mark behind the log", async () => {
    const rig = await PausingLog.after(1);
    await rig.append();
    const disk = rig.disk.clone();
    const clock = new ManualClock();
    (await openOn(disk, { ...ONE_SEGMENT, clock })).setCommitIndex(2);
    clock.advance(limits.idleFenceMs);
    await nextTurn();
    assert.equal((await openOn(disk.clone(), ONE_SEGMENT)).commitIndex, 2);
  });
});

test("a commit index that rises before the idle fence takes no fsync of its own", async () => {
  const rig = await PausingLog.after(1);
  rig.log.setCommitIndex(1);
  const calls = await rig.callsOf(async () => {
    for (let n = 0; n < 3; n++) await rig.pause(limits.idleFenceDelayMs);
  });
  assert.deepEqual(calls, ["write log", "sync log"]);
});

test("the first append after a long pause does not wait for the mark", async () => {
  const rig = await PausingLog.after(1);
  await rig.pause(10 * limits.syncedMarkIntervalMs);
  assert.deepEqual(await rig.callsOf(() => rig.append()), ["write log", "sync log"]);
});

test("without pauses, the mark still follows within its interval", async () => {
  const rig = await PausingLog.after(1);
  const stepMs = limits.idleFenceMs / 2;
  const calls = await rig.callsOf(async () => {
    for (let ms = 0; ms <= limits.syncedMarkIntervalMs; ms += stepMs) {
      await rig.append();
      await rig.pause(stepMs);
    }
  });
  assert.equal(calls.filter((call) => call === "sync state").length, 1);
});

test("with relaxed fsync, a short pause writes the fence", async () => {
  const { disk, log } = await PausingLog.after(1, false);
  const next = disk.crash({ keep: "none" });
  next.medium.flipBit(PATH, 8 * (log.entries.sizeBytes - FENCE_BYTES - 10));
  assert.deepEqual(await readEach(await openOn(next, ONE_SEGMENT)), [undefined]);
});

test("a failed fsync of the mark stops the log", async () => {
  const rig = await PausingLog.after(1);
  rig.disk.inject({ kind: "sync", path: /raft\.state/ }, { error: "EIO" });
  await rig.appendAndPause();
  await assert.rejects(rig.append(), { code: "STORAGE_FAILED" });
});

test("if the disk has no room for the mark, the log continues and saves it with the fence", async () => {
  const rig = await PausingLog.after(1);
  const full = rig.disk.inject({ kind: "write", path: /raft\.state/ }, { error: "ENOSPC" });
  await rig.appendAndPause();
  assert.deepEqual([full.hits, rig.log.failure], [1, undefined]);
  const calls = await rig.callsOf(() => rig.pause(limits.idleFenceDelayMs));
  assert.deepEqual(calls, ["write log", "sync log", "write state", "sync state"]);
});

for (const [where, groups] of [
  ["at the end of the file", 1],
  ["before zeros", GROUPS_FOR_ZEROS],
] as const) {
  describe(`after a short pause and a power failure, with the last group ${where}`, () => {
    /** The last group has three entries, between the positions `start` and `end`. */
    async function crashed() {
      const rig = await PausingLog.after(groups);
      const start = rig.log.entries.sizeBytes;
      await rig.append(3);
      const end = rig.log.entries.sizeBytes;
      await rig.pause();
      assert.equal(rig.log.entries.sizeBytes, end, "no fence follows");
      assert.equal(rig.zeroBytes > 0, groups === GROUPS_FOR_ZEROS);
      return { disk: rig.disk.crash({ keep: "none" }), values: rig.acknowledged, start, end };
    }

    test("an intact log has no damage", async () => {
      const { disk, values } = await crashed();
      const log = await openOn(disk, ONE_SEGMENT);
      assert.deepEqual([log.repairs.recovery.damage, await readEach(log)], [[], values]);
    });

    test("a flipped bit is never taken for a torn write", async () => {
      const { disk, values, start, end } = await crashed();
      for (let byte = start; byte < end; byte += 5) {
        const next = disk.clone();
        next.medium.flipBit(PATH, 8 * byte + (byte % 8));
        const found = await readEach(await openOn(next, ONE_SEGMENT));
        assert.deepEqual(
          found.map((value, at) => value ?? values[at]),
          values,
          `byte ${byte}`,
        );
      }
    });

    test("a damaged payload costs only its own entry", async () => {
      const { disk, values } = await crashed();
      const position = Buffer.from(disk.medium.bytes(PATH)).indexOf(`value ${groups}`);
      disk.medium.flipBit(PATH, 8 * position);
      const expected = values.map((value, at) => (at === groups ? undefined : value));
      assert.deepEqual(await readEach(await openOn(disk, ONE_SEGMENT)), expected);
    });

    test("a group that is zeroed or cut off is damage, and its offsets stay taken", async () => {
      const { disk, values, start, end } = await crashed();
      const shortened = disk.clone();
      shortened.medium.resize(PATH, start);
      disk.medium.overwrite(PATH, start, new Uint8Array(end - start));
      const expected = values.map((value, at) => (at < groups ? value : undefined));
      for (const each of [disk, shortened]) {
        const log = await openOn(each, ONE_SEGMENT);
        appendBatch(log, ["next"]);
        await log.sync();
        const again = await openOn(each.crash({ keep: "none" }), ONE_SEGMENT);
        assert.deepEqual(await readEach(again), [...expected, "next"]);
      }
    });
  });
}

test("powered off at every call of a short and a long pause: nothing is lost or damaged", async () => {
  const work = async (rig: PausingLog): Promise<void> => {
    await rig.appendAndPause();
    await rig.appendAndPause();
    await rig.pause(limits.idleFenceDelayMs);
    await rig.appendAndPause();
  };
  const whole = await PausingLog.after(GROUPS_FOR_ZEROS);
  const calls = await whole.callsOf(() => work(whole));
  assert.ok(calls.includes("truncate log"), calls.join());
  for (let at = 1; at < calls.length; at++) {
    const rig = await PausingLog.after(GROUPS_FOR_ZEROS);
    rig.disk.stopAfter(rig.disk.callCount + at);
    await Promise.race([work(rig), rig.disk.stopped]);
    const values = [...rig.acknowledged];
    for (const crash of CRASHES) {
      const log = await openOn(rig.disk.crash(crash), ONE_SEGMENT);
      const what = `call ${at}, ${JSON.stringify(crash)}`;
      assert.deepEqual(log.repairs.recovery.damage, [], what);
      assert.deepEqual((await readEach(log)).slice(0, values.length), values, what);
    }
  }
});
