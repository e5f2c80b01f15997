const KiB = 1024;

/** The groups of consumers, and the partitions of their topics. */
export const consumerGroupsMax = 10_000;
export const consumerPartitionsMax = 100_000;
/** The lanes of all groups, and of one group. At the limit, the records of further keys wait. */
export const lanesMax = 200_000;
export const groupLanesMax = 20_000;
/** A group can have so many lanes also if other groups have filled the table. */
export const groupLanesMin = 16;
/** The interval at which a group without room for a lane looks again. */
export const laneRoomCheckMs = 1_000;

/** The offsets that one lane remembers, and all lanes. The scanner finds the others again. */
export const laneOffsetsMax = 1_024;
export const lanesOffsetsMax = 2_000_000;

/** A subject with more lanes stores shorter errors, so that an outage does not fill the memory with them. */
export const longErrorLanesMax = 2_000;
export const shortErrorBytesMax = 256;
/** The ranges of chosen dead letters in all groups. */
export const allLetterRangesMax = 200_000;

/** A handler is slow if it has run for this many leases, and for this time. */
export const slowHandlerLeasesMin = 2;
export const slowHandlerMsMin = 30_000;
/** If the time of day and the monotonic time move apart by more than this, the clock was set. */
export const clockStepMsMin = 250;

/** The interval at which a worker looks again while it waits for another group in its process. */
export const sharedProcessCheckMs = 100;
/** After so many expired leases, a record is leased alone, as a probe. */
export const expiriesBeforeProbe = 2;
/** After so many expired probes, it becomes a dead letter. */
export const expiredProbesMax = 2;
/** A backoff is longer or shorter by up to this part, so that retries do not come together. */
export const backoffJitterRatio = 0.2;
/** In a group with more lanes, so many neighbouring records have the same jitter, and so share a read. */
export const ownJitterLanesMax = 2_048;
export const sharedJitterOffsets = 64;
/** The pause before records that could not be read are read again. */
export const unreadableRetryMs = 5_000;

/** Unused rate accumulates for this time, which is the interval at which followers repeat polls. */
export const rateBurstMs = 250;
/** A batch waits until the rate allows the records of this time, or it would have single ones. */
export const rateBatchMs = 100;

/** Above this size, an entry takes no further changes. One more change still fits into a record. */
export const stateEntryBytes: number = 768 * KiB;
/** The part of an entry for values that are written again. */
export const rewriteStepBytes: number = 128 * KiB;
/** The work for one group in a turn of the event loop. Looking at one record is one step. */
export const groupStepsPerTurn = 8_192;
/** The steps that one lease or result counts for. */
export const stepsPerLease = 4;
/** Stored lanes that are restored in one turn. */
export const restoredLanesPerTurn = 2_000;
/** The bytes that a record needs in an answer besides its content, and that each header needs. */
export const leasedRecordOverheadBytes = 48;
export const leasedHeaderOverheadBytes = 16;

/** The hashes from which the number of a topic's pending records is estimated, with an error of about 4%. */
export const delaySampleMax = 1_024;
/** The ranges of discarded dead letters that a group remembers. The jobs of earlier ones have an unknown outcome. */
export const discardedRangesMax = 64;
