/** The log that each cell of the matrix damages, and the records that it must still have afterwards. */
import assert from "node:assert/strict";
import {
  asTransactional,
  CONSUMERS_TOPIC,
  DEFAULT_TARGET,
  DEFAULT_TOPIC,
  encodeBatch,
} from "../../src/base/index.ts";
import { Transaction } from "../compaction/writers.ts";
import { SEGMENT_BYTES, type Shape, Site, type Snapshot } from "./site.ts";

export const ORDERS = "orders";
/** It has most bytes of each closed segment. Each cell deletes it to free space. */
export const BULK = "bulk";
/** It is deleted before the damage. */
export const DELETED = "deleted";
/** Their small batches alternate, which makes a segment worth sorting. Only a sorted log has them. */
export const INTERLEAVED = ["north", "east", "south", "west"] as const;
/** They must be a tenth of a segment. The sparse segment has no room for that, and is sorted by its merge. */
const INTERLEAVED_BYTES = 450;
export const LIVE_TOPICS: readonly string[] = [
  DEFAULT_TOPIC,
  ORDERS,
  BULK,
  CONSUMERS_TOPIC,
  ...INTERLEAVED,
];

/** The segments of the log, in order. With tiering, all but the last two are cold. */
export const PLACES = [
  "first",
  "before a sparse one",
  "sparse",
  "after a sparse one",
  "plain",
  "last closed",
  "active",
] as const;
export type Place = (typeof PLACES)[number];

/** Two of these do not fit into one segment, so each begins a new one. */
export const LARGE_BYTES: number = (5 * SEGMENT_BYTES) / 8;
/** The sparse segment keeps too much to fit into one with a neighbour. */
const SPARSE_BYTES = { deleted: SEGMENT_BYTES / 2, kept: (3 * SEGMENT_BYTES) / 8 };
/** Enough for the synced mark and the archive to have the last entry. */
const IDLE_MS = 2_000;
const BUILD_MS_MAX = 300_000;

export interface Written {
  readonly topic: string;
  readonly offset: number;
  /** No value is a part of another one, so that files can be searched for it. */
  readonly value: string;
  readonly place: Place;
  /** It is the first record of its topic that was appended at or after this time. */
  readonly sinceMs: number;
  readonly isAborted: boolean;
}

export interface History {
  readonly snapshot: Snapshot;
  /** The same, but the first server was killed while it was idle. */
  readonly afterCrash: Snapshot;
  readonly records: readonly Written[];
  /** Of the segments on the first server. */
  readonly firstIndexes: Readonly<Record<Place, number>>;
}

export function historyOf(shape: Shape): Promise<History> {
  const site = new Site(shape);
  return site.play(() => write(site), BUILD_MS_MAX);
}

async function write(site: Site): Promise<History> {
  await site.startAll();
  await site.lead();
  const { replica, log } = site.first;
  const { appends, transactions } = replica;
  const interleaved = site.shape.isSorted ? INTERLEAVED : [];
  for (const name of [ORDERS, BULK, DELETED, CONSUMERS_TOPIC, ...interleaved]) {
    const isOfServer = name === CONSUMERS_TOPIC;
    await appends.changeTopic({ kind: "create", name, settings: {}, isOfServer });
  }
  const transactionalId = "writer";
  let producer = await transactions.init({ transactionalId, timeoutMs: 60_000 }, {});
  // The log start moves behind this record, so that only a `.side` file has the state before the first segment.
  await appends.append({ value: Buffer.alloc(LARGE_BYTES) });

  const records: Written[] = [];
  const firstIndexes = {} as Record<Place, number>;
  for (const place of PLACES) {
    const append = async (topic: string, bytes = 0, end?: "commit" | "abort"): Promise<void> => {
      await site.sleep(2);
      const to = { topic, partition: 0 };
      const value = `<${topic} ${records.length}>`.padEnd(bytes, ".");
      const sinceMs = site.clock.now();
      const transaction = end && new Transaction(transactionalId, producer);
      const stamp = transaction?.stamp(to, 1);
      const batch = encodeBatch([{ value: Buffer.from(value) }], { nowMs: sinceMs, stamp });
      const { baseOffset: offset } = await (transaction === undefined
        ? appends.appendBatch(batch, { to, isOfServer: topic === CONSUMERS_TOPIC })
        : appends.appendBatch(asTransactional(batch), { to, transaction }));
      records.push({ topic, offset, value, place, sinceMs, isAborted: end === "abort" });
      if (end === undefined) return;
      const ending = { transactionalId, producer, commit: end === "commit", raisesEpoch: true };
      producer = await transactions.end(ending, {});
    };
    firstIndexes[place] = log.lastIndex + 1;
    if (place === "sparse") await append(DELETED, SPARSE_BYTES.deleted);
    await append(BULK, place === "sparse" ? SPARSE_BYTES.kept : LARGE_BYTES);
    await append(ORDERS, 0, "commit");
    await append(ORDERS, 0, "abort");
    for (const topic of [DELETED, ORDERS, DEFAULT_TOPIC, CONSUMERS_TOPIC, ORDERS]) {
      await append(topic);
    }
    for (const topic of [...interleaved, ...interleaved, ...interleaved]) {
      await append(topic, place === "sparse" ? 0 : INTERLEAVED_BYTES);
    }
  }
  // Until a pass has learned that the level is committed, a server rewrites segments instead of merging them.
  for (const server of site.servers) await server.log.retention.reclaim.run();
  await appends.changeTopic({ kind: "delete", name: DELETED });
  await log.retention.topics.findFirstNeededIndex();
  await replica.retention.removeBefore(DEFAULT_TARGET, 1);

  for (const { log: own, name } of site.servers) {
    await site.retry(async () => {
      await own.retention.reclaim.run();
      assert.equal(own.entries.firstIndex, firstIndexes.first, `the start of ${name}`);
      assert.ok(own.entries.isSparseAt(firstIndexes.sparse), `${name} has merged`);
      const coldSegments = site.shape.isTiered ? PLACES.length - 2 : 0;
      assert.equal(own.tiering.status.coldSegments, coldSegments, `the cold segments of ${name}`);
    });
  }
  await site.sleep(IDLE_MS);
  const { files, coldArchive } = site.first;
  const snapshot = await site.shutDown();
  const afterCrash = { ...snapshot, stored: [{ files, coldArchive }, ...snapshot.stored.slice(1)] };
  return { snapshot, afterCrash, records, firstIndexes };
}
