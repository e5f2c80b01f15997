import { createHash } from "node:crypto";
import { DEFAULT_TOPIC, ProglogError } from "../../base/index.ts";
import type { TopicPartition } from "../../base/index.ts";
import type { Producer } from "../../client/index.ts";
import { oversizedBatch, toAppend } from "../copied-record.ts";
import * as limits from "../limits.ts";
import { startOf } from "./resume.ts";
import type { PartitionPair } from "./resume.ts";

export interface CopyOptions {
  /** Wait for new records until the signal is aborted. */
  readonly follow: boolean;
  readonly signal: AbortSignal;
  readonly onStart?: ((from: number) => void) | undefined;
}

/** Copies one partition. Each record is appended at its own offset, or not at all. */
export class PartitionMirror {
  readonly pair: PartitionPair;
  readonly #producerName: string;
  /** The source's offset at which the first `copy` began; undefined before. */
  from: number | undefined;
  /** The source's offset below which all records are durable in the mirror. */
  next = 0;

  constructor(pair: PartitionPair, producerName: string) {
    this.pair = pair;
    this.#producerName = producerName;
  }

  get copied(): number {
    return this.next - (this.from ?? this.next);
  }

  /** Continues at the end of the mirror, and leaves nothing open. An abort ends it without an error, once it has started. */
  async copy({ follow, signal, onStart }: CopyOptions): Promise<void> {
    const producer = this.pair.target.producer({ name: this.#producerName });
    // A failed append ends the read at once: the next record of the source may come much later.
    const stop = new AbortController();
    const end = (): void => stop.abort();
    signal.addEventListener("abort", end);
    try {
      // Identify first: it fences an earlier process, whose appends could otherwise arrive after the end was read.
      await producer.identify({ signal });
      this.next = await startOf(this.pair, signal);
      this.from ??= this.next;
      producer.expectOffset(this.next - this.pair.shift);
      onStart?.(this.next);
      await this.#send(producer, follow, stop).catch((error: unknown) => {
        // If a failed append has cancelled the read, closing the producer reports it.
        if (!stop.signal.aborted || ProglogError.from(error).code !== "CANCELLED") explained(error);
      });
    } finally {
      signal.removeEventListener("abort", end);
      await producer.close().catch(explained);
    }
  }

  async #send(producer: Producer, follow: boolean, stop: AbortController): Promise<void> {
    const { source, target, shift } = this.pair;
    const { signal } = stop;
    const consistency = follow ? "stale" : "linearizable";
    // Only the end shows offsets without a record after the last one.
    const end = follow ? 0 : (await source.offsets({ consistency, signal })).next;
    let expected = this.next;
    for await (const record of source.records({ from: expected, follow, signal, consistency })) {
      const { offset } = record;
      if (offset > expected) throw gapAt(expected);
      expected = offset + 1;
      const copied = toAppend(record);
      const batch = oversizedBatch(copied, `the record at offset ${offset}`);
      if (batch === undefined) {
        const sent = producer.trySend(copied) ?? (await producer.send(copied));
        sent.ack.then(
          () => (this.next = offset + 1),
          () => stop.abort(),
        );
        continue;
      }
      // A producer rejects such a record. The expected offset keeps it from being copied twice.
      await producer.flush();
      await target.produceBatch(batch, offset - shift, signal);
      this.next = offset + 1;
      producer.expectOffset(this.next - shift);
    }
    if (expected < end) throw gapAt(expected);
  }
}

/** A producer gives records consecutive offsets, so all later ones would be misplaced. */
function gapAt(offset: number): ProglogError {
  return new ProglogError(
    "OFFSET_MISMATCH",
    `the log has no record at offset ${offset}, and mirror cannot copy a gap: log export and log import copy the records to new offsets`,
  );
}

/** Each partition has its own name, because a producer ends the earlier one of its name. */
export function producerNameOf({ topic, partition }: TopicPartition): string {
  if (topic === DEFAULT_TOPIC) return "mirror";
  const name = `mirror/${partition}/${topic}`;
  if (name.length <= limits.producerNameBytesMax) return name;
  return `mirror/${partition}/${createHash("sha256").update(topic).digest("hex")}`;
}

/** The producer sends the expected offset with each append, so a mismatch means that another client appended. */
function explained(caught: unknown): never {
  const error = ProglogError.from(caught);
  if (error.code !== "OFFSET_MISMATCH") throw error;
  const causes = "another client appends to the mirror, or --from and --to are the same log";
  const message = `${causes}: ${error.message}`;
  throw new ProglogError(error.code, message, { cause: error, details: error.details });
}
