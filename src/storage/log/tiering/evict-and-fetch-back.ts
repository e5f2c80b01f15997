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
 * The removed records that tiering may drop from downloaded entries. Emptied batches need the feature level of topics.
 */
export function droppableIn(parts: LogParts): Removed | undefined {
  return parts.appender.control.featureLevel < TOPICS_LEVEL ? undefined : removedFor(parts);
}

export interface FetchBackOptions {
  readonly source: ColdSource;
  /** Throws if the disk is nearly full. The size of a gap between packs is not known in advance. */
  readonly checkSpace: () => Promise<unknown>;
  readonly signal: AbortSignal;
}

/** Each move prepares its files without a lock, and then installs them as the owner of its segment. */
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
   * The content of `cold.list` after a merge, which changes the next segment's head. An existing list is always
   * replaced, because after a crash it can have stale rows for the merged segments. Call this in an edit.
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
   * Makes the indexes durable, then the row in the list, then the `.kept` file, and only then deletes the `.log` file.
   * Until that deletion the segment is local, whatever else recovery finds.
   *
   * `keepsDelayed`: whether the `.kept` file gets delayed records too. `inflates`: see
   * `writeNewest`.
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
    // Indexes that were built from a damaged file lack rows, and a cold segment cannot rebuild
    // them.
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
   * Writes the `.kept` file of a cold segment again, without removed and erased records. Its batches come from the old
   * file, or from the archive if that is missing or damaged. A file that was merely unverified since startup is left
   * unchanged.
   */
  async renewKept(owner: Owner, keepsDelayed: boolean): Promise<void> {
    const segment = owner.segments[0] as Segment;
    const { kept: old, cold } = segment;
    if (old === undefined || cold === undefined) return;
    if ((await old.load()) && old.isCurrent(this.#deps.committed.table)) {
      // Do not reuse the variable `cold`: a merge of the previous segments may have changed the head during the load.
      segment.cold &&= { ...segment.cold, keptBytes: old.sizeBytes };
      return;
    }
    await this.#makeCold(owner, cold, keepsDelayed);
  }

  /**
   * Writes the `.log` file of a cold segment again, without removed and erased records. The rename of that file makes
   * the segment local. The `.kept` file and the row are deleted only afterwards.
   *
   * Packs and segments have different boundaries, so the archive's retention may have deleted the pack in which the
   * first segment begins. A shorter segment, which begins with the archive's first pack, then replaces it.
   *
   * The file has skips where the indexes or the packs have them. It is sparse then, like the result of a merge.
   */
  async fetchBack(owner: Owner, { source, checkSpace, signal }: FetchBackOptions): Promise<void> {
    const { options, segments, editor, appender, committed } = this.#deps;
    const cold = owner.segments[0] as Segment;
    const start =
      cold === segments.first ? await source.startAfter(cold.firstIndex, signal) : undefined;
    const isShorter = start !== undefined;
    // The shorter segment must have an entry, and may lack only entries before this log's start.
    // Otherwise the archive has applied a retention that this replica has not seen yet.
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
          // The list does not have this segment yet, so its file needs no swap.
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
      // The pack lacks records that entries up to `requiredCommitIndex` have removed. A log without those entries
      // still offers the records, and its own file would have a hole that looks like damage.
      if (requiredCommitIndex > appender.syncedIndex) throw behindArchive(requiredCommitIndex);
      // This segment stands for lost packs, so its size was unknown when the download began.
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

  #writeList(rows: ColdRow[]): Promise<void> {
    this.#mayHaveList = true;
    for (const { cold } of this.#deps.segments.all) if (cold !== undefined) rows.push(cold);
    rows.sort((a, b) => a.head.firstIndex - b.head.firstIndex);
    return writeColdList(this.#deps.options, { installIndex: 0, rows });
  }

  /** Writes the next `.kept` file of a segment, and installs it with its row. */
  async #makeCold(
    owner: Owner,
    known: Omit<ColdRow, "keptBytes">,
    keepsDelayed: boolean,
  ): Promise<void> {
    const { disk, files } = this.#deps.options;
    const segment = owner.segments[0] as Segment;
    const path = segment.path("kept");
    const temporary = files.temporaryPath(path);
    // Read the committed index before the batches. An erasure that is committed in the meantime then has a higher
    // index, and causes the file to be rewritten.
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
      // Clients can delay any number of records, so delayed records are copied only while there is space. A rewrite of
      // the `.kept` file keeps those that it already has.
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
        // Removed records are skipped, even if this replica does not know the removal yet. A follower that catches up
        // gets emptied batches before the entry that removes them. If it could not evict until then, its disk might
        // fill first.
        if (!hasCode(error, "OFFSET_OUT_OF_RANGE") && !awaitsCopy(error)) throw error;
        const { details } = error as ProglogError;
        offset = Math.max(offset + 1, Number(details["to_offset"] ?? details["lowest"]));
      }
    }
  }
}

/**
 * The next segment still names the previous first segment as its predecessor. Recovery accepts that, so a crash before
 * this step is harmless. But releases without tiering reject it, and they must be able to open the directory once all
 * segments are fetched back.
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
 * The skips of a cold segment that a fetch back takes from its indexes: the lost ones, and those whose entries cost
 * more than a further request. Empty if the indexes are damaged.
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
 * Checks and fsyncs the index files of a segment. They are caches while the `.log` file can rebuild them, so they may
 * be torn or never synced. After the eviction, no read finds its entries without them. Returns undefined if they must
 * be rebuilt. `featureLevel` is that of the segment's last entry.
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

/** An entry with only this batch. Readers use its index and its time, and a salvage its base offset too. */
function keptEntry({ topicId, partition }: Partition, found: FoundBatch): Entry {
  const { index, baseOffset, appendedAt, batch, formerBytes: originalBytes } = found;
  const origin = found.origin && { ...found.origin, appendedAt };
  const payload = encodeParts([{ topicId, partition, batch, formerBytes: originalBytes, origin }]);
  const type = ENTRY_TYPE.topicRecords;
  return { index, term: 0, type, baseOffset, appendedAt, recordCount: 0, payload };
}
