import { partitionsMax, topicSettingsBytesMax } from "../base/limits.ts";

/** The time to write the last log lines when the process stops. */
export const lastLinesTimeoutMs = 2_000;

/** A line of an export that describes a topic. Each byte of its settings can become an escape of six characters. */
export const exportMarkBytesMax: number = 8 * topicSettingsBytesMax;
/** The partitions of an export. A log can have a few more than `partitionsMax`, in its reserve. */
export const exportPartitionsMax: number = 2 * partitionsMax;
/** The reads of one partition, while rounds of compaction pass the end of its export. */
export const exportReadsMax = 8;
/** The partitions that an export reads at once. */
export const exportConcurrentPartitionsMax = 32;
/** Their waiting output: in memory, and in a temporary file, which takes at most this fraction of the free space. */
export const exportSpoolMemoryBytesMax: number = 16 * 2 ** 20;
export const exportSpoolFileBytesMax: number = 16 * 2 ** 30;
export const exportSpoolFreeFraction = 0.25;

/** The unacknowledged records of all partitions, and those that each one may have even above that total. */
export const mirrorSentBytesMax: number = 16 * 2 ** 20;
export const mirrorPartitionSentBytesMin: number = 256 * 1024;
/** What such a record counts besides its content: about the memory of its promises. */
export const mirrorSentRecordBytes = 512;
/** How often `mirror` looks for added partitions, and for new records in those without a stream. */
export const mirrorPollMs = 500;
/** How often `mirror` reads the end of the source, to show the lag. */
export const mirrorLagMs = 1_000;
/** How often `mirror` asks whether the source has got schemas, and how long it waits for the answer. */
export const mirrorSchemasPollMs = 60_000;
export const mirrorSchemasTimeoutMs = 10_000;

/** How long the first request to an S3 server is repeated. Its address may be wrong. */
export const firstContactMs = 5_000;

/** After this time, `consume` looks whether it waits for an open transaction, and says so. */
export const heldNoticeMs = 2_000;
/** A mirror appends gaps together with the batches between them, up to this size and number at once. */
export const mirrorPiecesBytesMax: number = 512 * 1024;
export const mirrorPiecesMax = 512;
/** Consecutive erased records that a copy handles in one call. A mirror of `default` checks as many when it resumes. */
export const erasedRunRecordsMax = 1_000;

/** The open transactions that a description names for one topic. */
export const describedTransactionsMax = 5;
/** After this time, the description is printed without them. */
export const describeTransactionsTimeoutMs = 10_000;

/** A command that mentions them waits so long for the delayed records, which only the leader knows. */
export const describeDelayedTimeoutMs = 10_000;
/** After an erasure, the command waits so long for the groups that read the topic. */
export const erasureReadersTimeoutMs = 10_000;
/** A file of `schema`, or an answer of another registry. An export repeats a schema for each of its subjects. */
export const schemaInputBytesMax: number = 256 * 1024 * 1024;

/** The default of `--timeout`. */
export const timeoutSecondsDefault = 10;

/** After this time without an acknowledgement, a warning says which server is not answering. */
export const produceSilenceWarningMs = 2_000;

/** The servers of `proglog dev`. They share one process, and more of them show nothing new. */
export const devReplicasMax = 9;

/** Two signals within this time count as one: npm forwards Ctrl-C to its child, which has already received it. */
export const repeatedSignalMs = 300;

/** A record that runs for longer gets advice, also if it has not failed. */
export const slowHandlerAdviceMs = 30_000;
