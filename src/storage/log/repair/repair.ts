/**
 * The repair of a log on its disk. Entries that were durable can be damaged later, by a bad sector for
 * example. A repair writes a second file for the segment, with the intact bytes of the first and the lost
 * entries from another copy of the log, and renames it over the first. `cluster/replica` decides when
 * to repair and which copy to ask.
 *
 * ## States of a segment
 *
 * ```text
 *  intact ──► damaged, unknown ──► damaged, known ──► copying ──► checked ──► installed (intact)
 *                    ▲        a scan     ▲       `run`   │   fsync,   │    rename,
 *                    │        finds it   └── any error ──┴── scan ────┘    fsync of the directory
 *                    └── a restart, from any state before "installed"
 * ```
 *
 * A scan is a read, the scrub, a rewrite, `verify`, or recovery at startup. Known damage is kept only in memory
 * (`Segment.damage`).
 *
 * A sealed segment is repaired concurrently with appends. The active one is also copied concurrently, but is checked
 * and installed while nothing is appended: the copy must have the last entry, and the appender must continue in the new
 * file.
 *
 * ## Invariants
 *
 * - **A repair loses no intact entry up to `keepIndex`.** The old file is only read. The new one gets its
 *   name after an fsync, and after a scan that has found no damage, the expected last entry, and every live record.
 * - **Received entries fill the gap exactly.** Each must continue the one before it, and the last must end at the
 *   offset where the intact entries continue (`Rebuild`). That they are the same entries follows from Raft: the source
 *   returns only committed ones, and all replicas have the same entry at an index.
 * - **Skip entries fill a gap only if the lost entries never need to be replayed.** The source sends skip entries if it
 *   has merged that range. They are accepted for a sealed segment that is already applied, because the next `.side`
 *   file stores the resulting state. That file is first marked as following a sparse segment, so that recovery never
 *   replays the segment (`sparse/merge.ts`). For other segments, `cluster/replica/repair.ts` decides what to do.
 * - **A needed entry never waits for a deleted one.** Segment boundaries differ between replicas, so all others may
 *   have deleted the entries that this log still has below its start. If the source lacks them, they stay damaged
 *   (`hiddenDamage`), and the rest of the segment is repaired.
 * - **The repair owns the segment** (`segment/owners.ts`). So it never installs a copy that would bring truncated
 *   entries back or undo a rewrite, and its rename never creates a file for a segment that retention has deleted.
 * - **State that was computed without the lost entries is never persisted** while other replicas can supply them
 *   (`AppendedState.awaitsRepair`). Replaying the repaired active segment therefore gives the correct state.
 * - **The topic table reflects the repaired entries.** If recovery skips damaged entries, the table is wrong, and
 *   `CommittedTopics.lacksEntries` is true. A repair rebuilds the table (`CommittedState`).
 *
 * ## A worked failure
 *
 * The active segment of a follower has the entries 101 to 140, and the commit index is 130. The power
 * fails, and the 4,096 bytes with the entries 117 and 118 are destroyed. Entry 118 deleted a topic.
 *
 * 1. Recovery scans the segment. A later fence says that 117 and 118 were durable, so they are damage and not an
 *    incomplete write. They are skipped: the topic still exists, and `lacksEntries` is true.
 * 2. The replica is marked as damaged, and calls `run` with a `keepIndex` of 130.
 * 3. `Rebuild` copies the entries 101 to 116 to a temporary file, and gets 117 and 118 from the leader.
 *    They take 3,968 bytes, so two fences of 64 bytes fill the gap. It then copies 119 to 140.
 * 4. The power fails again. The next start deletes the `.tmp` file, and repeats steps 1 to 3.
 * 5. While nothing is appended, the copy is fsynced, scanned and renamed, and the directory is fsynced.
 * 6. The appender opens the new file, and the state is replayed from the `.side` file. The committed topics
 *    are read again up to entry 130. The topic is deleted, and `lacksEntries` is false.
 *
 * If entry 135 were damaged too, the copy would end with 134. Entries above `keepIndex` may be
 * uncommitted, so no source would return them. The leader sends its own entries from 135 on.
 *
 * ## After a crash
 *
 * No file records that a repair is running, and recovery never resumes one.
 *
 * | last step before the crash              | what the next start finds                                        |
 * | --------------------------------------- | ---------------------------------------------------------------- |
 * | the copy is written, partly or wholly   | The damaged file. It deletes the copy, like every `.tmp` file.   |
 * | the synced mark is lowered (only if the | The same. The mark is only a lower bound of what was durable,    |
 * | copy of the active segment ends early)  | and requests no truncation.                                      |
 * | the next `.side` file is replaced (only | The same. The segment counts as sparse, which only forbids its   |
 * | if the copy has skips)                  | replay. `cold.list` can still have the old head.                 |
 * | the index files are deleted             | The same. Indexes are rebuilt by a scan when they are needed.    |
 * | the copy is renamed                     | The repaired file; after a power failure, perhaps the damaged one. |
 * | the directory is fsynced                | The repaired file. All later steps change only memory.           |
 *
 * If the damaged file is there, its damage must be found again. Recovery scans the active segment unless the log was
 * closed cleanly. Damage in a sealed segment is found by the next scan that reaches it.
 */
import type { Entry } from "#base";
import { durably } from "../disk/disk-errors.ts";
import type { DamagedRange } from "../format/entry.ts";
import { type StateFile, syncedMarkAt } from "../format/state-file.ts";
import { type LogParts, skippableFor } from "../parts.ts";
import type { TailCache } from "../read/tail-cache.ts";
import type { Reclaim } from "../reclaim/reclaim.ts";
import type { AppendedState } from "../recovery/appended-state.ts";
import type { CommittedState } from "../recovery/committed-state.ts";
import type { RecoveryReport } from "../recovery/recovery.ts";
import { lossesBefore, lossesIn, rangeWithoutEntries, verifyFile } from "../segment/damage.ts";
import { type Owner } from "../segment/owners.ts";
import { readableIn } from "../segment/readable-entries.ts";
import { retryAfterEdits, SegmentChanged } from "../segment/segment-changed.ts";
import { damagedFile, readReplaceable } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import { markAsFollowingSparse } from "../sparse/install.ts";
import { loseSkips } from "../sparse/lose-skips.ts";
import type { MergedTiering } from "../sparse/merge.ts";
import { type EntrySource, Rebuild, type RebuildOptions } from "./rebuild.ts";

/** Runs `work` once all earlier operations on the active segment have finished, and blocks appends until it ends. */
export type Exclusively = (work: () => Promise<void>) => Promise<void>;

/** Runs `work` without blocking appends. This is safe only if the caller does not append during the repair. */
const runImmediately: Exclusively = (work) => work();

export interface LogRepairDeps extends LogParts {
  readonly recovery: RecoveryReport;
  readonly stateFile: Pick<StateFile, "lowerMark">;
  readonly tail: Pick<TailCache, "clear">;
  readonly appended: Pick<AppendedState, "wholeTopics">;
  readonly tiering: Pick<MergedTiering, "listWithout">;
  readonly committedState: CommittedState;
  readonly reclaim: Pick<Reclaim, "lookAgain" | "orphanedSegment">;
}

/** `log.repairs`: the known damage of a log, and its repair. */
export class LogRepair {
  /** The findings of the recovery that opened the log. */
  readonly recovery: RecoveryReport;
  readonly #deps: LogRepairDeps;

  constructor(deps: LogRepairDeps) {
    this.recovery = deps.recovery;
    this.#deps = deps;
  }

  /** Known damage that is not repaired yet, oldest first. */
  get damage(): readonly DamagedRange[] {
    const { segments, start } = this.#deps;
    const { all, active } = segments;
    return all.flatMap((each) => lossesIn(each, each === active ? 0 : start.index));
  }

  /**
   * The damaged ranges of the active segment. If recovery or a replay had to skip them, the state that is derived from
   * the log (`SideState`) does not reflect their entries.
   */
  get tailDamage(): readonly DamagedRange[] {
    return lossesIn(this.#deps.segments.active);
  }

  /**
   * The damaged ranges below the log start. Clients never read these entries, but the damage affects a server that
   * joins the cluster, because that server copies whole segments.
   */
  get hiddenDamage(): readonly DamagedRange[] {
    const { segments, start } = this.#deps;
    return segments.sealed.flatMap((each) => lossesBefore(each, start.index));
  }

  /**
   * The first damaged range of each segment that `run` can repair, oldest first. Segments that are damaged only before
   * the log start come last, because no reader is affected.
   */
  get targets(): readonly DamagedRange[] {
    const firsts = new Map<Segment | undefined, DamagedRange>();
    for (const range of [...this.damage, ...this.hiddenDamage]) {
      const segment = this.#deps.segments.forIndex(range.fromIndex);
      if (!firsts.has(segment)) firsts.set(segment, range);
    }
    return [...firsts.values()];
  }

  /** The files with known damage, oldest first. */
  get damagedFiles(): string[] {
    return this.#deps.segments.all.flatMap((segment) => [
      ...(segment.sideFault === "damaged" ? [segment.path("side")] : []),
      ...(lossesIn(segment).length > 0 ? [segment.path("log")] : []),
    ]);
  }

  /**
   * The path of a segment with intact records whose topic, partition or producer was created by a lost entry. See
   * `incomplete-topics.ts`.
   */
  get orphanedFile(): string | undefined {
    return this.#deps.reclaim.orphanedSegment?.path("log");
  }

  /**
   * Returns what must happen before a repair may fill a damaged range with skip entries, which cannot be replayed.
   *
   * - `nothing`: the segment is sealed and applied, so it needs no replay.
   * - `end`: the segment is active, but its entries were applied before they were damaged. Seal it with `endSegment`.
   * - `commit`: the segment's entries must be applied first, which may require the lost entries themselves.
   */
  awaitedForSkips({ fromIndex }: DamagedRange): "nothing" | "end" | "commit" {
    const { segments, committed, appended } = this.#deps;
    const segment = segments.forIndex(fromIndex) ?? segments.first;
    if (segment === segments.active) return appended.wholeTopics === undefined ? "commit" : "end";
    return segment.end.index <= committed.index + 1 ? "nothing" : "commit";
  }

  /**
   * The first entry of a target that a source must have. That is the log start if it lies inside the range, unless the
   * segment may still be replayed.
   */
  firstNeededIndexOf(range: DamagedRange): number {
    return Math.max(range.fromIndex, this.#neededIndexFor(range));
  }

  /** A repair of `hiddenDamage` needs every entry, or it would achieve nothing. */
  #neededIndexFor(range: DamagedRange): number {
    const { index } = this.#deps.start;
    return range.toIndex >= index && this.awaitedForSkips(range) === "nothing" ? index : 0;
  }

  /**
   * Seals the active segment, provided that its entries were applied before they were damaged. The next `.side` file
   * then stores their effects, so they never need to be replayed.
   */
  async endSegment(): Promise<void> {
    const { appended, appender } = this.#deps;
    if (appended.wholeTopics !== undefined) await appender.endSegment();
  }

  /**
   * Prepares the log for disaster recovery, in which it continues after `lastIndex` without the other replicas.
   *
   * A skip entry replaces records that a later entry removed. If that later entry is beyond `lastIndex`, this log will
   * never receive it, so this method marks the skip entry as lost data. See `loseSkips`.
   */
  async loseSkipsThatNeedMore(lastIndex: number): Promise<void> {
    const { options, segments, editor } = this.#deps;
    await editor.apply({ kind: "repair" }, async (swap) => {
      for (const segment of segments.sealed) {
        if (segment.isCold || !segments.isSparse(segment)) continue;
        const { requiredCommitIndex } = await segment.abortedRanges();
        if (requiredCommitIndex > lastIndex) await loseSkips(options, segment, lastIndex, swap);
      }
    });
  }

  /**
   * Verifies all frames, sorted chunks and `.side` files on the disk, without rate limiting. Records any damage in the
   * affected `Segment`, and returns the damaged ranges by file path.
   */
  async verify(signal?: AbortSignal): Promise<Map<string, readonly DamagedRange[]>> {
    const { options, segments } = this.#deps;
    const damaged = new Map<string, readonly DamagedRange[]>();
    // Iterate by entry index rather than over a list of segments, because segments can be replaced concurrently.
    // Verification can then retry at the same index instead of starting over.
    const verifyAt = async (index: number): Promise<number> => {
      const segment = segments.forIndex(index) ?? segments.first;
      await segment.readSide();
      if (segment.sideFault === "damaged") {
        const bytes = await readReplaceable(options.disk, segment.path("side"));
        damaged.set(segment.path("side"), [rangeWithoutEntries(segment, 0, bytes?.length ?? 0)]);
      }
      const ranges = segment.isCold ? [] : await verifyFile(segment, signal);
      if (ranges.length > 0) damaged.set(segment.path("log"), ranges);
      return segment === segments.active ? Infinity : segment.end.index;
    };
    for (let index = 0, last = segments.active.firstIndex; index <= last;) {
      index = await retryAfterEdits(() => verifyAt(index));
    }
    return damaged;
  }

  /**
   * Yields what clients can read in the local segment with the entry `index`, beginning with that entry. See
   * `readableIn`, which also explains the result. Returns the index after the segment.
   */
  async *readableFrom(index: number, signal: AbortSignal): AsyncGenerator<Entry[], number> {
    const segment = this.#deps.segments.forIndex(index) as Segment;
    for await (const entries of readableIn(segment, signal)) {
      yield entries.filter((entry) => entry.index >= index);
    }
    return segment.end.index;
  }

  /**
   * Repairs one segment with entries from `source`. `fromIndex` selects a range from `targets`, by default the first.
   * Returns false if there is no such range. The active segment is truncated at its first damaged entry above
   * `keepIndex`. Only one call may run at a time.
   *
   * Throws `DATA_LOSS` if the received entries do not match the damaged range, and `UNAVAILABLE` if the log was
   * truncated or rolled meanwhile. Errors from `source` are rethrown. In all these cases the log is unchanged.
   */
  async run(
    source: EntrySource,
    keepIndex: number,
    exclusively: Exclusively = runImmediately,
    fromIndex?: number,
  ): Promise<boolean> {
    const { segments, owners } = this.#deps;
    const first = this.targets.find(
      (range) => fromIndex === undefined || range.fromIndex === fromIndex,
    );
    const segment = first && segments.all.find(({ damage }) => damage.includes(first));
    if (segment === undefined) return false;
    const repair = (owner: Owner): Promise<void> =>
      this.#repair(segment, first as DamagedRange, { source, keepIndex, owner }, exclusively);
    if ((await owners.own([segment], "repair", repair, () => !segment.isCold)) === "unavailable") {
      throw new SegmentChanged();
    }
    return true;
  }

  async #repair(
    segment: Segment,
    first: DamagedRange,
    { source, keepIndex, owner }: Required<Pick<RebuildOptions, "source" | "keepIndex" | "owner">>,
    exclusively: Exclusively,
  ): Promise<void> {
    const { options, segments, editor, appender, committed, committedState, reclaim } = this.#deps;
    const sealed = segment !== segments.active;
    const takesSkips = this.awaitedForSkips(first) === "nothing";
    const knowsRemovals = !committed.table.isIncomplete && !committed.awaitsEntries;
    const dropsRemoved = takesSkips && knowsRemovals && segments.isSparse(segment);
    const repaired: Entry[] = [];
    const common = { options, committed, owner, source, sealed, takesSkips };
    const rebuild = await Rebuild.prepare(segment, {
      ...common,
      // Never truncate a sealed segment, because that would leave a gap before the next segment.
      keepIndex: sealed ? Number.MAX_SAFE_INTEGER : keepIndex,
      neededIndex: this.#neededIndexFor(first),
      removed: dropsRemoved ? skippableFor(this.#deps) : undefined,
      // Keep the received entries in memory only if they are needed to complete the committed topic table. They are not
      // needed if the segment is already applied (`takesSkips`). Keeping them could then use a lot of memory, because
      // the source may send a huge number of entries in place of one damaged skip entry.
      kept: committed.awaitsEntries && !takesSkips ? repaired : undefined,
    });
    try {
      if (sealed) {
        const file = await rebuild.complete();
        // Update the topic table before installing the file. The replica can commit these entries as soon as it can
        // read them, and readers must then find them in the topics.
        await committedState.completeTopics(repaired);
        await editor.apply({ kind: "repair", expects: owner }, async (swap) => {
          if (rebuild.hasSkips) await this.#markAsSparse(segment);
          await file.install(swap);
        });
        // The source may have sent records that are already removed or erased, so check for reclaimable space again.
        reclaim.lookAgain();
      } else {
        await exclusively(() => appender.exclusively(() => this.#installActive(owner, rebuild)));
      }
      await this.#raiseStart();
    } catch (error) {
      await rebuild.drop();
      throw error;
    }
  }

  async #markAsSparse(segment: Segment): Promise<void> {
    const { options, segments, tiering } = this.#deps;
    const next = segments.after(segment) as Segment;
    if (!(await markAsFollowingSparse(options, next, tiering))) {
      throw damagedFile(next.path("side"), "is damaged");
    }
  }

  async #installActive(owner: Owner, rebuild: Rebuild): Promise<void> {
    const { segments, editor, stateFile, tail, appender, committedState } = this.#deps;
    const { active } = segments;
    // Check for a roll explicitly: it changes no file of the segment, so it does not cancel this task.
    if (active !== owner.segments[0]) throw new SegmentChanged();
    const file = await rebuild.complete();
    await editor.apply({ kind: "repair", expects: owner }, async (swap) => {
      // Lower the synced mark before installing the shorter file. If the log ended before the mark after a crash,
      // recovery would report the truncated entries as damage.
      if (rebuild.cut !== undefined) {
        const mark = syncedMarkAt(rebuild.cut, active.firstIndex, 0);
        await durably(stateFile.lowerMark({ ...mark, cutting: false }));
      }
      await file.install(swap, async () => {
        active.shrink(file.result.endPosition, file.result.cursor);
        tail.clear();
        await appender.restart();
        // Rebuild the committed topic table, because the repaired entries may affect it.
        await committedState.restoreTopics(appender.commitIndex);
      });
    });
  }

  /** Recomputes the log start after a repair, because one of the repaired entries may advance it. */
  async #raiseStart(): Promise<void> {
    const { committedState, appender, start } = this.#deps;
    const logStart = await retryAfterEdits(() => committedState.logStartAsOf(appender.commitIndex));
    if (logStart !== undefined) start.raiseTo(logStart);
  }
}
