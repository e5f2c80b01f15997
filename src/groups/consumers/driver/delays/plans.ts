/** The records that a change or a release needs. Nothing takes effect before they are added to an entry. */
import { limitError, ProglogError, rejected } from "#base";
import type { ScheduleChange, ScheduleResult } from "#base";
import { entryBytesOf, placeOutput, placeRecord } from "../attachments.ts";
import type { Attachment } from "../attachments.ts";
import * as baseLimits from "../../../../base/limits.ts";
import * as limits from "../limits.ts";
import { type Dependencies, nextTurn } from "../options.ts";
import { loadCron, occurrenceAfter } from "./cron.ts";
import type { DelayedTopic, Fetched } from "./delayed-topic.ts";
import { encodeMarker, encodePending, keyOf } from "./stored.ts";

export interface PlanContext {
  readonly deps: Dependencies;
  /** Chooses the partition for records without a key. */
  readonly keylessSerial: number;
  newId(): string;
}

export interface PlannedResult extends ScheduleResult {
  /** For a duplicate: the offset of the marker with the first answer. */
  readonly markerOffset?: number | undefined;
}

export interface Plan {
  readonly attachments: readonly Attachment[];
  readonly results: readonly PlannedResult[];
}

/** Throws the reason to refuse all of them. The markers must be loaded if one has a `dedupeId`. */
export function planChanges(
  context: PlanContext,
  topic: DelayedTopic,
  changes: readonly ScheduleChange[],
): Plan {
  const { markers, host } = topic;
  const nowMs = Math.ceil(context.deps.clock.now());
  const attachments: Attachment[] = [];
  const firsts = new Map<string, ScheduleResult>();
  const results = changes.map((change): PlannedResult => {
    const { id, dedupeId, dedupeMs = baseLimits.dedupeMsDefault } = change;
    if (dedupeId === undefined) return planChange(context, topic, change, nowMs, attachments);
    const first = firsts.get(dedupeId);
    if (first !== undefined) return { id: id ?? first.id, atMs: first.atMs, duplicate: true };
    const key = keyOf(dedupeId);
    const marker = markers.table.get(key);
    if (marker !== undefined && marker.atMs >= nowMs) {
      return { id: id ?? "", atMs: nowMs, duplicate: true, markerOffset: marker.offset };
    }
    const result = planChange(context, topic, change, nowMs, attachments);
    firsts.set(dedupeId, result);
    // Erasures do not cover markers, so they have no text of the client.
    const answer = [result.atMs, id === undefined ? result.id : ""] as const;
    attachments.push(markers.attachment(encodeMarker(key, nowMs + dedupeMs, answer)));
    return result;
  });
  if (firsts.size > 0 && !host.markerQuota.admits(topic.owner, firsts.size)) {
    const message = `the server remembers at most ${host.markerQuota.max} dedupeIds, and the share of "${topic.source.name}" is used up: try again later, and choose a shorter dedupeMs`;
    throw limitError("dedupe_ids", message);
  }
  const bytes = entryBytesOf(attachments);
  if (bytes <= limits.resultOutputsBytesMax) return { attachments, results };
  const message = `the changes need ${bytes} bytes, and an entry has ${limits.resultOutputsBytesMax}: use several calls`;
  throw new ProglogError("BATCH_TOO_LARGE", message);
}

function timeOf(change: ScheduleChange, nowMs: number): number {
  const { cron, timeZone, delayMs = 0, atMs = nowMs + delayMs } = change;
  if (cron !== undefined) return occurrenceAfter(nowMs, cron, timeZone);
  if (atMs <= nowMs + baseLimits.recordDelayMsMax) return atMs;
  throw rejected(`at is ${new Date(atMs).toISOString()}, which is more than 366 days from now`);
}

/** Refuses a call before a topic is created for it. In a turn of its own, because `cron` can be slow. */
export async function checkTimes(
  deps: Dependencies,
  all: readonly ScheduleChange[],
): Promise<void> {
  if (all.some(({ cron }) => cron !== undefined)) await loadCron().then(() => nextTurn(deps));
  for (const change of all) timeOf(change, deps.clock.now());
}

function planChange(
  context: PlanContext,
  topic: DelayedTopic,
  change: ScheduleChange,
  nowMs: number,
  into: Attachment[],
): ScheduleResult {
  const { records, source } = topic;
  const { record, partition, delayMs, cron, timeZone } = change;
  const placed =
    record &&
    placeOutput(
      context.deps.topics,
      { topic: source.name, partition, record },
      context.keylessSerial,
    );
  if (placed !== undefined && (delayMs ?? change.atMs ?? cron) === undefined) {
    into.push(placed);
    return { id: "", atMs: nowMs, duplicate: false };
  }
  const id = change.id ?? context.newId();
  const key = keyOf(id);
  // Programs send their schedules at each start, which must not skip what an outage has left overdue.
  const former = cron === undefined ? undefined : records.table.get(key);
  const nextMs = timeOf(change, nowMs);
  const atMs = former !== undefined && former.atMs <= nowMs ? former.atMs : nextMs;
  // A replacement needs a tombstone too: otherwise erasing it would revive the former record.
  if (change.id !== undefined) into.push(records.tombstone(key));
  if (record !== undefined) {
    const terms = { id, partition, cron, timeZone };
    into.push(records.attachment(encodePending(key, atMs, { terms, record })));
  }
  return { id, atMs, duplicate: false };
}

/**
 * Empty if the record was replaced or cancelled during its read. The topic's rules are not applied again:
 * like a record in the topic, an acknowledged one stays valid when they change.
 */
export function planRelease(
  { deps, keylessSerial }: PlanContext,
  topic: DelayedTopic,
  { position, pending }: Fetched,
): Attachment[] {
  const { records, source } = topic;
  const { key, offset } = position;
  if (records.table.get(key)?.offset !== offset) return [];
  const nowMs = Math.floor(deps.clock.now());
  // The clock was set back.
  if (position.atMs > nowMs) return [];
  const tombstone = records.tombstone(key);
  if (pending === undefined || records.reader.isErased(offset)) return [tombstone];
  const { record, terms } = pending;
  const { partition, cron, timeZone } = terms;
  const released = placeRecord(
    deps.topics,
    { topic: source.name, partition, record },
    keylessSerial,
  );
  if (cron === undefined) return [released, tombstone];
  const again = (atMs: number, problem?: string): Attachment =>
    records.attachment(encodePending(key, atMs, { terms: { ...terms, problem }, record }));
  try {
    return [released, tombstone, again(occurrenceAfter(nowMs, cron, timeZone))];
  } catch (caught) {
    // The version of Node on this leader may not know the time zone.
    if (!(caught instanceof ProglogError)) throw caught;
    topic.report(caught);
    return [tombstone, again(nowMs + limits.cronRetryMs, caught.message)];
  }
}
