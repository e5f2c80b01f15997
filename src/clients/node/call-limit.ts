import { type ProglogError, type Semaphore, unlessAborted } from "#base";
import { notSent } from "./not-sent.ts";

/**
 * Runs `call` once `semaphore` has a free slot. Rejects if the call fails or the signal is aborted.
 *
 * Without this limit, tens of thousands of concurrent calls would keep the event loop from reading responses in time,
 * and the connection's keepalive would time out.
 */
export function withinLimit<T>(
  semaphore: Semaphore,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
): Promise<T> {
  const slot = slotOf(semaphore, signal);
  if (slot === undefined) return releasing(semaphore, call);
  return slot.then(() => releasing(semaphore, call));
}

/** An abortable `Semaphore.acquire`. If it rejects because of the signal, the caller must not release the semaphore. */
export function slotOf(
  semaphore: Semaphore,
  signal: AbortSignal | undefined,
): Promise<void> | undefined {
  const slot = semaphore.acquire();
  if (slot === undefined) return undefined;
  return unlessAborted(slot, signal).catch((error: unknown) => {
    void slot.then(() => semaphore.release());
    throw notSent(error);
  });
}

async function releasing<T>(semaphore: Semaphore, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } finally {
    semaphore.release();
  }
}

export interface AttemptOptions {
  readonly signal?: AbortSignal | undefined;
  readonly isRepeatable: (error: ProglogError) => boolean;
  /** Limits how many calls run concurrently. */
  readonly slots: Semaphore;
  /** The timeout for all attempts together. Defaults to the client's `timeoutMs`. */
  readonly timeoutMs?: number;
}
