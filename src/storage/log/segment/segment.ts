import { assert, ProglogError, putU32, TOPICS_LEVEL } from "#base";
import type { Random } from "#base";
import { durably, isDiskFull, isIoError, isMissingFile } from "../disk/disk-errors.ts";
import type { Disk, DiskFile } from "../disk/disk.ts";
import type { FilePool } from "../disk/file-pool.ts";
import type { ColdRow } from "../format/cold-list.ts";
import type { Control } from "../format/control-entries.ts";
import { type DamagedRange, SALT_BYTES } from "../format/entry.ts";
import { cursorOfMarker, decodeSide, markerAt } from "../format/side-file.ts";
import type { Side, SideHead } from "../format/side-file.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { topicsIn } from "../topics/log-state.ts";
import { flagsOfTable, type TopicRow } from "../topics/topic-table.ts";
import type { AbortedRanges } from "./aborted-ranges.ts";
import { Indexes, writePieces } from "./indexes.ts";
import { KeptFile } from "./kept-file.ts";
import { PartsFile, PartsIndex } from "./parts-index.ts";
import type { PartRow, Readable } from "./parts-index.ts";
import { ReadGate } from "./read-gate.ts";
import { SegmentReplaced } from "./replaced.ts";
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
import type { RowHint } from "./side-search.ts";

/** What a segment knows about the file that replaces its own. */
export interface NewFile {
  readonly sizeBytes: number;
  readonly indexes: Indexes;
}

/**
 * A part of the log in one file, with its indexes. Invariants: its first entry has the index and
 * offset in `head`; `sizeBytes` contains only complete writes; only the last segment of a log
 * grows.
 */
export class Segment {
  /** Only its link to the previous segment changes. */
  head: SideHead;
  readonly directory: string;
  /** Set while only the archive has its entries. No read inside `reading` sees `isCold` change. */
  cold: ColdRow | undefined;
  kept: KeptFile | undefined;
  /** Whether it is cold, and must be fetched back for a read or for the repair of its other files. */
  needsFile: boolean;
  /** Whether a read has got its entries from a sparse pack, although its own indexes may have no skip. */
  hasSparsePack: boolean = false;
  /** The size of its batches of `default`, as `segment-sizes.ts` defines it; undefined until they are counted. */
  defaultBytes: number | undefined;
  /** What the last read of its `.side` file found. `incomplete`: its topics were computed without damaged entries. */
  sideFault: "damaged" | "incomplete" | undefined;
  readonly #disk: Disk;
  readonly #files: FilePool;
  readonly #paths: Partial<Record<SegmentExtension, string>> = {};
  #sizeBytes: number;
  #end: Cursor;
  #indexes: Indexes | undefined;
  #loading: Promise<Indexes> | undefined;
  /** The directory of the `.parts` file, if it was read. */
  #partsFile: PartsFile | undefined;
  /** Incremented when the `.parts` file is replaced or deleted. */
  #partsGeneration = 0;
  #oldestOpenIndex: number | undefined;
  #damage: readonly DamagedRange[] = [];
  readonly #gate = new ReadGate();
  #generation = 0;
  /** Set when a sparse segment takes over. Resolves when the log has that one. */
  #replaced: Promise<void> | undefined;

  /** `end` is the position after its last entry. */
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
    this.#sizeBytes = sizeBytes;
    this.#end = end;
    this.#resetDefaultBytes();
    this.cold = cold;
    this.needsFile = cold?.indexBytes === 0;
    if ((cold?.keptBytes ?? 0) > 0) this.kept = new KeptFile(this.#files, this.path("kept"));
  }

  get isCold(): boolean {
    return this.cold !== undefined;
  }

  get firstIndex(): number {
    return this.head.firstIndex;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  get start(): Cursor {
    return cursorOfMarker(this.head);
  }

  get end(): Cursor {
    return this.#end;
  }

  /** Incremented when the file is truncated or replaced, which makes earlier reads obsolete. */
  get generation(): number {
    return this.#generation;
  }

  /** The damage known so far. */
  get damage(): readonly DamagedRange[] {
    return this.#damage;
  }

  noteDamage(damage: readonly DamagedRange[]): void {
    this.#damage = damage;
  }

  /** The indexes, if they are in memory. */
  get loadedIndexes(): Indexes | undefined {
    return this.#indexes;
  }

  /** The memory that `dropIndexes` releases. */
  get indexMemoryBytes(): number {
    return (this.#indexes?.memoryBytes ?? 0) + (this.#partsFile?.memoryBytes ?? 0);
  }

  path(extension: SegmentExtension): string {
    return (this.#paths[extension] ??= segmentPath(this.directory, this.firstIndex, extension));
  }

  /** Updates the end after a write. */
  grow(sizeBytes: number, end: Cursor): void {
    assert(sizeBytes >= this.#sizeBytes && end.index >= this.#end.index, "a segment only grows");
    this.#sizeBytes = sizeBytes;
    this.#end = end;
  }

  /** Updates the end after a truncation. */
  shrink(sizeBytes: number, end: Cursor): void {
    this.#generation++;
    this.#sizeBytes = sizeBytes;
    this.#end = end;
    this.#damage = this.#damage.filter(({ position }) => position < sizeBytes);
    this.#indexes?.cut(sizeBytes, end.offset);
    this.#resetDefaultBytes();
  }

  #resetDefaultBytes(): void {
    this.defaultBytes = this.#end.offset === this.head.nextOffset ? 0 : undefined;
  }

  /**
   * Runs a read that uses positions in the file, from an index or an earlier read. The file is not
   * replaced meanwhile. Such a read must not start another one.
   */
  reading<T>(read: () => Promise<T>): Promise<T> {
    return this.#gate.read(() => this.#unlessReplaced(read));
  }

  /** Throws `SegmentReplaced` if a sparse segment has taken over. */
  refuseIfReplaced(): void {
    if (this.#replaced !== undefined) throw new SegmentReplaced(this.#replaced);
  }

  /** The second check also replaces an error: a file that was deleted during the work would seem damaged. */
  async #unlessReplaced<T>(work: () => Promise<T>): Promise<T> {
    this.refuseIfReplaced();
    try {
      return await work();
    } finally {
      this.refuseIfReplaced();
    }
  }

  /** Ends the use of segments after their running reads, and lets `install` replace their files. */
  static async replaceAll(
    segments: readonly Segment[],
    install: () => Promise<void>,
  ): Promise<void> {
    let onInstalled = (): void => undefined;
    const replaced = new Promise<void>((resolve) => (onInstalled = resolve));
    try {
      for (const segment of segments) {
        await segment.#gate.replace(() => {
          segment.#replaced = replaced;
          segment.#generation++;
          return Promise.resolve();
        });
      }
      await install();
      for (const segment of segments) segment.cold = segment.kept = undefined;
    } finally {
      onInstalled();
    }
  }

  /** Takes the head of a new `.side` file. A change that was prepared with the former one is refused. */
  relink(head: SideHead): void {
    this.head = head;
    this.cold &&= { ...this.cold, head };
    this.#generation++;
  }

  /**
   * Replaces the file by a proven one (`ProvenFile.install`). Readers with positions wait
   * meanwhile; others finish on the old file. Durable when it resolves.
   */
  replaceFile(file: NewFile, renameTo: (path: string) => Promise<void>): Promise<void> {
    const replace = async (): Promise<void> => {
      const change = async (): Promise<void> => {
        await this.removeIndexes();
        await renameTo(this.path("log"));
        const forgotten = this.#files.forget(this.path("log"));
        this.#generation++;
        this.#sizeBytes = file.sizeBytes;
        this.#damage = [];
        this.#indexes = file.indexes;
        this.cold = this.kept = undefined;
        this.needsFile = this.hasSparsePack = false;
        await forgotten;
      };
      // The old file stays open, so that reads that begin during the rename belong to it.
      await (this.isCold ? change() : this.withFile(change));
      await durably(this.#disk.syncDirectory(this.directory));
    };
    return this.#gate.replace(() => this.#files.removing(this.path("log"), replace));
  }

  /** Replaces the `.kept` file by calling `installKept`, and then deletes the `.log` file if it is still there. */
  async makeCold(
    row: ColdRow,
    kept: KeptFile | undefined,
    installKept: () => Promise<void>,
  ): Promise<void> {
    const { isCold: wasCold } = this;
    const sync = (): Promise<void> => durably(this.#disk.syncDirectory(this.directory));
    const replace = async (): Promise<void> => {
      await installKept();
      await this.#files.forget(this.path("kept"));
      if (!wasCold) {
        if (kept !== undefined) await sync();
        await this.#disk.unlink(this.path("log"));
      }
      this.cold = row;
      this.kept = kept;
      this.#generation++;
      this.#damage = [];
      this.dropIndexes();
      await this.#files.forget(this.path("log"));
      await sync();
    };
    await this.#gate.replace(() => this.#files.removing(this.path("log"), replace));
  }

  async removeColdFiles(): Promise<void> {
    for (const extension of COLD_FILES) await unlinkIfThere(this.#disk, this.path(extension));
    await this.#files.forget(this.path("kept"));
  }

  useIndexes(indexes: Indexes): void {
    this.#indexes = indexes;
  }

  dropIndexes(): void {
    this.#indexes = undefined;
    this.#partsFile = undefined;
  }

  /** Returns the indexes from memory or from their files, or rebuilds them from the segment. */
  indexes(): Promise<Indexes> {
    if (this.#indexes !== undefined) return Promise.resolve(this.#indexes);
    this.#loading ??= this.#load().finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  /**
   * Rebuilds the indexes from the segment. Entries written meanwhile are only in the old indexes,
   * so the scan continues until it has reached them. If the segment is truncated meanwhile, the
   * scan starts again.
   */
  async rebuildIndexes(): Promise<Indexes> {
    this.needsFile = this.isCold;
    for (;;) {
      const generation = this.#generation;
      const rebuilt = await this.#walkForIndexes(generation);
      if (generation !== this.#generation) continue;
      this.#damage = rebuilt.damage;
      this.#indexes = rebuilt.indexes;
      return rebuilt.indexes;
    }
  }

  async #walkForIndexes(
    generation: number,
  ): Promise<{ readonly indexes: Indexes; readonly damage: readonly DamagedRange[] }> {
    const indexes = new Indexes(this.head.previousTerm);
    const damage: DamagedRange[] = [];
    let position = 0;
    let cursor = this.start;
    do {
      const result = await this.scan({
        position,
        cursor,
        onEntry: (entry, at) => indexes.note(entry, at),
      });
      damage.push(...result.damage);
      position = result.endPosition;
      cursor = result.cursor;
    } while (
      generation === this.#generation &&
      position < this.#sizeBytes &&
      cursor.index < this.#end.index
    );
    indexes.parts?.aborted.noteDamage(damage);
    return { indexes, damage };
  }

  /** Scans the frames from the start of the segment, or from the given position. */
  scan(options: Partial<ScanOptions>): Promise<ScanResult> {
    const { sizeBytes, end } = this;
    return this.withFile((file) =>
      scanSegment({
        file,
        sizeBytes,
        salt: this.head.salt,
        position: 0,
        cursor: this.start,
        durable: { index: end.index - 1, term: end.term, nextOffset: end.offset },
        ...options,
      }),
    );
  }

  /**
   * The position of an entry's frame, and the state before it. Damaged ranges have a position only
   * for their first entry; for the others, and for missing entries, throws `DATA_LOSS`.
   */
  async positionBefore(
    index: number,
  ): Promise<{ readonly position: number; readonly before: Cursor }> {
    let position: number | undefined;
    let lastPosition = -1;
    let before = this.start;
    await this.scan({
      onEntry: (entry, at) => {
        if (position !== undefined) return true;
        if (entry.index === index) {
          assert(at !== lastPosition, "emptied entries that are stored together stay together");
          position = at;
        } else before = cursorAfter(entry);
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

  /** The only way to the entries. It refuses a cold segment, so no scan can take one for damaged. */
  withFile<T>(work: (file: DiskFile) => Promise<T>): Promise<T> {
    return this.#unlessReplaced(() =>
      this.isCold ? Promise.reject(notLocal(this)) : this.#files.use(this.path("log"), work),
    );
  }

  /** Reads the `.side` file; undefined if it is damaged. */
  async readSide(): Promise<Side | undefined> {
    const bytes = await this.#unlessReplaced(() => readReplaceable(this.#disk, this.path("side")));
    const side = bytes === undefined ? undefined : decodeSide(bytes);
    // A server that joined while a pack was lost has never had that state.
    if (side === undefined) this.sideFault = this.cold?.indexBytes === 0 ? undefined : "damaged";
    else
      this.sideFault = flagsOfTable(topicsIn(side.state)).isIncomplete ? "incomplete" : undefined;
    return side;
  }

  /**
   * At most `count` positions of a partition's batches in this segment, from the batch with `offset`
   * on.
   */
  async partRows(id: PartitionId, offset: number, count: number): Promise<PartRow[]> {
    const rows = await this.indexedPartRows(id, offset, count);
    return rows ?? (await this.#rebuildParts()).rowsFrom(id, offset, count);
  }

  /** The same, but undefined if the index would have to be rebuilt. */
  async indexedPartRows(
    id: PartitionId,
    offset: number,
    count: number,
  ): Promise<PartRow[] | undefined> {
    const inMemory = this.#indexes?.parts;
    if (inMemory !== undefined) return inMemory.rowsFrom(id, offset, count);
    return this.#inPartsFile((parts, file) => parts.rowsFrom(file, id, offset, count));
  }

  /** The topics that have batches in this segment that are not emptied. */
  async topicIds(): Promise<number[]> {
    const known =
      this.#indexes?.parts?.topicIds() ??
      (await this.#inPartsFile((parts, file) => parts.topicIds(file)));
    return known ?? (await this.#rebuildParts()).topicIds();
  }

  /** The transactions that entries of this segment abort. */
  async abortedRanges(): Promise<AbortedRanges> {
    const known = this.#indexes?.parts?.aborted ?? this.#partsFile?.loadedAborted;
    if (known !== undefined) return known;
    const stored = await this.#inPartsFile((parts, file) => parts.aborted(file));
    return stored ?? (await this.#rebuildParts()).aborted;
  }

  /**
   * The first index of the oldest transaction that was open before this segment. It is infinite if
   * there was none, and 0 if the `.side` file is damaged.
   */
  async oldestOpenIndex(): Promise<number> {
    if (this.#oldestOpenIndex === undefined) {
      const before = await this.topicsBefore();
      this.#oldestOpenIndex = before ? (before.transactions.oldestOpenIndex ?? Infinity) : 0;
    }
    return this.#oldestOpenIndex;
  }

  async #rebuildParts(): Promise<PartsIndex> {
    const rebuilt = (await this.rebuildIndexes()).parts as PartsIndex;
    await this.#writeParts(rebuilt, TOPICS_LEVEL);
    return rebuilt;
  }

  /** Undefined if the `.parts` file is missing or damaged. */
  async #inPartsFile<T>(
    read: (parts: PartsFile, file: Readable) => Promise<T | undefined>,
  ): Promise<T | undefined> {
    const open = async (file: DiskFile): Promise<T | undefined> => {
      const generation = this.#partsGeneration;
      const parts = this.#partsFile ?? (await PartsFile.open(file, this.#sizeBytes));
      if (generation === this.#partsGeneration) this.#partsFile = parts;
      return parts && read(parts, file);
    };
    return this.#unlessReplaced(() =>
      this.#files.use(this.path("parts"), open).catch(() => undefined),
    );
  }

  /**
   * Loads all indexes, so that entries can be added to the segment again. `featureLevel` is that of
   * its last entry.
   */
  async loadIndexes(featureLevel: number): Promise<void> {
    const indexes = await this.indexes();
    if (indexes.parts !== undefined) return;
    const load = (file: DiskFile): Promise<PartsIndex | undefined> =>
      PartsIndex.load(file, this.#sizeBytes);
    const parts =
      featureLevel < TOPICS_LEVEL
        ? new PartsIndex()
        : await this.#files.use(this.path("parts"), load).catch(() => undefined);
    if (parts === undefined) await this.rebuildIndexes();
    else indexes.useParts(parts);
  }

  /**
   * The offsets of a partition before this segment; undefined if it did not exist then, or if they
   * cannot be read. They are read without a checksum, so callers must verify what they find.
   */
  async rowBefore(id: PartitionId, hint: RowHint = {}): Promise<TopicRow | undefined> {
    try {
      return await this.#unlessReplaced(() =>
        this.#files.use(this.path("side"), (file) => findTopicRow(file, id, hint)),
      );
    } catch (error) {
      if (isIoError(error) || isMissingFile(error)) return undefined;
      throw error;
    }
  }

  /** The verified topics before this segment; undefined if they are damaged. */
  async topicsBefore(): Promise<TopicRows | undefined> {
    const side = await this.readSide();
    return side && new TopicRows(topicsIn(side.state));
  }

  /**
   * Writes the index files of a segment that has ended at this feature level. They are caches with
   * a checksum, so they are not fsynced. A failure costs only the time to rebuild them.
   */
  async writeIndexes(featureLevel: number): Promise<void> {
    const indexes = await this.indexes();
    const { offsets, times, parts } = indexes;
    await this.#writeCache("index", (file) => writePieces(file, offsets.pieces(this.#sizeBytes)));
    await this.#writeCache("time", (file) => writePieces(file, times.pieces(this.#sizeBytes)));
    if (parts !== undefined && (await this.#writeParts(parts, featureLevel))) indexes.dropParts();
  }

  /**
   * Returns whether the file was written. Logs without topics have no such file, as in released
   * versions.
   */
  async #writeParts(parts: PartsIndex, featureLevel: number): Promise<boolean> {
    if (parts.isEmpty && featureLevel < TOPICS_LEVEL) return false;
    await this.#forgetParts();
    return this.#writeCache("parts", (file) => parts.write(file, this.#sizeBytes));
  }

  async #forgetParts(): Promise<void> {
    this.#partsGeneration++;
    this.#partsFile = undefined;
    await this.#files.forget(this.path("parts"));
  }

  /**
   * Deletes the segment's files. The entries are deleted first; the other files follow after `gone`
   * has made that durable. Remaining files are deleted at the next start. Entries without their
   * `.side` file would be an error.
   */
  async remove(gone: () => Promise<void>): Promise<void> {
    if (this.isCold) {
      // A cold segment exists as long as its `.side` file does.
      await unlinkIfThere(this.#disk, this.path("side"));
      await this.removeColdFiles();
    }
    await this.#files.removing(this.path("log"), async () => {
      await unlinkIfThere(this.#disk, this.path("log"));
      await this.#files.forget(this.path("log"));
      await gone();
    });
    for (const extension of [...INDEX_FILES, "side"] as const) {
      await unlinkIfThere(this.#disk, this.path(extension));
    }
    this.cold = this.kept = undefined;
    await this.forgetFiles();
  }

  /** Closes the files, because others with the same names will follow. */
  async forgetFiles(): Promise<void> {
    await this.#forgetParts();
    if (this.kept !== undefined) await this.#files.forget(this.path("kept"));
    for (const extension of ["log", "side"] as const) {
      await this.#files.forget(this.path(extension));
    }
  }

  /**
   * Deletes the index files before entries are replaced. Index files are matched to a segment only
   * by its length, which could become the same again. The next fsync of the directory makes the
   * deletion durable.
   */
  async removeIndexes(): Promise<void> {
    await this.#forgetParts();
    for (const extension of INDEX_FILES) await unlinkIfThere(this.#disk, this.path(extension));
  }

  async #load(): Promise<Indexes> {
    const [index, time] = await this.#unlessReplaced(() =>
      Promise.all([
        readReplaceable(this.#disk, this.path("index")),
        readReplaceable(this.#disk, this.path("time")),
      ]),
    );
    const loaded = Indexes.decode({ index, time }, this.head.previousTerm, this.#sizeBytes);
    if (loaded === undefined) return this.rebuildIndexes();
    this.#indexes = loaded;
    return loaded;
  }

  async #writeCache(
    extension: (typeof INDEX_FILES)[number],
    write: (file: DiskFile) => Promise<void>,
  ): Promise<boolean> {
    this.refuseIfReplaced();
    try {
      const file = await this.#disk.open(this.path(extension), "replace");
      try {
        await write(file);
      } finally {
        await file.close();
      }
      return true;
    } catch {
      await unlinkIfThere(this.#disk, this.path(extension)).catch(() => undefined);
      return false;
    }
  }
}

/** Without the configuration and the state, which may have many MiB and which no segment needs. */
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

/** The error of a reader that cannot use the archive. `toOffset` is where it can continue. */
export function notLocal(segment: Segment, toOffset?: number): ProglogError {
  const advice = segment.needsFile
    ? "they are being fetched, try again"
    : "read them through a running server";
  const message = `the entries ${segment.firstIndex} to ${segment.end.index - 1} are only in the archive: ${advice}`;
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

/**
 * Creates a segment: first a durable `.side` file, then the empty `.log` file, then an fsync of the
 * directory, so that no entry is acknowledged in a file whose name may be lost. On a full disk,
 * everything is undone.
 */
export async function createSegment(
  options: ResolvedLogOptions,
  side: Omit<Side, "salt">,
): Promise<{ readonly segment: Segment; readonly file: DiskFile }> {
  const { disk, directory } = options;
  const head = { ...side, salt: newSalt(options.random) };
  const sidePath = segmentPath(directory, side.firstIndex, "side");
  const logPath = segmentPath(directory, side.firstIndex, "log");
  try {
    await writeSide(disk, sidePath, head);
    const file = await disk.open(logPath, "replace");
    await durably(disk.syncDirectory(directory));
    return { segment: emptySegment(options, head), file };
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    await unlinkIfThere(disk, logPath);
    await unlinkIfThere(disk, sidePath);
    await unlinkIfThere(disk, `${sidePath}.tmp`);
    // If these names reappeared after a power failure, the previous segment would seem to end too
    // early.
    await durably(disk.syncDirectory(directory));
    throw error;
  }
}

/** The state after the last entry of the active segment, as if another segment started there. */
export function closingSide(
  { state }: ResolvedLogOptions,
  active: Segment,
  { control, commitIndex }: { readonly control: Control; readonly commitIndex: number },
): Side {
  return {
    ...markerAt(active.end, control, commitIndex, state.encode()),
    salt: active.head.salt,
    previousFirstIndex: active.firstIndex,
    previousBytes: active.sizeBytes,
    previousDefaultBytes: active.defaultBytes,
  };
}

/**
 * Writes that state, so that the next start needs no scan. An empty segment already has it in its own
 * `.side` file.
 */
export async function writeClosingSide(
  options: ResolvedLogOptions,
  active: Segment,
  at: { readonly control: Control; readonly commitIndex: number },
): Promise<void> {
  const { disk, directory } = options;
  const { end } = active;
  if (end.index === active.firstIndex) return;
  const path = segmentPath(directory, end.index, "side");
  await writeSide(disk, path, closingSide(options, active, at));
  await durably(disk.syncDirectory(directory));
}
