import { Deque, detach, ownerOfDelayed, ProglogError } from "#base";
import type { Shares, Room, Semaphore, TopicState } from "#base";
import type { Due, Position } from "#groups/consumers/core";
import { memoryPlan } from "#memory";
import { failureOf, findPartition, type SliceBudget, topicDeleted } from "#server/service";
import * as limits from "../limits.ts";
import { type Dependencies, roomIn } from "../options.ts";
import { loadCron } from "./cron.ts";
import { FIRST, Listing, type ReadAheads } from "./listing.ts";
import { mayNeedRepair, repairOf } from "./occurrences.ts";
import { PendingLog } from "./pending-log.ts";
import { decodePending } from "./stored.ts";
import type { Pending } from "./stored.ts";

/**
 * When many delayed records are due, the first read takes at most `fetchedRecordsFirst`, and each further read up to
 * `fetchGrowth` times as many as the last. The earliest records are thus released without waiting for a large read.
 */
const fetchedRecordsFirst = 256;
const fetchGrowth = 64;
/** How many delayed records a new leader indexes before it releases the first one. */
export const firstScanPositionsMax = 32_768;
/**
 * After an election or a clock change, the leader rechecks the due times of all cron schedules. It reads this many
 * schedules at a time.
 */
const reviewedSchedulesMax = 256;

/** The resources shared by all delayed topics on the leader. */
export interface DelayHost {
  readonly deps: Dependencies;
  readonly reads: Semaphore;
  readonly slices: SliceBudget;
  /** Limits how many topics can have their due records loaded in memory at the same time. */
  readonly fetches: Semaphore;
  /** Limits the bulk cancellations that have many pending records in memory. */
  readonly pages: Semaphore;
  readonly readAheads: ReadAheads;
  readonly markerShares: Shares;
  /** The topic that stores the most `dedupeId` markers. */
  readonly largestByMarkers: DelayedTopic | undefined;
  countPositions(change: number): void;
  /** Queues the topic, so that the leader adds its due records to an upcoming entry. */
  wake(topic: DelayedTopic): void;
  /** Rewrites the cron schedule with this key, applying the corrections from `repairOf`. */
  repair(topic: DelayedTopic, key: Uint8Array): Promise<unknown>;
}

type Task = PendingLog | "fetch" | "review";

/** A due delayed record that was read from the log. `pending` is undefined if it was erased or compacted away. */
export interface Fetched {
  readonly position: Position;
  readonly pending: Pending | undefined;
}

/**
 * Manages one topic's pending records (delayed records that are not released yet) and its `dedupeId` markers. All log
 * reads run in the background, so that the due records are already in memory when the leader builds an entry.
 */
export class DelayedTopic {
  readonly source: Pick<TopicState, "id" | "name">;
  readonly owner: string;
  readonly records: PendingLog;
  readonly markers: PendingLog;
  readonly listing: Listing;
  /**
   * Due records that have been read into memory, earliest first. Once the queue is empty, call `advance` to read more.
   */
  fetched: Deque<Fetched> = new Deque();
  readonly host: DelayHost;
  readonly #closing = new AbortController();
  readonly #logs: readonly PendingLog[];
  readonly #running = new Set<Task>();

  #hasSlot = false;
  #fetchCountMax: number = fetchedRecordsFirst;
  #cancelTimer: (() => void) | undefined;
  #failure: { readonly message: string; readonly retryAtMs: number } | undefined;
  /**
   * Whether the due times of all cron schedules must be rechecked. Initially true, because the previous leader may have
   * computed them with a clock that was ahead.
   */
  #needsReview = true;
  #latestMs = 0;

  constructor(host: DelayHost, source: TopicState, { name: topic, settings }: TopicState) {
    const { deps, reads, slices, markerShares } = (this.host = host);
    const owner = (this.owner = ownerOfDelayed(settings));
    const open = (partition: number, onResize: (change: number) => void): PendingLog => {
      const reader = findPartition(deps.topics, { topic, partition });
      const unsubscribe = reader.onCommit(() => this.advance());
      this.#closing.signal.addEventListener("abort", unsubscribe);
      const { signal } = this.#closing;
      const firstScanMax = partition === 0 ? firstScanPositionsMax : Infinity;
      return new PendingLog({ deps, reader, reads, slices, owner, signal, onResize, firstScanMax });
    };
    this.source = source;
    this.records = open(0, (change) => host.countPositions(change));
    this.markers = open(1, (change) => markerShares.add(owner, change));
    this.#logs = [this.records, this.markers];
    this.listing = new Listing(this.records, host.readAheads);
  }

  get exists(): boolean {
    const { topics } = this.host.deps;
    if (this.#closing.signal.aborted || topics.withId(this.source.id) === undefined) return false;
    return topics.withId(this.records.reader.topicId) !== undefined;
  }

  /**
   * Starts any background work that the topic needs now: loading its index, checking its cron schedules, or reading its
   * due records.
   */
  advance(): void {
    const { deps, fetches } = this.host;
    const isFetching = this.#running.has("fetch") || this.fetched.length > 0;
    if (this.#hasSlot && !isFetching) {
      this.#hasSlot = false;
      fetches.release(this.owner);
    }
    this.#cancelTimer?.();
    if (!this.exists) {
      if (!this.#closing.signal.aborted) this.close(topicDeleted(this.source.name));
      return;
    }
    for (const log of this.#logs) log.dropCommitted();
    if (this.records.windows.dropIdle()) this.records.account();
    // Below the feature level of the job table, lookups are served, but no sweep runs.
    const pauseMs = Math.ceil((this.#failure?.retryAtMs ?? 0) - deps.clock.monotonic());
    if (pauseMs > 0) {
      this.#cancelTimer = deps.clock.after(pauseMs, () => this.advance());
      return;
    }
    for (const log of this.#logs) if (log.needsLoad) this.#start(log, () => log.load());
    if (this.#isReviewDue()) this.#start("review", () => this.#review());
    const { first } = this.records.table;

    if (isFetching || first === undefined || !this.#isCommitted(first.offset)) return;
    const waitMs = Math.ceil(first.atMs - deps.clock.now());
    if (waitMs <= 0 && !this.hasRoomIn(roomIn(deps.topics))) {
      this.#fetchCountMax = fetchedRecordsFirst;
      this.#cancelTimer = deps.clock.after(limits.roomCheckMs, () => this.advance());
    } else if (waitMs <= 0) {
      this.#start("fetch", () => this.#fetch());
    }
    // Set a timer only if the record is due soon. The periodic `sweep` calls this method again and recomputes longer
    // waits, which also corrects them after a clock jump. A test server triggers a sweep when it moves its clock.
    else if (waitMs <= 2 * limits.consumerSweepMs && deps.clock.isManual !== true) {
      this.#cancelTimer = deps.clock.after(waitMs, () => this.advance());
    }
  }

  /** Whether due records may be appended to the topic now. */
  hasRoomIn(room: Room): boolean {
    return (room.diskRejection("records") ?? room.backlogRejection(this.source.name)) === undefined;
  }

  close(error: ProglogError): void {
    this.#closing.abort(error);
    for (const log of this.#logs) {
      log.notify(error);
      log.account(0);
    }

    this.fetched = new Deque();
    this.advance();
  }

  report({ code, message: reason }: ProglogError): void {
    const { observer } = this.host.deps;
    observer.count("delay_failures_total", 1);
    if (reason === this.#failure?.message) return;
    observer.log("error", "delay.failed", { topic: this.source.name, code, reason });
  }

  #isCommitted(offset: number): boolean {
    return offset < this.records.reader.highWatermark;
  }

  #start(task: Task, run: () => Promise<void>): void {
    if (this.#running.has(task)) return;
    this.#running.add(task);
    detach(
      run()
        .catch((caught: unknown) => this.#failed(failureOf(caught)))
        .then(() => {
          this.#running.delete(task);
          this.advance();
        }),
    );
  }

  /**
   * Handles a failed read by pausing this topic's delayed records until the read is retried. Other topics continue.
   * Skipping the unreadable records is not safe: one of them could be the tombstone that cancels a delayed record.
   */
  #failed({ code, message: reason }: ProglogError): void {
    if (!this.exists) return;
    const message = `the delayed records of "${this.source.name}", in ${this.records.reader.topic}, cannot be read: ${reason}`;
    const error = new ProglogError(code, message);
    this.report(error);
    this.#failure = { message, retryAtMs: this.host.deps.clock.monotonic() + limits.delayRetryMs };
    for (const log of this.#logs) log.notify(error);
  }

  async #fetch(): Promise<void> {
    const { deps, fetches } = this.host;
    await fetches.acquire(this.owner);
    this.#hasSlot = true;
    const nowMs = deps.clock.now();
    let bytes = 0;
    const due = this.records.table.earliest(({ atMs, offset, sizeBytes }, count) => {
      if (count === this.#fetchCountMax) return false;
      bytes += sizeBytes + limits.fetchedRecordBytes;
      const fits = count === 0 || bytes <= memoryPlan().delayedRecordBytes;
      return atMs <= nowMs && fits && this.#isCommitted(offset);
    });
    this.#fetchCountMax = Math.max(fetchedRecordsFirst, fetchGrowth * due.length);
    const found = await this.records.read(due, decodePending);
    const schedules = [...found.values()].filter(({ terms }) => terms.cron !== undefined);
    if (schedules.length > 0) await loadCron();
    if (schedules.some(({ terms }) => terms.previous !== undefined)) {
      await deps.kafkaGroups.loaded();
    }

    if (!this.exists) return;
    for (const position of due) {
      this.fetched.push({ position, pending: found.get(position.offset) });
    }
    this.host.wake(this);
  }

  #isReviewDue(): boolean {
    const { hasScanned, schedules } = this.records;
    const nowMs = this.host.deps.clock.now();
    this.#needsReview ||= nowMs < this.#latestMs;
    this.#latestMs = nowMs;
    if (hasScanned && schedules.isComplete && schedules.size === 0) this.#needsReview = false;
    return hasScanned && this.#needsReview;
  }

  /** Reads all schedules, and repairs those that need it. */
  async #review(): Promise<void> {
    this.#needsReview = false;
    try {
      for (let from: Due | undefined = FIRST; from !== undefined;) {
        const query = { from, limit: reviewedSchedulesMax, onlySchedules: true };
        const { positions, next } = await this.listing.positions(query);
        const keys = await this.#toRepair(positions);
        await Promise.all(keys.map((key) => this.host.repair(this, key)));
        from = next;
      }
    } catch (caught) {
      this.#needsReview = true;
      throw caught;
    }
  }

  async #toRepair(positions: readonly Position[]): Promise<Uint8Array[]> {
    const { clock } = this.host.deps;
    const found = await this.records.read(positions, (cursor) => decodePending(cursor).terms);
    const keys: Uint8Array[] = [];
    for (const { key, atMs, offset } of positions) {
      const terms = found.get(offset);
      if (terms === undefined || !mayNeedRepair(terms, Math.ceil(clock.now()))) continue;
      await loadCron();
      await this.records.nextTurn();
      if (this.exists && repairOf(this, atMs, terms, Math.ceil(clock.now()))) keys.push(key);
    }
    return keys;
  }
}

/** Maps each destination topic of a call's delayed outputs to its `DelayedTopic`. */
export type OutputTopics = Map<string, DelayedTopic | undefined>;
