import {
  BATCH_ATTRIBUTES,
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  batchBaseOffset,
  replaceRecords,
} from "#base";
import { encodeParts } from "#storage/log";
import type { PartitionId, TopicPart } from "#storage/log";
import type { CopyAppend } from "../appends/compaction-rules.ts";
import type { CopyBatch } from "./copying.ts";
import type { CompactionCodecs, CompactionLimits } from "./options.ts";

export interface CopyEntryRules extends Pick<CompactionLimits, "batchBytesMax"> {
  readonly origin: PartitionId;
  readonly copyId: number;
}

/** Compresses the batches of a copy, and encodes its entries. Small batches share an entry. */
export class CopyEntries {
  readonly finished: CopyAppend[] = [];
  readonly #rules: CopyEntryRules;
  readonly #codecs: CompactionCodecs | undefined;
  #parts: TopicPart[];
  #partsBytes: number;

  constructor(
    rules: CopyEntryRules,
    codecs: CompactionCodecs | undefined,
    unfinished: readonly TopicPart[],
  ) {
    this.#rules = rules;
    this.#codecs = codecs;
    this.#parts = [...unfinished];
    this.#partsBytes = unfinished.reduce((sum, { batch }) => sum + batch.length, 0);
  }

  /** The batches that are not part of an entry yet. */
  get unfinished(): readonly TopicPart[] {
    return this.#parts;
  }

  async add(batches: readonly CopyBatch[]): Promise<void> {
    const { origin, copyId, batchBytesMax } = this.#rules;
    const { topicId, partition } = origin;
    for (const { batch: plain, appendedAt, wantsCompression } of batches) {
      const batch = wantsCompression ? await this.#compressed(plain) : plain;
      const from = { topicId, partition, appendedAt };
      this.#parts.push({ topicId: copyId, partition: 0, batch, origin: from });
      this.#partsBytes += batch.length;
      if (2 * this.#partsBytes >= batchBytesMax) this.finish();
    }
  }

  /** Encodes the batches collected so far as one entry, and adds it to `finished`. Does nothing if there are none. */
  finish(): void {
    const [first] = this.#parts;
    if (first === undefined) return;
    this.finished.push({
      kind: "batches",
      copyId: this.#rules.copyId,
      offset: batchBaseOffset(first.batch),
      payload: encodeParts(this.#parts),
    });
    this.#parts = [];
    this.#partsBytes = 0;
  }

  /** Compresses with gzip, the only codec that all clients can read and that the server can encode. */
  async #compressed(batch: Uint8Array): Promise<Uint8Array> {
    const records = batch.subarray(BATCH_OVERHEAD_BYTES);
    const block = (await this.#codecs?.gzip(records)) ?? records;
    if (block.length >= records.length) return batch;
    return replaceRecords(batch, block, BATCH_ATTRIBUTES.erased | BATCH_CODEC.gzip);
  }
}
