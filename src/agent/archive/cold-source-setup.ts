/**
 * Connects a server's log to the archive that holds its cold entries, and checks at startup that it is the right
 * archive. `storage/log/tiering/tiering.ts` explains tiering, and does the evictions.
 */
import { ColdPacks, peekHead, wrongArchive } from "#storage/archive";
import type {
  ColdPacksOptions,
  CommandOptions,
  HeadSummary,
  ObjectStore,
  Reliance,
} from "#storage/archive";
import { keepAlive, misconfigured, systemClock } from "#base";
import type { Observer } from "#base";
import type { DataDirectory, Log } from "#storage/log";
import * as limits from "../limits.ts";
import { failureWithin } from "./failure-within.ts";
import { packSourceOf } from "./pack-source.ts";

export interface TieredLog {
  readonly log: Log;
  readonly directory: Pick<DataDirectory, "path" | "meta" | "setColdArchive">;
}

export function relianceOf({ log, directory }: TieredLog): Reliance {
  return {
    get archiveId() {
      return log.tiering.isCold(0, Infinity) ? directory.meta.coldArchive : undefined;
    },
    isCold: (fromIndex, toIndex) => log.tiering.isCold(fromIndex, toIndex),
    takeSuspectIndexes: () => log.tiering.takeDoubted(),
  };
}

interface TieringSetup extends CommandOptions, Pick<ColdPacksOptions, "foundLost"> {
  readonly localBytes: number;
  readonly held?: { bytes: number };
}

/**
 * Gives the log access to its cold segments, whose entries are stored only in the archive. If `localBytes` is 0, the
 * log downloads them to the local disk again. If it is `Infinity`, the log only reads them on demand.
 */
export function startTiering(
  data: TieredLog,
  { localBytes, held = { bytes: 0 }, ...options }: TieringSetup,
): void {
  const source = new ColdPacks({
    ...options,
    log: packSourceOf(data, () => Promise.resolve()),
    reliance: relianceOf(data),
    storeArchiveId: (archiveId) => data.directory.setColdArchive(archiveId),
  });
  data.log.tiering.start({ source, localBytes, held });
}

/**
 * Throws `CONFIGURATION` if the log has cold segments, and the settings name no archive or another cluster's archive.
 * If the store is down or empty, the server starts anyway, because it still has its newer records.
 */
export async function checkColdArchive(
  data: TieredLog,
  store: ObjectStore | undefined,
  observer: Observer,
): Promise<void> {
  const { archiveId } = relianceOf(data);
  if (archiveId === undefined) return;
  if (store === undefined) {
    throw misconfigured(
      `older records from ${data.directory.path} exist only in the archive: start the server with the original --archive. ` +
        "To stop using an archive, first run with --local-bytes 0 until the server has downloaded all cold (archive-only) records",
    );
  }
  const head = await headAtStart(store, observer);
  // Accept any archive that this cluster owns, even with a different archive id: the cluster may have started a new
  // archive while this server was down. `ColdPacks` checks later whether the new archive is usable.
  if (head?.owner === data.directory.meta.clusterId) return;
  const wrong = head && wrongArchive(store, head, archiveId);
  if (wrong !== undefined) throw wrong;
}

/** Reads the archive's `head`. Undefined if it does not exist, or if the store fails or times out. */
async function headAtStart(
  store: ObjectStore,
  observer: Observer,
): Promise<HeadSummary | undefined> {
  let head: HeadSummary | undefined;
  // Retry timers do not keep the process alive, so keep it alive explicitly.
  const release = keepAlive();
  const failure = await failureWithin(systemClock, limits.archiveAdmissionMsMax, async (signal) => {
    head = await peekHead({ store, signal });
  }).finally(release);
  if (failure === undefined) return head;
  const reason = `the server is starting although it could not read ${store.location}: ${failure.message}`;
  observer.log("warn", "archive.failed", { task: "head", code: failure.code, reason });
  return undefined;
}
