/** The batches of an archive, for an erasure that looks for records which the servers no longer have. */
import { ENTRY_TYPE, hasCode, misconfigured } from "#base";
import { DEFAULT_PARTITION, partsIn } from "#storage/log";
import type { Erasure, Frames, StoredBatch } from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import type { CommandOptions } from "../catalog/catalog.ts";
import { readArchive } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { packsWithErased } from "../packs/cleanup.ts";
import { readObject } from "../packs/stored.ts";

/** The writer replaces and deletes objects meanwhile. After so many failures in a row, an object is lost. */
const VIEWS_MAX = 3;

export interface ArchivedBatchesOptions extends CommandOptions {
  /** The id of the cluster. In the archive of another one, the same offsets have other records. */
  readonly owner: string;
  /** Objects that end before this entry are not read. */
  readonly fromIndex: number;
}

/**
 * Passes `take` all batches of the objects that can have records in `ranges`, or of all objects.
 * It can get a batch twice. Rejects with `CONFIGURATION` for another owner, and with the errors of the store.
 */
export async function readArchivedBatches(
  options: ArchivedBatchesOptions,
  ranges: readonly Erasure[] | undefined,
  take: (batch: StoredBatch) => Promise<void>,
): Promise<void> {
  const { owner, signal } = options;
  const ports = commandPorts({ giveUpAfterMs: limits.repairRetriesMsMax, ...options });
  const { store } = ports;
  const sought = ranges?.map((range) => ({ ...range, index: Infinity }));
  const frames = async ({ entries }: Frames): Promise<void> => {
    for (const entry of entries) {
      if (entry.type === ENTRY_TYPE.records)
        await take({ ...DEFAULT_PARTITION, batch: entry.payload, isCopy: false });
      for (const part of partsIn(entry)) {
        const { topicId, partition } = part.origin ?? part;
        await take({ topicId, partition, batch: part.batch, isCopy: part.origin !== undefined });
      }
    }
  };
  let nextIndex = options.fromIndex;
  for (let views = 1; ; views++) {
    try {
      const view = await readArchive(store, { signal });
      if (view === undefined) return;
      if (view.head.owner !== owner)
        throw misconfigured(`${store.location} belongs to another cluster`);
      const later = view.packs.filter(({ after }) => after.index > nextIndex);
      const packs = sought ? (await packsWithErased(ports, later, sought)).keys() : later;
      for (const row of [...packs, ...view.tail]) {
        if (row.after.index <= nextIndex) continue;
        await readObject(ports, row, { frames });
        nextIndex = row.after.index;
        views = 0;
      }
      return;
    } catch (error) {
      if (!hasCode(error, "DATA_LOSS") || views >= VIEWS_MAX) throw error;
    }
  }
}
