const MiB = 1024 * 1024;

/** One read of a search. */
export const searchReadBytes: number = MiB;
/** A search lets other work run after it has looked at so many bytes. */
export const searchStepBytes: number = MiB / 4;
/** The decompressed batches that all searches together hold at a time. Further searches wait. */
export const searchedBatchesMax = 2;
/** The erasures of a topic run one after another, and so many can wait. */
export const waitingErasuresMax = 1_000;
/** The disks, archives and ranges that an answer names as not searched. */
export const problemsShownMax = 20;
/** Each search for further dead letters follows one that found some: letters can have letters. */
export const letterSearchesMax = 8;
/** The ranges without errors that a server remembers of the state of consumers. Later ones are read again. */
export const errorlessRangesMax = 50_000;
/** The keys of the records that one erasure by offset names in a compacted topic. */
export const erasedKeysBytesMax: number = 64 * MiB;
/** The keys in one batch of tombstones, unless a single one is larger. */
export const tombstoneBatchBytes: number = MiB / 4;
/** An append of tombstones is repeated if other records have come first. */
export const tombstoneAttemptsMax = 8;
/** From the second attempt on, the appends of clients to the partition wait, at most for this time. */
export const tombstoneHoldMsMax = 1_000;
/** After this time, records are erased although their tombstones are not appended yet. Clients of 0.3.0 wait 30 s. */
export const tombstonesWaitMsMax = 20_000;
/** An erasure by offset waits for this long until the errors of consumers are erased too. */
export const errorsWaitMsMax = 5_000;
