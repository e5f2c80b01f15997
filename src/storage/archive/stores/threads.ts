/**
 * Lets a job access a store from a worker thread, so that large objects do not pass through the main event loop.
 *
 * Such a job handles only the happy path: intact entries, and a store that responds. If it fails, the caller repeats
 * the work on the main thread. Only the main thread retries requests, renews credentials and reports damage.
 *
 * The fallback also applies to connection failures. A worker thread does not inherit the application's changes to
 * Node's modules, such as a proxy agent or a DNS resolver, so the main thread may reach a store that the worker cannot.
 */
import { type Clock, type Job, ProglogError, sleep, systemClock, throwIfAborted } from "#base";
import * as limits from "../limits.ts";
import { DirectoryStore } from "./directory-store.ts";
import type { ObjectStore, StoreAddress, StoreThreads } from "./object-store.ts";
import { S3Store } from "./s3/s3-store.ts";

export interface StoreInput {
  readonly store: StoreAddress;
}

/**
 * Whether to process `bytes` of data in a worker thread: the store must support threads, and the size must justify one.
 */
export function isForThread(
  threads: StoreThreads | undefined,
  bytes: number,
): threads is StoreThreads {
  return threads !== undefined && bytes >= (threads.simulated?.bytesMin ?? limits.jobBytesMin);
}

/** Runs a job with the current address of a store. Undefined if the job fails with a `ProglogError`. */
export async function tryInThread<Input, Output>(
  threads: StoreThreads,
  job: Job<Input & StoreInput, Output>,
  input: Input,
  signal: AbortSignal | undefined,
): Promise<Output | undefined> {
  try {
    return await threads.jobs.run(job, { ...input, store: await threads.address() }, { signal });
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    throwIfAborted(signal);
    return undefined;
  }
}

/**
 * Returns a throttle for use in a worker thread, which sleeps in proportion to the number of bytes passed to it.
 * Returns undefined if the rate is unlimited.
 */
export function pauseAt(
  address: StoreAddress,
  bytesPerSecond: number,
  signal: AbortSignal | undefined,
): ((bytes: number) => Promise<void>) | undefined {
  if (bytesPerSecond === Infinity) return undefined;
  return (bytes) => sleep(clockAt(address), (1_000 * bytes) / bytesPerSecond, signal);
}

/** The clock that a job must use with this store: the simulated clock in the simulator, otherwise the system clock. */
export function clockAt(address: StoreAddress): Clock {
  return address.kind === "simulated" ? address.clock : systemClock;
}

/** The last opened store, cached to reuse its connections. One is enough, because a server has one archive. */
let last: { readonly text: string; readonly store: ObjectStore } | undefined;

/**
 * Opens the store at `address` from within a worker thread, reusing the previous instance if the address is the same.
 */
export function storeAt(address: StoreAddress): ObjectStore {
  if (address.kind === "simulated") return address.store;
  const text = JSON.stringify(address);
  if (last?.text !== text) last = { text, store: open(address) };
  return last.store;
}

function open(address: Exclude<StoreAddress, { kind: "simulated" }>): ObjectStore {
  if (address.kind === "directory") return new DirectoryStore(address.root, systemClock);
  const { bucket, credentials, encryption, skewMs } = address;
  return new S3Store(bucket, {
    credentials: () => Promise.resolve(credentials),
    encryption,
    clock: systemClock,
    skewMs,
    // Ignore warnings. The main thread gets the same ones when it accesses `head`, and reports them.
    warn: () => undefined,
    isInJob: true,
  });
}
