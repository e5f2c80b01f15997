const KiB = 1024;
const MiB = 1024 * KiB;

/**
 * The maximum size of a Kafka request. This is Kafka's default, and franz-go and sarama fill their requests up to it.
 */
export const kafkaRequestBytesMax: number = 100 * MiB;
/** The bytes of strings and numbers in one request. Unlike batches, they grow several times when decoded. */
export const kafkaConvertedBytesMax: number = 32 * MiB;
/**
 * In-flight requests per connection. The server stops reading at this limit, or when the in-flight requests together
 * exceed `kafkaRequestBytesMax`.
 */
export const kafkaRequestsAheadMax = 64;
/** The idle timeout of a connection. Java clients close idle connections themselves after 9 minutes. */
export const kafkaIdleMs = 660_000;
/** A connection is closed if no data arrives for this long in the middle of a request. */
export const kafkaRequestSilentMs = 30_000;
/**
 * Record bytes in a Fetch response; only its first batch may exceed this. Clients ask for up to 50 MiB, but accept
 * less.
 */
export const kafkaFetchBytesMax: number = 8 * MiB;
/**
 * A fetch that already has records starts no further disk read after this time. kafkajs sends no heartbeats during a
 * fetch, and the shortest session timeout is 6 s.
 */
export const kafkaFetchReadsMs = 500;
/**
 * The size of `FetchSession.starts`. A connection needs one entry for each distinct set of partitions that it fetches.
 */
export const kafkaFetchStartsMax = 64;
/** A disk read that finds aborted batches counts as at least this many bytes towards `kafkaFetchBytesMax`. */
export const kafkaAbortedReadBytesMin: number = 256 * KiB;
/** Extra reads of a partition to skip over gap batches and find the next visible record. */
export const kafkaGapReadsMax = 16;
/** Batches before a gap that are searched for a visible record, for `coverGapWithPreviousBatch`. */
export const kafkaLookBackBatchesMax = 64;
/**
 * The fractions of the memory meter's limit for the pools in `request-memory.ts`. The remainder is for other protocols.
 */
export const kafkaRequestsFraction: number = 3 / 16;
export const kafkaWorkFraction: number = 4 / 16;
export const kafkaResponsesFraction: number = 4 / 16;
export const kafkaReadsFraction: number = 2 / 16;
/** The fraction of the meter's limit for read-ahead, which runs only while half of that limit is free. */
export const kafkaAheadFraction: number = 1 / 16;
/** The fraction of the meter's limit for fetch sessions, which also grow only while half of that limit is free. */
export const kafkaSessionsFraction: number = 2 / 16;
/** Fetch sessions are evicted while less than this fraction of the meter's limit is free. */
export const kafkaLowMemoryFraction: number = 4 / 16;
/**
 * The estimated memory of a fetched partition and its subscription. Measured: 800 bytes while it is idle, and 1,100 in
 * a running fetch.
 */
export const kafkaSessionPartitionBytes: number = 1.25 * KiB;
/** As in Kafka, a fetch session that is unused for this long is evicted if another one needs its memory. */
export const kafkaSessionIdleMs = 120_000;
/** How long `listDeadBrokersAfterFailover` applies. It covers several heartbeats, and is shorter than a session. */
export const kafkaDeadBrokerGraceMs = 15_000;
/**
 * The most clients whose software is remembered, and the maximum combined length of a client's host, id and software.
 */
export const kafkaKnownClientsMax = 4_096;
export const kafkaKnownClientCharsMax = 512;
/** The most topic ids whose text form is cached. Each takes about 300 bytes. */
export const kafkaCachedUuidsMax = 10_000;
/** The read-ahead limits of one connection. */
export const kafkaAheadBytesMax: number = 2 * kafkaFetchBytesMax;
export const kafkaAheadPartitionsMax = 64;
/**
 * A response whose free space is less than this fraction of its current size starts no disk read for another partition.
 * With the clients' defaults, this applies to the last MiB of an 8 MiB response.
 */
export const kafkaFetchSlackFraction: number = 1 / 7;
/**
 * A fetch session sorts at most this many new partitions per request, because the sort does not yield to the event
 * loop. Further partitions keep the client's order.
 */
export const kafkaSortedPartitionsMax = 4_096;
/** Read-ahead batches are checked at this interval, and dropped if they are not fetched within this many checks. */
export const kafkaAheadCheckMs = 250;
export const kafkaAheadChecksMax = 8;
/** Bytes read from a socket without a memory allocation. Only larger requests need one before they are received. */
export const kafkaReadAheadBytes: number = 16 * KiB;
/** The fixed memory cost of a request, excluding its array elements. */
export const kafkaRequestCostBytes: number = 2 * KiB;
/** The estimated memory of one request element, including its state and its response, and of one batch to append. */
export const kafkaElementBytes = 512;
export const kafkaAppendBytes: number = 2 * KiB;
/** While requests wait for memory, the connections that hold memory are checked at this interval. */
export const kafkaCrowdedCheckMs = 100;
/**
 * While requests wait for memory, a fetch that holds memory returns early once it is this old. Java clients wait
 * equally long by default, so the early responses add no load.
 */
export const kafkaGiveWayMs = 500;
/**
 * While requests wait for memory, a connection that holds memory is closed unless its client reads this many response
 * bytes within `kafkaUnreadMs`, or sends this many bytes of an incomplete request within `kafkaUnsentMs`.
 */
export const kafkaProgressBytes: number = 256 * KiB;
export const kafkaUnreadMs = 20_000;
export const kafkaUnsentMs = 5_000;
/** Produce requests share a timer, so a request can time out late by up to this much. */
export const kafkaTimeoutLateMsMax = 100;
/** FindCoordinator waits this long for a leader, which is enough for two elections, and checks at this interval. */
export const kafkaLeaderWaitMsMax = 1_000;
export const kafkaLeaderCheckMs = 50;
/** How long a topic change waits for a leader, because librdkafka does not retry it. Clients wait for 30 s or more. */
export const kafkaChangeWaitMsMax = 10_000;
/** The longest time that a fetch waits for new records. Also the timeout of a Produce request that states none. */
export const kafkaWaitMsMax = 60_000;
/** The most distinct reasons for closing a connection that are logged. Each is logged once. */
export const kafkaRejectionsLoggedMax = 100;
/** The most reserved topic names that are logged when clients try to auto-create them. Each is logged once. */
export const kafkaReservedNamesLoggedMax = 100;
/** The maximum request size before a client has authenticated. */
export const kafkaLoginBytesMax: number = 64 * KiB;

/** Pairs of idempotent producer and partition that a connection tracks, each with in-flight or rejected batches. */
export const kafkaProducersMax = 10_000;
/** Elements of a request or response that are processed in one turn of the event loop. */
export const kafkaElementsPerTurn = 1_000;
/** The limit for both the partitions and the topics in one DescribeTopicPartitions response; Kafka's default. */
export const kafkaPagePartitionsMax = 2_000;
/** A KIP-848 group that uses more memory than this is described in its own event loop turn. */
export const kafkaLargeGroupBytes: number = 16 * 1024;
