/** The limits of job ids. The number of rows is `jobRows` in the memory plan. */

/** How long an ended job's row is kept, unless its room is needed. */
export const endedRowMs: number = 24 * 3_600_000;
/**
 * The unfinished ids of one topic, and of one authenticated client's topics, may take this many times the room that
 * remains free. The second is higher, so that a client's full topic leaves room for its other topics.
 */
export const topicShareOfFree = 7;
export const ownerShareOfFree = 15;
/** The most rows of a topic that are checked for ended jobs in one turn of the event loop. */
export const reviewedRowsMax = 16_384;
/** Each row costs a question to every group of its topic, so a run of reviews also ends after this time. */
export const reviewMsMax = 10;
export const reviewsPerClockRead = 16;
/** A check of the oldest rows stops after this many unfinished jobs. */
export const reviewMissesMax = 256;
/** After a commit, a check of jobs that newer ones have overtaken stops after this many unfinished jobs. */
export const overtakenMissesMax = 4;
/** A job's row is written again if this fraction of all rows that fit into memory has overtaken it. */
export const lateRowsFraction: number = 1 / 512;
/** Dead ids outlast the ended ids of other topics, unless they take more than this fraction of the memory. */
export const deadRowsFraction: number = 1 / 2;
/** After dead letters could not be indexed, reviews do not try again for this long. */
export const letterReadPauseMs = 60_000;
/** Each sweep checks this fraction of a topic's rows, but at least `sweptRowsMin`. */
export const sweptRowsFraction: number = 1 / 128;
export const sweptRowsMin = 16;
/** After a check of all rows, the next one waits this many times as long as that one took. */
export const reviewPauseFactor = 4;
/** The most rows that one entry removes. It exceeds the number that an entry can add. */
export const removedRowsMax = 16_384;
export const removedRowsPerStep = 512;
/** By how many rows the limit may be exceeded, while the leader finds out which of them are dead. */
export const excessRowsMax = 16_384;
/** The most rows of a topic that one entry writes again. */
export const savedRowsMax = 2_048;
/** The status warns about an idle group that holds the id of a job of this age, among so many of a topic's oldest. */
export const blockedIdWarningMs: number = 24 * 3_600_000;
export const blockedRowsCheckedMax = 16;
/** Added to the age of a retry, for its time in transit and for differences between the clocks of leaders. */
export const retryMarginMs = 2_000;
/** How often a call waits for a dead-letter index before it is decided. */
export const indexWaitsMax = 8;
/**
 * The average number of reviews per step of a manual clock. A larger backlog is reviewed fully only every few steps,
 * because it can take one step per job.
 */
export const reviewsPerManualStep = 1_024;
/** The other steps stop reviewing a list after this many unfinished jobs. */
export const manualStepMissesMax = 16;
/**
 * The longest time by which a manual clock notes a job's end late, as its `clock` option promises. Steps that are this
 * far apart therefore each review the whole backlog.
 */
export const partlyReviewedMsMax = 3_600_000;
