/** Finds the job that a `jobId` or the receipt of a delayed append refers to. */
import { encodeReceipt } from "#base";
import type { RecordInput } from "#base";
import type { WorkCaller } from "#server/service";
import type { DelayedTopic } from "../delays/delayed-topic.ts";
import type { DelayedTopics } from "../delays/delayed-topics.ts";
import { UNPLACED } from "./job-row.ts";
import type { JobRows } from "./job-rows.ts";
import { queryOf } from "../delays/listing.ts";
import { decodePending, keyOf } from "../delays/stored.ts";
import type { Pending } from "../delays/stored.ts";
import { decodeDelayReceipt, jobIdOf, nameOfPending, receiptOf } from "./tickets.ts";
import type { DelayReceipt, JobName } from "./tickets.ts";

export type Resolved =
  | {
      readonly kind: "position";
      readonly partition: number;
      readonly offset: number;
      readonly receipt: string;
      readonly keyHash: number;
      /** Set if the job was found by its id. Checks whether the id may mean another job by now. */
      readonly isOutdated?: () => boolean;
    }
  | {
      readonly kind: "pending";
      readonly atMs: number;
      /** Refers to this job even after its id has been reused. */
      readonly receipt: string;
      readonly jobId?: string | undefined;
      /** Cheaply checks whether the job may no longer be pending. */
      readonly mayHaveChanged: () => boolean;
    }
  | { readonly kind: "cancelled" }
  | { readonly kind: "unknown" };

export interface PendingJob {
  readonly atMs: number;
  readonly receipt: string;
  readonly jobId?: string | undefined;
  readonly partition?: number | undefined;
  readonly record: RecordInput;
}

interface Reference {
  readonly receipt?: string | undefined;
  readonly jobId?: string | undefined;
}

interface PageRequest {
  readonly after: string;
  readonly limit: number;
  readonly bytesMax: number;
}

const UNKNOWN: Resolved = { kind: "unknown" };
const CANCELLED: Resolved = { kind: "cancelled" };

/** Reports only committed state. Pass a read barrier before each call. */
export class References {
  readonly #topics: DelayedTopics;

  constructor(topics: DelayedTopics) {
    this.#topics = topics;
  }

  /** A receipt takes precedence over an id. */
  async resolve(
    name: string,
    { receipt, jobId = "" }: Reference,
    { signal }: WorkCaller,
  ): Promise<Resolved> {
    const named = receipt ? decodeDelayReceipt(receipt) : undefined;
    const topic = this.#topics.find(name);
    if (topic === undefined) return UNKNOWN;
    const { rows } = topic;
    await rows?.loaded(signal);
    if (named !== undefined) {
      if (rows?.named(named) !== undefined) return byRow(topic, rows, named, undefined, signal);
      return byPendingRecord(topic, named, receipt as string, signal);
    }
    if (rows === undefined) return UNKNOWN;
    const key = keyOf(jobId);
    const ticket = (await rows.readMeaningOf(key))?.row.ticket ?? 0;
    const found = await byRow(topic, rows, { key, ticket }, jobId, signal);
    const isOutdated = (): boolean => {
      const meaning = topic.exists ? rows.meaningOf(key, rows.letters.isPaused) : undefined;
      return meaning instanceof Promise || (meaning?.row.ticket ?? ticket) !== ticket;
    };
    return found.kind === "position" ? { ...found, isOutdated } : found;
  }

  /** Lists delayed jobs by due time, without schedules. `next` is empty after the last page. */
  async list(
    name: string,
    { after, limit, bytesMax }: PageRequest,
    signal?: AbortSignal,
  ): Promise<{ jobs: PendingJob[]; next: string }> {
    const query = queryOf({ after, limit });
    const topic = this.#topics.find(name);
    if (topic === undefined) return { jobs: [], next: "" };
    const { positions, next: nextPage } = await topic.listing.positions(query, signal);
    const page = topic.listing.affordable(positions, query, bytesMax);
    const next = positions[page.length] ?? nextPage;
    const found = await topic.listing.read(page, decodePending, query, next);
    const jobs = page.flatMap(({ key, atMs, offset }): PendingJob[] => {
      const pending = found.get(offset);
      if (pending === undefined || pending.terms.cron !== undefined) return [];
      const { terms, record } = pending;
      const receipt = receiptOf(nameOfPending(key, terms));
      return [{ atMs, receipt, jobId: jobIdOf(pending), partition: terms.partition, record }];
    });
    return { jobs, next: next === undefined ? "" : `${next.atMs}-${next.offset}` };
  }
}

async function byRow(
  topic: DelayedTopic,
  rows: JobRows,
  name: JobName,
  knownId: string | undefined,
  signal: AbortSignal | undefined,
): Promise<Resolved> {
  const seen = rows.named(name);
  const isGone = seen === undefined || rows.endings.isGone(seen);
  await rows.committed(signal);
  if (isGone) return UNKNOWN;
  if (seen.stage === "cancelled") return CANCELLED;
  const row = seen.offset === UNPLACED ? rows.named(name) : seen;
  if (row === undefined) return UNKNOWN;
  const { partition, offset, keyHash, entry } = row;
  if (seen.stage === "appended") {
    return { kind: "position", partition, offset, keyHash, receipt: encodeReceipt(entry) };
  }
  let jobId = knownId;
  if (
    jobId === undefined &&
    row.stage === "delayed" &&
    offset < topic.records.reader.highWatermark
  ) {
    const ids = await topic.records.read([{ offset, sizeBytes: 1 }], (cursor) =>
      jobIdOf(decodePending(cursor)),
    );
    jobId = ids.get(offset);
  }
  const mayHaveChanged = (): boolean => {
    const current = rows.named(name);
    return !topic.exists || current?.stage !== "delayed" || rows.endings.isGone(current);
  };
  return { kind: "pending", atMs: seen.atMs, receipt: receiptOf(name), jobId, mayHaveChanged };
}

/** A job without a `jobId` has no row while it is delayed, so that any number of them can be. */
async function byPendingRecord(
  topic: DelayedTopic,
  name: DelayReceipt,
  receipt: string,
  signal: AbortSignal | undefined,
): Promise<Resolved> {
  const { records, rows } = topic;
  const found = await records.find(name.key, "terms", signal);
  if (rows?.named(name) !== undefined) return byRow(topic, rows, name, undefined, signal);
  if (found === undefined || !isJob(found, name)) {
    return wasRemoved(topic, name) ? CANCELLED : UNKNOWN;
  }
  const { atMs, offset } = found.position;
  const mayHaveChanged = (): boolean =>
    !topic.exists ||
    rows?.named(name) !== undefined ||
    records.reader.isErased(offset) ||
    (atMs < records.table.horizonMs && records.table.get(name.key)?.offset !== offset);
  return { kind: "pending", atMs, receipt, mayHaveChanged };
}

/** Whether a pending record is the named job, rather than another one with the same id. */
export function isJob({ terms }: Pending, { ticket }: JobName): boolean {
  return (terms.ticket ?? 0) === ticket && terms.cron === undefined;
}

/**
 * Whether a job that is not pending and has no row was cancelled or replaced through its `id`. Those changes do not read
 * the record, so they cannot write its row. This rules out the other causes: a restore, an erasure, and a release whose
 * row has been removed.
 */
function wasRemoved({ records, rows, host }: DelayedTopic, { origin }: DelayReceipt): boolean {
  if (rows === undefined || origin?.topicId !== records.reader.topicId) return false;
  const doubtfulIndex = Math.max(rows.forgotten.index, records.reader.lastErasure ?? 0);
  return origin.entry.index > doubtfulIndex && host.deps.topics.hasEntry(origin.entry);
}
