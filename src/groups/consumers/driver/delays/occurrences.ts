/**
 * Helpers for cron schedules. Each run of a schedule appends one record, called an occurrence. For the `overlap`
 * option, this file checks whether consumers have finished the previous occurrence. It also corrects due times that
 * were computed while the clock was wrong.
 */
import { hashBytes, ProglogError } from "#base";
import { hasFinished, isHeld, NO_KEY, offsetOf } from "#groups/consumers/core";
import type { Dispatcher } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { Attachment } from "../attachments.ts";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { occurrenceAfter } from "./cron.ts";
import type { Previous, Terms } from "./stored.ts";

/** The part of `DelayedTopic` that these rules use. */
interface Topic {
  readonly host: { readonly deps: Dependencies };
  readonly source: { readonly id: number; readonly name: string };
}

/**
 * Builds a schedule's reference to the record that it is about to append. The exact offset is not known yet, because
 * other appends may come first, so the high watermark serves as a lower bound.
 */
export function previousOf(topic: Topic, { partition, record }: Attachment): Previous {
  const { key } = record;
  const keyHash = key ? hashBytes(key, 0, key.length) : NO_KEY;
  return { partition, from: readerOf(topic, partition).highWatermark, keyHash };
}

/**
 * Returns an offset range that contains the schedule's previous record. If only the lower bound `from` was stored, the
 * record could be at any later offset, so the range extends to the partition's high watermark.
 */
export function bounded(topic: Topic, previous: Previous): Required<Previous> {
  const { partition, from } = previous;
  return { to: Math.max(from + 1, readerOf(topic, partition).highWatermark), ...previous };
}

/**
 * Returns the name of a consumer group that has not finished the schedule's previous record, or undefined if all groups
 * have. A record that retention has deleted counts as finished, unless its job is held.
 */
export function groupBehind(
  { deps, groups }: { readonly deps: Dependencies; readonly groups: { readonly core: Dispatcher } },
  topic: Topic,
  previous: Required<Previous>,
): string | undefined {
  const { id: topicId, name } = topic.source;
  const { partition, to, keyHash } = previous;
  const isDeleted = to <= readerOf(topic, partition).lowestOffset;
  for (const group of groups.core.reading(name)) {
    if (group.topicId !== topicId) continue;
    const source = group.partitions[partition];
    if (!isDeleted && !hasFinished(source, previous, keyHash)) return group.name;
    const isOpen = (row: number): boolean =>
      isHeld(group.rows.stateOf(row)) ||
      (group.rows.stateOf(row) === "dead" && group.wanted.has(offsetOf(group, row)));
    if (source?.rows.values(previous.from, to).some(isOpen) === true) return group.name;
  }
  return isDeleted ? undefined : deps.kafkaGroups.behind({ topicId, partition }, to);
}

/** A cheap check for whether a schedule may need `repairOf`, which is slow because it evaluates the cron expression. */
export function mayNeedRepair(
  { cron, fromMs = Infinity, previous }: Terms,
  nowMs: number,
): boolean {
  return cron !== undefined && (fromMs > nowMs || isUnbounded(previous));
}

/**
 * Returns a cron schedule's corrected due time and metadata, or undefined if no correction is needed. The due time is
 * recomputed if it was set while the clock was ahead. If the offset of the schedule's previous record was never stored,
 * an offset range that contains that record is filled in.
 */
export function repairOf(
  topic: Topic,
  atMs: number,
  terms: Terms,
  nowMs: number,
): { readonly atMs: number; readonly terms: Terms } | undefined {
  const earlierMs = timeAfterSetBack(atMs, terms, nowMs);
  if (earlierMs === undefined && !isUnbounded(terms.previous)) return undefined;
  const previous = terms.previous && bounded(topic, terms.previous);
  if (earlierMs === undefined) return { atMs, terms: { ...terms, previous } };
  return { atMs: earlierMs, terms: { ...terms, previous, fromMs: nowMs } };
}

/**
 * Corrects a cron schedule's due time `atMs` after the clock was set back. If the due time was computed while the clock
 * was ahead, the schedule would miss the runs between now and `atMs`. Returns the time of the first such run, or
 * undefined if `atMs` needs no correction.
 *
 * If the clock moved only a little and just one run would be missed, that run is assumed to have happened early, and is
 * not repeated. Release 0.4.0 did not store when a due time was computed (`fromMs`), so schedules from that release are
 * always checked.
 */
function timeAfterSetBack(atMs: number, terms: Terms, nowMs: number): number | undefined {
  const { cron, timeZone, fromMs } = terms;
  if (cron === undefined || (fromMs ?? Infinity) <= nowMs) return undefined;
  try {
    const nextMs = occurrenceAfter(nowMs, cron, timeZone);
    if (nextMs >= atMs) return undefined;
    const isLargeStep = (fromMs ?? nowMs) - nowMs > limits.smallClockStepMsMax;
    return isLargeStep || occurrenceAfter(nextMs, cron, timeZone) < atMs ? nextMs : undefined;
  } catch (caught) {
    // This leader may not support the schedule's time zone. Leave the due time unchanged: the error is reported later,
    // when the schedule becomes due.
    if (caught instanceof ProglogError) return undefined;
    throw caught;
  }
}

function isUnbounded(previous: Previous | undefined): boolean {
  return previous !== undefined && previous.to === undefined;
}

function readerOf({ host, source }: Topic, partition: number): PartitionReader {
  return findPartition(host.deps.topics, { topic: source.name, partition });
}
