import { ArchivedBatches } from "#storage/archive";
import type { ObjectStore } from "#storage/archive";
import { ProglogError } from "#base";
import type { ArchiveStatus } from "#base";
import type { DataLog } from "../data-log.ts";
import type { ArchiveSearch } from "./search.ts";

/** Searches the continuous archive, once this leader has seen that it is a copy of its own log. */
export function archiveSearchOf(
  store: ObjectStore,
  { directory }: DataLog,
  status: () => ArchiveStatus | undefined,
): ArchiveSearch {
  const batches = new ArchivedBatches({ store });
  return async (search) => {
    const { state, archivedIndex = 0, problem } = status() ?? {};
    // In an archive that has diverged, the same offsets have other records.
    if (state === "stopped" || archivedIndex === 0)
      throw new ProglogError(
        "UNAVAILABLE",
        problem ?? "this server has not claimed the archive yet",
      );
    await batches.search(directory.meta.clusterId, search);
  };
}
