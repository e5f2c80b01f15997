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
/** Each sweep checks this fraction of a topic's rows, but at least `sweptRowsMin`. */
export const sweptRowsFraction: number = 1 / 128;
export const sweptRowsMin = 16;
/** After a check of all rows, the next one waits this many times as long as that one took. */
export const reviewPauseFactor = 4;
/** The most rows that one entry removes. It exceeds the number that an entry can add. */
export const removedRowsMax = 16_384;
export const removedRowsPerStep = 512;
/** Added to the age of a retry, for its time in transit and for differences between the clocks of leaders. */
export const retryMarginMs = 2_000;
/** How often a call waits for a dead-letter index before it is decided. */
export const indexWaitsMax = 8;
/**
 * A step of a manual clock reviews all unfinished jobs only if there are at most this many for each step since the last
 * such review. Otherwise a backlog that takes one step per job would need quadratic time.
 */
export const reviewsPerManualStep = 1_024;
/** A manual clock moves at most this far past a step that reviewed only the oldest jobs, before all are reviewed. */
export const partlyReviewedMsMax = 3_600_000;
