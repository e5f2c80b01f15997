import { setImmediate as nextTurn } from "node:timers/promises";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { type LogParts, removedFor } from "../parts.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import { flagsOfTable, type Partition } from "../topics/topic-table.ts";
import { fractionBelow, removedBytesIn } from "./removed-bytes.ts";

/** A closed segment, and the removed records that a rewrite would drop. */
export interface RemovedSegment {
  readonly segment: Segment;
  /** The generation of the segment during the search. */
  readonly generation: number;
  /** The approximate size of the removed records. */
  readonly bytes: number;
  /** The same for the batches of all other records, and whether there are any. */
  readonly keptBytes: number;
  readonly hasKept: boolean;
  /** Whether the states around it were computed from all entries. */
  readonly isComplete: boolean;
  /**
   * Whether retention may soon make a rewrite unnecessary: it can delete the whole segment, or is halfway
   * through a partition's records there.
   */
  readonly expiresSoon: boolean;
  /** Call this after a rewrite, so that these records count no more. */
  readonly settle: () => void;
}

/** What the states around a segment have shown. */
interface Look {
  readonly generation: number;
  /** The removed fraction of its records of `default`. */
  readonly defaultFraction: number;
  readonly removedBytes: number;
  readonly keptBytes: number;
  readonly hasKept: boolean;
  readonly isComplete: boolean;
  /** Whether a partition has both removed and kept records in it. */
  readonly isDivided: boolean;
}

type RemovedSegmentsDeps = Pick<LogParts, "appender" | "committed" | "segments" | "start">;

/** Where the kept records of a partition began when they were last seen. */
interface Front extends PartitionId, Pick<Partition, "ownLowestOffset" | "removedBytes"> {
  /** The first index of the first segment with such records. */
  index: number;
}

/**
 * Finds the segments with removed records. Behind one record that is kept, a log has ever more
 * segments, so a search must not read the states of all. Removals cut only the beginning of a
 * partition. After one, only the segments from its former front to its new one are looked at again.
 *
 * A start knows nothing about any segment, and can have 100,000 cold ones. So one search reads their states
 * only within `retentionReadBytesMax`, and leaves the others to the next searches.
 */
export class RemovedSegments {
  readonly #deps: RemovedSegmentsDeps;
  #looks = new WeakMap<Segment, Look>();
  readonly #fronts = new Map<string, Front>();
  /** Former fronts of partitions whose new one is not found yet. */
  readonly #moved = new Map<string, Front>();
  /** The `removals` of the committed topics when the fronts were last compared. */
  #removals = -1;
  /** Whether the topics were incomplete at the looks; undefined if all looks must be repeated. */
  #wasIncomplete: boolean | undefined;
  /** The removed bytes that a file had when it was rewritten, or could not be. */
  readonly #settled = new WeakMap<
    Segment,
    { readonly generation: number; readonly bytes: number }
  >();

  constructor(deps: RemovedSegmentsDeps) {
    this.#deps = deps;
  }

  /** Call this after a repair. */
  lookAgain(): void {
    this.#wasIncomplete = undefined;
  }

  /** The committed segments that the log still needs, oldest first, unless their states are damaged. One search runs at a time. */
  async find(signal: AbortSignal): Promise<RemovedSegment[]> {
    const { appender, segments, committed } = this.#deps;
    await this.#findMoved();
    const found: RemovedSegment[] = [];
    const { all } = segments;
    let movedIndex = this.#firstMovedIndex();
    /** The topics before a segment, from the look at the one before. */
    let known: { readonly segment: Segment; readonly rows: TopicRows | undefined } | undefined;
    let isNeeded = false;
    let leftBytes = limits.retentionReadBytesMax;
    for (const [at, segment] of all.entries()) {
      if (at % limits.looksPerTurn === limits.looksPerTurn - 1) await nextTurn();
      if (signal.aborted) return [];
      const next = all[at + 1];
      if (next === undefined || next.firstIndex > committed.index + 1) break;
      // It will be deleted as a whole.
      if (next.firstIndex <= appender.control.logStart.index) continue;
      let look = this.#looks.get(segment);
      const isCurrent =
        look?.generation === segment.generation &&
        look.defaultFraction === this.#defaultFraction(segment) &&
        next.firstIndex <= movedIndex;
      if (!isCurrent) {
        this.#looks.delete(segment);
        if (segment.isCold && leftBytes <= 0) {
          isNeeded = true;
          continue;
        }
        const before = known?.segment === segment ? known.rows : await segment.topicsBefore();
        const after = await next.topicsBefore();
        known = { segment: next, rows: after };
        if (segment.isCold)
          leftBytes -= Math.max(after?.encoded.length ?? 0, limits.retentionReadBytesMin);
        look = before && after && (await this.#look(segment, before, next, after));
        movedIndex = this.#firstMovedIndex();
      }
      isNeeded ||= look?.hasKept ?? true;
      if (look === undefined) continue;
      const { generation, removedBytes, keptBytes, hasKept, isComplete } = look;
      const bytes = Math.max(0, removedBytes - this.#settledBytes(segment, next, look));
      const settle = (): void =>
        void this.#settled.set(segment, { generation: segment.generation, bytes: removedBytes });
      const expiresSoon = !isNeeded || look.isDivided;
      found.push({
        segment,
        generation,
        bytes,
        keptBytes,
        hasKept,
        isComplete,
        expiresSoon,
        settle,
      });
    }
    // Later segments have not been looked at yet.
    this.#moved.clear();
    return found;
  }

  async #findMoved(): Promise<void> {
    const { table, removals } = this.#deps.committed;
    if (this.#wasIncomplete !== table.isIncomplete) {
      this.#wasIncomplete = table.isIncomplete;
      this.#looks = new WeakMap();
      this.#fronts.clear();
    }
    if (this.#removals === removals) return;
    this.#removals = removals;
    let looks = 0;
    for (const [key, front] of this.#fronts) {
      if (++looks % limits.looksPerTurn === 0) await nextTurn();
      const { ownLowestOffset, removedBytes } = table.partition(front) ?? {};
      if (ownLowestOffset === front.ownLowestOffset && removedBytes === front.removedBytes)
        continue;
      this.#fronts.delete(key);
      if (!this.#moved.has(key)) this.#moved.set(key, front);
    }
  }

  #firstMovedIndex(): number {
    let first = Infinity;
    for (const { index } of this.#moved.values()) first = Math.min(first, index);
    return first;
  }

  #defaultFraction({ head, end }: Segment): number {
    if (end.offset === head.nextOffset) return 1;
    return fractionBelow(this.#deps.start.lowestOffset, head.nextOffset, end.offset);
  }

  async #look(segment: Segment, before: TopicRows, next: Segment, after: TopicRows): Promise<Look> {
    const { generation, firstIndex } = segment;
    const defaultFraction = this.#defaultFraction(segment);
    let hasKept = defaultFraction < 1;
    let isDivided = hasKept && defaultFraction > 0;
    const removed = removedFor(this.#deps);
    const states = { segment, before, next, after };
    const sizes = await removedBytesIn(states, removed, (partition, hasRemoved) => {
      hasKept = true;
      isDivided ||= hasRemoved;
      this.#noteFront(partition, firstIndex);
    });
    await this.#forgetEnded(next, after);
    const isComplete = [before, after].every(({ encoded }) => !flagsOfTable(encoded).isIncomplete);
    const look = { ...sizes, generation, defaultFraction, hasKept, isComplete, isDivided };
    this.#looks.set(segment, look);
    return look;
  }

  #noteFront(
    { topicId, partition, ownLowestOffset, removedBytes }: Partition,
    index: number,
  ): void {
    const key = `${topicId} ${partition}`;
    const front = this.#fronts.get(key);
    if (front !== undefined) front.index = Math.min(front.index, index);
    else this.#fronts.set(key, { topicId, partition, ownLowestOffset, removedBytes, index });
    this.#moved.delete(key);
  }

  /** A partition without records from `next` on has no new front to be found. */
  async #forgetEnded(next: Segment, after: TopicRows): Promise<void> {
    const { table } = this.#deps.committed;
    let looks = 0;
    for (const [key, front] of this.#moved) {
      if (++looks % limits.looksPerTurn === 0) await nextTurn();
      if (front.index >= next.firstIndex) continue;
      const row = after.find(front);
      if (row === undefined || row.nextOffset === table.partition(front)?.nextOffset)
        this.#moved.delete(key);
    }
  }

  /**
   * After a start, only the saved space shows what earlier rewrites have dropped. It also has the
   * headers of entries, which for small records are more than the records, so it counts only up to the
   * bytes that are removed at that time.
   */
  #settledBytes(segment: Segment, next: Segment, { generation, removedBytes }: Look): number {
    const settled = this.#settled.get(segment);
    if (settled?.generation === generation) return settled.bytes;
    const bytes = Math.min(removedBytes, savedIn(segment, next));
    this.#settled.set(segment, { generation, bytes });
    return bytes;
  }
}

/** The space that rewriting a segment has given back: the next one knows its former size. */
export function savedIn(segment: Segment, { head }: Segment): number {
  if (head.previousFirstIndex !== segment.firstIndex) return 0;
  return Math.max(0, head.previousBytes - segment.sizeBytes);
}
