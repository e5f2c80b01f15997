/** Decides how the conversion continues after a failed read. */
import type { Observer } from "#base";
import { failureOf } from "#server/service";
import type { PartitionReader } from "#server/service";
import { isLasting } from "../dead-letters/dead-letter.ts";

/**
 * Passes records that are damaged or frozen, because waiting for an operator would stop the jobs of all topics. Other
 * failures end the conversion, and the leader begins it again.
 */
export class UnreadableRecords {
  readonly #observer: Observer;
  readonly #log: PartitionReader;
  #last = { from: 0, to: 0 };

  constructor(observer: Observer, log: PartitionReader) {
    this.#observer = observer;
    this.#log = log;
  }

  /** Returns the offset at which to continue after a read from `from` has thrown. */
  skip(caught: unknown, from: number): number {
    const error = failureOf(caught);
    if (!isLasting(error) && !("frozen" in error.details)) throw error;
    const { topic, highWatermark } = this.#log;
    const last = this.#last;
    // The error for a frozen pack names no offsets. Doubling the step bounds the requests to the archive.
    const step = from === last.to ? Math.max(1, 2 * (last.to - last.from)) : 1;
    const named = Number(error.details["to_offset"] ?? from + step);
    const to = Math.max(from + 1, Math.min(named, highWatermark));
    this.#last = { from, to };
    const fields = { topic, from_offset: from, to_offset: to, reason: error.message };
    this.#observer.log("warn", "consumer.migration-incomplete", fields);
    return to;
  }
}
