import { DEFAULT_TOPIC_ID, isEmptiedBatch } from "#base";
import type { Entry, Job } from "#base";
import { copyChunk, groupsIn, surveyChunk } from "../cleanup/chunk-copy.ts";
import type { ChunkToCopy } from "../cleanup/chunk-copy.ts";
import { isRemovedIn } from "../cleanup/reclaimable.ts";
import type { RemovalRules } from "../cleanup/reclaimable.ts";
import { removedIn } from "../cleanup/table-excerpt.ts";
import { decodeSkip, isSkip } from "../format/skip-entry.ts";
import { offsetsOf } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Reader } from "../read/reader.ts";
import type { Chunk, Chunks, ChunkStart } from "../segment/chunks.ts";
import { FramesInMemory } from "../segment/entry-writer.ts";
import type { Pace, Replacement } from "../segment/replacement.ts";
import type { Segment } from "../segment/segment.ts";
import { batchesOf, Coverage } from "./coverage.ts";
import type { LiveRange } from "./coverage.ts";
import { indexAfterAll, liveReads } from "./live-entries.ts";
import { SparseWriter } from "./sparse-writer.ts";
import type { SparseWriterState } from "./sparse-writer.ts";

export interface SegmentCopyDeps {
  /** The merged file, with its salt and its writer. */
  readonly file: Replacement;
  readonly salt: Uint8Array;
  readonly writer: SparseWriter;
  readonly chunks: Chunks;
  readonly reader: Pick<Reader, "entries">;
  readonly removed: RemovalRules;
  readonly committed: { readonly index: number };
}

/**
 * Copies the live entries of one input of a merge. Jobs copy the intact chunks of a local segment
 * (`cleanup/chunk-copy.ts`). The reader gets all other entries: it fetches cold ones, rebuilds a wrong index, and
 * reports damage.
 */
export class SegmentCopy {
  /** If this is set, the copy has ended early. See `showsBehind`. */
  isBehind: boolean = false;
  readonly #segment: Segment;
  readonly #deps: SegmentCopyDeps;
  readonly #found = new Coverage();
  /** The index of the next entry to copy. */
  #next: number;
  /** The end of the last chunk. */
  #end: (Pick<ChunkStart, "position" | "cursor"> & { readonly life: number }) | undefined;

  constructor(segment: Segment, deps: SegmentCopyDeps) {
    this.#segment = segment;
    this.#deps = deps;
    this.#next = segment.start.index;
  }

  /** Yields the size of what each step has read. */
  async *steps(ranges: readonly LiveRange[], pace: Pace): AsyncGenerator<number, void> {
    const segment = this.#segment;
    const gapBytesMax = segment.isCold ? limits.fetchGapBytesMax : undefined;
    for await (const { from, to, bytes } of liveReads(segment, ranges, this.#found, gapBytesMax)) {
      for (this.#next = Math.max(this.#next, from); this.#next < to;) {
        const stepBytes = Math.min(pace.stepBytes(), bytes);
        const readBytes =
          (await this.#copyChunk(to, stepBytes)) ?? (await this.#copyEntries(to, stepBytes));
        if (this.isBehind) return;
        yield readBytes;
      }
    }
  }

  /** Undefined if there is no intact chunk. */
  async #copyChunk(to: number, stepBytes: number): Promise<number | undefined> {
    const { file, salt, writer, chunks, removed, committed } = this.#deps;
    const { life } = this.#segment;
    const start = await this.#segment.reading(() => this.#load(stepBytes));
    this.#end = undefined;
    if (start === undefined) return undefined;
    const wanted = { from: this.#next, to };
    const survey = await chunks.run(surveyChunk, (bytes) => ({ bytes, start, wanted }));
    if (survey.result === undefined || start.position === start.sizeBytes) return undefined;
    const { endPosition: position, cursor } = survey.result;
    // No await precedes the excerpt, so this index includes every removal that the job uses.
    const task = { salt, committedIndex: committed.index, writer: writer.save() };
    const copied = await copyChunk(chunks, survey, { job: mergeChunk, task, removed });
    this.isBehind = copied.writer === undefined;
    if (copied.writer === undefined) return 0;
    if (copied.bytes.length > 0) await file.write(copied.bytes);
    writer.restore(copied.writer);
    this.#found.addRows(survey.coverage);
    this.#next = Math.max(this.#next, cursor.index);
    this.#end = { position, cursor, life };
    return position - start.position;
  }

  /** Continues behind the last chunk, unless the index has a later row before the next entry. */
  async #load(stepBytes: number): Promise<ChunkStart | undefined> {
    const segment = this.#segment;
    if (segment.isCold) return undefined;
    const row = (await segment.indexes()).offsets.rowForIndex(this.#next);
    if (row === undefined) return undefined;
    const { index, baseOffset: offset, term } = row;
    const last = this.#end;
    const { position, cursor } =
      last?.life === segment.life && last.cursor.index >= index
        ? last
        : { position: row.position, cursor: { index, offset, term, appendedAt: 0 } };
    const start = { sizeBytes: segment.sizeBytes, salt: segment.head.salt, position, cursor };
    await segment.withFile((file) => this.#deps.chunks.load(file, start, stepBytes));
    return start;
  }

  async #copyEntries(to: number, stepBytes: number): Promise<number> {
    const { writer, reader, removed, committed } = this.#deps;
    const maxBytes = Math.min(stepBytes, limits.rewriteStepAtRest.bytes);
    const entries = await reader.entries(this.#next, { maxBytes, toIndex: to - 1 });
    this.#next = indexAfterAll(entries);
    this.isBehind = entries.some((entry) => showsBehind(entry, removed, committed.index));
    if (this.isBehind) return 0;
    for (const entry of entries) this.#found.add(entry);
    await writer.take(entries);
    return entries.reduce((sum, { payload }) => sum + payload.length, 0);
  }
}

export interface MergeTask {
  readonly salt: Uint8Array;
  readonly committedIndex: number;
  readonly writer: SparseWriterState;
}

export interface MergedChunk extends Chunk {
  /** Undefined if this replica is behind. */
  readonly writer: SparseWriterState | undefined;
}

/** Returns the next bytes of the merged file. */
export const mergeChunk: Job<ChunkToCopy<MergeTask>, MergedChunk> = {
  name: "log.merge-chunk",
  async run(chunk) {
    const { salt, committedIndex: index, writer: state } = chunk.task;
    const removed = removedIn(chunk.excerpt);
    const frames = new FramesInMemory(salt);
    const committed = { index, table: removed.topics };
    const writer = new SparseWriter(frames, state.cursor, committed, isRemovedIn(removed));
    writer.restore(state);
    for await (const entries of groupsIn(chunk)) {
      if (entries.some((entry) => showsBehind(entry, removed, index)))
        return { bytes: chunk.bytes, writer: undefined };
      await writer.take(entries);
    }
    return { writer: writer.save(), bytes: frames.over(chunk.bytes) };
  },
};

/** Whether another server has dropped records here that are live by what this one has committed. */
export function showsBehind(entry: Entry, removed: RemovalRules, committedIndex: number): boolean {
  if (isSkip(entry)) return decodeSkip(entry).needs > committedIndex;
  return batchesOf(entry).some((part) => {
    if (!isEmptiedBatch(part.batch)) return false;
    const lowestOffset =
      part.topicId === DEFAULT_TOPIC_ID
        ? removed.lowestOffset
        : (removed.topics.partition(part)?.ownLowestOffset ?? Infinity);
    return offsetsOf(part.batch).to > lowestOffset;
  });
}
