/** A promise whose work starts when something waits for it. `await` calls the `then` of a subclass. */
export class LazyPromise<T> extends Promise<T> {
  readonly #start: () => Promise<T>;
  #started: Promise<T> | undefined;

  constructor(start: () => Promise<T>) {
    super(() => undefined);
    this.#start = start;
  }

  override then<Value = T, Recovered = never>(
    onResolved?: ((value: T) => Value | PromiseLike<Value>) | null,
    onRejected?: ((reason: unknown) => Recovered | PromiseLike<Recovered>) | null,
  ): Promise<Value | Recovered> {
    return (this.#started ??= this.#start()).then(onResolved, onRejected);
  }

  /** The inherited method would call this class's constructor with an executor. */
  override finally(onSettled?: (() => void) | null): Promise<T> {
    return this.then().finally(onSettled);
  }
}
