import { closable, type ClosableStream, type IncompleteOptions, readError } from "../base/index.ts";
import type { SignalOptions } from "./endpoint.ts";

export interface StreamOptions extends SignalOptions, IncompleteOptions {
  /**
   * Continue with new records. Default: end at the record that is the last one at the time of the
   * call, or before an open transaction. The read waits for that transaction only if the page has
   * appended records behind it.
   */
  readonly follow?: boolean | undefined;
  /** End after this number of records. */
  readonly limit?: number | undefined;
  /**
   * Ends the stream like `close()`: a loop ends without an exception. If `signal` is aborted
   * instead, the loop throws.
   */
  readonly closeSignal?: AbortSignal | undefined;
}

/** The stream ends with `read`, by `close()`, or by one of the caller's signals. */
export function streamOf<T>(
  { signal, closeSignal }: StreamOptions,
  read: (signal: AbortSignal) => AsyncGenerator<T, void, undefined>,
): ClosableStream<T> {
  const stop = new AbortController();
  const aborted = (): void => stop.abort(signal?.reason);
  const closed = (): void => stop.abort();
  async function* records(): AsyncGenerator<T, void, undefined> {
    if (signal?.aborted === true) aborted();
    if (closeSignal?.aborted === true) closed();
    signal?.addEventListener("abort", aborted);
    closeSignal?.addEventListener("abort", closed);
    try {
      yield* read(stop.signal);
    } catch (error) {
      const isClosed = stop.signal.aborted && signal?.aborted !== true;
      if (!isClosed) throw readError(error);
    } finally {
      signal?.removeEventListener("abort", aborted);
      closeSignal?.removeEventListener("abort", closed);
    }
  }
  return closable(records(), closed);
}
