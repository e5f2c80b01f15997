import { encodeParts, offsetsOf, partsOf } from "#storage/log";
import type { Partition, TopicPart } from "#storage/log";
import * as limits from "../limits.ts";
import type { ProducerBatch } from "../producers/codec.ts";

/**
 * Batches for topics that a leader has decided and that will share the next entry. One entry for many
 * small topics costs less than one for each.
 */
export class OpenParts {
  #parts: TopicPart[] = [];
  #bytes = 0;
  /** All parts of an entry have the same one, because the producer table is sorted by entry. */
  #producerId: number | undefined;
  /** The next offsets of partitions with decided batches that the log does not have yet. */
  readonly #ends = new Map<Partition, number>();

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /** The next offset of a partition, including the batches here. */
  nextOffset(partition: Partition): number {
    return this.#ends.get(partition) ?? partition.nextOffset;
  }

  /** Whether a batch of this size can share the entry. A larger one gets an entry of its own. */
  fits(bytes: number, producerId: number | undefined): boolean {
    if (this.isEmpty) return true;
    return this.#producerId === producerId && this.#bytes + bytes <= limits.topicEntryBytes;
  }

  /** Adds a batch that has the partition's next offset. */
  add(partition: Partition, batch: Uint8Array, producerId?: number): void {
    const { topicId, partition: number } = partition;
    this.#parts.push({ topicId, partition: number, batch });
    this.#bytes += batch.length;
    this.#producerId = producerId;
    this.appended(partition, offsetsOf(batch).to);
  }

  /** Notes the next offset of a partition after a batch in an entry of its own. */
  appended(partition: Partition, nextOffset: number): void {
    this.#ends.set(partition, nextOffset);
  }

  /** The payload of the entry. */
  take(): Uint8Array {
    const payload = encodeParts(this.#parts);
    this.#parts = [];
    this.#bytes = 0;
    return payload;
  }

  /** Call this when the log has the entries, or when they are dropped. */
  forget(): void {
    this.#parts = [];
    this.#bytes = 0;
    this.#ends.clear();
  }
}

/** The batch of a producer in the payload of an entry for topics. */
export function batchIn(
  payload: Uint8Array,
  { topicId, partition }: Partition,
  { baseOffset }: ProducerBatch,
): Uint8Array | undefined {
  const found = partsOf(payload).find(
    (part) =>
      part.topicId === topicId &&
      part.partition === partition &&
      offsetsOf(part.batch).from === baseOffset,
  );
  return found?.batch;
}
