/** Rebuilds the old rows that could not be read. A job's record or pending record has its id too. */
import { delayedTopicOf } from "#base";
import {
  field,
  hasFinished,
  homeOf,
  lowestInLanes,
  newestWith,
  NO_ROW,
  positionOf,
  rangeOf,
  rowNamed,
  transitions,
} from "#groups/consumers/core";
import type { Group, JobName, Source } from "#groups/consumers/core";
import { jobIdIn } from "../adding/job-headers.ts";
import { nameInPendingId, ticketOfPosition } from "../adding/tickets.ts";
import { keyHashOf } from "../dead-letters/redrives.ts";
import { decodeTerms, keyOf } from "../delays/stored.ts";
import { logOf } from "../gone-heads.ts";
import type { Dependencies } from "../options.ts";
import { ReadableRecords } from "./unreadable.ts";

const WITH_ID = { hasId: true, hasToken: false };

/** Gives a row to each unfinished job that has an id and no row. Dead and redriven jobs get theirs from their letters. */
export async function recoverIds(
  deps: Dependencies,
  owner: Group,
  signal: AbortSignal,
): Promise<void> {
  if (owner.isStandby) await deps.kafkaGroups.loaded();
  const rowsMax = owner.rowCount + owner.context.table.rowsMax;
  await recoverDelayed(deps, owner, signal);
  for (const source of owner.partitions) await recoverQueued(deps, source, rowsMax, signal);
}

async function recoverDelayed(
  deps: Dependencies,
  owner: Group,
  signal: AbortSignal,
): Promise<void> {
  const log = deps.topics.partition({ topic: delayedTopicOf(owner.topicId), partition: 0 });
  if (log === undefined) return;
  const records = new ReadableRecords(deps, log, signal);
  const jobs = new Map<
    string,
    JobName & { partition: number; offset: number; timestampMs: number }
  >();
  await records.scan((cursor) => {
    const { offset, timestampMs } = cursor;
    const key = Buffer.from(cursor.key() ?? []).toString("latin1");
    jobs.delete(key);
    if (cursor.valueStart < 0 || cursor.headerCount === 0) return;
    const { id, ticket, partition = 0 } = decodeTerms(cursor);
    const name = nameInPendingId(id);
    if (name !== undefined && name.ticket === ticket) {
      jobs.set(key, { ...name, partition, offset, timestampMs });
    }
  });
  const entry = deps.topics.committedEntry();
  for (const { key, ticket, partition, offset, timestampMs } of jobs.values()) {
    // A lost tombstone may have ended this delay. The row would then hold its id without a job.
    if (offset < records.gapsEnd || rowNamed(owner, { key, ticket }) !== NO_ROW) continue;
    const row = transitions.add(owner, { key, ticket, ...WITH_ID }, owner.context.wallMs, true);
    transitions.delay(owner, row, partition, timestampMs, { offset, timestampMs, entry });
  }
}

async function recoverQueued(
  deps: Dependencies,
  source: Source,
  rowsMax: number,
  signal: AbortSignal,
): Promise<void> {
  const { group: owner, partition } = source;
  const log = logOf(deps.topics, source);
  if (log === undefined) return;
  const committed = owner.isStandby ? (deps.kafkaGroups.committedIn?.(log) ?? []) : [];
  const from = committed.length > 0 ? Math.min(...committed) : lowestInLanes(source);
  const entry = deps.topics.committedEntry();
  const recovered: number[] = [];
  let dropped = 0;
  await new ReadableRecords(deps, log, signal).scan((cursor) => {
    const { offset, timestampMs } = cursor;
    const id = jobIdIn({ headers: cursor.headers() });
    const keyHash = keyHashOf(cursor.key());
    if (id === "" || source.rows.get(offset) !== undefined) return;
    if (hasFinished(source, rangeOf(offset), keyHash)) return;
    const key = keyOf(id);
    const addedMs = Math.min(Math.max(0, timestampMs), owner.context.wallMs);
    if (keepsId(source, newestWith(owner, key), offset, addedMs)) return;
    const ticket = ticketOfPosition({ partition, offset });
    const row = transitions.add(owner, { key, ticket, ...WITH_ID }, addedMs);
    transitions.append(owner, row, partition, keyHash, { offset, timestampMs, entry });
    recovered.push(row);
    // The lost rows did fit into memory. The excess are old jobs that a reset has replayed after their ids were forgotten.
    if (owner.rowCount > rowsMax) transitions.evict(owner, recovered[dropped++] as number);
  }, from);
}

/** Whether the job of `row` is unfinished, and newer than the one at `offset` that has the same id. */
function keepsId(source: Source, row: number, offset: number, addedMs: number): boolean {
  if (row === NO_ROW) return false;
  const { group } = source;
  const { rows } = group;
  if (rows.stateOf(row) !== "queued") return rows.stateOf(row) === "delayed";
  const home = homeOf(group, row);
  const position = positionOf(group, row);
  if (hasFinished(home, rangeOf(position), rows.get(row, field.KEY_HASH))) return false;
  return home === source ? position > offset : rows.get(row, field.ADDED_MS) > addedMs;
}
