/**
 * Prepares a new server to join a cluster with tiered storage. The server builds its log from the archive, using cold
 * segments, whose entries stay in the archive instead of on the local disk.
 *
 * The data directory is marked incomplete until that log is durable. If the server crashes before then, the next start
 * deletes the partial log and starts over.
 */
import { commandText, fillForJoin, isFrozen, peekHead, planJoin } from "#storage/archive";
import type { HeadSummary } from "#storage/archive";
import { hasCode, keepAlive, misconfigured, ProglogError, systemClock } from "#base";
import { ProducerTable } from "#cluster/replica";
import { PREPARED_FOR_FILE } from "../data-log.ts";
import type { DataLogSettings } from "../data-log.ts";
import * as limits from "../limits.ts";
import { failureWithin } from "./failure-within.ts";
import { accessTo, create } from "./restore.ts";
import type { StartOptions } from "./restore.ts";

/**
 * Builds a log from the archive, in a directory that is empty or holds an incomplete restore. The server must still
 * join the cluster afterwards. Returns false if the directory was left unchanged, in which case the leader will
 * replicate the whole log to this server.
 */
export async function prepareJoin(
  settings: DataLogSettings,
  options: StartOptions,
  isIncomplete: boolean,
): Promise<boolean> {
  const { observer, disk } = options;
  if (!isIncomplete && (await headOf(options))?.isOnlyCopy !== true) return false;
  const access = accessTo(options);
  const opening = { observer, disk, waitsIfNew: true };
  // Retry timers do not keep the process alive, so keep it alive explicitly.
  const release = keepAlive();
  try {
    await create(settings, opening, async ({ log, directory }) => {
      const plan = await planJoin(access);
      if (plan === undefined) return;
      const { archiveId, owner } = plan.view.head;
      await directory.setColdArchive(String(archiveId));
      await directory.replaceSmallFile(PREPARED_FOR_FILE, Buffer.from(owner));
      await fillForJoin({ ...access, ...plan, log, newState: () => new ProducerTable() });
      observer.log("info", "archive.join-prepared", { cluster_id: owner, index: log.lastIndex });
    });
  } catch (error) {
    if (!hasCode(error, "DATA_LOSS") && !isFrozen(error)) throw error;
    const reason = `${error.message}. This server can join only if the leader has these entries`;
    observer.log("warn", "archive.failed", { task: "restore", code: error.code, reason });
    await create(settings, opening, () => Promise.resolve());
  } finally {
    release();
  }
  return true;
}

/**
 * Whether the archive holds the only copy of older records, and has packs that are lost or in offline storage (see
 * `isFrozen`). The leader cannot read those packs, so it cannot replicate its whole log to a new server. The new server
 * must then build its log from the archive, even if it does not set `local-bytes`.
 *
 * Returns false if the object store fails or times out, because a server without `local-bytes` can normally join
 * without the store.
 */
export async function hasUnreadablePacks({ store, observer }: StartOptions): Promise<boolean> {
  let hasLosses = false;
  const failure = await failureWithin(systemClock, limits.archiveAdmissionMsMax, async (signal) => {
    if ((await peekHead({ store, signal }))?.isOnlyCopy !== true) return;
    hasLosses = (await planJoin({ store, signal }))?.hasLosses === true;
  }).finally(keepAlive());
  if (failure === undefined) return hasLosses;
  const reason = `the server is joining although it could not read ${store.location}: ${failure.message}`;
  observer.log("warn", "archive.failed", { task: "head", code: failure.code, reason });
  return false;
}

/**
 * Checks that a new cluster may use the configured archive. Throws `CONFIGURATION` if the archive holds the only copy
 * of another cluster's records.
 */
export async function checkNewCluster(options: StartOptions): Promise<void> {
  const { store } = options;
  const head = await headOf(options);
  if (head?.isOnlyCopy !== true) return;
  const single = head.isReserved
    ? ""
    : "To restore a single server from the archive, add --archive-restore. ";
  throw misconfigured(
    `the data directory is empty, and ${store.location} holds the only copy of a cluster's older records. ` +
      `${single}To join a running cluster, add --start-join-addrs. ` +
      `If the original servers have lost all their disks, run ${commandText("restore", store, "--data-dir DIRECTORY --take-over --force")}. ` +
      "To start a new log, use another --archive",
  );
}

/**
 * Reads the archive's root object, `head`, retrying while the object store is unavailable. A new server must not skip
 * this step. It would otherwise copy the cluster's whole log to its disk, or create a new log although the archive
 * already holds one.
 */
async function headOf(options: StartOptions): Promise<HeadSummary | undefined> {
  try {
    return await peekHead(accessTo(options)).finally(keepAlive());
  } catch (error) {
    if (!hasCode(error, "UNAVAILABLE")) throw error;
    const message = `with --local-bytes and an empty data directory, the server must read ${options.store.location} first: ${error.message}. Restart the server once the archive is reachable`;
    throw new ProglogError("UNAVAILABLE", message, { cause: error });
  }
}
