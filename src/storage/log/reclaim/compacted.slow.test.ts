/** Reclaiming, retention, erasure and repair in a partition with copies. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import {
  COMPACT,
  priceAt,
  PriceList,
  PRICES,
  segmentsWith,
} from "../../../../test/log/price-list.ts";
import { beginCopy, fillCopy, switchToCopy } from "../../../../test/log/rounds.ts";
import { openOn, prepare } from "../../../../test/log/workload.ts";
import { compactionOf, seededRandom } from "#base";
import type { TopicSettings } from "#base";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import { awaitsCopy } from "../read/awaited.ts";
import { emptiedTopics } from "../retention/topic-retention.ts";

const OPTIONS = { segmentBytesMax: 8_000 } satisfies Partial<LogOptions>;
const BOTH = { ...COMPACT, "cleanup.policy": "compact,delete" };
const HOUR_MS = 3_600_000;

async function newLog(options: Partial<LogOptions> = {}) {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  return { disk, log: await openOn(disk, { ...OPTIONS, ...options }) };
}

async function start(settings: TopicSettings = COMPACT, options: Partial<LogOptions> = {}) {
  const { disk, log } = await newLog(options);
  const prices = await PriceList.create(log, settings);
  const count = (offset: number): number => segmentsWith(disk, priceAt(offset)).length;
  return { disk, log, prices, count };
}

describe("the space of compacted records", () => {
  test("comes back from shared segments, also that of former copies", async () => {
    const { disk, log, prices, count } = await start();
    await prices.write("k", await prices.createTopic("kept"));
    await prices.write("z" + "ab".repeat(30));
    await prices.round();
    await prices.write("ab".repeat(30));
    await prices.round();
    await prices.endSegment();
    assert.equal(count(0), 3);
    const { sizeBytes } = log.entries;
    await prices.trim();
    await log.retention.reclaim.run();
    assert.equal(log.entries.firstIndex, 1);
    assert.ok(
      log.entries.sizeBytes < 0.2 * sizeBytes,
      `${log.entries.sizeBytes} of ${sizeBytes} bytes`,
    );
    assert.deepEqual([count(0), count(1), count(60), count(120)], [1, 0, 0, 1]);
    assert.deepEqual(await prices.read(), ["z0", "a119", "b120"]);
    const again = new PriceList(await openOn(disk.kill(), OPTIONS));
    assert.deepEqual(await again.read(), ["z0", "a119", "b120"]);
  });

  test("comes back by whole segments, up to the current copy", async () => {
    const { log, prices } = await start();
    for (const [at, keys] of ["z", ""].entries()) {
      await prices.write(keys + "ab".repeat(30));
      await prices.trim();
      const { firstIndex } = log.entries;
      await prices.round();
      await prices.endSegment();
      await prices.trim();
      assert.ok(
        log.entries.firstIndex > firstIndex + 40 && log.entries.segmentCount <= 3,
        `round ${at}`,
      );
      assert.deepEqual(await prices.read(), ["z0", `a${59 + 60 * at}`, `b${60 + 60 * at}`]);
    }
  });

  test("stays until the switch is committed, with both copies", async () => {
    const { log, prices, count } = await start();
    await prices.write("zab");
    await prices.round();
    await prices.write("ab".repeat(30));
    const before = await prices.read();
    await beginCopy(log, prices.put, PRICES);
    const step = await fillCopy(log, prices.put);
    await prices.endSegment();
    await prices.trim();
    await switchToCopy(log, prices.putUncommitted, step);
    await log.retention.reclaim.run();
    await log.retention.topics.findFirstNeededIndex();
    assert.equal(log.retention.planLogStart(prices.nowMs), undefined);
    assert.deepEqual(await prices.read(), before);
    assert.equal(count(62), 2);
    log.setCommitIndex(log.lastIndex);
    await log.retention.reclaim.run();
    assert.equal(count(30), 0);
    assert.deepEqual(await prices.read(), ["z0", "a61", "b62"]);
  });

  test("is not looked for in a copy that begins at a high offset", async () => {
    const { disk, log, prices } = await start();
    await prices.write("a".repeat(100));
    await prices.remove([await log.retention.topics.removalBefore(prices.partition, 100)]);
    await prices.write("abcdefghijklmnopqrst");
    await prices.endSegment();
    await prices.round();
    await prices.endSegment();
    const [original = "", copy = ""] = segmentsWith(disk, priceAt(100));
    const begun = new Set<string>();
    disk.onCall = ({ kind, path }) => {
      if (kind === "open" && path.includes(".log.")) {
        begun.add(path.replace(/\.\d+\.log.*/, ".log"));
      }
    };
    await log.retention.reclaim.run();
    assert.deepEqual([begun.has(original), begun.has(copy)], [true, false]);
  });
});

describe("retention", () => {
  async function pass(prices: PriceList): Promise<string[]> {
    await prices.remove(await prices.log.retention.planTopicRemovals(prices.nowMs));
    await prices.remove(await prices.log.retention.planBatchRemovals(prices.nowMs));
    return prices.read();
  }

  /** The clock of the log has been right for long enough. */
  async function settled(settings: TopicSettings) {
    const clock = new ManualClock();
    const started = await start(settings, { clock });
    const wait = (ms: number): void => {
      started.prices.nowMs += ms;
      clock.advance(started.prices.nowMs - clock.now());
    };
    return { ...started, wait };
  }

  for (const policy of ["compact,delete", "delete"]) {
    test(`by time counts from the append, not from the round, with ${policy}`, async () => {
      const { prices, wait } = await settled(COMPACT);
      for (const keys of ["ab", "cc", "dd"]) {
        await prices.write(keys);
        wait(HOUR_MS);
      }
      await prices.round();
      await prices.write("e");
      const limit = { "retention.ms": String(2.5 * HOUR_MS) };
      await prices.setSettings({ ...COMPACT, ...limit });
      assert.deepEqual(await pass(prices), ["a0", "b1", "c3", "d5", "e6"]);
      await prices.setSettings({ ...COMPACT, ...limit, "cleanup.policy": policy });
      for (const left of [["c3", "d5", "e6"], ["d5", "e6"], ["e6"], []]) {
        assert.deepEqual(await pass(prices), left);
        assert.equal(prices.partition.copy !== undefined, left.length > 1);
        wait(HOUR_MS);
      }
    });
  }

  test("by size counts the copy and the own batches, and nothing that was compacted", async () => {
    const { prices } = await settled(COMPACT);
    await prices.write("abcd" + "e".repeat(60));
    await prices.round();
    await prices.write("fgh");
    const batchBytes = prices.partition.ownBytes / 3;
    for (const count of [8, 6, 4, 3, 1]) {
      await prices.setSettings({ ...BOTH, "retention.bytes": String((count - 0.5) * batchBytes) });
      const all = ["a0", "b1", "c2", "d3", "e63", "f64", "g65", "h66"];
      assert.deepEqual(await pass(prices), all.slice(-count));
    }
  });

  test("by size keeps enough if the table has too many own bytes", async () => {
    const { log, prices } = await settled(COMPACT);
    await prices.write("abcd" + "e".repeat(60));
    await beginCopy(log, prices.put, PRICES);
    const step = await fillCopy(log, prices.put);
    await prices.write("fgh");
    const batchBytes = Math.round(prices.partition.appendedBytes / 67);
    const removedBytes = step.removedBytes - 2 * batchBytes;
    await switchToCopy(log, prices.put, { ...step, removedBytes });
    await prices.setSettings({ ...BOTH, "retention.bytes": String(Math.round(5.5 * batchBytes)) });
    assert.deepEqual(await pass(prices), ["c2", "d3", "e63", "f64", "g65", "h66"]);
  });

  test("does not delete a fully compacted topic as empty", async () => {
    const { log, prices } = await start({ ...COMPACT, "delete.when.empty": "true" });
    await prices.write("aa");
    await prices.round();
    assert.deepEqual(await emptiedTopics(log.committedTopics.table), []);
  });

  test("of all topics keeps the keys of a compacted one, unless it allows deletion", async () => {
    const { log, prices } = await start();
    await prices.write("aab");
    await prices.round();
    await prices.endSegment();
    await prices.write("c");
    await prices.endSegment();
    await prices.endSegment();
    /** The smallest cut that some limit causes. */
    const cut = async (settings: TopicSettings, cutIndex = 0) => {
      await prices.setSettings(settings);
      for (let bytesMax = log.entries.sizeBytes; bytesMax > 0; bytesMax -= 100) {
        const planned = await log.retention.planTotalCut({ bytesMax, cutIndex });
        if (planned !== undefined) return planned;
      }
      return assert.fail("no cut");
    };
    const kept = await cut(COMPACT);
    assert.deepEqual(kept.removals, []);
    // A setting that stops the rounds must not cost the present values of the keys.
    const invalid = { ...COMPACT, "segment.ms": "soon" };
    assert.equal(compactionOf(invalid).state, "invalid");
    assert.deepEqual((await cut(invalid)).removals, []);
    for (const settings of [BOTH, { "cleanup.policy": "compact" }, {}]) {
      const { removals } = await cut(settings);
      const { appendedBytes: removedBytes } = prices.partition.copy ?? assert.fail("no copy");
      assert.deepEqual(removals, [{ ...PRICES, offset: 3, removedBytes }]);
    }
    const { removals = [] } = await cut(BOTH, kept.index);
    assert.deepEqual(
      removals.map(({ offset }) => offset),
      [4],
    );
  });
});

describe("an erasure", () => {
  /** Offset 0 is among the originals and in three copies. Each is a small part of its segment. */
  async function copied(options?: Partial<LogOptions>) {
    const started = await start(COMPACT, options);
    const { prices, count } = started;
    const kept = await prices.createTopic("kept");
    await prices.write("sa");
    for (let round = 0; round < 3; round++) {
      await prices.write("x".repeat(round === 0 ? 40 : 20), kept);
      await prices.round({ batchBytes: 1_000 });
    }
    await started.log.retention.reclaim.run();
    assert.equal(count(0), 4);
    return started;
  }

  test("reaches the current copy and the former ones, and rewrites no other segment", async () => {
    const { disk, log, prices, count } = await copied();
    const wanted = new Set(segmentsWith(disk, priceAt(0)));
    const rewritten = new Set<string>();
    disk.onCall = ({ kind, path }) => {
      if (kind === "rename" && path.includes(".log")) {
        rewritten.add(path.replace(/\.\d+\.log.*/, ".log"));
      }
    };
    await prices.erase(0);
    assert.deepEqual(
      [await prices.read(), log.retention.reclaimStatus.pendingErasures],
      [["-0", "a1"], 1],
    );
    await log.retention.reclaim.run();
    assert.deepEqual([count(0), log.retention.reclaimStatus.pendingErasures], [0, 0]);
    assert.deepEqual(await prices.read(), ["-0", "a1"]);
    assert.deepEqual(rewritten, wanted);
  });

  test("reaches them after the topic was deleted, and a restart without indexes", async () => {
    const { disk, log, prices } = await copied();
    await prices.erase(0);
    await prices.deleteTopic();
    await log.close();
    const [, path = ""] = segmentsWith(disk, priceAt(0));
    await disk.unlink(path.replace(/log$/, "parts"));
    const again = await openOn(disk, OPTIONS);
    again.setCommitIndex(again.lastIndex);
    await again.retention.reclaim.run();
    assert.deepEqual(segmentsWith(disk, priceAt(0)), []);
  });

  test("reaches the copy of the round that it cancels", async () => {
    const { log, prices, count } = await copied();
    await beginCopy(log, prices.put, PRICES);
    await fillCopy(log, prices.put);
    await prices.erase(0);
    await log.retention.reclaim.run();
    assert.deepEqual([count(0), await prices.read()], [0, ["-0", "a1"]]);
  });

  test("leaves the other records of former copies under a hold", async () => {
    const { log, prices, count } = await copied();
    log.entries.committed.hold(1);
    await prices.erase(0);
    await log.retention.reclaim.run();
    assert.deepEqual([count(0), count(1), log.retention.reclaimStatus.pendingErasures], [0, 4, 0]);
  });

  test("stays pending while a former copy cannot be rewritten, until the repair", async () => {
    const clock = new ManualClock();
    clock.advance(3_600_000);
    const { disk, log, prices, count } = await copied({ clock });
    const peer = await copyOf(log);
    const [, path = ""] = segmentsWith(disk, priceAt(0));
    disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf("other"));
    await log.repairs.verify();
    await prices.erase(0);
    await log.retention.reclaim.run();
    assert.deepEqual([count(0), log.retention.reclaimStatus.pendingErasures], [1, 1]);
    assert.equal(log.retention.reclaim.oldestPendingErasureMs, clock.now() - log.lastAppendedAt);
    await repair(log, peer);
    await log.retention.reclaim.run();
    assert.equal(log.retention.reclaim.oldestPendingErasureMs, 0);
    assert.deepEqual([count(0), log.retention.reclaimStatus.pendingErasures], [0, 0]);
  });
});

/** Another replica with the same entries. */
async function copyOf(log: Log): Promise<Log> {
  const { log: peer } = await newLog();
  await follow(peer, log);
  return peer;
}

async function follow(log: Log, leader: Log): Promise<void> {
  while (log.lastIndex < leader.lastIndex) {
    for (const entry of await leader.entries.read(log.lastIndex + 1, { maxBytes: 1_000 })) {
      log.append(entry);
    }
    await log.sync();
  }
  log.setCommitIndex(log.lastIndex);
}

async function repair(log: Log, peer: Log): Promise<void> {
  const source = (from: number, toIndex: number) =>
    peer.entries.read(from, { maxBytes: 4_000, toIndex });
  assert.ok(await log.repairs.run(source, log.lastIndex));
  assert.deepEqual(log.repairs.damage, []);
}

describe("a repair", () => {
  async function damage(disk: FaultDisk, log: Log, text: string): Promise<void> {
    const path = segmentsWith(disk, text).at(-1) ?? assert.fail("no segment has the text");
    disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).lastIndexOf(text));
    assert.equal((await log.repairs.verify()).size, 1);
  }

  test("brings back a batch of the copy, and no compacted record", async () => {
    const { disk, log, prices } = await start();
    await prices.write("z" + "ab".repeat(10));
    await prices.round();
    await prices.endSegment();
    const peer = await copyOf(log);
    await log.retention.reclaim.run();
    await damage(disk, log, priceAt(0));
    await assert.rejects(prices.read(), { code: "DATA_LOSS" });
    await repair(log, peer);
    assert.deepEqual(await prices.read(), ["z0", "a19", "b20"]);
  });

  test("from a replica that is a round ahead makes reads fail until the switch", async () => {
    // This replica does not even know yet that the topic is compacted.
    const { disk, log, prices } = await start({});
    await prices.write("z" + "ab".repeat(30));
    const ahead = new PriceList(await copyOf(log));
    ahead.nowMs = prices.nowMs;
    await ahead.setSettings(COMPACT);
    await ahead.round();
    await ahead.log.retention.reclaim.run();
    await damage(disk, log, priceAt(0));
    await repair(log, ahead.log);
    await assert.rejects(prices.read(), awaitsCopy);
    await follow(log, ahead.log);
    assert.deepEqual(await prices.read(), ["z0", "a59", "b60"]);
  });
});
