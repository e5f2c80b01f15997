const MiB = 1024 * 1024;

/** All rows, which every server holds in memory. Clients have shares of it. */
export const rowsBytesMax: number = 32 * MiB;
/** What a row counts besides its key and value, for its objects and index entries. */
export const rowOverheadBytes = 128;
/** The most ids that a registry can assign, because each id keeps its row forever. */
export const givenIdsMax: number = rowsBytesMax / rowOverheadBytes;
/** The row of a subject lists all its versions, and their deletion must fit into one batch. */
export const versionsMax = 5_000;
/** The latest versions in which a lookup searches an equivalent schema. Each costs up to two comparisons. */
export const equivalentVersionsMax = 100;
export const referencesMax = 1_000;
export const subjectCharsMax = 1_000;
/** Clients have signed 32-bit integers for ids and versions. */
export const idMax: number = 2 ** 31 - 1;
/** The size of one response that lists schemas. `rowsBytesMax` does not bound it, as subjects can share a schema. */
export const listBytesMax: number = 8 * MiB;
/** The reasons in one response about an incompatible schema. */
export const answerReasonsMax = 20;
/** The changes that wait for the write lock on one server. */
export const waitingChangesMax = 1_000;
/** Attempts of a change that keeps conflicting with concurrent changes. */
export const attemptsMax = 200;

/** Compressed batches that are being decoded. Each can take `readableBatchBytesMax`. */
export const decodedInflationsMax = 2;
/** Stored batches above `batchBytesMax` that are being decoded. Decoding takes ten times their size. */
export const decodedLargeBatchesMax = 1;
/** After this time, a read decodes no further batch. */
export const decodedReadMs = 100;

/** The distinct rejection reasons that are kept per topic, and the number of topics for which they are kept. */
export const keptRefusalsMax = 10;
export const refusalTopicsMax = 500;
/** The rate limit of `schemas.record-refused`: the interval, and its events in total and per topic. */
export const refusalLogIntervalMs = 60_000;
export const loggedRefusalsMax = 100;
export const loggedRefusalsPerTopicMax = 5;
