const MiB = 1024 * 1024;

/** The total size of a schema's text and of all schemas that it references. */
export const schemaBytesMax: number = 1 * MiB;
/** The nesting depth of types in a schema, and the length of a chain of references. */
export const schemaDepthMax = 64;
/** The nesting depth of a record. Protobuf's own libraries have the same limit. */
export const valueDepthMax = 100;
/** The number of values in a record. The record's size does not bound it, because an Avro value can take zero bytes. */
export const valuesMax = 1_000_000;
/** The length of one key or value after decoding to JSON. It equals the maximum record size. */
export const decodedCharsMax: number = 16 * MiB;
/** The number of reasons that a comparison returns, and the length of one reason or field path. */
export const reasonsMax = 20;
export const reasonCharsMax = 400;

export const threadHeapMiBMax = 256;
export const threadIdleMs = 60_000;
export const waitingJobsMax = 4_096;
/** The number of decompressed batches that may wait for a thread. */
export const inflatedBatchesMax = 4;
/** The CPU time for one schema, comparison or record. */
export const deadlineMs = 2_000;
/**
 * The CPU time limit for loading a stored schema into a thread. It is higher than `deadlineMs`, because the schema may
 * have met that limit only narrowly, or on a faster machine, when it was registered.
 */
export const loadDeadlineMs = 10_000;
/** The CPU time for all records of a batch. */
export const batchDeadlineMs = 10_000;
/**
 * The length of a time slice on a schema thread. When it expires, the thread finishes the current record and serves
 * other clients before it continues with the batch.
 */
export const sliceMs = 20;
/** The maximum input size for one time slice. Decoding also ends a slice once its JSON output reaches this size. */
export const sliceBytesMax: number = 1 * MiB;
export const sliceRecordsMax = 8_192;
/**
 * The maximum number of distinct schemas in one time slice. This bounds the schema lookups, which run on the main
 * thread. A much lower limit would split a batch that mixes many schemas into slices of only a few records.
 */
export const sliceSchemasMax = 512;
