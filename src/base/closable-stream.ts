/** An async iterable that can be closed from outside its loop. */
export interface ClosableStream<T> extends AsyncGenerator<T, void, undefined>, AsyncDisposable {
  /**
   * Closes the stream. A loop over it ends without an error, even while it waits for the next
   * value.
   */
  close(): Promise<void>;
}

/**
 * Makes a generator closable while it waits; normally, `return` takes effect only after the wait.
 * `stop` must end the wait and let the generator finish without an error.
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
