/** Erasures whose own entry is below the log start. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../sim/disk/index.ts";
import { Server, valueAt } from "../../../test/archive/log-program.ts";
import { keysWith, ORDERS, orders } from "../../../test/archive/writer-rig.ts";
import { DIRECTORY } from "../../../test/log/workload.ts";
import { BASE_LEVEL, DEFAULT_TARGET, FEATURE_LEVEL_MAX, seededRandom } from "#base";
import { logSource, runBackup } from "#storage/archive";
import { DEFAULT_PARTITION, erasedRangesMax } from "#storage/log";
import type { Log } from "#storage/log";
import { openLog } from "../../clients/embedded/index.ts";
import { MemoryStore } from "../../storage/archive/testing/memory-store.ts";
import { ProducerTable } from "./producers/producers.ts";
import type { Replica } from "./replica.ts";
import { withReplica } from "./testing/sole-voter.ts";

const SECRET = { value: Buffer.from("s3cr3t") };

/** Erases the last record, and moves the log start past that erasure. */
async function eraseAndExpire(replica: Replica, log: Log): Promise<void> {
  const to = log.nextOffset;
  await replica.eraser.eraseRecords(DEFAULT_TARGET, { from: to - 1, to });
  const erasureIndex = log.lastIndex;
  await log.retention.reclaim.run();
  await replica.appends.append({ value: Uint8Array.of(1) });
  await replica.retention.removeBefore(DEFAULT_TARGET, to);
  await log.retention.startAt(log.control.logStart);
  assert.ok(log.control.logStart.index > erasureIndex);
}

function raiseLevel({ levels }: Replica): Promise<unknown> {
  return levels.finalize({ isDryRun: false });
}

test("a backup applies an erasure whose entry retention has deleted", () =>
  withReplica(async (replica, log) => {
    await raiseLevel(replica);
    const store = new MemoryStore();
    const source = logSource(log, {
      clusterId: () => "ab".repeat(16),
      barrier: () => replica.readBarrier(),
      newState: () => new ProducerTable(),
    });
    await replica.appends.append(SECRET);
    await runBackup({ store, source });
    assert.notDeepEqual(keysWith(store, "s3cr3t"), []);
    await eraseAndExpire(replica, log);
    // The first segment still has the state from before the log start moved, so delete that segment too.
    await replica.appends.append({ value: Uint8Array.of(2) });
    await eraseAndExpire(replica, log);
    await runBackup({ store, source });
    assert.deepEqual(keysWith(store, "s3cr3t"), []);
  }));

test("a backup applies an erasure whose entry a new embedded log has deleted", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await using embedded = await openLog("/data", { disk, segmentBytesMax: 1_000, freeBytesMin: 0 });
  const log = embedded.storage;
  const store = new MemoryStore();
  const backUp = (): Promise<unknown> => {
    // A backup needs a server, which commits the entries.
    log.setCommitIndex(log.lastIndex);
    const source = logSource(log, {
      clusterId: () => "ab".repeat(16),
      barrier: () => Promise.resolve(),
      newState: () => new ProducerTable(),
    });
    return runBackup({ store, source });
  };
  await embedded.append([SECRET]);
  await backUp();
  assert.notDeepEqual(keysWith(store, "s3cr3t"), []);
  await embedded.erase(0);
  for (let at = 0; at < 10; at++) {
    const { baseOffset } = await embedded.append([{ value: new Uint8Array(900) }]);
    await embedded.truncateFront(baseOffset);
  }
  await backUp();
  assert.deepEqual(keysWith(store, "s3cr3t"), []);
});

for (const [name, id] of Object.entries({ default: DEFAULT_PARTITION, orders: ORDERS })) {
  test(`a follower whose segment contains the log start erases a record of ${name} below it`, async () => {
    const program = orders(0);
    program.raiseLevel(FEATURE_LEVEL_MAX);
    program.append(id);
    program.erase(id, 0, 1);
    for (let at = 0; at < 20; at++) program.append(id);
    program.removeBefore(id, 1);
    program.moveLogStart();
    const first = await (await Server.open({ segmentBytesMax: 1_000_000 })).follow(program);
    const server = await first.reopen();
    const { medium } = server.disk;
    const hasSecret = (file: string): boolean =>
      Buffer.from(medium.bytes(`${DIRECTORY}/${file}`)).includes(valueAt(id, 0));
    const state = () => [
      medium.names(DIRECTORY).some(hasSecret),
      server.log.retention.reclaimStatus.pendingErasures,
    ];
    await server.trim();
    const before = state();
    await server.clean();
    assert.deepEqual({ before, after: state() }, { before: [true, 1], after: [false, 0] });
  });
}

test("a crowded table forgets the erasures below the log start before newer ones", () =>
  withReplica(async (replica, log) => {
    const { appends, eraser, forgetter, retention } = replica;
    await raiseLevel(replica);
    await appends.append(SECRET);
    await eraseAndExpire(replica, log);
    await appends.append(SECRET);
    await retention.removeBefore(DEFAULT_TARGET, 3);
    await eraser.eraseRecords(DEFAULT_TARGET, { from: 2, to: 3 });
    await forgetter.ensureCapacity(() => eraser.checkCapacity(erasedRangesMax - 1));
    const { all, forgotten } = log.topics.erasures;
    assert.deepEqual([all.map(({ from }) => from), forgotten.all.map(({ to }) => to)], [[2], [1]]);
  }));

test("a full table does not blame an archive for the newer erasures that it keeps", () =>
  withReplica(async (replica, log) => {
    const { appends, eraser, forgetter, retention } = replica;
    await raiseLevel(replica);
    await appends.append(SECRET);
    await eraseAndExpire(replica, log);
    await appends.append(SECRET);
    await retention.removeBefore(DEFAULT_TARGET, 3);
    await eraser.eraseRecords(DEFAULT_TARGET, { from: 2, to: 3 });
    const check = (): void => {
      // End the wait after the first pass.
      if (log.topics.erasures.count === 1) forgetter.stop();
      eraser.checkCapacity(erasedRangesMax);
    };
    await assert.rejects(forgetter.ensureCapacity(check), {
      code: "RESOURCE_EXHAUSTED",
      message: /^(?!.*check the archive status)/,
    });
  }));

test("a log that 0.9.0 can share drops an erasure at the log start, as that release does", () =>
  withReplica(
    async (replica, log) => {
      await replica.appends.append(SECRET);
      await eraseAndExpire(replica, log);
      assert.deepEqual([log.control.featureLevel, log.topics.erasures.count], [BASE_LEVEL, 0]);
    },
    { olderServers: (level) => (level > BASE_LEVEL ? [{ name: "b", isHolding: false }] : []) },
  ));
