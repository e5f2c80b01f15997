import * as limits from "../limits.ts";

/**
 * The memory of the records that one partition has sent, and that are not acknowledged yet. Each partition has a
 * producer with a buffer of its own, so the partitions of a topic share a total. One busy partition can use all of it.
 */
export class SendWindow {
  readonly #total: { bytes: number };
  #bytes = 0;

  constructor(sharedWith?: SendWindow) {
    this.#total = sharedWith === undefined ? { bytes: 0 } : sharedWith.#total;
  }

  /** Whether the partition must wait for its acknowledgements. It never waits for those of another one. */
  get isFull(): boolean {
    return (
      this.#total.bytes > limits.mirrorSentBytesMax &&
      this.#bytes > limits.mirrorPartitionSentBytesMin
    );
  }

  /** `bytes` is negative for a record that is acknowledged or has failed. */
  add(bytes: number): void {
    this.#bytes += bytes;
    this.#total.bytes += bytes;
  }
}
