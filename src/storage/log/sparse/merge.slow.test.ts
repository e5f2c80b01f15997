import assert from "node:assert/strict";
import { test } from "node:test";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { CRASHES, labelled } from "../../../../test/log/crash-points.ts";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { addTraffic, newLog, reopen, rigOf } from "../../../../test/log/sparse-rig.ts";
import type { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { appendBatch, DIRECTORY } from "../../../../test/log/workload.ts";
import { decodeBatch, encodeBatch, ENTRY_TYPE, errorText, hasCode, silentObserver } from "#base";
import type { Entry, Observer } from "#base";
import { withoutRemoved } from "../format/emptied-entries.ts";
import { encodeLogStart } from "../format/log-start.ts";
import { decodeSkip, indexAfter, isSkip } from "../format/skip-entry.ts";
import { encodeParts } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import { awaitsCopy } from "../read/awaited.ts";
import { PartsFile } from "../segment/parts-index.ts";

async function filled(count: number, options: Partial<LogOptions> = {}, level?: number) {
  const { disk, log } = await newLog(options);
  const rig = rigOf(log, level);
  await addTraffic(rig, count);
  return { disk, log, rig };
}

const namesOn = (disk: FaultDisk): string[] => disk.medium.names(DIRECTORY).toSorted();

async function termsOf(log: Log): Promise<(number | undefined)[]> {
  const terms = [];
  for (let index = 1; index <= log.lastIndex; index++) terms.push(await log.entries.termAt(index));
  return terms;
}

async function checkWhole(rig: TransactionRig): Promise<void> {
  await rig.commit();
  await rig.check();
  assert.equal((await rig.log.repairs.verify()).size, 0);
}

test("files and bytes follow the live records, not the traffic", async () => {
  const costs = [];
  for (const count of [20, 2_000]) {
    const { disk, log, rig } = await filled(count);
    await log.retention.reclaim.run();
    await checkWhole(rig);
    costs.push({ files: namesOn(disk).length, segments: log.entries.segmentCount });
    // One sparse segment, the last sealed one, and the active one.
    assert.ok(log.entries.sizeBytes < 9_000, `${log.entries.sizeBytes} bytes`);
  }
  assert.deepEqual(costs[0], costs[1]);
  assert.equal(costs[0]?.segments, 3);
});

test("a merge keeps all terms and the state, also after a restart", async () => {
  const { disk, log, rig } = await filled(30);
  const terms = await termsOf(log);
  const topics = log.topics.encode();
  const runs = await log.entries.termRuns();
  await log.retention.reclaim.run();
  for (const each of [log, await reopen(rig, disk.clone().crash({ keep: "none" }))]) {
    assert.deepEqual(await termsOf(each), terms);
    assert.deepEqual(await each.entries.termRuns(), runs);
    assert.deepEqual(each.topics.encode(), topics);
  }
  await checkWhole(rig);
});

test("a log below the level is not merged", async () => {
  const { log } = await filled(30, {}, 5);
  const { segmentCount } = log.entries;
  await log.retention.reclaim.run();
  assert.equal(log.entries.segmentCount, segmentCount);
});

test("segments with emptied runs shrink once the level is raised", async () => {
  const { disk, log, rig } = await filled(100, {}, 5);
  await log.retention.reclaim.run();
  rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(6, 0, 0, 0));
  await log.sync();
  await log.retention.reclaim.run();
  assert.ok(log.entries.segmentCount > 30, "the level is not committed yet");
  await rig.commit();
  await log.close();
  await reopen(rig, disk);
  await rig.commit();
  await rig.log.retention.reclaim.run();
  assert.equal(rig.log.entries.segmentCount, 3);
  await checkWhole(rig);
});

test("a pass stops rewriting single segments once merges are allowed", async () => {
  let rewrites = 0;
  const commitLevel = (_level: string, event: string): void => {
    if (event === "log.segment-rewritten" && ++rewrites === 1) log.setCommitIndex(log.lastIndex);
  };
  const { log, rig } = await filled(100, { observer: { ...silentObserver, log: commitLevel } }, 5);
  rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(6, 0, 0, 0));
  await log.sync();
  await log.retention.reclaim.run();
  assert.ok(rewrites > 0, "the pass began before the level was committed");
  assert.ok(rewrites <= limits.rewritesMax, `${rewrites} segments were rewritten`);
  await rig.commit();
  await log.retention.reclaim.run();
  assert.equal(log.entries.segmentCount, 3);
  await checkWhole(rig);
});

test("what is only dropped is not read, and a second pass changes nothing", async () => {
  const { disk, log } = await newLog({ segmentBytesMax: 1_000_000 });
  const rig = rigOf(log);
  await addTraffic(rig, 40, 50_000);
  await addTraffic(rig, 0);
  const lastSealed = namesOn(disk)
    .filter((name) => name.endsWith(".log"))
    .at(-2) as string;
  const { callCount } = disk;
  await log.retention.reclaim.run();
  const reads = disk.calls.filter(
    ({ number, kind, path }) =>
      number > callCount && kind === "read" && path.endsWith(".log") && !path.endsWith(lastSealed),
  );
  const readBytes = reads.reduce((sum, { bytes }) => sum + bytes, 0);
  assert.ok(readBytes > 0 && readBytes < 50_000, `${readBytes} bytes of 7 MB were read`);
  const after = disk.callCount;
  await log.retention.reclaim.run();
  assert.ok(!disk.calls.some(({ number, kind }) => number > after && kind === "rename"));
  await checkWhole(rig);
});

test("live records of `default` stay, and removed ones are out of range", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  rig.produce(undefined, "kept/0");
  for (let n = 0; n < 40; n++) {
    appendBatch(log, [`${n}`]);
    for (let m = 0; m < 4; m++) rig.produce(undefined, "busy/0", 1, 500);
  }
  rig.removeBefore("busy/0", 160);
  const start = { ...log.control.logStart, offset: 17 };
  rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await rig.commit();
  await log.retention.startAt(start);
  await log.retention.reclaim.run();
  assert.equal(log.entries.segmentCount, 3);
  const options = { maxBytes: 1, limitOffset: 40 };
  for (let offset = 17; offset < 40; offset++) {
    const [batch] = await log.records.readBatches(offset, options);
    assert.equal(
      Buffer.from(decodeBatch(batch as Uint8Array)[0]?.value ?? []).toString(),
      `${offset}`,
    );
  }
  // After this crash, the log start is not known to be committed.
  const behind = await reopen(rig, disk.crash({ keep: "none" }));
  assert.equal(behind.records.lowestOffset, 0);
  await assert.rejects(behind.records.readBatches(3, options), { code: "OFFSET_OUT_OF_RANGE" });
});

test("a held segment is not merged", async () => {
  const { log } = await filled(60);
  log.entries.committed.hold(120);
  await log.retention.reclaim.run();
  assert.ok(log.entries.isSparseAt(50));
  for (let index = 120; index <= log.lastIndex;) {
    const entries = await log.entries.read(index, { maxBytes: 10_000 });
    assert.ok(!entries.some(isSkip));
    index = indexAfter(entries.at(-1) ?? assert.fail());
  }
});

test("a merge whose result lacks a live record keeps its inputs, and raises the alert", async (t) => {
  const events: string[] = [];
  const observer = {
    ...silentObserver,
    log: (_: string, event: string) => void events.push(event),
    count: (name: string) => void events.push(name),
  };
  const { disk, log, rig } = await filled(30, { observer });
  const names = namesOn(disk).filter((name) => name.endsWith(".log"));
  const withoutRows = t.mock.method(PartsFile.prototype, "rowsFrom", () => Promise.resolve([]));
  await log.retention.reclaim.run();
  withoutRows.mock.restore();
  assert.ok(events.includes("log.merge-proof-failed"));
  assert.ok(events.includes("log_merge_proofs_failed_total"));
  assert.deepEqual(
    namesOn(disk).filter((name) => /\.(log|tmp)$/.test(name)),
    names,
  );
  await checkWhole(rig);
  await log.retention.reclaim.run();
  assert.equal(log.entries.segmentCount, 3);
  await checkWhole(rig);
});

test("a damaged live record is not merged away", async () => {
  const { disk, log, rig } = await filled(30);
  const path = `${DIRECTORY}/${namesOn(disk).find((name) => name.endsWith(".log"))}`;
  disk.medium.flipBit(path, 8 * (Buffer.from(disk.medium.bytes(path)).indexOf("0....") + 2));
  await log.retention.reclaim.run().catch(() => undefined);
  await log.retention.reclaim.run();
  assert.equal(log.repairs.damage.length, 1);
  assert.equal(log.entries.isSparseAt(1), false);
  assert.equal(log.entries.segmentCount, 4, "the segments behind it are merged");
  await assert.rejects(rig.read("kept/0"), { code: "DATA_LOSS" });
});

test("a replica that has not committed the removals shows no aborted record, and no loss", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  // The first segment stays as it is, with the aborted record. Its abort is in the second one.
  rig.produce("writer", "busy/0");
  for (let n = 0; n < 8; n++) rig.produce(undefined, "kept/0", 1, 500);
  for (let n = 0; n < 3; n++) rig.produce(undefined, "busy/0", 1, 1_000);
  rig.end("writer", "abort");
  for (let n = 0; n < 30; n++) rig.produce(undefined, "busy/0", 1, 1_000);
  await rig.commit();
  rig.removeBefore("busy/0", 35);
  await rig.commit();
  await log.retention.reclaim.run();
  await reopen(rig, disk.crash({ keep: "none" }));
  assert.equal(rig.reads("busy/0").lowestOffset, 0);
  for (const from of [0, 10]) {
    await assert.rejects(rig.read("busy/0", undefined, { from }), awaitsCopy);
  }
  await rig.log.retention.reclaim.run();
  await checkWhole(rig);
});

test("a segment whose emptied records are never removed does not keep its neighbours from merging", async () => {
  const clock = new ManualClock();
  const { disk, log } = await newLog({ clock });
  const rig = rigOf(log);
  rig.create("emptied");
  const batch = encodeBatch([{ value: new Uint8Array(100) }], { nowMs: 1, leaderEpoch: 1 });
  const payload = encodeParts([{ topicId: rig.at("emptied/0").topicId, partition: 0, batch }]);
  const entry = { type: ENTRY_TYPE.topicRecords, payload } as Entry;
  rig.put(entry.type, withoutRemoved(entry, () => true).payload);
  await addTraffic(rig, 30);
  await log.startAsOf(log.lastIndex);
  for (let pass = 0; pass < 4; pass++) {
    clock.advance(limits.reclaimPauseMs);
    for (let quietTurns = 0; quietTurns < 5; quietTurns++) {
      const { callCount } = disk;
      await new Promise(setImmediate);
      if (disk.callCount > callCount) quietTurns = 0;
    }
  }
  assert.equal(log.entries.isSparseAt(1), false);
  assert.equal(log.entries.segmentCount, 4);
});

/** Appends a batch as a follower receives it after the leader has emptied it. Returns its index. */
function putEmptied(rig: TransactionRig): number {
  rig.create("emptied");
  const batch = encodeBatch([{ value: Buffer.from("gone") }], { nowMs: 1, leaderEpoch: 1 });
  const payload = encodeParts([{ topicId: rig.at("emptied/0").topicId, partition: 0, batch }]);
  const entry = { type: ENTRY_TYPE.topicRecords, payload } as Entry;
  rig.put(entry.type, withoutRemoved(entry, () => true).payload);
  return rig.log.lastIndex;
}

test("a merge that keeps waiting for the removal of emptied records logs a warning", async () => {
  const warnings: string[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (level, event, fields) => {
      if (level === "warn") warnings.push(`${event}: ${String(fields?.["reason"])}`);
    },
  };
  const clock = new ManualClock();
  const { log } = await newLog({ observer, clock });
  const rig = rigOf(log);
  const emptiedIndex = putEmptied(rig);
  await addTraffic(rig, 30);
  await log.retention.reclaim.run();
  assert.equal(log.entries.isSparseAt(emptiedIndex), false);
  await log.retention.reclaim.run();
  assert.deepEqual(warnings, [], "a short lag is normal");

  // A requested pass ignores the retry interval, so the warning must not wait for that. The simulator's X5 allows 15 s.
  clock.advance(14_000);
  await log.retention.reclaim.run();
  assert.match(warnings.splice(0).join(), /^log.rewrite-failed: .*01\.log cannot be merged yet/);

  rig.removeBefore("emptied/0", 1);
  await rig.commit();
  await log.retention.reclaim.run();
  assert.equal(log.entries.isSparseAt(emptiedIndex), true);
  assert.deepEqual(warnings, []);
});

/** Commits the removal of the emptied batch during the next merge, and checks the skip entry that replaces it. */
async function removeDuringMerge(disk: FaultDisk, rig: TransactionRig, emptiedIndex: number) {
  const { log } = rig;
  const hold = disk.hold({ kind: "sync", path: /\.merge\.tmp$/ });
  const merging = log.retention.reclaim.run();
  await hold.arrived;
  rig.removeBefore("emptied/0", 1);
  await rig.commit();
  const removalIndex = log.lastIndex;
  const next = disk.hold({ kind: "sync", path: /\.merge\.tmp$/ });
  hold.release();
  const again = merging.then(() => log.retention.reclaim.run());
  await next.arrived;
  assert.equal(log.entries.isSparseAt(emptiedIndex), false, "the first merge is discarded");
  next.release();
  await again;
  const [found] = await log.entries.read(emptiedIndex, { maxBytes: 1, toIndex: emptiedIndex });
  assert.ok(found !== undefined && isSkip(found));
  assert.equal(decodeSkip(found).requiredCommitIndex, removalIndex);
}

test("a skip entry requires the removal of emptied records that was committed during its merge", async () => {
  const { disk, log } = await newLog();
  const rig = rigOf(log);
  const emptiedIndex = putEmptied(rig);
  for (let n = 0; n < 40; n++) rig.produce(undefined, "busy/0", 1, 500);
  rig.removeBefore("busy/0", 40);
  await rig.commit();
  await removeDuringMerge(disk, rig, emptiedIndex);
});

test("the repair of a .side file requires a removal that was committed during its merge", async () => {
  const { disk, log, rig } = await filled(20);
  await log.retention.reclaim.run();
  const emptiedIndex = putEmptied(rig);
  for (let n = 0; n < 12; n++) rig.produce(undefined, "busy/0", 1, 500);
  for (let n = 0; n < 40; n++) rig.produce(undefined, "kept/0", 1, 500);
  rig.removeBefore("busy/0", rig.at("busy/0").nextOffset);
  await rig.commit();
  await log.close();
  // A `.side` file after a sparse segment cannot be recomputed, so its segments are merged.
  const sides = namesOn(disk).filter((name) => name.endsWith(".side"));
  for (const name of sides.slice(1, 4)) disk.medium.remove(`${DIRECTORY}/${name}`);
  assert.ok(emptiedIndex < parseInt(sides[4] as string), "the merge includes the emptied batch");
  await reopen(rig, disk);
  await rig.commit();
  await removeDuringMerge(disk, rig, emptiedIndex);
});

test("a start never goes back into a sparse segment, even if the state after it is damaged", async () => {
  const { disk, log, rig } = await filled(30);
  await log.retention.reclaim.run();
  const { firstIndex } = (await log.entries.markerAfter(1)) ?? assert.fail();
  const next = disk.crash({ keep: "none" });
  assert.ok((await reopen(rig, next.clone())).commitIndex >= firstIndex - 1);
  next.medium.flipBit(`${DIRECTORY}/${String(firstIndex).padStart(20, "0")}.side`, 8 * 20);
  assert.ok((await reopen(rig, next)).commitIndex >= firstIndex - 1);
});

test("a start takes no uncommitted removal for committed if the state after a sparse segment is damaged", async () => {
  const { disk, log, rig } = await filled(30);
  await log.retention.reclaim.run();
  // The commit index is in the last sealed segment, and all before that one are merged.
  for (let n = 0; n < 4; n++) rig.produce(undefined, "kept/0", 1, 1_000);
  rig.removeBefore("kept/0", 1);
  await log.sync();
  await log.retention.reclaim.run();
  const { firstIndex } = (await log.entries.markerAfter(1)) ?? assert.fail();
  const next = disk.crash({ keep: "none" });
  next.medium.flipBit(`${DIRECTORY}/${String(firstIndex).padStart(20, "0")}.side`, 8 * 200);
  const { committedTopics, commitIndex, lastIndex } = await reopen(rig, next);
  assert.ok(commitIndex < lastIndex);
  assert.deepEqual([committedTopics.index, committedTopics.lacksEntries], [commitIndex, true]);
  await rig.log.retention.reclaim.run();
  await rig.truncate(lastIndex);
  await rig.commit();
  assert.equal(committedTopics.lacksEntries, false);
  await rig.check();
});

test("a read that has begun before any step of a merge gets all records", async () => {
  for (let nth = 1, isHeld = true; isHeld; nth++) {
    const { disk, log, rig } = await filled(8);
    const wanted = await rig.read("kept/0");
    const hold = disk.hold({ kind: ["read", "open"], nth });
    const reading = rig.read("kept/0");
    isHeld = await Promise.race([hold.arrived.then(() => true), reading.then(() => false)]);
    const merging = log.retention.reclaim.run();
    // The merge waits for the read if that is inside one of its segments.
    for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate);
    hold.release();
    await merging;
    assert.deepEqual(await reading, wanted, `held at call ${nth}`);
  }
});

test("a merge ends without an alarm if a leader's prefix marker replaces the log during any read", async () => {
  const { log: leader } = await filled(30);
  const marker = (await leader.entries.markerAfter(100)) ?? assert.fail();
  for (let nth = 1; ; nth++) {
    // The live records of the first segment are so far apart that each needs a read.
    const { disk, log } = await filled(20, { segmentBytesMax: 20_000 });
    const hold = disk.hold({ kind: "read", nth });
    const merging = log.retention.reclaim.run().catch((error: unknown) => error);
    if (await Promise.race([hold.arrived.then(() => false), merging.then(() => true)])) break;
    const resetting = log.truncation.reset(marker);
    // The reset waits if the merge is being installed.
    for (let turn = 0; turn < 20; turn++) await new Promise(setImmediate);
    hold.release();
    await resetting;
    const error = await merging;
    assert.ok(error === undefined || hasCode(error, "UNAVAILABLE"), `${nth}: ${errorText(error)}`);
    assert.equal(log.entries.firstIndex, marker.firstIndex);
  }
});

test("a crash at any disk call of a merge loses nothing", async () => {
  const { disk: prepared, log, rig } = await filled(8);
  await log.close();
  const terms = await termsOf(await reopen(rig, prepared.clone()));
  for (let at = 0, isDone = false; !isDone; at++) {
    for (const crash of [undefined, ...CRASHES]) {
      const disk = prepared.clone();
      await reopen(rig, disk);
      disk.stopAfter(disk.callCount + at);
      const merging = rig.log.retention.reclaim.run().then(() => true);
      isDone = (await Promise.race([merging, disk.stopped])) === true;
      // A crash before the first write changes nothing.
      if (!disk.calls.some(({ path }) => path.endsWith(".tmp"))) break;
      await labelled(`call ${at}, ${JSON.stringify(crash)}`, async () => {
        const next = crash === undefined ? disk.kill() : disk.crash(crash);
        assert.deepEqual(await termsOf(await reopen(rig, next)), terms);
        await checkWhole(rig);
        await rig.log.retention.reclaim.run();
        assert.equal(rig.log.entries.segmentCount, 3);
        assert.deepEqual(
          namesOn(next).filter((name) => /tmp|merge/.test(name)),
          [],
        );
        await reopen(rig, next.crash({ keep: "none" }));
        await checkWhole(rig);
      });
    }
  }
});

test("a failure of any disk call of a merge loses nothing", async () => {
  const { disk: prepared, log, rig } = await filled(8);
  await log.close();
  for (let nth = 1, isHit = true; isHit; nth++) {
    for (const error of ["EIO", "ENOSPC"] as const) {
      const disk = prepared.clone();
      await reopen(rig, disk);
      const injection = disk.inject({ nth }, { error });
      const failure = await rig.log.retention.reclaim.run().catch((caught: unknown) => caught);
      isHit = injection.hits > 0;
      injection.remove();
      await labelled(`call ${nth}, ${error}`, async () => {
        if ((failure as { code?: string } | undefined)?.code !== "STORAGE_FAILED") {
          await rig.check();
        }
        await reopen(rig, disk.crash());
        await checkWhole(rig);
      });
    }
  }
});
