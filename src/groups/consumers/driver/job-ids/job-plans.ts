/**
 * Computes the job rows that accompany a change (see `../delays/plans.ts`). A row always shares the entry of its
 * record.
 */
import { encodeReceipt, hasCompactPolicy, hashBytes, JOB_ID_HEADER, ProglogError } from "#base";
import type { RecordInput, ScheduleChange, ScheduleResult } from "#base";
import { isRedriving, NO_KEY } from "#groups/consumers/core";
import type { WorkCaller } from "#server/service";
import type { Attachment, Placement } from "../attachments.ts";
import type { DelayedTopic } from "../delays/delayed-topic.ts";
import { readChunk } from "../jobs/read-chunk.ts";
import { headReadBytes } from "../limits.ts";
import { otherHoldersOf } from "./id-holders.ts";
import type { Meaning } from "./id-meanings.ts";
import { encodeRow, newRow, UNPLACED } from "./job-row.ts";
import type { Row } from "./job-row.ts";
import type { JobRows } from "./job-rows.ts";
import * as limits from "./limits.ts";
import { keyOf } from "../delays/stored.ts";
import type { Located, Terms } from "../delays/stored.ts";
import {
  byPosition,
  nameInPendingId,
  nameOfPending,
  pendingIdOf,
  randomTicket,
  receiptOf,
  ticketKeyOf,
  ticketOfToken,
} from "./tickets.ts";
import type { JobName } from "./tickets.ts";

export interface PlannedResult extends ScheduleResult {
  /** For a duplicate: the offset of the `dedupeId` marker record that stores the first call's result. */
  readonly markerOffset?: number | undefined;
  /** Returns the fields that identify the job. Call it once the log has assigned the entry's offsets. */
  readonly locate?: (() => Located) | undefined;
}

/**
 * The rows that earlier changes of the same call, or earlier outputs of the same result, are going to write. They are
 * not in their tables yet, because the plan may still be rejected.
 */
export type Draft = Map<string, Row>;

/** One change's use of a `jobId`. */
export class Claim implements JobName {
  readonly key: Buffer;
  readonly ticket: number;
  readonly #topic: DelayedTopic;
  readonly #rows: JobRows;
  readonly #draft: Draft;
  readonly #draftKey: string;
  readonly #hasToken: boolean;
  readonly #newest: Row | undefined;
  #newestEnding: Meaning["ending"] | undefined;

  constructor(topic: DelayedTopic, draft: Draft, jobId: string, callToken: string | undefined) {
    this.key = keyOf(jobId);
    this.ticket =
      callToken === undefined ? randomTicket(topic.host.deps.random) : ticketOfToken(callToken);
    this.#topic = topic;
    this.#rows = loadedRowsOf(topic);
    this.#draft = draft;
    this.#draftKey = draftKeyOf(topic, this.key);
    this.#hasToken = callToken !== undefined;
    this.#newest = draft.get(this.#draftKey) ?? this.#rows.get(this.key);
  }

  /** The job that an earlier attempt of the same call has added. */
  repeated(): PlannedResult | undefined {
    if (!this.#hasToken) return undefined;
    const row = this.#newest?.ticket === this.ticket ? this.#newest : this.#rows.named(this);
    return row && this.#resultOf(row, false);
  }

  /** The unfinished job that has the id. `subject` is the client that gets the result, if any does. */
  holder(subject: string | undefined): PlannedResult | undefined {
    const drafted = this.#draft.get(this.#draftKey);
    if (drafted !== undefined && drafted.stage !== "cancelled") {
      return this.#resultOf(drafted, true);
    }
    const topic = this.#topic;
    const rows = this.#rows;
    const { isPaused } = rows.letters;
    // Most ids are new, and need no second lookup.
    if (this.#newest === undefined && rows.letters.pending() === undefined) return undefined;
    const meaning = rows.meaningOf(this.key);
    if (meaning instanceof Promise) {
      // An output must not wait for redriven ids that do not fit, because their jobs may be waiting for it.
      if (isPaused) topic.host.jobRoom.check(topic, rows, 1);
      throw new Undecided(meaning);
    }
    if (drafted !== undefined) {
      // This call cancels the newest job, but an earlier one may still hold the id.
      const earlier = rows.earlierHolderOf(this.key);
      if (earlier instanceof Promise) throw new Undecided(earlier);
      return earlier && this.#duplicateOf(earlier, subject);
    }
    this.#newestEnding = meaning?.ending;
    return meaning?.ending === "unfinished" ? this.#duplicateOf(meaning.row, subject) : undefined;
  }

  /** Throws if an attempt since `firstAttemptMs` may have added a job whose row has been removed. */
  checkRetry(firstAttemptMs: number): void {
    const { createdMs } = this.#rows.forgotten;
    if (!this.#hasToken || createdMs === 0 || createdMs < firstAttemptMs - limits.retryMarginMs) {
      return;
    }
    const message =
      "an earlier attempt of this call may have added a job that has already ended, but the server no longer remembers all such jobs: add the job again only if it may run twice";
    throw new ProglogError("UNAVAILABLE", message, { details: { retryable: "false" } });
  }

  /** Gives the id to a new job, after `holder` has found none. `stored` is its record, or its pending record. */
  take(stored: Attachment, atMs: number, nowMs: number, into: Attachment[]): PlannedResult {
    const { key } = this;
    const rows = this.#rows;
    const previous = this.#newest;
    const ending = this.#newestEnding;
    if (ending === "gone") {
      into.push(rows.attachment(key, null));
    } else if (previous !== undefined && (previous.hasToken || previous.wasDelayed)) {
      // A retry or a receipt may still ask for the previous job.
      const ownKey = ticketKeyOf({ key, ticket: previous.ticket });
      into.push(rows.attachment(ownKey, encodeRow({ ...previous, holdsId: false })));
    }
    if (previous !== undefined && (ending === "dead" || ending === "unsure")) {
      // A redrive may give the id back to the previous job.
      const copy = byPosition(previous);
      into.push(rows.attachment(ticketKeyOf({ key, ticket: copy.ticket }), encodeRow(copy)));
    }
    const row = newRow(this.ticket, nowMs);
    row.holdsId = true;
    row.hasToken = this.#hasToken;
    row.wasDelayed = stored.index !== undefined;
    row.atMs = atMs;
    into.push(...withRow(rows, key, row, stored));
    this.#draft.set(this.#draftKey, row);
    return this.#resultOf(row, false);
  }

  #duplicateOf(row: Row, subject: string | undefined): PlannedResult {
    const { host, source } = this.#topic;
    const result = this.#resultOf(row, true);
    if (subject === undefined) return result;
    const holder = otherHoldersOf(this.#rows, row).find((group) =>
      host.deps.mayListGroup(subject, source.name, group),
    );
    return holder === undefined ? result : { ...result, heldBy: holder.name };
  }

  #resultOf(row: Row, duplicate: boolean): PlannedResult {
    const name = { key: this.key, ticket: row.ticket };
    const locate = (): Located => {
      // If another call in this entry added the job, `row` is a copy from before its offset was known.
      const placed = row.offset === UNPLACED ? this.#rows.named(name) : row;
      return placed?.stage === "appended"
        ? locatedAt(this.#topic, placed)
        : { receipt: receiptOf(name) };
    };
    return { id: row.wasDelayed ? pendingIdOf(name) : "", atMs: row.atMs, duplicate, locate };
  }
}

/** A plan cannot tell whether a job is being redriven until `ready` has resolved. */
export class Undecided extends ProglogError {
  readonly ready: Promise<void>;

  constructor(ready: Promise<void>) {
    super("UNAVAILABLE", "the server is reading dead letters to check a jobId: try again", {
      notAppended: true,
    });
    this.ready = ready;
  }
}

/** Does the reads that a plan for these changes needs, since the plan itself cannot wait. */
export async function prepareClaims(
  topic: DelayedTopic,
  changes: readonly ScheduleChange[],
  { subject, signal }: WorkCaller,
): Promise<void> {
  const { rows, host, source } = topic;
  if (rows === undefined || !changes.some(({ id, jobId }) => jobId ?? nameInPendingId(id))) return;
  await rows.loaded(signal);
  const ids = changes.flatMap(({ jobId, cancel }) => (cancel === true ? [] : (jobId ?? [])));
  if (ids.length === 0) return;
  if (topic.exists && !host.jobRoom.admits(topic, ids.length)) {
    // Duplicates need no room, so they must not wait for a search of all rows.
    const needed = ids.map(keyOf).filter((key) => !isHeld(rows, key)).length;
    if (needed > 0) await host.jobRoom.make(topic, rows, needed);
  }
  const isCompacted = hasCompactPolicy(host.deps.topics.withId(source.id)?.settings ?? {});
  if (!isCompacted && ![...host.groups.reading(source.name)].some(isRedriving)) return;
  for (const key of ids.map(keyOf)) {
    const meaning = topic.exists ? await rows.readMeaningOf(key) : undefined;
    if (meaning?.ending !== "unfinished" || meaning.row.stage !== "appended") continue;
    const { row } = meaning;
    const { offset } = row;
    const log = rows.endings.logOf(row.partition);
    if (log?.isCompacted !== true || offset >= log.stableOffset) continue;
    const options = { readBytes: headReadBytes, sender: subject };
    const chunk = await readChunk(host.progress.cache, log, offset, options);
    // A job that is running or redriven does not need its record.
    const needsRecord = rows.endings
      .byGroup(row)
      .every(
        ({ ending }) => typeof ending === "string" && !["leased", "redriven"].includes(ending),
      );
    if (chunk?.recordAt(offset).kind === "gone" && needsRecord) rows.markGone(key, row);
  }
}

function isHeld(rows: JobRows, key: Buffer): boolean {
  const meaning = rows.meaningOf(key, true);
  return !(meaning instanceof Promise) && meaning?.ending === "unfinished";
}

export function withJobId(
  { key, value, timestampMs, headers = [] }: RecordInput,
  jobId: string,
): RecordInput {
  const others = headers.filter((header) => header.key !== JOB_ID_HEADER);
  others.push({ key: JOB_ID_HEADER, value: Buffer.from(jobId) });
  return { key, value, timestampMs, headers: others };
}

export function locatedAt({ source }: DelayedTopic, placement: Placement): Located {
  const { partition, offset, timestampMs, entry } = placement;
  const receipt = encodeReceipt(entry);
  return { receipt, partition, offset, term: entry.term, timestampMs, topicEpoch: source.id };
}

/** The id of the pending record of the job with this `jobId`, if that job is delayed. */
export function pendingIdOfJob(
  topic: DelayedTopic,
  jobId: string,
  draft: Draft,
): string | undefined {
  if (topic.rows === undefined) return undefined;
  const key = keyOf(jobId);
  const row = draft.get(draftKeyOf(topic, key)) ?? loadedRowsOf(topic).get(key);
  return row?.stage === "delayed" ? pendingIdOf({ key, ticket: row.ticket }) : undefined;
}

/** If `id` names the pending record of a job with a `jobId`, returns the row that cancels that job. */
export function planFreedId(topic: DelayedTopic, id: string, draft: Draft): Attachment[] {
  const name = topic.rows && nameInPendingId(id);
  if (name === undefined) return [];
  const rows = loadedRowsOf(topic);
  const draftKey = draftKeyOf(topic, Buffer.from(name.key));
  const row = draft.get(draftKey) ?? rows.get(name.key);
  if (row?.ticket !== name.ticket || row.stage !== "delayed" || rows.endings.isGone(row)) return [];
  const cancelled: Row = { ...row, stage: "cancelled" };
  draft.set(draftKey, cancelled);
  return [rows.attachment(name.key, encodeRow(cancelled))];
}

/**
 * Returns `next`, together with the row that lets the job's receipt and id follow it. `next` takes the place of the
 * pending record with `key`: it is the released record, a rescheduled version, or the tombstone that cancels it.
 */
export function planFollow(
  topic: DelayedTopic,
  key: Uint8Array,
  terms: Terms,
  next: Attachment,
): Attachment[] {
  const { host } = topic;
  if (terms.ticket === undefined || topic.rows === undefined) return [next];
  const rows = loadedRowsOf(topic);
  const name = nameOfPending(key, terms);
  const newest = rows.get(name.key);
  const row =
    newest?.ticket === name.ticket ? newest : newRow(name.ticket, Math.ceil(host.deps.clock.now()));
  const rowKey = row.holdsId ? name.key : ticketKeyOf(name);
  if (next.index === undefined) return withRow(rows, rowKey, row, next);
  if (next.record.value === null) {
    return [next, rows.attachment(rowKey, encodeRow({ ...row, stage: "cancelled" }))];
  }
  row.atMs = next.record.timestampMs ?? 0;
  return row.holdsId ? withRow(rows, rowKey, row, next) : [next];
}

/** Points `row` at a new record or pending record, and returns the attachments of both. */
function withRow(rows: JobRows, key: Uint8Array, row: Row, stored: Attachment): Attachment[] {
  row.offset = UNPLACED;
  if (stored.index === undefined) {
    const { key: recordKey } = stored.record;
    row.stage = "appended";
    row.partition = stored.partition;
    row.keyHash = recordKey ? hashBytes(recordKey, 0, recordKey.length) : NO_KEY;
  }
  const value = encodeRow(row);
  stored.onPlaced = ({ offset, timestampMs, entry }) => {
    row.offset = offset;
    row.timestampMs = timestampMs;
    row.entry = entry;
    rows.placed(key, row, encodeRow(row, value));
  };
  return [stored, rows.attachment(key, value, true)];
}

export function loadedRowsOf({ rows, source }: DelayedTopic): JobRows {
  if (rows?.isLoaded === true) return rows;
  throw new ProglogError(
    "UNAVAILABLE",
    `the job ids of "${source.name}" are not loaded yet: try again`,
  );
}

function draftKeyOf({ source }: DelayedTopic, key: Buffer): string {
  return key.toString("latin1") + String(source.id);
}
