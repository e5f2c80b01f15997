/**
 * One trial for each writer that drops records. Each has a batch whose last record is the first live one of its
 * partition, lets the writer copy that batch, and asserts that all live records are still there.
 */
import assert from "node:assert/strict";
import { FaultDisk } from "../../sim/disk/index.ts";
import {
  errorText,
  seededRandom,
  silentObserver,
  SPARSE_LEVEL,
  systemClock,
  withFetches,
} from "../../src/base/index.ts";
import type { Observer } from "../../src/base/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { runBackup } from "../../src/storage/archive/writer/backup.ts";
import { entriesOf, MemoryArchive, settle } from "../../src/storage/log/testing/tiered-log.ts";
import { Program, Server, valueAt } from "../archive/log-program.ts";
import { assertRestores, keysWith } from "../archive/writer-rig.ts";
import { newLog, reopen, rigOf, SEGMENT_BYTES } from "./sparse-rig.ts";
import { DIRECTORY } from "./workload.ts";

/** Collects the events of a trial. A failed proof appears as `alert WRITER` if it is logged, and as `error` if it is thrown. */
export class Reports {
  readonly events = new Set<string>();
  readonly failures = new Set<string>();
  readonly observer: Observer = {
    ...silentObserver,
    log: (_, event, fields) => {
      this.events.add(event);
      if (event.endsWith("proof-failed")) this.failures.add(`alert ${String(fields?.["writer"])}`);
    },
  };
  readonly onError = (error: unknown): void => {
    if (!/was missing offsets 1 to 1 /.test(errorText(error))) throw error;
    this.failures.add("error");
  };
}

function fileWith(disk: FaultDisk, text: string): string | undefined {
  const paths = disk.medium.names(DIRECTORY).map((name) => `${DIRECTORY}/${name}`);
  return paths.find((path) => Buffer.from(disk.medium.bytes(path)).includes(text));
}

/** The first segment has the records `0…` to `3…` of `kept`, and removed ones of `busy` from `4…` on. */
async function filled({ observer }: Reports, level = SPARSE_LEVEL) {
  const { disk, log } = await newLog({ observer, tailCacheBytesMax: 0 });
  const rig = rigOf(log, level);
  rig.produce(undefined, "kept/0", 2);
  rig.produce(undefined, "kept/0", 2);
  for (let n = 0; n < 6; n++) rig.produce(undefined, "busy/0", 1, 3_000);
  rig.removeBefore("busy/0", 6);
  await rig.commit();
  const removeFirst = (): Promise<void> => {
    rig.removeBefore("kept/0", 1);
    return rig.commit();
  };
  return { disk, log, rig, removeFirst };
}

async function freeSpace(reports: Reports, level: number): Promise<void> {
  const { log, rig, removeFirst } = await filled(reports, level);
  await removeFirst();
  await log.retention.reclaim.run();
  await rig.check();
  await log.close();
}

async function erase(reports: Reports, level: number): Promise<void> {
  const { disk, log, rig, removeFirst } = await filled(reports, level);
  rig.erase("kept/0", 3, 4);
  await removeFirst();
  assert.ok(fileWith(disk, "3...."));
  await log.retention.reclaim.run();
  assert.equal(fileWith(disk, "3...."), undefined, "the erasure is complete");
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
  assert.equal(
    fileWith(disk, "4....") !== undefined,
    reports.failures.size > 0,
    "after a failed proof, it drops nothing else",
  );
  await rig.check();
  await log.close();
}

async function eraseEmbedded({ observer }: Reports): Promise<void> {
  const disk = new FaultDisk({ random: seededRandom(1), callsMax: 100_000 });
  const options = { disk, observer, segmentBytesMax: SEGMENT_BYTES };
  const log = await openLog("/data", options);
  const topic = log.topic("kept");
  await topic.append([{ value: "removed" }, { value: "first live" }]);
  await topic.append([{ value: "secret" }]);
  await topic.truncateFront(1);
  await topic.erase(2);
  assert.ok(fileWith(disk, "secret"));
  await log.reclaim();
  await log.close();
  assert.equal(fileWith(disk, "secret"), undefined);
  assert.ok(fileWith(disk, "first live"));
}

async function repair(reports: Reports): Promise<void> {
  const { disk, log, rig, removeFirst } = await filled(reports);
  const entries = await entriesOf(log);
  await log.retention.reclaim.run();
  await removeFirst();
  const path = fileWith(disk, "1....") ?? assert.fail();
  disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf("1...."));
  await log.repairs.verify();
  assert.ok(log.entries.isSparseAt(1) && log.repairs.damage.length === 1);
  const source = (from: number, to: number) => Promise.resolve(entries.slice(from - 1, to));
  await log.repairs.run(source, log.lastIndex).catch(reports.onError);
  // While the damage is known, no other server takes this copy for an intact one.
  if (reports.failures.size > 0) assert.equal(log.repairs.damage.length, 1);
  else await rig.check();
  await log.close();
}

async function leaveArchive(reports: Reports, how: "fetched" | "salvaged"): Promise<void> {
  const { disk, log: evicted, rig, removeFirst } = await filled(reports);
  const source = await MemoryArchive.of(evicted);
  await evicted.startAsOf(evicted.lastIndex);
  evicted.tiering.start({ source, localBytes: 1 });
  await settle(evicted);
  await removeFirst();
  await evicted.close();
  const log = await reopen(rig, disk, { observer: reports.observer });
  log.setCommitIndex(log.lastIndex);
  assert.ok(log.tiering.isCold(1, 1));
  if (how === "salvaged") Object.assign(source, { lost: { from: 2, to: 2 }, knowsLoss: true });
  log.tiering.start({ source, localBytes: how === "fetched" ? 0 : 2 ** 40 });
  log.tiering.copyLostFrom({
    exist: () => false,
    haveLeader: () => true,
    read: () => Promise.resolve(undefined),
  });
  await settle(log).catch(reports.onError);
  assert.equal(log.tiering.isCold(1, 1), reports.failures.size > 0);
  assert.ok(reports.failures.size > 0 || reports.events.has(`log.segment-${how}`));
  const values = await withFetches(() => rig.read("kept/0"));
  assert.deepEqual(
    values.map((value) => value[0]),
    ["1", "2", "3"],
  );
  await log.close();
}

/** The archive has far more than the rewritten segment had, so the reader drops removed records to save memory. */
async function readCold({ observer }: Reports): Promise<void> {
  const { log } = await newLog({ observer, segmentBytesMax: 100_000, tailCacheBytesMax: 0 });
  const rig = rigOf(log, 5);
  rig.produce(undefined, "kept/0", 2);
  rig.produce(undefined, "busy/0", 1, 90_000);
  rig.produce(undefined, "kept/0", 2);
  for (let n = 0; n < 4; n++) rig.produce(undefined, "busy/0", 1, 90_000);
  rig.removeBefore("busy/0", 1);
  await rig.commit();
  const source = Object.assign(await MemoryArchive.of(log), { bytesIn: () => 0 });
  await log.startAsOf(log.lastIndex);
  await log.retention.reclaim.run();
  log.tiering.start({ source, localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.isCold(1, 1));
  rig.removeBefore("kept/0", 3);
  await rig.commit();
  assert.ok((await entriesOf(log)).some(({ payload }) => Buffer.from(payload).includes("4....")));
  await log.close();
}

async function backedUp(level: number) {
  const program = new Program();
  program.raiseLevel(level);
  const kept = program.create("kept");
  const busy = program.create("busy");
  program.append(kept, 2);
  for (let n = 0; n < 30; n++) program.append(busy, 10);
  program.removeBefore(busy, 300);
  program.removeBefore(kept, 1);
  const store = new MemoryStore();
  const server = await Server.open();
  const clock = { ...systemClock, now: () => program.timeOf(program.lastIndex) };
  const backUp = async (retentionMs: number): Promise<void> => {
    program.newTerm();
    await runBackup({ store, source: (await server.follow(program)).source(), retentionMs, clock });
  };
  await backUp(0);
  return { program, store, kept, busy, backUp };
}

async function expirePacks(reports: Reports, level: number): Promise<void> {
  const { store, kept, busy, backUp } = await backedUp(level);
  await backUp(1).catch(reports.onError);
  assert.equal(keysWith(store, valueAt(kept, 1)).length, 1);
  assert.equal(keysWith(store, valueAt(busy, 0)).length, reports.failures.size);
}

async function restore(reports: Reports): Promise<void> {
  const { store, program } = await backedUp(SPARSE_LEVEL);
  await assertRestores(store, program).catch(reports.onError);
}

/** Each trial with the failures that it reports if the writer drops the first live record. */
export const TRIALS: Record<
  string,
  [run: (reports: Reports) => Promise<void>, ...failures: string[]]
> = {
  "a merge": [(reports) => freeSpace(reports, 6), "alert merge"],
  "a rewrite at level 5": [(reports) => freeSpace(reports, 5), "alert rewrite"],
  "an erasure": [(reports) => erase(reports, 6), "alert rewrite", "alert merge"],
  "an erasure at level 5": [(reports) => erase(reports, 5), "alert rewrite"],
  "an erasure with openLog": [eraseEmbedded, "alert rewrite"],
  "the repair of a sparse segment": [repair, "alert repair", "error"],
  "a fetch back": [(reports) => leaveArchive(reports, "fetched"), "alert fetch", "error"],
  "a salvage": [(reports) => leaveArchive(reports, "salvaged"), "alert salvage", "error"],
  "a cold read for a follower": [readCold, "alert cold-read"],
  "a merge of packs": [(reports) => expirePacks(reports, 6), "error"],
  "the rewrite of a pack at level 5": [(reports) => expirePacks(reports, 5), "error"],
  "a restore": [restore, "error"],
};
