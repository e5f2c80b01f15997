import { DEFAULT_TOPIC_ID, ENTRY_TYPE, isEmptiedBatch } from "#base";
import type { Entry } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import { decodeSkip, isSkip } from "../format/skip-entry.ts";
import { DEFAULT_PARTITION, offsetsOf, partsIn } from "../format/topic-entry.ts";
import type { PartitionId, TopicPart } from "../format/topic-entry.ts";
import type { Segment } from "../segment/segment.ts";
import type { TopicRows } from "../segment/side-search.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import type { TopicTable } from "../topics/topic-table.ts";
import { inSlices } from "../turns.ts";

/** Consecutive segments, with the topics before the first one and after the last one. */
export interface Span extends Pick<Segment, "start" | "end"> {
  readonly before: TopicRows;
  readonly after: TopicRows;
}

export interface LiveRange extends PartitionId, OffsetRange {}

/**
 * The offsets that were appended in a span, and are not removed. This uses only the two states, and neither
 * an index nor an entry. `lowestOffset` is that of `default`. The rows are those of `after`.
 */
export function* liveRanges(
  { start, end, before, after }: Span,
  table: TopicTable,
  lowestOffset: number,
  fromRow: number = 0,
  toRow: number = after.count,
): Generator<LiveRange> {
  const from = Math.max(lowestOffset, start.offset);
  if (fromRow === 0 && from < end.offset) yield { ...DEFAULT_PARTITION, from, to: end.offset };
  for (let row = fromRow; row < toRow; row++) {
    const { topicId, partition, nextOffset: to } = after.at(row);
    const id = { topicId, partition };
    // A topic or a copy that the table lacks is deleted.
    const lowest = table.partition(id)?.ownLowestOffset ?? Infinity;
    const first = lowest < to ? Math.max(lowest, before.find(id)?.nextOffset ?? 0) : to;
    if (first < to) yield { topicId, partition, from: first, to };
  }
}

/** The same for the event loop. The result can include offsets that are removed meanwhile. */
export async function liveRangesInSlices(
  span: Span,
  table: TopicTable,
  lowestOffset: number,
): Promise<LiveRange[]> {
  const ranges: LiveRange[] = [];
  await inSlices(span.after.count, (from, to) =>
    ranges.push(...liveRanges(span, table, lowestOffset, from, to)),
  );
  return ranges;
}

/** The batches of an entry, also those that are emptied. */
export function batchesOf(entry: Entry): readonly TopicPart[] {
  if (entry.type !== ENTRY_TYPE.records) return partsIn(entry);
  return [{ topicId: DEFAULT_TOPIC_ID, partition: 0, batch: entry.payload }];
}

/** The last offsets of a partition that follow each other without a gap. */
interface Run extends PartitionId {
  from: number;
  to: number;
  /** The number of lost skips before its last batch. */
  losses: number;
  /** The start of the partition's first batch, the lost skips before that, and whether the run begins with it. */
  readonly firstFrom: number;
  readonly firstLosses: number;
  isFirst: boolean;
}

/** A `Coverage` as plain data. */
export interface CoverageRows {
  /** The fields of each run, in the order of `Run`. */
  readonly runs: Float64Array;
  readonly losses: number;
}
const RUN_FIELDS = 8;

function restart(run: Run, from: number): void {
  run.from = from;
  run.isFirst = false;
}

/**
 * The offsets that some entries have records for. Removals cut only the beginning of a partition, so its live
 * offsets are all there if its last run of batches includes them.
 *
 * A lost skip explains one gap in each partition: the one between the batches around it.
 */
export class Coverage {
  readonly #runs = new PartitionMap<Run>();
  #losses = 0;

  /** Entries must be added in order. */
  add(entry: Entry): void {
    if (isSkip(entry) && decodeSkip(entry).isLost) this.#losses += 1;
    for (const part of batchesOf(entry)) {
      if (isEmptiedBatch(part.batch)) continue;
      const { from, to } = offsetsOf(part.batch);
      this.#addBatch(part, from, this.#losses).to = to;
    }
  }

  /** Returns the run of a batch that begins at `from`. The caller sets its end. */
  #addBatch(id: PartitionId, from: number, losses: number): Run {
    let run = this.#runs.get(id);
    if (run === undefined) {
      const { topicId, partition } = id;
      const first = { firstFrom: from, firstLosses: losses, isFirst: true };
      run = { topicId, partition, from: losses > 0 ? 0 : from, to: from, losses, ...first };
      this.#runs.set(id, run);
    }
    if (!(from === run.to || (from > run.to && losses > run.losses))) restart(run, from);
    run.losses = losses;
    return run;
  }

  rows(): CoverageRows {
    const runs = [...this.#runs].flatMap((run) => {
      const { topicId, partition, from, to, losses, firstFrom, firstLosses, isFirst } = run;
      return [topicId, partition, from, to, losses, firstFrom, firstLosses, Number(isFirst)];
    });
    return { runs: Float64Array.from(runs), losses: this.#losses };
  }

  /** Has the same effect as `add` for the entries that another coverage has got. They must be the next ones. */
  async addRows({ runs, losses }: CoverageRows): Promise<void> {
    await inSlices(runs.length / RUN_FIELDS, (from, to) =>
      this.#addRuns(runs.subarray(from * RUN_FIELDS, to * RUN_FIELDS)),
    );
    this.#losses += losses;
  }

  #addRuns(runs: Float64Array): void {
    for (let at = 0; at < runs.length; at += RUN_FIELDS) {
      const field = (n: number): number => runs[at + n] as number;
      const id = { topicId: field(0), partition: field(1) };
      const run = this.#addBatch(id, field(5), this.#losses + field(6));
      if (field(7) === 0) restart(run, field(2));
      run.to = field(3);
      run.losses = this.#losses + field(4);
    }
  }

  /** The offset after the last batch of a partition. */
  endOf(id: PartitionId): number {
    return this.#runs.get(id)?.to ?? 0;
  }

  async firstMissing(ranges: readonly LiveRange[]): Promise<LiveRange | undefined> {
    let missing: LiveRange | undefined;
    await inSlices(ranges.length, (from, to) => {
      missing ??= ranges.slice(from, to).find((range) => !this.has(range));
    });
    return missing;
  }

  has(range: LiveRange): boolean {
    const { from, to, losses } = this.#runs.get(range) ?? { from: 0, to: 0, losses: 0 };
    // Offsets that the run does not reach can be in a later loss.
    const end = losses < this.#losses ? Infinity : to;
    return from <= range.from && range.to <= end;
  }
}
