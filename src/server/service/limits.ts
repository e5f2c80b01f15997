const KiB = 1024;
const MiB = 1024 * KiB;

/** Topics in one answer to a client that lists them. */
export const topicsListedMax = 1_000;
/** The approximate size of such an answer. */
export const topicsListedBytesMax: number = 1 * MiB;

/** The buffer of a stream before its source is paused. */
export const streamBufferBytesMax: number = 1 * MiB;
/** The time per event loop turn for serving waiting streams. */
export const tailTurnMs = 2;
/** Bytes sent to one waiting stream before the next one is served. */
export const tailServingBytesMax: number = 64 * KiB;
/** Concurrent disk reads for waiting streams. */
export const tailReadsMax = 8;
/** The same for calls that request a single record, because each holds a whole batch. */
export const recordReadsMax = 16;
/** Streams and calls that wait for new records on one server. */
export const tailWaitersMax = 100_000;
/** The part of these that streams of whole topics can take, so that other streams have room. */
export const wholeTopicWaitersMax: number = tailWaitersMax / 2;
/** Concurrent calls and requests of a process, over all connections; further ones are refused. */
export const callsMax = 200_000;
/** A connection with less unread data receives answers even above the memory limit. */
export const answersBytesMin: number = 64 * KiB;
/** Such answers per check. A client may read one stream only after data of another. */
export const answersForcedPerCheck = 8;
/** After answers of this size, a connection gets further ones in the next event loop turn. */
export const answersBytesPerTurn: number = 8 * MiB;
/** While memory is short, one large answer for a worker passes after this time. */
export const workAnswerPatienceMs = 1_000;
/** The time from a revoked permission to closing a stream whose client does not read. */
export const revokedLingerMs = 500;
/** The interval and the timeout of pings on gRPC connections without traffic. */
export const keepaliveIntervalMs = 30_000;
export const keepaliveTimeoutMs = 10_000;
/** The time after SIGTERM until running calls are cancelled. */
export const drainTimeoutMs = 10_000;

/** Large batches of maximum size that a server holds for its readers. */
export const largeBatchesMax = 2;
/** The share of the memory for callers that one large batch, or one large record, waits for. */
export const largeBatchMeterFraction: number = 1 / 3;
/** `heldEntries` take at most this fraction of the meter, so that a small server can still serve their readers. */
export const heldEntriesMeterFraction: number = 1 / 2;
/**
 * While others wait, a large batch stays in memory for this time, or for this multiple of the time
 * of its decompression, which limits the fraction of repeated work.
 */
export const largeBatchStayMs = 1_000;
export const largeBatchStayPerLoad = 16;
/** A large batch that is not read leaves the memory after this time in any case. */
export const largeBatchIdleMs = 5_000;
/** The interval at which waiting readers of large batches check the free memory. */
export const largeBatchCheckMs = 10;
/**
 * If no memory became free for this time, one of them continues, and the meter closes the
 * connections that hold it.
 */
export const largeBatchPatienceMs = 10_000;

/** One read of a search by the timestamps of records, and so the usual size of a span of its index. */
export const timeSpanBytes: number = 1 * MiB;
/** A step of such a search ends with the batch that brings it to this size after decompression. */
export const timeStepInflatedBytesMax: number = 16 * MiB;
/** The spans of one index, and of all in a process. The latter leaves one to each of two per partition. */
export const timeSpansPerIndexMax = 16_384;
export const timeSpansMax = 500_000;
/** Searches by time of one subject that wait for their next step. */
export const timeSearchesWaitingPerSubjectMax = 10_000;
/** The time for the searches of one ListOffsets request. Kafka's clients wait for 30 s by default. */
export const kafkaSearchMs = 20_000;
/** One read of the stored groups or consumers. */
export const stateReadBytes: number = 256 * KiB;
/**
 * Such a state is rewritten after so many changes, and one more for each `stateBytesPerChange` of its size. That is
 * about what a small change takes on the disk, so rewrites add about as many bytes as the changes.
 */
export const stateChangesMin = 128;
export const stateBytesPerChange = 256;
/** Within this time after a rewrite, only the size of the changes counts, because they lie close together. */
export const stateRewritePauseMs = 5_000;
/** Records that a search looks at in one turn of the event loop. */
export const searchRecordsPerTurn = 20_000;

/** One page of a search for text ends after this time, or when it has read and decompressed so much. */
export const searchPageMs = 500;
export const searchPageBytesMax: number = 128 * MiB;
/** The records in its answer. A single larger one is allowed, and fits into a gRPC message. */
export const searchAnswerBytesMax: number = 1 * MiB;
/** The bytes that it compares between two looks at the clock. */
export const searchWindowBytes: number = 16 * KiB;
/** Pages that a server works on at a time, those of one subject, and those of one subject that wait. */
export const searchesMax = 4;
export const searchesPerSubjectMax = 2;
export const searchesWaitingPerSubjectMax = 64;

/** Single records that share a proposal. The log does not split them, so this bounds their batch. */
export const recordRunBytesMax: number = 16 * KiB;
/** Topics of a list whose permissions are checked in one turn of the event loop. */
export const topicChecksPerTurn = 256;
/** Subjects for which the server remembers the topics that lists hide from them, in up to 9 bytes for each topic. */
export const listSubjectsMax = 64;

/** The characters of a client's pattern for names, and the instructions that it compiles to. */
export const namePatternSizeMax = 4_096;
/** The estimated instructions beyond which a pattern is not compiled. */
export const namePatternCostMax = 20_000;
/** Instructions times characters that are matched in one turn of the event loop. */
export const namePatternStepsPerTurn = 500_000;
