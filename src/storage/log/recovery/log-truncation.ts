import { join } from "node:path";
import { assert, SPARSE_LEVEL } from "#base";
import { stageCold } from "../cold/join-segments.ts";
import type { ColdPacks } from "../cold/source.ts";
import { diskFull, durably, isDiskFull } from "../disk/disk-errors.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { decodeSide, encodeSide, type PrefixMarker } from "../format/side-file.ts";
import { type StateFile, syncedMarkAt } from "../format/state-file.ts";
import type { LogParts } from "../parts.ts";
import type { TailCache } from "../read/tail-cache.ts";
import type { Reclaim } from "../reclaim/reclaim.ts";
import type { TopicRetention } from "../retention/topic-retention.ts";
import { lossesIn } from "../segment/damage.ts";
import { changedMeanwhile } from "../segment/owners.ts";
import { DELETIONS_FILE, readReplaceable, unlinkIfThere } from "../segment/segment-files.ts";
import { closingSide, emptySegment, Segment } from "../segment/segment.ts";
import { commitInstallation, finishInstallation } from "../sparse/install.ts";
import { type CheckedPiece, Piece } from "../sparse/piece.ts";
import type { Tiering } from "../tiering/tiering.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import type { AppendedState } from "./appended-state.ts";
import { forgetPredecessor, installMarker, writeBeforeCut } from "./truncation-steps.ts";

export interface LogTruncationDeps extends LogParts {
  readonly stateFile: StateFile;
  readonly tail: TailCache;
  readonly appendedTopics: TopicTable;
  readonly topicRetention: Pick<TopicRetention, "forgetFirstNeededIndex">;
  readonly tiering: Pick<Tiering, "reset">;
  readonly appended: Pick<AppendedState, "awaitsRepair">;
  readonly reclaim: Pick<Reclaim, "lookAgain">;
}

/**
 * `log.truncation`: removes the newest entries, replaces them by a piece, or replaces all entries. Each changes several
 * files, so it first stores its intent. After a crash, the next start completes it (`truncation-steps.ts`,
 * `sparse/install.ts`).
 */
export class LogTruncation {
  readonly #deps: LogTruncationDeps;

  constructor(deps: LogTruncationDeps) {
    this.#deps = deps;
  }

  /**
   * Whether entries are being truncated, also because the disk was full. The appended topics and the
   * state above the log are incomplete then.
   */
  get isRunning(): boolean {
    return this.#deps.appender.isTruncating;
  }

  /** Removes all entries from `fromIndex`. None of them may be committed. */
  async removeFrom(fromIndex: number): Promise<void> {
    const { appender, segments } = this.#deps;
    assert(fromIndex > appender.commitIndex, "committed entries are never truncated");
    assert(fromIndex >= segments.first.firstIndex, "a truncation starts inside the log");
    await this.#exclusively(async () => {
      if (fromIndex <= appender.lastIndex) await this.#cut(fromIndex);
    });
  }

  /**
   * Removes all entries from the first damaged one of a segment that is not applied, also committed ones. That is safe
   * only for a replica that is stored as `damaged`: it has no influence until it has them again.
   */
  async giveUpFrom(fromIndex: number): Promise<void> {
    const { segments, owners } = this.#deps;
    await owners.cancel(({ end }) => end.index > fromIndex);
    await this.#exclusively(async () => {
      const segment = segments.forIndex(fromIndex);
      // The state is computed from the rest of the segment, so that must be intact.
      const [first] = segment === undefined ? [] : lossesIn(segment);
      if (first !== undefined) await this.#cut(first.fromIndex);
    });
  }

  /** Replaces the whole log by a prefix marker; the log continues after it. */
  async reset(marker: PrefixMarker): Promise<void> {
    await this.#exclusively(() => this.#replaceAll(marker));
  }

  /** The same for an empty log, with a cold segment for each of the consecutive packs before the marker. */
  async resetCold(packs: ColdPacks, marker: PrefixMarker): Promise<void> {
    const { options, segments, appender } = this.#deps;
    assert(appender.lastIndex === 0, "only an empty log gets cold segments");
    const { salt } = segments.active.head;
    const cold = await stageCold(options, packs, { installIndex: marker.firstIndex, salt });
    await this.#exclusively(() => this.#replaceAll(marker, cold));
    // An archive has only committed entries.
    appender.setCommitIndex(appender.lastIndex);
  }

  /**
   * Begins a piece that continues the entries before `fromIndex`, which must be written. It changes nothing yet.
   * One piece is written at a time.
   */
  async beginPiece(fromIndex: number): Promise<Piece> {
    const { appender, appended } = this.#deps;
    // The piece then need not copy the active segment.
    if (fromIndex === appender.lastIndex + 1 && !appended.awaitsRepair) await appender.endSegment();
    return Piece.begin(this.#deps, fromIndex);
  }

  /**
   * Replaces the end of the log by a finished piece, which is committed then. The log continues after it. After
   * `UNAVAILABLE` or `RESOURCE_EXHAUSTED`, the log is unchanged.
   */
  async installPiece(piece: Piece): Promise<void> {
    const { segments, appender, owners, reclaim } = this.#deps;
    const { replaced, sideAfter } = piece.checked;
    assert(sideAfter.firstIndex > appender.commitIndex, "committed entries are never truncated");
    await owners.cancel(({ firstIndex }) => firstIndex >= replaced.firstIndex);
    const fits = await this.#exclusively(async () => {
      if (!segments.has(replaced) || replaced.isCold) return false;
      await this.#replaceEnd(piece.checked);
      return true;
    });
    if (!fits) throw changedMeanwhile();
    // The source may still have had records that are removed or erased.
    reclaim.lookAgain();
  }

  /**
   * Stores what is deleted, for `formerState`. Call this before a truncation that can remove the
   * entries of deletions. Throws `RESOURCE_EXHAUSTED` if the disk is full.
   */
  async saveDeletions(): Promise<void> {
    const { options, segments, appender } = this.#deps;
    const side = closingSide(options, segments.active, appender);
    await writeBeforeCut(options.disk, options.directory, this.#deletionsPath, side);
  }

  /** The log start and the topics before a truncation whose deletions were not repeated yet. */
  async formerState(): Promise<Pick<PrefixMarker, "logStart" | "state"> | undefined> {
    const bytes = await readReplaceable(this.#deps.options.disk, this.#deletionsPath);
    return bytes && decodeSide(bytes);
  }

  /** Call this when the deletions are repeated and durable, and before anything else is appended. */
  async forgetDeletions(): Promise<void> {
    const { disk, directory } = this.#deps.options;
    await unlinkIfThere(disk, this.#deletionsPath);
    await durably(disk.syncDirectory(directory));
  }

  get #deletionsPath(): string {
    return join(this.#deps.options.directory, DELETIONS_FILE);
  }

  /** Runs while nothing is appended, and no file of a segment is replaced. */
  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    const { appender, owners } = this.#deps;
    return appender.exclusively(() => owners.truncate(work));
  }

  async #cut(fromIndex: number): Promise<void> {
    const { options, stateFile, segments, appender, tail, start } = this.#deps;
    const { disk, directory } = options;
    const syncDirectory = (): Promise<void> => durably(disk.syncDirectory(directory));
    // Done first, because it is the only step that needs disk space.
    await forgetPredecessor(options, segments.first);
    const segment = segments.forIndex(fromIndex) as Segment;
    const { position, before } = await segment.positionBefore(fromIndex);
    // The mark says that all entries before it are durable.
    if (!options.fsync) await durably(appender.file.sync());
    // A start takes a mark above the end of the log for damage, so the mark is lowered before a file changes.
    const mark = syncedMarkAt(before, segment.firstIndex, position);
    await durably(stateFile.lowerMark({ ...mark, cutting: true }));
    // Newest first, each durably. Otherwise a power failure could leave a gap.
    const gone = segments.takeAfter(segment).reverse();
    for (const later of gone) await later.remove(syncDirectory);
    const file = gone.length === 0 ? appender.file : await disk.open(segment.path("log"), "write");
    await segment.loadIndexes(appender.control.featureLevel);
    // Before the file shrinks: a scan that expected the former length would report damage.
    segment.shrink(position, before);
    await file.truncate(position);
    await durably(file.sync());
    await segment.removeIndexes();
    await syncDirectory();
    // Before the next append: at a start, everything after an unfinished truncation is deleted.
    await durably(stateFile.lowerMark({ ...mark, cutting: false }));
    tail.cut(fromIndex);
    await appender.restart(file);
    start.lowerTo(appender.control.logStart);
  }

  async #replaceEnd({ replaced, file, sideAfter }: CheckedPiece): Promise<void> {
    const { options, stateFile, segments, appender, tail, start } = this.#deps;
    const { committed, appendedTopics } = this.#deps;
    const { firstIndex } = replaced;
    const installation = { kind: "piece", firstIndex, endIndex: sideAfter.firstIndex } as const;
    const active = emptySegment(options, sideAfter);
    const staged = new Map([[active.path("side"), encodeSide(sideAfter)]]);
    await commitInstallation(options, installation, file, staged).catch((error: unknown) => {
      throw isDiskFull(error) ? diskFull("cut", error) : error;
    });
    const old = segments.all.slice(segments.all.indexOf(replaced));
    const sparse = new Segment(options, replaced.head, file.sizeBytes, active.start);
    sparse.useIndexes(file.indexes);
    await Segment.replaceAll(old, async () => {
      await finishInstallation(options, installation, stateFile);
      segments.replaceRange(old, [sparse, active]);
    });
    segments.markIndexesUsed(active);
    tail.clear();
    start.apply(sideAfter.logStart);
    await appender.restart(await options.disk.open(active.path("log"), "write"));
    committed.restore(appendedTopics.encode(), appender.lastIndex);
    appender.setCommitIndex(appender.lastIndex);
    await sparse.writeIndexes(SPARSE_LEVEL);
    segments.markIndexesUsed(sparse);
    // After a crash before this, a start finds the configuration in the `.side` file.
    const { configuration, configurationIndex } = sideAfter;
    if (configuration.voters.length > 0 && configurationIndex >= stateFile.hard.configurationIndex)
      await durably(stateFile.saveHard({ ...stateFile.hard, configuration, configurationIndex }));
  }

  async #replaceAll(marker: PrefixMarker, cold: readonly ColdRow[] = []): Promise<void> {
    const { options, stateFile, segments, appender, tail, start, tiering } = this.#deps;
    const { topicRetention, committed, appendedTopics } = this.#deps;
    const installed = await installMarker(options, stateFile, marker, cold);
    for (const old of segments.replaceAll(installed)) await old.forgetFiles();
    const { active } = segments;
    tiering.reset();
    segments.markIndexesUsed(active);
    tail.clear();
    start.reset(marker);
    topicRetention.forgetFirstNeededIndex();
    await appender.restart(await options.disk.open(active.path("log"), "write"));
    committed.restore(appendedTopics.encode(), appender.lastIndex);
  }
}
