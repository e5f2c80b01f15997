/** Names the groups that hold an id, so that an abandoned group cannot block it unnoticed. */
import type { JobRows } from "./job-rows.ts";
import { decodeRow } from "./job-row.ts";
import type { Row } from "./job-row.ts";
import * as limits from "./limits.ts";
import type { Reader } from "./job-endings.ts";

export interface BlockedIds {
  readonly group: string;
  readonly topic: string;
  /** The age of the oldest job whose id the group holds. */
  readonly heldMs: number;
}

/** The groups that have not ended a job that another group has ended. Idle groups come first. */
export function otherHoldersOf({ endings }: JobRows, row: Row): Reader[] {
  const readers = endings.readersOf(row);
  const holders = readers.filter(({ hasEnded }) => !hasEnded);
  if (holders.length === readers.length) return [];
  return holders.sort((a, b) => Number(b.isIdle) - Number(a.isIdle));
}

/**
 * The idle groups that hold the ids of a topic's oldest jobs, beside another group that is in use. If the topic has no
 * such group, its workers are simply down, which its lag shows.
 */
export function blockedIdsIn(rows: JobRows, topic: string, nowMs: number): BlockedIds[] {
  const { reviews, endings } = rows;
  const blocked = new Map<string, BlockedIds>();
  for (const slot of reviews.oldest(limits.blockedRowsCheckedMax)) {
    const row = reviews.table.read(slot, decodeRow);
    const heldMs = nowMs - Math.max(row.atMs, row.createdMs);
    if (heldMs < limits.blockedIdWarningMs) break;
    const readers = endings.readersOf(row);
    if (readers.every(({ hasEnded, isIdle }) => !hasEnded && isIdle)) continue;
    for (const { name: group, hasEnded, isIdle } of readers) {
      if (isIdle && !hasEnded && !blocked.has(group)) blocked.set(group, { group, topic, heldMs });
    }
  }
  return [...blocked.values()];
}
