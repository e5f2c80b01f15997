import { errorText, hasCode, isError, ProglogError, TOPICS_LEVEL, untilAborted } from "#base";
import type { ReclaimStatus } from "#base";
import type { IsRemoved } from "../format/emptied-entries.ts";
import type { SpaceGuard } from "../free-space.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { LogParts } from "../parts.ts";
import { changedMeanwhile } from "../recovery/repair.ts";
import type { RepairLock } from "../recovery/repair.ts";
import type { Pause } from "../segment/replacement.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import type { ErasedSegments } from "./erased-segments.ts";
import { isRemovedIn, removedBytesIn } from "./reclaimable.ts";
import { rewrite } from "./rewrite.ts";

/** Segments that are looked at in one step, and the time after which a step ends earlier. */
const LOOKS_MAX = 8;
const LOOKS_MS_MAX = 20;
/** Looking for work uses at most this share of the time. */
const LOOKS_SHARE_MAX = 0.05;

export interface ReclaimDeps extends LogParts {
  readonly options: ResolvedLogOptions;
  readonly erased: ErasedSegments;
  readonly repairLock: RepairLock;
  readonly space: SpaceGuard;
  /** Whether the active segment must not end before its repair. */
  readonly awaitsRepair: () => boolean;
  /** Ends the active segment, so that it can be rewritten. */
  readonly endSegment: () => Promise<void>;
  /** Makes everything durable that was written. */
  readonly sync: () => Promise<void>;
  /** Called after a failed fsync of the log's directory. */
  readonly onFailed: (error: ProglogError) => void;
}

interface Rewriting {
  readonly segment: Segment;
  readonly stop: AbortController;
  readonly ended: Promise<unknown>;
}

/**
 * Frees the space of removed records, and rewrites segments with erased ones. All topics share the
 * segments, so a segment is deleted only when no topic has records in it. Until then, it is rewritten
 * without its removed records if they are a large part of it.
 *
 * Only committed removals count, and only sealed segments are rewritten, at a limited rate. Each
 * replica does this for itself: entries keep everything that other replicas compare or compute.
 */
export class Reclaim {
  /** Whether the committed topics are known. */
  isStarted: boolean = false;
  readonly #deps: ReclaimDeps;
  readonly #stop = new AbortController();
  #cancelTimer: (() => void) | undefined;
  #step: Promise<unknown> = Promise.resolve();
  #rewriting: Rewriting | undefined;
  /** Callers that wait for a step. Meanwhile, there are no pauses. */
  #hurried = 0;
  #endPause: (() => void) | undefined;
  /** The first index of the next segment to look at. */
  #next = 0;
  /** The topics before that segment. */
  #rows: { readonly segment: Segment; readonly rows: TopicRows | undefined } | undefined;
  /** The time that the present step has looked for work. */
  #lookMs = 0;
  /** Sums of the present round through all segments. */
  #round = { removals: "", reclaimableBytes: 0, hasRewritten: false };
  /** The removals after which a whole round has found nothing to do. */
  #doneWith: string | undefined;
  #reclaimableBytes = 0;
  /** Whether a round through all erased records has begun; and the time of the next one. */
  #isErasing = false;
  #nextErasingAt = 0;
  /** The removed bytes that a file had when it was rewritten, or could not be. */
  readonly #settled = new WeakMap<Segment, { readonly life: number; readonly bytes: number }>();

  constructor(deps: ReclaimDeps) {
    this.#deps = deps;
  }

  /** Call this when the committed topics are known. */
  start(): void {
    this.isStarted = true;
    if (this.#deps.options.reclaimBytesPerSecond > 0 && this.#cancelTimer === undefined)
      this.#after(limits.reclaimPauseMs);
  }

  /** Call this after a repair, which may have brought removed and erased records back. */
  lookAgain(): void {
    this.#doneWith = undefined;
    this.#deps.erased.lookAgain();
  }

  /** Ends the rewriting of a segment that is to be deleted or repaired. */
  async release(isWanted: (segment: Segment) => boolean): Promise<void> {
    const rewriting = this.#rewriting;
    if (rewriting === undefined || !isWanted(rewriting.segment)) return;
    rewriting.stop.abort(changedMeanwhile());
    await rewriting.ended;
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#cancelTimer?.();
    await this.release(() => true);
    await this.#step;
  }

  get status(): ReclaimStatus {
    const { all } = this.#deps.segments;
    let reclaimedBytes = 0;
    for (let at = 1; at < all.length; at++) {
      reclaimedBytes += savedIn(all[at - 1] as Segment, all[at] as Segment);
    }
    const pendingErasures = this.#deps.erased.pending;
    return { reclaimableBytes: this.#reclaimableBytes, reclaimedBytes, pendingErasures };
  }

  /**
   * Looks at a few segments, and rewrites the first one that is worth it, without pauses. Returns
   * false if there is nothing to do before more records are removed. Steps run one after another.
   */
  async step(): Promise<boolean> {
    // A step in the background hurries too. Its timers do not keep the process alive.
    this.#hurried += 1;
    this.#endPause?.();
    try {
      return await this.#inTurn(() => Promise.resolve());
    } finally {
      this.#hurried -= 1;
    }
  }

  #inTurn(pause: Pause): Promise<boolean> {
    const done = this.#step.then(() => this.#stepBesideDeletions(pause));
    this.#step = done.catch(() => undefined);
    return done;
  }

  /** Deletions wait only for a rewrite that has begun, not for the search that comes before it. */
  async #stepBesideDeletions(pause: Pause): Promise<boolean> {
    const { segments, repairLock } = this.#deps;
    const { first } = segments;
    const { cuts } = repairLock;
    try {
      return await this.#stepNow(pause);
    } catch (error) {
      if (!isError(error) || !("code" in error) || error.code !== "ENOENT") throw error;
      if (segments.first !== first) return true;
      throw repairLock.hasCutSince(cuts) ? changedMeanwhile() : error;
    }
  }

  async #stepNow(pause: Pause): Promise<boolean> {
    const { log, segments, committed, hold } = this.#deps;
    this.#lookMs = 0;
    if (this.#stop.signal.aborted || log.control.featureLevel < TOPICS_LEVEL) return false;
    if (await this.#erase(pause)) return true;
    const held = hold.firstHeld();
    const removals = `${committed.removals} ${log.lowestOffset} ${segments.active.firstIndex} ${held}`;
    if (this.#doneWith === removals) return false;
    if (this.#next === 0) this.#round = { removals, reclaimableBytes: 0, hasRewritten: false };
    const { all } = segments;
    const first = all.findIndex(({ firstIndex, isCold }) => firstIndex >= this.#next && !isCold);
    for (let at = first; at < first + LOOKS_MAX && this.#lookMs <= LOOKS_MS_MAX; at++) {
      const [segment, next] = [all[at], all[at + 1]];
      if (!segment || !next || next.firstIndex > Math.min(committed.index + 1, held)) {
        this.#endRound();
        return true;
      }
      this.#next = next.firstIndex;
      if (segment.isCold) continue;
      const removedBytes = await this.#removedIn(segment, next);
      if (!this.#isWorthIt(segment, next, removedBytes)) continue;
      await this.#rewriteWanted(segment, removedBytes, pause);
      return true;
    }
    return true;
  }

  /**
   * Rewrites the next segment that has the content of erased records. Returns whether there may be
   * more to do now. A pause follows each round through all erasures, so that many of them do not end
   * many segments.
   */
  async #erase(pause: Pause): Promise<boolean> {
    const { erased, segments, committed, endSegment, options } = this.#deps;
    if (committed.table.erasures.count === 0 || erased.pending === 0) return false;
    const begunAt = options.clock.monotonic();
    if (!this.#isErasing) {
      if (this.#hurried === 0 && begunAt < this.#nextErasingAt) return false;
      erased.beginRound();
      this.#isErasing = true;
    }
    const lookedMs = (): number => options.clock.monotonic() - begunAt;
    const segment = await erased.next(() => lookedMs() > LOOKS_MS_MAX);
    this.#lookMs = lookedMs();
    if (segment === undefined) {
      if (!erased.isRoundOver) return true;
      this.#isErasing = false;
      this.#nextErasingAt = begunAt + limits.erasingPauseMs;
      return false;
    }
    if (segment === segments.active && this.#deps.awaitsRepair()) {
      erased.failed(segment);
      return true;
    }
    if (segment === segments.active) await endSegment();
    const next = segments.after(segment);
    if (next === undefined || next.firstIndex > committed.index + 1) return false;
    if (!this.#hasRoomFor(segment.sizeBytes)) {
      const reason = `erasing records in ${segment.path("log")} needs ${segment.sizeBytes} free bytes above the reserve: free some space`;
      options.observer.log("warn", "log.rewrite-failed", { reason });
      erased.failed(segment);
    } else if (!(await this.#rewriteErased(segment, pause))) erased.failed(segment);
    return true;
  }

  async #rewriteErased(segment: Segment, pause: Pause): Promise<boolean> {
    try {
      return await this.#rewriteNow(segment, pause, true);
    } catch (error) {
      // If the log was changed meanwhile, the next step tries again. Otherwise, the next round does.
      const isChanged = hasCode(error, "UNAVAILABLE");
      if (!isChanged) this.#deps.erased.failed(segment);
      throw error;
    }
  }

  #endRound(): void {
    const { removals, reclaimableBytes, hasRewritten } = this.#round;
    this.#next = 0;
    this.#rows = undefined;
    this.#doneWith = hasRewritten ? undefined : removals;
    this.#reclaimableBytes = Math.round(reclaimableBytes);
  }

  async #removedIn(segment: Segment, next: Segment): Promise<number> {
    const { clock } = this.#deps.options;
    const begunAt = clock.monotonic();
    try {
      return await this.#compareStates(segment, next);
    } finally {
      this.#lookMs += clock.monotonic() - begunAt;
    }
  }

  async #compareStates(segment: Segment, next: Segment): Promise<number> {
    const before = this.#rows?.segment === segment ? this.#rows.rows : await segment.topicsBefore();
    const after = await next.topicsBefore();
    this.#rows = { segment: next, rows: after };
    if (before === undefined || after === undefined) return 0;
    const { lowestOffset } = this.#deps.log;
    const removed = { topics: this.#topics, lowestOffset };
    return removedBytesIn({ segment, before, next, after }, removed);
  }

  #isWorthIt(segment: Segment, next: Segment, removedBytes: number): boolean {
    const { log } = this.#deps;
    // It will be deleted as a whole.
    if (next.firstIndex <= log.control.logStart.index) return false;
    const settled = this.#settled.get(segment);
    const settledBytes = settled?.life === segment.life ? settled.bytes : 0;
    const reclaimable = removedBytes - Math.max(settledBytes, savedIn(segment, next));
    const hasMuch =
      reclaimable >= segment.sizeBytes * limits.reclaimShareMin && segment.damage.length === 0;
    if (hasMuch && this.#hasRoomFor(segment.sizeBytes - reclaimable)) return true;
    this.#round.reclaimableBytes += Math.max(0, reclaimable);
    return false;
  }

  /**
   * The second file needs room before the first one is deleted, and appends must not be refused for
   * it.
   */
  #hasRoomFor(bytes: number): boolean {
    const { freeBytes, reserveBytes } = this.#deps.space;
    const left = freeBytes - bytes;
    return left > 0 && (freeBytes < reserveBytes || left >= reserveBytes);
  }

  async #rewriteWanted(segment: Segment, removedBytes: number, pause: Pause): Promise<void> {
    await this.#rewriteNow(segment, pause);
    this.#settled.set(segment, { life: segment.life, bytes: removedBytes });
    this.#round.hasRewritten = true;
  }

  /** `isErasing`: the new file replaces the old one even if it is larger. Returns whether it did. */
  async #rewriteNow(segment: Segment, pause: Pause, isErasing = false): Promise<boolean> {
    // The log can be closed while its segments are compared.
    if (this.#stop.signal.aborted) return false;
    const stop = new AbortController();
    const stopped = untilAborted(stop.signal);
    const paced: Pause = async (bytes) => {
      if (!stop.signal.aborted) await Promise.race([pause(bytes), stopped]);
      stop.signal.throwIfAborted();
    };
    const rewritten = this.#rewrite(segment, paced, isErasing);
    const ended = rewritten.catch(() => undefined);
    this.#rewriting = { segment, stop, ended };
    try {
      return await rewritten;
    } finally {
      this.#rewriting = undefined;
    }
  }

  async #rewrite(segment: Segment, pause: Pause, isErasing: boolean): Promise<boolean> {
    const { options, repairLock, log, segments, space, sync } = this.#deps;
    const { cuts } = repairLock;
    const { life, sizeBytes } = segment;
    const rewritten = await rewrite(options.disk, segment, {
      isRemoved: this.#isRemovedIn(segment),
      erasures: this.#topics.erasures,
      pause,
    });
    if (rewritten === undefined) return false;
    const { file, checked } = rewritten;
    try {
      if (checked.sizeBytes >= sizeBytes && !isErasing) return false;
      // The removals are final only when they are durable.
      if (!options.fsync) await sync();
      await repairLock.place(cuts, async () => {
        if (segment.life !== life || !segments.sealed.includes(segment)) throw changedMeanwhile();
        await segment.replaceFile(checked, () => file.putInPlace());
        await segment.writeIndexes(log.control.featureLevel);
      });
    } finally {
      await file.drop();
    }
    segments.markIndexesUsed(segment);
    await space.refresh();
    const savedBytes = Math.max(0, sizeBytes - segment.sizeBytes);
    options.observer.count("log_reclaimed_bytes_total", savedBytes);
    options.observer.log("info", "log.segment-rewritten", {
      file: segment.path("log"),
      bytes: segment.sizeBytes,
      savedBytes,
    });
    return true;
  }

  /** Uncommitted removals and deletions may be truncated. */
  get #topics(): TopicTable {
    return this.#deps.committed.table;
  }

  #isRemovedIn({ end }: Segment): IsRemoved {
    const { log, hold } = this.#deps;
    // A held segment is rewritten only for its erased records.
    if (end.index > hold.firstHeld()) return () => false;
    return isRemovedIn({ topics: this.#topics, lowestOffset: log.lowestOffset });
  }

  #after(ms: number): void {
    if (this.#stop.signal.aborted) return;
    this.#cancelTimer = this.#deps.options.clock.after(ms, () => void this.#turn());
  }

  async #turn(): Promise<void> {
    let hasMore = false;
    try {
      hasMore = await this.#inTurn((bytes) => this.#pause(bytes));
    } catch (error) {
      this.#report(error);
    }
    const restMs = Math.max(limits.reclaimStepMs, this.#lookMs / LOOKS_SHARE_MAX);
    this.#after(hasMore ? restMs : limits.reclaimPauseMs);
  }

  #report(error: unknown): void {
    const { options, onFailed } = this.#deps;
    const code = error instanceof ProglogError ? error.code : undefined;
    if (code === "STORAGE_FAILED") onFailed(error as ProglogError);
    // The segment was changed or deleted meanwhile. The next round looks at it again.
    if (code === "STORAGE_FAILED" || code === "UNAVAILABLE") return;
    options.observer.log("warn", "log.rewrite-failed", { reason: errorText(error) });
  }

  /** Limits the rate. */
  #pause(bytes: number): Promise<void> {
    const { clock, reclaimBytesPerSecond } = this.#deps.options;
    if (this.#hurried > 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#endPause = resolve;
      clock.after((1_000 * bytes) / reclaimBytesPerSecond, resolve);
    });
  }
}

/** The space that rewriting a segment has given back: the next one knows its former size. */
function savedIn(segment: Segment, { head }: Segment): number {
  if (head.previousFirstIndex !== segment.firstIndex) return 0;
  return Math.max(0, head.previousBytes - segment.sizeBytes);
}
