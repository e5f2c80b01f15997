/** The steps from which the starting states of a replica are built. */
import assert from "node:assert/strict";
import { ENTRY_TYPE, GROUPS_TOPIC, SORTED_LEVEL, SPARSE_LEVEL } from "../../../src/base/index.ts";
import { rest } from "../common-operations.ts";
import { Machine } from "../machine/machine.ts";
import { losePack, startTiering, writeArchive } from "./archive.ts";
import {
  compact,
  createTopic,
  endTransaction,
  erase,
  expireBefore,
  fillSegment,
  initTransactions,
  LEDGER,
  PRICES,
  produce,
  putLogStart,
  removeBefore,
} from "./entries.ts";
import { continuationOf, peerOf } from "./leader.ts";
import { Replica, type Setup } from "./replica.ts";

export type Recipe = (replica: Replica) => unknown;

/** Runs the recipes on a new replica. */
export function built(
  recipes: readonly Recipe[],
  setup: Setup = {},
): (machine: Machine) => Promise<Replica> {
  return async (machine) => {
    const replica = await Replica.create(machine, { ...setup });
    for (const recipe of recipes) await recipe(replica);
    if (setup.isAlone !== true && replica.commitIndex > 0) {
      replica.setup.leader = await continuationOf(replica);
    }
    return replica;
  };
}

/**
 * Six sealed segments. Segment `n` has the offsets `2n` and `2n + 1` of `default` and `busy`, and offset `n` of `rare`
 * and of the groups' topic. `addMore` can append small entries to it.
 */
export function records(
  level: number = SPARSE_LEVEL,
  addMore?: (replica: Replica, segment: number) => void,
): Recipe {
  return async (replica) => {
    replica.put(ENTRY_TYPE.featureLevel, Uint8Array.of(level, 0, 0, 0));
    for (const topic of ["busy", "rare", GROUPS_TOPIC]) createTopic(replica, topic);
    for (let segment = 0; segment < 6; segment++) {
      for (const small of ["rare", GROUPS_TOPIC]) {
        produce(replica, "default");
        produce(replica, "busy", { bytes: 350 });
        produce(replica, small);
      }
      addMore?.(replica, segment);
      await replica.commit();
      await seal(replica);
    }
  };
}

/** The same, with transactions that span segments: an aborted one, a committed one and an open one. */
export const transactions: Recipe = records(SPARSE_LEVEL, (replica, segment) => {
  if (segment === 0) {
    createTopic(replica, LEDGER);
    initTransactions(replica);
  } else if (segment % 2 === 1) {
    produce(replica, LEDGER);
  } else {
    endTransaction(replica, segment === 2 ? "abort" : "commit");
  }
});

/** For `interleaved`: each segment is one chunk. */
export const SORTING: Setup = { tuning: { segmentBytesMax: 3_600, sortedChunkBytes: 3_600 } };

/** The same as `records`, with two topics whose small batches alternate, so that each segment is worth sorting. */
export const interleaved: Recipe = records(SORTED_LEVEL, (replica, segment) => {
  if (segment === 0) for (const topic of ["left", "right"]) createTopic(replica, topic);
  for (let round = 0; round < 3; round++) {
    for (const topic of ["left", "right"]) produce(replica, topic);
  }
});

export function sortInBackground({ machine }: Replica): Promise<void> {
  return machine.clock.step("log.sort");
}

/** Adds a compacted topic that has both a copy and newer records. */
export async function compacted(replica: Replica): Promise<void> {
  createTopic(replica, PRICES, { "cleanup.policy": "compact" });
  for (const key of "zab") produce(replica, PRICES, { key, bytes: 150 });
  await compact(replica);
  produce(replica, PRICES, { key: "b" });
  await replica.commit();
  await seal(replica);
}

/** Leaves work for each cleanup: segments to delete, segments to merge or rewrite, and erasures. */
export function backlog(expiredSegments: number = 2): Recipe {
  return async (replica) => {
    await expireBefore(replica, 2 * expiredSegments);
    removeBefore(replica, "busy", 8);
    erase(replica, GROUPS_TOPIC, 2);
    erase(replica, "busy", 10);
    produce(replica, "rare");
    await replica.commit();
  };
}

/** Uncommitted entries across the end of a segment. */
export function tail(replica: Replica): Promise<void> {
  fillSegment(replica);
  return replica.sync();
}

/** Leaves the active segment empty. The idle fence comes first, or it would be written there. */
export async function seal(replica: Replica): Promise<void> {
  await rest(replica);
  await replica.log.repairs.endSegment();
}

/** Archives the log, and evicts its first segments. `localBytes` applies from the next start. */
export function evicted(
  segments: number,
  localBytes: number,
  archivedBy: "self" | "peer" = "self",
): Recipe {
  return async (replica) => {
    const archive = await writeArchive(archivedBy === "self" ? replica : await peerOf(replica));
    startTiering(replica, { ...archive, localBytes: 1 });
    for (let done = 0; done < segments; done++) await replica.log.tiering.step();
    assert.equal(replica.log.tiering.status.coldSegments, segments);
    replica.setup.archive = { ...archive, localBytes };
  };
}

/** Moves the log start into the first segment, as a leader with other boundaries does, and lets the archive follow. */
export async function archiveRetention(replica: Replica): Promise<void> {
  const { log, setup, history } = replica;
  const { store } = setup.archive ?? assert.fail();
  const index = history.indexOf("<default 1 t1>");
  await replica.write(() => {
    removeBefore(replica, "busy", 4);
    removeBefore(replica, "rare", 1);
    putLogStart(replica, { ...log.control.logStart, index, offset: 1 });
  });
  await seal(replica);
  replica.machine.clock.skip(1_000);
  await replica.continueUse();
  await seal(replica);
  await writeArchive(replica, { store, retentionMs: 1 });
}

/** Deletes the pack with a record of `busy`. `remedy` says what becomes of its live records. */
export function lostPack(offset: number, remedy: "peers" | "none-live" | "give-up"): Recipe {
  return async (replica) => {
    const { setup, history } = replica;
    const archive = setup.archive ?? assert.fail();
    const index = history.indexOf(`<busy ${offset} t1>`);
    const lost = await losePack(archive, index);
    setup.archive = { ...archive, lost, peersHaveLost: remedy === "peers" };
    const values = history.steps
      .slice(lost.from - 1, lost.to - 1)
      .flatMap(({ value }) => value ?? []);
    replica.damage = remedy === "give-up" ? { values, isPermanent: true } : { values: [] };
  };
}

/** Gives an empty replica the archive of another one. */
export async function foreignArchive({ setup }: Replica): Promise<void> {
  const owner = await built([records(), tail, (replica) => replica.commit(), seal])(
    Machine.withEmptyDisk(),
  );
  setup.archive = { ...(await writeArchive(owner)), localBytes: 1 };
  await owner.close();
}
