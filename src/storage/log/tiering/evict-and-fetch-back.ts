/**
 * The durable steps that move a segment between the disk and the archive. `tiering.ts` decides which segment moves, and
 * describes what recovery finds after a crash between any two of these steps.
 */
import { join } from "node:path";
import {
  ENTRY_TYPE,
  hasCode,
  isInternalTopic,
  ProglogError,
  sourceIdOfDelayed,
  TOPICS_LEVEL,
  withFetches,
} from "#base";
import type { Entry } from "#base";
import { BACKGROUND_FLOW } from "#threads";
import { type Block, blocksOf, skipAt } from "../cold/blocks.ts";
import type { Fetcher } from "../cold/fetcher.ts";
import { linkTo, type LogDirectory, writeColdList } from "../cold/list-file.ts";
import { behindArchive } from "../cold/reads.ts";
import type { ColdSource } from "../cold/source.ts";
import { durably } from "../disk/disk-errors.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { encodeColdList } from "../format/cold-list.ts";
import type { SideHead } from "../format/side-file.ts";
import { clippedToSegment, decodeSkip, indexAfter } from "../format/skip-entry.ts";
import { encodeParts } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { type LogParts, removedFor } from "../parts.ts";
import { awaitsCopy } from "../read/awaited.ts";
import type { BatchFinder } from "../read/batch-finder.ts";
import type { FoundBatch } from "../read/found-batches.ts";
import { copyEntries } from "../replace/copy-entry.ts";
import { Replacement } from "../replace/replacement.ts";
import { lossesIn } from "../segment/damage.ts";
import { isInternal, KeptFile, originOf, writeKept } from "../segment/kept-file.ts";
import type { Owner } from "../segment/owners.ts";
import { damagedFile, INDEX_FILES, unlinkIfThere } from "../segment/segment-files.ts";
import { COLD_FILE } from "../segment/segment-files.ts";
import { headOnly, Segment } from "../segment/segment.ts";
import { readStoredIndexes } from "../segment/stored-indexes.ts";
import { markAsFollowingSparse, type StagedFiles } from "../sparse/install.ts";
import type { Removed } from "../topics/removed.ts";
import type { Partition } from "../topics/topic-table.ts";
import { writeNewest } from "./newest-file.ts";

interface MovesDeps extends LogParts {
  readonly fetcher: Fetcher;
  readonly coldFinder: BatchFinder;
}

/**
 * The rules by which tiering drops removed records from downloaded entries. Undefined below the feature level
 * `TOPICS_LEVEL`, because dropping records leaves emptied batches, which require that level.
 */
export function droppableIn(parts: LogParts): Removed | undefined {
  return parts.appender.control.featureLevel < TOPICS_LEVEL ? undefined : removedFor(parts);
}

export interface FetchBackOptions {
  readonly source: ColdSource;
  /**
   * Throws if the disk is nearly full. It is called repeatedly while downloading a placeholder segment for lost packs,
   * whose size is not known in advance.
   */
  readonly checkSpace: () => Promise<unknown>;
  readonly signal: AbortSignal;
}

/**
 * Performs the file operations of tiering (*moves*): evicting a segment, downloading it again, and rewriting its
 * `.kept` file. Each operation prepares the new files without a lock. It installs them only if it has not been
 * cancelled and the segment is unchanged (see `Owner`).
 */
export class Moves {
  readonly #deps: MovesDeps;
  /** Whether `cold.list` may exist. Recovery deletes the file if no segment is cold. */
  #mayHaveList = false;

  constructor(deps: MovesDeps) {
    this.#deps = deps;
    this.noteExistingList();
  }

  noteExistingList(): void {
    this.#mayHaveList ||= this.#deps.segments.hasCold;
  }

  /**
   * Returns the new content of `cold.list` for a merge: without the `merged` segments, and with `next` as the header of
   * the segment that follows them. An existing list is rewritten even if these segments are local, because a crash may
   * have left stale rows for them. Call this inside `editor.apply`.
   */
  listWithout(merged: readonly Segment[], next: SideHead): StagedFiles {
    if (!this.#mayHaveList) return new Map();
    const rows = this.#deps.segments.all
      .filter((segment) => !merged.includes(segment))
      .flatMap(({ cold }) => cold ?? [])
      .map((row) => (row.head.firstIndex === next.firstIndex ? { ...row, head: next } : row));
    const path = join(this.#deps.options.directory, COLD_FILE);
    return new Map([[path, encodeColdList({ installIndex: 0, rows })]]);
  }

  /** Brings `cold.list` up to date. */
  saveList(): Promise<void> {
    return this.#deps.editor.apply({ kind: "metadata" }, () => this.#writeList([]));
  }

  /**
   * Makes a local segment cold. Its index files, its row in `cold.list` and its `.kept` file are made durable in that
   * order, and only then is the `.log` file deleted. After a crash before that deletion, the segment is still local.
   *
   * If `keepsDelayed` is set, delayed records are copied to the `.kept` file too. For `inflates`, see `writeNewest`.
   */
  async evict(owner: Owner, keepsDelayed: boolean, inflates: boolean): Promise<void> {
    const { options, segments, editor } = this.#deps;
    const segment = owner.segments[0] as Segment;
    const next = segments.after(segment) as Segment;
    const head = headOnly(intact(segment, await segment.readSide()));
    const { featureLevel } = intact(next, await next.readSide());
    let indexes = await secureIndexes(options, segment, featureLevel);
    if (indexes === undefined) {
      await segment.rebuildIndexes();
      await editor.apply({ kind: "metadata", expects: owner }, () =>
        segment.writeIndexes(featureLevel),
      );
      indexes = await secureIndexes(options, segment, featureLevel);
    }
    // Do not evict a damaged segment. Its indexes lack rows for the damaged entries, and cannot be rebuilt once the
    // local `.log` file is deleted.
    if (indexes === undefined || lossesIn(segment).length > 0) {
      throw damagedFile(segment.path("log"), "is damaged, or its indexes cannot be written");
    }
    try {
      await writeNewest(this.#deps.reader, segment, inflates);
      await this.#makeCold(owner, { ...indexes, head, sizeBytes: segment.sizeBytes }, keepsDelayed);
    } finally {
      // Delete `.newest` if the eviction failed, because the removal of a local segment would leave that file behind.
      if (!segment.isCold) await options.disk.unlink(segment.path("newest")).catch(() => undefined);
    }
  }

  /**
   * Rewrites the `.kept` file of a cold segment without its removed and erased records. The batches are read from the
   * old file, or from the archive if the file is missing or damaged. This is also called for files that have not been
   * checked since startup, and leaves them unchanged if they are intact and up to date.
   */
  async renewKept(owner: Owner, keepsDelayed: boolean): Promise<void> {
    const segment = owner.segments[0] as Segment;
    const { kept: old, cold } = segment;
    if (old === undefined || cold === undefined) return;
    if ((await old.load()) && old.isCurrent(this.#deps.committed.table)) {
      // Read `segment.cold` again. During the `await`, a merge of the preceding segments may have updated its `head`.
      segment.cold &&= { ...segment.cold, keptBytes: old.sizeBytes };
      return;
    }
    await this.#makeCold(owner, cold, keepsDelayed);
  }

  /**
   * Downloads a cold segment and recreates its `.log` file, without removed and erased records. Renaming that file into
   * place makes the segment local. Its `.kept` file and its row in `cold.list` are deleted only afterwards.
   *
   * Packs and segments have different boundaries, so the archive's retention may have deleted the pack in which the
   * log's first segment begins. That segment is then replaced by a shorter one, which begins at the archive's first
   * pack.
   *
   * If the segment's indexes or the packs contain skip entries, the new file does too, and the segment is sparse.
   */
  async fetchBack(owner: Owner, { source, checkSpace, signal }: FetchBackOptions): Promise<void> {
    const { options, segments, editor, appender, committed } = this.#deps;
    const cold = owner.segments[0] as Segment;
    const start =
      cold === segments.first ? await source.startAfter(cold.firstIndex, signal) : undefined;
    const isShorter = start !== undefined;
    // The archive has deleted the entries before `start`. Fail if those include the whole segment, or any entry at or
    // after the local log start. The archive has then applied a newer log start than this replica, which must catch up
    // first.
    if (
      isShorter &&
      start.firstIndex > Math.min(appender.control.logStart.index, cold.end.index - 1)
    ) {
      throw behindArchive();
    }
    const side = isShorter ? { ...start, ...linkTo(), salt: cold.head.salt } : undefined;
    const segment = side === undefined ? cold : new Segment(options, side, 0, cold.end, cold.cold);
    const rules = { removed: droppableIn(this.#deps), erasures: committed.table.erasures };
    const setup = { options, purpose: "fetch", rules, owner } as const;
    await Replacement.with(segment, setup, async (file) => {
      await this.#download(segment, await skipsWithout(source, cold), file, checkSpace);
      const proven = await file.prove(segment.end);
      if (proven === undefined) throw behindArchive();
      await editor.apply({ kind: "move", expects: owner }, async (swap) => {
        const next = segments.after(cold) as Segment;
        const hasSkips = (proven.indexes.parts?.aborted.requiredCommitIndex ?? 0) > 0;
        if (hasSkips && !(await markAsFollowingSparse(options, next, this))) {
          throw damagedFile(next.path("side"), "is damaged");
        }
        const publish = (): Promise<void> => segment.writeIndexes(appender.control.featureLevel);
        if (side === undefined) {
          await proven.install(swap, publish);
        } else {
          await segment.overwriteSide(side);
          // The shortened segment is not in the segment list yet, so no reader uses it, and its file can be installed
          // outside `swap`.
          await segment.replaceFile(proven, proven.renameTo);
          await swap({
            inputs: [cold],
            outputs: [segment],
            steps: () => cold.removeEntries(),
            publish,
          });
          await cold.removeOtherFiles();
          await linkToShorter(next, segment);
        }
        await segment.removeColdFiles();
        await this.#writeList([]);
      });
    });
  }

  async #download(
    { end, cold }: Segment,
    skips: readonly Entry[],
    file: Replacement,
    checkSpace: FetchBackOptions["checkSpace"],
  ): Promise<void> {
    const { fetcher, appender } = this.#deps;
    const { writer } = file;
    const write = async (entries: readonly Entry[], requiredCommitIndex: number): Promise<void> => {
      // The pack omits records that were removed by entries up to `requiredCommitIndex`. Until those entries are
      // durable here, this log can treat the records as live, and their absence from the new file would look like
      // corruption.
      if (requiredCommitIndex > appender.syncedIndex) throw behindArchive(requiredCommitIndex);
      // A segment without indexes is a placeholder for packs that the archive had lost. Its size is unknown, so check
      // the free disk space before each write.
      if (cold?.indexBytes === 0) await checkSpace();
      for (const entry of entries) file.copy(clippedToSegment(entry, writer.cursor, end));
      await writer.flush();
    };
    const downloadTo = async (to: number): Promise<void> => {
      if (writer.cursor.index < to) {
        await fetcher.download({ from: writer.cursor.index, to, bytes: 0 }, "", write, 1);
      }
    };
    for (const skip of skips) {
      await downloadTo(skip.index);
      if (writer.cursor.index < indexAfter(skip)) {
        await write([skip], decodeSkip(skip).requiredCommitIndex);
      }
    }
    await downloadTo(end.index);
    await writer.end();
  }

  async #writeList(rows: ColdRow[]): Promise<void> {
    this.#mayHaveList = true;
    for (const { cold } of this.#deps.segments.all) if (cold !== undefined) rows.push(cold);
    rows.sort((a, b) => a.head.firstIndex - b.head.firstIndex);
    await writeColdList(this.#deps.options, { installIndex: 0, rows });
    this.#mayHaveList = rows.length > 0;
  }

  /**
   * Writes a new `.kept` file for a segment and installs it. A segment that is still local is also added to `cold.list`
   * and becomes cold.
   */
  async #makeCold(
    owner: Owner,
    known: Omit<ColdRow, "keptBytes">,
    keepsDelayed: boolean,
  ): Promise<void> {
    const { disk, files } = this.#deps.options;
    const segment = owner.segments[0] as Segment;
    const path = segment.path("kept");
    const temporary = files.temporaryPath(path);
    // Capture the commit index before reading the batches. An erasure that is committed during the read then has a
    // higher index than the file, so the file counts as outdated and is rewritten.
    const kept = new KeptFile(files, path, this.#deps.committed.index);
    try {
      const bytes = await writeKept(disk, temporary, this.#internalIn(segment, keepsDelayed));
      const row = { ...known, keptBytes: bytes };
      const steps = (): Promise<void> =>
        bytes === 0
          ? segment.makeCold(row, undefined, () => unlinkIfThere(disk, path))
          : segment.makeCold(row, kept, () => disk.rename(temporary, path));
      await this.#deps.editor.apply({ kind: "move", expects: owner }, async (swap) => {
        if (!segment.isCold) await this.#writeList([row]);
        await swap({ inputs: [segment], isAtomic: true, steps });
      });
    } catch (error) {
      await files.discard(temporary);
      throw error;
    }
  }

  /** The live batches of internal topics in a segment, each as an entry of its own. */
  async *#internalIn(segment: Segment, keepsDelayed: boolean): AsyncGenerator<Entry[]> {
    const { segments, committed } = this.#deps;
    const internal = [...committed.table.all]
      .filter(isInternalTopic)
      .flatMap(({ partitions }) => partitions);
    internal.push(...[...committed.table.copies].filter(isInternal));
    if (internal.length === 0) return;
    const next = segments.after(segment) as Segment;
    const before = intact(segment, await segment.topicsBefore());
    const after = intact(next, await next.topicsBefore());
    for (const partition of internal) {
      const isDelayed = sourceIdOfDelayed(originOf(partition).topic.name) !== undefined;
      // There can be any number of delayed records, so copy them only while the `.kept` files are within their space
      // budget (`keepsDelayed`). Exception: when rewriting a `.kept` file, keep the partitions that it already
      // contains.
      if (isDelayed && !keepsDelayed && segment.kept?.has(partition) !== true) continue;
      const from = Math.max(partition.ownLowestOffset, before.find(partition)?.nextOffset ?? 0);
      yield* this.#entriesOf(partition, from, after.find(partition)?.nextOffset ?? 0);
    }
  }

  async *#entriesOf(
    partition: Partition,
    from: number,
    limitOffset: number,
  ): AsyncGenerator<Entry[]> {
    const { coldFinder: finder, committed } = this.#deps;
    const options = { maxBytes: limits.copyStepBytes, limitOffset };
    for (let offset = from; offset < limitOffset;) {
      try {
        const batches = await withFetches(finder.read.bind(finder, partition, offset, options));
        const entries = batches.map((found) => keptEntry(partition, found));
        yield await copyEntries(entries, { erasures: committed.table.erasures });
        offset = batches.at(-1)?.to ?? offset;
      } catch (error) {
        // Skip removed records, even if their removal is not committed here yet. A follower that is catching up
        // receives emptied batches before the removal entry. If evictions had to wait for that entry, the disk could
        // fill first.
        if (!hasCode(error, "OFFSET_OUT_OF_RANGE") && !awaitsCopy(error)) throw error;
        const { details } = error as ProglogError;
        offset = Math.max(offset + 1, Number(details["to_offset"] ?? details["lowest"]));
      }
    }
  }
}

/**
 * Updates `next`'s `.side` file to name the shortened first segment as its predecessor. A crash before this step is
 * harmless, because recovery tolerates the outdated link. Releases without tiering do not, and they must be able to
 * open the directory once all segments are fetched back.
 */
async function linkToShorter(next: Segment, shorter: Segment): Promise<void> {
  const side = await next.readSide();
  const link = {
    previousFirstIndex: shorter.firstIndex,
    previousBytes: shorter.sizeBytes,
    previousDefaultBytes: shorter.defaultBytes,
  };
  if (side !== undefined) await next.overwriteSide({ ...side, ...link });
}

/**
 * Rebuilds skip entries from a cold segment's local indexes, so that the ranges they cover need not be downloaded.
 * Omitting a range splits the download into two requests, so this is done only if the range is large in the archive, or
 * if the skip entry is marked as lost. Returns an empty list if the indexes are damaged.
 */
async function skipsWithout(source: ColdSource, segment: Segment): Promise<Entry[]> {
  const skips: Entry[] = [];
  try {
    if (segment.needsFile || !(await segment.indexes()).offsets.hasSkips) return [];
    for (let next = segment.firstIndex; next < segment.end.index;) {
      const blocks = await blocksOf(segment, undefined, next, Infinity);
      for (const block of blocks.filter(({ isSkip }) => isSkip)) {
        const skip = await skipAt(segment, block);
        if (decodeSkip(skip).isLost || source.bytesIn(block) > limits.fetchGapBytesMax) {
          skips.push(skip);
        }
      }
      next = (blocks.at(-1) as Block).end;
    }
  } catch (error) {
    if (!(error instanceof ProglogError) || !segment.needsFile) throw error;
  } finally {
    segment.dropIndexes();
  }
  return skips;
}

/**
 * Verifies and fsyncs a segment's index files before its eviction. Returns undefined if they must be rebuilt.
 * `featureLevel` is the level at the segment's last entry.
 *
 * The indexes of a local segment can be rebuilt from its `.log` file, so they may be torn or never fsynced. Once that
 * file is deleted, reads depend on them to locate entries in the archive.
 */
async function secureIndexes(
  { disk }: LogDirectory,
  segment: Segment,
  featureLevel: number,
): Promise<Pick<ColdRow, "indexBytes" | "termRuns"> | undefined> {
  const { head, sizeBytes } = segment;
  const hasParts = featureLevel >= TOPICS_LEVEL;
  const stored = await readStoredIndexes(disk, segment, { head, sizeBytes, hasParts });
  if ("damagedFile" in stored || stored.lacksEntries) return undefined;
  let indexBytes = 0;
  for (const extension of [...INDEX_FILES, "side"] as const) {
    if (extension === "parts" && !hasParts) continue;
    const file = await disk
      .open(segment.path(extension), "write", BACKGROUND_FLOW)
      .catch(() => undefined);
    if (file === undefined) return undefined;
    try {
      if (extension !== "side") await durably(file.sync());
      indexBytes += await file.size();
    } catch (error) {
      // A failed fsync leaves the pages cached and clean. The next attempt, even after a restart, would read an intact
      // file, and its fsync would succeed without writing anything. Deleting the file makes that attempt rebuild it.
      if (extension !== "side") {
        await disk.unlink(segment.path(extension)).catch(() => undefined);
      }
      throw error;
    } finally {
      await file.close();
    }
  }
  return { indexBytes, termRuns: stored.termRuns };
}

function intact<T>(segment: Segment, fromSide: T | undefined): T {
  if (fromSide === undefined) throw damagedFile(segment.path("side"), "is damaged");
  return fromSide;
}

/**
 * Wraps one batch in an entry for the `.kept` file. The new entry keeps the original entry's index and append time,
 * which readers need. It also keeps the base offset, which is needed to rebuild the entry if the archive loses it.
 */
function keptEntry({ topicId, partition }: Partition, found: FoundBatch): Entry {
  const { index, baseOffset, appendedAt, batch, formerBytes: originalBytes } = found;
  const origin = found.origin && { ...found.origin, appendedAt };
  const payload = encodeParts([{ topicId, partition, batch, formerBytes: originalBytes, origin }]);
  const type = ENTRY_TYPE.topicRecords;
  return { index, term: 0, type, baseOffset, appendedAt, recordCount: 0, payload };
}
