import { logSource } from "../../archive/index.ts";
import { ProducerTable } from "../../replica/index.ts";
import type { Replica } from "../../replica/index.ts";
import type { BackupControl } from "../../service/index.ts";
import type { DataLog } from "../data-log.ts";

/** What this server sends to backups. The code of archives is loaded by the first one. */
export function backupsOf({ log, directory }: DataLog, replica: Replica): BackupControl {
  const source = (): BackupControl =>
    logSource(log, {
      clusterId: () => directory.meta.clusterId,
      newState: () => new ProducerTable(),
      barrier: (signal) => replica.readBarrier(signal),
    });
  return {
    barrier: (signal) => source().barrier(signal),
    cursorAt: (index, signal) => source().cursorAt(index, signal),
    stream: (fromIndex, lastIndex, signal) => source().stream(fromIndex, lastIndex, signal),
  };
}
