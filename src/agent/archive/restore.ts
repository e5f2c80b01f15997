/** Creates a data directory from a backup or an archive. */
import {
  abortOpenTransactions,
  appendLaterErasures,
  checkPacksListed,
  checkTakeOver,
  commandText,
  configurationAtEnd,
  describeArchive,
  Downloads,
  firstUploadUnfinished,
  givenUpIn,
  isIncomplete,
  lacksLastPack,
  listLastPack,
  NO_OWNER,
  planRestore,
  raiseToBaseLevel,
  readView,
  restoreBehindLosses,
  restoreLog,
  Survey,
  takeOver,
  takeOverForStart,
} from "#storage/archive";
import type {
  ColdRestore,
  CommandOptions,
  Head,
  LossReport,
  ObjectStore,
  Progress,
  RestorePlan,
  RestoreTarget,
} from "#storage/archive";
import {
  invalid,
  keepAlive,
  membersOf,
  misconfigured,
  ProglogError,
  randomId,
  systemClock,
  systemRandom,
} from "#base";
import type { Observer } from "#base";
import type { Disk } from "#storage/log";
import { ProducerTable, recoverAlone } from "#cluster/replica";
import { defaultNodeName } from "../config/settings.ts";
import { offlineSettings, openDataLog } from "../data-log.ts";
import type { DataLog, DataLogOptions, DataLogSettings } from "../data-log.ts";
import { packSourceOf } from "./pack-source.ts";
import { reserveLaterIds, reserveLostIds } from "./schema-ids.ts";
import { relianceOf } from "./cold-source-setup.ts";

const END = { kind: "end" } as const;

export interface RestoreDirectoryOptions {
  readonly store: ObjectStore;
  /** The directory must be missing or empty, or hold an incomplete restore. */
  readonly dataDir: string;
  /** The point to restore to. Default: the end of the archive. */
  readonly target?: RestoreTarget | undefined;
  /**
   * Makes the new cluster the owner of a continuous archive, so that it can keep writing to it. Requires the end of the
   * archive as the target.
   */
  readonly takeOver?: boolean | undefined;
  /**
   * Allows `takeOver` even if the archive holds the only copy of the original cluster's older records (tiered storage).
   */
  readonly force?: boolean | undefined;
  /**
   * Allows a restore even if part of the archive after the target is lost. The lost part may have contained erasures,
   * so the restore may bring back erased records.
   */
  readonly allowLostErasures?: boolean | undefined;
  /**
   * Skips packs that are missing, damaged or frozen (moved to a storage class that cannot be read immediately) instead
   * of failing. The restore reads every pack to find them. Requires `takeOver`.
   */
  readonly allowLostPacks?: boolean | undefined;
  readonly onStart?: Parameters<typeof restoreLog>[0]["onStart"];
  readonly onProgress?: ((progress: Progress) => void) | undefined;
  readonly observer?: Observer | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface RestoredDirectory {
  /** The id of the new cluster. */
  readonly clusterId: string;
  /** The last restored entry, and when it was appended, in ms since 1970. */
  readonly index: number;
  readonly appendedAt: number;
  /** The size of the log's segments. */
  readonly sizeBytes: number;
  /** The part of `sizeBytes` that is only in the archive; absent if there is none. */
  readonly coldBytes?: number;
  /** What the restore skipped because packs were missing, damaged or frozen (see `isFrozen`). Absent if nothing. */
  readonly losses?: LossReport;
  /**
   * The index ranges whose permanent loss an operator had accepted in the original cluster (`GiveUpRecords`). Absent if
   * there are none.
   */
  readonly givenUp?: readonly { readonly fromIndex: number; readonly toIndex: number }[];
  /** Set if the restored log may lack schema registry changes that were made after the restore target. */
  readonly lacksSchemas?: true;
}

/**
 * Restores a backup or an archive into a data directory. The server that starts from that directory is the only voter
 * of a new cluster, and chooses its server and cluster names at its first start. If the restore fails, the directory is
 * either unchanged, or marked incomplete so that no server can start from it.
 */
export async function restoreDataDirectory(
  options: RestoreDirectoryOptions,
): Promise<RestoredDirectory> {
  const { store, dataDir, target = END, allowLostErasures, onProgress, observer } = options;
  const { allowLostPacks = false } = options;
  const access = accessTo(options);
  if (options.takeOver === true && target.kind !== "end") {
    const text = `a point-in-time restore cannot take over ${store.location}, which already contains entries after the restore target: restore without --take-over, and use a different archive location for the new cluster`;
    throw invalid(text);
  }
  await checkAllowances(options, access);
  // Plan the restore before modifying anything. A wrong archive location or target time then fails without changing the
  // data directory or the archive's owner.
  const checked = await planRestore({ ...access, target, allowLostErasures, allowLostPacks });
  if (target.kind === "end") warnIfUnfinished(checked, observer);
  if (options.takeOver === true && isBackup(checked.view.head)) {
    const text = `${store.location} contains backups, but only a continuous archive can be taken over: restore without --take-over`;
    throw invalid(text);
  }
  // Check the packs before taking over the archive. After the takeover, the previous owner can no longer write to the
  // archive, and it may be the only server that could repair a lost pack.
  const survey = allowLostPacks ? new Survey(access) : undefined;
  if (options.takeOver === true) {
    const { view } = checked;
    checkTakeOver(store, view.head, options.force);
    if (survey === undefined) {
      await checkPacksListed({ ...access, view }, checked.firstIndex);
      // The result is unused. The call verifies that the last pack is readable, which every restore requires.
      await configurationAtEnd({ ...access, view });
    } else {
      await survey.lossesOf(checked, onProgress);
    }
  }
  return create(offlineSettings(dataDir), { offline: true, observer }, async (data) => {
    const { clusterId } = data.directory.meta;
    let plan = checked;
    if (options.takeOver === true) {
      // Plan again, because the previous owner may have added entries until the takeover.
      const view = await takeOver({ ...access, owner: clusterId, isForced: options.force });
      plan = await planRestore({ ...access, view, target, allowLostPacks });
    }
    const { index, appendedAt } = plan;
    const givenUp = await givenUpIn(access, plan);
    const result = (): RestoredDirectory => {
      const { coldBytes } = data.log.tiering.status;
      const sizes = { sizeBytes: data.log.entries.sizeBytes, ...(coldBytes > 0 && { coldBytes }) };
      return { clusterId, index, appendedAt, ...sizes, ...(givenUp.length > 0 && { givenUp }) };
    };
    const found = await survey?.lossesOf(plan);
    if (found !== undefined) {
      await data.directory.setColdArchive(String(plan.view.head.archiveId));
      const losses = await restoreBehindLosses({
        ...access,
        plan,
        log: data.log,
        losses: found,
        source: packSourceOf(data, () => Promise.resolve()),
        makeOnlyVoter: () => makeOnlyVoter(data, plan),
        reserveSchemaIds: () => reserveLostIds({ ...access, plan, log: data.log }),
      });
      return { ...result(), losses };
    }
    await restoreLog({
      ...access,
      plan,
      log: data.log,
      continuesArchive: options.takeOver === true,
      leavesCold:
        options.takeOver === true ? await bindIfOnlyCopy(data, plan, observer) : undefined,
      onStart: options.onStart,
      onProgress,
    });
    await makeOnlyVoter(data, plan);
    const nowMs = systemClock.now();
    await appendLaterErasures({ ...access, plan, log: data.log, nowMs, observer });
    const lacksSchemas = await reserveLaterIds({ ...access, plan, log: data.log });
    return { ...result(), ...(lacksSchemas && { lacksSchemas }) };
  });
}

/**
 * Rejects invalid combinations of `takeOver`, `allowLostPacks` and `allowLostErasures`.
 *
 * If all three are set, this function may also write to the archive. If the archive's list of packs was rebuilt after
 * the last pack was lost, the list omits that pack. This function then adds a placeholder to the list, so that the
 * restore handles the loss like any other missing pack.
 */
async function checkAllowances(
  options: RestoreDirectoryOptions,
  access: CommandOptions,
): Promise<void> {
  const { takeOver = false, allowLostPacks = false, allowLostErasures = false } = options;
  if (allowLostPacks && !takeOver) {
    throw invalid(
      "--allow-lost-packs requires --take-over, because the restored server will still refer to the lost records in that archive",
    );
  }
  if (!takeOver || !allowLostErasures) return;
  if (!allowLostPacks) {
    throw invalid(
      "--allow-lost-erasures cannot be used with --take-over unless you also specify --allow-lost-packs",
    );
  }
  const view = await readView(access);
  if (view === undefined || !lacksLastPack(view)) return;
  checkTakeOver(options.store, view.head, options.force);
  await listLastPack(access);
}

export interface StartOptions {
  readonly store: ObjectStore;
  readonly observer: Observer;
  readonly disk: Disk | undefined;
  readonly signal: AbortSignal | undefined;
}

/**
 * For `archive-restore`: fills an empty directory from the archive. Creates a new log only if the archive has no
 * entries.
 */
export function restoreForStart(settings: DataLogSettings, options: StartOptions): Promise<void> {
  const { store, observer, disk } = options;
  const access = accessTo(options);
  // Retry timers do not keep the process alive, so keep it alive explicitly.
  const release = keepAlive();
  return create(settings, { observer, disk }, async (data) => {
    const view = await takeOverForStart({
      ...access,
      owner: data.directory.meta.clusterId,
      onAsking: (owner, waitMsMax) =>
        observer.log("info", "archive.owner-asked", { cluster_id: owner, wait_ms: waitMsMax }),
      check: async (view) => {
        // Skip these checks for a backup, because their error messages give advice that does not apply to backups.
        // `takeOverForStart` rejects a backup with its own error.
        if (isBackup(view.head)) return;
        if (isIncomplete(view.head, view.nextIndex)) {
          const { restorable } = await describeArchive({ ...access, view });
          throw firstUploadUnfinished(store, view, restorable.at(-1)?.last.index);
        }
        const plan = await planRestore({ ...access, view, target: END });
        await checkPacksListed({ ...access, view }, plan.firstIndex);
        const { voters = [] } = (await configurationAtEnd({ ...access, view })) ?? {};
        if (voters.length > 1) throw severalVoters(store, view.head, voters.length);
        warnIfUnfinished(plan, observer);
      },
    }).catch(async (error: unknown) => {
      // `DATA_LOSS` can mean that a tail object, which holds the archive's newest entries, is lost. Let `planRestore`
      // throw its own error for that, because its message also says what can still be restored.
      if (ProglogError.from(error).code === "DATA_LOSS") {
        await planRestore({ ...access, target: END });
      }
      throw error;
    });
    if (view === undefined) return;
    const plan = await planRestore({ ...access, view, target: END });
    await restoreLog({
      ...access,
      plan,
      log: data.log,
      leavesCold: await bindIfOnlyCopy(data, plan, observer),
      onStart: ({ totalBytes: bytes, neededBytes, freeBytes }) => {
        const sizes = { bytes, needed_bytes: neededBytes, free_bytes: freeBytes };
        observer.log("info", "archive.restoring", { index: plan.index, ...sizes });
      },
    });
    await makeOnlyVoter(data, plan);
  }).finally(release);
}

/**
 * If the original cluster kept its older records only in the archive (tiered storage), stores the archive's id in the
 * data directory. The returned options then let the restore leave older segments in the archive instead of downloading
 * them. Otherwise returns undefined.
 */
async function bindIfOnlyCopy(
  { directory }: DataLog,
  { view }: RestorePlan,
  observer: Observer | undefined,
): Promise<ColdRestore | undefined> {
  if (!view.head.isOnlyCopy) return undefined;
  await directory.setColdArchive(String(view.head.archiveId));
  return {
    newState: () => new ProducerTable(),
    onFrozen: ({ code, message }) => {
      const reason = `${message}. The restore will continue, but the records in that object cannot be read while it is frozen`;
      observer?.log("warn", "archive.failed", { task: "restore", code, reason });
    },
  };
}

/**
 * Wraps the object store so that all steps of a restore share their downloads. A failed request is retried for a
 * minute. Each retry is logged, so that the process does not appear to hang.
 */
export function accessTo(
  options: Pick<RestoreDirectoryOptions, "store" | "observer" | "signal">,
): CommandOptions {
  const { store, observer, signal } = options;
  const onRetry = ({ code, message: reason }: ProglogError): void =>
    observer?.log("warn", "archive.failed", { task: "restore", code, reason });
  return { store: Downloads.of({ store, signal, onRetry }), signal, onRetry };
}

function warnIfUnfinished(plan: RestorePlan, observer: Observer | undefined): void {
  if (!plan.isUnfinished) return;
  const reason = `the archive ends at index ${plan.index}, but the last leader already had ${plan.view.head.goalIndex} entries when it began archiving: the remaining entries were never uploaded`;
  observer?.log("warn", "archive.unfinished", { reason });
}

/**
 * Whether the archive is a backup rather than a continuous archive, according to its root object, `head`. A `head`
 * without an owner has been rebuilt, and its `kind` is only a guess, so it is not treated as a backup.
 */
function isBackup({ kind, owner }: Head): boolean {
  return kind === "backup" && owner !== NO_OWNER;
}

function severalVoters(store: ObjectStore, { isOnlyCopy }: Head, count: number): ProglogError {
  const flags = `--data-dir DIRECTORY --take-over${isOnlyCopy ? " --force" : ""}`;
  return misconfigured(
    `${store.location} is the archive of a cluster with ${count} voters, which may still be running. --archive-restore supports ` +
      `only a single server. If the cluster is lost, run ${commandText("restore", store, flags)}`,
  );
}

/** Gives a restored directory the server and cluster names that a new directory would get. */
export async function nameRestored(
  settings: DataLogSettings,
  options: Pick<DataLogOptions, "observer" | "disk">,
): Promise<void> {
  await using data = await openDataLog({ ...settings, nodeName: "", clusterName: "" }, options);
  const { directory, log } = data;
  const [only, ...others] = membersOf(log.hardState.configuration);
  // Keep the current server and cluster names in two cases. If the stored configuration has other members, a server
  // has already run on this directory without renaming it, and those members rely on the current names. If there is no
  // cluster id, the directory was filled by `prepareJoin` instead of a restore.
  if (others.length > 0 || directory.meta.clusterId === "") {
    await directory.name(directory.meta);
    return;
  }
  const name = settings.nodeName || defaultNodeName();
  let { replicaId } = directory.meta;
  if (only?.name !== name || only.replicaId !== replicaId) {
    // Generate a new replica id. A server that joins later also replays the configuration from before the rename, and
    // would reject a configuration that has the same id with a different name.
    replicaId = randomId(systemRandom);
    await recoverAlone(log, { name, replicaId }, systemClock.now());
  }
  const clusterName = settings.clusterName || directory.meta.clusterName;
  await directory.name({ name, clusterName, replicaId });
}

export interface TakenOver {
  readonly clusterId: string;
  /** The index of the archive's last entry. The server will upload the entries after that index. */
  readonly archivedIndex: number;
}

/**
 * Transfers ownership of a continuous archive to the cluster of a stopped server, as needed after `recoverDataLog`.
 * Throws `CONFIGURATION` unless the server's log has the archive's last entry.
 */
export async function takeOverArchive(
  options: Pick<RestoreDirectoryOptions, "store" | "dataDir" | "force" | "observer" | "signal">,
): Promise<TakenOver> {
  const { dataDir, observer } = options;
  const reading = { mustExist: true, readOnly: true, offline: true, observer };
  await using data = await openDataLog(offlineSettings(dataDir), reading);
  const { log, directory } = data;
  const { clusterId, replicaId } = directory.meta;
  if (clusterId === "") {
    throw misconfigured(`the server that uses ${dataDir} has not joined a cluster yet`);
  }
  // If this server is the only member, every entry in its log is committed. The commit index that was recovered from
  // disk may be lower, so advance it.
  const members = membersOf(log.hardState.configuration);
  if (members.every((member) => member.replicaId === replicaId)) log.setCommitIndex(log.lastIndex);
  const source = packSourceOf(data, () => Promise.resolve());
  const claimant = {
    owner: clusterId,
    log: source,
    isForced: options.force,
    reliance: relianceOf(data),
  };
  const { nextIndex } = await takeOver({ ...accessTo(options), ...claimant });
  return { clusterId, archivedIndex: Math.max(0, nextIndex - 1) };
}

/**
 * Creates a data directory, and calls `fill` to write its log. The directory is marked complete only after the log is
 * durable, so that no server can start from a partial log.
 */
export async function create<T>(
  settings: DataLogSettings,
  options: DataLogOptions,
  fill: (data: DataLog) => Promise<T>,
): Promise<T> {
  const restoring = { ...settings, fsync: "always", scrubBytesPerSecond: 0 } as const;
  await using data = await openDataLog(restoring, { ...options, restores: true });
  let result: T;
  try {
    result = await fill(data);
    await data.log.close();
  } catch (error) {
    // Delete the partially restored log, because it may have filled the disk. Errors can be ignored here, because the
    // next restore also deletes a partial log.
    await data.log.close().catch(() => undefined);
    await data.directory.emptyLogs().catch(() => undefined);
    throw error;
  }
  await data.directory.finishFirstStart();
  return result;
}

async function makeOnlyVoter({ log, directory }: DataLog, { view }: RestorePlan): Promise<void> {
  const { name, replicaId, clusterId } = directory.meta;
  const { owner, firstOwner = NO_OWNER } = view.head;
  // A log with a lineage already names the cluster that wrote its last entries.
  const formerIds = log.control.lineage === undefined ? [firstOwner, owner] : [owner];
  await recoverAlone(log, { name, replicaId }, systemClock.now(), { clusterId, formerIds });
  raiseToBaseLevel(log, systemClock.now());
  await abortOpenTransactions(log, systemClock.now());
}
