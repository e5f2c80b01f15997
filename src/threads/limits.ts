/** The size of libuv's thread pool without `UV_THREADPOOL_SIZE`, and the largest size that libuv accepts. */
export const libuvThreadsDefault = 4;
export const libuvThreadsMax = 1_024;
/** One thread is reserved for writes. From this pool size on, a second one lets a vote run beside an append. */
export const twoWriteThreadsFrom = 6;
/** A client's flow counts as a replay after this many recent calls that had to wait. */
export const shortFlowCallsMax = 32;
/** Those counts are halved after this many waiting calls of all flows, which also bounds their table. */
export const flowHalfLifeCalls = 1_024;
/** The disk and compression each keep a claim to one thread for this long after their last call. */
export const claimMs = 60_000;
/** A worker thread keeps a lease for this long without a call, and begins calls with it for at most this long. */
export const threadLeaseIdleMs = 2;
export const threadLeaseMsMax = 20;
