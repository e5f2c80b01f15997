/**
 * All servers drop records by the same rules, so one bug could delete every copy of a record. New data therefore
 * replaces stored data only after a *proof* that it has each live offset of its source.
 *
 * The proof compares offsets, and shares only the committed topics with the code that drops records. It needs no
 * `.side` file and accepts batches that were already empty, so it also works after damage and on a replica that is behind.
 * It does not compare content, so it cannot detect an erasure of the wrong record inside a batch.
 */
import { type Fields, NOT_RETRYABLE, type Observer, ProglogError } from "#base";
import type { RemovalRules } from "../topics/removed.ts";
import { inSlices } from "../turns.ts";
import { Coverage, type OffsetGap, type PartitionRange } from "./coverage.ts";
import { firstLiveOffset } from "./live-ranges.ts";

declare const PROVEN: unique symbol;

/**
 * Only `Proof.check` creates values of this type, which `Replacement`, the archive's `Cleaner` and a restore require.
 */
export type Proven<T> = T & { readonly [PROVEN]: true };

/** The live offsets according to the states before and after the source, for a writer that reads only part of it. */
export interface Expected {
  readonly ranges: readonly PartitionRange[];
  /** Which gaps at a lost skip are allowed. Default: all, because an operator has given those records up. */
  readonly isGivenUp?: (gap: PartitionRange) => boolean;
}

/** A copy lacks live records. The stored data is unchanged, so the code is not `DATA_LOSS`. */
export class ProofFailed extends ProglogError {
  readonly missing: PartitionRange;
  /** True if the writer read the missing records, which indicates a bug. If false, its source may lack them. */
  readonly wasRead: boolean;

  constructor(missing: PartitionRange, wasRead: boolean) {
    const { topicId, partition, from, to } = missing;
    const message =
      `a new copy of log data was missing offsets ${from} to ${to - 1} of partition ${partition} of topic ${topicId}, so it was discarded. ` +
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

/** The event and metric names mention only merges and are released, but the alert covers all writers. */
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
  /** The writer adds each entry as it was read, before anything is dropped. */
  readonly source: Coverage = new Coverage((range) => range.to > this.#firstLive(range));
  readonly #removed: RemovalRules | undefined;

  /** Without `removed`, all records are live. */
  constructor(removed: RemovalRules | undefined) {
    this.#removed = removed;
  }

  /** `found` is the coverage of `result`. Throws `ProofFailed`. */
  async check<T>(result: T, found: Coverage, expected?: Expected): Promise<Proven<T>> {
    const dropped = await this.firstGap(found, {
      ranges: this.source.runs,
      isGivenUp: () => false,
    });
    const missing = dropped ?? (expected && (await this.firstGap(found, expected)));
    if (missing !== undefined) throw new ProofFailed(missing, dropped !== undefined);
    return result as Proven<T>;
  }

  /** Ignores the records that have been removed since the ranges were computed. */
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
