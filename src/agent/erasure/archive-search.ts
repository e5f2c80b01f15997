import { ArchivedBatches } from "#storage/archive";
import type { ObjectStore } from "#storage/archive";
import { ProglogError } from "#base";
import type { ArchiveStatus } from "#base";
import type { DataLog } from "../data-log.ts";
import type { ArchiveSearch } from "./search.ts";

/**
 * Returns a function that searches the continuous archive for records to erase. That function rejects with
 * `UNAVAILABLE` until this leader has verified that the archive matches the local log.
 */
export function archiveSearchOf(
  store: ObjectStore,
  { directory }: DataLog,
  status: () => ArchiveStatus | undefined,
): ArchiveSearch {
  const batches = new ArchivedBatches({ store });
  return async (search) => {
    const { state, archivedIndex = 0, problem } = status() ?? {};
    // Do not search an archive that may have diverged, because the same offsets could hold different records there.
    if (state === "stopped" || archivedIndex === 0) {
      throw new ProglogError(
        "UNAVAILABLE",
        problem ?? "this server has not started writing to the archive yet",
      );
    }
    await batches.search(directory.meta.clusterId, search);
  };
}
