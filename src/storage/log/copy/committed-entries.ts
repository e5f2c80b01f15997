import { assert, ProglogError, Shares, throwIfAborted } from "#base";
import type { Entry } from "#base";
import { isDiskError, unreadable } from "../disk/disk-errors.ts";
import type { SideState } from "../format/control-entries.ts";
import { markerOf } from "../format/side-file.ts";
import type { PrefixMarker } from "../format/side-file.ts";
import { isSkip } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { type LogParts, removedFor } from "../parts.ts";
import { copyEntries } from "../replace/copy-entry.ts";
import { ProofFailed } from "../replace/proof.ts";
import { retryAfterEdits } from "../segment/segment-changed.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Cursor } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { isPlaceholder } from "../topics/log-state.ts";
import type { EntriesInFiles, FilePart } from "./entries-in-files.ts";
import { removedBatches } from "./removed-batches.ts";
import type { StoredBatch } from "./removed-batches.ts";
import { ReplayedState } from "./replayed-state.ts";

/** A position in the log. Its offset and time may be inexact if a segment merge has dropped the preceding entry. */
export interface KnownCursor extends Cursor {
  /**
   * Set if a merge has replaced the entry before this position with a skip entry. The position's exact offset is then
   * known only to lie between `offsetMin` and `offset`, and the replaced entry's append time is unknown.
   */
  readonly offsetMin?: number;
}

/** Decides whether a segment's batches are sorted by partition. Implemented in `reclaim/sort-policy.ts`. */
interface Sorting {
  readonly isAllowed: boolean;
  packChunkBytesFor(segment: Segment): Promise<number | undefined>;
}

/**
 * Reads the committed entries of a log, for backups and archives. Reads address entries by index rather than by file
 * position, so segments can safely be rewritten or merged between reads. Reads throw `OFFSET_OUT_OF_RANGE` for entries
 * that retention has deleted, and `DATA_LOSS` for damaged ones.
 */
export class CommittedEntries {
  readonly #deps: LogParts;
  readonly #reader: LogParts["reader"];
  readonly #sorting: Sorting;
  readonly #searchAheadBudget = new Shares(limits.segmentsAheadMax);

  /** `reader` must be able to read both local and cold segments. */
  constructor(deps: LogParts, reader: LogParts["reader"], sorting: Sorting) {
    this.#sorting = sorting;
    this.#reader = reader;
    this.#deps = deps;
  }

  /** The last committed entry on this disk. The other servers may have committed later ones. */
  get lastIndex(): number {
    const { commitIndex, syncedIndex } = this.#deps.appender;
    return Math.min(commitIndex, syncedIndex);
  }

  /**
   * Prevents the deletion of entry `index` and all later entries, so that they can still be copied. They may be deleted
   * anyway if disk space runs low (see `Hold`). Pass `Infinity` to remove the protection.
   */
  hold(index: number): void {
    this.#deps.hold.set(index);
  }

  /** Returns the last entry index of each sealed, fully committed segment that ends at or after `fromIndex`. */
  segmentEnds(fromIndex: number): number[] {
    const { lastIndex } = this;
    const ends = this.#deps.segments.sealed.map(({ end }) => end.index - 1);
    return ends.filter((end) => end >= fromIndex && end <= lastIndex);
  }

  /** The approximate size of the entries from `index` on. A segment whose index is not loaded counts in full. */
  bytesFrom(index: number): number {
    const { segments } = this.#deps;
    const later = segments.all.filter(({ end }) => end.index > index);
    const position = later[0]?.loadedIndexes?.offsets.rowForIndex(index)?.position ?? 0;
    return later.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) - position;
  }

  /**
   * Decides whether a copy of the segment that contains `index` should have its batches sorted by partition. Returns
   * the size of the chunks within which to sort, or undefined to keep the append order.
   */
  sortedChunkBytesAt(index: number): Promise<number | undefined> | undefined {
    const segment = this.#deps.segments.forIndex(index);
    if (segment === undefined || !this.#sorting.isAllowed) return undefined;
    return this.#sorting.packChunkBytesFor(segment);
  }

  /** Returns the log position just before the entry `index`. */
  async cursorAt(index: number): Promise<KnownCursor> {
    const segment = this.#deps.segments.forIndex(index);
    if (segment?.firstIndex === index) return segment.start;
    const [before] = (await this.#read(index - 1, index - 1, 1)) as [Entry];
    const after = cursorAfter(before);
    if (!isSkip(before)) return after;
    return { ...after, index, offsetMin: after.index === index ? after.offset : before.baseOffset };
  }

  /**
   * Returns the log state before the entry `index`, by replaying entries from the nearest intact `.side` file. `above`
   * must be a fresh `SideState` (such as a producer table), to which the replay applies the entries. Throws
   * `OFFSET_OUT_OF_RANGE` if `index` is inside a sparse segment.
   */
  async stateAt(index: number, above: SideState, signal?: AbortSignal): Promise<PrefixMarker> {
    const state = await this.knownStateAt(index, above, signal);
    if (state !== undefined) return state;
    const message = `entries before index ${index} were merged, so the state at that index is unknown: use the first index of a segment`;
    throw new ProglogError("OFFSET_OUT_OF_RANGE", message);
  }

  /** Like `stateAt`, but returns undefined inside a sparse segment. */
  async knownStateAt(
    index: number,
    above: SideState,
    signal?: AbortSignal,
  ): Promise<PrefixMarker | undefined> {
    const start = await retryAfterEdits(() => this.#markerUpTo(index));
    if (start.firstIndex === index) return { ...start, commitIndex: index - 1 };
    if (isPlaceholder(start)) return undefined;
    const state = new ReplayedState(start, above);
    while (state.cursor.index < index) {
      throwIfAborted(signal);
      const from = state.cursor.index;
      const entries = await this.#read(from, index - 1);
      if ((await this.stateAfterSparse(from, entries)) !== undefined) return undefined;
      for (const entry of entries) state.apply(entry);
    }
    return state.marker();
  }

  /**
   * If `entries`, just read from `index`, come from a sparse segment, returns the stored log state at the end of that
   * segment. The caller cannot compute that state by replay, because a sparse segment omits entries. Returns undefined
   * for other segments.
   *
   * The method also looks for skip entries in `entries`. A cold segment becomes sparse when the archive merges its
   * packs, and the local metadata does not reflect that change.
   */
  stateAfterSparse(index: number, entries: readonly Entry[]): Promise<PrefixMarker | undefined> {
    return retryAfterEdits(async () => {
      const { segments } = this.#deps;
      this.#throwIfDeleted(index);
      const segment = segments.forIndex(index) as Segment;
      const next = segments.after(segment);
      if (next === undefined) return undefined;
      if (!segments.isSparse(segment) && !entries.some(isSkip)) return undefined;
      const side = await next.readSide().catch(asUnreadable);
      if (side === undefined) throw damagedSide(next);
      return { ...markerOf(side), commitIndex: side.firstIndex - 1 };
    });
  }

  /** The first index of the segment that contains the entry `index`. */
  segmentStart(index: number): number {
    this.#throwIfDeleted(index);
    return (this.#deps.segments.forIndex(index) as Segment).firstIndex;
  }

  /**
   * Reads one or more entries from `fromIndex`, omitting the content of erased records. A skip entry is returned whole,
   * so the range that it covers can begin before `fromIndex` and end after `toIndex`.
   */
  async read(fromIndex: number, toIndex: number, maxBytes?: number): Promise<Entry[]> {
    const entries = await this.#read(fromIndex, toIndex, maxBytes);
    const { table } = this.#deps.committed;
    if (table.erasures.encodedBytes === 0) return entries;
    const removed = removedFor(this.#deps);
    const rules = { removed, dropsOnlyForgotten: true, erasures: table.erasures };
    return copyEntries(entries, rules).catch((error: unknown) => {
      // If applying the erasures fails, the read must fail too. Returning the unmodified entries instead would upload
      // erased records to the archive, which would keep them forever.
      if (error instanceof ProofFailed) {
        error.alert(this.#deps.options.observer, "log", { writer: "upload" });
      }
      throw error;
    });
  }

  /**
   * Calls `read` with the locations of the entries in the segment files, so that it can load them directly. Returns
   * undefined if that could give a different result than `CommittedEntries.read`: if a segment is cold, sparse or
   * damaged, may contain erased records, or changed during the call.
   */
  async inFiles<T>(
    fromIndex: number,
    toIndex: number,
    read: (entries: EntriesInFiles) => Promise<T>,
  ): Promise<T | undefined> {
    const { segments, committed } = this.#deps;
    const used = segments.all.filter(
      ({ firstIndex, end }) => firstIndex <= toIndex && end.index > fromIndex,
    );
    const unchanged = segments.expect(used);
    const isPlain = (segment: Segment): boolean =>
      !segment.isCold && !segments.isSparse(segment) && segment.damage.length === 0;
    // An erasure's entry follows the records that it erases, so only erasures after `fromIndex` matter.
    const isLater = ({ index }: KnownErasure): boolean => index > fromIndex;
    const { erasures } = committed.table;
    const [first] = used;
    if (first === undefined || toIndex > this.lastIndex || !used.every(isPlain)) return undefined;
    if (erasures.all.some(isLater) || erasures.forgotten.all.some(isLater)) return undefined;
    const files = used.map((segment): FilePart => {
      const { head, sizeBytes, start } = segment;
      const row = segment.loadedIndexes?.offsets.rowForIndex(fromIndex);
      const isInside = segment === first && row !== undefined;
      const cursor = isInside
        ? { ...start, index: row.index, offset: row.baseOffset, term: row.term }
        : start;
      const position = isInside ? row.position : 0;
      const place = { position, cursor, sizeBytes };
      const salt = Uint8Array.from(head.salt);
      return { path: segment.path("log"), salt, start, endIndex: segment.end.index, place };
    });
    const result = await read({ fromIndex, toIndex, files });
    return unchanged.holds() ? result : undefined;
  }

  /**
   * Yields deleted and compacted batches that are still on disk (see `removed-batches.ts`). The batches can still
   * contain the content of erased records.
   */
  removedBatches(topicIds: readonly number[], withDeleted = true): AsyncIterable<StoredBatch> {
    return removedBatches(this.#deps, this.#searchAheadBudget, topicIds, withDeleted);
  }

  async #markerUpTo(index: number): Promise<PrefixMarker> {
    const { segments } = this.#deps;
    for (const segment of segments.all.filter((each) => each.firstIndex <= index).reverse()) {
      const side = await segment.readSide().catch(asUnreadable);
      if (side !== undefined) return markerOf(side);
    }
    this.#throwIfDeleted(index);
    throw damagedSide(segments.first);
  }

  async #read(from: number, toIndex: number, maxBytes = limits.copyStepBytes): Promise<Entry[]> {
    assert(from <= toIndex, "a copy reads at least one entry");
    this.#throwIfTruncated(toIndex);
    this.#throwIfDeleted(from);
    let entries: Entry[];
    try {
      entries = await this.#reader.entries(from, { maxBytes, toIndex });
    } catch (error) {
      this.#throwIfDeleted(from);
      return asUnreadable(error);
    }
    if (entries[0] !== undefined && entries[0].index <= from) return entries;
    this.#throwIfDeleted(from);
    this.#throwIfTruncated(toIndex);
    throw new ProglogError("DATA_LOSS", `entry ${from} is damaged on this server's disk`);
  }

  /**
   * Throws `UNAVAILABLE` if this server does not have the committed entry `index`. That can happen in the middle of a
   * backup or upload, because a follower with a damaged log may truncate committed entries
   * (`LogTruncation.giveUpFrom`).
   */
  #throwIfTruncated(index: number): void {
    // Also accept synced entries up to `committed.index`. An embedded log advances that index without raising the Raft
    // commit index, and must be able to replay those entries to repair a `.side` file.
    const { appender, committed } = this.#deps;
    if (index <= Math.max(this.lastIndex, Math.min(committed.index, appender.syncedIndex))) return;
    const message = `this server is catching up and does not have committed entry ${index} yet: try again, or use another server`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  #throwIfDeleted(index: number): void {
    const { firstIndex } = this.#deps.segments.first;
    if (index >= firstIndex) return;
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `retention has deleted entry ${index}: this server's log begins at index ${firstIndex}`,
      { details: { first_index: String(firstIndex) } },
    );
  }
}

function asUnreadable(error: unknown): never {
  throw isDiskError(error) ? unreadable(error) : error;
}

function damagedSide(segment: Segment): ProglogError {
  const message = `${segment.path("side")} is damaged: try again after the server has repaired it, or use another server`;
  return new ProglogError("DATA_LOSS", message);
}
