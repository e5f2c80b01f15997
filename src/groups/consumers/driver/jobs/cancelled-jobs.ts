/** Ends the jobs that are marked as cancelled, once they are not running. See `core/cancel.ts`. */
import {
  cancelJob,
  expedite,
  field,
  homeOf,
  isRunning,
  offsetOf,
  positionOf,
  sourceOf,
  transitions,
} from "#groups/consumers/core";
import type { Group } from "#groups/consumers/core";
import type { ActiveGroups } from "../active-groups.ts";
import { pendingIdOf } from "../adding/tickets.ts";
import type { Attachments } from "../attachments.ts";
import { isLasting } from "../dead-letters/dead-letter.ts";
import type { Delays } from "../delays/delays.ts";
import { keyOf } from "../delays/stored.ts";
import { logOf } from "../gone-heads.ts";
import { identityOf } from "../outcomes/outcomes.ts";

/** Pass `delays` only once they have run in this round. Without them, delayed jobs stay marked. */
export function endCancelledJobs(groups: ActiveGroups, entry: Attachments, delays?: Delays): void {
  const { context } = groups.core;
  const { cancelling } = context.table;
  for (const row of cancelling) {
    const group = context.groupOf(row);
    if (!groups.refresh(group) || !cancelling.has(row) || isRunning(group, row)) continue;
    // Waking the group leads to another round.
    if (!context.changes.hasCapacity || awaitsCommit(groups, group, row)) group.wake();
    else if (group.rows.stateOf(row) === "delayed") endDelayed(entry, group, row, delays);
    else if (prepareOutcome(groups, group, row)) cancelJob(group, row);
    else expedite(group, row);
  }
}

/** Whether the job needs an outcome, which cannot describe its record until that is committed. */
function awaitsCommit({ deps }: ActiveGroups, group: Group, row: number): boolean {
  if (group.outcomesTopicId === 0) return false;
  const log = logOf(deps.topics, homeOf(group, row));
  return positionOf(group, row) >= (log?.highWatermark ?? Infinity);
}

/** If the delay store is not open yet, a later round tries again. A job that becomes due meanwhile ends in `planRelease`. */
function endDelayed(entry: Attachments, group: Group, row: number, delays?: Delays): void {
  const { rows } = group;
  const records = delays?.topics.find(group.topic)?.records;
  const id = pendingIdOf({ key: rows.nameOf(row), ticket: rows.get(row, field.TICKET) });
  const tombstone = records?.isOpen === true ? [records.tombstone(keyOf(id))] : undefined;
  if (tombstone === undefined) return;
  if (!entry.fit(tombstone)) {
    group.wake();
    return;
  }
  entry.add(tombstone);
  transitions.end(group, row, "cancelled");
}

/** Returns false while the job's record is being read, or is behind an open transaction. */
function prepareOutcome(groups: ActiveGroups, group: Group, row: number): boolean {
  if (group.outcomesTopicId === 0) return true;
  const records = groups.use(group).records.of(sourceOf(group, row));
  const offset = offsetOf(group, row);
  const found = offset < records.end ? records.recordAt(offset, "front") : undefined;
  if (found === undefined || (found.kind === "unreadable" && !isLasting(found.error))) return false;
  if (found.kind === "record") groups.outcomes.expect(group, row, identityOf(found.record));
  return true;
}
