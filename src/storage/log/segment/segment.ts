import { assert, ProglogError, putU32, TOPICS_LEVEL } from "#base";
import type { Random } from "#base";
import { BACKGROUND_FLOW, type IoFlow, WRITE_FLOW } from "#threads";
import { atomically, durably, isIoError, isMissingFile } from "../disk/disk-errors.ts";
import type { Disk, DiskFile } from "../disk/disk.ts";
import type { FilePool } from "../disk/file-pool.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { type DamagedRange, SALT_BYTES } from "../format/entry.ts";
import { cursorOfMarker, viewOfSide } from "../format/side-file.ts";
import type { Side, SideHead } from "../format/side-file.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { ResolvedLogOptions } from "../options.ts";
import type { FramesFile, SortedFile } from "../sorted/sorted-file.ts";
import { topicsIn } from "../topics/log-state.ts";
import { flagsOfTable, type TopicRow } from "../topics/table-layout.ts";
import type { AbortedRanges } from "./aborted-ranges.ts";
import { metadataFlow } from "./flows.ts";
import { indexedStarts } from "./indexed-starts.ts";
import { Indexes, writeChunks } from "./indexes.ts";
import { KeptFile } from "./kept-file.ts";
import { KnownLayout } from "./known-layout.ts";
import { PartsFile, PartsIndex } from "./parts-index.ts";
import type { PartRow, Readable } from "./parts-index.ts";
import { SegmentChanged, type SwapProgress } from "./segment-changed.ts";
import { cursorAfter, scanSegment } from "./scan.ts";
import type { Cursor, ScanOptions, ScanResult } from "./scan.ts";
import {
  COLD_FILES,
  INDEX_FILES,
  readReplaceable,
  segmentPath,
  unlinkIfThere,
  writeSide,
} from "./segment-files.ts";
import type { SegmentExtension } from "./segment-files.ts";
import { findTopicRow, TopicRows } from "./side-search.ts";
import type { ReadBlock, RowHint } from "./side-search.ts";

/** Describes the file that replaces a segment's `.log` file. */
export interface NewFile {
  readonly sizeBytes: number;
  readonly indexes: Indexes;
  readonly sorted: SortedFile | undefined;
  /** See `Replacement.omit`. */
  readonly damage?: readonly DamagedRange[];
}

/**
 * A part of the log in one file, with its indexes. Invariants: its first entry has the index and
 * offset in `head`; `sizeBytes` contains only complete writes; only the last segment of a log
 * grows.
 */
export class Segment {
  /** The header of the segment's `.side` file. Only the fields that describe the previous segment ever change. */
  head: SideHead;
  readonly directory: string;
  /** Set while the segment is cold, that is, while only the archive has its entries. */
  cold: ColdRow | undefined;
  kept: KeptFile | undefined;
  /** Whether this cold segment's `.log` file must be downloaded, to serve a read or to repair its other files. */
  needsFile: boolean;
  /**
   * Whether a read of this segment has found that its archive pack is sparse (has dropped entries). The local indexes
   * may not show any skip entry in that case.
   */
  hasSparsePack: boolean = false;
  /** The size of the `default` topic's batches in this segment (see `segment-sizes.ts`); undefined until measured. */
  defaultBytes: number | undefined;
  /**
   * The problem found by the last read of the `.side` file. `incomplete` means that the file is intact, but its topic
   * table was computed without some damaged entries, so topics may be missing from it.
   */
  sideFault: "damaged" | "incomplete" | undefined;
  readonly #disk: Disk;
  readonly #files: FilePool;
  readonly #paths: Partial<Record<SegmentExtension, string>> = {};
  readonly #layout: KnownLayout;
  sizeBytes: number;
  #end: Cursor;
  /** The indexes, if they are in memory. */
  loadedIndexes: Indexes | undefined;
  #loading: Promise<Indexes> | undefined;
  #rebuildingParts: Promise<PartsIndex> | undefined;
  /** The page directory of the `.parts` file, cached after the first read. */
  #partsFile: PartsFile | undefined;
  /** Incremented when the `.parts` file is replaced or deleted. */
  #partsGeneration = 0;
  #oldestOpenIndex: number | undefined;
  #damage: readonly DamagedRange[] = [];
  #generation = 0;
  /**
   * The progress of the latest operation that added, changed or removed this segment (a *swap*, see
   * `segment-editor.ts`).
   */
  #swap: SwapProgress | undefined;
  #isRemoved = false;
  /**
   * The latest `writeCache` call, which the next one waits for. The edit queue cannot serialise these writes, because
   * readers also write cache files.
   */
  #cacheWrite = Promise.resolve(true);

  /** `end` is the cursor after the segment's last entry. */
  constructor(
    options: ResolvedLogOptions,
    head: SideHead,
    sizeBytes: number,
    end: Cursor,
    cold?: ColdRow,
  ) {
    this.head = head === cold?.head ? head : headOnly(head);
    this.directory = options.directory;
    this.#disk = options.disk;
    this.#files = options.files;
    this.#layout = new KnownLayout(options.chunkCache);
    if (sizeBytes === 0) this.#layout.set(undefined);
    this.sizeBytes = sizeBytes;
    this.#end = end;
    this.#resetDefaultBytes();
    this.cold = cold;
    this.needsFile = cold?.indexBytes === 0;
    if ((cold?.keptBytes ?? 0) > 0) this.kept = new KeptFile(this.#files, this.path("kept"));
  }

  get isCold(): boolean {
    return this.cold !== undefined;
  }

  /**
   * Whether its file is known to be sorted by partition. After a restart, this is false until the layout is read, such
   * as by `sortedFile`.
   */
  get isSorted(): boolean {
    return this.#layout.sorted !== undefined;
  }

  /** Defined if `isSorted`. */
  get knownSortedFile(): SortedFile | undefined {
    return this.#layout.sorted;
  }

  get hasKnownLayout(): boolean {
    return this.#layout.isKnown;
  }

  /** Whether the segment's sorted file must be sorted again. See `SortedFile.isFlawed`. */
  get hasFlawedLayout(): boolean {
    return this.#layout.sorted?.isFlawed === true;
  }

  get firstIndex(): number {
    return this.head.firstIndex;
  }

  get start(): Cursor {
    return cursorOfMarker(this.head);
  }

  get end(): Cursor {
    return this.#end;
  }

  /** Resolves when no cache file is being written. */
  get cachesWritten(): Promise<unknown> {
    return this.#cacheWrite;
  }

  /**
   * A version number that increases whenever the segment's files are replaced or `head` changes. A task saves it before
   * reading the segment, and compares it later to detect that the segment has changed.
   */
  get generation(): number {
    return this.#generation;
  }

  /** The damage known so far. */
  get damage(): readonly DamagedRange[] {
    return this.#damage;
  }

  noteDamage(damage: readonly DamagedRange[]): void {
    this.#damage = damage;
    if (damage.length > 0) this.#layout.sorted?.noteDamage();
  }

  /** The memory that `dropIndexes` releases. */
  get indexMemoryBytes(): number {
    const directoryBytes = this.#layout.sorted?.memoryBytes ?? 0;
    return (
      (this.loadedIndexes?.memoryBytes ?? 0) + (this.#partsFile?.memoryBytes ?? 0) + directoryBytes
    );
  }

  path(extension: SegmentExtension): string {
    return (this.#paths[extension] ??= segmentPath(this.directory, this.firstIndex, extension));
  }

  /** Updates the segment's size and end cursor after a write to its file. */
  grow(sizeBytes: number, end: Cursor): void {
    assert(sizeBytes >= this.sizeBytes && end.index >= this.#end.index, "a segment only grows");
    this.sizeBytes = sizeBytes;
    this.#end = end;
  }

  /** Updates the segment's size, end cursor and indexes after its file was truncated. */
  shrink(sizeBytes: number, end: Cursor): void {
    this.sizeBytes = sizeBytes;
    this.#end = end;
    this.#damage = this.#damage.filter(({ position }) => position < sizeBytes);
    this.loadedIndexes?.cut(sizeBytes, end.offset);
    this.#resetDefaultBytes();
  }

  #resetDefaultBytes(): void {
    this.defaultBytes = this.#end.offset === this.head.nextOffset ? 0 : undefined;
  }

  /**
   * Runs `read`, and throws `SegmentChanged` if the segment's files are replaced or deleted in the meantime. Each
   * individual file access already checks this. Use this method when several accesses must see the same files, such as
   * an index lookup followed by a scan.
   */
  reading<T>(read: () => Promise<T>): Promise<T> {
    if (this.#swap?.phase === "publishing") return Promise.reject(this.#interruption());
    return this.#unlessSwapped(read);
  }

  throwIfRemoved(): void {
    if (this.#isRemoved) throw this.#interruption();
  }

  /**
   * Runs `work`, and throws `SegmentChanged` if a swap of this segment overlaps it. That error replaces any error from
   * `work`, because a file that changes during a read would otherwise be reported as damaged.
   */
  async #unlessSwapped<T>(work: () => Promise<T>): Promise<T> {
    const swap = this.#swap;
    const check = (): void => {
      if (this.#isRemoved || this.#swap !== swap || swap?.phase === "steps") {
        throw this.#interruption();
      }
    };
    check();
    return await work().finally(check);
  }

  /**
   * Runs a read of the `.side` file, and throws if the segment is removed before the read finishes. Swaps that keep the
   * segment do not change that file, so they need not interrupt the read.
   */
  async #unlessRemoved<T>(work: () => Promise<T>): Promise<T> {
    this.throwIfRemoved();
    return await work().finally(() => this.throwIfRemoved());
  }

  #interruption(): ProglogError {
    return this.#swap?.failure ?? new SegmentChanged(this.#swap);
  }

  /**
   * Called by `SegmentEditor` when a swap begins. Makes running reads fail, and closes the cached file handles, which
   * would keep pointing to the old files after those are replaced.
   */
  async beginSwap(swap: SwapProgress, isRemoved: boolean): Promise<void> {
    this.#swap = swap;
    this.#isRemoved = isRemoved;
    this.#generation++;
    this.#loading = this.#rebuildingParts = undefined;
    this.#layout.cancel();
    await this.#cacheWrite;
    await this.#forgetParts();
    for (const extension of ["log", "side", "kept"] as const) {
      await this.#files.forget(this.path(extension));
    }
  }

  /** Called by `SegmentEditor` when it has finished replacing or deleting the segment's files (`Swap.steps`). */
  endSteps(swap: SwapProgress, isRemoved: boolean): void {
    this.#swap = swap;
    this.#isRemoved = isRemoved;
    this.#generation++;
    if (isRemoved) this.cold = this.kept = undefined;
  }

  /**
   * Updates `head` after the `.side` file was rewritten. Edits that were prepared before this call are then rejected.
   */
  relink(head: SideHead): void {
    this.head = head;
    this.cold &&= { ...this.cold, head };
    this.#generation++;
  }

  /** Replaces the `.side` file durably. Call this in an edit. */
  async overwriteSide(side: Side): Promise<void> {
    await writeSide(this.#disk, this.path("side"), side);
    await this.#files.forget(this.path("side"));
    await this.#syncDirectory();
    this.sideFault = undefined;
  }

  /**
   * Replaces the `.log` file with a new, verified file. `ProvenFile.install` runs this as the `steps` of an atomic
   * swap.
   */
  replaceFile(file: NewFile, renameTo: (path: string) => Promise<void>): Promise<void> {
    return this.#files.removing(this.path("log"), async () => {
      await this.removeIndexes();
      await renameTo(this.path("log"));
      await this.#syncDirectory();
      this.useFile(file);
      this.#damage = file.damage ?? [];
      this.cold = this.kept = undefined;
      this.needsFile = this.hasSparsePack = false;
    });
  }

  /**
   * Makes the segment cold: calls `installKept` to replace the `.kept` file, and then deletes the local `.log` file, if
   * there is one. Run this as the `steps` of an atomic swap.
   */
  makeCold(
    row: ColdRow,
    kept: KeptFile | undefined,
    installKept: () => Promise<void>,
  ): Promise<void> {
    return this.#files.removing(this.path("log"), async () => {
      await atomically(installKept());
      await this.#files.forget(this.path("kept"));
      if (!this.isCold) {
        if (kept !== undefined) await this.#syncDirectory();
        await atomically(this.#disk.unlink(this.path("log")));
      }
      this.cold = row;
      this.kept = kept;
      this.#damage = [];
      this.#layout.set(undefined);
      this.dropIndexes();
      await this.#syncDirectory();
    });
  }

  #syncDirectory(): Promise<void> {
    return durably(this.#disk.syncDirectory(this.directory));
  }

  async removeColdFiles(): Promise<void> {
    for (const extension of COLD_FILES) await unlinkIfThere(this.#disk, this.path(extension));
    await this.#files.forget(this.path("kept"));
  }

  /** Call this after a new file has been renamed to the segment's `.log` file. */
  useFile({ sizeBytes, indexes, sorted }: NewFile): void {
    this.sizeBytes = sizeBytes;
    this.loadedIndexes = indexes;
    this.#layout.set(sorted);
  }

  useIndexes(indexes: Indexes): void {
    this.loadedIndexes = indexes;
  }

  dropIndexes(): void {
    this.loadedIndexes = undefined;
    this.#partsFile = undefined;
    this.#layout.sorted?.dropDirectories();
  }

  /** Returns the indexes from memory or from their files, or rebuilds them from the segment. */
  indexes(flow?: IoFlow): Promise<Indexes> {
    if (this.loadedIndexes !== undefined) return Promise.resolve(this.loadedIndexes);
    this.#loading ??= this.#load(flow).finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  /**
   * Rebuilds the indexes by scanning the segment. Concurrent appends update only the old indexes, so the scan continues
   * until it has also covered the newly appended entries.
   */
  async rebuildIndexes(): Promise<Indexes> {
    this.needsFile = this.isCold;
    const indexes = new Indexes(this.head.previousTerm);
    const damage: DamagedRange[] = [];
    let position = 0;
    let cursor = this.start;
    do {
      const result = await this.scan({
        position,
        cursor,
        onEntry: (entry, at) => indexes.note(entry, at),
        onDamage: () => indexes.noteGap(),
      });
      damage.push(...result.damage);
      position = result.endPosition;
      cursor = result.cursor;
    } while (position < this.sizeBytes && cursor.index < this.#end.index);
    indexes.noteDamage(damage);
    this.noteDamage(damage);
    this.loadedIndexes = indexes;
    return indexes;
  }

  /** Scans the frames from the start of the segment, or from the given position. */
  scan({
    flow,
    ...options
  }: Partial<ScanOptions> & { flow?: IoFlow | undefined }): Promise<ScanResult> {
    const { sizeBytes, end } = this;
    // A full scan determines what is damaged, so drop cached data to make it read what is on the disk now.
    if ((options.position ?? 0) === 0 && options.enough === undefined) this.#layout.refresh();
    return this.withFile(
      (file) =>
        scanSegment({
          file,
          sizeBytes,
          salt: this.head.salt,
          position: 0,
          cursor: this.start,
          durable: { index: end.index - 1, term: end.term, nextOffset: end.offset },
          indexedStarts: () => indexedStarts(this.#disk, this),
          ...options,
        }),
      flow,
    );
  }

  /**
   * Returns the file position of the entry at `index`, and the cursor just before that entry. Throws `DATA_LOSS` if the
   * entry is missing or lies inside a damaged range. The first entry of a damaged range is an exception, because its
   * position is known.
   */
  async positionBefore(
    index: number,
  ): Promise<{ readonly position: number; readonly before: Cursor }> {
    let position: number | undefined;
    let lastPosition = -1;
    let before = this.start;
    await this.scan({
      flow: WRITE_FLOW,
      onEntry: (entry, at) => {
        if (position !== undefined) return true;
        if (entry.index === index) {
          assert(at !== lastPosition, "emptied entries that are stored together stay together");
          position = at;
        } else {
          before = cursorAfter(entry);
        }
        lastPosition = at;
        return position !== undefined;
      },
      onDamage: (range) => {
        if (range.fromIndex !== index || range.toIndex < index) return;
        position ??= range.position;
        before = { ...before, index, offset: range.fromOffset };
      },
    });
    if (position === undefined) {
      throw new ProglogError("DATA_LOSS", `entry ${index} cannot be found in ${this.path("log")}`);
    }
    return { position, before };
  }

  /** Gives access to the entries. `work` sees their frames in log order, even if the file on the disk is sorted. */
  withFile<T>(work: (file: FramesFile) => Promise<T>, flow?: IoFlow): Promise<T> {
    return this.withStoredFile((file, sorted) => work(sorted?.restored(file) ?? file), flow);
  }

  /**
   * Runs `work` on the raw `.log` file, which may be sorted by partition. A cold segment has no such file, and fails
   * with `notLocal`, so that a scan does not mistake the missing file for damage.
   */
  withStoredFile<T>(
    work: (file: DiskFile, sorted: SortedFile | undefined) => Promise<T>,
    flow: IoFlow = BACKGROUND_FLOW,
  ): Promise<T> {
    const layout = this.#layout;
    const open = (file: DiskFile): Promise<T> =>
      layout.isKnown
        ? work(file, layout.sorted)
        : layout.find(file, this.sizeBytes, this.head.salt).then((sorted) => work(file, sorted));
    return this.#unlessSwapped(() =>
      this.isCold ? Promise.reject(notLocal(this)) : this.#files.use(this.path("log"), open, flow),
    );
  }

  /**
   * Returns the sorted layout of the `.log` file, reading it if necessary. Undefined if the segment is cold or
   * unsorted.
   */
  sortedFile(flow?: IoFlow): SortedFile | undefined | Promise<SortedFile | undefined> {
    if (this.isCold || this.#layout.isKnown) return this.#layout.sorted;
    return this.withStoredFile((_, sorted) => Promise.resolve(sorted), flow);
  }

  /** Reads the `.side` file; undefined if it is damaged. */
  async readSide(flow?: IoFlow): Promise<Side | undefined> {
    const bytes = await this.#unlessRemoved(() =>
      readReplaceable(this.#disk, this.path("side"), flow),
    );
    const side = bytes === undefined ? undefined : viewOfSide(bytes);
    // A cold segment without indexes is a placeholder for an archive pack that was already lost when this server
    // joined. Such a segment may never have had a valid `.side` file, so do not report the file as damaged.
    if (side === undefined) {
      this.sideFault = this.cold?.indexBytes === 0 ? undefined : "damaged";
    } else {
      this.sideFault = flagsOfTable(topicsIn(side.state)).isIncomplete ? "incomplete" : undefined;
    }
    return side;
  }

  /** Returns up to `count` index rows that locate a partition's batches, starting with the row that covers `offset`. */
  async partRows(
    id: PartitionId,
    offset: number,
    count: number,
    flow?: IoFlow,
  ): Promise<PartRow[]> {
    const rows = await this.indexedPartRows(id, offset, count, flow);
    return rows ?? (await this.#rebuildParts()).rowsFrom(id, offset, count);
  }

  /** Like `partRows`, but undefined if the index would have to be rebuilt. */
  async indexedPartRows(
    id: PartitionId,
    offset: number,
    count: number,
    flow: IoFlow = metadataFlow(id),
  ): Promise<PartRow[] | undefined> {
    const inMemory = this.loadedIndexes?.parts;
    if (inMemory !== undefined) return inMemory.rowsFrom(id, offset, count);
    return this.#inPartsFile((parts, file) => parts.rowsFrom(file, id, offset, count), flow);
  }

  /** The ids of the topics with batches in this segment, ignoring batches whose records a rewrite has dropped. */
  async topicIds(): Promise<number[]> {
    const known =
      this.loadedIndexes?.parts?.topicIds() ??
      (await this.#inPartsFile((parts, file) => parts.topicIds(file)));
    return known ?? (await this.#rebuildParts()).topicIds();
  }

  /** Returns the offset ranges of the transactions whose abort entry is in this segment. */
  async abortedRanges(): Promise<AbortedRanges> {
    const known = this.loadedIndexes?.parts?.aborted ?? this.#partsFile?.loadedAborted;
    if (known !== undefined) return known;
    return (await this.storedAbortedRanges()) ?? (await this.#rebuildParts()).aborted;
  }

  /** Like `abortedRanges`, but only from the `.parts` file, which can be older than the segment's damage. */
  storedAbortedRanges(): Promise<AbortedRanges | undefined> {
    return this.#inPartsFile((parts, file) => parts.aborted(file));
  }

  /**
   * Finds the oldest transaction that was still open at the start of this segment, and returns the index of the entry
   * that opened it. Returns `Infinity` if no transaction was open, and 0 if the `.side` file is damaged.
   */
  async oldestOpenIndex(): Promise<number> {
    if (this.#oldestOpenIndex === undefined) {
      const before = await this.topicsBefore();
      this.#oldestOpenIndex = before ? (before.transactions.oldestOpenIndex ?? Infinity) : 0;
    }
    return this.#oldestOpenIndex;
  }

  /** Rebuilds the parts index. Concurrent readers share one scan. */
  #rebuildParts(): Promise<PartsIndex> {
    const rebuild = async (): Promise<PartsIndex> => {
      const rebuilt = (await this.rebuildIndexes()).parts as PartsIndex;
      await this.#writeParts(rebuilt, TOPICS_LEVEL);
      return rebuilt;
    };
    this.#rebuildingParts ??= rebuild().finally(() => (this.#rebuildingParts = undefined));
    return this.#rebuildingParts;
  }

  /** Runs `read` on the `.parts` file. Returns undefined if the file is missing or damaged. */
  async #inPartsFile<T>(
    read: (parts: PartsFile, file: Readable) => Promise<T | undefined>,
    flow?: IoFlow,
  ): Promise<T | undefined> {
    const open = async (file: DiskFile): Promise<T | undefined> => {
      const generation = this.#partsGeneration;
      const parts = this.#partsFile ?? (await PartsFile.open(file, this.sizeBytes));
      if (generation === this.#partsGeneration) this.#partsFile = parts;
      return parts && read(parts, file);
    };
    return this.#unlessSwapped(() =>
      this.#files.use(this.path("parts"), open, flow).catch(() => undefined),
    );
  }

  /**
   * Loads all indexes into memory, so that entries can be appended to the segment again. `featureLevel` is the log's
   * feature level as of the segment's last entry.
   */
  async loadIndexes(featureLevel: number): Promise<Indexes> {
    const indexes = await this.indexes();
    if (indexes.parts !== undefined) return indexes;
    const load = (file: DiskFile): Promise<PartsIndex | undefined> =>
      PartsIndex.load(file, this.sizeBytes);
    const parts =
      featureLevel < TOPICS_LEVEL
        ? new PartsIndex()
        : await this.#files.use(this.path("parts"), load).catch(() => undefined);
    if (parts === undefined) return this.rebuildIndexes();
    indexes.useParts(parts);
    return indexes;
  }

  /**
   * Reads a partition's next offset and byte count as of the start of this segment. Returns undefined if the topic did
   * not exist then, or if the `.side` file is unreadable. No checksum of these values is verified, so they may be
   * corrupt, and callers must confirm anything that they derive from them. `withCache` wraps the reads of the file.
   */
  async rowBefore(
    id: PartitionId,
    hint: RowHint = {},
    withCache: (read: ReadBlock) => ReadBlock = (read) => read,
  ): Promise<TopicRow | undefined> {
    const read: ReadBlock = async (position, length) => {
      // Otherwise the pool could keep the removed file open, and serve it to a new segment with the same name.
      this.throwIfRemoved();
      const bytes = new Uint8Array(length);
      const fill = (file: DiskFile): Promise<number> => file.read(bytes, position);
      return bytes.subarray(0, await this.#files.use(this.path("side"), fill, metadataFlow(id)));
    };
    try {
      return await this.#unlessRemoved(() => findTopicRow(withCache(read), id, hint));
    } catch (error) {
      if (isIoError(error) || isMissingFile(error)) return undefined;
      throw error;
    }
  }

  /**
   * Reads the topic table as of the start of this segment from the `.side` file, and verifies its checksum. Returns
   * undefined if the file is damaged.
   */
  async topicsBefore(flow?: IoFlow): Promise<TopicRows | undefined> {
    const side = await this.readSide(flow);
    return side && new TopicRows(topicsIn(side.state));
  }

  /**
   * Writes the index files of a sealed segment. `featureLevel` is the log's feature level when the segment was sealed.
   * The files are not fsynced: a torn file fails its checksum, and is then rebuilt from the segment.
   */
  async writeIndexes(featureLevel: number): Promise<void> {
    const indexes = await this.indexes();
    const { offsets, times, parts } = indexes;
    // Do not store guessed terms of damaged entries: the file cannot mark them, so they would look exact when loaded.
    if (!indexes.assumesTerms(this.#end)) {
      await this.writeCache("index", (file) => writeChunks(file, offsets.pieces(this.sizeBytes)));
    }
    await this.writeCache("time", (file) => writeChunks(file, times.pieces(this.sizeBytes)));
    if (parts !== undefined && (await this.#writeParts(parts, featureLevel))) indexes.dropParts();
  }

  /**
   * Writes the `.parts` file, and returns whether it did. Segments below `TOPICS_LEVEL` have no such file.
   */
  async #writeParts(parts: PartsIndex, featureLevel: number): Promise<boolean> {
    if (parts.isEmpty && featureLevel < TOPICS_LEVEL) return false;
    return this.writeCache("parts", (file) => parts.write(file, this.sizeBytes));
  }

  async #forgetParts(): Promise<void> {
    this.#partsGeneration++;
    this.#partsFile = undefined;
    await this.#files.forget(this.path("parts"));
  }

  /**
   * The first step of removing a segment. It must be durable before the next segment is removed, or the log could have
   * a gap.
   */
  async removeEntries(): Promise<void> {
    if (this.isCold) {
      // A cold segment exists as long as its `.side` file does.
      await unlinkIfThere(this.#disk, this.path("side"));
      await this.removeColdFiles();
    }
    await this.#files.removing(this.path("log"), async () => {
      await unlinkIfThere(this.#disk, this.path("log")).catch(async (error: unknown) => {
        // The unlink can report an I/O error even though it deleted the file. Treat that as success, or the segment
        // would stay in the segment list without its file.
        const names = await this.#disk.list(this.directory);
        if (names.includes(segmentPath("", this.firstIndex, "log"))) throw error;
      });
      await this.#syncDirectory();
    });
  }

  /**
   * Deletes the indexes and the `.side` file. Call this only after `removeEntries`, because recovery rejects a `.log`
   * file that has no `.side` file. After a crash between the two calls, recovery deletes the leftover files.
   */
  async removeOtherFiles(): Promise<void> {
    await this.removeIndexes();
    await unlinkIfThere(this.#disk, this.path("side"));
  }

  /**
   * Deletes the index files before entries are replaced. An index file is validated only against the segment's length,
   * so a stale one would be accepted if the segment reached the same length again. The next fsync of the directory
   * makes the deletion durable.
   */
  async removeIndexes(): Promise<void> {
    for (const extension of INDEX_FILES) await unlinkIfThere(this.#disk, this.path(extension));
  }

  async #load(flow: IoFlow | undefined): Promise<Indexes> {
    const [index, time] = await this.#unlessSwapped(() =>
      Promise.all([
        readReplaceable(this.#disk, this.path("index"), flow),
        readReplaceable(this.#disk, this.path("time"), flow),
      ]),
    );
    const loaded = Indexes.decode({ index, time }, this.head.previousTerm, this.sizeBytes);
    if (loaded === undefined) return this.rebuildIndexes();
    this.loadedIndexes = loaded;
    return loaded;
  }

  /**
   * Writes a file that can be rebuilt, such as an index, and returns whether that succeeded. A swap waits for the write
   * to finish. Otherwise the write could overwrite the file of a replacement segment with the same name.
   */
  writeCache(
    extension: (typeof INDEX_FILES)[number] | "newest",
    write: (file: DiskFile) => Promise<void>,
  ): Promise<boolean> {
    const replace = async (): Promise<boolean> => {
      // A read can finish after the log was closed. Write nothing then, because the directory may have been reopened.
      if (this.#files.isClosed) return false;
      try {
        if (extension === "parts") await this.#forgetParts();
        const file = await this.#disk.open(this.path(extension), "replace");
        await write(file).finally(() => file.close());
        return true;
      } catch {
        await unlinkIfThere(this.#disk, this.path(extension)).catch(() => undefined);
        return false;
      }
    };
    return this.#unlessSwapped(() => (this.#cacheWrite = this.#cacheWrite.then(replace)));
  }
}

/**
 * Copies only the `SideHead` fields. The argument may be a whole decoded `.side` file, whose configuration and log
 * state can take many MiB, and a `Segment` should not keep those in memory.
 */
export function headOnly(head: SideHead): SideHead {
  return {
    firstIndex: head.firstIndex,
    previousTerm: head.previousTerm,
    nextOffset: head.nextOffset,
    appendedAt: head.appendedAt,
    salt: head.salt,
    logStart: head.logStart,
    featureLevel: head.featureLevel,
    previousFirstIndex: head.previousFirstIndex,
    previousBytes: head.previousBytes,
    previousDefaultBytes: head.previousDefaultBytes,
    ...(head.followsSparse === true && { followsSparse: true }),
    commitIndex: head.commitIndex,
    topicBytes: head.topicBytes,
  };
}

/** The error for reading a cold segment without access to the archive. The caller can resume reading at `toOffset`. */
export function notLocal(segment: Segment, toOffset?: number): ProglogError {
  const advice = segment.needsFile
    ? "they are being fetched; try again"
    : "read them through a running server";
  const message = `entries ${segment.firstIndex} to ${segment.end.index - 1} are only in the archive: ${advice}`;
  const details = { cold: "true", ...(toOffset !== undefined && { to_offset: String(toOffset) }) };
  return new ProglogError("UNAVAILABLE", message, { details });
}

export function emptySegment(options: ResolvedLogOptions, head: SideHead): Segment {
  const segment = new Segment(options, head, 0, cursorOfMarker(head));
  segment.useIndexes(new Indexes(head.previousTerm));
  return segment;
}

/**
 * Creates the salt for a new segment's fences. It is secret, so that clients cannot write valid
 * fences in their records.
 */
export function newSalt(random: Random): Uint8Array {
  const salt = new Uint8Array(SALT_BYTES);
  putU32(salt, 0, random.u32());
  putU32(salt, 4, random.u32());
  return salt;
}
