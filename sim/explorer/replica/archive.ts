/** Connects a replica to real packs in a store in memory. */
import assert from "node:assert/strict";
import { seededRandom } from "../../../src/base/index.ts";
import { keyOf } from "../../../src/storage/archive/packs/row.ts";
import { MemoryStore } from "../../../src/storage/archive/testing/memory-store.ts";
import {
  ArchiveWriter,
  ColdPacks,
  logSource,
  type PackSource,
  readArchive,
} from "../../../src/storage/archive/index.ts";
import { ProducerTable } from "../../../src/cluster/replica/index.ts";
import type { IndexRange, Log } from "../../../src/storage/log/index.ts";
import { World } from "../../world/index.ts";
import type { Machine } from "../machine/machine.ts";
import type { History, ModelledLog } from "./history.ts";

/** The simulated time in which the writer uploads, verifies and cleans its packs. */
const WRITING_MS = 5_000;

/** Schedules only read the archive, so they share it. */
export interface Archive {
  readonly store: MemoryStore;
  readonly id: string;
  /** The entries from which it was written. */
  readonly history: History;
  readonly localBytes: number;
  readonly lost?: IndexRange;
  readonly peersHaveLost?: boolean;
}

export function packSourceOf(log: Log): PackSource {
  return logSource(log, {
    clusterId: () => "ab".repeat(16),
    barrier: () => Promise.resolve(),
    newState: () => new ProducerTable(),
  });
}

/** Uploads and verifies the sealed segments. */
export async function writeArchive(
  { log, history, machine }: ModelledLog,
  { store = new MemoryStore(), retentionMs = 0 } = {},
): Promise<Archive> {
  const world = new World(1);
  const writer = new ArchiveWriter({
    store,
    source: packSourceOf(log),
    clock: world.clock(machine.clock.now() - world.clock().now()),
    random: seededRandom(1),
    intervalMs: 1_000,
    retentionMs,
    reliance: { archiveId: undefined, isCold: () => false, takeSuspectIndexes: () => [] },
    beginsTiering: () => true,
    limits: { maintenanceIntervalMs: 1_000, checkIntervalMs: 1_000 },
  });
  writer.setLeading(true);
  const untilMs = world.nowMs + WRITING_MS;
  do {
    await machine.untilIdle();
  } while (world.step(untilMs));
  await writer.close();
  log.entries.committed.hold(Infinity);
  const { head } = (await readArchive(store)) ?? assert.fail("the store has no archive");
  return { store, id: String(head.archiveId), history, localBytes: Infinity };
}

/** Deletes the pack with an entry, and returns its range. */
export async function losePack({ store }: Archive, index: number): Promise<IndexRange> {
  const { packs } = (await readArchive(store)) ?? assert.fail("the store has no archive");
  const row = packs.find(({ after }) => after.index > index) ?? assert.fail("no such pack");
  store.objects.delete(keyOf(row));
  return { from: row.before.index, to: row.after.index };
}

/** A client of the store whose requests pass the machine's gate. */
export function connect(machine: Machine, { objects }: MemoryStore): MemoryStore {
  const client = new MemoryStore(objects);
  client.intercept = ({ method, key }, respond) =>
    machine.request("archive", `${method} ${key}`, respond);
  return client;
}

export function startTiering({ log, machine }: ModelledLog, archive: Archive): void {
  const { id, history, localBytes, lost, peersHaveLost } = archive;
  const source = new ColdPacks({
    store: connect(machine, archive.store),
    clock: machine.clock,
    random: machine.ports.random,
    // Retries would hide every failed request from the log.
    giveUpAfterMs: 0,
    log: packSourceOf(log),
    reliance: {
      archiveId: id,
      isCold: (from, to) => log.tiering.isCold(from, to),
      takeSuspectIndexes: () => [],
    },
    storeArchiveId: () => machine.request("archive", "bind", () => undefined),
    foundLost: () => (lost === undefined ? [] : [lost]),
  });
  log.tiering.start({ source, localBytes });
  if (lost === undefined) return;
  log.tiering.copyLostFrom({
    exist: () => true,
    haveLeader: () => true,
    read: ({ from, to }) =>
      machine.request("peer", `lost entries ${from}`, () => {
        const [first, ...rest] = peersHaveLost === true ? history.entries(from, to - 1) : [];
        return first && { server: "b", entries: [first, ...rest] as const };
      }),
  });
}
