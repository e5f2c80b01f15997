/**
 * Measures the `default` topic for size-based retention. A segment that has not been measured counts as empty, so a
 * missing size can only delay a deletion, and never causes one.
 *
 * A segment is measured while it is written, and the next segment's `.side` file stores the result. The size is unknown
 * for segments written by releases up to 0.5.0, after a truncation or a join, and for sparse segments after a restart.
 * A local segment is then measured by reading it. A cold one uses the pack sizes in the archive's catalog.
 */
import { batchEndOffset, firstIndexWhere, originalBatchBytes, hasCode, ProglogError } from "#base";
import type { DefaultSpan } from "../cold/source.ts";
import type { LogStart } from "../format/log-start.ts";
import * as limits from "../limits.ts";
import { type Reader, readTwice } from "../read/reader.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import type { Tiering } from "../tiering/tiering.ts";
import type { SegmentFacts } from "./default-retention.ts";

export interface DefaultSizeDeps {
  readonly segments: SegmentList;
  /** This reader reads only local segments, and never downloads from the archive. */
  readonly reader: Pick<Reader, "batches">;
  readonly tiering: Pick<Tiering, "defaultSpans">;
}

export class DefaultSize {
  readonly #deps: DefaultSizeDeps;
  #packs: readonly DefaultSpan[] = [];

  constructor(deps: DefaultSizeDeps) {
    this.#deps = deps;
  }

  /**
   * Returns each segment's end cursor, and an estimate of how many bytes of the `default` topic the segment contains.
   * One estimate may be too high, but the sum from any segment to the end of the log never is. Retention uses that sum,
   * so it never deletes too much.
   */
  get facts(): SegmentFacts[] {
    const { all } = this.#deps.segments;
    const counted = all.flatMap(({ head, end, defaultBytes: bytes = 0 }) =>
      bytes > 0 ? [{ from: head.nextOffset, to: end.offset, bytes }] : [],
    );
    const bytesFrom = lowerBoundOf([...counted, ...this.#packs]);
    return all.map(({ head, end }) => ({
      end,
      sizeBytes: bytesFrom(head.nextOffset) - bytesFrom(end.offset),
    }));
  }

  /**
   * Measures segments whose size is unknown, newest first, until the total reaches the size limit. One call reads about
   * `retentionCountBytesMax`, and the next call continues with the remaining segments.
   */
  async count({ offset, retentionBytes }: LogStart, mayContinue: () => boolean): Promise<void> {
    if (retentionBytes === 0) return;
    // The oldest segment can be deleted if the later ones alone reach the size limit, so its own size is not needed.
    const later = this.#deps.segments.all.filter(({ head }) => head.nextOffset > offset);
    const bytesMax = later.reduce((sum, each) => sum + (each.defaultBytes ?? each.sizeBytes), 0);
    if (bytesMax < retentionBytes) return;
    let countedBytes = 0;
    let leftBytes = limits.retentionCountBytesMax;
    let coldEndOffset = 0;
    for (const segment of later.reverse()) {
      if (countedBytes >= retentionBytes || leftBytes <= 0 || !mayContinue()) break;
      if (segment.defaultBytes === undefined && segment.isCold) {
        coldEndOffset ||= segment.end.offset;
      } else if (segment.defaultBytes === undefined) {
        leftBytes -= segment.sizeBytes;
        await this.#read(segment, mayContinue).catch(leaveUncounted);
      }
      countedBytes += segment.defaultBytes ?? 0;
    }
    if (coldEndOffset > (this.#packs.at(-1)?.to ?? 0)) {
      await this.#listPacks(coldEndOffset).catch(leaveUncounted);
    }
  }

  async #read(segment: Segment, mayContinue: () => boolean): Promise<void> {
    const { generation } = segment;
    let bytes = 0;
    // The active segment can grow during the reads. The loop still ends, at the latest when the segment is full.
    for (let next = segment.head.nextOffset; next < segment.end.offset;) {
      const options = { maxBytes: limits.retentionCountStepBytes, limitOffset: segment.end.offset };
      const read = (): Promise<Uint8Array[]> => this.#deps.reader.batches(next, options);
      try {
        const batches = await readTwice(next, () => 0, read);
        const last = batches.at(-1);
        if (last === undefined) return;
        for (const batch of batches) bytes += originalBatchBytes(batch);
        next = batchEndOffset(last);
      } catch (error) {
        // Count damaged records as 0 bytes and continue after them, so that the rest of the segment is still measured.
        const lostEnd = hasCode(error, "DATA_LOSS") ? Number(error.details["to_offset"] ?? 0) : 0;
        if (lostEnd <= next) throw error;
        next = lostEnd;
      }
      if (segment.generation !== generation || !mayContinue()) return;
    }
    segment.defaultBytes = bytes;
  }

  /**
   * Loads the size of the `default` topic's records in each archive pack. Ignores packs that begin after the last cold
   * segment, because it is not known whether their entries match this log.
   */
  async #listPacks(coldEndOffset: number): Promise<void> {
    const spans = await this.#deps.tiering.defaultSpans();
    this.#packs = spans.filter(({ from, to }) => from < to && from < coldEndOffset);
  }
}

/**
 * Ignores a disk or archive error, so that the rest of the retention pass still runs. Such errors are reported
 * elsewhere, and the next pass retries the measurement.
 */
function leaveUncounted(error: unknown): void {
  if (!(error instanceof ProglogError)) throw error;
}

/**
 * Returns a function that gives a lower bound on the size of all records from an offset on. The offset ranges of
 * archive packs and of segments can overlap. To count no record twice, it picks the non-overlapping ranges with the
 * largest total size (weighted interval scheduling).
 */
function lowerBoundOf(spans: DefaultSpan[]): (offset: number) => number {
  spans.sort((a, b) => a.from - b.from);
  const sums = new Float64Array(spans.length + 1);
  const bytesFrom = (offset: number): number =>
    sums[
      firstIndexWhere(spans.length, (at) => (spans[at] as DefaultSpan).from >= offset)
    ] as number;
  for (let at = spans.length - 1; at >= 0; at--) {
    const { to, bytes } = spans[at] as DefaultSpan;
    sums[at] = Math.max(sums[at + 1] as number, bytes + bytesFrom(to));
  }
  return bytesFrom;
}
