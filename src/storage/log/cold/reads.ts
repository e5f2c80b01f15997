import { setImmediate as nextTurn } from "node:timers/promises";
import { ColdRead, DEFAULT_TOPIC_ID, firstIndexWhere, ProglogError, unlessAborted } from "#base";
import type { Clock, ColdSpan, Entry, Sharer } from "#base";
import { memoryPlan } from "#memory";
import { isDiskError } from "../disk/disk-errors.ts";
import { decodeSkip, indexAfter, isSkip } from "../format/skip-entry.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { metadataFlow } from "../segment/flows.ts";
import { isInternal, type KeptFile } from "../segment/kept-file.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import { notLocal, type Segment } from "../segment/segment.ts";
import type { Run } from "../sorted/chunk-format.ts";
import type { CommittedTopics } from "../topics/committed-topics.ts";
import { type Block, skipAt } from "./blocks.ts";
import { newDemand } from "./fetcher.ts";
import type { Chunk, Demand, Fetcher, Span } from "./fetcher.ts";
import { RecentBlocks } from "./recent-blocks.ts";
import type { ColdRuns, FetchedRun } from "./runs.ts";

/** The maximum number of cold segments whose indexes stay in memory. */
const coldIndexesMax = 16;

/**
 * The read-ahead size is multiplied by this factor whenever a reader reaches newly fetched data. It is also the number
 * of requests into which the read-ahead is split.
 */
const AHEAD_FACTOR = 4;

/**
 * The state of one read. `next` and `limit` are offsets in the partition `id`, or entry indexes if `id` is undefined.
 */
export interface ColdWalk {
  readonly id: PartitionId | undefined;
  readonly next: () => number;
  /** The offset or entry index at which prefetching stops. */
  readonly limit: number;
  /**
   * Receives entries in order, including those of other partitions, and returns true to stop the read. The index range
   * of a skip entry can overlap entries already received, and can extend beyond the segment. A payload is valid only
   * during the call, so the callback must copy any bytes that it keeps.
   */
  readonly take: (entry: Entry) => boolean;
  readonly hasSome: () => boolean;
}

export interface WalkResult {
  /** Whether the read stopped because the next entry is not in memory. */
  isPaused: boolean;
  /** Whether entries were passed over because the archive has lost them. */
  hasLost: boolean;
  /** Whether the archive returned a skip entry that marks its range of entries as permanently lost. */
  hasGivenUp?: boolean;
}

interface ColdReadsDeps {
  readonly segments: SegmentList;
  readonly committed: CommittedTopics;
  readonly fetcher: Fetcher;
  readonly runs: ColdRuns;
  /** Whether the feature level allows sorted packs. */
  readonly mayHaveRuns: () => boolean;
  readonly logStartIndex: () => number;
  readonly clock: Clock;
  readonly spansOf: (segment: Segment, id?: PartitionId) => Promise<ColdSpan[]>;
  /** Downloads a cold segment that is marked with `needsFile` back to the local disk. */
  readonly fetchBack: () => Promise<unknown>;
}

/**
 * Reads cold segments from fetched entries. As a reader consumes them, more are prefetched.
 *
 * A read never waits for the archive, because it occupies a slot that readers of local records need too, and an object
 * store can hang for a long time. Instead, the read throws `ColdRead`. Its caller releases the slot, calls the error's
 * `fetch`, and reads again. No download begins without that call.
 *
 * Local segments and archive packs are merged at different times, so they can differ in which entries were dropped. The
 * archive may return a skip entry for entries that the local indexes still list. Conversely, the local indexes may list
 * a skip entry for entries that the archive still has. The read then rebuilds that skip entry from the local indexes.
 */
export class ColdReads {
  readonly #deps: ColdReadsDeps;
  /** The time of each partition's last read, ordered from least to most recently read. */
  readonly #readAtMs = new Map<string, number>();
  /** Segments with indexes in memory, least recently used first. */
  readonly #indexed = new Set<Segment>();
  readonly #recent = new RecentBlocks();

  constructor(deps: ColdReadsDeps) {
    this.#deps = deps;
  }

  /** The number of partitions being read, which share the read-ahead. */
  get readers(): number {
    return this.#readAtMs.size;
  }

  /**
   * Returns the cold segment's `.kept` file if it contains the partition `id`. That file keeps the batches of internal
   * topics on the local disk after eviction, so that they can be read without the archive.
   */
  async keptWith({ kept }: Segment, id: PartitionId): Promise<KeptFile | undefined> {
    const partition = this.#deps.committed.table.partition(id);
    if (kept === undefined || partition === undefined || !isInternal(partition)) return undefined;
    return (await kept.load(metadataFlow(id))) && kept.has(id) ? kept : undefined;
  }

  /**
   * Passes a partition's cached runs (consecutive batches from a sorted pack) to `take`, until `take` returns false.
   * Returns undefined if no cached run contains the reader's offset.
   */
  takeRuns(
    walk: Pick<ColdWalk, "limit" | "next"> & { readonly id: PartitionId },
    take: (run: Run, bytes: Uint8Array) => boolean,
  ): Promise<void> | undefined {
    const { runs, committed } = this.#deps;
    const { id } = walk;
    let next = runs.take(id, walk.next());
    if (next === undefined) return undefined;
    this.#noteReader(walk);
    let fresh: FetchedRun | undefined;
    for (; next !== undefined; next = runs.take(id, walk.next())) {
      const { run, isFresh } = next;
      const { requiredCommitIndex } = run.pack;
      if (requiredCommitIndex > committed.index) throw behindArchive(requiredCommitIndex);
      if (isFresh) fresh = run;
      if (!take(run, run.bytes as Uint8Array) || walk.next() < run.to) break;
    }
    if (fresh !== undefined) {
      const limit = Math.min(walk.limit, fresh.demand.limit ?? Infinity);
      const request = { id, offset: fresh.to, index: fresh.pack.firstIndex, limit };
      const demand = this.#shared(this.#widened(fresh.demand));
      if (request.offset < limit) void runs.fetchAhead(request, demand);
    }
    // Yield to the event loop, because a cached read does no I/O. Otherwise a streaming reader would block appends
    // until it had sent all cached runs.
    return nextTurn();
  }

  /** Passes the cached entries to `walk.take`. Throws `ColdRead` on a cache miss if the read has no results yet. */
  async walk(segment: Segment, walk: ColdWalk): Promise<WalkResult> {
    const { fetcher } = this.#deps;
    if (segment.cold?.indexBytes === 0) return this.#withoutIndexes(segment, walk);
    const result = { isPaused: false, hasLost: false, hasGivenUp: false };
    let index = walk.id === undefined ? walk.next() : 0;
    let fresh: Chunk | undefined;
    const abandon = this.#noteReader(walk);
    reading: for await (const blocks of this.#blocks(segment, walk.id, walk.next())) {
      for (const block of blocks) {
        for (index = Math.max(index, block.from); index < block.to && walk.next() < block.end;) {
          if (block.isSkip === true) {
            if (walk.take(await skipAt(segment, block))) break reading;
            index = block.to;
            continue;
          }
          const chunk = fetcher.chunkWith(index);
          if (chunk?.entries !== undefined) {
            if (!chunk.isRead) fresh = chunk;
            this.#use(chunk, walk);
            segment.hasSparsePack ||= chunk.isSparse;
            const to = Math.min(chunk.to, block.to);
            for (const entry of entriesBetween(chunk.entries, index, to)) {
              result.hasGivenUp ||= isSkip(entry) && decodeSkip(entry).isLost;
              if (walk.take(entry)) break reading;
              index = indexAfter(entry);
            }
            index = Math.max(index, to);
            continue;
          }
          const lostEnd = fetcher.lostEnd(index);
          result.isPaused = walk.hasSome();
          if (result.isPaused) break reading;
          if (lostEnd === undefined) throw this.#miss(segment, walk, block, index, abandon);
          result.hasLost = true;
          index = lostEnd;
        }
      }
    }
    if (fresh !== undefined) await this.#readAhead(segment, walk, fresh);
    // Yield to the event loop, because a cached read does no I/O. Otherwise a streaming reader would block appends
    // until it had sent all cached entries.
    await nextTurn();
    return result;
  }

  /**
   * Creates the error to throw if the log's first segment is cold and its pack has expired from the archive. The caller
   * recovers by calling the error's `fetch`, which makes the local log begin at the archive's first entry.
   */
  beforeArchive(segment: Segment): ColdRead {
    return new ColdRead(async () => {
      segment.needsFile = true;
      await this.#deps.fetchBack();
      if (segment.isCold) throw behindArchive();
    });
  }

  /**
   * Handles a read of a cold segment that has no real indexes. A joining server creates such a segment, with
   * placeholder indexes, for packs that the archive has already lost. The segment stays unreadable until all its
   * entries can be downloaded to the local disk.
   */
  #withoutIndexes(segment: Segment, walk: ColdWalk): WalkResult {
    const { fetcher, fetchBack, logStartIndex } = this.#deps;
    const { firstIndex, end } = segment;
    // Choose one entry to download as a test of whether the segment is available. An entry before the log start would
    // be a poor test: another replica may have deleted that entry, yet still have all the records that are needed.
    const from = Math.max(firstIndex, Math.min(logStartIndex(), end.index - 1));
    const isLost = (): boolean => fetcher.lostEnd(from, end.index) !== undefined;
    if (walk.hasSome()) return { isPaused: true, hasLost: false };
    if (isLost()) return { isPaused: false, hasLost: true };
    if (fetcher.source === undefined) throw notLocal(segment);
    const fetch = async (sender: Sharer): Promise<void> => {
      await fetcher.fetch({ from, to: from + 1, bytes: 0 }, newDemand(sender));
      if (!isLost()) await fetchBack();
      if (!isLost() && segment.isCold) throw notLocal(segment);
    };
    throw new ColdRead((sender, signal) => unlessAborted(fetch(sender), signal));
  }

  #use(chunk: Chunk, { id }: ColdWalk): void {
    // The chunk may omit records that were removed by entries up to `requiredCommitIndex`. A replica that has not
    // applied those entries still expects the records to exist, so reject record reads until it has caught up. Reads of
    // whole entries are allowed, because a new leader may have to replicate emptied entries before it can commit.
    if (id !== undefined && chunk.requiredCommitIndex > this.#deps.committed.index) {
      throw behindArchive(chunk.requiredCommitIndex);
    }
    chunk.isRead = true;
    // `Infinity` marks a chunk that was fetched from another replica without a read barrier. Such a chunk can be used
    // for replication, but not to serve records. Leave its last-use time unchanged so that it expires: while it is
    // cached, record reads cannot download a usable chunk for the same entries.
    if (chunk.requiredCommitIndex === Infinity) return;
    chunk.usedAtMs = chunk.active.atMs = this.#deps.clock.monotonic();
  }

  #miss(
    segment: Segment,
    walk: ColdWalk,
    block: Block,
    from: number,
    abandon: () => void,
  ): ProglogError {
    const { fetcher } = this.#deps;
    if (fetcher.source === undefined) return notLocal(segment);
    const fetch = async (sender: Sharer, limit?: number): Promise<void> => {
      const demand = { ...newDemand(sender), limit };
      const { id } = walk;
      if (id !== undefined && this.#usesRuns(id)) {
        const request = {
          id,
          offset: walk.next(),
          index: from,
          limit: Math.min(walk.limit, limit ?? Infinity),
        };
        if (await this.#deps.runs.fetch(request, this.#shared(demand))) return;
      }
      const [planned] = await this.#plan(segment, walk, demand);
      if (planned !== undefined && planned.from <= from && from < planned.to) {
        return fetcher.fetch({ ...planned, from }, demand);
      }
      const to = from < block.likelyTo ? block.likelyTo : block.to;
      return fetcher.fetch({ from, to, bytes: block.bytes }, demand);
    };
    return new ColdRead(
      (sender, signal, limit) => unlessAborted(fetch(sender, limit), signal),
      () => this.#deps.spansOf(segment, walk.id),
      segment.end.appendedAt || Infinity,
      // The batches of a compacted copy keep their epochs, so the terms of its entries say nothing about them.
      this.#isCopy(walk.id) ? undefined : onlyTerm(segment, from, block.to),
      abandon,
    );
  }

  async #readAhead(segment: Segment, reader: ColdWalk, previous: Demand): Promise<void> {
    const walk = { ...reader, limit: Math.min(reader.limit, previous.limit ?? Infinity) };
    if (walk.next() >= walk.limit) return;
    const demand = this.#widened(previous);
    const spans = await this.#plan(segment, walk, demand);
    // Do not prefetch whole entries from packs that are sorted by partition. On its next cache miss, the reader will
    // download only its own partition's batches from them (see `ColdRuns`).
    const source = this.#usesRuns(walk.id) ? this.#deps.runs.source : undefined;
    const plain = spans.filter(({ from }) => source?.mayBeSorted(from) !== true);
    this.#deps.fetcher.fetchAhead(plain, demand);
  }

  #isCopy(id: PartitionId | undefined): boolean {
    return id !== undefined && this.#deps.committed.table.copyWithId(id.topicId) !== undefined;
  }

  #usesRuns(id: PartitionId | undefined): boolean {
    return id !== undefined && id.topicId !== DEFAULT_TOPIC_ID && this.#deps.mayHaveRuns();
  }

  /** Increases the read-ahead of a reader that has consumed its prefetched data. */
  #widened(previous: Demand): Demand {
    const aheadBytes = Math.min(
      previous.aheadBytes * AHEAD_FACTOR,
      memoryPlan().coldCacheBytes * limits.readerAheadFraction,
      limits.fetchBytesMax * AHEAD_FACTOR,
    );
    return { ...previous, aheadBytes };
  }

  /**
   * Caps a reader's read-ahead at an equal share of the per-client budget. The budget is split among all partitions
   * being read, because batches prefetched for one partition are of no use to the others.
   */
  #shared(demand: Demand): Demand {
    const allBytes = memoryPlan().coldCacheBytes * limits.subjectAheadFraction;
    const shareBytes = allBytes / Math.max(1, this.readers);
    return { ...demand, aheadBytes: Math.min(demand.aheadBytes, shareBytes) };
  }

  /**
   * Returns the index ranges to download for a reader, about `aheadBytes` in total. Each separate range needs its own
   * request, so it counts as at least `fetchBytesMin` toward that total.
   */
  async #plan(first: Segment, walk: ColdWalk, { aheadBytes }: Demand): Promise<Span[]> {
    const { fetcher, segments } = this.#deps;
    const limitIndex = walk.id === undefined ? walk.limit : Infinity;
    const spanBytes = Math.max(limits.fetchBytesMin, aheadBytes / AHEAD_FACTOR);
    const spans: Span[] = [];
    let leftBytes = aheadBytes;
    let segment: Segment | undefined = first;
    try {
      for (
        let count = 0;
        count < limits.coldReadAheadSegmentsMax && segment?.isCold === true;
        count++
      ) {
        let open: Span | undefined;
        // Gaps between nearby blocks are fetched too, so that readers of other partitions need no requests of their
        // own.
        let last = { likelyTo: segment.firstIndex, position: count > 0 ? 0 : -Infinity, bytes: 0 };
        for await (const blocks of this.#blocks(segment, walk.id, walk.next())) {
          if (blocks.length === 0) break;
          const { hasSkips = false } = blocks[0] as Block;
          // If the segment has skip entries, local file positions can underestimate the download, because the pack may
          // still contain the dropped entries. Use the archive's size estimate too.
          const inArchive = (from: number, to: number): number =>
            hasSkips && from < to ? (fetcher.source?.bytesIn({ from, to }) ?? Infinity) : -Infinity;
          for (const block of blocks) {
            const { position, bytes, end } = block;
            if (block.isSkip === true && end >= walk.limit) return spans;
            if (block.isSkip === true) continue;
            const gapBytes = Math.max(
              position - last.position - last.bytes,
              inArchive(last.likelyTo, block.from),
            );
            const restBytes = Math.max(
              segment.sizeBytes - position - bytes,
              inArchive(block.to, segment.end.index),
            );
            const isNear = gapBytes <= this.#gapBytes(bytes);
            const addedBytes = isNear ? gapBytes + bytes : bytes;
            const from = fetcher.firstMissing(isNear ? last.likelyTo : block.from);
            const isAtEnd = isNear && end === Infinity && restBytes <= this.#gapBytes(bytes);
            const to = Math.min(limitIndex, isAtEnd ? segment.end.index : block.likelyTo);
            if (open !== undefined && isNear && from <= open.to && open.bytes < spanBytes) {
              open.to = Math.max(open.to, to);
              open.bytes += addedBytes;
            } else if (leftBytes <= 0) {
              return spans;
            } else if (from < to) {
              spans.push((open = { from, to, bytes: addedBytes }));
            }
            leftBytes -= isNear ? addedBytes : Math.max(bytes, limits.fetchBytesMin);
            last = block;
            if (end >= walk.limit && end < Infinity) return spans;
          }
        }
        if (leftBytes <= 0 || walk.next() >= walk.limit) break;
        segment = segments.after(segment);
      }
    } catch (error) {
      // Ignore a damaged or deleted index here. The read that reaches it reports the error.
      if (!(error instanceof ProglogError) && !isDiskError(error)) throw error;
    }
    return spans;
  }

  /**
   * Returns how many unwanted bytes may lie between two blocks that are downloaded with one request. The limit grows
   * with the number of partitions being read, because another partition's reader is then more likely to need those
   * bytes.
   */
  #gapBytes(blockBytes: number): number {
    const sharedBytes = 2 * blockBytes * (this.readers - 1);
    return Math.min(limits.fetchGapBytesMax + sharedBytes, limits.fetchBytesMax / 2);
  }

  /** Returns a function that stops counting the partition, unless another read has noted it too. */
  #noteReader({ id }: Pick<ColdWalk, "id">): () => void {
    const nowMs = this.#deps.clock.monotonic();
    const key = `${id?.topicId} ${id?.partition}`;
    const isNew = !this.#readAtMs.delete(key);
    this.#readAtMs.set(key, nowMs);
    for (const [oldest, atMs] of this.#readAtMs) {
      if (nowMs - atMs < limits.coldReaderIdleMs) break;
      this.#readAtMs.delete(oldest);
    }
    return () => {
      if (isNew && this.#readAtMs.get(key) === nowMs) this.#readAtMs.delete(key);
    };
  }

  async *#blocks(
    segment: Segment,
    id: PartitionId | undefined,
    from: number,
  ): AsyncGenerator<Block[]> {
    for (let next: number | undefined = from; next !== undefined;) {
      const blocks: Block[] = await this.blocksFrom(segment, id, next);
      yield blocks;
      next = blocks.at(-1)?.end;
    }
  }

  /** Like `blocksOf`, but uses the cache of recent blocks. */
  async blocksFrom(segment: Segment, id: PartitionId | undefined, next: number): Promise<Block[]> {
    const known = this.#recent.get(segment, id, next);
    if (known !== undefined) return known;
    const partition = id && this.#deps.committed.table.partition(id);
    const recordBytes = partition ? partition.appendedBytes / partition.nextOffset : Infinity;
    this.#indexed.delete(segment);
    this.#indexed.add(segment);
    for (const oldest of this.#indexed) {
      if (this.#indexed.size <= coldIndexesMax) break;
      if (oldest.isCold) oldest.dropIndexes();
      this.#indexed.delete(oldest);
    }
    return this.#recent.load(segment, id, next, recordBytes);
  }
}

/** The term of the cold segment's entries in the index range [`from`, `to`); undefined if they have several. */
function onlyTerm({ cold }: Segment, from: number, to: number): number | undefined {
  const run = cold?.termRuns.findLast(({ fromIndex }) => fromIndex < to);
  return run !== undefined && run.fromIndex <= from ? run.term : undefined;
}

/** Returns the entries in the index range [`from`, `to`), including skip entries that only partly overlap it. */
function entriesBetween(entries: readonly Entry[], from: number, to: number): Entry[] {
  const first = firstIndexWhere(entries.length, (at) => indexAfter(entries[at] as Entry) > from);
  let end = first;
  while ((entries[end]?.index ?? Infinity) < to) end += 1;
  return entries.slice(first, end);
}

/**
 * The error for a read of records that the archive has already removed, while this replica has not yet applied the
 * entry that removes them.
 */
export function behindArchive(removalIndex?: number): ProglogError {
  if (removalIndex === Infinity) {
    const text =
      "these records are missing or damaged in the archive, and another server's copy is not usable yet";
    return new ProglogError("UNAVAILABLE", `${text}: try again`);
  }
  const message =
    "some of these records have been removed from the archive. If this server is catching up, try again. " +
    "If another cluster has taken over the archive, that cluster has deleted the records: connect to it instead";
  const details = removalIndex === undefined ? {} : { removal_index: String(removalIndex) };
  return new ProglogError("UNAVAILABLE", message, { details });
}
