import type { Semaphore } from "../base/index.ts";
import { unlessAborted } from "./abort.ts";
import { notSent } from "./not-sent.ts";

/**
 * Runs a call when `semaphore` allows it. Rejects like the call, or if the signal is aborted. With tens
 * of thousands of calls started together, the event loop would not read responses in time, and the
 * connection would fail its keepalive.
 */
export function withinLimit<T>(
  semaphore: Semaphore,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
): Promise<T> {
  const slot = semaphore.acquire();
  return slot === undefined ? releasing(semaphore, call) : waiting(semaphore, slot, signal, call);
}

async function waiting<T>(
  semaphore: Semaphore,
  slot: Promise<void>,
  signal: AbortSignal | undefined,
  call: () => Promise<T>,
): Promise<T> {
  try {
    await unlessAborted(slot, signal);
  } catch (error) {
    void slot.then(() => semaphore.release());
    throw notSent(error);
  }
  return releasing(semaphore, call);
}

async function releasing<T>(semaphore: Semaphore, call: () => Promise<T>): Promise<T> {
  try {
    return await call();
  } finally {
    semaphore.release();
  }
}
