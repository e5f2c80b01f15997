/** The limits of the tables that producers fill. `limits` has them with all others. */
const MiB = 1024 * 1024;

/** Idempotent producers in the table; the least recently used is dropped first. */
export const producersMax = 10_000;
/** Batches remembered per producer, which is also the maximum number of unanswered ones. */
export const producerBatchesMax = 5;
/** Unanswered batches of a client's producer that writes to many topics. */
export const producerBatchesSentMax = 512;
/** The name of a producer. */
export const producerNameBytesMax = 256;
/**
 * The number of producers that one subject keeps if others create new ones. When the table is full,
 * a subject with more loses its own least recently used producer first. This is a tenth of
 * `producersMax`, so at most nine subjects can exceed it, and finding the largest one has a
 * constant cost.
 */
export const producersShare = 1_000;

/** The latest batches of producers in topics; the longest unused go first. */
export const producerPartitionBytesMax: number = 10 * MiB;
/** A producer's batches in a topic are remembered at least this long: twice a client's retries. */
export const producerPartitionKeptMs = 120_000;
/**
 * Rows that this table has dropped, and that each replica still has in its memory. The subject with
 * the most loses its own first.
 */
export const producerPartitionsDroppedMax = 10_000;

/**
 * Topics beyond `partitionsMax` and `topicStateBytesMax` that subjects can create on first use, after
 * another subject has filled the table. They need at most 1 MiB.
 */
export const topicsReserved = 2_000;
