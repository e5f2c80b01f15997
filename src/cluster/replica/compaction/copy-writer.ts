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
import type { Pace } from "./pace.ts";

export interface CopyWriterDeps {
  readonly origin: PartitionId;
  readonly copyId: number;
  readonly limits: Pick<CompactionLimits, "batchBytesMax" | "uncommittedBytesMax">;
  readonly codecs: CompactionCodecs | undefined;
  readonly pace: Pick<Pace, "copy" | "isBusy">;
  /** Resolves when the entry is committed. After a rejection, the later promises are not awaited. */
  readonly propose: (append: CopyAppend) => Promise<unknown>;
}

/** Compresses the batches of a copy, and appends them at the allowed rate. Small ones share an entry. */
export class CopyWriter {
  readonly #deps: CopyWriterDeps;
  #parts: TopicPart[] = [];
  #partsBytes = 0;
  /** Oldest first. */
  readonly #uncommitted: { readonly bytes: number; readonly done: Promise<unknown> }[] = [];
  #uncommittedBytes = 0;

  constructor(deps: CopyWriterDeps) {
    this.#deps = deps;
  }

  /** Rejects with the refusal of these or of earlier batches. */
  async write(batches: readonly CopyBatch[]): Promise<void> {
    const { origin, copyId, limits } = this.#deps;
    const { topicId, partition } = origin;
    for (const { batch: plain, appendedAt, wantsCompression } of batches) {
      const batch = wantsCompression ? await this.#compressed(plain) : plain;
      const from = { topicId, partition, appendedAt };
      this.#parts.push({ topicId: copyId, partition: 0, batch, origin: from });
      this.#partsBytes += batch.length;
      if (2 * this.#partsBytes >= limits.batchBytesMax) await this.#append();
    }
  }

  /** Resolves when all batches are committed. */
  async finish(): Promise<void> {
    await this.#append();
    await this.#waitUntil(0);
  }

  /** Always with gzip, the only codec that all clients read and that has an encoder here. */
  async #compressed(batch: Uint8Array): Promise<Uint8Array> {
    const records = batch.subarray(BATCH_OVERHEAD_BYTES);
    const block = (await this.#deps.codecs?.gzip(records)) ?? records;
    if (block.length >= records.length) return batch;
    return replaceRecords(batch, block, BATCH_ATTRIBUTES.erased | BATCH_CODEC.gzip);
  }

  async #append(): Promise<void> {
    const { copyId, limits, pace, propose } = this.#deps;
    const [first] = this.#parts;
    if (first === undefined) return;
    const payload = encodeParts(this.#parts);
    const bytes = payload.length;
    this.#parts = [];
    this.#partsBytes = 0;
    // The appends of clients share their fsync with the copy, and wait longer for each further entry.
    await this.#waitUntil(pace.isBusy ? 0 : limits.uncommittedBytesMax - bytes);
    await pace.copy(bytes);
    const done = propose({
      kind: "batches",
      copyId,
      offset: batchBaseOffset(first.batch),
      payload,
    });
    this.#uncommitted.push({ bytes, done });
    this.#uncommittedBytes += bytes;
  }

  async #waitUntil(uncommittedBytes: number): Promise<void> {
    while (this.#uncommittedBytes > uncommittedBytes) {
      const oldest = this.#uncommitted.shift();
      if (oldest === undefined) return;
      await oldest.done;
      this.#uncommittedBytes -= oldest.bytes;
    }
  }
}
