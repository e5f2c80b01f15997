import {
  batchBaseOffset,
  batchEndOffset,
  COMPACTION_LEVEL,
  DEFAULT_TOPIC_ID,
  isEmptiedBatch,
  ProglogError,
} from "#base";
import { eraseRecords } from "../format/erased-batch.ts";
import type { OffsetRange } from "../format/erased-batch.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { LogParts } from "../parts.ts";
import { readRun } from "../read/batch-finder.ts";
import type { BatchFinder } from "../read/batch-finder.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { Erasures } from "../topics/erasures.ts";
import type { TopicTable } from "../topics/topic-table.ts";

/** The size of one read while erased records are looked for. */
const READ_BYTES = 256 * 1024;
/** Errors of reads after which the rest of a range can still be looked at. */
const SKIPPED: ReadonlySet<string> = new Set(["OFFSET_OUT_OF_RANGE", "DATA_LOSS"]);

export interface ErasedSegmentsDeps extends LogParts {
  readonly batchFinder: BatchFinder;
}

/** One search through all ranges of erased records. */
class Round {
  /** The offset up to which a range was looked at. */
  readonly lookedTo = new Map<KnownErasure, number>();
  /** Ranges that still have content, because it cannot be removed now. */
  readonly unfinished = new Set<KnownErasure>();
  /** Segments that could not be rewritten. */
  readonly failed = new Set<Segment>();
  /** It comes last. Erasures that are committed meanwhile stay pending until the next round. */
  copies: ErasedCopies | undefined;

  offsetOf(erasure: KnownErasure): number {
    return this.lookedTo.get(erasure) ?? erasure.from;
  }
}

/**
 * Finds the segments that still have the content of erased records. It reads the records, because a
 * repair can bring them back, and nothing else shows whether a segment was rewritten after an erasure.
 * It passes over cold segments, whose packs the archive rewrites.
 */
export class ErasedSegments {
  readonly #deps: ErasedSegmentsDeps;
  #clean = new WeakSet<KnownErasure>();
  #round = new Round();
  readonly #withoutCopies = new WeakMap<Segment, number>();

  constructor(deps: ErasedSegmentsDeps) {
    this.#deps = deps;
  }

  /** Call this after a repair. */
  lookAgain(): void {
    this.#clean = new WeakSet();
    this.#round = new Round();
  }

  /** Looks at unfinished ranges again. */
  beginRound(): void {
    this.#round = new Round();
  }

  /** The segment is left alone until the next round. */
  failed(segment: Segment): void {
    this.#round.failed.add(segment);
  }

  /** The number of ranges whose content may still be on the disk. */
  get pending(): number {
    let count = 0;
    for (const erasure of this.#all) if (!this.#clean.has(erasure)) count += 1;
    return count;
  }

  /** Whether this round has looked at everything. */
  get isRoundOver(): boolean {
    const round = this.#round;
    if (round.copies?.isOver !== true) return false;
    return this.#all.every((each) => this.#clean.has(each) || round.offsetOf(each) >= each.to);
  }

  /** The next segment to rewrite; undefined if none was found before `isTimeUp` returned true. */
  async next(isTimeUp: () => boolean): Promise<Segment | undefined> {
    const round = this.#round;
    const clean = this.#clean;
    const copied: KnownErasure[] = [];
    for (const erasure of [...this.#all]) {
      if (clean.has(erasure)) continue;
      while (round.offsetOf(erasure) < erasure.to) {
        const segment = await this.#look(erasure, round);
        if (segment !== undefined) return segment;
        if (isTimeUp()) return undefined;
      }
      if (this.#mayBeCopied(erasure)) copied.push(erasure);
      else if (!round.unfinished.has(erasure)) clean.add(erasure);
    }
    const { segments, committed } = this.#deps;
    const deps = { segments, table: committed.table, withoutCopies: this.#withoutCopies };
    const copies = (round.copies ??= new ErasedCopies(deps, copied));
    for (let looks = 0; !copies.isOver; looks++) {
      if (looks > 0 && isTimeUp()) return undefined;
      const segment = await copies.look(round.failed);
      if (segment !== undefined) return segment;
    }
    for (const erasure of copied) {
      if (!round.unfinished.has(erasure) && copies.isClean(erasure)) clean.add(erasure);
    }
    return undefined;
  }

  #mayBeCopied({ topicId }: KnownErasure): boolean {
    return topicId !== DEFAULT_TOPIC_ID && this.#deps.log.control.featureLevel >= COMPACTION_LEVEL;
  }

  get #all(): readonly KnownErasure[] {
    return this.#deps.committed.table.erasures.all;
  }

  /**
   * Looks at some batches of a range. Returns the segment of the first one that still has content,
   * unless that segment has failed.
   */
  async #look(erasure: KnownErasure, round: Round): Promise<Segment | undefined> {
    const from = round.offsetOf(erasure);
    const { to } = erasure;
    try {
      const { segment, batches } = await this.#read(erasure, from);
      for (const batch of batches) {
        const isFirst = batch === batches[0];
        // The newest batches are in memory, also after their eviction.
        const isEvicted = isFirst && segment?.isCold === true;
        if (!isEvicted && (await eraseRecords(batch, [{ from, to }])) !== batch) {
          // The segment is that of the first batch. The next look begins with this one.
          if (!isFirst) return undefined;
          if (segment !== undefined && !round.failed.has(segment)) return segment;
          round.unfinished.add(erasure);
        }
        round.lookedTo.set(erasure, Math.max(from, batchEndOffset(batch)));
      }
      if (batches.length === 0) round.lookedTo.set(erasure, to);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      const isSkipped =
        SKIPPED.has(error.code) || ("cold" in error.details && "to_offset" in error.details);
      // Damaged records are looked at again after their repair.
      if (!isSkipped) round.unfinished.add(erasure);
      const next = isSkipped ? Number(error.details["to_offset"] ?? error.details["lowest"]) : to;
      round.lookedTo.set(erasure, next > from ? next : to);
    }
    return undefined;
  }

  /** The batches from an offset on as they are on the disk, and the segment of the first one. */
  async #read(
    erasure: KnownErasure,
    from: number,
  ): Promise<{ readonly segment: Segment | undefined; readonly batches: readonly Uint8Array[] }> {
    const { segments, reader, batchFinder } = this.#deps;
    const options = { maxBytes: READ_BYTES, limitOffset: erasure.to };
    if (erasure.topicId === DEFAULT_TOPIC_ID) {
      const batches = await reader.batches(from, options);
      const [first] = batches;
      const offset = first === undefined ? from : Math.max(from, batchBaseOffset(first));
      return { segment: segments.forOffset(offset), batches };
    }
    const segment = await batchFinder.segmentWith(erasure, from);
    const batches = await batchFinder.read(erasure, from, options);
    const local = segment?.isCold === true ? segments.forIndex(batches[0]?.index ?? 0) : segment;
    return { segment: local, batches: batches.map(({ batch }) => batch) };
  }
}

interface ErasedCopiesDeps {
  readonly segments: SegmentList;
  readonly table: TopicTable;
  /** Sealed segments in which earlier searches have found no copy, with their `life` at that time. */
  readonly withoutCopies: WeakMap<Segment, number>;
}

/**
 * One search for erased records in the copies that compaction has made. No table remembers former
 * copies, but their batches stay on the disk like other removed ones, and name their origin. So this
 * looks at each topic in a segment's index that is no topic of clients now.
 */
class ErasedCopies {
  readonly #deps: ErasedCopiesDeps;
  readonly #sought: ReadonlySet<KnownErasure>;
  readonly #ranges = new Erasures();
  /** The index of the last erasure. A copy that begins after an erasure does not get its content. */
  readonly #endIndex: number;
  /** An index in the next segment to look at. */
  #nextIndex: number;
  /** The first index of the first segment that keeps its content, because it cannot be rewritten. */
  #failedIndex = Infinity;
  /** The origins of the topics that were seen; undefined for one that is no copy. */
  readonly #origins = new Map<number, PartitionId | undefined>();

  constructor(deps: ErasedCopiesDeps, erasures: readonly KnownErasure[]) {
    this.#deps = deps;
    // A leader can commit entries before it has written them.
    const written = erasures.filter(({ index }) => index < deps.segments.active.end.index);
    this.#sought = new Set(written);
    for (const erasure of written) this.#ranges.add(erasure);
    this.#nextIndex = written.reduce((first, { topicId }) => Math.min(first, topicId), Infinity);
    this.#endIndex = written.reduce((last, { index }) => Math.max(last, index), 0);
  }

  get isOver(): boolean {
    return Math.max(this.#nextIndex, this.#deps.segments.first.firstIndex) >= this.#endIndex;
  }

  /** Whether this search has shown that no copy has the content. */
  isClean(erasure: KnownErasure): boolean {
    return this.isOver && this.#sought.has(erasure) && erasure.index < this.#failedIndex;
  }

  /**
   * Looks at the next segment, and returns it if it must be rewritten. The next call then looks at it
   * again, and passes it if it is among the `failed` ones.
   */
  async look(failed: ReadonlySet<Segment>): Promise<Segment | undefined> {
    const { segments } = this.#deps;
    const segment = segments.forIndex(this.#nextIndex) ?? segments.first;
    const { index: end } = segment.end;
    if (await segment.reading(() => this.#hasContent(segment))) {
      if (!failed.has(segment)) return segment;
      this.#failedIndex = Math.min(this.#failedIndex, segment.firstIndex);
    }
    // A log that was replaced can end before the erasures.
    this.#nextIndex = end > this.#nextIndex ? end : Infinity;
    return undefined;
  }

  async #hasContent(segment: Segment): Promise<boolean> {
    const { segments, table, withoutCopies } = this.#deps;
    const { life } = segment;
    const next = segments.after(segment);
    const isBeforeCopies = next !== undefined && next.head.featureLevel < COMPACTION_LEVEL;
    if (segment.isCold || isBeforeCopies || withoutCopies.get(segment) === life) return false;
    const ids = (await segment.topicIds()).filter((id) => table.withId(id) === undefined);
    for (const id of ids) if (await this.#copyHasContent(segment, id)) return true;
    const hasCopies = ids.some((id) => this.#origins.get(id) !== undefined);
    if (next !== undefined && !hasCopies) withoutCopies.set(segment, life);
    return false;
  }

  /** Reads only the first batch of a topic, and those with erased offsets. */
  async #copyHasContent(segment: Segment, topicId: number): Promise<boolean> {
    const id = { topicId, partition: 0 };
    const rows = await segment.partRows(id, 0, Infinity);
    for (const [at, row] of rows.entries()) {
      if (this.#origins.has(topicId)) {
        const origin = this.#origins.get(topicId);
        if (origin === undefined) return false;
        const range = { from: row.offset, to: rows[at + 1]?.offset ?? Infinity };
        if (this.#ranges.within(origin, range).length === 0) continue;
      }
      // Damaged batches are looked at after their repair.
      for (const found of (await readRun(segment, [row], id)).batches) {
        const { origin, batch } = found;
        if (isEmptiedBatch(batch)) continue;
        this.#origins.set(topicId, origin);
        if (origin === undefined) return false;
        if (await hasContent(batch, this.#ranges.within(origin, found))) return true;
      }
    }
    return false;
  }
}

/** If a batch cannot be decoded, the rewrite fails too, and reports it. */
async function hasContent(batch: Uint8Array, ranges: readonly OffsetRange[]): Promise<boolean> {
  try {
    return ranges.length > 0 && (await eraseRecords(batch, ranges)) !== batch;
  } catch (error) {
    if (error instanceof ProglogError) return true;
    throw error;
  }
}
