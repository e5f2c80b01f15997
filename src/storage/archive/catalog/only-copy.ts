/** Safeguards for an archive that holds the only copy of records that servers have evicted. */
import { misconfigured } from "#base";
import type { ProglogError } from "#base";
import * as limits from "../limits.ts";
import type { ReadAccess } from "../packs/stored.ts";
import { commandText, rebuildSteps } from "../stores/advice.ts";
import type { NamedStore } from "../stores/advice.ts";
import { bodyOf, bytesOf } from "../stores/body.ts";
import { commandPorts } from "./catalog.ts";
import type { Catalog, CommandOptions } from "./catalog.ts";
import { NO_OWNER, readHeadSummary } from "./head.ts";
import type { HeadSummary } from "./head.ts";

/**
 * The key of an object that stores a backup of the archive id. If `head` is lost, it must be rebuilt with the same id,
 * or servers would reject the archive.
 */
const ID_KEY = "tiering";
/** The maximum size of the `ID_KEY` object: 16 digits, plus a line ending in case an operator wrote it by hand. */
const ID_BYTES_MAX = 18;

/** Describes how a server with cold segments depends on its archive. */
export interface Reliance {
  /** The id of the archive that holds the cold entries; undefined while no segment is cold. */
  readonly archiveId: string | undefined;
  isCold(fromIndex: number, toIndex: number): boolean;
  /**
   * Returns and clears the log indexes of the entries that a server tried to read from the archive but could not find.
   */
  takeSuspectIndexes(): readonly number[];
}

/**
 * Sets `isOnlyCopy` in `head`, which allows servers to evict archived entries from their disks. The flag is never
 * cleared, because a server cannot tell whether others still have cold segments. The archive id is written to `ID_KEY`
 * first, so that the id of every flagged archive survives the loss of `head`.
 */
export async function markOnlyCopy(catalog: Catalog): Promise<void> {
  const { store, retry, signal } = catalog.ports;
  const body = bodyOf(Buffer.from(String(catalog.head.archiveId)));
  await retry(() => store.put(ID_KEY, body, { signal }));
  await catalog.update(() => ({ isOnlyCopy: true }));
}

/** Reads the archive id that `markOnlyCopy` stored; undefined if there is none. */
export async function readOnlyCopyId({ store, signal }: ReadAccess): Promise<number | undefined> {
  const object = await store.get(ID_KEY, { signal });
  const id = object && Number(new TextDecoder().decode(await bytesOf(object, ID_BYTES_MAX)));
  return Number.isSafeInteger(id) && id !== 0 ? id : undefined;
}

/** Reads the summary of `head`. Failed requests are retried only briefly. */
export function peekHead(options: CommandOptions): Promise<HeadSummary | undefined> {
  const { store, signal } = commandPorts({ giveUpAfterMs: limits.coldRetriesMsMax, ...options });
  return readHeadSummary(store, { signal });
}

/**
 * Checks that the store contains the archive `archiveId`, which holds this server's cold segments. Returns an error if
 * that archive is not there. A server without cold segments has no `archiveId`, and always passes the check.
 */
export function wrongArchive(
  store: NamedStore,
  head: HeadSummary | undefined,
  archiveId: string | undefined,
): ProglogError | undefined {
  if (archiveId === undefined || archiveId === String(head?.archiveId)) return undefined;
  const found = head === undefined ? "no archive" : `the archive ${head.archiveId}`;
  const what = `this server's older records exist only in the archive ${archiveId}, but ${store.location} contains ${found}. `;
  if (head?.owner === NO_OWNER) {
    return misconfigured(
      `${what}That archive's catalog was rebuilt, and a rebuild assigns a new id if the object "${ID_KEY}" is missing. If the archived data belongs to this cluster, ` +
        `store an object "${ID_KEY}" with the text ${archiveId} there, then ${rebuildSteps(store, { hasHead: true })}. ` +
        'If the data belongs to another cluster, set --archive to the previous location. If the previous archive is permanently lost, use an empty location, and run "proglog archive give-up"',
    );
  }
  return misconfigured(
    what +
      "Set --archive to the previous location, or copy all objects from there. " +
      "To start a new archive, first run the server with the previous archive and --local-bytes 0 until it has downloaded all its records (no cold bytes remain). " +
      'If the previous archive is permanently lost, use an empty location, and run "proglog archive give-up"',
  );
}

/**
 * Throws `CONFIGURATION` unless a server may write to the location. The location must already hold all evicted entries,
 * because the server cannot upload them again.
 */
export function checkReliance(
  store: NamedStore,
  head: HeadSummary | undefined,
  reliance: Reliance,
): void {
  const wrong = wrongArchive(store, head, reliance.archiveId);
  if (wrong !== undefined) throw wrong;
  if (head === undefined || !reliance.isCold(head.packsEnd, Infinity)) return;
  throw misconfigured(
    `the catalog of ${store.location} only covers entries up to index ${head.packsEnd - 1}, but this server has already evicted later entries from its disk. ` +
      `If the catalog object "head" is an outdated copy, ${rebuildSteps(store, { hasHead: true })}`,
  );
}

/**
 * Returns advice for an error message: download the evicted records before switching to another archive location.
 * Returns an empty string if the server has no cold segments.
 */
export function beforeLeaving(reliance: Reliance | undefined): string {
  if (reliance?.archiveId === undefined) return "";
  return (
    "This server's older records exist only in that archive, and the archive's new writer may delete them. " +
    "To keep them, first run this server with --local-bytes 0 and without --archive-restore until it has downloaded them (no cold bytes remain). "
  );
}

/**
 * Returns advice for the operator of a recovered cluster whose log is behind its archive. The text continues a
 * sentence, so it begins in lower case.
 *
 * The operator can either restore from the archive and keep appending to it, or keep the recovered log and download its
 * evicted records before switching archives. Neither option deletes the packs that the cluster's cold segments depend
 * on.
 */
export function stepsIfBehind(
  store: NamedStore,
  { isOnlyCopy }: HeadSummary,
  reliance: Reliance | undefined,
): string {
  const flags = `--data-dir NEW-DIRECTORY --take-over${isOnlyCopy ? " --force" : ""}`;
  const download =
    reliance?.archiveId === undefined
      ? ""
      : "first run that server with this archive and --local-bytes 0 until it has downloaded all its records (no cold bytes remain), which requires enough disk space. Then ";
  return (
    `continue with the archive's records: run ${commandText("restore", store, flags)}, and start the server on NEW-DIRECTORY. ` +
    "Keep the current directory, because it holds the only copy of the records appended after the recovery. " +
    `To continue with the recovered server's log instead, ${download}start that server with a different --archive`
  );
}

/**
 * Throws `CONFIGURATION` if the archive may hold the only copy of some records, unless `isForced` is set. The current
 * owner may still be running and need those records, and the new owner's retention policy could delete them.
 */
export function checkTakeOver({ location }: NamedStore, head: HeadSummary, isForced = false): void {
  if (!head.isOnlyCopy || isForced) return;
  throw misconfigured(
    `${location} holds the only copy of its cluster's older records, because that cluster has used --local-bytes. ` +
      "After a take-over, the new owner's retention policy will delete them. If the original servers are permanently shut down, add --force",
  );
}
