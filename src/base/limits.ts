import { assert } from "./assert.ts";
import { readableBatchBytesMax, readableHeadersMax } from "./limits-of-compression.ts";
import { groupLagSeriesMax } from "./limits-of-kafka.ts";
import { producerPartitionBytesMax } from "./limits-of-producers.ts";

export * from "./limits-of-compression.ts";
export * from "./limits-of-kafka.ts";
export * from "./limits-of-producers.ts";
export * from "./limits-of-times.ts";

/**
 * All limits, with the unit at the end of the name, and their reasons. Every queue, buffer and
 * retry must have a limit.
 */
const KiB = 1024;
const MiB = 1024 * KiB;

/** One record: key, value and headers together. Kafka's default. */
export const recordBytesMax: number = 1 * MiB;
/** One batch, which is one entry: the largest record with its frame fits. */
export const batchBytesMax: number = 2 * MiB;
/** The content of one entry. Batches can become larger when their compressed records are erased. */
export const entryPayloadBytesMax: number = batchBytesMax + 1 * MiB;
/** A gzip batch after decompression, when it is appended; protects against excessive compression. */
export const inflatedBatchBytesMax: number = 16 * MiB;
/** Headers of one record. */
export const recordHeadersMax = 1_000;
/** Records of one batch. */
export const batchRecordsMax = 100_000;

/** The name of a topic, as in Kafka. */
export const topicNameCharsMax = 249;
/** The partitions of one topic, and of all topics. */
export const topicPartitionsMax = 1_024;
export const partitionsMax = 100_000;
/** Ranges of erased records that a log remembers, until it begins after their erasure. */
export const erasedRangesMax = 50_000;
/** The settings of one topic, as JSON. */
export const topicSettingsBytesMax: number = 4 * KiB;
/**
 * Every segment stores the state of the log: topics, the latest batches of producers in topics, and
 * producers. Changes of topics that need more than this are refused.
 */
export const topicStateBytesMax: number = 18 * MiB;
/** Damaged bytes in which the server looks for the topics of lost entries. */
export const lostBytesSearchedMax: number = 16 * MiB;
/** More offsets than an entry for topics has. */
export const lostOffsetsPerEntry: number = 2 ** 24;
/** Topics in one answer to a client that lists them. */
export const topicsListedMax = 1_000;
/** The approximate size of such an answer. */
export const topicsListedBytesMax: number = 1 * MiB;
/** Empty topics that one retention pass deletes, if their settings ask for it. */
export const topicsEmptiedMax = 100;
/** The leader packs batches for topics into entries of about this size. */
export const topicEntryBytes: number = 16 * KiB;

/** One group commit, which is one write and one fsync. */
export const groupWriteBytesMax: number = 4 * MiB;
/** The initial size of the buffer for groups. */
export const groupBufferBytesInitial: number = 256 * KiB;
/** Accepted appends without an answer; further ones are refused with `RESOURCE_EXHAUSTED`. */
export const proposalsBytesMax: number = 32 * MiB;
/** The same as a count, which limits the memory for very small records. */
export const proposalsMax = 100_000;
/** Appends decided in one turn of the event loop, which takes a few ms. */
export const groupProposalsMax = 2_048;
/** The interval of checks for aborted appends. */
export const abandonedSweepIntervalMs = 10;

/** A segment is closed when it reaches this size. */
export const segmentBytesMax: number = 128 * MiB;
/** The configurable range of segment sizes. An index stores positions in 32 bits. */
export const segmentBytesMin: number = 4 * KiB;
export const segmentBytesHighest: number = 2 * 1024 * MiB;
/** One index entry per this many bytes of a segment. */
export const indexIntervalBytes: number = 4 * KiB;
/** The same for very small entries. */
export const indexIntervalEntries = 1_000;
/** The indexes of sealed segments in memory. */
export const indexCacheBytesMax: number = 64 * MiB;
/** Segment files that are open for reading. */
export const openSegmentsMax = 64;
/** Bytes per read of a segment: two full client batches, plus the distance of index entries. */
export const readChunkBytes: number = 2 * (256 * KiB + indexIntervalBytes);
/** Bytes per read when a whole segment is scanned. */
export const scanChunkBytes: number = 1 * MiB;
/** A segment's side or index file; larger files are invalid. */
export const sideFileBytesMax: number = 64 * MiB;
/** The most recent batches in memory, so that readers at the end of the log need no disk reads. */
export const tailCacheBytesMax: number = 8 * MiB;
/** After this time without an append, an idle fence is written and the synced mark is updated. */
export const idleFenceMs = 20;
/** The maximum age of the synced mark during appends. */
export const syncedMarkIntervalMs = 1_000;
/** The rate of the background check of sealed segments. */
export const scrubBytesPerSecond: number = 8 * MiB;
/** The interval of the background check's reads, and its pause after checking the whole log. */
export const scrubStepMs = 125;
export const scrubPauseMs: number = 60 * 60 * 1000;
/** Changes that a read-only log keeps in memory: recovery writes a few groups and indexes. */
export const overlayBytesMax: number = 256 * MiB;
/** `meta.json`, which has only a few names and numbers. */
export const metaBytesMax: number = 64 * KiB;
/** A process that does not answer within this time is treated as the holder of a data directory. */
export const lockAnswerTimeoutMs = 250;
/** The answer of such a process: a pid and a host name. */
export const lockAnswerBytesMax = 1_024;
/** Concurrent requests to a lock holder. Further ones are closed, which shows that it is alive. */
export const lockConnectionsMax = 16;
/** If two processes request one directory: number and interval of the first one's checks. */
export const lockRoundsMax = 50;
export const lockRoundMs = 10;
/** Free space below which new data is refused; or the size of one segment, if that is larger. */
export const freeBytesMin: number = 64 * MiB;
/** The interval for reading the free space. */
export const freeBytesCheckIntervalMs = 1_000;
/** The number of written bytes after which the free space is read earlier. */
export const freeBytesCheckBytes: number = 4 * MiB;
/** The share of segments that one retention pass may delete; at least one segment. */
export const retentionShareMax = 0.1;
/** The emptied entries that a segment stores as one, before their compression. */
export const emptiedRunBytesMax: number = 128 * KiB;
/** The size at which such a run ends. Compressing it blocks the event loop. */
export const emptiedRunBytesWanted: number = 16 * KiB;
/** A segment is rewritten if it has at least this share of removed records. */
export const reclaimShareMin = 0.25;
/**
 * The rate at which segments are read and written for this, the pause between two of them, and the
 * pause if there are none.
 */
export const reclaimBytesPerSecond: number = 8 * MiB;
export const reclaimPauseMs = 10_000;
export const reclaimStepMs = 1_000;
/** The pause after all segments with erased records were rewritten, until the next ones are. */
export const erasingPauseMs = 600_000;
/** Bytes that are read or written at once for the new file of a segment, and until its next fsync. */
export const replacementStepBytes: number = 32 * KiB;
export const replacementSyncBytes: number = 4 * MiB;
/** The part of a deleted segment that is given back to the file system at once. */
export const freedStepBytes: number = 1 * MiB;
/** The interval of retention passes. */
export const retentionIntervalMs = 10_000;

/** The path of a Unix socket: 104 bytes on macOS, 108 on Linux, with a terminating zero. */
export const socketPathBytesMax = 103;

/**
 * The spare file in each data directory, which is freed if a full disk has no space to overwrite a
 * file. It is freed in pieces, because other programs may take the free space. Overwriting
 * `raft.state` needs 12 KiB.
 */
export const spareBytes: number = 1024 * 1024;
export const sparePieceBytes: number = 128 * 1024;

/**
 * Calls that fail for a lack of file descriptors or memory are repeated for this time, at most at
 * this interval. If the shortage lasts for minutes, the process has probably leaked descriptors and
 * must be restarted.
 */
export const shortageWaitMs: number = 5 * 60_000;
export const shortagePauseMs = 250;
export const shortageLogIntervalMs = 60_000;
/**
 * File descriptors reserved for the log of each data directory. A new segment needs three at a
 * time, and some of libuv's four threads may be opening files for readers.
 */
export const spareDescriptors = 8;
export const spareDescriptorsIntervalMs = 1_000;

const DAY_MS = 24 * 60 * 60 * 1000;

/** Earlier times are certainly wrong. Machines without a battery often start in 1970. */
export const clockMsMin: number = Date.UTC(2026, 0, 1);
/**
 * If two consecutive timestamps in a log differ by more than this, a clock was wrong, and the time
 * has not really passed. If a segment really took longer to fill, it is deleted later than
 * necessary, never earlier.
 */
export const clockErrorMsMin: number = 365 * DAY_MS;
/** If the wall clock differs from the monotonic clock by more than this, it was changed. */
export const clockJumpMsMin = 1_000;
/** The time without a clock jump after which records may be deleted by the wall clock. */
export const clockSettledMs: number = 60 * 60 * 1000;
/** If the clock is behind the log's last entry by more than this, a warning is logged. */
export const clockBehindMsMin = 60_000;

/** Reads that wait for a quorum round; further ones are refused. */
export const raftReadsMax = 10_000;
/** A higher jump of the term cannot result from elections: one per second for 136 years. */
export const raftTermJumpMax: number = 2 ** 32;
/** Members of a configuration. Raft is slow with fewer already. */
export const raftMembersMax = 256;

/** An encoded configuration. It must fit into a slot of `raft.state` next to the header. */
export const configurationBytesMax: number = 8 * KiB - 56;

/** The timing of Raft. */
export const tickMs = 10;
export const heartbeatTicks = 5;
/** Time without a leader before a campaign: random, one to two times this (250 to 500 ms). */
export const electionTimeoutTicks = 25;
/** Entries in one message between replicas. A single larger entry is allowed. */
export const raftMessageBytesMax: number = 1 * MiB;
/** Unacknowledged appends to one follower, by number and by bytes. */
export const raftInflightMessagesMax = 64;
export const raftInflightBytesMax: number = 8 * MiB;
/** The most recent entries in memory, for followers that are up to date. */
export const raftTailBytesMax: number = 8 * MiB;
/** Pieces read from disk for other followers. */
export const raftChunksMax = 8;
/** The read rate per lagging follower while no commit depends on it; protects append latency. */
export const catchUpBytesPerSecond: number = 32 * MiB;
/** If the commit index rests this long with entries pending, a commit may need a slow follower. */
export const catchUpStuckMs = 100;
/** The delay before a failed read for a follower is repeated. */
export const raftReadRetryMs = 1_000;
/** Entries applied at once, before other tasks run. */
export const raftApplyBytesMax: number = 8 * MiB;
/** Queued messages from other replicas; further ones are dropped. */
export const raftInboxMax = 4_096;
/** The timeout of a linearizable read without confirmation by a quorum. */
export const readIndexTimeoutMs = 5_000;
/** The silence after which a replica may be replaced by another with the same name. */
export const replacedSilentMs = 10_000;
/** Waiting servers contact each other at this interval to form a cluster, with this timeout. */
export const bootstrapPauseMs = 300;
export const bootstrapCallTimeoutMs = 2_000;
/** The number of servers in a new cluster. More can be added later. */
export const bootstrapExpectMax = 99;
/** The interval of checks for servers to add or to promote. */
export const reconcileIntervalMs = 200;
/** The interval at which the leader checks for permanently lost servers. */
export const autopilotIntervalMs = 10_000;
/** The minimum time without a message before a server is considered permanently lost. */
export const autopilotRemoveAfterMsMin = 60_000;
/** A learner is promoted only if it sent a message within this time. */
export const promotedSilentMs = 1_000;
/** A learner is promoted when it has everything that was committed this long ago. */
export const promotedBehindMs = 1_000;
/** After this time without a leader, a server ends waiting reads with `NOT_LEADER`. */
export const leaderlessWaitMsMax = 10_000;
/** The delay before a server checks again whether it has caught up. */
export const standingRetryMs = 100;
/** The voters to which a stopping leader tries to transfer leadership, and the timeout for each. */
export const handOverAttemptsMax = 2;
export const handOverTimeoutMs = 750;
/** The time that a closing leader waits for its accepted appends. */
export const leaderDrainTimeoutMs = 1_000;
/**
 * The time that a replaced leader waits to learn the outcome of its uncommitted appends, about the
 * length of several elections. After that, the outcome is reported as unknown.
 */
export const outcomeWaitMs = 2_000;
/** The timeout for entries that repair a damaged range, and the delay before the next attempt. */
export const repairTimeoutMs = 2_000;
export const repairRetryMs = 500;

/** Appends in one request to the leader, by number and by bytes. A single larger one is allowed. */
export const forwardAppendsMax = 512;
export const forwardCallBytesMax: number = 1 * MiB;
/** Concurrent requests with forwarded appends. Further appends are queued. */
export const forwardCallsMax = 16;
/** The time that an append waits for a new leader: about the length of an election. */
export const leaderWaitMs = 500;
/** The timeout of forwarded appends, and that of an operator's forwarded requests. */
export const forwardTimeoutMs = 30_000;
export const controlTimeoutMs = 10_000;
/**
 * Client streams on other servers whose order a leader tracks. The least recently used is dropped,
 * and its next appends are refused.
 */
export const forwardedStreamsMax = 10_000;

/**
 * Batches read from disk concurrently for comparison with repeated ones, and the number of batches
 * cached after that. Each needs at most 2 MiB, so both need 16 MiB.
 */
export const originalsMax = 8;
/**
 * The timeout of such a comparison, after which the repeated batch is refused with `UNAVAILABLE`.
 * Lower than `producerStallMsMin`, so that the client receives the error before it opens another
 * stream.
 */
export const comparisonMsMax = 2_000;

/** Concurrent decompressions. Half of libuv's four threads must remain free for fsync. */
export const inflationsMax = 2;
/** Decompressed bytes validated per event loop turn: about 1 ms for very small records. */
export const inflatedPieceBytes: number = 256 * KiB;
/**
 * The total charge of appends that wait for decompression: the sizes that their gzip trailers
 * claim. This is about one second of work. A single connection can use half of it.
 */
export const inflationBacklogBytesMax: number = 1024 * MiB;
/** The minimum charge per byte in memory, so that at most 32 MiB are held. */
export const inflationChargePerHeldByte = 32;
/**
 * The decompressed size of the unanswered batches of a stream after which the server stops reading.
 * One batch per stream is decompressed at a time; a few more are enough to keep this going.
 */
export const streamInflatedBytesMax: number = 64 * MiB;

/** The buffer of a stream before its source is paused. */
export const streamBufferBytesMax: number = 1 * MiB;
/** Answers of a stream in the socket's buffer: the size of one write. */
export const streamWindowBytes: number = 64 * KiB;
/** Requests in one ProduceGroups message. */
export const produceGroupMax = 512;
/** The size after which such a message is sent, so that the server can start early. */
export const produceGroupBytesMax: number = 256 * KiB;
/** After this time, a client opens a new stream for them: the leader may have changed. */
export const produceGroupsMs = 5_000;
/** A stream without pending requests is closed after this time, so that the program can end. */
export const produceGroupsIdleMs = 100;
/** Unanswered requests per stream. */
export const streamInFlightMax = 1_024;
/** The same in bytes. Large enough that the next group fills while one is written. */
export const streamInFlightBytesMax: number = 8 * MiB;
/** The same for all streams of a server. Above it, the server stops reading them. */
export const serverInFlightBytesMax: number = 24 * MiB;
/** The time per event loop turn for serving waiting streams. */
export const tailTurnMs = 2;
/** Bytes sent to one waiting stream before the next one is served. */
export const tailServingBytesMax: number = 64 * KiB;
/** Encoded records cached for other readers, per wire format. */
export const tailPagesBytesMax: number = 16 * MiB;
/** Concurrent disk reads for waiting streams. */
export const tailReadsMax = 8;
/** The same for calls that request a single record, because each holds a whole batch. */
export const recordReadsMax = 16;
/** Streams and calls that wait for new records on one server. */
export const tailWaitersMax = 100_000;
/** Unread data of a client (HTTP/2 window), per stream and per connection. */
export const serverWindowBytes: number = 1 * MiB;
/** Concurrent calls per connection (HTTP/2 `MAX_CONCURRENT_STREAMS`). */
export const connectionStreamsMax = 10_000;
/** Concurrent calls and requests of a process, over all connections; further ones are refused. */
export const callsMax = 200_000;
/**
 * The share of the heap for the objects and headers of calls; above it, new ones are refused. They
 * need about as much memory outside the heap.
 */
export const callsHeapShare = 0.4;
/** The minimum interval between logs of refused calls. */
export const callsRefusedLogIntervalMs = 60_000;
/**
 * The additional memory for calls of all connections: requests and unsent answers. Limited in
 * bytes, and as a share of the process's memory and of its heap, because the log needs as much
 * again, and so does uncollected garbage.
 */
export const callersBytesMax: number = 1024 * MiB;
export const callersMemoryShare = 0.25;
export const callersHeapShare = 0.375;
/** A connection with less unread data receives answers even above the memory limit. */
export const answersBytesMin: number = 64 * KiB;
/** The checks without a sent byte after which a connection gets answers above the limit. */
export const stillChecksMin = 4;
/** Such answers per check. A client may read one stream only after data of another. */
export const answersForcedPerCheck = 8;
/** Connections on a port without a known protocol. A new one replaces the oldest. */
export const handshakesMax = 4_096;
/** The checks without a call (10 s) after which a gRPC connection may be closed for a new one. */
export const unusedChecksMin = 20;
/** The interval of checks of gRPC connections. */
export const connectionCheckIntervalMs = 500;
/** Bytes per interval that a gRPC connection may send in addition to its calls. */
export const wasteBytesPerCheck: number = 512 * KiB;
/** The total above that after which it is closed: more than one window of unread data. */
export const wasteBytesMax: number = 4 * MiB;
/** Calls that a connection may cancel at once (Node's limit is 1,000), and then per interval. */
export const resetsBurstMax = 500;
export const resetsPerCheck = 100;
/** The time from a revoked permission to closing a stream whose client does not read. */
export const revokedLingerMs = 500;
/** Connections on one port. */
export const connectionsMax = 20_000;
/**
 * File descriptors that client connections leave free, but at most half of the process's limit: for
 * 64 segments, links to other servers, gossip, health checks, and Node itself.
 */
export const otherDescriptors = 256;
/** Connections above the limit, until closed ones are gone, and then only for other servers. */
export const connectionsOverMax = 32;
/**
 * Connections without a first byte that are kept if there is no free descriptor. They may belong to
 * other servers and must not be closed for every new client.
 */
export const handshakesSpared = 16;
/** Connections on the health port. Kubelets and metrics collectors are few. */
export const healthConnectionsMax = 256;
/** Concurrent calls per health connection. */
export const healthStreamsMax = 16;
/** The memory for its calls, and the same for their growth. */
export const healthBytesMax: number = 16 * MiB;
/** A health check request, which contains only a name. */
export const healthMessageBytesMax = 4_096;
/** The time within which a new connection must show its protocol. */
export const handshakeTimeoutMs = 5_000;
/** The interval and the timeout of pings on gRPC connections without traffic. */
export const keepaliveIntervalMs = 30_000;
export const keepaliveTimeoutMs = 10_000;
/** Headers of an HTTP/1.1 request. */
export const httpHeadersTimeoutMs = 10_000;
export const httpHeaderBytesMax: number = 16 * KiB;
/** A JSON body. Base64 adds a third, and there are field names. */
export const httpBodyBytesMax: number = 1.5 * recordBytesMax;
/** A whole HTTP/1.1 request, including its body. */
export const httpRequestTimeoutMs = 60_000;
/** A connection without a request. Longer than the idle timeout of common load balancers (60 s). */
export const httpIdleTimeoutMs = 75_000;
/** The interval at which these timeouts are checked. */
export const httpTimeoutsCheckIntervalMs = 1_000;
/** Time and data that are discarded after a refused request, so that its error can be read. */
export const httpLingerMs = 5_000;
export const httpLingerBytesMax: number = 64 * MiB;
/** The interval of comments on an event stream (SSE) without other data. */
export const sseHeartbeatMs = 15_000;
/** The nesting depth of a JSON body. */
export const jsonDepthMax = 16;
/** Brackets and commas of one record in JSON. Each header has at most five. */
export const jsonMarksMax: number = 5 * recordHeadersMax + 100;
/** A record that was read, as JSON: the largest one, with the longest escapes and the most headers. */
export const recordJsonCharsMax: number = 6 * readableBatchBytesMax + 32 * readableHeadersMax;
/** Records of one `POST /v1/records`. */
export const httpRecordsMax = 10_000;
/** Requests that an HTTP/1.1 connection may send before it reads the answers. */
export const httpRequestsAheadMax = 1_000;
/** A gRPC message: a batch of maximum size with its envelope. */
export const grpcMessageBytesMax: number = batchBytesMax + 64 * KiB;
/** A gRPC answer: the largest record of a compressed batch, with the tags of its headers. */
export const grpcAnswerBytesMax: number = readableBatchBytesMax + 8 * readableHeadersMax;
/** The maximum of `setTimeout`, about 24 days. After a longer time, it would call back at once. */
export const timerMsMax: number = 2 ** 31 - 1;
/** A unary call of a client, including all attempts. */
export const callTimeoutMs = 30_000;
/** Concurrent calls of a client. All of them fail if the connection is lost. */
export const clientCallsMax = 1_000;
/** Partitions whose last own append a client remembers, so that it reads what it has written. */
export const clientPartitionsMax = 10_000;
/** One attempt of a call that may be repeated, if the server does not answer. */
export const attemptTimeoutMs = 10_000;
/** The minimum time for an attempt. A shorter one could only make a known outcome unknown. */
export const attemptTimeMsMin = 200;
/** Servers to which a client connects. Protects against wrong server lists. */
export const clientServersMax = 64;
/**
 * The time to connect to a server before the client uses others and connects again, because the
 * server's name may have a new address. Each further attempt may take twice as long, up to the
 * second value.
 */
export const clientConnectTimeoutMs = 5_000;
export const clientConnectTimeoutMsMax = 20_000;
/**
 * The interval at which a client updates the server list: normally, and (from the minimum to the
 * maximum) while it cannot reach a leader.
 */
export const serversIntervalMs = 10_000;
export const serversRetryMsMin = 100;
export const serversRetryMsMax = 2_000;
/** How long a client avoids a server that announced its shutdown but stays connected. */
export const leavingPassedOverMs = 2_000;
/** The timeout of a server list request. */
export const serversTimeoutMs = 2_000;
/** The interval of a client's certificate checks. A change takes effect after two checks. */
export const clientFileCheckIntervalMs = 1_000;
/** Interval and timeout of pings on a client's gRPC connection with calls but no traffic. */
export const clientKeepaliveIntervalMs = 5_000;
export const clientKeepaliveTimeoutMs = 5_000;
/** Attempts of a call, or of a stream without progress: two seconds, enough for a restart. */
export const retryAttemptsMax = 7;
/** The delay after a failed attempt. It doubles, with jitter, up to the second value. */
export const retryDelayMsMin = 50;
export const retryDelayMsMax = 2_000;
/**
 * The maximum delay before a lost connection is reopened, so that a returning server is found
 * within about a second.
 */
export const reconnectDelayMsMax = 1_000;
/** The maximum delay after `NOT_LEADER`, because elections take less than a second. */
export const leaderRetryDelayMsMax = 250;
/** Retries of all calls of a client: per second, and at once after a quiet period. */
export const retriesPerSecondMax = 200;
export const retriesBurstMax = 50;
/** Attempts of clients that follow a log for a long time, because servers are restarted. */
export const followRetryAttemptsMax = 60;
/** After this time without an answer, a producer repeats its batches on a new stream. */
export const producerStallMsMin = 3_000;
/** The total time without an answer after which a producer gives up. */
export const deliveryTimeoutMs = 60_000;
/** The size at which the client's producer sends a batch. */
export const producerBatchBytesMax: number = 256 * KiB;
/** Accepted records that are not durable yet. Above this, `send` waits. */
export const producerBufferBytesMax: number = 8 * MiB;
/**
 * Records in a producer's buffer of default size; a larger buffer may hold proportionally more. An
 * empty record needs 8 bytes in its batch, but up to 1 KiB of memory until it is acknowledged.
 */
export const producerBufferRecordsMax = 100_000;
/** Iterations of PBKDF2 for new passwords, and those that are accepted. RFC 7677 requires 4,096. */
export const scramIterations = 16_384;
export const scramIterationsMin = 4_096;
export const scramIterationsMax = 1_000_000;
/** Passwords that are checked at the same time, and those that wait for it. Each takes about 10 ms. */
export const passwordChecksMax = 1;
export const passwordChecksWaitingMax = 1_000;
export const passwordBytesMax = 1_024;
/** Calls of `send` that may wait for space in one producer; further ones are refused. */
export const producerWaitingMax = 10_000;
/** Data that a server may send before the client reads it (HTTP/2 window). */
export const clientWindowBytes: number = 1 * MiB;
/** An error message, and each of its details. They are sent in headers, whose size is limited. */
export const errorTextCharsMax = 1_024;
/** The same text after gRPC has encoded it for a header. */
export const errorHeaderCharsMax = 1_536;
/** A configuration file. A larger one is probably a wrong path. */
export const configFileBytesMax: number = 1 * MiB;
/** A warning is logged for certificates that expire within this time. */
export const certificateEndsSoonMs = 2_592_000_000;
/** The same refusal is logged once per client address within this time. */
export const refusalsLogIntervalMs = 60_000;
/** Refused connections logged within that time, over all addresses. */
export const refusalsLoggedMax = 20;
/** The time to find out whether a server that closes the connection requires TLS. */
export const tlsProbeTimeoutMs = 2_000;
/**
 * The number of consecutive connections closed after the TLS handshake that a client interprets as
 * a refused certificate. A single one may come from a server that is stopping.
 */
export const tlsHangUpsMin = 2;
/** The page size of disks and of the page cache, which is the unit of read errors. */
export const diskPageBytes = 4_096;
/** The interval of certificate and policy checks. A change takes effect after two checks. */
export const fileCheckIntervalMs = 250;
/** Lines of a policy. All are read and checked after each change. */
export const policyLinesMax = 10_000;
/** Lines that are evaluated to find out whether a client may use any topic. */
export const policyLinesTriedMax: number = 5 * policyLinesMax;
/** Lines without effect that are logged individually. */
export const policyWarningsMax = 20;
/** Cached decisions per version of a policy: two or three each for about 10,000 clients. */
export const policyDecisionsMax = 30_000;
/** Policy lines read or evaluated per event loop turn, which takes a few milliseconds at most. */
export const policyLinesPerTurn = 200;
/** Access decisions per event loop turn; each takes about ten microseconds. */
export const policyDecisionsPerTurn = 200;
/** The time after SIGTERM until running calls are cancelled. */
export const drainTimeoutMs = 10_000;
/** One field of a log line: enough for a stack trace, but not for a client's whole message. */
export const logFieldCharsMax = 4_096;
/** Log lines that were not written yet; further ones are dropped and counted. */
export const logBufferBytesMax: number = 1 * MiB;
/** The time to write the last log lines when the process stops. */
export const lastLinesTimeoutMs = 2_000;
/** Series per metric. Later ones are combined with the label value `other`. */
export const metricSeriesMax = 200;
/** Spans that wait for export; further ones are dropped. */
export const spansWaitingMax = 2_048;
/** Traced appends at a time for which the fsync is recorded. */
export const tracedAppendsMax = 64;
/** The time to export the last traces when the server stops. */
export const telemetryFlushTimeoutMs = 2_000;
/** The minimum interval between warnings about an unreachable collector. */
export const telemetryComplaintIntervalMs = 60_000;
/** The interval at which `--debug-telemetry` records all metrics. */
export const debugMetricsIntervalMs = 1_000;

/** The size of a gossip packet, as in memberlist. It is not fragmented in any network. */
export const gossipPacketBytes = 1_400;
/** Known members, including recently failed ones; further ones are refused. */
export const gossipMembersMax = 16_384;
/** A member's name, as in Serf. */
export const gossipNameCharsMax = 128;
/** A member's encoded tags, which share packets with other messages. */
export const gossipMetaBytesMax = 512;
/** Queued broadcasts of one kind; in large clusters, twice the number of members. */
export const gossipQueueMax = 1_024;
/** Running probes on behalf of other members. */
export const gossipRelaysMax = 1_024;
/** Open TCP exchanges of the gossip core. */
export const gossipStreamsMax = 128;
/**
 * A member's incarnation. Accepted up to the first value, or up to the second above the known one.
 * The third is the maximum in 32 bits.
 */
export const gossipIncarnationMax: number = 2 ** 31;
export const gossipIncarnationStepMax = 64;
export const gossipIncarnationLast: number = 2 ** 32 - 1;
/** Lamport times. Accepted up to the first value, or up to the second ahead of the local clock. */
export const gossipTimeMax: number = 2 ** 47;
export const gossipTimeStepMax: number = 2 ** 20;
/** Intents about unknown members, and how long they are kept. */
export const gossipIntentsMax = 4_096;
export const gossipIntentKeptMs: number = 5 * 60 * 1000;
/** Lamport times of events and queries that are remembered, so that each is delivered once. */
export const gossipEventTimes = 512;
/**
 * Events or queries with the same Lamport time, by number and by bytes. All remembered ones fit
 * into one push/pull.
 */
export const gossipEventsPerTimeMax = 16;
export const gossipEventBytesPerTimeMax: number = 16 * KiB;
/** Name and payload of a user event. */
export const gossipEventBytesMax = 512;
/** An encoded query or answer. */
export const gossipQueryBytesMax = 1_024;
/** Filters of a query; queries with more are refused. */
export const gossipQueryFiltersMax = 64;
/** Concurrent local queries. */
export const gossipQueriesMax = 256;
/** The maximum timeout of a query. */
export const gossipQueryTimeoutMsMax: number = 10 * 60 * 1000;
/** The regular expression of a filter, in characters and in compiled steps. */
export const gossipExpressionCharsMax = 256;
export const gossipExpressionStepsMax = 2_048;
/** Members through which an answer is also sent. */
export const gossipRelayFactorMax = 5;
/**
 * The intervals for contacting failed members and for removing old ones, and how long gone members
 * are kept.
 */
export const gossipReconnectIntervalMs = 30_000;
export const gossipReapIntervalMs = 15_000;
export const gossipMemberKeptMs: number = 24 * 60 * 60 * 1000;
/** The time to send each of the two messages of a leave. */
export const gossipLeaveTimeoutMs = 5_000;
/** Members that a leaving member notifies directly, in addition to gossip. */
export const gossipFarewellsMax = 16;
/**
 * The minimum intervals between votes about this member's name, and between reminders to a returned
 * member.
 */
export const gossipConflictIntervalMs = 10_000;
export const gossipReminderIntervalMs = 1_000;
/** Decompressed data in one packet. Peers limit packets to 1,400 bytes before compression. */
export const gossipPacketInflatedBytesMax: number = 64 * KiB;
/** One stream message, compressed and decompressed. It contains all members and Serf's state. */
export const gossipStreamBytesMax: number = 24 * MiB;
export const gossipStreamInflatedBytesMax: number = 24 * MiB;
/** Serf's state in such a message; the limit of memberlist. */
export const gossipSerfStateBytesMax: number = 20 * MiB;
/** Rows of a push/pull. With more, the whole message would be refused. */
export const gossipRowsMax: number = gossipMembersMax;
/** One row, with name and tags. */
export const gossipRowBytesMax: number = 64 * KiB;
/** Values in one message. All members' times and all remembered events need less than half. */
export const gossipValuesMax: number = 256 * KiB;
/** Bytes of incomplete stream values that are parsed repeatedly. */
export const gossipStreamRereadBytesMax: number = 4 * MiB;
/** Concurrent streams from other members, as in memberlist, and their total size. */
export const gossipServedStreamsMax = 128;
export const gossipServedBytesMax: number = 64 * MiB;
/** The duration of a stream from another member, including the reply. */
export const gossipServedStreamMs = 10_000;
/** Keys in a keyring: the previous, current and next one, and some that were not removed. */
export const gossipKeysMax = 16;
/** The minimum interval between logs of invalid packets or streams. All are counted. */
export const gossipComplaintIntervalMs = 1_000;
/** Queued events per subscriber. The oldest are dropped, which is reported. */
export const membershipEventsMax = 4_096;
/** The delay before a failed join is repeated. It doubles up to the second value. */
export const joinRetryMsMin = 1_000;
export const joinRetryMsMax = 30_000;
/** Seeds contacted at once, and random members from the snapshot that are contacted too. */
export const joinsAtOnceMax = 16;
export const rememberedTriedMax = 16;
/** Log lines about members in a burst. After that, there is one per `gossipComplaintIntervalMs`. */
export const memberLinesMax = 256;
/** The interval at which a member checks whether it has lost all others. */
export const rejoinCheckMs = 30_000;
/** The maximum duration of a graceful leave when the server stops. */
export const leaveTimeoutMs = 5_000;
/** Addresses of one seed name. */
export const joinAddressesMax = 64;
/** The snapshot of members: minimum interval between writes, size, and number of members. */
export const snapshotIntervalMs = 500;
export const snapshotBytesMax: number = 1 * MiB;
export const snapshotMembersMax = 1_024;
/**
 * Serf's agent RPC: connections, the size of a request, streams per connection, and the output
 * buffer for a slow client.
 */
export const ipcConnectionsMax = 64;
export const ipcRequestBytesMax: number = 64 * KiB;
export const ipcStreamsMax = 16;
export const ipcBufferBytesMax: number = 1 * MiB;
/** The time for a running request to finish when the server closes the port. */
export const ipcLastAnswerMs = 1_000;
/** Rounds per turn of membership, for listeners that cause new events. */
export const membershipRoundsMax = 1_000;
/** An agent's answer to a command: all members with all tags. */
export const ipcAnswerBytesMax: number = 64 * MiB;
/** Unanswered queries that were sent to a client. */
export const ipcQueriesMax = 256;
/** Earlier log lines that a new `monitor` receives. */
export const ipcLogLinesMax = 512;

/** The entries in a frame between replicas. Versions without topics accept no larger frames. */
export const peerEntriesBytesMax: number = 8 * MiB;
/** A frame between replicas: entries, or a marker with the state of the log. */
export const peerFrameBytesMax: number = 40 * MiB;
/** A frame with a heartbeat, a vote or a read. They need less than a hundred bytes. */
export const peerControlFrameBytesMax: number = 1 * KiB;
/** The handshake between replicas, and one name in it. */
export const peerHelloBytesMax: number = 4 * KiB;
export const peerNameBytesMax = 255;
/** Queued messages per connection, by number and by bytes. The oldest are dropped. */
export const peerQueueMessagesMax = 64;
export const peerQueueBytesMax: number = 8 * MiB;
/** Payloads from this size are written to the socket without a copy. */
export const peerCopyBytesMax: number = 4 * KiB;
/** The interval of pings, and the number of missing answers after which a connection is closed. */
export const peerPingIntervalMs = 1_000;
export const peerPingsMissedMax = 5;
/** A call between servers, or its reply. Fits into the buffer of an idle connection. */
export const peerCallBytesMax: number = 4 * MiB;
/** Pending calls to other servers, and running calls from one server. */
export const peerCallsMax = 1_024;
export const peerCallsServedMax = 64;
/**
 * The delay after a failed connection attempt. It doubles, with jitter, up to the second value,
 * which also applies after a refusal.
 */
export const peerRetryMsMin = 50;
export const peerRetryMsMax = 2_000;
/** The minimum interval of early connection attempts, made when the peer sends a hello. */
export const peerWakePauseMs = 200;
/** Connected replicas that are not in the configuration. The oldest is dropped first. */
export const peersLearnedMax = 64;
/** The minimum interval between logs of refused or invalid connections. All are counted. */
export const peerComplaintIntervalMs = 1_000;
/**
 * The minimum interval between logs of the same refusal, and the number of refusals remembered,
 * because clients can cause new ones.
 */
export const peerSameComplaintIntervalMs = 600_000;
export const peerComplaintsMax = 64;
/** Attempts to find the leader for an operator's command if the leader changes meanwhile. */
export const controlAttemptsMax = 3;
/** The time that a removed server waits to learn of its removal from the peers it contacts. */
export const ownRemovalToldMsMax = 3_000;
/** The time that the leader waits for a server to confirm its departure before removing it. */
export const departureAskedMsMax = 3_000;
/** The time after which a server accepts appends again if its removal did not take place. */
export const departureMsMax = 10_000;
/** Connections from other replicas: two per member, and the same number while they are replaced. */
export const peerConnectionsMax: number = 4 * raftMembersMax;

assert(recordBytesMax + 64 * KiB <= batchBytesMax, "a record of maximum size fits into a batch");
assert(batchBytesMax <= groupWriteBytesMax, "a batch of maximum size fits into a group write");
assert(groupWriteBytesMax <= proposalsBytesMax, "the pending appends can fill a group write");
assert(
  segmentBytesHighest + 2 * groupWriteBytesMax < 2 ** 32,
  "every position in a segment fits into 32 bits",
);
assert(
  raftMessageBytesMax + 2 * entryPayloadBytesMax <= peerEntriesBytesMax,
  "the entries of every message fit into a frame",
);
assert(
  topicStateBytesMax + producerPartitionBytesMax + 10 * MiB <= peerFrameBytesMax,
  "the state of the log fits into a frame",
);
assert(
  batchBytesMax + forwardCallBytesMax <= peerCallBytesMax,
  "an append of maximum size can be forwarded",
);
assert(groupLagSeriesMax <= metricSeriesMax, "the lag of no consumer group is called `other`");
