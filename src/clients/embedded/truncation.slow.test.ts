import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { ENTRY_TYPE, ProglogError, seededRandom } from "#base";
import { encodeRemovals } from "#storage/log";
import { segmentPath } from "../../storage/log/segment/segment-files.ts";
import { type EmbeddedLog, openLog } from "./open-log.ts";

const DELETIONS = "/data/logs/default/deletions.side";
const SECRET = 3;
const MISTAKE = 4;

const open = (disk: FaultDisk) =>
  openLog("/data", { disk, segmentBytesMax: 2_000, freeBytesMin: 0, tailCacheBytesMax: 0 });

/** A truncation at `MISTAKE` removes the entries of an erasure, a topic deletion and a log start. */
async function withDeletions() {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const log = await open(disk);
  for (let n = 0; n < SECRET; n++) await log.append([{ value: "x".repeat(1_000) }]);
  for (const name of ["orders", "deleted"]) await log.topic(name).append([{ value: "early" }]);
  for (const value of ["personal data", "a mistake"]) await log.append([{ value }]);
  await log.topic("orders").append([{ value: "late" }]);
  await log.erase(SECRET);
  await log.deleteTopic("deleted");
  await log.truncateFront(2);
  return { disk, log };
}

async function assertStillDeleted(log: EmbeddedLog) {
  assert.deepEqual([log.topics().includes("deleted"), log.lowestOffset], [false, 2]);
  assert.equal((await log.read(SECRET)).value?.length ?? 0, 0);
}

test("a log that no server has used can be truncated before a damaged record", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await using log = await open(disk);
  for (const value of ["kept", "removed", "damaged"]) await log.append([{ value }]);
  const path = segmentPath("/data/logs/default", 1, "log");
  disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf("damaged"));
  await assert.rejects(log.read(2), { code: "DATA_LOSS" });
  await log.truncateBack(1);
  assert.equal(log.nextOffset, 1);
});

test("a damaged entry is not truncated after a server's commit, because it could end a transaction", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await using log = await open(disk);
  await log.append([{ value: "committed" }]);
  log.storage.setCommitIndex(log.storage.lastIndex);
  for (const value of ["uncommitted", "damaged"]) await log.append([{ value }]);
  const path = segmentPath("/data/logs/default", 1, "log");
  disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf("damaged"));
  await assert.rejects(log.truncateBack(1), { code: "DATA_LOSS" });
  assert.equal(log.nextOffset, 3);
});

test("a read during a truncation sees neither deleted data nor damage", async () => {
  const { disk, log } = await withDeletions();
  const reads: Promise<unknown>[] = [];
  disk.onCall = ({ kind }) => {
    if (kind !== "sync" && kind !== "syncDirectory") return;
    reads.push(assertStillDeleted(log));
    reads.push(assert.rejects(log.topic("orders").read(1), { code: "OFFSET_OUT_OF_RANGE" }));
  };
  await log.truncateBack(MISTAKE);
  disk.onCall = undefined;
  assert.ok(reads.length > 0);
  await Promise.all(reads);
  await log.close();
});

test("a loop over the records ends at the new end after a truncation", async () => {
  await using log = (await withDeletions()).log;
  const offsets = [];
  for await (const { offset } of log.records({ maxBytes: 1 })) {
    if (offsets.push(offset) === 1) await log.truncateBack(MISTAKE);
  }
  assert.deepEqual(offsets, [2, SECRET]);
});

for (const [kind, error] of [
  ["write", "ENOSPC"],
  ["read", "EIO"],
  ["unlink", "EIO"],
] as const) {
  test(`${error} in any ${kind} of a truncation undoes no deletion, and deletes no later topic`, async () => {
    for (let nth = 1; nth <= 8; nth++) {
      const made = await withDeletions();
      const { disk } = made;
      let { log } = made;
      const fault = disk.inject({ kind, nth }, { error });
      await log
        .truncateBack(MISTAKE)
        .catch((thrown: unknown) => assert.ok(thrown instanceof ProglogError));
      fault.remove();
      if (log.storage.failure !== undefined) {
        await assert.rejects(log.read(SECRET));
        await log.close();
        log = await open(disk);
      }
      assert.ok(!disk.medium.names("/data/logs/default").includes("deletions.side"));
      await log.topic("invoices").append([{ value: "paid" }]);
      await log.close();
      await using again = await open(disk);
      await assertStillDeleted(again);
      assert.equal(again.topic("invoices").nextOffset, 1);
    }
  });
}

test("a deletions.side that an earlier release left behind deletes no newer topic", async () => {
  const { disk, log } = await withDeletions();
  await log.storage.truncation.saveDeletions();
  await log.topic("invoices").append([{ value: "paid" }]);
  await log.close();
  await using again = await open(disk);
  assert.deepEqual(again.topics(), ["orders", "invoices"]);
});

test("a log does not open without the content of its deletions.side", async () => {
  const { disk, log } = await withDeletions();
  await log.storage.truncation.saveDeletions();
  await log.close();
  const fault = disk.inject({ kind: "read", path: DELETIONS, always: true }, { error: "EIO" });
  await assert.rejects(open(disk), { code: "STORAGE_FAILED" });
  fault.remove();
  await (await disk.open(DELETIONS, "write")).truncate(10);
  await assert.rejects(open(disk), { code: "DATA_LOSS", message: /deletions\.side is damaged/ });
});

test("a rewrite from before a reset does not touch the new segment of the same name", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await using log = await open(disk);
  await log.append([{ value: "keeps the first segment" }]);
  for (let n = 0; n < 4; n++) await log.topic("scratch").append([{ value: "x".repeat(1_200) }]);
  await log.deleteTopic("scratch");
  const hold = disk.hold({ kind: "write", path: /0001\..*rewrite\.tmp$/, nth: 2 });
  const oldRewrite = log.storage.retention.reclaim.run().catch(() => undefined);
  await hold.arrived;
  await log.reset();
  for (const value of ["kept", "erased"]) await log.append([{ value }]);
  await log.erase(1);
  const install = disk.hold({ kind: "rename", path: /0001\..*rewrite\.tmp$/ });
  const erasure = log.reclaim();
  await install.arrived;
  install.release();
  hold.release();
  await Promise.all([oldRewrite, erasure]);
  assert.deepEqual([...(await log.storage.repairs.verify())], []);
  assert.equal((await log.read(0)).text(), "kept");
});

test("a loop over the records does not continue in the records after a reset", async () => {
  await using log = (await withDeletions()).log;
  const offsets = [];
  for await (const { offset } of log.records({ maxBytes: 1 })) {
    if (offsets.push(offset) > 1) continue;
    await log.reset();
    for (let n = 0; n <= MISTAKE; n++) await log.append([{ value: "new" }]);
  }
  assert.deepEqual(offsets, [2]);
});

test("the log stays in use after an error before the truncation begins", async () => {
  const { disk, log } = await withDeletions();
  disk.inject({ kind: "open", path: "deletions.side.tmp" }, { error: "EIO" });
  await assert.rejects(log.truncateBack(MISTAKE), { code: "STORAGE_FAILED" });
  assert.deepEqual(await log.append([{ value: "next" }]), { baseOffset: MISTAKE + 1 });
  await log.close();
});

test("a failed fsync in a truncation stops a log with relaxed fsync", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await using log = await openLog("/data", { disk, fsync: false, freeBytesMin: 0 });
  await log.append([{ value: "a mistake" }]);
  disk.inject({ kind: "sync", path: ".log" }, { error: "EIO" });
  await assert.rejects(log.truncateBack(0));
  assert.equal(log.storage.failure?.code, "STORAGE_FAILED");
});

/** Forgets all erasures, as a log does whose table is full. */
async function forget(log: EmbeddedLog): Promise<void> {
  const engine = log.storage;
  engine.append({
    index: engine.lastIndex + 1,
    term: engine.hardState.term,
    type: ENTRY_TYPE.removal,
    baseOffset: engine.nextOffset,
    appendedAt: engine.lastAppendedAt,
    recordCount: 0,
    payload: encodeRemovals([], [], engine.topics.erasures.all),
  });
  await engine.sync();
}

/** The values that an archive would get, in the order of `values`. */
async function archived(log: EmbeddedLog, values: readonly string[]): Promise<string[]> {
  const engine = log.storage;
  engine.setCommitIndex(engine.lastIndex);
  const entries = [];
  while (entries.length < engine.lastIndex) {
    entries.push(...(await engine.entries.committed.read(entries.length + 1, engine.lastIndex)));
  }
  const bytes = Buffer.concat(entries.map(({ payload }) => payload));
  return values.filter((value) => bytes.includes(value));
}

/** Each is a history with a truncation at `mistake`. The order is never erased, and follows the erasure if `keeps`. */
const HISTORIES = [
  { steps: "erase delete forget order mistake", keeps: true },
  { steps: "erase delete order mistake forget", keeps: true },
  { steps: "erase order mistake delete forget", keeps: true },
  { steps: "erase front forget delete order mistake", keeps: true },
  { steps: "order mistake erase front forget delete", keeps: true },
  // The exact ranges are lost, so all earlier records of deleted topics are left out, with or without a truncation.
  { steps: "order mistake erase delete forget", keeps: false },
];

for (const { steps, keeps } of HISTORIES) {
  for (const isInterrupted of [false, true]) {
    test(`after ${steps} and ${isInterrupted ? "an interrupted" : "a"} truncation, an archive loses only erased records`, async () => {
      const disk = new FaultDisk({ random: seededRandom(1) });
      let log = await open(disk);
      await log.append([{ value: "keeps the first segment" }]);
      await log.topic("clicks").append([{ value: "personal data" }]);
      const actions: Record<string, () => Promise<unknown>> = {
        erase: () => log.topic("clicks").erase(0),
        front: () => log.topic("clicks").truncateFront(1),
        delete: () => log.deleteTopic("clicks"),
        forget: () => forget(log),
        order: async () => {
          await log.topic("orders").append([{ value: "an order" }]);
          await log.deleteTopic("orders");
        },
        mistake: () => log.append([{ value: "a mistake" }]),
      };
      for (const step of steps.split(" ")) await actions[step]?.();
      if (isInterrupted) {
        const entry = await log.storage.records.entryAt(1);
        await log.storage.truncation.saveDeletions();
        await log.storage.truncation.removeFrom(entry?.index ?? assert.fail());
        await log.close();
        log = await open(disk);
      } else {
        await log.truncateBack(1);
      }
      const values = await archived(log, ["personal data", "an order"]);
      assert.deepEqual(values, keeps ? ["an order"] : []);
      await log.close();
    });
  }
}

test("a new topic does not inherit the erasures of one that a truncation has removed", async () => {
  await using log = await open(new FaultDisk({ random: seededRandom(1) }));
  for (let n = 0; n < 4; n++) await log.append([{ value: "a mistake" }]);
  await log.topic("removed").append([{ value: "personal data" }]);
  await log.topic("removed").erase(0);
  const { id } = log.storage.topics.named("removed") ?? assert.fail();
  await log.truncateBack(0);

  await log.createTopic("first");
  while (log.storage.lastIndex < id - 1) await log.append([{ value: "filler" }]);
  await log.topic("new").append([{ value: "kept" }]);
  assert.equal(log.storage.topics.named("new")?.id, id);
  assert.equal((await log.topic("new").read(0)).text(), "kept");
});
