import { assert, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import type { Indexed } from "../cold/blocks.ts";
import type { DamagedRange } from "../format/entry.ts";
import { clipped, decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import { batchesOf } from "../format/topic-entry.ts";
import { copyEntry } from "../replace/copy-entry.ts";
import { EntryWriter } from "../replace/entry-writer.ts";
import type { EntryWriterState, FrameSink } from "../replace/entry-writer.ts";
import type { IndexRow } from "../segment/indexes.ts";
import { type Cursor, cursorAfter } from "../segment/scan.ts";
import type { RemovalRules } from "../topics/removed.ts";

type Committed = { readonly index: number };

/** The fields of a writer, as plain data. */
export interface SparseWriterState {
  readonly writer: EntryWriterState;
  readonly cursor: Cursor;
  readonly term: number;
  readonly termStarts: readonly IndexRow[];
  readonly segment: Pick<Indexed, "start" | "end"> | undefined;
}

/**
 * Writes consecutive segments into one file. Entries with live records are copied, and all others are replaced by skip
 * entries.
 */
export class SparseWriter {
  readonly #writer: EntryWriter;
  readonly #committed: Committed;
  readonly #removed: RemovalRules;
  /** The position after the last written entry. */
  #cursor: Cursor;
  /** The term to use for skip entries, until the next term change in `#termStarts` is reached. */
  #term: number;
  /** The upcoming term changes in the input segments, each as the index row of the new term's first entry. */
  #termStarts: IndexRow[] = [];
  #segment: SparseWriterState["segment"];

  constructor(file: FrameSink, start: Cursor, committed: Committed, removed: RemovalRules) {
    this.#writer = new EntryWriter(file, start);
    this.#committed = committed;
    this.#removed = removed;
    this.#cursor = start;
    this.#term = start.term;
  }

  /**
   * Starts the next input segment. Call this before passing its entries to `take`.
   *
   * Raft's log matching needs the term at every index, so a skip entry must not cover more than one term. This method
   * therefore collects the first entry of each term from the offset index. The index has a row for each of these,
   * unless it was rebuilt without the damaged entries in `losses`.
   */
  async enter(segment: Indexed, losses: readonly DamagedRange[] = []): Promise<void> {
    this.#segment = { start: segment.start, end: segment.end };
    let { term } = segment.start;
    if (segment.end.term === term) return;
    const { offsets } = await segment.indexes();
    for (let at = 0; at < offsets.rows; at++) {
      const row = offsets.row(at) as IndexRow;
      if (row.term !== term) this.#termStarts.push(row);
      term = row.term;
    }
    const last = losses.at(-1);
    if (last === undefined || term === segment.end.term) return;
    const { fromIndex: index, fromOffset: baseOffset, position } = last;
    this.#termStarts.push({ index, baseOffset, position, term: segment.end.term });
  }

  /** Writes entries of the current segment, in order, and drops those without live records. */
  async take(entries: readonly Entry[]): Promise<void> {
    const segment = this.#segment;
    assert(segment !== undefined, "a segment was entered");
    const rules = { removed: this.#removed, erasures: this.#removed.topics.erasures };
    for (const read of entries) {
      // A skip entry that was read from the archive can extend past this segment's boundaries, so trim it.
      const entry = clipped(read, segment.start, segment.end);
      const copy = copyEntry(entry, rules);
      const stays = isSkip(entry)
        ? decodeSkip(entry).isLost
        : copy instanceof Promise || batchesOf(copy).some(({ batch }) => !isEmptiedBatch(batch));
      if (!stays) continue;
      this.#skipTo({ ...this.#cursor, index: entry.index, offset: entry.baseOffset });
      this.#writer.take(entry, copy);
      this.#cursor = cursorAfter(entry);
    }
    await this.#writer.flush();
  }

  /** Returns the writer's state, from which another writer can continue, even in another thread. */
  save(): SparseWriterState {
    return {
      writer: this.#writer.save(),
      cursor: this.#cursor,
      term: this.#term,
      termStarts: this.#termStarts,
      segment: this.#segment,
    };
  }

  restore({ writer, cursor, term, termStarts, segment }: SparseWriterState): void {
    this.#writer.restore(writer);
    this.#cursor = cursor;
    this.#term = term;
    this.#termStarts = [...termStarts];
    this.#segment = segment;
  }

  async end(end: Cursor): Promise<void> {
    this.#skipTo(end);
    await this.#writer.end();
  }

  #skipTo({ index, offset, appendedAt }: Cursor): void {
    for (let next = this.#termStarts[0]; next !== undefined && next.index < index;) {
      this.#skipInTerm(next.index, next.baseOffset, this.#cursor.appendedAt);
      this.#term = next.term;
      this.#termStarts.shift();
      next = this.#termStarts[0];
    }
    this.#skipInTerm(index, offset, appendedAt);
  }

  #skipInTerm(index: number, offset: number, appendedAt: number): void {
    if (index <= this.#cursor.index) return;
    const end = { index, offset, term: this.#term, appendedAt };
    // Read the commit index now, after deciding to drop these entries. That guarantees that `requiredCommitIndex` is at
    // or above the index of every removal on which the decision was based.
    this.#writer.take(
      skipBetween(this.#cursor, end, { requiredCommitIndex: this.#committed.index, isLost: false }),
    );
    this.#cursor = end;
  }
}
