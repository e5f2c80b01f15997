import { type Entry, firstIndexWhere, isEmptiedBatch } from "#base";
import type { OffsetRange } from "../format/erased-batch.ts";
import { decodeSkip, isSkip } from "../format/skip-entry.ts";
import { batchesOf, offsetsOf, type PartitionId } from "../format/topic-entry.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { inSlices } from "../turns.ts";

export interface PartitionRange extends PartitionId, OffsetRange {}

/**
 * A range of missing offsets. `cause` states what was found in the log in place of their batches:
 *
 * - `hole`: entries that the archive has lost, in a cold segment that is being salvaged (see `tiering/remains.ts`).
 * - `lost-skip`: a skip entry that is marked as lost data.
 * - `nothing`: neither of these, so the gap is unexplained.
 */
export interface OffsetGap extends PartitionRange {
  readonly cause: "hole" | "lost-skip" | "nothing";
}

/**
 * Running counts of the skip entries marked as lost, and of the entries in holes (see `OffsetGap`). If a count differs
 * between two batches, data was lost between them.
 */
interface Losses {
  readonly lostSkips: number;
  readonly holes: number;
}

/**
 * A range of consecutive offsets that are present in one partition. A lost entry between two batches starts a new
 * range, even if their offsets are consecutive.
 */
interface Run extends PartitionRange, Losses {
  to: number;
}

/**
 * A `Coverage` serialized as a typed array, which is fast to send between threads. This form cannot represent the holes
 * of a salvaged segment (see `OffsetGap`).
 */
export interface CoverageRows {
  readonly runs: Float64Array;
  readonly lostSkips: number;
}
const RUN_FIELDS = 5;

/** Tracks which offsets of each partition are present in a set of entries. Emptied batches do not count. */
export class Coverage {
  /**
   * Each partition's ranges of consecutive offsets, sorted by `from`. Most partitions have only one, because records
   * are removed only from the start of a partition.
   */
  readonly #runs = new PartitionMap<Run[]>();
  readonly #isWanted: (range: PartitionRange) => boolean;
  readonly #losses = { lostSkips: 0, holes: 0 };

  constructor(isWanted: (range: PartitionRange) => boolean = () => true) {
    this.#isWanted = isWanted;
  }

  /** Adds the offsets of an entry's batches. Add entries in log order, or `gapsIn` can report the wrong `cause`. */
  add(entry: Entry, isInHole = false): void {
    if (isInHole) this.#losses.holes += 1;
    else if (isSkip(entry) && decodeSkip(entry).isLost) this.#losses.lostSkips += 1;
    const { lostSkips, holes } = this.#losses;
    for (const { topicId, partition, batch } of batchesOf(entry)) {
      if (isEmptiedBatch(batch)) continue;
      const { from, to } = offsetsOf(batch);
      this.#addRun({ topicId, partition, from, to, lostSkips, holes });
    }
  }

  #addRun(run: Run): void {
    if (!this.#isWanted(run)) return;
    const runs = this.#runs.get(run) ?? [];
    if (runs.length === 0) this.#runs.set(run, runs);
    const at = runs.findLastIndex(({ from }) => from <= run.from);
    const previous = runs[at];
    const continues = previous?.to === run.from && lossBetween(previous, run) === "nothing";
    if (previous !== undefined && (continues || previous.to > run.from)) {
      previous.to = Math.max(previous.to, run.to);
    } else {
      runs.splice(at + 1, 0, run);
    }
  }

  get runs(): readonly Run[] {
    return [...this.#runs].flat();
  }

  rows(): CoverageRows {
    const fields = this.runs.flatMap(({ topicId, partition, from, to, lostSkips }) => {
      return [topicId, partition, from, to, lostSkips];
    });
    return { runs: Float64Array.from(fields), lostSkips: this.#losses.lostSkips };
  }

  /**
   * Adds the offsets of another `Coverage`, which was serialized with `rows`. The effect is the same as calling `add`
   * for each entry that the other `Coverage` has seen.
   */
  async addRows({ runs, lostSkips }: CoverageRows): Promise<void> {
    const { lostSkips: earlier, holes } = this.#losses;
    await inSlices(runs.length / RUN_FIELDS, (first, end) => {
      for (let at = first * RUN_FIELDS; at < end * RUN_FIELDS; at += RUN_FIELDS) {
        const [topicId = 0, partition = 0, from = 0, to = 0, lostSkips = 0] = runs.subarray(at);
        this.#addRun({ topicId, partition, from, to, lostSkips: earlier + lostSkips, holes });
      }
    });
    this.#losses.lostSkips += lostSkips;
  }

  /** The offset after the last batch of a partition. */
  endOf(id: PartitionId): number {
    return this.#runs.get(id)?.at(-1)?.to ?? 0;
  }

  /**
   * Returns the numbers of the entries in holes that lie between the batches before and after a gap. These entries are
   * numbered from 0, in the order of `add`. The range is empty if a lost skip entry outside the holes explains the gap.
   */
  holesAround(gap: PartitionRange): { readonly from: number; readonly to: number } {
    const runs = this.#runs.get(gap) ?? [];
    const later = firstIndexWhere(runs.length, (at) => (runs[at] as Run).from >= gap.to);
    const before = runs[later - 1] ?? { lostSkips: 0, holes: 0 };
    const after = runs[later] ?? this.#losses;
    return {
      from: after.lostSkips > before.lostSkips ? after.holes : before.holes,
      to: after.holes,
    };
  }

  gapsIn(range: PartitionRange): OffsetGap[] {
    const { topicId, partition } = range;
    const gaps: OffsetGap[] = [];
    let { from } = range;
    let previous: Losses = { lostSkips: 0, holes: 0 };
    const end = { ...this.#losses, from: range.to, to: range.to };
    const runs = this.#runs.get(range) ?? [];
    const firstLater = firstIndexWhere(runs.length, (at) => (runs[at] as Run).from > range.from);
    for (let at = Math.max(0, firstLater - 1); from < range.to; at++) {
      const run = runs[at] ?? end;
      const to = Math.min(run.from, range.to);
      if (from < to) gaps.push({ topicId, partition, from, to, cause: lossBetween(previous, run) });
      from = Math.max(from, run.to);
      previous = run;
    }
    return gaps;
  }
}

function lossBetween(earlier: Losses, later: Losses): OffsetGap["cause"] {
  if (later.holes > earlier.holes) return "hole";
  return later.lostSkips > earlier.lostSkips ? "lost-skip" : "nothing";
}
