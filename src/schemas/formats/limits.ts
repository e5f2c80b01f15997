const MiB = 1024 * 1024;

/** The text of a schema and of all that it refers to. */
export const schemaBytesMax: number = 1 * MiB;
/** Types within types, and references within references. */
export const schemaDepthMax = 64;
/** The nesting of a record. Protobuf's own libraries have the same limit. */
export const valueDepthMax = 100;
/** The values in a record. In Avro, they can take no bytes at all. */
export const valuesMax = 1_000_000;
/** The JSON text of one key or value: as much as the largest record. */
export const decodedCharsMax: number = 16 * MiB;
/** The reasons in the result of a comparison, and the length of a reason or of a field's path. */
export const reasonsMax = 20;
export const reasonCharsMax = 400;

export const threadHeapMiBMax = 256;
export const threadIdleMs = 60_000;
export const waitingJobsMax = 4_096;
/** Decompressed batches that wait for a thread. */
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
