/** Finds the job that a `jobId` or the receipt of a delayed append refers to. */
import { encodeReceipt } from "#base";
import type { RecordInput } from "#base";
import type { WorkCaller } from "#server/service";
import type { DelayedTopic } from "../delays/delayed-topic.ts";
import type { DelayedTopics } from "../delays/delayed-topics.ts";
import { queryOf } from "../delays/listing.ts";
import { decodePending, keyOf } from "../delays/stored.ts";
import type { Pending } from "../delays/stored.ts";
import { decodeDelayReceipt, jobIdOf, nameOfPending, receiptOf } from "./tickets.ts";
import type { DelayReceipt, JobName } from "./tickets.ts";
import { field, newestWith, NO_ROW, rowNamed } from "#groups/consumers/core";
import type { ActiveGroups } from "../active-groups.ts";
import { placementOf } from "./claims.ts";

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
      /** The offset of the pending record. */
      readonly offset: number;
      /** Refers to this job even after its id has been reused. */
      readonly receipt: string;
      readonly jobId?: string | undefined;
      /** Cheaply checks whether the job may no longer be pending. */
      readonly mayHaveChanged: () => boolean;
    }
  | { readonly kind: "cancelled"; readonly endedAtMs?: number }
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
  /** The pending records from this offset on were added after the list began. */
  readonly end: number;
}

/** The part of `Leadership` that is needed here. */
export interface ReferencesHost {
  readonly groups: ActiveGroups;
  command<T>(run: () => T, owner?: string): Promise<T>;
  whenCommitted<T>(read: () => T): Promise<T>;
}

const UNKNOWN: Resolved = { kind: "unknown" };
const CANCELLED: Resolved = { kind: "cancelled" };

/** Reports only committed state. Pass a read barrier before each call. */
export class References {
  readonly #host: ReferencesHost;
  readonly #topics: DelayedTopics;

  constructor(host: ReferencesHost, topics: DelayedTopics) {
    this.#host = host;
    this.#topics = topics;
  }

  /** A receipt takes precedence over an id. */
  async resolve(
    name: string,
    { receipt, jobId = "" }: Reference,
    { signal }: WorkCaller,
  ): Promise<Resolved> {
    const named = receipt ? decodeDelayReceipt(receipt) : undefined;
    const { groups } = this.#host;
    const topicId = groups.deps.topics.named(name)?.id ?? 0;
    if (named === undefined) return this.#host.whenCommitted(() => byId(groups, topicId, jobId));
    const byRow = (): Promise<Resolved | undefined> =>
      this.#host.whenCommitted(() => byName(groups, topicId, named));
    const known = await byRow();
    const topic = this.#topics.find(name);
    if (topic === undefined || (known !== undefined && known.kind !== "pending")) {
      return known ?? UNKNOWN;
    }
    if (known !== undefined) {
      const { offset } = known;
      const ids = await topic.records.read([{ offset, sizeBytes: 1 }], (cursor) =>
        jobIdOf(decodePending(cursor)),
      );
      return { ...known, jobId: ids.get(offset) };
    }
    // A job without a `jobId` has no row while it is delayed, so that any number of them can be.
    const { records } = topic;
    const found = await records.find(named.key, "terms", signal);
    const released = await byRow();
    if (released !== undefined) return released;
    if (found === undefined || !isJob(found, named)) {
      return wasRemoved(groups, topic, named) ? CANCELLED : UNKNOWN;
    }
    const { atMs, offset } = found.position;
    const mayHaveChanged = (): boolean =>
      !topic.exists ||
      byName(groups, topicId, named) !== undefined ||
      records.reader.isErased(offset) ||
      (atMs < records.table.horizonMs && records.table.get(named.key)?.offset !== offset);
    return { kind: "pending", atMs, offset, receipt: receipt as string, mayHaveChanged };
  }

  /** Lists delayed jobs by due time, without schedules. `next` is empty after the last page. */
  async list(
    name: string,
    { after, limit, bytesMax, end }: PageRequest,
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
      if (pending === undefined || pending.terms.cron !== undefined || offset >= end) return [];
      const { terms, record } = pending;
      const receipt = receiptOf(nameOfPending(key, terms));
      return [{ atMs, receipt, jobId: jobIdOf(pending), partition: terms.partition, record }];
    });
    return { jobs, next: next === undefined ? "" : `${next.atMs}-${next.offset}` };
  }
}

/** An id means the job that holds it, or else its newest job. */
function byId(groups: ActiveGroups, topicId: number, jobId: string): Resolved {
  const key = keyOf(jobId);
  const meantTicket = (): number => {
    const owner = groups.core.ownerOf(topicId);
    if (owner === undefined) return 0;
    const holder = groups.upkeep.holderOf(owner, key);
    const row = holder === NO_ROW ? newestWith(owner, key) : holder;
    return row === NO_ROW ? 0 : owner.rows.get(row, field.TICKET);
  };
  const ticket = meantTicket();
  const found = byName(groups, topicId, { key, ticket }) ?? UNKNOWN;
  if (found.kind === "pending") return { ...found, jobId };
  const isOutdated = (): boolean => (meantTicket() || ticket) !== ticket;
  return found.kind === "position" ? { ...found, isOutdated } : found;
}

/** Undefined if the job has no row. */
function byName(groups: ActiveGroups, topicId: number, name: JobName): Resolved | undefined {
  const owner = groups.core.ownerOf(topicId);
  const row = owner === undefined ? NO_ROW : rowNamed(owner, name);
  if (owner === undefined || row === NO_ROW) return undefined;
  if (groups.upkeep.isErased(owner, row)) return UNKNOWN;
  const { rows } = owner;
  const { partition, offset, entry } = placementOf(owner, row);
  if (rows.has(row, field.IS_APPENDED)) {
    const keyHash = rows.get(row, field.KEY_HASH);
    return { kind: "position", partition, offset, keyHash, receipt: encodeReceipt(entry) };
  }
  if (rows.stateOf(row) !== "delayed") {
    return { kind: "cancelled", endedAtMs: rows.endedMsOf(row) };
  }
  const mayHaveChanged = (): boolean =>
    !groups.hasTopic(owner) || byName(groups, topicId, name)?.kind !== "pending";
  return {
    kind: "pending",
    atMs: rows.get(row, field.TIME_MS),
    offset,
    receipt: receiptOf(name),
    mayHaveChanged,
  };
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
function wasRemoved(
  { core }: ActiveGroups,
  { records, source, host }: DelayedTopic,
  { origin }: DelayReceipt,
): boolean {
  if (origin?.topicId !== records.reader.topicId) return false;
  const doubtfulIndex = Math.max(
    core.ownerOf(source.id)?.forgottenIndex ?? 0,
    records.reader.lastErasure ?? 0,
  );
  return origin.entry.index > doubtfulIndex && host.deps.topics.hasEntry(origin.entry);
}
