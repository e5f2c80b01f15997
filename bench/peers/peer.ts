/** Another log server on this machine, used through its own Node client in the usual way. */
export interface Peer extends AsyncDisposable {
  readonly name: string;
  /** The durability of an acknowledged record. */
  readonly durability: string;
  /** Appends the values one by one, with `inFlight` of them unacknowledged at any time. */
  produce(values: Iterable<Buffer>, inFlight: number): Promise<void>;
  /** Reads `count` values from the start. */
  consume(count: number, onValue: (value: Uint8Array) => void): Promise<void>;
}

/** Runs `inFlight` concurrent callers that share the values. */
export async function pooled(
  values: Iterable<Buffer>,
  inFlight: number,
  send: (value: Buffer) => Promise<unknown>,
): Promise<void> {
  const iterator = values[Symbol.iterator]();
  const lane = async (): Promise<void> => {
    for (let next = iterator.next(); next.done !== true; next = iterator.next()) {
      await send(next.value);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, lane));
}
