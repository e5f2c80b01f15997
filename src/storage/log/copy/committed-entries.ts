import { assert, ProglogError, throwIfAborted } from "#base";
import type { Entry } from "#base";
import { isRemovedIn, removedFor } from "../cleanup/reclaimable.ts";
import { isDiskError, unreadable } from "../disk/disk-errors.ts";
import type { SideState } from "../format/control-entries.ts";
import { withoutRemoved } from "../format/emptied-entries.ts";
import { markerOf } from "../format/side-file.ts";
import type { PrefixMarker } from "../format/side-file.ts";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import { removedBatches } from "../read/removed-batches.ts";
import type { StoredBatch } from "../read/removed-batches.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Cursor } from "../segment/scan.ts";
import { entryWithoutErased, keeping } from "../topics/erasures.ts";
import { onlyForgotten } from "../topics/forgetting.ts";
import { ReplayedState } from "./replayed-state.ts";

/**
 * The committed entries of a log, for a copy of it. Each step reads by index, so a segment may be
 * rewritten meanwhile. Reads throw `OFFSET_OUT_OF_RANGE` for entries that retention has deleted, and
 * `DATA_LOSS` for damaged ones.
 */
export class CommittedEntries {
  readonly #deps: LogParts;
  readonly #reader: LogParts["reader"];

  /** `reader` also reads cold segments. */
  constructor(deps: LogParts, reader: LogParts["reader"]) {
    this.#reader = reader;
    this.#deps = deps;
  }

  /** The last committed entry on this disk. The other servers may have committed later ones. */
  get lastIndex(): number {
    const { commitIndex, syncedIndex } = this.#deps.appender;
    return Math.min(commitIndex, syncedIndex);
  }

  /** Keeps the records from this index on, as `Hold` describes. `Infinity` keeps none. */
  hold(index: number): void {
    this.#deps.hold.set(index);
  }

  /** The last index of each closed, committed segment with entries from `fromIndex` on. */
  segmentEnds(fromIndex: number): number[] {
    const { lastIndex } = this;
    const ends = this.#deps.segments.sealed.map(({ end }) => end.index - 1);
    return ends.filter((end) => end >= fromIndex && end <= lastIndex);
  }

  /** About the size of the entries from `index` on. Without its index in memory, a segment counts whole. */
  bytesFrom(index: number): number {
    const { segments } = this.#deps;
    const later = segments.all.filter(({ end }) => end.index > index);
    const position = later[0]?.loadedIndexes?.offsets.rowForIndex(index)?.position ?? 0;
    return later.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) - position;
  }

  /** The position before the entry `index`. */
  async cursorAt(index: number): Promise<Cursor> {
    const segment = this.#deps.segments.forIndex(index);
    if (segment?.firstIndex === index) return segment.start;
    const [before] = await this.#read(index - 1, index - 1, 1);
    return cursorAfter(before as Entry);
  }

  /**
   * The state before the entry `index`. `above` is a new state of the component above the log.
   * Replays a part of one segment, or more if `.side` files are damaged.
   */
  async stateAt(index: number, above: SideState, signal?: AbortSignal): Promise<PrefixMarker> {
    const start = await this.#markerUpTo(index);
    if (start.firstIndex === index) return { ...start, commitIndex: index - 1 };
    const state = new ReplayedState(start, above);
    while (state.cursor.index < index) {
      throwIfAborted(signal);
      for (const entry of await this.#read(state.cursor.index, index - 1)) state.apply(entry);
    }
    return state.marker();
  }

  /** Some entries from `fromIndex` on, at least one, without the content of erased records. */
  async read(fromIndex: number, toIndex: number, maxBytes?: number): Promise<Entry[]> {
    const entries = await this.#read(fromIndex, toIndex, maxBytes);
    const { table } = this.#deps.committed;
    if (table.erasures.encodedBytes === 0) return entries;
    for (const [at, read] of entries.entries()) {
      // Ranges can be forgotten during each wait, so both rules use the table of one moment.
      const isRemoved = isRemovedIn(removedFor(this.#deps));
      const entry = withoutRemoved(read, onlyForgotten(isRemoved, table, read.index));
      const erasing = entryWithoutErased(entry, table.erasures);
      // A batch that cannot be rewritten stays, as in the segment. Its erasure is copied too.
      entries[at] = erasing === undefined ? entry : await erasing.catch(keeping(entry));
    }
    return entries;
  }

  /** See `removedBatches`. They can have the content of erased records. */
  removedBatches(topicIds: readonly number[], withDeleted = true): AsyncIterable<StoredBatch> {
    return removedBatches(this.#deps, topicIds, withDeleted);
  }

  async #markerUpTo(index: number): Promise<PrefixMarker> {
    const { segments } = this.#deps;
    for (const segment of segments.all.filter((each) => each.firstIndex <= index).reverse()) {
      const side = await segment.readSide().catch((error: unknown) => {
        throw isDiskError(error) ? unreadable(error) : error;
      });
      if (side !== undefined) return markerOf(side);
    }
    this.#refuseDeleted(index);
    const file = segments.first.path("side");
    throw new ProglogError("DATA_LOSS", `${file} is damaged: use another server`);
  }

  async #read(from: number, toIndex: number, maxBytes = limits.copyStepBytes): Promise<Entry[]> {
    assert(from <= toIndex && toIndex <= this.lastIndex, "only committed entries are copied");
    this.#refuseDeleted(from);
    let entries: Entry[];
    try {
      entries = await this.#reader.entries(from, { maxBytes, toIndex });
    } catch (error) {
      this.#refuseDeleted(from);
      throw isDiskError(error) ? unreadable(error) : error;
    }
    if (entries[0]?.index === from) return entries;
    this.#refuseDeleted(from);
    throw new ProglogError("DATA_LOSS", `entry ${from} is damaged on this server's disk`);
  }

  #refuseDeleted(index: number): void {
    const { firstIndex } = this.#deps.segments.first;
    if (index >= firstIndex) return;
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `retention has deleted entry ${index}: this server's log begins at index ${firstIndex}`,
      { details: { first_index: String(firstIndex) } },
    );
  }
}
