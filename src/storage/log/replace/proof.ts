/**
 * All servers drop records by the same rules, so one bug could delete every copy of a record. Before rewritten data
 * replaces the original, it is therefore checked to contain every live (not removed) offset of the original. This check
 * is called the *proof*.
 *
 * The proof is independent of the code that drops records: they share only the committed topic table. It needs no
 * `.side` file, so it works after damage. It accepts batches that were already emptied in the original, so it works on
 * a replica that has not applied their removal yet. It compares only offsets, so it cannot detect that the wrong record
 * was erased inside a batch.
 */
import { type Fields, NOT_RETRYABLE, type Observer, ProglogError } from "#base";
import type { RemovalRules } from "../topics/removed.ts";
import { inSlices } from "../turns.ts";
import { Coverage, type OffsetGap, type PartitionRange } from "./coverage.ts";
import { firstLiveOffset } from "./live-ranges.ts";

declare const PROVEN: unique symbol;

/**
 * Data that has passed `Proof.check`, the only function that returns this type. `Replacement`, the archive's `Cleaner`
 * and restores require it, so the compiler rejects code that skips the check.
 */
export type Proven<T> = T & { readonly [PROVEN]: true };

/**
 * The live offsets that rewritten data must contain. They are computed from the topic table snapshots at the start and
 * end of the original data. Pass them if the writer reads only part of the original data, because `Proof.source`
 * contains only the offsets that were read.
 */
export interface Expected {
  readonly ranges: readonly PartitionRange[];
  /**
   * Called for each range of missing offsets where the log has a skip entry that is marked as lost data. Returns true
   * to tolerate the gap. By default, all such gaps are tolerated, because an operator has accepted the loss.
   */
  readonly isGivenUp?: (gap: PartitionRange) => boolean;
}

/**
 * Thrown if rewritten data is missing live records. The original is unchanged, so the error code is not `DATA_LOSS`.
 */
export class ProofFailed extends ProglogError {
  readonly missing: PartitionRange;
  /**
   * True if the writer read the missing records and then dropped them, which indicates a bug. If false, the records may
   * already have been missing from the original data.
   */
  readonly wasRead: boolean;

  constructor(missing: PartitionRange, wasRead: boolean) {
    const { topicId, partition, from, to } = missing;
    const message =
      `a rewritten segment or archive object was missing offsets ${from} to ${to - 1} of partition ${partition} of topic ${topicId}, so it was discarded. ` +
      (wasRead ? "The original is unchanged: report this as a bug" : "Try again");
    super("UNAVAILABLE", message, { details: NOT_RETRYABLE });
    this.missing = missing;
    this.wasRead = wasRead;
  }

  alert(observer: Observer, component: "log" | "archive", fields: Fields): void {
    const { topicId, partition, from: fromOffset, to: toOffset } = this.missing;
    alertFailedProof(observer, component, { ...fields, topicId, partition, fromOffset, toOffset });
  }
}

/**
 * Logs and counts a failed proof for any kind of rewrite. The event and metric names say "merge", but are already
 * released and so cannot change.
 */
export function alertFailedProof(
  observer: Observer,
  component: "log" | "archive",
  fields: Fields,
): void {
  const event = component === "log" ? "log.merge-proof-failed" : "archive.merge-proof-failed";
  observer.count("log_merge_proofs_failed_total");
  observer.log("error", event, fields);
}

export class Proof {
  /**
   * The live offsets of the original data. The writer must add each entry that it reads, before dropping any records.
   */
  readonly source: Coverage = new Coverage((range) => range.to > this.#firstLive(range));
  readonly #removed: RemovalRules | undefined;

  /** If `removed` is undefined, no record counts as removed, so the new data must contain every record. */
  constructor(removed: RemovalRules | undefined) {
    this.#removed = removed;
  }

  /**
   * Verifies that `result` contains every live offset, or throws `ProofFailed`. `found` lists the offsets in `result`.
   */
  async check<T>(result: T, found: Coverage, expected?: Expected): Promise<Proven<T>> {
    const dropped = await this.firstGap(found, {
      ranges: this.source.runs,
      isGivenUp: () => false,
    });
    const missing = dropped ?? (expected && (await this.firstGap(found, expected)));
    if (missing !== undefined) throw new ProofFailed(missing, dropped !== undefined);
    return result as Proven<T>;
  }

  /**
   * Returns the first offsets in `ranges` that are missing from `found`. Records that have been removed since `ranges`
   * was computed do not count as missing.
   */
  async firstGap(found: Coverage, { ranges, isGivenUp }: Expected): Promise<OffsetGap | undefined> {
    let missing: OffsetGap | undefined;
    await inSlices(ranges.length, (first, end) => {
      for (const range of ranges.slice(first, end)) {
        const gaps = found.gapsIn({ ...range, from: Math.max(range.from, this.#firstLive(range)) });
        missing ??= gaps.find((gap) => gap.cause !== "lost-skip" || isGivenUp?.(gap) === false);
      }
    });
    return missing;
  }

  #firstLive(range: PartitionRange): number {
    return this.#removed === undefined ? 0 : firstLiveOffset(this.#removed, range);
  }
}
