/** A new server of a cluster with tiering takes the history from the archive, as cold segments. */
import { fillForJoin, planJoin } from "#storage/archive";
import { hasCode, keepAlive } from "#base";
import { ProducerTable } from "#cluster/replica";
import { PREPARED_FOR_FILE } from "../data-log.ts";
import type { DataLogSettings } from "../data-log.ts";
import { accessTo, create } from "./restore.ts";
import type { StartOptions } from "./restore.ts";
import { headAtStart } from "./tiering.ts";

/**
 * Fills a directory that is empty, or has an incomplete restore. It belongs to no cluster afterwards.
 * Returns false if it has changed nothing: the leader then sends the whole log.
 */
export async function prepareJoin(
  settings: DataLogSettings,
  options: StartOptions,
  isIncomplete: boolean,
): Promise<boolean> {
  const { store, observer, disk } = options;
  if (!isIncomplete && (await headAtStart(store, observer))?.isOnlyCopy !== true) return false;
  const access = accessTo(options);
  const opening = { observer, disk, waitsIfNew: true };
  // The waits between retries do not keep the process alive.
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
    if (!hasCode(error, "DATA_LOSS")) throw error;
    const reason = `${error.message}. This server can join only if the leader has these entries`;
    observer.log("warn", "archive.failed", { task: "restore", code: error.code, reason });
    await create(settings, opening, () => Promise.resolve());
  } finally {
    release();
  }
  return true;
}
