import { detach, limitError, Shares, TableUsage } from "#base";
import { memoryPlan } from "#memory";
import { failureOf } from "#server/service";
import type { Attachment, Attachments } from "../attachments.ts";
import { type Dependencies, nextTurn } from "../options.ts";
import { type BlockedIds, blockedIdsIn } from "./id-holders.ts";
import type { JobRows } from "./job-rows.ts";
import * as limits from "./limits.ts";

/** The part of `DelayedTopic` that is needed here. */
interface Topic {
  readonly source: { readonly id: number; readonly name: string };
  readonly owner: string;
  readonly exists: boolean;
}

/**
 * Shares the leader's memory for job rows among the topics. Only unfinished ids count against a topic's share. The other
 * rows use whatever room is left, and the topic that has the most of them gives way first.
 */
export class JobRoom {
  readonly #deps: Dependencies;
  readonly #byTopic: Shares;
  readonly #byOwner: Shares;
  readonly #usage: TableUsage;
  readonly #topics = new Map<JobRows, Topic>();
  /** The topics that may have expired rows. */
  readonly #swept = new Set<JobRows>();
  readonly #byId = new Map<number, JobRows>();
  /** The topics that may have rows to write. */
  readonly #unsaved = new Set<JobRows>();
  #rowCount = 0;
  #review: Promise<void> | undefined;
  #nextReviewAtMs = 0;
  /** The steps of a manual clock since the last one that reviewed all unfinished jobs, and the time of the first. */
  #manualSteps: { count: number; readonly firstAtMs: number } | undefined;

  constructor(deps: Dependencies) {
    const { jobIdsMax = memoryPlan().jobRows } = deps.delayLimits;
    this.#deps = deps;
    this.#byTopic = new Shares(jobIdsMax, limits.topicShareOfFree);
    this.#byOwner = new Shares(jobIdsMax, limits.ownerShareOfFree);
    this.#usage = new TableUsage(deps.observer, "job_ids", () => ({
      topic: this.#byTopic.largest,
    }));
  }

  /** Whether `trim` needs another entry. */
  get hasWork(): boolean {
    return this.#swept.size + this.#unsaved.size > 0;
  }

  get rowsMax(): number {
    return this.#byTopic.max;
  }

  enter(rows: JobRows, topic: Topic): void {
    this.#topics.set(rows, topic);
    this.#byId.set(topic.source.id, rows);
  }

  leave(rows: JobRows): void {
    rows.account();
    this.#byId.delete(this.#topics.get(rows)?.source.id ?? -1);
    this.#topics.delete(rows);
    this.#unsaved.delete(rows);
    this.#swept.delete(rows);
  }

  count({ source, owner }: Topic, rows: number, ids: number): void {
    this.#rowCount += rows;
    this.#byTopic.add(source.name, ids);
    this.#byOwner.add(owner, ids);
  }

  /** Throws unless the topic may have `count` more unfinished ids. */
  check(topic: Topic, rows: JobRows, count: number): void {
    if (this.#admitsSoon(topic, rows, count)) return;
    throw limitError(
      "job_ids",
      `a new jobId cannot be stored: the topic "${topic.source.name}" has ${rows.idCount} unfinished ids, which is its share of the ${this.#byTopic.max} that fit into the server's memory. Let its groups catch up, delete abandoned groups, or give the servers more memory with the setting memory-limit`,
    );
  }

  /** If `count` more ids do not seem to fit, searches all topics for jobs that have ended unnoticed. */
  async make(topic: Topic, rows: JobRows, count: number): Promise<void> {
    if (this.#admitsSoon(topic, rows, count)) return;
    if (this.#deps.clock.monotonic() < this.#nextReviewAtMs) return;
    await (this.#review ??= this.#reviewAll().finally(() => (this.#review = undefined)));
  }

  /** Looks for ended jobs before a manual clock moves to `nextMs`. In a large backlog, most steps check only the oldest. */
  async noteEnded(nextMs: number): Promise<void> {
    const used = [...this.#topics.keys()].filter(({ size }) => size > 0);
    for (const rows of used) await rows.loaded().catch(failureOf);
    const usable = used.filter((rows) => this.#isUsable(rows));
    for (const rows of usable) await rows.letters.pending()?.catch(failureOf);
    const unfinished = usable.reduce((sum, rows) => sum + rows.reviews.openCount, 0);
    const steps = (this.#manualSteps ??= { count: 0, firstAtMs: this.#deps.clock.now() });
    steps.count += 1;
    const isFull =
      unfinished <= steps.count * limits.reviewsPerManualStep ||
      nextMs - steps.firstAtMs > limits.partlyReviewedMsMax;
    if (isFull) this.#manualSteps = undefined;
    for (const rows of usable) {
      if (!this.#isUsable(rows)) continue;
      const { reviews } = rows;
      if (isFull) reviews.noteAll();
      else reviews.reviewOldest(limits.manualStepMissesMax);
      await reviews.sort();
    }
  }

  /** Call this after a commit, with the groups whose records it has finished. */
  committed(groups: Iterable<{ readonly topicId: number }>): void {
    if (this.#byId.size === 0) return;
    for (const { topicId } of groups) {
      const rows = this.#byId.get(topicId);
      if (rows === undefined || !this.#isUsable(rows)) continue;
      detach(rows.letters.pending());
      rows.reviews.reviewOvertaken();
      if (rows.reviews.hasUnsaved) this.#unsaved.add(rows);
    }
  }

  blockedIds(): BlockedIds[] {
    const nowMs = this.#deps.clock.now();
    return [...this.#topics].flatMap(([rows, { source }]) =>
      this.#isUsable(rows) ? blockedIdsIn(rows, source.name, nowMs) : [],
    );
  }

  sweep(): void {
    for (const rows of this.#topics.keys()) {
      if (!this.#isUsable(rows)) continue;
      detach(rows.letters.pending());
      if (rows.size === 0) continue;
      rows.reviews.sweep();
      this.#swept.add(rows);
      if (rows.reviews.hasUnsaved) this.#unsaved.add(rows);
    }
    const subject = this.#byOwner.largest;
    const usedRatio = Math.max(
      this.#byTopic.ratioOf(this.#byTopic.largest ?? ""),
      this.#byOwner.ratioOf(subject ?? ""),
    );
    this.#usage.report(this.#topics.size === 0 ? undefined : usedRatio, () => subject);
  }

  /** Adds unsaved rows to the entry, and tombstones for expired rows and for as many others as exceed the limit. */
  trim(entry: Attachments): void {
    const { max } = this.#byTopic;
    if (!this.hasWork && this.#rowCount <= max) return;
    let left = limits.removedRowsMax;
    const write = (attachments: readonly Attachment[]): boolean => {
      if (left <= 0 || attachments.length === 0 || !entry.fit(attachments)) return false;
      entry.add(attachments);
      left -= attachments.length;
      return true;
    };
    // Eviction comes first, so that a rebuilt row of a job that has already finished does not give way to itself.
    if (this.#rowCount > max) {
      this.#largest(({ size }) => size)?.reviews.reviewOldest(limits.sweptRowsMin);
    }
    while (this.#rowCount > max) {
      if (!write(this.#toEvict()?.evicted(this.#rowCount - max) ?? [])) break;
    }
    for (const rows of this.#unsaved) {
      if (!this.#isUsable(rows) || this.#save(rows, entry, write)) this.#unsaved.delete(rows);
    }
    for (const rows of this.#swept) {
      const isDone = this.#removeExpired(rows, write);
      // The rest can wait for the next sweep, unless a test expects it to be gone when its manual clock has moved.
      if (isDone || this.#deps.clock.isManual !== true) this.#swept.delete(rows);
    }
  }

  admits({ source, owner }: Topic, count: number): boolean {
    return this.#byTopic.admits(source.name, count) && this.#byOwner.admits(owner, count);
  }

  /** Whether a row may be rebuilt for a redriven job. The rows that it should displace may be redriven too. */
  admitsRebuilt(topic: Topic, rows: JobRows): boolean {
    return this.#rowCount < this.rowsMax + limits.excessRowsMax && this.#admitsSoon(topic, rows, 1);
  }

  /** Whether the topic may have `count` more unfinished ids, once its oldest jobs have been reviewed. */
  #admitsSoon(topic: Topic, rows: JobRows, count: number): boolean {
    if (this.admits(topic, count)) return true;
    if (this.#isUsable(rows)) rows.reviews.reviewOldest();
    return this.admits(topic, count);
  }

  /** Returns false if rows remain for the next entry. */
  #save(
    rows: JobRows,
    { room }: Attachments,
    write: (rows: readonly Attachment[]) => boolean,
  ): boolean {
    const { reviews } = rows;
    if (room.diskRejection("progress") === undefined) {
      write(rows.unsaved(limits.savedRowsMax));
    } else {
      // These rows only help the next leader, which is not worth the last free space.
      for (const slot of reviews.unsaved(limits.removedRowsMax)) reviews.saved(slot);
    }
    return !reviews.hasUnsaved;
  }

  /** The topic that gives way next. */
  #toEvict(): JobRows | undefined {
    let dead = 0;
    for (const { reviews } of this.#topics.keys()) dead += reviews.deadCount;
    const sparesDead = dead > 0 && dead <= this.rowsMax * limits.deadRowsFraction;
    const spare = sparesDead ? this.#largest(({ reviews }) => reviews.spareCount) : undefined;
    return spare ?? this.#largest(({ size, idCount }) => size - idCount);
  }

  /** Returns false if the time or the entry's room ran out first. */
  #removeExpired(rows: JobRows, remove: (tombstones: readonly Attachment[]) => boolean): boolean {
    const { clock } = this.#deps;
    const endMs = clock.monotonic() + limits.reviewMsMax;
    do {
      const tombstones = this.#isUsable(rows) ? rows.expired(limits.removedRowsPerStep) : [];
      if (tombstones.length === 0) return true;
      if (!remove(tombstones)) return false;
    } while (clock.monotonic() < endMs);
    return false;
  }

  #isUsable(rows: JobRows): boolean {
    return rows.isLoaded && this.#topics.get(rows)?.exists === true;
  }

  #largest(sizeOf: (rows: JobRows) => number): JobRows | undefined {
    let largest: JobRows | undefined;
    for (const rows of this.#topics.keys()) {
      if (sizeOf(rows) > (largest ? sizeOf(largest) : 0) && this.#isUsable(rows)) largest = rows;
    }
    return largest;
  }

  async #reviewAll(): Promise<void> {
    const { clock } = this.#deps;
    let busyMs = 0;
    for (const rows of this.#topics.keys()) {
      if (rows.idCount === 0) continue;
      await rows.loaded().catch(failureOf);
      if (this.#isUsable(rows)) await rows.reviews.catchUp();
      for (let pass = 0, isDone = false; !isDone && this.#isUsable(rows); pass++) {
        const startMs = clock.monotonic();
        isDone = rows.reviews.reviewFurther(limits.reviewedRowsMax, pass === 0);
        busyMs += clock.monotonic() - startMs;
        await nextTurn(this.#deps);
      }
    }
    this.#nextReviewAtMs = clock.monotonic() + Math.floor(busyMs) * limits.reviewPauseFactor;
  }
}
