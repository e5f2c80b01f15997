/** The size of libuv's thread pool without `UV_THREADPOOL_SIZE`, and the largest size that libuv accepts. */
export const libuvThreadsDefault = 4;
export const libuvThreadsMax = 1_024;
/**
 * If the pool has at least this many threads, two are reserved for writes instead of one. The second thread lets Raft
 * persist a vote while an append is in progress.
 */
export const twoWriteThreadsFrom = 6;
/**
 * Once more than this many of a client's recent calls have had to wait for a thread, its further waiting calls go to
 * the lower-priority `replay` queue.
 */
export const shortFlowCallsMax = 32;
/**
 * The scheduler counts how many calls of each client had to wait (see `shortFlowCallsMax`). After this many waiting
 * calls in total, it halves every client's count. Counts that reach zero are deleted, which bounds memory use.
 */
export const flowHalfLifeCalls = 1_024;
/** One shared thread stays free for zlib and password hashes for this long after their last call. */
export const computeReserveMs = 60_000;
/** A worker thread gives up its lease on a libuv pool thread after not using it for this long. See `io-leases.ts`. */
export const threadLeaseIdleMs = 2;
/** A worker thread returns a lease that is older than this as soon as its running call ends. */
export const threadLeaseMsMax = 20;
