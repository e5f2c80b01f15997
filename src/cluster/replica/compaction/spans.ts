import type { OffsetRange } from "#storage/log";
import type { Bitmap } from "./bitmap.ts";

/** The cost of looking up one record in the bitmap of removed records, relative to reading one byte. */
const MARK_WORK_BYTES = 1 / 8;

/** A run of whole batches, with its range of record numbers. */
export interface Span extends OffsetRange {
  readonly firstRecord: number;
  readonly endRecord: number;
}

/**
 * Numbers the records of a compaction round from 0, and groups consecutive batches into spans. If all records of a span
 * are removed, the copying phase does not read that span.
 */
export class Spans {
  readonly #recordsMin: number;
  /** The first offset and the first record of each span. */
  readonly #offsets: number[] = [];
  readonly #records: number[] = [];
  #recordCount = 0;

  constructor(recordsMin: number) {
    this.#recordsMin = recordsMin;
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  /**
   * Registers the next batch, whose first offset is `from`. Starts a new span if the current one has enough records.
   */
  add(from: number, recordCount: number): void {
    if (this.#recordCount - (this.#records.at(-1) ?? -Infinity) >= this.#recordsMin) {
      this.#offsets.push(from);
      this.#records.push(this.#recordCount);
    }
    this.#recordCount += recordCount;
  }

  /**
   * Finds the spans in which at least one record survives compaction, and appends them to `spans`. Adjacent spans are
   * merged. `endOffset` is the offset after the last batch. Yields the work done, in bytes.
   */
  *findSurvivors(removed: Bitmap, endOffset: number, spans: Span[]): Generator<number, void> {
    for (const [at, firstRecord] of this.#records.entries()) {
      const endRecord = this.#records[at + 1] ?? this.#recordCount;
      yield (endRecord - firstRecord) * MARK_WORK_BYTES;
      if (removed.hasAll(firstRecord, endRecord)) continue;
      const from = this.#offsets[at] as number;
      const to = this.#offsets[at + 1] ?? endOffset;
      const first = spans.at(-1)?.to === from ? (spans.pop() as Span) : { from, firstRecord };
      spans.push({ from: first.from, to, firstRecord: first.firstRecord, endRecord });
    }
  }
}
