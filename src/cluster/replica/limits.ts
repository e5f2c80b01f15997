import { batchBytesMax, largeBatchBytesMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** The leader packs batches for topics into entries of about this size. */
export const topicEntryBytes: number = 16 * KiB;

/** The same as a count, which limits the memory for very small records. */
export const proposalsMax = 100_000;
/** Appends decided in one turn of the event loop, which takes a few ms. */
export const roundProposalsMax = 2_048;
/** The appends of one subject before those of the next one are decided or forwarded. */
export const quantumAppendsMax = 128;
export const quantumAppendBytesMax: number = 128 * KiB;
/** The interval of checks for aborted appends. */
export const abandonedSweepIntervalMs = 10;

/** Unacknowledged appends to one follower, by number and by bytes. */
export const raftInflightMessagesMax = 64;
export const raftInflightBytesMax: number = 8 * MiB;
/** Chunks read from disk for other followers. */
export const raftChunksMax = 8;
/** Large entries leave the memory when none has been added for this time, because clients wait for that memory. */
export const raftLargeKeptMs = 5_000;
/** The read rate per lagging follower while no commit depends on it; protects append latency. */
export const catchUpBytesPerSecond: number = 32 * MiB;
/** If the commit index rests this long with entries pending, a commit may need a slow follower. */
export const catchUpStuckMs = 100;
/** The longest pause of the catch-up rate before an answer with entries of a piece; half of `repairTimeoutMs`. */
export const piecePauseMsMax = 1_000;
/** A follower discards a piece after this many requests in a row that bring no entries. */
export const pieceRequestsMax = 6;
/** The delay before a failed read for a follower is repeated. */
export const raftReadRetryMs = 1_000;
/** Entries applied at once, before other tasks run. */
export const raftApplyBytesMax: number = 8 * MiB;
/** Queued messages from other replicas; further ones are dropped. */
export const raftInboxMax = 4_096;
/** A wait for a leader or a commit lasts at least two election timeouts, which grow with slow disks and networks. */
export function adaptedMs(waitMs: number, electionTimeoutMs: number): number {
  return Math.max(waitMs, 2 * electionTimeoutMs);
}
/** The timeout of a linearizable read without confirmation by a quorum. */
export const readIndexTimeoutMs = 5_000;
/** The silence after which the free space that a voter has reported no longer limits appends. */
export const freeBytesSilentMs = 5_000;
/** The silence after which a replica may be replaced by another with the same name. */
export const replacedSilentMs = 10_000;
/** A leader that is elected again within this time continues to count the absence of a replica. */
export const absenceKeptMs = 30_000;
/** The earlier absence counts when the replica has not answered for this time after the election. */
export const absenceConfirmedMs = 1_000;
/** A learner is promoted when it has everything that was committed this long ago. */
export const promotedBehindMs = 1_000;
/**
 * The time that a closing leader waits for its accepted appends. It adapts only up to the second
 * value, because a supervisor kills a server that stops late.
 */
export const leaderDrainTimeoutMs = 1_000;
export const leaderDrainTimeoutMsMax = 5_000;
/**
 * The time that a replaced leader waits to learn the outcome of its uncommitted appends, about the
 * length of several elections. After that, the outcome is reported as unknown.
 */
export const outcomeWaitMs = 2_000;
/** The timeout for entries that repair a damaged range, and the delay before the next attempt. */
export const repairTimeoutMs = 2_000;
export const repairRetryMs = 500;
/** The timeout is a second longer for each this many damaged bytes, up to the size of one entry. */
export const repairBytesPerSecondMin: number = 1 * MiB;
/** A replica that asks for entries of lost packs pings the voters again after this time. */
export const pingKeptMs = 5_000;
/** It waits this long for a voter that does not answer, which is enough for a restart. */
export const silentVoterWaitMs = 300_000;

/** Concurrent requests with forwarded appends. Further appends are queued. */
export const forwardCallsMax = 16;
/** The time that an append waits for a new leader: about the length of an election. */
export const leaderWaitMs = 500;
/**
 * Client streams on other servers whose order a leader tracks. The least recently used is dropped,
 * and its next appends are refused.
 */
export const forwardedStreamsMax = 10_000;

/**
 * Batches read from disk concurrently for comparison with repeated ones, and the number of batches
 * cached after that. Batches above 2 MiB are not cached.
 */
export const originalsMax = 8;
/**
 * The timeout of such a comparison, after which the repeated batch is refused with `UNAVAILABLE`.
 * Lower than `producerStallMsMin`, so that the client receives the error before it opens another
 * stream.
 */
export const comparisonMsMax = 2_000;

/**
 * The total charge of appends that wait for decompression: the sizes that their gzip trailers
 * claim. This is about one second of work. A single connection can use half of it.
 */
export const inflationBacklogBytesMax: number = 1024 * MiB;
/** The minimum charge per byte in memory, so that at most 32 MiB are held. */
export const inflationChargePerHeldByte = 32;

/** Traced appends at a time for which the fsync is recorded. */
export const tracedAppendsMax = 64;

/** Idempotent producers in the table; the least recently used is dropped first. */
export const producersMax = 10_000;
/**
 * The number of producers that one subject keeps if others create new ones. When the table is full,
 * a subject with more loses its own least recently used producer first. This is a tenth of
 * `producersMax`, so at most nine subjects can exceed it, and finding the largest one has a
 * constant cost.
 */
export const producersShare = 1_000;
/** The part of the table that transient producers can take, and the part that they keep if it is full. */
export const transientProducersRatioMax: number = 1 / 2;
export const transientProducersRatioMin: number = 1 / 20;
/** Beyond this part of `producerPartitionBytesMax`, new transient producers reuse the ids and rows of idle ones. */
export const transientReuseRatio: number = 1 / 8;
/** The part of `producerPartitionBytesMax` at which the rows of transient producers stop growing. */
export const transientRowsRatioMax: number = 1 / 2;
/**
 * Until the next expiry, a table that has evicted rows stays above this part of `producerPartitionBytesMax`: a new
 * epoch shrinks a row to no less than 2/7. The stored state depends on this value.
 */
export const onceFullRowsRatioMin: number = 1 / 4;
/** A subject, and each of its producers, may use this many times what is still free of that part. */
export const transientShareOfFree = 7;
/**
 * An unused row counts toward that part for this long. Below `PRODUCER_EXPIRY_LEVEL`, only eviction removes rows, so
 * those of deleted topics would otherwise block idempotent plain appends forever.
 */
export const transientRowCountedMs: number = 24 * 3_600_000;
/** An idle transient producer expires after this time: above a client's `produceIdleMsMax` plus `produceRememberedMs`. */
export const transientIdleMs = 180_000;
export const transientExpiryIntervalMs = 10_000;
/** When transient rows use this part of their room, expiry does not wait for the interval. */
export const transientCrowdedRatio: number = 1 / 2;
/** From this part on, a sole subject's new rows are rejected, so expiry does not wait for pending retries either. */
export const transientFullRatio: number = transientShareOfFree / (transientShareOfFree + 1);
/** Fewer transient producers and rows than this do not justify a feature level that prevents rollback. */
export const transientLevelSizeMin = 1_000;

/** A producer's batches in a topic are remembered at least this long: twice a client's retries. */
export const producerPartitionKeptMs = 120_000;
/**
 * Rows that this table has dropped, and that each replica still has in its memory. The subject with
 * the most loses its own first.
 */
export const producerPartitionsDroppedMax = 10_000;

/** Removals in one entry of the limit for all topics. Each replica applies an entry in one turn of the event loop. */
export const totalRemovalsMax = 2_500;
/** The partitions whose offsets that limit logs after a deletion: those that lost most. */
export const deletedRangesLoggedMax = 12;
/** The fraction of that limit up to which the state of consumer groups is written again, to free old segments. */
export const rewrittenGroupsFractionMax = 0.5;
/** The same for all compacted topics together. */
export const relocatedFractionMax = 0.25;

/** Up to this part of a subject's transactional ids, those of one prefix are not evicted first. */
export const transactionalIdsSparedRatio: number = 1 / 100;
/** The same for single-use ids of all prefixes. It is higher, so that a flood is recognized by its prefix first. */
export const singleUseIdsSparedRatio: number = 1 / 10;
/** Subjects for which the leader caches the next evictions of transactional ids. */
export const evictionPlansMax = 100;
/** The times that one transaction can commit offsets. Each is a record of the entry that ends it. */
export const transactionOffsetEntriesMax = 10_000;
/** The part of the room left by other subjects that the open transactions of one can use. */
export const openTransactionsShareMax: number = 7 / 8;
/** The least time between two searches for expired transactions. */
export const transactionSweepMsMin = 10;
/** The delay before the abort of an expired transaction is proposed again. */
export const transactionAbortRetryMs = 1_000;
/** A new leader leaves each open transaction at least this time, or its timeout if that is shorter. */
export const transactionGraceMs = 5_000;

type CompactionLimit =
  | "intervalMs"
  | "recentMs"
  | "retryMs"
  | "keyTableBytesMax"
  | "recordsMax"
  | "stepBytes"
  | "spanRecordsMin"
  | "batchBytesMax"
  | "bytesPerSecond"
  | "uncommittedBytesMax"
  | "loopShare"
  | "spaceFactor"
  | "smallCopyBytes";

/** The limits of compaction that options can replace. */
export const compaction: Readonly<Record<CompactionLimit, number>> = {
  /** The time between two searches for due rounds. */
  intervalMs: 10_000,
  /** The newest records stay for this time, so that consumers near the end see every update. */
  recentMs: 60_000,
  /** The delay after a round was stopped. It doubles up to `compactionRetryMsMax`. */
  retryMs: 60_000,
  /** About 1.5 million keys of 16 bytes. More keys take more passes. */
  keyTableBytesMax: 48 * MiB,
  /** The records of one round. Their bitmap has 32 MiB. */
  recordsMax: 2 ** 28,
  /** The work between two turns of the event loop: about 0.25 ms, which the shortest timer pays for. */
  stepBytes: 64 * KiB,
  /** Spans without a surviving record are read only once. All spans of a round need at most 4 MiB. */
  spanRecordsMin: 1_024,
  /** A batch of the copy, before compression. Appends wait for its fsync. A single larger record is allowed. */
  batchBytesMax: 64 * KiB,
  /** The copy passes through the disks and the network of all servers, beside the appends of clients. 0: no limit. */
  bytesPerSecond: 8 * MiB,
  uncommittedBytesMax: 1 * MiB,
  /** The fraction of the event loop while clients append. */
  loopShare: 0.2,
  /** A round needs this multiple of its copy above the reserve of each voter, because clients append too. */
  spaceFactor: 2,
  /** Up to this size, a copy is written again after `segment.ms`, however little waits. */
  smallCopyBytes: 16 * MiB,
};
/** A new leader reads the age of so many small partitions in one search: that of 100,000 in eight minutes. */
export const compactionFirstReadsMax = 2_000;
export const compactionRetryMsMax: number = 60 * 60_000;
/** A larger copy is written again after this time, however little waits. Kafka's default of `segment.ms`. */
export const compactionWaitMsMax: number = 7 * 24 * 60 * 60_000;
/** The table of keys that estimates the gain of a round, from about 25,000 keys. */
export const compactionSampleBytes: number = 1 * MiB;
/** Due partitions share one pass over the log, up to this part of its window cache, where tiny batches take twice their size. */
export const compactionSharedFraction = 0.5;
export const compactionSharedPartitionsMax = 256;
/** For the order of rounds: the commits of any round, and a request to the archive, take as long as copying these sizes. */
export const compactionRoundCostBytes: number = 64 * KiB;
export const compactionFetchCostBytes: number = 1 * MiB;
/** A round that is overdue by this time ranks at half its cost, by twice this time at a third, and so on. */
export const compactionAgeingMs: number = 60 * 60_000;
/** Ageing divides the cost by at most this, so that a round that never ends cannot block much cheaper ones. */
export const compactionAgeingFactorMax = 16;
/** Clients count as active for this time after an append. */
export const compactionBusyMs = 1_000;
/** A record above this size fits into a batch only with compression. */
export const copiedRecordBytesMax: number = batchBytesMax - 64 * KiB;
/** The same where batches can be large. */
export const largeCopiedRecordBytesMax: number = largeBatchBytesMax - 1 * KiB;

/** The append times of held records that one pass of retention reads. Later passes read the others. */
export const holdReadsMax = 1_000;
/** The deletion of a group's unfinished records is logged once in this time, for at most so many groups. */
export const lossLogIntervalMs: number = 10 * 60_000;
export const lossesLoggedMax = 1_000;
/** The part of the disk's reserve that the progress of groups may use, if retention waits for that progress. */
export const progressReserveFraction: number = 1 / 2;
