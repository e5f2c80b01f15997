const MiB = 1024 * 1024;

/** The size of each log read during a search for records to erase. */
export const searchReadBytes: number = MiB;
/** A search yields to the event loop after scanning this many bytes. */
export const searchStepBytes: number = MiB / 4;
/** The number of decompressed batches that all searches together hold at a time. Further searches wait. */
export const searchedBatchesMax = 2;
/** The number of erasures that may be queued for one topic. They run one at a time. */
export const waitingErasuresMax = 1_000;
/** The maximum number of search failures, such as an unreachable server, that an erasure's response lists. */
export const problemsShownMax = 20;
/**
 * The limit on how often an erasure repeats its search for dead letters, delayed records or held records. One search
 * is not enough, because new ones can be appended in the meantime: for example, a dead letter can be dead-lettered again.
 */
export const letterSearchesMax = 8;
/**
 * The maximum number of offset ranges in the `SearchDeps.errorless` cache. The cache lets a search for consumer error
 * messages skip the parts of the archive in which an earlier search found none. Ranges that do not fit into the cache
 * are read again by every search.
 */
export const errorlessRangesMax = 50_000;
/**
 * The maximum total size of the distinct keys that one erasure by offset keeps in memory, in order to append tombstones
 * for them in a compacted topic.
 */
export const erasedKeysBytesMax: number = 64 * MiB;
/** The total size of the keys in one batch of tombstones. A single key may exceed it. */
export const tombstoneBatchBytes: number = MiB / 4;
/**
 * The number of attempts to append a batch of tombstones. An attempt fails if another record has taken the expected
 * offset.
 */
export const tombstoneAttemptsMax = 8;
/**
 * If a client's append conflicts with an append of tombstones, client appends to that partition are paused so that the
 * retry can succeed. This is the maximum duration of the pause.
 */
export const tombstoneHoldMsMax = 1_000;
/**
 * How long an erasure waits for its tombstones to be appended before it erases the records anyway. The wait must end
 * before a call with the usual timeout of 30 s does.
 */
export const tombstonesWaitMsMax = 20_000;
/**
 * An erasure by offset also erases the server's copies of the records, and their errors. It waits at most this long
 * for those steps, and then responds while they continue in the background.
 */
export const copiesWaitMsMax = 5_000;
