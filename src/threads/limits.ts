/** The size of libuv's thread pool without `UV_THREADPOOL_SIZE`, and the largest size that libuv accepts. */
export const libuvThreadsDefault = 4;
export const libuvThreadsMax = 1_024;
/**
 * One thread is reserved for writes. From this pool size on, two are, so that a vote can be stored during an append.
 */
export const twoWriteThreadsFrom = 6;
/** A client's flow counts as a replay after this many recent calls that had to wait. */
export const shortFlowCallsMax = 32;
/** The per-flow call counts are halved after this many waiting calls in total, which also bounds their table. */
export const flowHalfLifeCalls = 1_024;
/** One shared thread stays free for zlib and password hashes for this long after their last call. */
export const computeReserveMs = 60_000;
/** A worker thread returns an unused lease after this time. */
export const threadLeaseIdleMs = 2;
/** A worker thread returns a lease that is older than this as soon as its running call ends. */
export const threadLeaseMsMax = 20;
