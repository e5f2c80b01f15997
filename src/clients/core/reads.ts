/** The options and helpers that both clients use to select a partition and to read it. */
import {
  ALL_PARTITIONS,
  closable,
  type ClosableStream,
  describeValue,
  type IncompleteOptions,
  invalid,
  onAbort,
  readError,
  throwToCaller,
  unknownOptions,
} from "#base";
import type { SignalOptions } from "./admin/options.ts";

export interface TopicOptions {
  /**
   * The partition to use. Without it, keys determine the partitions of appends, and reads cover all partitions. A call
   * that takes or returns a single offset, such as `read`, then fails if the topic has several.
   * @defaultValue the whole topic
   */
  readonly partition?: number | undefined;
  /**
   * If true, appending to a missing topic creates it, with one partition and no settings. A worker's outputs
   * (`record.produce`) never create topics.
   * @defaultValue `false`
   */
  readonly create?: boolean | undefined;
}

export interface WholeTopicOptions extends Omit<TopicOptions, "partition"> {
  readonly partition: typeof ALL_PARTITIONS;
}

/** The `connect` option that makes `partition: "all"` the default. */
export interface WholeTopicsDefault {
  /** Results always name their partition, and positions are lists, even if the topic has one partition. */
  readonly partition: typeof ALL_PARTITIONS;
}

/** Describes an unknown or invalid option of `connect`. Returns undefined if there is none. */
export function unusableOption(
  options: { readonly partition?: unknown },
  known: Readonly<Record<string, true>>,
): string | undefined {
  const { partition = ALL_PARTITIONS } = options;
  if (partition === ALL_PARTITIONS) return unknownOptions("connect()", options, known);
  return 'the "partition" option of connect() can only be "all": select a single partition with topic(name, { partition })';
}

/**
 * Where a read starts:
 *
 * - `"start"`: at the partition's lowest offset.
 * - `"end"`: after the last record that exists when the loop starts. Use it with `follow`.
 * - A number: at that offset.
 * - A `Date`: at the first record appended at or after that time, by the leader's clock and not by
 *   `timestampMs`.
 */
export type Position = number | "start" | "end" | Date;

export interface ConsistencyOptions {
  /**
   * By default, a read without `follow` includes every record acknowledged to any client before the call. It needs a
   * leader, which contacts a majority, and it waits for an open transaction if acknowledged records follow it.
   *
   * - `"stale"` uses one server's copy, which may lag but includes this client's own appends. It stops at an open
   *   transaction.
   * - `"linearizable"` waits for every open transaction, and contacts a majority even with `follow`.
   */
  readonly consistency?: "stale" | "linearizable" | undefined;
}

/** Whether a read must first ask a majority for the end of the log. A read with `follow` gets later records anyway. */
export function isLinearizable({
  consistency,
  follow,
}: ConsistencyOptions & Pick<StreamOptions, "follow">): boolean {
  if (consistency === undefined) return follow !== true;
  if (consistency === "stale") return false;
  if ((consistency as unknown) === "linearizable") return true;
  throw invalid(`consistency must be "stale" or "linearizable", not ${describeValue(consistency)}`);
}

export interface StreamOptions extends SignalOptions, IncompleteOptions {
  /**
   * If true, the read keeps waiting for new records. If false, it stops at the end offset as of the start of the read.
   * @defaultValue `false`
   */
  readonly follow?: boolean | undefined;
  /**
   * The maximum number of records.
   * @defaultValue no limit
   */
  readonly limit?: number | undefined;
  /**
   * Ends the stream like `close()`: a loop ends without an exception. If `signal` is aborted
   * instead, the loop throws.
   */
  readonly closeSignal?: AbortSignal | undefined;
}

/**
 * Wraps `read` in a stream that ends when `read` finishes, `close()` is called, or one of the caller's signals is
 * aborted.
 */
export function streamOf<T>(
  { signal, closeSignal }: StreamOptions,
  read: (signal: AbortSignal) => AsyncGenerator<T, void, undefined>,
): ClosableStream<T> {
  const stop = new AbortController();
  const closed = (): void => stop.abort();
  async function* records(): AsyncGenerator<T, void, undefined> {
    const releases = [onAbort(signal, (error) => stop.abort(error)), onAbort(closeSignal, closed)];
    try {
      yield* read(stop.signal);
    } catch (error) {
      const isClosed = stop.signal.aborted && signal?.aborted !== true;
      if (!isClosed) throwToCaller(readError(error));
    } finally {
      for (const release of releases) release();
    }
  }
  return closable(records(), closed);
}

/** The end offset of this client's own appends to a partition. Used for read-your-writes consistency. */
export interface OwnEnd {
  /** One past the highest acknowledged offset, or 0 if there is none. */
  readonly next: number;
  /**
   * The epoch of the topic to which `next` refers. Recreating a topic raises its epoch and restarts its offsets at 0.
   */
  readonly topicEpoch?: number | undefined;
}

/**
 * Returns the end with the newer topic epoch, or with the higher offset if the epochs are equal. The latest response
 * cannot simply be used, because append responses can arrive out of order.
 */
export function laterEnd(a: OwnEnd, b: OwnEnd): OwnEnd {
  const { topicEpoch: epochOfA = 0 } = a;
  const { topicEpoch: epochOfB = 0 } = b;
  if (epochOfA === epochOfB) return a.next > b.next ? a : b;
  return epochOfA > epochOfB ? a : b;
}
