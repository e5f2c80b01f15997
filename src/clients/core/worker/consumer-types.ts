/** What programs see of a consumer, in Node and in a web page. */
import type {
  ConsumerOrder,
  ConsumerStart,
  IncompleteOptions,
  LeasedRecord,
  ProducerRecord,
  ValueReader,
  WorkSettings,
} from "#base";

/**
 * `record` is set for an error of a handler, and not, for example, if no server can be reached. If the group
 * waits, the error has the `reason` of its `GroupWait` in `details`.
 */
export type ConsumerErrorListener = (error: unknown, record?: Delivery) => unknown;

/** Each setting of the call `Work` is an option. The two delays are in `backoff`. */
export interface ConsumerOptions
  extends Omit<WorkSettings, "delayMsMin" | "delayMsMax">, IncompleteOptions {
  /** Where a new group begins. A list has one offset for each partition. Default: `start`. */
  readonly from?: ConsumerStart | undefined;
  /**
   * Which records wait for each other. It is stored with a new group, and all its workers must agree.
   * Default: `key` for `run`, `partition` for a loop.
   */
  readonly order?: ConsumerOrder | undefined;
  /**
   * The failures after which a record becomes a dead letter. With `Infinity`, later records of its key
   * wait until it succeeds. Default: 10 for `run`, `Infinity` for a loop.
   */
  readonly attempts?: number | undefined;
  /** The delay after a failure doubles from the first value to the second. Default: 1 s and 5 min. */
  readonly backoff?:
    | { readonly delayMsMin?: number | undefined; readonly delayMsMax?: number | undefined }
    | undefined;
  /**
   * How long the records of a worker that has died or blocks wait for another one. It does not limit
   * a handler that awaits. From 1 s to 1 h; default: 30 s.
   */
  readonly leaseMs?: number | undefined;
  /** The most records that all workers of the group take in a second, retries included. Default: no limit. */
  readonly ratePerSecond?: number | undefined;
  /** The most handlers that run at once in all workers of the group. Default: no limit. */
  readonly groupConcurrency?: number | undefined;
  /** False: close when the group has no unfinished records before an open transaction. Default: true. */
  readonly follow?: boolean | undefined;
  /** Closes the consumer like `close()`. */
  readonly closeSignal?: AbortSignal | undefined;
  /** Gets the errors after which the consumer continues. Default: a warning. */
  readonly onError?: ConsumerErrorListener | undefined;
}

export interface RunOptions {
  /** The most handlers that run at once. From 1 to 1,000; default: 10. */
  readonly concurrency?: number | undefined;
  /**
   * After this time in a handler, its `record.signal` is aborted and the attempt has failed. A handler that
   * continues can overlap with later ones of its key, and its outputs are dropped. Default: no limit.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The most records of one key that the worker takes at once, up to 1,000. Above 1, a busy key is faster,
   * but after a crash it can see 1, 2, 3, 1, 2, 3. Default: 1.
   */
  readonly perKey?: number | undefined;
  /** Replaces the consumer's `onError`. */
  readonly onError?: ConsumerErrorListener | undefined;
}

export interface RunBatchOptions extends RunOptions {
  /** The most records in a batch. The worker does not wait for more. From 1 to 1,000; default: 100. */
  readonly size?: number | undefined;
  /** The most batches that are handled at once. Default: 1. */
  readonly concurrency?: number | undefined;
  /** The most records of one key in a batch. Default: `size`. */
  readonly perKey?: number | undefined;
}

export interface ConsumerCloseOptions {
  /** After this time, the signals of running handlers are aborted and their records are given back. Default: 25 s. */
  readonly timeoutMs?: number | undefined;
}

export interface DelayOptions {
  /** The record is appended after this time, at most 366 days. */
  readonly delayMs?: number | undefined;
  /** The record is appended at this time, by the leader's clock. A number is in milliseconds since 1970. */
  readonly at?: Date | number | undefined;
  /** Replaces the topic's pending record with this id, and names the new one for `cancel`. Without a time, that is due now. */
  readonly id?: string | undefined;
}

export interface OutputOptions extends DelayOptions {
  readonly partition?: number | undefined;
}

/** A record for a handler. `postpone`, `reject` and `produce` take effect when the handler returns. */
export interface Delivery extends LeasedRecord, ValueReader {
  /** The consumer's topic, or that of its dead letters after a redrive. */
  readonly topic: string;
  readonly partition: number;
  /** From 1. It counts failures, and leases that expired while the record was their first unfinished one. */
  readonly attempt: number;
  /** Aborted when the lease is lost, or the handler or `close` times out. Another worker may then get the record. */
  readonly signal: AbortSignal;
  /** Delivers the record again after this time, without using an attempt. Its key waits. */
  postpone(delayMs: number): void;
  /** Makes the record a dead letter, without further attempts. An `Error` also goes to `onError`. */
  reject(reason: string | Error): void;
  /**
   * Appends a record in the commit that finishes this one, and therefore exactly once. Nothing is
   * appended if the handler throws, postpones or rejects. The key chooses the partition by default.
   */
  produce(topic: string, record: ProducerRecord, options?: OutputOptions): void;
  /** Removes a topic's pending record with this id, in the same commit. */
  cancel(topic: string, id: string): void;
}

/**
 * One worker of a group. Each record goes to one of the group's workers, at least once.
 *
 * In a `for await` loop, a record is finished when the loop takes the next one. After `break` or an
 * exception, it is delivered again. To finish it and end the loop, call `close()` in the body.
 */
export interface Consumer<R = Delivery> extends AsyncIterable<R>, AsyncDisposable {
  /**
   * Calls the handler for each record. A record is finished when the handler returns, and is retried
   * if it throws. Resolves when the consumer is closed and its results are committed. Rejects only
   * for errors that waiting cannot cure, such as a missing permission or a deleted topic.
   */
  run(handler: (record: R) => unknown, options?: RunOptions): Promise<void>;
  /**
   * Like `run`, with several records in a call; those of a key are in order. If the handler throws, it gets
   * each half again, down to the record that fails alone. So it must be atomic or idempotent. After a record
   * that fails, is postponed or is rejected, the later ones of its key are delivered again.
   */
  runBatch(handler: (records: R[]) => unknown, options?: RunBatchOptions): Promise<void>;
  /**
   * Takes no more records, waits for running handlers, and commits their results. It does not wait
   * for the body of a loop, nor if a handler calls it: the end of the loop or of `run` does.
   */
  close(options?: ConsumerCloseOptions): Promise<void>;
}
