import { setImmediate as nextTurn } from "node:timers/promises";
import {
  batchEndOffset,
  Deque,
  isCompressed,
  ProglogError,
  readBatchHeader,
} from "../../base/index.ts";
import type {
  Clock,
  FoundRecord,
  RecordCursor,
  SearchLimit,
  SearchQuery,
} from "../../base/index.ts";
import { cursorIn, inflateSmallBatch } from "../../compression/index.ts";
import { storedBatchError } from "../failures.ts";
import * as limits from "../limits.ts";
import type { Holding } from "../memory/meter.ts";
import type { LargeBatches } from "../tails/large-batches.ts";
import { withLargeBatch } from "../tails/large-read.ts";
import { inPartition } from "../whole-topic.ts";
import { copyRecord } from "./found-record.ts";
import type { SizedRecord } from "./found-record.ts";
import type { Lane } from "./lane.ts";
import { fitsAnswer, Ranking } from "./ranking.ts";
import { TextFinder } from "./text-finder.ts";

export interface ScanHost {
  readonly clock: Clock;
  readonly large: LargeBatches;
  readonly signal: AbortSignal;
  readonly holding: Pick<Holding, "hold"> | undefined;
}

/** The work for a record besides its bytes, as a number of bytes. */
const RECORD_WORK_BYTES = 64;

/**
 * The work for one page of a search. It always continues in the lane whose next record comes first by
 * its time, until no lane can improve the answer. So it merges any number of partitions, and holds only
 * one read and the answer in memory.
 */
export class Scan {
  readonly #host: ScanHost;
  readonly #query: SearchQuery;
  readonly #lanes: readonly Lane[];
  readonly #finder: TextFinder | undefined;
  readonly #countMax: number;
  readonly #ranking: Ranking;
  readonly #endsAtMs: number;
  #turnEndsAtMs: number;
  #spentBytes = 0;
  /** Limits apply only after some progress, so that every search comes to its end. */
  #hasAdvanced = false;

  constructor(host: ScanHost, query: SearchQuery, lanes: readonly Lane[]) {
    this.#host = host;
    this.#query = query;
    this.#lanes = lanes;
    this.#finder = query.text === "" ? undefined : new TextFinder(query);
    this.#countMax = Math.min(query.limit, limits.searchRecordsMax);
    const first = lanes[0]?.log.partition ?? 0;
    this.#ranking = new Ranking(this.#countMax, ({ partition, offset }) => {
      lanes[partition - first]?.closeAt(offset);
    });
    const nowMs = host.clock.monotonic();
    this.#endsAtMs = nowMs + limits.searchPageMs;
    this.#turnEndsAtMs = nowMs + limits.tailTurnMs;
  }

  get records(): FoundRecord[] {
    return this.#ranking.records;
  }

  /** Returns the limit at which it has ended, if the lanes have records left. */
  async run(): Promise<SearchLimit> {
    for (let lane = this.#nextLane(); lane !== undefined; lane = this.#nextLane()) {
      const limit = this.#reachedLimit();
      if (limit !== undefined) return limit;
      try {
        await this.#step(lane);
      } catch (caught) {
        if (!(caught instanceof ProglogError)) throw caught;
        if (caught.code === "OFFSET_OUT_OF_RANGE" && lane.skipDeleted()) continue;
        // The records before a batch that cannot be read are not lost: the next page has the error.
        if (this.records.length > 0 && !this.#host.signal.aborted) return "answer";
        throw inPartition(storedBatchError(caught) as ProglogError, lane.log.partition);
      }
    }
    return "answer";
  }

  #nextLane(): Lane | undefined {
    let best: Lane | undefined;
    for (const lane of this.#lanes) {
      if (!lane.isOpen || lane.rank >= (best?.rank ?? Infinity)) continue;
      if (lane.rank === -Infinity) return lane;
      best = lane;
    }
    return best !== undefined && this.#ranking.wants(best.rank) ? best : undefined;
  }

  #reachedLimit(): SearchLimit | undefined {
    if (!this.#hasAdvanced) return undefined;
    if (this.#spentBytes >= limits.searchPageBytesMax) return "bytes";
    return this.#host.clock.monotonic() >= this.#endsAtMs ? "time" : undefined;
  }

  /** A promise means: the turn of the event loop is over. Throws if the caller has left. */
  #pause(): Promise<void> | undefined {
    const { clock, signal } = this.#host;
    signal.throwIfAborted();
    if (clock.monotonic() < this.#turnEndsAtMs) return undefined;
    return nextTurn().then(() => {
      this.#turnEndsAtMs = clock.monotonic() + limits.tailTurnMs;
    });
  }

  #rankOf(timestampMs: number): number {
    return this.#query.newestFirst ? -timestampMs : timestampMs;
  }

  async #step(lane: Lane): Promise<void> {
    await this.#pause();
    const size = lane.to - lane.from;
    const { batches, boundary, bytes } = await lane.read(this.#host.signal);
    this.#spentBytes += bytes;
    for (const batch of batches) {
      const { baseTimestamp, maxTimestamp, recordCount } = readBatchHeader(batch);
      if (recordCount === 0) continue;
      // If the header is wrong, the records only come on a later page.
      const bestRank = this.#rankOf(this.#query.newestFirst ? maxTimestamp : baseTimestamp);
      lane.rank = Math.max(lane.rank, bestRank);
      if (!this.#ranking.wants(lane.rank)) return;
      if (!isCompressed(batch)) await this.#visit(lane, batch, undefined);
      else if (!(await this.#visitCompressed(lane, batch))) return;
      if (!lane.isOpen || this.#reachedLimit() !== undefined) return;
    }
    lane.advance(boundary);
    this.#hasAdvanced ||= lane.to - lane.from < size;
  }

  /** Resolves with false if compaction has replaced the batch, so that the lane must read again. */
  async #visitCompressed(lane: Lane, batch: Uint8Array): Promise<boolean> {
    const small = await inflateSmallBatch(batch);
    if (small !== undefined) return this.#visit(lane, batch, small.records).then(() => true);
    const { large, signal, holding } = this.#host;
    const offset = Math.max(lane.from, readBatchHeader(batch).baseOffset);
    const range = { offset, endOffset: batchEndOffset(batch) };
    return withLargeBatch({ large, log: lane.log }, range, { signal, holding }, (content) =>
      this.#visit(lane, content.batch, content.records),
    );
  }

  /** Offers the matches of a batch to the answer, and moves the lane past it. */
  async #visit(lane: Lane, batch: Uint8Array, inflated: Uint8Array | undefined): Promise<void> {
    const { newestFirst, recordBytesMax } = this.#query;
    const { baseOffset, leaderEpoch, recordCount, lastOffsetDelta } = readBatchHeader(batch);
    const endOffset = batchEndOffset(batch);
    const to = Math.min(lane.to, endOffset);
    this.#spentBytes += inflated?.length ?? 0;
    const cursor = cursorIn(batch, inflated);
    // One match more than the answer can take is kept: it closes the lane at the right offset.
    const matches = new Deque<SizedRecord>();
    const findsLast = newestFirst && this.#finder === undefined && recordCount > lastOffsetDelta;
    cursor.skipTo(Math.max(lane.from, findsLast ? to - this.#countMax - 1 : 0));
    let matchesBytes = 0;
    let workBytes = 0;
    let lastRank = lane.rank;
    while (cursor.next() && cursor.offset < to) {
      lastRank = Math.max(lastRank, this.#rankOf(cursor.timestampMs));
      const { contentBytes } = cursor;
      workBytes += RECORD_WORK_BYTES + contentBytes;
      if (workBytes >= limits.searchWindowBytes) {
        workBytes = 0;
        await this.#pause();
      }
      const isLarge = contentBytes > limits.searchWindowBytes;
      if (!(isLarge ? await this.#isInLarge(cursor) : (this.#finder?.isIn(cursor) ?? true)))
        continue;
      const match = copyRecord(cursor, lane.log, leaderEpoch, recordBytesMax);
      matches.push(match);
      matchesBytes += match.bytes;
      if (!newestFirst && !fitsAnswer(matches.length, matchesBytes, this.#countMax)) break;
      while (newestFirst && this.#isSurplus(matches, matchesBytes)) {
        matchesBytes -= (matches.shift() as SizedRecord).bytes;
      }
    }
    this.#finder?.release();
    const ordered = [...matches];
    for (const match of newestFirst ? ordered.reverse() : ordered) {
      if (lane.isClosed) break;
      lane.rank = Math.max(lane.rank, this.#rankOf(match.record.timestampMs));
      this.#ranking.add(match, lane.rank);
    }
    lane.rank = Math.max(lane.rank, lastRank);
    lane.advance(newestFirst ? baseOffset : endOffset);
    this.#hasAdvanced = true;
  }

  /** Whether the matches are too many for an answer even without the first. */
  #isSurplus(matches: Deque<SizedRecord>, bytes: number): boolean {
    const firstBytes = matches.at(0)?.bytes ?? 0;
    return !fitsAnswer(matches.length - 1, bytes - firstBytes, this.#countMax);
  }

  async #isInLarge(cursor: RecordCursor): Promise<boolean> {
    if (this.#finder === undefined) return true;
    const steps = this.#finder.isInLarge(cursor);
    for (let step = steps.next(); ; step = steps.next()) {
      if (step.done === true) return step.value;
      await this.#pause();
    }
  }
}
