/** An async iterable that can be closed from outside its loop. */
export interface ClosableStream<T> extends AsyncGenerator<T, void, undefined>, AsyncDisposable {
  /**
   * Closes the stream. A loop over it ends without an error, even while it waits for the next
   * value.
   */
  close(): Promise<void>;
}

/**
 * Lets a caller close an async generator that is blocked on an `await`. Normally, `return()` would not take effect
 * until that wait is over. Here it first calls `stop`, which must interrupt the wait and let the generator finish
 * without an error.
 */
export function closable<T>(
  generator: AsyncGenerator<T, void, undefined>,
  stop: () => unknown,
): ClosableStream<T> {
  const stream = generator as ClosableStream<T>;
  const end = generator.return.bind(generator);
  stream.return = async (value) => {
    await stop();
    return end(value);
  };
  const close = async (): Promise<void> => {
    await stream.return();
  };
  stream.close = close;
  // Some browsers lack `Symbol.asyncDispose`.
  if (typeof Symbol.asyncDispose === "symbol") stream[Symbol.asyncDispose] = close;
  return stream;
}
