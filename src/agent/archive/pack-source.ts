import { logSource } from "#storage/archive";
import type { PackSource } from "#storage/archive";
import { ProducerTable } from "#cluster/replica";
import type { Replica } from "#cluster/replica";
import type { BackupControl } from "#server/service";
import type { DataLog } from "../data-log.ts";

/**
 * Adapts a data directory's log to the interface from which archives and backups read their entries. `barrier` must
 * wait until the log has everything that its cluster has committed.
 */
export function packSourceOf(
  {
    log,
    directory,
  }: Pick<DataLog, "log"> & { readonly directory: Pick<DataLog["directory"], "meta"> },
  barrier: (signal?: AbortSignal) => Promise<void>,
): PackSource {
  return logSource(log, {
    clusterId: () => directory.meta.clusterId,
    newState: () => new ProducerTable(),
    barrier,
  });
}

/** Returns the interface through which backup requests read this server's log. */
export function backupsOf(data: DataLog, replica: Replica): BackupControl {
  const source = (): BackupControl => packSourceOf(data, (signal) => replica.readBarrier(signal));
  return {
    barrier: (signal) => source().barrier(signal),
    cursorAt: (index, signal) => source().cursorAt(index, signal),
    stream: (fromIndex, lastIndex, signal) => source().stream(fromIndex, lastIndex, signal),
  };
}
