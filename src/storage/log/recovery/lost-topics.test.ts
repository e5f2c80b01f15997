/** A state that lacks damaged entries must not outlast their repair. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import {
  appendBatch,
  appendToTopic,
  DIRECTORY,
  openOn,
  prepare,
} from "../../../../test/log/workload.ts";
import { ENTRY_TYPE, NO_MEMBERS, seededRandom } from "#base";
import type { Entry } from "#base";
import { encodeRemovals } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import { segmentPath } from "../segment/segment-files.ts";

const FIRST = segmentPath(DIRECTORY, 1, "log");
const LARGE = { segmentBytesMax: 64 * 1024 };

interface Filled {
  readonly disk: FaultDisk;
  readonly log: Log;
  /** The topics as every replica has them. */
  readonly topics: Uint8Array;
  readonly entries: readonly Entry[];
}

/** A committed log with 12 records of a topic, of which the first one is erased. */
async function filled(
  voterCount: number,
  options = LARGE,
  commitIndexMax = Infinity,
): Promise<Filled> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const voters = Array.from({ length: voterCount }, (_, at) => ({
    replicaId: at + 1,
    name: `server-${at}`,
  }));
  const initial = { configuration: { ...NO_MEMBERS, voters }, vote: 1 };
  const log = await openOn(disk, { ...options, initial });
  for (let count = 0; count < 12; count++) {
    appendToTopic(log);
    if (count === 0) eraseFirst(log);
    await log.sync();
    log.setCommitIndex(Math.min(log.lastIndex, commitIndexMax));
  }
  const entries = await log.entries.read(1, { maxBytes: 1e6, toIndex: log.lastIndex });
  return { disk, log, entries, topics: log.topics.encode() };
}

function eraseFirst(log: Log, topicId = log.topics.named("orders")?.id ?? assert.fail()): void {
  log.append({
    index: log.lastIndex + 1,
    term: 1,
    type: ENTRY_TYPE.removal,
    baseOffset: log.nextOffset,
    appendedAt: log.lastAppendedAt,
    recordCount: 0,
    payload: encodeRemovals([], [{ topicId, partition: 0, from: 0, to: 1 }]),
  });
}

function newest(disk: FaultDisk, extension: string): string {
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(extension));
  return `${DIRECTORY}/${names.toSorted().at(-1) ?? ""}`;
}

function damageRecord(disk: FaultDisk): FaultDisk {
  disk.medium.flipBit(FIRST, Buffer.from(disk.medium.bytes(FIRST)).indexOf("order 2") * 8);
  return disk;
}

async function assertRepairable(log: Log, { entries, topics }: Filled): Promise<void> {
  assert.equal(log.repairs.tailDamage.length, 1);
  await log.repairs.run((from, to) => Promise.resolve(entries.slice(from - 1, to)), log.lastIndex);
  assert.deepEqual(log.topics.encode(), topics);
}

test("an erasure does not end a damaged segment before its repair", async () => {
  const before = await filled(3);
  const log = await openOn(damageRecord(before.disk.kill()), LARGE);
  log.setCommitIndex(log.lastIndex);
  await log.retention.reclaim.run();
  await assertRepairable(log, before);
  await log.retention.reclaim.run();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
});

for (const [role, voterCount] of [
  ["voter", 3],
  ["learner of a sole voter", 1],
] as const) {
  test(`a clean stop of a ${role} before the repair does not hide the damage`, async () => {
    const before = await filled(voterCount);
    const disk = damageRecord(before.disk.kill());
    const options = { ...LARGE, replicaId: 2 };
    await (await openOn(disk, options)).close();
    await assertRepairable(await openOn(disk, options), before);
  });
}

test("erasures in other segments do not wait for the repair", async () => {
  const { disk, log } = await filled(3, { segmentBytesMax: 2_000 });
  // The search begins with `default`, whose only record is in the damaged segment.
  for (const value of ["erased", "lost", "last"]) {
    appendBatch(log, [value]);
    if (value === "erased") eraseFirst(log, 0);
    await log.sync();
  }
  const next = disk.kill();
  const path = newest(next, ".log");
  next.medium.flipBit(path, Buffer.from(next.medium.bytes(path)).indexOf("lost") * 8);
  const again = await openOn(next, LARGE);
  assert.equal(again.repairs.tailDamage.length, 1);
  await again.retention.reclaim.run();
  assert.equal(Buffer.from(next.medium.bytes(FIRST)).includes("order 0"), false);
  assert.equal(again.retention.reclaimStatus.pendingErasures, 1);
});

test("a truncation that finds damage stops the log, and the next start can repair it", async () => {
  const before = await filled(3);
  const { disk, log } = before;
  appendToTopic(log);
  await log.sync();
  damageRecord(disk);
  await assert.rejects(log.truncation.removeFrom(log.lastIndex), {
    code: "STORAGE_FAILED",
    message: /1\.log is damaged/,
  });
  await log.close();
  await assertRepairable(await openOn(disk, LARGE), before);
});

test("a truncation into an earlier segment with damage stops a log that is damaged already", async () => {
  const { disk } = await filled(3, { segmentBytesMax: 2_000 }, 7);
  const next = damageRecord(disk.kill());
  const path = newest(next, ".log");
  next.medium.flipBit(path, Buffer.from(next.medium.bytes(path)).indexOf("order 10") * 8);
  const log = await openOn(next, LARGE);
  assert.equal(log.topics.isIncomplete, true);
  await assert.rejects(log.truncation.removeFrom(log.commitIndex + 1), {
    message: /1\.log is damaged/,
  });
});

test("a sole voter continues behind damage, and stops cleanly", async () => {
  const { disk, log } = await filled(1);
  appendToTopic(log);
  await log.sync();
  damageRecord(disk);
  await log.truncation.removeFrom(log.lastIndex);
  assert.equal(log.repairs.tailDamage.length, 1);
  await log.close();
  assert.equal((await openOn(disk, LARGE)).repairs.recovery.clean, true);
});

test("a last .side that only a damaged segment could replace stops a replica of a cluster", async () => {
  const damaged = async (voterCount: number): Promise<FaultDisk> => {
    const { disk, log } = await filled(voterCount, { segmentBytesMax: 2_000 });
    assert.equal(log.entries.segmentCount, 2);
    const next = damageRecord(disk.kill());
    const path = newest(next, ".side");
    next.medium.flipBit(path, next.medium.bytes(path).length * 8 - 1);
    return next;
  };
  await assert.rejects(openOn(await damaged(3)), {
    code: "DATA_LOSS",
    message: /1\.log and the \.side file after it are both damaged/,
  });
  for (const log of [
    await openOn(await damaged(3), { salvages: true }),
    await openOn(await damaged(1)),
  ]) {
    assert.equal(log.topics.named("orders")?.partitions[0]?.nextOffset, 12);
  }
});
