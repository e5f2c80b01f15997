import assert from "node:assert/strict";
import { test } from "node:test";
import { CRASHES, labelled } from "../../../../test/log/crash-points.ts";
import {
  addTraffic,
  catchUp,
  newLog,
  pieceOf,
  reopen,
  rigOf,
} from "../../../../test/log/sparse-rig.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { ENTRY_TYPE } from "#base";
import type { Log } from "../log.ts";

/** A merged log, and a follower that got its first `count` entries before the merge. */
async function pair(count: number) {
  const { log: source } = await newLog();
  const rig = rigOf(source);
  await addTraffic(rig, 12);
  const follower = await newLog();
  for (const entry of await source.entries.read(1, { maxBytes: 1e6, toIndex: count })) {
    follower.log.append(entry);
  }
  await follower.log.sync();
  await source.retention.reclaim.run();
  return { source, rig, ...follower };
}

/** Entries of a deposed leader, which fill further segments. */
async function addUncommitted(log: Log): Promise<void> {
  const fields = { term: 1, type: ENTRY_TYPE.noop, baseOffset: 0, recordCount: 0 };
  const { lastAppendedAt: appendedAt } = log;
  for (let n = 0; n < 70; n++) {
    log.append({ ...fields, index: log.lastIndex + 1, appendedAt, payload: new Uint8Array(200) });
  }
  await log.sync();
}

for (const count of [0, 6, 10]) {
  test(`a follower with ${count} entries gets the same records and state from a piece`, async () => {
    const { source, rig, disk, log } = await pair(count);
    assert.equal(await catchUp(source, log), 1);
    for (const each of [log, await reopen(rig, disk.clone().crash({ keep: "none" }))]) {
      rig.log = each;
      await rig.commit();
      await rig.check();
      assert.deepEqual(each.topics.encode(), source.topics.encode());
      assert.deepEqual(await each.entries.termRuns(), await source.entries.termRuns());
    }
  });
}

test("entries that do not continue a piece are refused, and the log is unchanged", async () => {
  const { source, disk, log } = await pair(3);
  const piece = await log.truncation.beginSparseSnapshot(4);
  const later = await source.entries.read(30, { maxBytes: 1 });
  await assert.rejects(piece.write(later), { code: "UNAVAILABLE" });
  const marker = (await source.entries.markerAfter(4)) ?? assert.fail();
  await assert.rejects(piece.finish(marker), { code: "UNAVAILABLE" });
  await piece.drop();
  assert.equal(log.lastIndex, 3);
  assert.ok(!disk.medium.names(DIRECTORY).some((name) => name.endsWith(".tmp")));
});

test("after a crash at any disk call of an installation, the log has its former end or the piece", async () => {
  const { source, rig, disk: prepared, log } = await pair(10);
  await addUncommitted(log);
  await log.close();
  const { firstIndex: endIndex } = (await source.entries.markerAfter(11)) ?? assert.fail();
  const outcomes = new Set<number>();
  for (let at = 0, isDone = false; !isDone; at++) {
    for (const crash of [undefined, ...CRASHES]) {
      const disk = prepared.clone();
      const follower = await reopen(rig, disk);
      disk.stopAfter(disk.callCount + at);
      const installing = pieceOf(source, follower, 11).then(async (piece) => {
        await follower.truncation.installSparseSnapshot(piece ?? assert.fail());
        return true;
      });
      isDone = (await Promise.race([installing, disk.stopped])) === true;
      await labelled(`call ${at}, ${JSON.stringify(crash)}`, async () => {
        const next = crash === undefined ? disk.kill() : disk.crash(crash);
        const found = await reopen(rig, next);
        assert.deepEqual(found.repairs.damage, []);
        const hasPiece = found.lastIndex === endIndex - 1;
        assert.ok(
          hasPiece ? found.commitIndex === found.lastIndex : found.lastIndex === 80 && !isDone,
        );
        outcomes.add(found.lastIndex);
        await catchUp(source, found, { fromIndex: hasPiece ? endIndex : 11 });
        await reopen(rig, next.crash({ keep: "none" }));
        await rig.commit();
        await rig.check();
      });
    }
  }
  assert.equal(outcomes.size, 2);
});
