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
/** The processor time for one schema, comparison or record. */
export const deadlineMs = 2_000;
/** To parse a schema again. It has met `deadlineMs` before, perhaps narrowly or on a faster machine. */
export const loadDeadlineMs = 10_000;
/** For all records of a batch. */
export const batchDeadlineMs = 10_000;
/** After this time, a thread begins no further record before other clients were served. */
export const sliceMs = 20;
/** What a thread gets at once. It also stops when it has made this much JSON. */
export const sliceBytesMax: number = 1 * MiB;
export const sliceRecordsMax = 8_192;
/** Each is looked up on the event loop. With few, a batch that mixes more would need a slice for each few records. */
export const sliceSchemasMax = 512;
