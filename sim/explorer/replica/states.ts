import { type Entry, GROUPS_TOPIC, SPARSE_LEVEL } from "../../../src/base/index.ts";
import { zerosAfterGroups } from "../../../src/storage/log/limits.ts";
import { isSortedSegment } from "../../replica/sorted-chunks.ts";
import { eraseInBackground, reclaimInBackground, scrubSides } from "../common-operations.ts";
import type { State } from "../driver.ts";
import {
  bytesOf,
  damageFile,
  damageRecord,
  damageStored,
  filesOf,
  hasEmptyActiveSegment,
} from "../files.ts";
import { LEDGER, nextOffsetOf, PRICES, produce, putLogStart, removeBefore } from "./entries.ts";
import { join } from "./operations.ts";
import {
  backlog,
  built,
  compacted,
  evicted,
  archiveRetention,
  foreignArchive,
  interleaved,
  lostPack,
  type Recipe,
  records,
  seal,
  sortInBackground,
  SORTING,
  tail,
  transactions,
} from "./recipes.ts";
import type { Replica } from "./replica.ts";

function hasBacklog({ log }: Replica): boolean {
  return (
    log.control.logStart.index > log.entries.firstIndex &&
    log.retention.reclaimStatus.pendingErasures > 0
  );
}

async function merges(replica: Replica): Promise<boolean> {
  const { segmentCount } = replica.log.entries;
  await replica.machine.complete(reclaimInBackground(replica));
  return replica.log.entries.segmentCount < segmentCount;
}

function sortedCount(replica: Replica): number {
  return filesOf(replica, ".log").filter((path) => isSortedSegment(bytesOf(replica, path))).length;
}

function hasCold({ log }: Replica): boolean {
  return log.tiering.status.coldSegments > 0;
}

function hasLostPack({ log }: Replica): boolean {
  return log.tiering.awaitsOthers;
}

function hasOpenTransaction(replica: Replica): boolean {
  return replica.boundsOf(LEDGER).endOffset < nextOffsetOf(replica, LEDGER);
}

function hasCopy({ log }: Replica): boolean {
  return log.topics.named(PRICES)?.partitions[0]?.copy !== undefined;
}

/** Damage is known only in memory, so a state applies it after the start, and lets the log find it. */
function discovered(...recipes: readonly Recipe[]): (replica: Replica) => Promise<unknown> {
  return async (replica) => {
    for (const recipe of recipes) await recipe(replica);
    return replica.log.repairs.verify();
  };
}

export const REPLICA_STATES: Readonly<Record<string, State<Replica>>> = {
  backlog: {
    prepare: built([records(), backlog()], { tuning: { reclaimBytesPerSecond: 1_000 } }),
    resume: tail,
    isReached: (replica) => hasBacklog(replica) && merges(replica),
  },
  // A leader of 0.9.0 can keep the log below the sparse level. Segments are then rewritten instead of merged.
  "old-level": {
    prepare: built([records(SPARSE_LEVEL - 1), backlog(), tail]),
    isReached: (replica) => hasBacklog(replica) && replica.log.control.featureLevel < SPARSE_LEVEL,
  },
  "empty-active": {
    prepare: built([records(), backlog(), seal]),
    isReached: hasEmptyActiveSegment,
  },
  sparse: {
    prepare: built([records(), backlog(1), (replica) => replica.finishWork()]),
    resume: tail,
    isReached: ({ log }) => log.entries.isSparseAt(log.entries.firstIndex),
  },
  relaxed: {
    prepare: built([records(), backlog()], { tuning: { fsync: false, tailCacheBytesMax: 50_000 } }),
    resume: tail,
    isReached: ({ machine }) => machine.disk.medium.unsyncedBytes() > 0,
  },
  "zeros-ahead": {
    prepare: built([records(), backlog(), seal]),
    async resume(replica) {
      for (let groups = 0; groups < zerosAfterGroups; groups++) {
        produce(replica, "default");
        await replica.sync();
      }
    },
    isReached: (replica) =>
      bytesOf(replica, filesOf(replica, ".log").at(-1) as string)
        .subarray(-100)
        .every((byte) => byte === 0),
  },
  held: {
    prepare: built([records(), backlog()]),
    async resume(replica) {
      await tail(replica);
      replica.hold((replica.log.entries.committed.segmentEnds(1)[0] as number) + 1);
      return replica.trim();
    },
    isReached: (replica) =>
      hasBacklog(replica) && replica.log.entries.firstIndex === replica.heldIndex,
  },
  features: {
    prepare: built([transactions, compacted, backlog(1)]),
    resume: tail,
    isReached: (replica) => hasOpenTransaction(replica) && hasCopy(replica),
  },
  unsorted: {
    prepare: built([interleaved, backlog(1)], SORTING),
    resume: tail,
    async isReached(replica) {
      const before = sortedCount(replica);
      await replica.machine.complete(sortInBackground(replica));
      return before === 0 && sortedCount(replica) > 0;
    },
  },
  sorted: {
    prepare: built([interleaved, sortInBackground, backlog()], SORTING),
    resume: tail,
    isReached: (replica) => hasBacklog(replica) && sortedCount(replica) === 6,
  },

  "damaged-run": {
    prepare: built([interleaved, sortInBackground, backlog()], SORTING),
    resume: discovered(tail, (replica) => damageRecord(replica, "left", 7)),
    isReached: (replica) => replica.log.repairs.damage.length === 1 && sortedCount(replica) === 6,
  },
  "damaged-sealed": {
    prepare: built([records(), backlog()]),
    resume: discovered(tail, (replica) => damageRecord(replica, "default", 4)),
    isReached: ({ log }) => log.repairs.damage.length === 1 && log.repairs.tailDamage.length === 0,
  },
  // The peer has not completed the erasure, so a repair brings the value back.
  "damaged-erased": {
    prepare: built([records(), backlog(), eraseInBackground]),
    async resume(replica) {
      await eraseInBackground(replica);
      const value = "<busy 10 t1>";
      const [entry] = await replica.log.entries.read(replica.history.indexOf(value), {
        maxBytes: 1,
      });
      damageStored(replica, value, (entry as Entry).payload);
      await replica.log.repairs.verify();
    },
    isReached: ({ log }) =>
      log.repairs.damage.length === 1 && log.retention.reclaimStatus.pendingErasures === 0,
  },
  "damaged-active": {
    prepare: built([records(), backlog()]),
    resume: discovered((replica) => damageRecord(replica, "rare", -1)),
    isReached: ({ log }) => log.repairs.tailDamage.length === 1,
  },
  "damaged-uncommitted": {
    prepare: built([records(), backlog(), tail, tail]),
    resume: discovered((replica) =>
      damageRecord(replica, "default", -2, replica.history.contentAt()),
    ),
    isReached: ({ log, commitIndex }) =>
      log.repairs.damage.some(({ fromIndex }) => fromIndex > commitIndex),
  },
  "damaged-metadata": {
    prepare: built([records(), backlog()]),
    resume: discovered(tail, (replica) => {
      damageFile(replica, ".side", 3, 200);
      damageFile(replica, ".parts", 2, 24);
      damageFile(replica, ".index", 5, 12);
      // A segment begins with a fence.
      damageFile(replica, ".log", 4, 24);
    }),
    isReached: ({ log }) => log.repairs.damagedFiles.some((file) => file.endsWith(".side")),
  },
  // A sole voter repairs damage to removed records by a merge.
  "damaged-alone": {
    prepare: built([records(), backlog()], { isAlone: true }),
    resume: discovered((replica) => {
      damageRecord(replica, "busy", 6);
      damageFile(replica, ".side", 4, 200);
    }),
    isReached: ({ log }) => log.repairs.damagedFiles.length === 2,
  },

  tiered: {
    prepare: built([records(), evicted(4, 1), backlog()]),
    resume: tail,
    isReached: (replica) => hasCold(replica) && hasBacklog(replica),
  },
  // The first segment names a deleted predecessor, so a truncation rewrites its `.side` file.
  "tiered-trimming": {
    prepare: built([
      records(),
      evicted(4, 1),
      backlog(3),
      ({ log }) => log.retention.startAt(log.control.logStart),
    ]),
    resume: tail,
    isReached: (replica) =>
      hasCold(replica) && hasBacklog(replica) && replica.log.entries.firstIndex > 1,
  },
  "tiered-features": {
    prepare: built([transactions, compacted, evicted(5, 1, "peer"), backlog(1)]),
    resume: tail,
    isReached: (replica) => hasCold(replica) && hasOpenTransaction(replica) && hasCopy(replica),
  },
  "sorted-packs": {
    prepare: built([interleaved, sortInBackground, evicted(4, 1), backlog()], SORTING),
    resume: tail,
    isReached: (replica) =>
      hasCold(replica) &&
      [...(replica.setup.archive?.store.objects.values() ?? [])].some((bytes) =>
        Buffer.from(bytes).includes("PLSC"),
      ),
  },
  // Cold segments without live records are merged without a download.
  "cold-removed": {
    prepare: built([
      records(),
      evicted(4, 1),
      (replica) =>
        replica.write(() => {
          removeBefore(replica, "busy", 4);
          for (const topic of ["rare", GROUPS_TOPIC]) removeBefore(replica, topic, 2);
          putLogStart(replica, { ...replica.log.control.logStart, offset: 4 });
        }),
    ]),
    resume: tail,
    isReached: async (replica) =>
      (await merges(replica)) && replica.log.tiering.status.coldSegments === 2,
  },
  // The first segment comes back shorter, because the archive has deleted the pack in which it begins.
  "first-pack-expired": {
    prepare: built([records(SPARSE_LEVEL - 1), evicted(2, 0, "peer"), archiveRetention, tail]),
    async isReached({ log, machine }) {
      await machine.complete(machine.clock.step("tiering.fetch"));
      return log.entries.firstIndex > 1 && log.tiering.status.coldSegments === 0;
    },
  },
  // The archive has merged its packs, so they have skips where the indexes of cold segments have entries.
  "sparse-packs": {
    prepare: built([records(), evicted(2, 0, "peer"), archiveRetention]),
    resume: tail,
    async isReached({ log, machine }) {
      await machine.complete(machine.clock.step("tiering.fetch"));
      return log.entries.isSparseAt(log.entries.firstIndex);
    },
  },
  "fetching-back": {
    prepare: built([records(), evicted(4, 0), backlog()]),
    resume: tail,
    isReached: (replica) => hasCold(replica) && !replica.log.tiering.evicts,
  },
  "damaged-cold": {
    prepare: built([records(), evicted(4, 1), backlog()]),
    async resume(replica) {
      await tail(replica);
      damageFile(replica, ".parts", 2, 24);
      damageFile(replica, ".kept", 3, 100);
      return scrubSides(replica);
    },
    isReached: (replica) => hasCold(replica) && replica.machine.alarms.length > 0,
  },
  "lost-pack-on-peer": {
    prepare: built([records(), evicted(4, 1), backlog(), lostPack(6, "peers")]),
    resume: tail,
    isReached: hasLostPack,
  },
  "lost-pack-removed": {
    prepare: built([
      records(),
      evicted(4, 1),
      backlog(),
      (replica) =>
        replica.write(() => {
          removeBefore(replica, "rare", 4);
          putLogStart(replica, { ...replica.log.control.logStart, offset: 8 });
        }),
      lostPack(6, "none-live"),
    ]),
    resume: tail,
    isReached: hasLostPack,
  },
  "lost-pack-live": {
    prepare: built([records(), evicted(4, 1), backlog(), lostPack(6, "give-up")]),
    resume: tail,
    isReached: hasLostPack,
  },
  joining: {
    prepare: built([foreignArchive]),
    isReached: ({ log }) => log.lastIndex === 0,
    only: ["join", "scrub", "scrub-sides", "verify", "close"],
  },
  joined: {
    prepare: built([foreignArchive, join]),
    isReached: (replica) =>
      hasCold(replica) && hasEmptyActiveSegment(replica) && filesOf(replica, ".kept").length === 0,
  },
};
