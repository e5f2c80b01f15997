/** The public `openDataLog`, for applications that embed proglog. The server itself uses `../data-log.ts`. */
import { realLogOf, releasedLogOf } from "#storage/log";
import type { DataDirectory, ReleasedLog } from "#storage/log";
import type { ProducerTable } from "#cluster/replica";
import { openDataLog } from "../data-log.ts";
import type { DataLog, DataLogOptions, DataLogSettings } from "../data-log.ts";

/** An open data directory and its log, for use without a running server. */
export interface ReleasedDataLog extends AsyncDisposable {
  readonly directory: DataDirectory;
  readonly log: ReleasedLog;
  readonly producers: ProducerTable;
  close(): Promise<void>;
}

/**
 * Opens the log of a data directory as a server does: takes the lock, truncates incomplete writes left by an unclean
 * shutdown, and loads the producer table. Throws `LOCKED`, `UNSUPPORTED_FORMAT`, `CONFIGURATION`, `STORAGE_FAILED` or
 * `DATA_LOSS`.
 */
export async function openReleasedDataLog(
  settings: DataLogSettings,
  options?: DataLogOptions,
): Promise<ReleasedDataLog> {
  const data = await openDataLog(settings, options);
  return { ...data, log: releasedLogOf(data.log) };
}

/** Unwraps the real log from the `ReleasedDataLog` that a program passes to `startReplica`. */
export function realDataLogOf(data: ReleasedDataLog): DataLog {
  return { ...data, log: realLogOf(data.log) };
}
