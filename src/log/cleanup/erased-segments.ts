import {
  batchBaseOffset,
  batchEndOffset,
  COMPACTION_LEVEL,
  DEFAULT_TOPIC_ID,
  ProglogError,
} from "../../base/index.ts";
import type { Control } from "../format/control-entries.ts";
import { eraseRecords } from "../format/erased-batch.ts";
import type { Reader } from "../read/reader.ts";
import type { TopicReader } from "../read/topic-reader.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import type { KnownErasure } from "../topics/erasures.ts";
import { ErasedCopies } from "./erased-copies.ts";

/** The size of one read while erased records are looked for. */
const READ_BYTES = 256 * 1024;
/** Errors of reads after which the rest of a range can still be looked at. */
const SKIPPED: ReadonlySet<string> = new Set(["OFFSET_OUT_OF_RANGE", "DATA_LOSS"]);

export interface ErasedSegmentsDeps {
  readonly segments: SegmentList;
  readonly committed: CommittedTopics;
  readonly reader: Reader;
  readonly topicReader: TopicReader;
  readonly log: { readonly control: Control };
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
        if ((await eraseRecords(batch, [{ from, to }])) !== batch) {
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
      const isSkipped = SKIPPED.has(error.code);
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
    const { segments, reader, topicReader } = this.#deps;
    const options = { maxBytes: READ_BYTES, limitOffset: erasure.to };
    if (erasure.topicId === DEFAULT_TOPIC_ID) {
      const batches = await reader.batches(from, options);
      const [first] = batches;
      const offset = first === undefined ? from : Math.max(from, batchBaseOffset(first));
      return { segment: segments.forOffset(offset), batches };
    }
    const segment = await topicReader.segmentWith(erasure, from);
    const batches = await topicReader.read(erasure, from, options);
    return { segment, batches: batches.map(({ batch }) => batch) };
  }
}
