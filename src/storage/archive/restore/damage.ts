/** Extends errors about damaged objects with advice on what can still be restored. */
import { hasCode, ProglogError } from "#base";
import { NO_OWNER } from "../catalog/head.ts";
import { keyOf } from "../packs/row.ts";
import { commandText } from "../stores/advice.ts";
import { isFrozen } from "../stores/object-store.ts";
import { Chain } from "./chain.ts";
import { lacksLastPack } from "./left-out.ts";
import type { Reading } from "./reading.ts";

export interface ArchivePoint {
  readonly index: number;
  /** When this entry was appended, in ms since 1970. */
  readonly appendedAt: number;
}

const FLAG = "--allow-lost-erasures";
const RISK =
  "The lost entries may have included erasures, so a restore could bring back erased records";
const REPAIR =
  "If the source cluster still has the data, restart its leader, which will repair as much of the archive as possible";
const GIVE_UP =
  'If the source cluster is running and the records cannot be recovered from any server or copy, accept the loss with "proglog archive give-up"';
const NEEDS_NEW_ARCHIVE = "The restored server must then use a different --archive";

export function timeText(timeMs: number): string {
  const date = new Date(timeMs);
  return Number.isNaN(date.getTime()) ? `${timeMs} ms` : date.toISOString();
}

export function pointText({ index, appendedAt }: ArchivePoint): string {
  return `${timeText(appendedAt)} (index ${index})`;
}

/**
 * Returns the last restorable point before the damaged or missing object that `error` reports. Returns undefined if
 * there is no such point, or for any other kind of error. Assumes that the earlier objects are intact.
 */
export function lastPointBefore(reading: Reading, error: unknown): ArchivePoint | undefined {
  if (!hasCode(error, "DATA_LOSS")) return undefined;
  const { view } = reading;
  const rows = [...view.packs, ...view.tail];
  const count =
    error === view.damage
      ? rows.length
      : rows.findIndex((row) => keyOf(row) === error.details["key"]);
  if (count <= 0) return undefined;
  const packs = view.packs.slice(0, count);
  const tail = view.tail.slice(0, count - packs.length);
  const link = new Chain(reading, { packs, tail }).lastExact;
  return link && { index: link.lastIndex, appendedAt: link.row.after.appendedAt };
}

/** Advice with the restore command that skips unreadable packs; empty if this archive does not allow that. */
export function skipPacksAdvice({ view, store }: Reading): string {
  const { kind, owner, isOnlyCopy } = view.head;
  // Only a continuous archive can be restored without some of its packs, so give no advice for a backup. The exception
  // is a rebuilt `head`, which has no owner. The rebuild had to guess `kind`, so that archive may be continuous.
  if (kind === "backup" && owner !== NO_OWNER) return "";
  if (view.damage !== undefined && !lacksLastPack(view)) return "";
  const risk = view.damage === undefined ? "" : ` ${FLAG}`;
  const flags = `--data-dir DIRECTORY --take-over${isOnlyCopy ? " --force" : ""} --allow-lost-packs${risk}`;
  return `If the source cluster is permanently shut down, restore the records from all other packs with ${commandText("restore", store, flags)}`;
}

/**
 * Returns advice on restoring without the unreadable object that `error` reports, or an empty string if that would not
 * help. The last pack cannot be skipped while it is in an offline storage class, because the restore needs the log
 * state stored in that pack.
 */
function adviceToSkip(reading: Reading, error: unknown): string {
  if (!hasCode(error, "DATA_LOSS") && !isFrozen(error)) return "";
  if (error === reading.view.damage) return skipPacksAdvice(reading);
  const { key } = error.details;
  const packs = reading.view.packs.slice(0, isFrozen(error) ? -1 : undefined);
  const isNeeded = packs.some((row) => keyOf(row) === key) && !isEndSpared(reading, key);
  if (!isNeeded) return "";
  const canGiveUp = reading.view.head.isOnlyCopy && !isFrozen(error);
  return `${canGiveUp ? `${GIVE_UP}. ` : ""}${skipPacksAdvice(reading)}`;
}

/**
 * Runs `work`. If it fails on an unreadable object, adds advice to the error message: the last restorable point before
 * that object, and how to restore without the object.
 */
export async function withAdvice<T>(reading: Reading, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const point = lastPointBefore(reading, error);
    const skipAdvice = adviceToSkip(reading, error);
    if (point === undefined && skipAdvice === "") throw error;
    const { code, message, details } = error as ProglogError;
    if (point === undefined) {
      throw new ProglogError(code, `${message}. ${skipAdvice}`, { details, cause: error });
    }
    const isRisky = reading.view.damage !== undefined;
    const flags = `--data-dir DIRECTORY --to-index ${point.index}${isRisky ? ` ${FLAG}` : ""}`;
    const command = commandText("restore", reading.store, flags);
    const advice = isRisky
      ? `${RISK}. To accept that risk, run ${command}`
      : `To restore that state, run ${command}`;
    const spared = isEndSpared(reading, details["key"])
      ? " A restore to the latest state does not need this object."
      : "";
    const isContinuous = reading.view.head.kind === "continuous";
    const text = `${message}.${spared}${isContinuous ? ` ${REPAIR}.` : ""}${skipAdvice && ` ${skipAdvice}.`} The last restorable point before the damage is ${pointText(point)}. ${advice}${isContinuous ? `. ${NEEDS_NEW_ARCHIVE}` : ""}`;
    throw new ProglogError("DATA_LOSS", text, { details, cause: error });
  }
}

/**
 * Whether the pack `key` lies entirely below the latest log start, so that restoring the latest state does not read it.
 */
function isEndSpared({ view, chain }: Reading, key: string | undefined): boolean {
  const next = view.packs[view.packs.findIndex((row) => keyOf(row) === key) + 1];
  if (view.damage !== undefined || next === undefined || next === view.packs[0]) return false;
  return next.before.index <= (chain.links.at(-1)?.logStartAfter ?? 0);
}

/**
 * Builds the error for a restore whose target is intact, but is followed by a damaged tail object. That object may have
 * held erasures, so the restore could bring back erased records. `last` is the last restorable point before the damage.
 */
export function erasuresUnknown(damage: ProglogError, last: ArchivePoint): ProglogError {
  const text = `${damage.message}. The last restorable point before the damage is ${pointText(last)}. ${RISK}. To accept that risk, add ${FLAG}`;
  return new ProglogError("DATA_LOSS", text, { details: damage.details });
}
