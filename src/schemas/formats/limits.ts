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
/** The CPU time to reparse a stored schema. It met `deadlineMs` once, but perhaps narrowly or on a faster machine. */
export const loadDeadlineMs = 10_000;
/** The CPU time for all records of a batch. */
export const batchDeadlineMs = 10_000;
/** A thread's time slice: after it, the thread starts no further record until other clients have been served. */
export const sliceMs = 20;
/** The input that a thread gets per slice. A slice also ends when it has produced this much JSON. */
export const sliceBytesMax: number = 1 * MiB;
export const sliceRecordsMax = 8_192;
/**
 * The distinct schemas per slice. Each is looked up on the event loop. With a low limit, a batch that mixes many
 * schemas would need a new slice every few records.
 */
export const sliceSchemasMax = 512;
