import {
  BackgroundLoop,
  errorText,
  hasCode,
  ProglogError,
  TOPICS_LEVEL,
  unlessAborted,
} from "#base";
import type { Entry } from "#base";
import type { Reclaim } from "../cleanup/reclaim.ts";
import { isRemovedIn } from "../cleanup/reclaimable.ts";
import { isDiskError } from "../disk/disk-errors.ts";
import { withoutRemoved } from "../format/emptied-entries.ts";
import type { SpaceGuard } from "../free-space.ts";
import * as limits from "../limits.ts";
import type { BatchFinder } from "../read/batch-finder.ts";
import type { Reader } from "../read/reader.ts";
import { lossesIn } from "../recovery/repair.ts";
import type { Segment } from "../segment/segment.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { Fetcher } from "./fetcher.ts";
import { LostSegments, type OtherReplicas } from "./lost-segments.ts";
import { Moves, type MovesDeps } from "./moves.ts";
import { readNewest } from "./newest-file.ts";
import { ColdReads } from "./reads.ts";
import type { ColdSource, TieringStatus } from "./source.ts";

export interface TieringDeps extends Omit<MovesDeps, "fetcher" | "withoutRemoved"> {
  readonly reclaim: Pick<Reclaim, "release" | "lookAgain" | "isStarted">;
  readonly space: SpaceGuard;
  /** Makes everything durable that was written. */
  readonly sync: () => Promise<void>;
  /** Called after a failed fsync. */
  readonly onFailed: (error: ProglogError) => void;
}

export interface TieringOptions {
  readonly source: ColdSource;
  /** 0 fetches all cold segments back. `Infinity` only reads them, and changes no file. */
  readonly localBytes: number;
  /** The count to which fetched entries are added while they are in memory. */
  readonly held?: { bytes: number };
}

/** Each has its own loop, so that an eviction never waits for a download. */
type Job = "evict" | "fetch";

/**
 * Keeps a log within `localBytes` by deleting the `.log` files of its oldest segments, once the archive has
 * their entries. Such a segment is cold. It keeps its place in the log, its state and its indexes.
 */
export class Tiering {
  /** These also read cold segments. Cleanup has readers that cannot, so it never causes a download. */
  readonly reader: Reader;
  readonly finder: BatchFinder;
  readonly #deps: TieringDeps;
  readonly #fetcher: Fetcher;
  readonly #lost: LostSegments;
  readonly #moves: Moves;
  readonly #stop = new AbortController();
  readonly #loops: Readonly<Record<Job, BackgroundLoop>>;
  readonly #moving = new Set<Segment>();
  /** A segment that could not be moved is tried again at this monotonic time, or once this entry is committed. */
  readonly #retries = new WeakMap<Segment, { atMs: number; atIndex: number }>();
  #source: ColdSource | undefined;
  #reportedAtMs = -Infinity;
  #localBytes = Infinity;
  #isListStale = true;
  #evictions = 0;
  #isInArchive: (erasure: KnownErasure) => boolean = () => true;
  #nextPollAtMs = -Infinity;
  #nextCopyAtMs = -Infinity;
  readonly #doubted = new Set<number>();

  constructor(deps: TieringDeps) {
    const { log, committed, options } = (this.#deps = deps);
    const emptied = (entry: Entry): Entry => {
      if (log.control.featureLevel < TOPICS_LEVEL) return entry;
      return withoutRemoved(
        entry,
        isRemovedIn({ topics: committed.table, lowestOffset: log.lowestOffset }),
      );
    };
    const fetcher = (this.#fetcher = new Fetcher(options, emptied));
    this.#loops = { evict: this.#loopOf("evict"), fetch: this.#loopOf("fetch") };
    const fetchBack = (): Promise<unknown> =>
      this.#moveNow("fetch").catch((error: unknown) => this.#report(error));
    const spansOf = readNewest.bind(undefined, options.disk);
    const { clock, observer } = options;
    this.#lost = new LostSegments({ ...deps, fetcher, clock, observer });
    const logStartIndex = (): number => log.control.logStart.index;
    const reads = new ColdReads({ ...deps, fetcher, logStartIndex, spansOf, fetchBack, clock });
    this.reader = deps.reader.withCold(reads);
    this.finder = deps.finder.withCold(reads);
    this.#moves = new Moves({ ...deps, fetcher, finder: this.finder, withoutRemoved: emptied });
  }

  start({ source, localBytes, held }: TieringOptions): void {
    if (held !== undefined) this.#fetcher.held = held;
    this.#source = source;
    this.#fetcher.source = { read: (...request) => this.#lost.read(source, ...request) };
    this.#localBytes = localBytes;
    this.#loops.fetch.start(limits.tieringStepMs);
    if (localBytes > 0) this.#loops.evict.start(limits.tieringStepMs);
  }

  /** Names the source of entries that the archive has lost. */
  copyLostFrom(others: OtherReplicas): void {
    this.#lost.others = others;
    // Reads during the start could not ask them.
    this.#fetcher.forgetLost(0, Infinity);
    // A new server is not ready until the archive has answered.
    void this.#pollLosses();
  }

  get hasArchive(): boolean {
    return this.#source !== undefined;
  }

  /** See `LostSegments.awaitsOthers`. */
  get awaitsOthers(): boolean {
    return this.#lost.awaitsOthers;
  }

  /** Notes that a replica has missed this entry in the archive, so that the archive's writer checks its pack. */
  doubt(index: number): void {
    if (this.#doubted.size < limits.doubtedEntriesMax) this.#doubted.add(index);
  }

  /** Returns these entries once. */
  takeDoubted(): number[] {
    const indexes = [...this.#doubted];
    this.#doubted.clear();
    return indexes;
  }

  get status(): TieringStatus {
    const sizes = { localBytes: 0, indexBytes: 0, coldBytes: 0, coldSegments: 0, lostSegments: 0 };
    const startIndex = this.#deps.log.control.logStart.index;
    for (const segment of this.#deps.segments.all) {
      const { cold, sizeBytes } = segment;
      sizes.localBytes += cold?.keptBytes ?? sizeBytes;
      if (cold === undefined) continue;
      sizes.indexBytes += cold.indexBytes;
      sizes.coldBytes += sizeBytes;
      sizes.coldSegments += 1;
      if (segment.end.index > startIndex && this.#isLost(segment)) sizes.lostSegments += 1;
    }
    const limitBytes = this.#localBytes < Infinity ? this.#localBytes : 0;
    return { limitBytes, ...sizes, ...this.#fetcher.totals, evictions: this.#evictions };
  }

  /** The erased ranges whose content may be in the archive of cold segments; at least 1 if a `.kept` file may have some. */
  get pendingErasures(): number {
    const { segments, committed } = this.#deps;
    const { table } = committed;
    if (table.erasures.count === 0 || !segments.hasCold) return 0;
    const isKept = segments.all.some(({ kept }) => kept?.isCurrent(table) === false);
    return table.erasures.all.filter(this.#isInArchive).length || Number(isKept);
  }

  /** Whether any of these entries is in a cold segment. */
  isCold(fromIndex: number, toIndex: number): boolean {
    return this.#deps.segments.all.some(
      ({ isCold, firstIndex, end }) => isCold && firstIndex <= toIndex && fromIndex < end.index,
    );
  }

  /** The first segment from an entry on that is not cold. */
  localFrom(index: number): Pick<Segment, "start" | "topicsBefore"> {
    const { all, active } = this.#deps.segments;
    return all.find(({ isCold, end }) => !isCold && end.index > index) ?? active;
  }

  /** Whether the segment must not be deleted now. */
  isMoving(segment: Segment): boolean {
    return this.#moving.has(segment);
  }

  /** Call this when all segments were replaced. */
  reset(): void {
    this.#moves.findListed();
    if (this.#source !== undefined) this.#loops.fetch.start(limits.tieringStepMs);
  }

  /** Moves one segment now. Returns false if there is nothing to do. */
  async step(): Promise<boolean> {
    await this.#pollErasures();
    await this.#pollLosses();
    return (await this.#moveNow("evict")) || this.#moveNow("fetch");
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#source = undefined;
    this.#fetcher.close();
    await Promise.all([this.#loops.evict.ended, this.#loops.fetch.ended]);
  }

  /** Moves a segment for a caller, after the move that the job's loop may be making. */
  #moveNow(job: Job): Promise<boolean> {
    return this.#loops[job].run(() => this.#moveOne(job));
  }

  /** Returns false if there is nothing to do. */
  async #moveOne(job: Job): Promise<boolean> {
    const source = this.#source;
    // Until `reclaim` has started, uncommitted removals count as committed.
    if (source === undefined || this.#localBytes === Infinity || !this.#deps.reclaim.isStarted)
      return false;
    return job === "evict" ? this.#evictOne(source) : this.#fetchOne(source);
  }

  async #pollErasures(): Promise<void> {
    const { segments, committed, options } = this.#deps;
    const source = this.#source;
    if (source === undefined || options.clock.monotonic() < this.#nextPollAtMs) return;
    if (!segments.hasCold || !committed.table.erasures.all.some(this.#isInArchive)) return;
    this.#nextPollAtMs = Infinity;
    const found = await source.pendingErasures().catch((error: unknown) => this.#report(error));
    this.#isInArchive = found ?? this.#isInArchive;
    this.#nextPollAtMs = options.clock.monotonic() + limits.coldErasuresPollMs;
  }

  async #pollLosses(): Promise<void> {
    const source = this.#source;
    if (source !== undefined)
      await this.#lost.poll(source).catch((error: unknown) => this.#report(error));
  }

  async #evictOne(source: ColdSource): Promise<boolean> {
    const { segments, committed, log, reclaim, options } = this.#deps;
    const { localBytes, indexBytes, coldSegments } = this.status;
    const fits = this.#localBytes === 0 || localBytes + indexBytes <= this.#localBytes;
    if (fits || coldSegments >= limits.coldSegmentsMax) return false;
    const isEvictable = (each: Segment): boolean =>
      !each.isCold &&
      each.end.index <= Math.min(committed.index, log.commitIndex) &&
      lossesIn(each).length === 0 &&
      this.#mayMove(each);
    // The last closed segment stays too: recovery needs it if the active one has a damaged `.side` file.
    for (const segment of segments.all.slice(0, -2).filter(isEvictable)) {
      if (!(await unlessAborted(source.covers(segment.start, segment.end), this.#stop.signal)))
        continue;
      return this.#move(segment, async () => {
        this.#lost.archived(segment);
        await source.setOnlyCopy(true);
        await reclaim.release((each) => each === segment);
        const inflates = localBytes < this.#localBytes * limits.hurriedEvictionRatio;
        await this.#moves.evict(segment, this.#keepsDelayed, inflates);
        this.#evictions += 1;
        options.observer.log("debug", "log.segment-evicted", { file: segment.path("log") });
      });
    }
    return false;
  }

  async #fetchOne(source: ColdSource): Promise<boolean> {
    const { segments, committed } = this.#deps;
    const isOff = this.#localBytes === 0;
    await this.#copyLost(source);
    const stale = segments.all.findLast(
      (each) => each.kept?.isCurrent(committed.table) === false && this.#mayMove(each),
    );
    const wanted = segments.all.findLast(
      (each) =>
        each.isCold && (isOff || each.needsFile) && !this.#isLost(each) && this.#mayFetch(each),
    );
    if (stale !== undefined && wanted?.needsFile !== true) {
      return this.#move(stale, async () => {
        await this.#moves.renewKept(stale, this.#keepsDelayed);
        this.#isListStale ||= stale.kept === undefined;
      });
    }
    if (wanted !== undefined) {
      return this.#move(wanted, async () => {
        await this.#checkRoomForAll(wanted);
        await this.#fetchBack(wanted, source, wanted.cold?.indexBytes === 0);
      });
    }
    if (!this.#isListStale || (isOff && segments.hasCold)) return false;
    await this.#moves.saveList();
    if (isOff) await source.setOnlyCopy(false);
    return (this.#isListStale = false);
  }

  /** Fetches back the segments of which another replica has entries that the archive has lost. */
  async #copyLost(source: ColdSource): Promise<void> {
    const { clock } = this.#deps.options;
    if (clock.monotonic() < this.#nextCopyAtMs) return;
    for (const [segment, lost] of this.#lost.due()) {
      if (this.#localBytes === Infinity || this.#stop.signal.aborted) return;
      if (!this.#mayMove(segment)) continue;
      try {
        if (!(await unlessAborted(this.#lost.mayComplete(segment, lost), this.#stop.signal)))
          continue;
        if (!segment.isCold || !this.#mayFetch(segment)) continue;
        await this.#move(segment, async () => {
          await this.#checkRoom(segment, segment.sizeBytes + this.#spareBytes);
          await this.#fetchBack(segment, source, true);
        });
      } catch (error) {
        this.#nextCopyAtMs = clock.monotonic() + limits.tieringRetryMs;
        this.#report(error);
      }
    }
  }

  async #fetchBack(segment: Segment, source: ColdSource, wasLost: boolean): Promise<void> {
    const { reclaim, options } = this.#deps;
    const { signal } = this.#stop;
    const checkRoom = (): Promise<number> => this.#checkRoom(segment, this.#spareBytes);
    this.#isListStale = true;
    // Records may be erased during the download.
    await this.#moves.fetchBack(segment, { source, checkRoom, signal }).finally(() => {
      if (!segment.isCold) reclaim.lookAgain();
    });
    // Until `head` lists the loss, nothing else keeps the segment from being evicted again.
    const atMs = options.clock.monotonic() + limits.copyKeptMs;
    if (wasLost) this.#retries.set(segment, { atMs, atIndex: Infinity });
    options.observer.log("info", "log.segment-fetched", { file: segment.path("log") });
  }

  /**
   * A forgotten `local-bytes` must not fill the disk and stop the appends. `coldBytes` includes removed
   * records, so a log that seems too large is still fetched until it takes half of its room.
   */
  async #checkRoomForAll(segment: Segment): Promise<void> {
    const roomBytes = await this.#checkRoom(segment, segment.needsFile ? segment.sizeBytes : 0);
    const { coldBytes, localBytes } = this.status;
    if (
      segment.needsFile ||
      roomBytes >= Math.max(segment.sizeBytes, Math.min(coldBytes, localBytes))
    )
      return;
    const message = `the disk has no room for the ${coldBytes} bytes that are only in the archive: set --local-bytes, or use a larger disk`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message);
  }

  /** Returns the free bytes above the reserve. */
  async #checkRoom(segment: Segment, bytes: number): Promise<number> {
    const { space } = this.#deps;
    await space.refresh();
    const roomBytes = Math.max(0, space.freeBytes - space.reserveBytes);
    if (roomBytes >= bytes) return roomBytes;
    const message = `fetching ${segment.path("log")} needs ${bytes} free bytes above the reserve: free some space`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message);
  }

  get #spareBytes(): number {
    return limits.spareSegmentsMin * this.#deps.options.segmentBytesMax;
  }

  get #keepsDelayed(): boolean {
    const bytes = this.#deps.segments.all.reduce(
      (sum, { cold }) => sum + (cold?.keptBytes ?? 0),
      0,
    );
    return bytes < this.#localBytes * limits.keptDelayedShareMax;
  }

  #isLost({ firstIndex, end }: Segment): boolean {
    return this.#fetcher.lostEnd(firstIndex, end.index) !== undefined;
  }

  #mayFetch(segment: Segment): boolean {
    const { segments, log } = this.#deps;
    const { end } = segment;
    // The fetched file can be larger, and recovery would then delete an empty active segment after it.
    const hasSequel = end.index < segments.active.firstIndex || segments.active.sizeBytes > 0;
    return end.index > log.control.logStart.index && hasSequel && this.#mayMove(segment);
  }

  #mayMove(segment: Segment): boolean {
    const { options, committed } = this.#deps;
    const retry = this.#retries.get(segment);
    const isDue =
      retry === undefined ||
      retry.atMs <= options.clock.monotonic() ||
      retry.atIndex <= committed.index;
    return isDue && !this.#moving.has(segment);
  }

  async #move(segment: Segment, work: () => Promise<void>): Promise<true> {
    const { options, sync, space } = this.#deps;
    this.#moving.add(segment);
    try {
      // Removals are final only when they are durable.
      if (!options.fsync) await sync();
      await work();
      await space.refresh();
      return true;
    } catch (error) {
      // A new server can be elected as soon as it has caught up, and then needs its `.kept` files.
      const removalIndex = hasCode(error, "UNAVAILABLE")
        ? error.details["removal_index"]
        : undefined;
      const atMs = options.clock.monotonic() + limits.tieringRetryMs;
      this.#retries.set(segment, { atMs, atIndex: Number(removalIndex ?? Infinity) });
      throw error;
    } finally {
      this.#moving.delete(segment);
    }
  }

  /** A step moves at most one segment, so that a read that needs a segment back waits for only one other move. */
  #loopOf(job: Job): BackgroundLoop {
    const { segments, options } = this.#deps;
    let hasMoved = false;
    const step = async (): Promise<number> => {
      // Once after each pause, not between the moves of a series.
      if (!hasMoved) {
        this.#fetcher.tidy(segments.first.firstIndex);
        void this.#pollErasures();
        void this.#pollLosses();
      }
      hasMoved = (await this.#moveOne(job).catch((error: unknown) => this.#report(error))) ?? false;
      if (hasMoved) return 0;
      if (this.#localBytes > 0 || this.#isListStale || segments.hasCold)
        return limits.tieringStepMs;
      this.#fetcher.clear();
      return Infinity;
    };
    const { signal } = this.#stop;
    return new BackgroundLoop({ name: `tiering.${job}`, clock: options.clock, signal, step });
  }

  #report(error: unknown): undefined {
    const { options, onFailed } = this.#deps;
    if (this.#stop.signal.aborted) return;
    if (hasCode(error, "STORAGE_FAILED")) {
      this.#localBytes = Infinity;
      onFailed(error);
      return;
    }
    if (!(error instanceof ProglogError) && !isDiskError(error)) throw error;
    if (options.clock.monotonic() - this.#reportedAtMs >= limits.tieringReportMs) {
      this.#reportedAtMs = options.clock.monotonic();
      options.observer.log("warn", "log.tiering-failed", { reason: errorText(error) });
    }
  }
}
