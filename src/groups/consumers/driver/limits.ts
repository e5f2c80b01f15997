import { largeBatchBytesMax } from "../../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** Calls that wait for a lease, and calls that wait for the next entry. */
export const pollsMax = 20_000;
export const queuedCallsMax = 50_000;
/** A poll without a wait stays so long while its records are read, so that it does not miss them. */
export const pollGraceMs = 500;
/** A commit up to this time counts as a part of its new leases, which saves setting their timers again. */
export const promptAnswerMsMax = 100;
/** A poll on a follower keeps its group in use for this time. A follower asks again each second. */
export const heldPollKnownMs = 2_000;
/** The work in one turn of the event loop for calls, and then for groups; see `groupStepsPerTurn`. */
export const roundStepsMax = 20_000;
/** The steps, or the bytes of an entry, after which the calls or groups of the next subject are served. */
export const quantumSteps = 512;
export const quantumEntryBytes: number = 16 * KiB;
/** The steps that a call, or a visit of a group, counts for. */
export const stepsPerCall = 16;
/** The interval at which a server with active groups looks for deleted and grown topics. */
export const consumerSweepMs = 1_000;
/** Workers hear of an open transaction when their group has waited for it this long. Most end much sooner. */
export const transactionWaitMsMin = 10_000;
/** A worker without leases is listed for this time after a call, if there is room for its name. */
export const workerListedMs = 60_000;
export const workersListedMax = 20_000;

/** Changes in a row that make a topic ready for dead letters, while clients delete or create it. Then there is a pause. */
export const deadTopicAttemptsMax = 3;
/** The topic of dead letters outlasts the deletion of its group for at least this time. */
export const deadTopicKeptMsMin: number = 14 * 24 * 3_600_000;

/** The outputs of one result in an entry, with their frames. The rest is for the state. */
export const resultOutputsBytesMax: number = 1728 * KiB;
/** A dead letter with its origin and its error; and the same while a server takes no large records. */
export const deadLetterBytesMax: number = largeBatchBytesMax - 1 * KiB;
export const smallDeadLetterBytesMax: number = resultOutputsBytesMax;
/** An entry with outputs or dead letters. The change that they belong to fits in addition. */
export const attachedEntryBytesMax: number = 1984 * KiB;
/** More than the header of a batch, and its frame in an entry. */
export const attachedBatchBytes = 96;

/** The growth of the state's topic, beyond the size of the state, after which it is rewritten. */
export const stateRewriteEveryBytes: number = 4 * MiB;
/** About the stored size of a group, of one of its partitions, or of a lane. */
export const storedValueBytes = 64;
/** The pause after a failed append or load. It doubles up to the second value. */
export const reloadPauseMsMin = 50;
export const reloadPauseMsMax = 2_000;

/** The records in memory for all groups take at most this fraction of the meter, which a small heap reduces. */
export const recordCacheMeterFraction: number = 1 / 4;
/** Unused records leave the memory after one to two times this. */
export const recordCacheIdleMs = 5_000;
/** One piece of the cache. Each counts for the smaller size at least, which limits their number. */
export const chunkBytesMax: number = 256 * KiB;
export const chunkBytesMin: number = 8 * KiB;
export const chunkRecordsMax = 4_096;
/** The memory for the index of one record in a piece. */
export const chunkRecordBytes = 48;
/** A read for the front of a lane. */
export const frontReadBytes: number = 32 * KiB;
/** Concurrent reads for all groups. */
export const consumerReadsMax = 4;
/** Records from the log's memory that are parsed within one round. Further ones take a later turn. */
export const roundParseBytes: number = 512 * KiB;
/** Reads for one record of a repeated call, which others can push out of the cache. */
export const fetchAttemptsMax = 100;
/** The key that is kept of a record that is too large. */
export const unfitKeyBytesMax: number = 64 * KiB;

/** Topics that have had delays or `dedupeId`. */
export const delayedTopicsMax = 4_096;
/**
 * The positions of pending records in memory for all topics, and in addition for each; and the markers of
 * `dedupeId`. Each takes 48 bytes. Tables double their size, so the large numbers are just below powers of two.
 */
export const delays: Readonly<Record<"positionsMax" | "positionsMin" | "markersMax", number>> = {
  positionsMax: 250_000,
  positionsMin: 200,
  markersMax: 1_000_000,
};
/** The topics that have due records in memory, and the objects of one record. */
export const fetchingTopicsMax = 4;
export const fetchedRecordBytes = 800;
/** The reads of a backlog begin small and grow by this factor, so that its first records do not wait for thousands. */
export const fetchedRecordsFirst = 256;
export const fetchGrowth = 64;
/** One read of pending records. Those that are closer than the second size share it. */
export const delayReadBytes: number = 1 * MiB;
export const delayReadGapBytes: number = 64 * KiB;
/** The work and the bytes for delays in one round. A record is one step. */
export const delayRoundSteps = 2_000;
export const stepsPerCron = 100;
export const delayEntryBytes: number = 256 * KiB;
/** More than the record that ends a batch of pending records. */
export const lastRecordBytes = 80;
/** The pause after pending records could not be read, and after a schedule could not be evaluated. */
export const delayRetryMs = 1_000;
export const cronRetryMs: number = 10 * 60_000;
/** A pending record that is read to be written again counts for at least this size. */
export const copiedPendingBytesMin: number = 8 * KiB;
/** The positions for further pages of a list leave the memory after this time without use. */
export const listWindowIdleMs = 60_000;
/** The listings of one topic that can have such positions at the same time. */
export const listWindowsMax = 8;
/** The schedules that a review reads at a time. */
export const reviewedSchedulesMax = 256;
/** If the clock was ahead by more than this, an occurrence that has come early is repeated at its time. */
export const smallClockStepMsMax: number = 3 * 3_600_000;
/** The pending records in a list. */
export const delayedListedMax = 100;

/** What a list or a description shows of a key or a value. */
export const previewBytesMax = 256;
/** The reads for the keys in one description of a group, and how long it waits for all of them. */
export const laneKeyReadsMax = 100;
export const laneKeysWaitMsMax = 1_000;
/** Such reads in progress for all descriptions, including those that have stopped waiting. */
export const laneKeyOpenReadsMax = 64;
/** The tombstones in one entry when a test server is cleared. */
export const clearedPerEntryMax = 500;

/** Responses to workers mention deleted unfinished records for this time, which is longer than any poll. */
export const deletionNoticeMs = 35_000;

/** The jobs in all calls that ask or wait for their state. */
export const watchedJobsMax = 100_000;
/** Waiting jobs are checked after commits, at most this many per millisecond on average. */
export const jobChecksPerMs = 100;
/** The passes over the jobs of one lookup. Each but the last has found that it must read something. */
export const jobLookupPassesMax = 100;
/** The dead letters in the index of one group, and in those of all groups. Each takes 16 bytes. */
export const indexedLettersMax = 500_000;
export const allIndexedLettersMax = 1_000_000;
