import type { Replica } from "../../replica/index.ts";
import type { BackupControl } from "../../service/index.ts";
import type { DataLog } from "../data-log.ts";
import { packSourceOf } from "./pack-source.ts";

/** What this server sends to backups. The code of archives is loaded by the first one. */
export function backupsOf(data: DataLog, replica: Replica): BackupControl {
  const source = (): BackupControl => packSourceOf(data, (signal) => replica.readBarrier(signal));
  return {
    barrier: (signal) => source().barrier(signal),
    cursorAt: (index, signal) => source().cursorAt(index, signal),
    stream: (fromIndex, lastIndex, signal) => source().stream(fromIndex, lastIndex, signal),
  };
}
