import { ProglogError, systemClock } from "#base";
import type { Observer } from "#base";
import { recoverAlone } from "#cluster/replica";
import { removeDivergenceMarker } from "./cluster/divergence-marker.ts";
import { offlineSettings, openDataLog } from "./data-log.ts";

/** The result of `recoverDataLog`. */
export interface RecoveredLog {
  readonly name: string;
  readonly clusterId: string;
  /** The names of the members before the recovery. */
  readonly before: readonly string[];
  readonly lowest: number;
  readonly next: number;
  readonly damagedRecords: number;
}

/**
 * Turns a stopped server's data directory into a new single-voter cluster. The cluster keeps the records in that
 * directory, even if its log is damaged. Acknowledged records that exist only on other servers are lost.
 *
 * Throws `LOCKED` if a server has the directory open, `CONFIGURATION` if the directory has no log, and the errors of
 * `openDataLog`.
 */
export async function recoverDataLog(dataDir: string, observer?: Observer): Promise<RecoveredLog> {
  // Set `hasOthers` so that the log opens even if data is missing. The missing data is then marked as damaged.
  const options = { mustExist: true, hasOthers: true, offline: true, salvages: true, observer };
  await using data = await openDataLog(offlineSettings(dataDir), options);
  const { directory, log } = data;
  const { name, replicaId } = directory.meta;
  if (directory.meta.clusterId === "") {
    const text = `the server that uses ${dataDir} has not joined a cluster yet: start it with --bootstrap instead`;
    throw new ProglogError("CONFIGURATION", text);
  }
  const formerIds = [directory.meta.clusterId];
  const clusterId = await directory.leaveCluster();
  const fork = { clusterId, formerIds };
  const { before } = await recoverAlone(log, { name, replicaId }, systemClock.now(), fork);
  await removeDivergenceMarker(directory);
  const damagedRecords = log.repairs.damage.reduce(
    (sum, range) => sum + range.toOffset - range.fromOffset,
    0,
  );
  return {
    name,
    clusterId,
    damagedRecords,
    before: before.map((member) => member.name).toSorted(),
    lowest: log.records.lowestOffset,
    next: log.nextOffset,
  };
}
