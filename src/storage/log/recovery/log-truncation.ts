import { join } from "node:path";
import { assert, hasCode, SPARSE_LEVEL } from "#base";
import { stageCold } from "../cold/join-segments.ts";
import type { ColdPacks } from "../cold/source.ts";
import { diskFull, durably, isDiskFull } from "../disk/disk-errors.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { decodeSide, encodeSide, type PrefixMarker } from "../format/side-file.ts";
import { type StateFile, syncedMarkAt } from "../format/state-file.ts";
import type { LogParts } from "../parts.ts";
import type { TailCache } from "../read/tail-cache.ts";
import type { Reclaim } from "../reclaim/reclaim.ts";
import { lossesIn } from "../segment/damage.ts";
import { SegmentChanged } from "../segment/segment-changed.ts";
import type { EditKind, RunSwap } from "../segment/segment-editor.ts";
import { damagedFile, DELETIONS_FILE, readWhole, unlinkIfThere } from "../segment/segment-files.ts";
import { closingSide } from "../segment/closing-side.ts";
import { emptySegment, Segment } from "../segment/segment.ts";
import { commitInstallation, finishInstallation } from "../sparse/install.ts";
import { type CheckedSparseSnapshot, SparseSnapshot } from "../sparse/sparse-snapshot.ts";
import type { Tiering } from "../tiering/tiering.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import type { AppendedState } from "./appended-state.ts";
import { lastLogStart } from "./history.ts";
import {
  commitMarker,
  finishInstall,
  forgetPredecessor,
  truncateFile,
  unsort,
  writeBeforeCut,
} from "./truncation-steps.ts";

export interface LogTruncationDeps extends LogParts {
  readonly stateFile: StateFile;
  readonly tail: TailCache;
  readonly appendedTopics: TopicTable;
  readonly tiering: Pick<Tiering, "reset">;
  readonly appended: Pick<AppendedState, "awaitsRepair">;
  readonly reclaim: Pick<Reclaim, "lookAgain">;
}

/**
 * `log.truncation`: removes the newest entries, replaces them with a sparse snapshot, or replaces all entries. Each
 * operation changes several files, so it first stores its intent. After a crash, the next start completes it
 * (`truncation-steps.ts`, `sparse/install.ts`).
 */
export class LogTruncation {
  readonly #deps: LogTruncationDeps;

  constructor(deps: LogTruncationDeps) {
    this.#deps = deps;
  }

  /**
   * Whether a truncation is in progress. This includes discarding unsynced entries after a write has failed on a full
   * disk. Until the truncation ends, `Log.topics` and all other state derived from the entries are incomplete.
   */
  get isRunning(): boolean {
    return this.#deps.appender.isTruncating;
  }

  /**
   * Removes the entries at and after `fromIndex`, which must all be uncommitted. `onTruncated` runs before any reader
   * sees the new end of the log, and may append entries.
   */
  async removeFrom(fromIndex: number, onTruncated?: () => void): Promise<void> {
    const { appender, segments } = this.#deps;
    assert(fromIndex > appender.commitIndex, "committed entries are never truncated");
    assert(fromIndex >= segments.first.firstIndex, "a truncation starts inside the log");
    await this.#edit("truncation", async (swap) => {
      if (fromIndex <= appender.lastIndex) await this.#cut(swap, fromIndex, onTruncated);
    });
  }

  /**
   * Truncates the log at the first damaged entry of the segment that contains `fromIndex`, even if that removes
   * committed entries. Call this only for a segment that has not been applied yet.
   *
   * The caller must first durably mark the replica as `damaged`. The mark keeps the replica from influencing the
   * cluster until it has received the truncated entries again.
   */
  async giveUpFrom(fromIndex: number): Promise<void> {
    await this.#edit("truncation", async (swap) => {
      const segment = this.#deps.segments.forIndex(fromIndex);
      // Truncate at the segment's first damaged entry, even if that is before `fromIndex`. The remaining entries are
      // replayed afterwards to recompute the state, so all of them must be intact.
      const [first] = segment === undefined ? [] : lossesIn(segment);
      if (first !== undefined) await this.#cut(swap, first.fromIndex);
    });
  }

  /**
   * Replaces the whole log with a Raft snapshot (`PrefixMarker`). The next entry gets the index `marker.firstIndex`.
   */
  async reset(marker: PrefixMarker): Promise<void> {
    await this.#edit("marker", (swap) => this.#replaceAll(swap, marker));
  }

  /**
   * Like `reset`, but the entries before the snapshot stay readable from the archive: each of the consecutive `packs`
   * becomes a cold segment. The log must be empty.
   */
  async resetCold(packs: ColdPacks, marker: PrefixMarker): Promise<void> {
    const { options, segments, appender } = this.#deps;
    assert(appender.lastIndex === 0, "only an empty log gets cold segments");
    const { salt } = segments.active.head;
    const cold = await stageCold(options, packs, { installIndex: marker.firstIndex, salt });
    await this.#edit("marker", (swap) => this.#replaceAll(swap, marker, cold));
    // Mark the whole log as committed, because the archive only ever stores committed entries.
    appender.setCommitIndex(appender.lastIndex);
  }

  /**
   * Starts writing a sparse snapshot that will replace the log from `fromIndex` on. All entries before `fromIndex` must
   * already be written. The log's entries do not change until `installSparseSnapshot`. Only one sparse snapshot is
   * written at a time.
   */
  async beginSparseSnapshot(fromIndex: number): Promise<SparseSnapshot> {
    const { appender, appended } = this.#deps;
    // Seal the active segment, so that the sparse snapshot does not have to copy it.
    if (fromIndex === appender.lastIndex + 1 && !appended.awaitsRepair) await appender.endSegment();
    return SparseSnapshot.begin(this.#deps, fromIndex);
  }

  /**
   * Replaces the end of the log with a finished sparse snapshot, and commits the snapshot's entries. New entries are
   * then appended after the snapshot. If this throws `UNAVAILABLE` or `RESOURCE_EXHAUSTED`, the log is unchanged.
   */
  async installSparseSnapshot(snapshot: SparseSnapshot): Promise<void> {
    const { segments, appender, reclaim } = this.#deps;
    const { replaced, sideAfter } = snapshot.checked;
    assert(sideAfter.firstIndex > appender.commitIndex, "committed entries are never truncated");
    await this.#edit("piece", async (swap) => {
      if (!segments.has(replaced) || replaced.isCold) throw new SegmentChanged();
      await this.#replaceEnd(swap, snapshot.checked);
    });
    // The snapshot may contain records that are already removed or erased. Discard the cached search results, so that
    // `Reclaim` finds those records and drops them.
    reclaim.lookAgain();
  }

  /**
   * Saves the log's current state to a file, and returns that state. Truncating an entry that deleted records would
   * undo the deletion. Call this before such a truncation, and afterwards use `formerState` to reapply the deletions.
   * Throws `RESOURCE_EXHAUSTED` if the disk is full.
   */
  async saveDeletions(): Promise<PrefixMarker> {
    const { options, segments, appender } = this.#deps;
    // Sync the entries first, so that the file cannot survive a crash that loses the entries it describes.
    if (!options.fsync) await appender.syncWritten();
    const side = closingSide(options, segments.active, appender);
    await writeBeforeCut(options.disk, options.directory, this.#deletionsPath, encodeSide(side));
    return side;
  }

  /**
   * Returns the state that `saveDeletions` stored, or undefined if no deletions are waiting to be reapplied. Throws if
   * the file is damaged, because there is no other record of those deletions.
   */
  async formerState(): Promise<PrefixMarker | undefined> {
    const bytes = await readWhole(this.#deps.options.disk, this.#deletionsPath);
    const side = bytes && decodeSide(bytes);
    if (bytes === undefined || side !== undefined) return side;
    const advice = "delete the file, reopen the log, and repeat your latest deletions and erasures";
    throw damagedFile(
      this.#deletionsPath,
      `is damaged, so deleted records may reappear: ${advice}`,
    );
  }

  /**
   * Deletes the file that `saveDeletions` wrote. Call this once the saved deletions have been appended again and
   * synced, before appending anything else.
   */
  async forgetDeletions(): Promise<void> {
    const { disk, directory, fsync } = this.#deps.options;
    if (!fsync) await this.#deps.appender.syncWritten();
    await unlinkIfThere(disk, this.#deletionsPath);
    await durably(disk.syncDirectory(directory));
  }

  get #deletionsPath(): string {
    return join(this.#deps.options.directory, DELETIONS_FILE);
  }

  /**
   * Runs a truncation while appends are blocked. Raft cannot continue if a truncation fails, so errors are fatal for
   * the log. The exceptions are a full disk and a concurrent segment change, after which the caller can retry.
   */
  async #edit(kind: EditKind, work: (swap: RunSwap) => Promise<void>): Promise<void> {
    const { appender, editor } = this.#deps;
    try {
      await appender.exclusively(() => editor.apply({ kind }, work));
    } catch (error) {
      if (hasCode(error, "RESOURCE_EXHAUSTED") || error instanceof SegmentChanged) throw error;
      throw appender.fail("truncating the log failed", error);
    }
  }

  async #cut(swap: RunSwap, fromIndex: number, onTruncated?: () => void): Promise<void> {
    const { options, stateFile, segments, owners, appender, tail, start } = this.#deps;
    const { disk, directory } = options;
    const { first } = segments;
    // This writes a new `.side` file, which fails on a full disk. Do it first, while the log is still unchanged.
    if (!(await forgetPredecessor(options, first))) {
      const { index = 0 } = (await lastLogStart(segments, fromIndex - 1)) ?? {};
      if (index < first.firstIndex) throw damagedFile(first.path("side"), "cannot be read");
    }
    const segment = segments.forIndex(fromIndex) as Segment;
    const inputs = segments.from(segment);
    const { position, before } = await segment.positionBefore(fromIndex);
    const indexes = await segment.loadIndexes(appender.control.featureLevel);
    const finding = segment.sortedFile();
    if ((finding instanceof Promise ? await finding : finding) !== undefined) {
      await unsort(options, segment, { indexes, keptBytes: position }, swap);
    }
    // Sync first, because the synced mark promises that all entries before it are durable.
    if (!options.fsync) await appender.syncWritten();
    const steps = async (): Promise<void> => {
      // Lower the synced mark (the durable end of the log, stored in `raft.state`) before changing any segment file. If
      // the log ended before the mark after a crash, recovery would report the truncated entries as damage.
      const mark = syncedMarkAt(before, segment.firstIndex, position);
      await durably(stateFile.lowerMark({ ...mark, cutting: true }));
      // Delete the segments newest first, each one durably, so that a power failure cannot leave a gap.
      for (const later of inputs.slice(1).reverse()) {
        await later.removeEntries();
        await later.removeOtherFiles();
      }
      await truncateFile(disk, segment.path("log"), position);
      await segment.removeIndexes();
      await durably(disk.syncDirectory(directory));
      // Clear the `cutting` flag before anything is appended. If recovery found the flag still set, it would repeat the
      // truncation and delete the new entries.
      await durably(stateFile.lowerMark({ ...mark, cutting: false }));
    };
    const publish = (): Promise<void> => {
      segment.useIndexes(indexes);
      segment.shrink(position, before);
      return appender.restart(() => {
        // Cancel background tasks on earlier segments too. The truncation may have undone a removal, so their
        // unfinished files could be missing records that are live again.
        owners.cancel();
        tail.cut(fromIndex);
        onTruncated?.();
        start.lowerTo(appender.control.logStart);
      });
    };
    await swap({ inputs, outputs: [segment], steps, publish });
  }

  async #replaceEnd(
    swap: RunSwap,
    { replaced, file, sideAfter }: CheckedSparseSnapshot,
  ): Promise<void> {
    const { options, stateFile, segments, appender, start } = this.#deps;
    const { committed, appendedTopics } = this.#deps;
    const { firstIndex } = replaced;
    const installation = { kind: "piece", firstIndex, endIndex: sideAfter.firstIndex } as const;
    const active = emptySegment(options, sideAfter);
    const staged = new Map([[active.path("side"), encodeSide(sideAfter)]]);
    await commitInstallation(options, installation, file, staged).catch((error: unknown) => {
      throw isDiskFull(error) ? diskFull("cut", error) : error;
    });
    const sparse = new Segment(options, replaced.head, file.sizeBytes, active.start);
    sparse.useFile(file);
    const steps = (): Promise<void> => finishInstallation(options, installation, stateFile);
    const publish = async (): Promise<void> => {
      await sparse.writeIndexes(SPARSE_LEVEL);
      await appender.restart(() => {
        start.apply(sideAfter.logStart);
        committed.restore(appendedTopics.encode(), appender.lastIndex);
        appender.setCommitIndex(appender.lastIndex);
      });
    };
    await swap({ inputs: segments.from(replaced), outputs: [sparse, active], steps, publish });
    // If the server crashes before this write, recovery finds the configuration in the `.side` file.
    const { configuration, configurationIndex } = sideAfter;
    if (
      configuration.voters.length > 0 &&
      configurationIndex >= stateFile.hard.configurationIndex
    ) {
      await durably(stateFile.saveHard({ ...stateFile.hard, configuration, configurationIndex }));
    }
  }

  async #replaceAll(swap: RunSwap, marker: PrefixMarker, cold: ColdRow[] = []): Promise<void> {
    const { options, stateFile, segments, appender, start, tiering } = this.#deps;
    const { committed, appendedTopics } = this.#deps;
    const outputs = await commitMarker(options, stateFile, marker, cold);
    const steps = (): Promise<void> => finishInstall(options, stateFile);
    const publish = (): Promise<void> =>
      appender.restart(() => {
        tiering.reset();
        start.reset(marker);
        committed.restore(appendedTopics.encode(), appender.lastIndex);
      });
    await swap({ inputs: segments.all, outputs, steps, publish });
  }
}
