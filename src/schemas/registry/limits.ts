const MiB = 1024 * 1024;

/** The total size of all rows, which every server holds in memory. Each client may use only a share of it. */
export const rowsBytesMax: number = 32 * MiB;
/** The bytes charged per row in addition to its key and value, to cover its objects and index entries. */
export const rowOverheadBytes = 128;
/** The most ids that a registry can assign, because each id keeps its row forever. */
export const givenIdsMax: number = rowsBytesMax / rowOverheadBytes;
/**
 * The maximum number of versions per subject. It is limited because one row lists all of a subject's versions, and
 * because the rows written to delete them all must fit into one batch.
 */
export const versionsMax = 5_000;
/** How many recent versions a lookup searches for an equivalent schema. Each costs up to two comparisons. */
export const equivalentVersionsMax = 100;
export const referencesMax = 1_000;
export const subjectCharsMax = 1_000;
/** The highest schema id or version number. Clients store both in signed 32-bit integers. */
export const idMax: number = 2 ** 31 - 1;
/**
 * The maximum size of a response that lists schemas. Such a response could otherwise exceed even `rowsBytesMax`,
 * because a schema that is stored once is listed for every subject that uses it.
 */
export const listBytesMax: number = 8 * MiB;
/** The number of reasons in one response about an incompatible schema. */
export const responseReasonsMax = 20;
/** The number of changes that may wait for the write lock on one server. */
export const waitingChangesMax = 1_000;
/** How many times a change is attempted if it keeps conflicting with concurrent changes. */
export const attemptsMax = 200;

/** The number of compressed batches decoded concurrently. Each can expand to `readableBatchBytesMax`. */
export const decodedInflationsMax = 2;
/** The number of batches above `batchBytesMax` decoded concurrently. Each needs ten times its size in memory. */
export const decodedLargeBatchesMax = 1;
/** The time budget for decoding in one read. Once it is used up, the read returns the batches decoded so far. */
export const decodedReadMs = 100;

/** The distinct rejection reasons that are kept per topic, and the number of topics for which they are kept. */
export const keptRejectionsMax = 10;
export const rejectionTopicsMax = 500;
/**
 * Rate limits for the log event `schemas.record-refused`: the length of an interval, the maximum number of events per
 * interval, and the maximum per topic within it.
 */
export const rejectionLogIntervalMs = 60_000;
export const loggedRejectionsMax = 100;
export const loggedRejectionsPerTopicMax = 5;
