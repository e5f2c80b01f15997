/**
 * The limits that several folders share. Each folder has its own in its `limits.ts`. Every queue,
 * buffer and retry has a limit, with the unit at the end of its name, and a reason.
 */
import { assert } from "./assert.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** One record: key, value and headers together, unless its topic allows more. Kafka's default. */
export const recordBytesMax: number = 1 * MiB;
/** One batch, which is one entry: the largest record with its frame fits. */
export const batchBytesMax: number = 2 * MiB;
/** The content of one entry. Batches can become larger when their compressed records are erased. */
export const entryPayloadBytesMax: number = batchBytesMax + 1 * MiB;
/** What a batch needs besides its one record: frames, and the origin of a dead letter. */
export const batchSlackBytes: number = 64 * KiB;
/**
 * The record, batch and entry limits for topics that raise `max.message.bytes`, and logs with `LARGE_RECORDS_LEVEL`.
 */
export const largeRecordBytesMax: number = 16 * MiB;
export const largeBatchBytesMax: number = largeRecordBytesMax + batchSlackBytes;
export const largeEntryBytesMax: number = 24 * MiB;
/** An append of the server itself: a large batch, with other outputs and the state of consumers. */
export const ownAppendBytesMax: number = largeBatchBytesMax + 2 * batchBytesMax;
/** A gzip batch after decompression, when it is appended; protects against excessive compression. */
export const inflatedBatchBytesMax: number = 16 * MiB;
/** Headers of one record. */
export const recordHeadersMax = 1_000;
/** Records of one batch. */
export const batchRecordsMax = 100_000;
/**
 * A stored batch after decompression. Topics store snappy, lz4 and zstd without decompressing them, as Kafka's clients
 * expect, so this is above what these clients write: their whole buffer has 32 MiB.
 */
export const readableBatchBytesMax: number = 64 * MiB;
/** Headers of one record in a stored batch. Clients create objects for all headers of a record at once. */
export const readableHeadersMax: number = 2 ** 20;

/** The name of a topic, as in Kafka. */
export const topicNameCharsMax = 249;
/** With more topics, the error for an unknown name suggests no similar one, because the comparison takes too long. */
export const similarTopicsComparedMax = 200;
/** `segment.bytes` of the internal topic with the schemas. */
export const schemasSegmentBytes: number = MiB;
/** The partitions of one topic, and of all topics. */
export const topicPartitionsMax = 1_024;
export const partitionsMax = 100_000;
/** The elements of one request (`ElementBudget`). A request for each partition of each topic needs half. */
export const requestElementsMax: number = 4 * partitionsMax;
/** The elements of one `Work` request: more than the headers that fit into the largest outputs of a record. */
export const workElementsMax = 2_000_000;
/** The settings of one topic, as JSON. */
export const topicSettingsBytesMax: number = 4 * KiB;
/**
 * Every segment stores the state of the log: topics, the latest batches of producers in topics, and
 * producers. Changes of topics that need more than this are refused.
 */
export const topicStateBytesMax: number = 18 * MiB;

/** A transactional id, in UTF-8. */
export const transactionalIdBytesMax = 512;
/** The timeout that a producer may ask for by default, as in Kafka. */
export const transactionTimeoutMsMax: number = 15 * 60 * 1000;
/** The transactional ids of a log, and the size of their rows in its state. */
export const transactionalIdsMax = 10_000;
export const transactionalIdsBytesMax: number = 2 * MiB;
/** One transaction. The entry that ends it has a marker for each partition, and all its offsets. */
export const transactionPartitionsMax = 10_000;
export const transactionOffsetBytesMax: number = 512 * KiB;
/** All open transactions in the state of the log. */
export const openTransactionsBytesMax: number = 2 * MiB;
/** After this epoch, a transactional id gets a new producer id, as in Kafka. */
export const transactionEpochMax = 32_766;
/** The most that transactions add to the log's state, including 28 bytes per partition that has had a transaction. */
const transactionStateBytesMax = transactionalIdsBytesMax + openTransactionsBytesMax + 4 * MiB;

/** One group commit, which is one write and one fsync. A single larger entry is allowed. */
export const writeBytesMax: number = 4 * MiB;
/** Accepted appends that await their response. Further appends are rejected with `RESOURCE_EXHAUSTED`. */
export const proposalsBytesMax: number = 32 * MiB;

/** A segment is closed when it reaches this size. */
export const segmentBytesMax: number = 128 * MiB;
/** The configurable range of segment sizes. An index stores positions in 32 bits. */
export const segmentBytesMin: number = 4 * KiB;
export const segmentBytesHighest: number = 2 * 1024 * MiB;
/** One index entry per this many bytes of a segment. */
export const indexIntervalBytes: number = 4 * KiB;
/** Bytes per read of a segment: two full client batches, plus the distance of index entries. */
export const readChunkBytes: number = 2 * (256 * KiB + indexIntervalBytes);
/** The interval of retention passes. */
export const retentionIntervalMs = 10_000;

/**
 * Calls that fail for a lack of file descriptors or memory are retried for `shortageWaitMs`, with pauses of up to
 * `shortagePauseMs`. If the shortage lasts for minutes, the process has probably leaked descriptors and must be
 * restarted.
 */
export const shortageWaitMs: number = 5 * 60_000;
export const shortagePauseMs = 250;
export const shortageLogIntervalMs = 60_000;

/** Entries in one message between replicas. A single larger entry is allowed. */
export const raftMessageBytesMax: number = 1 * MiB;

/** Appends in one request to the leader, by number and by bytes. A single larger one is allowed. */
export const forwardAppendsMax = 512;
export const forwardCallBytesMax: number = 1 * MiB;
/** The timeout of forwarded appends, and that of an operator's forwarded requests. */
export const forwardTimeoutMs = 30_000;
export const controlTimeoutMs = 10_000;

/** Connections on one port. */
export const connectionsMax = 20_000;
/** The time within which a new connection must show its protocol. */
export const handshakeTimeoutMs = 5_000;
/** The interval of comments on an event stream (SSE) without other data. */
export const sseHeartbeatMs = 15_000;
/** A record that was read, as JSON: the largest one, with the longest escapes and the most headers. */
export const recordJsonCharsMax: number = 6 * readableBatchBytesMax + 32 * readableHeadersMax;
/** A gRPC message: a batch of maximum size with its envelope. */
export const grpcMessageBytesMax: number = batchBytesMax + 64 * KiB;
/** A gRPC message of a method that appends: a large batch, with the envelopes of many parts or outputs. */
export const grpcAppendBytesMax: number = largeBatchBytesMax + 1 * MiB;
/** The longest delay of `setTimeout`, about 24 days. With a longer delay, the timer would fire immediately. */
export const timerMsMax: number = 2 ** 31 - 1;
/** Attempts of a call, or of a stream without progress: two seconds, enough for a restart. */
export const retryAttemptsMax = 7;
/** The delay after a failed attempt. It doubles, with jitter, up to the second value. */
export const retryDelayMsMin = 50;
export const retryDelayMsMax = 2_000;
/** Attempts of clients that follow a log for a long time, because servers are restarted. */
export const followRetryAttemptsMax = 60;
/** An error message, and each of its details. They are sent in headers, whose size is limited. */
export const errorTextCharsMax = 1_024;
/** Access decisions per event loop turn; each takes about ten microseconds. */
export const policyDecisionsPerTurn = 200;
/** Series per metric. Later ones are combined with the label value `other`. */
export const metricSeriesMax = 200;

/** Distinct warnings of one kind per program. A limit is needed because their number can depend on the data. */
export const warningsMax = 1_000;

/** Name and payload of a user event. */
export const gossipEventBytesMax = 512;

/** The entries in a frame between replicas. Versions without topics accept no larger frames, and get no larger entry. */
export const peerEntriesBytesMax: number = 8 * MiB;
/** A frame between replicas: entries, or a marker with the state of the log. */
export const peerFrameBytesMax: number = 48 * MiB;
/** The handshake between replicas, and one name in it. */
export const peerHelloBytesMax: number = 4 * KiB;
export const peerNameBytesMax = 255;
/** A call between servers, or its reply. The largest request of a client fits. */
export const peerCallBytesMax: number = 40 * MiB;

/** A batch that decompresses to more than this is large: it waits in a queue for memory. */
export const smallInflatedBytesMax: number = 2 * MiB;

/** Batches remembered per producer, which is also the maximum number of its batches in flight. */
export const producerBatchesMax = 5;
/** The requests in one message of ProduceBatches. */
export const severalBatchesMax = 512;
/** The batches of one append to several topics: more than `batchBytesMax` has room for. */
export const appendPartsMax = 32_768;
/** The name of a producer. */
export const producerNameBytesMax = 256;

/** The state that records producers' latest batches in topics. The least recently used rows are evicted first. */
export const producerPartitionBytesMax: number = 10 * MiB;

/** The name of a consumer's group, of a worker, and of a request. */
export const consumerNameCharsMax = 100;
/** One call of a worker: its results, its leases, and the records of one lease. */
export const workResultsMax = 1_000;
export const workLeasesMax = 1_000;
export const runRecordsMax = 1_000;
/** The records of one batch of a worker. Each can have a lease of its own. */
export const workBatchRecordsDefault = 100;
export const workBatchRecordsMax: number = workLeasesMax;
/** The bounds of the rate limit and the concurrency that a worker can set for its whole group. */
export const ratePerSecondMin = 0.001;
export const ratePerSecondMax = 1_000_000;
export const groupConcurrencyMax = 1_000_000;
/**
 * The outputs of one call, by number and by bytes. They share an entry with the state of the group.
 * Those of a single result can be as large as their topics allow.
 */
export const workOutputsMax = 10_000;
export const workOutputsBytesMax: number = 1 * MiB;
/** The records in one response to a worker. A single larger record is allowed. */
export const workRecordsBytesMax: number = 1536 * KiB;
/** The time that a call waits for a lease. */
export const workWaitMsMax = 30_000;
/** The jobs in one call of `WaitForJobs`, and how long such a call of a client waits before it is renewed. */
export const waitedJobsPerCallMax = 500;
export const jobWaitMs = 20_000;
/**
 * A client sends `WaitForJobs` immediately while at most this many calls are open for the group. For each further open
 * call, it lingers `jobWaitLingerStepMs` longer to collect jobs.
 */
export const promptJobWaitsMax = 4;
export const jobWaitLingerStepMs = 2;
/** A call collects jobs for another millisecond per this many open waits, because each response resends a whole call. */
export const jobWaitsPerLingerMs = 100;
/** The duration of a lease. */
export const leaseMsDefault = 30_000;
export const leaseMsMin = 1_000;
export const leaseMsMax: number = 60 * 60_000;
/** The attempts for a record, and the delays between them, unless a worker states others. */
export const attemptsDefault = 10;
export const backoffMsMin = 1_000;
export const backoffMsMax: number = 5 * 60_000;
/** The longest wait of a lane. */
export const laneDelayMsMax: number = 7 * 24 * 60 * 60_000;
/** The part of a handler's error that is stored with its lane. */
export const laneErrorBytesMax = 1_024;
/** The ranges in a list of dead letters: in a request, and in the state of a group. */
export const letterRangesMax = 1_000;

/** The changes in one call of `Schedule`, and those with `cron`, which cost up to milliseconds each. */
export const scheduleChangesMax = 1_000;
export const scheduleCronsMax = 10;
/** An id, a `dedupeId`, a cron expression or a time zone. */
export const scheduleTextBytesMax = 256;
export const recordDelayMsMax: number = 366 * 24 * 60 * 60_000;
export const dedupeMsDefault: number = 60 * 60_000;
export const dedupeMsMax: number = 7 * 24 * 60 * 60_000;
/** One entry can hold a scheduled record twice: once released, and once pending again with two more headers. */
export const delayedRecordBytesMax: number = 960 * KiB;
export const delayedHeadersMax: number = recordHeadersMax - 2;
/** A page of pending records. With the longest texts, it has about 1 MiB. */
export const pendingPageRecordsMax = 500;
/**
 * `segment.bytes`, `segment.ms` and `delete.retention.ms` of the internal topics with delayed records. Each scan of such
 * a topic reads the released records and their tombstones too, so compaction must remove them soon.
 */
export const delayedSegmentBytes: number = 16 * MiB;
export const delayedSegmentMs: number = 60 * 60_000;
export const delayedTombstoneMs = 60_000;
/** The latest time that a `Date` can have. */
export const dateMsMax = 8.64e15;

/** The handlers of a consumer that run at once, unless the program states another number. */
export const concurrencyDefault = 10;
/** The attempts to delete a temporary folder. On Windows, a virus scanner can hold one of its files for a moment. */
export const folderRemovalRetries = 5;

/** The time that `close` waits for handlers. Kubernetes kills a process 30 s after SIGTERM. */
export const consumerCloseMs = 25_000;
/** After `consumerCloseMs`: how long `close` waits for aborted handlers, and then for the release of their records. */
export const consumerAbortMs = 500;
export const consumerReleaseMs = 2_000;
/** The errors in the description of a failure, with causes and parts; and the frames of its stack. */
export const errorPartsMax = 6;
export const errorFramesMax = 3;
/**
 * A worker extends a lease `extensionsPerLease` times per lease duration. It reports a handler as slow after
 * `slowHandlerLeases` lease durations.
 */
export const extensionsPerLease = 6;
export const slowHandlerLeases = 10;
/**
 * A worker's first run has at most `runRecordsFirst` records, and later runs are sized to take `runMs`. After
 * `runMsMax`, the worker releases the remaining records of a run.
 */
export const runRecordsFirst = 10;
export const runMs = 1_000;
export const runMsMax = 3_000;
/** How often a worker reports results during a run. */
export const runProgressMs = 100;
/** How long a worker keeps starting handlers before it yields to the event loop. */
export const workerTurnMs = 10;
/** The wait of a worker's poll, and the shortest interval of polls that return nothing. */
export const workPollMs = 5_000;
export const workPollIntervalMsMin = 100;
/** The timeout of one attempt of a worker's call, on top of the call's wait; and the timeout of the final poll. */
export const workTimeoutMs = 10_000;
export const workLastPollTimeoutMs = 2_000;
/** A worker's maximum retry delay. The second, lower limit applies after `NOT_LEADER`, because elections are short. */
export const workRetryDelayMsMax = 1_000;
export const workElectionDelayMsMax = 250;
/** A worker reports calls that have failed for this time, which is more than an election takes. */
export const workOutageWarningMs = 5_000;
/** The warnings about records that a worker logs per interval. A database outage would cause one for every record. */
export const workerWarningsMax = 10;
export const workerWarningsIntervalMs = 60_000;

/** A subject may use this multiple of a shared resource's free capacity. A single subject can thus use 3/4 of it. */
export const shareOfFree = 3;
/** Like `shareOfFree`, for calls and for connections. A single subject can thus use 15/16 of them. */
export const clientShareOfFree = 15;
/** From this ratio on, a table is nearly full. The alert `ProglogTableNearlyFull` uses the same one. */
export const tableNearlyFullRatio = 0.8;
/** The topics that one request for permissions or for readers names. Their names fit into its header. */
export const topicsNamedMax = 50;
/** The length of a search text. In the worst case, the CPU time per byte of the log grows with this length. */
export const searchTextBytesMax = 256;
/** The request of a search: two lists with an offset for each partition fit. */
export const searchRequestBytesMax: number = 64 * KiB;
/** The records in one answer to a search. */
export const searchRecordsMax = 1_000;
/** The interval of requests of a search that waits for new records. */
export const searchFollowIntervalMs = 200;
/** The partitions that an incomplete read names. They must fit into a header of HTTP. */
export const heldRangesMax: number = 32;

/** The memory of a client's table, unless the program states another limit. */
export const tableBytesMax: number = 256 * MiB;
/** The objects of one key in a table, without the bytes of its record. Measured in Node 20. */
export const tableRowBytes = 700;
/** The bounds of the interval at which a table checks that it is complete. The minimum applies after a failure. */
export const tableCheckMsMin = 1_000;
export const tableCheckMsMax = 60_000;
/** Attempts to load a table. A load restarts if retention or compaction overtakes it. */
export const tableLoadAttemptsMax = 3;

/** The series (pairs of group and topic) in each consumer group gauge. Only the largest values are exported. */
export const groupLagSeriesMax: number = 200;

assert(
  recordBytesMax + batchSlackBytes <= batchBytesMax,
  "a record of maximum size fits into a batch",
);
assert(batchBytesMax <= writeBytesMax, "a batch of maximum size fits into a group write");
assert(ownAppendBytesMax < largeEntryBytesMax, "every append fits into an entry");
assert(
  largeBatchBytesMax < (proposalsBytesMax * shareOfFree) / (1 + shareOfFree),
  "a large batch fits into a subject's share of the pending appends",
);
assert(writeBytesMax <= proposalsBytesMax, "the pending appends can fill a group write");
assert(
  segmentBytesHighest + 2 * largeEntryBytesMax < 2 ** 32,
  "every position in a segment fits into 32 bits",
);
assert(
  raftMessageBytesMax + 2 * entryPayloadBytesMax <= peerEntriesBytesMax,
  "the entries of every message fit into a frame",
);
assert(
  topicStateBytesMax + producerPartitionBytesMax + transactionStateBytesMax + 10 * MiB <=
    peerFrameBytesMax,
  "the state of the log fits into a frame",
);
assert(
  largeBatchBytesMax + forwardCallBytesMax <= peerCallBytesMax &&
    peerCallBytesMax < peerFrameBytesMax,
  "an append of maximum size can be forwarded",
);
assert(groupLagSeriesMax <= metricSeriesMax, "the lag of no consumer group is called `other`");
/** The time in which a connection must authenticate, on a port that accepts passwords. */
export const loginTimeoutMs = 30_000;
/** The delay after a wrong password, as in Kafka. */
export const loginFailedMs = 100;
/** A read fails after this many fetches without progress: the entries that it needs do not stay in memory together. */
export const fetchesPerReadMax = 64;
