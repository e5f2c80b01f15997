import { ArchivedBatches } from "#storage/archive";
import type { ObjectStore } from "#storage/archive";
import { ProglogError } from "#base";
import type { ArchiveStatus } from "#base";
import type { DataLog } from "../data-log.ts";
import type { ArchiveSearch } from "./search.ts";

/** Searches the continuous archive, once this leader has verified that the archive is a copy of its own log. */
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
