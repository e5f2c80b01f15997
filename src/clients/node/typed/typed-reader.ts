import {
  closable,
  type ClosableStream,
  located,
  onAbort,
  pause,
  ProglogError,
  readError,
  reading,
  type TopicPartition,
  withFields,
} from "#base";
import { isTemporary, notDecoded } from "#clients/core";
import type { Calls } from "../calls.ts";
import type { LogRecord, ReadRecord } from "../consume/read-record.ts";
import type { RecordStream } from "../consume/record-stream.ts";
import type { RecordsOptions } from "../options.ts";
import { Backoff } from "../retry.ts";
import type { Codec } from "./codec.ts";

/** A record with a valid value. */
export interface ValidRecord<T> extends Omit<LogRecord, "value">, TopicPartition {
  readonly isValid: true;
  readonly value: T;
}

/**
 * A record whose value failed decoding or validation. Reads return it in offset order like any other record, instead of
 * throwing.
 */
export interface InvalidRecord extends Omit<LogRecord, "value">, TopicPartition {
  readonly isValid: false;
  readonly bytes: Uint8Array | null;
  /** `INVALID_ARGUMENT`, with a sentence that says what is wrong. */
  readonly error: ProglogError;
}

export type TypedRecord<T> = ValidRecord<T> | InvalidRecord;

export type RetryPolicies = Pick<Calls, "retry" | "followRetry">;
type Options = Pick<RecordsOptions, "follow" | "signal" | "closeSignal">;

/**
 * Decodes the records of one read call or stream. Temporary codec errors are retried with the same policy as server
 * errors.
 */
export class TypedReader<Output> {
  readonly #codec: Codec<never, Output>;
  readonly #policies: RetryPolicies;
  readonly #options: Options;
  readonly #stop = new AbortController();
  /** The record being decoded: the untyped stream has returned it, and the typed stream has not yet. */
  #pending: ReadRecord | undefined;

  constructor(codec: Codec<never, Output>, policies: RetryPolicies, options: Options) {
    this.#codec = codec;
    this.#policies = policies;
    this.#options = options;
  }

  async decode(record: ReadRecord): Promise<TypedRecord<Output>> {
    const { value: bytes, ...rest } = record;
    let backoff: Backoff | undefined;
    for (;;) {
      try {
        if (bytes === null) throw new ProglogError("INVALID_ARGUMENT", "the record has no value");
        const value = await this.#codec.decode(bytes);
        return located(withFields(rest, { isValid: true as const, value }), record);
      } catch (cause) {
        if (!isTemporary(cause)) {
          const { message } = ProglogError.from(cause);
          const details = { offset: String(record.offset) };
          const error = readError(
            new ProglogError("INVALID_ARGUMENT", message, { cause, details }),
          );
          return located(withFields(rest, { isValid: false as const, bytes, error }), record);
        }
        backoff ??= new Backoff(this.#policies[this.#options.follow ? "followRetry" : "retry"]);
        await this.#beforeRetry(backoff, notDecoded(record, cause));
      }
    }
  }

  /** Returns a stream of decoded records. If `onInvalid` is given, invalid records go to that callback instead. */
  stream(records: RecordStream): ClosableStream<TypedRecord<Output>>;
  stream(records: RecordStream, only: OnlyValid): ClosableStream<ValidRecord<Output>>;
  stream(records: RecordStream, only?: OnlyValid): ClosableStream<TypedRecord<Output>> {
    return closable(this.#decoded(records, only), () => {
      this.#stop.abort();
      return records.return();
    });
  }

  /** Rewinds the untyped stream's position to the record being decoded, so that resuming from it skips no record. */
  positionOf(position: number[]): number[] {
    const pending = this.#pending;
    return pending === undefined ? position : position.with(pending.partition, pending.offset);
  }

  async *#decoded(
    records: RecordStream,
    only: OnlyValid | undefined,
  ): AsyncGenerator<TypedRecord<Output>, void, undefined> {
    for await (const record of records) {
      this.#pending = record;
      let typed: TypedRecord<Output>;
      try {
        typed = await this.decode(record);
      } catch (error) {
        if (this.#stop.signal.aborted && this.#options.signal?.aborted !== true) return;
        throw error;
      }
      this.#pending = undefined;
      if (typed.isValid || only === undefined) yield typed;
      else only.onInvalid(typed);
    }
  }

  async #beforeRetry(backoff: Backoff, error: ProglogError): Promise<void> {
    if (backoff.failed(error)) throw error;
    const releases = [this.#options.signal, this.#options.closeSignal].map((signal) =>
      onAbort(signal, () => this.#stop.abort(signal?.reason)),
    );
    try {
      await reading(() => pause(backoff.pauseMs(error), this.#stop.signal));
    } finally {
      for (const release of releases) release();
    }
  }
}

export interface OnlyValid {
  /** Called with each invalid record, which is skipped. Throw to end the stream. */
  readonly onInvalid: (record: InvalidRecord) => void;
}
