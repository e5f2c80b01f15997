const MiB = 1024 * 1024;

/** All rows, which every server holds in memory. Clients have shares of it. */
export const rowsBytesMax: number = 32 * MiB;
/** What a row counts besides its key and value, for its objects and index entries. */
export const rowOverheadBytes = 128;
/** No registry can give more ids, because each one keeps a row for good. */
export const givenIdsMax: number = rowsBytesMax / rowOverheadBytes;
/** The row of a subject lists all its versions, and their deletion must fit into one batch. */
export const versionsMax = 5_000;
/** The latest versions in which a lookup searches an equivalent schema. Each costs up to two comparisons. */
export const equivalentVersionsMax = 100;
export const referencesMax = 1_000;
export const subjectCharsMax = 1_000;
/** Clients have signed 32-bit integers for ids and versions. */
export const idMax: number = 2 ** 31 - 1;
/** The schemas in one list. Many subjects can have the same schema, so the size of the rows is no bound. */
export const listBytesMax: number = 8 * MiB;
/** The reasons in one answer about an incompatible schema. */
export const answerReasonsMax = 20;
/** The changes that wait for the write lock on one server. */
export const waitingChangesMax = 1_000;
/** How often a change is decided, if other changes come first each time. */
export const attemptsMax = 200;

/** Compressed batches that are being decoded. Each can take `readableBatchBytesMax`. */
export const decodedInflationsMax = 2;
/** The same for stored batches above `batchBytesMax`. Decoding takes ten times their size. */
export const decodedLargeBatchesMax = 1;
/** After this time, a read decodes no further batch. */
export const decodedReadMs = 100;

/** The different reasons for refused records that are kept for a topic, and the topics that have some. */
export const keptRefusalsMax = 10;
export const refusalTopicsMax = 500;
/** In this time, `schemas.record-refused` is logged at most so often. */
export const refusalLogIntervalMs = 60_000;
export const loggedRefusalsMax = 100;
export const loggedRefusalsPerTopicMax = 5;
