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
 * The search for dead letters is repeated while it finds some, because a dead letter can itself be dead-lettered. This
 * limits the repetitions, and also those of the search for delayed records.
 */
export const letterSearchesMax = 8;
/**
 * The maximum number of ranges in the `errorless` cache, which lists the archived offsets of the consumer state topic
 * that contain no consumer error messages. Ranges that do not fit are read again by every search.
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
/** From the second attempt to append tombstones, client appends to the partition are paused, for at most this long. */
export const tombstoneHoldMsMax = 1_000;
/**
 * After this time, records are erased even if their tombstones are not appended yet. It is below the 30 s timeout of
 * 0.3.0 clients.
 */
export const tombstonesWaitMsMax = 20_000;
/** How long an erasure by offset waits for the consumers' stored errors to be erased too, before it responds. */
export const errorsWaitMsMax = 5_000;
