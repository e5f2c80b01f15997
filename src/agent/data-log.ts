import { access } from "node:fs/promises";
import * as path from "node:path";
import { NO_MEMBERS, ProglogError, soleVoter } from "#base";
import type { Observer } from "#base";
import { inflateInChunks } from "#storage/compression";
import { directoryError, isDiskError, Log, openDataDirectory, syncDirectory } from "#storage/log";
import type { DataDirectory, Disk } from "#storage/log";
import { ProducerTable, Replica } from "#cluster/replica";
import type { ReplicaOptions } from "#cluster/replica";
import { defaultNodeName } from "./config/settings.ts";
import type { AgentConfig } from "./config/settings.ts";
import type { AgentPorts } from "./environment.ts";
import * as baseLimits from "../base/limits.ts";

/** When a new server builds its log from an archive, this file stores the id of the cluster that owns the archive. */
export const PREPARED_FOR_FILE = "prepared-for";

export type DataLogSettings = Pick<
  AgentConfig,
  "dataDir" | "nodeName" | "clusterName" | "fsync" | "segmentBytes" | "scrubBytesPerSecond"
> &
  Partial<Pick<AgentConfig, "sortSegments">>;

/** The settings for an offline command, which opens a data directory without knowing its server's settings. */
export function offlineSettings(dataDir: string): DataLogSettings {
  const sizes = { segmentBytes: baseLimits.segmentBytesMax, scrubBytesPerSecond: 0 };
  // Sorting is left to the server, whose settings may disable it.
  return { dataDir, nodeName: "", clusterName: "", fsync: "always", sortSegments: false, ...sizes };
}

export interface DataLogOptions {
  readonly observer?: Observer | undefined;
  /** Called once if a write or an fsync fails. The log accepts nothing after that. */
  readonly onFailure?: ((error: ProglogError) => void) | undefined;
  /** Default: the local file system. With any other `Disk`, the directory is not locked. */
  readonly disk?: Disk | undefined;
  /**
   * Whether other servers have a copy of the log. If so, a missing local log is not fatal: this server marks the log as
   * damaged, and repairs it from those servers.
   */
  readonly hasOthers?: boolean | undefined;
  /**
   * Called with this server's name if `hasOthers` is false. Resolves with whether the server had peers in an earlier
   * run.
   */
  readonly hadOthers?: ((name: string) => Promise<boolean>) | undefined;
  /** With a new directory, wait to join a cluster instead of creating one. */
  readonly waitsIfNew?: boolean | undefined;
  /** Reject a directory without a log instead of creating one. */
  readonly mustExist?: boolean | undefined;
  /** Create a new log for a restore. The caller completes it with `directory.finishFirstStart`. */
  readonly restores?: boolean | undefined;
  /** Do not modify any file. */
  readonly readOnly?: boolean | undefined;
  /**
   * True if the caller is a CLI command rather than a server. A CLI command is allowed to open a data directory that
   * another user owns.
   */
  readonly offline?: boolean | undefined;
  /** See `LogOptions`. */
  readonly salvages?: boolean | undefined;
  /** See `LogOptions`. */
  readonly sortedChunkBytes?: number | undefined;
  readonly ports?: AgentPorts | undefined;
}

/** An open data directory, with its log and producer table. It can be used without a running server. */
export interface DataLog extends AsyncDisposable {
  readonly directory: DataDirectory;
  readonly log: Log;
  readonly producers: ProducerTable;
  close(): Promise<void>;
}

/**
 * Opens the log of a data directory as a server does: takes the lock, truncates incomplete writes left by an unclean
 * shutdown, and loads the producer table. Throws `LOCKED`, `UNSUPPORTED_FORMAT`, `CONFIGURATION`, `STORAGE_FAILED` or
 * `DATA_LOSS`.
 */
export async function openDataLog(
  settings: DataLogSettings,
  options: DataLogOptions = {},
): Promise<DataLog> {
  const { observer, onFailure, disk, hasOthers = false, hadOthers, sortedChunkBytes } = options;
  const { mustExist = false, readOnly = false, waitsIfNew = false, offline, ports } = options;
  const { clock, random, jobs } = ports ?? {};
  if (mustExist) await rejectIfEmpty(settings.dataDir);
  const directory = await openDataDirectory(settings.dataDir, {
    name: settings.nodeName || undefined,
    clusterName: settings.clusterName || undefined,
    nameIfNew: defaultNodeName(),
    disk,
    readOnly,
    offline,
    waitsIfNew,
    restores: options.restores,
    random,
    observer,
  });
  try {
    if (disk === undefined && !readOnly) await warnOfLostNames(directory.path, observer);
    if (disk === undefined && !directory.isLocked) warnOfNoLock(directory.path, observer);
    const { name, replicaId, clusterId } = directory.meta;
    const alone = { configuration: soleVoter({ replicaId, name }), vote: replicaId };
    const isShared = hasOthers || (await hadOthers?.(name)) === true;
    const producers = new ProducerTable();
    const log = await Log.open({
      directory: directory.logDirectory("default"),
      state: producers,
      newState: () => new ProducerTable(),
      toleratesMissingFiles: true,
      hasColdSegments: directory.meta.coldArchive !== undefined,
      initial: clusterId === "" ? { configuration: NO_MEMBERS, vote: 0 } : alone,
      ifMissing: directory.fresh ? "make" : isShared ? "damaged" : "refuse",
      replicaId,
      salvages: readOnly || options.salvages === true,
      segmentBytesMax: settings.segmentBytes,
      fsync: settings.fsync === "always",
      scrubBytesPerSecond: settings.scrubBytesPerSecond,
      sortSegments: settings.sortSegments ?? true,
      disk: directory.disk,
      ...(sortedChunkBytes === undefined ? {} : { sortedChunkBytes }),
      ...(clock === undefined ? {} : { clock }),
      ...(random === undefined ? {} : { random }),
      ...(jobs === undefined ? {} : { jobs }),
      ...(observer === undefined ? {} : { observer }),
      ...(onFailure === undefined ? {} : { onFailure }),
    });
    if (options.restores !== true) await directory.finishFirstStart();
    const close = async (): Promise<void> => {
      try {
        await log.close();
      } finally {
        await directory.close();
      }
    };
    return { directory, log, producers, close, [Symbol.asyncDispose]: close };
  } catch (error) {
    await directory.close();
    throw isDiskError(error) ? directoryError(directory.path, error) : error;
  }
}

/**
 * Warns if the file system cannot fsync directories. A power failure could then lose a newly created file, including
 * the acknowledged records in it.
 */
async function warnOfLostNames(directory: string, observer: Observer | undefined): Promise<void> {
  if (await syncDirectory(directory)) return;
  const reason =
    "the file system cannot fsync directories, which is common for shared folders in virtual machines: after a " +
    "power failure, the newest files and their records may be lost";
  observer?.log("warn", "log.directory-not-synced", { directory, reason });
}

function warnOfNoLock(directory: string, observer: Observer | undefined): void {
  const reason =
    "the directory is not writable, so it cannot be locked. No server has the directory open now, but if one starts before this command " +
    "finishes, the output may be incomplete";
  observer?.log("warn", "log.read-without-lock", { directory, reason });
}

async function rejectIfEmpty(directory: string): Promise<void> {
  // Treat a file as missing only for `ENOENT` and `ENOTDIR`. Any other error, such as denied access, is reported later,
  // when the directory is opened.
  const isThere = (name: string): Promise<boolean> =>
    access(path.join(directory, name)).then(
      () => true,
      (error: unknown) => {
        const { code } = error as NodeJS.ErrnoException;
        return code !== "ENOENT" && code !== "ENOTDIR";
      },
    );
  if ((await isThere("meta.json")) || (await isThere("logs"))) return;
  throw new ProglogError("CONFIGURATION", `there is no log in ${directory}`);
}

/** Starts a Raft replica on an open log. All appends must go through the replica, even if no server is running. */
export function startReplica(
  { log, producers, directory }: DataLog,
  options: Omit<ReplicaOptions, "log" | "producers" | "replicaId" | "name" | "inflate">,
): Promise<Replica> {
  const { replicaId } = directory.meta;
  return Replica.start({ log, producers, replicaId, inflate: inflateInChunks, ...options });
}
