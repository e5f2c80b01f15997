import { ProglogError } from "#base";
import type { AppendStream, BatchHeader } from "#base";
import * as limits from "./limits.ts";

interface Row {
  stream: AppendStream;
  readonly epoch: number;
  /** The first rejected batch. */
  rejected: { readonly sequence: number; readonly error: ProglogError } | undefined;
  inFlight: number;
}

/** How to append a batch. */
export interface BatchOrder {
  /** Undefined for a producer without an id. */
  readonly stream: AppendStream | undefined;
  /**
   * An earlier batch was rejected with this error, and was not resent on this connection. The log may accept the
   * current batch only if it has the preceding batch, which another leader may have stored.
   */
  readonly rejection: ProglogError | undefined;
}

/** Sequence numbers wrap to 0 after 2^31−1. */
const SEQUENCE_MASK = 0x7fff_ffff;
const HALF_OF_SEQUENCES = 0x4000_0000;

/**
 * Keeps the order of the batches that idempotent producers send over one connection. The log accepts any sequence from
 * a producer that it does not know in a partition. If the first of several batches in flight is rejected with a
 * transient error, the following batches must therefore be rejected too, until the client resends the first. Otherwise
 * the log would mistake the resent batch for an old one.
 */
export class ProducerOrder {
  readonly #rows = new Map<string, Row>();

  begin(partition: string, header: BatchHeader): BatchOrder {
    const { producerId, producerEpoch: epoch, baseSequence } = header;
    if (producerId < 0) return { stream: undefined, rejection: undefined };
    const key = keyOf(partition, header);
    let row = this.#rows.get(key);
    const isNew =
      row === undefined || row.epoch !== epoch || row.rejected?.sequence === baseSequence;
    if (row === undefined || isNew) {
      row = { stream: {}, epoch, rejected: undefined, inFlight: 0 };
      this.#rows.set(key, row);
      if (this.#rows.size > limits.kafkaProducersMax) this.#forgetOldest();
    } else if (row.rejected !== undefined && row.inFlight === 0) {
      row.stream = {};
    }
    row.inFlight += 1;
    return { stream: row.stream, rejection: row.rejected?.error };
  }

  /** Records the outcome of a batch. No `error` means that it was appended. */
  end(
    partition: string,
    header: BatchHeader,
    stream: AppendStream | undefined,
    error?: ProglogError,
  ): void {
    const key = keyOf(partition, header);
    const row = this.#rows.get(key);
    if (row === undefined || row.stream !== stream) return;
    row.inFlight -= 1;
    if (error !== undefined) {
      row.rejected ??= { sequence: header.baseSequence, error };
      // After an invalid record, the log rejects later batches itself. Earlier batches may still be queued in the log.
      if (!isRejectedRecord(error)) row.stream.failed ??= error;
      return;
    }
    if (row.rejected !== undefined && isAfter(header.baseSequence, row.rejected.sequence)) {
      row.rejected = undefined;
    }
    if (row.inFlight === 0 && row.rejected === undefined) this.#rows.delete(key);
  }

  #forgetOldest(): void {
    const [oldest] = this.#rows.keys();
    if (oldest !== undefined) this.#rows.delete(oldest);
  }
}

/** Whether schema validation rejected the record at `details.position`, as invalid or as too costly to check. */
export function isRejectedRecord({ retryable, details }: ProglogError): boolean {
  return !retryable && details["part"] !== undefined;
}

const reportedInvalid = new WeakSet<ProglogError>();

/**
 * Reports an invalid record only for its own batch. The log fails the following batches with the same error, which
 * would make clients drop them. As in Kafka, they get a sequence gap instead, so that clients resend them.
 */
export function blamedOnce(error: ProglogError): ProglogError {
  if (!isRejectedRecord(error)) return error;
  if (!reportedInvalid.has(error)) {
    reportedInvalid.add(error);
    return error;
  }
  const message = "an earlier batch from this producer contained an invalid record";
  return new ProglogError("SEQUENCE_GAP", message, { notAppended: true });
}

function isAfter(sequence: number, other: number): boolean {
  return sequence !== other && ((sequence - other) & SEQUENCE_MASK) < HALF_OF_SEQUENCES;
}

function keyOf(partition: string, { producerId }: BatchHeader): string {
  return `${producerId}/${partition}`;
}
