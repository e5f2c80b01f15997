const KiB = 1024;
const MiB = 1024 * KiB;

/** A request of Kafka's protocol. It is Kafka's default, up to which franz-go and sarama fill their requests. */
export const kafkaRequestBytesMax: number = 100 * MiB;
/** Its texts and numbers. Unlike batches, they take a multiple of their size when they are decoded. */
export const kafkaConvertedBytesMax: number = 32 * MiB;
/** Requests of a connection without an answer. Beyond it, or beyond the size of one request, the server reads no more. */
export const kafkaRequestsAheadMax = 64;
/** Time without any data after which a connection is closed. Java's clients close it after 9 minutes themselves. */
export const kafkaIdleMs = 660_000;
/** Time without any data within a request. */
export const kafkaRequestSilentMs = 30_000;
/** The records in an answer, apart from its first batch. Clients ask for up to 50 MiB, and take less. */
export const kafkaFetchBytesMax: number = 8 * MiB;
/**
 * A fetch that has records begins no further read from the disk after this time. kafkajs sends no heartbeat during
 * a fetch, and the shortest session has 6 s.
 */
export const kafkaFetchReadsMs = 500;
/** Partitions that the fetches of a connection are to begin with: one for each set of partitions that it asks for. */
export const kafkaFetchStartsMax = 64;
/** A read from the disk that finds aborted batches counts at least this much towards that limit. */
export const kafkaAbortedReadBytesMin: number = 256 * KiB;
/** Further reads of a partition that pass gaps in search of a record. */
export const kafkaGapReadsMax = 16;
/** Batches before a gap that are searched for a visible record, for `coverGapWithPreviousBatch`. */
export const kafkaLookBackBatchesMax = 64;
/** The shares of the meter's limit for the pools of `request-memory.ts`. The rest is for the other ports. */
export const kafkaRequestsFraction: number = 3 / 16;
export const kafkaWorkFraction: number = 4 / 16;
export const kafkaAnswersFraction: number = 4 / 16;
export const kafkaReadsFraction: number = 2 / 16;
/** The share of it for batches that are read ahead, which is used only while half of the limit is free. */
export const kafkaAheadFraction: number = 1 / 16;
/** The share of it for fetch sessions, which also grow only while half of the limit is free. */
export const kafkaSessionsFraction: number = 2 / 16;
/** Fetch sessions are evicted while less than this share is free. */
export const kafkaLowMemoryFraction: number = 4 / 16;
/** A fetched partition with its subscription. Measured: 800 bytes while it is idle, and 1,100 in a running fetch. */
export const kafkaSessionPartitionBytes: number = 1.25 * KiB;
/** As in Kafka, a fetch session that is unused for this long is evicted if another one needs its memory. */
export const kafkaSessionIdleMs = 120_000;
/** How long `listDeadBrokersAfterFailover` applies. It covers several heartbeats, and is shorter than a session. */
export const kafkaDeadBrokerGraceMs = 15_000;
/** Clients whose software is remembered, and the total length of the host, id and software of each. */
export const kafkaKnownClientsMax = 4_096;
export const kafkaKnownClientCharsMax = 512;
/** Topic ids whose text is cached. Each takes about 300 bytes. */
export const kafkaCachedUuidsMax = 10_000;
/** What is read ahead for one connection. */
export const kafkaAheadBytesMax: number = 2 * kafkaFetchBytesMax;
export const kafkaAheadPartitionsMax = 64;
/**
 * A response with less free space than this fraction of its size begins no further partition from the disk. With the
 * clients' defaults, that is the last of 8 MiB.
 */
export const kafkaFetchSlackFraction: number = 1 / 7;
/** A fetch session sorts this many new partitions of a request, without a pause. Further ones keep the client's order. */
export const kafkaSortedPartitionsMax = 4_096;
/** These batches are checked in this interval, and dropped if the client has not come after so many checks. */
export const kafkaAheadCheckMs = 250;
export const kafkaAheadChecksMax = 8;
/** A connection is read this far without room. A request up to this size needs none to arrive. */
export const kafkaReadAheadBytes: number = 16 * KiB;
/** The memory of a request without elements. */
export const kafkaRequestCostBytes: number = 2 * KiB;
/** The memory of an element of a request, with its state and its answer; and that of a batch to append. */
export const kafkaElementBytes = 512;
export const kafkaAppendBytes: number = 2 * KiB;
/** While requests wait for room: the interval in which those that hold it are checked. */
export const kafkaCrowdedCheckMs = 100;
/** The age from which a fetch is then answered early. Java's clients wait as long, so it adds no load. */
export const kafkaGiveWayMs = 500;
/** A connection that holds memory is then closed unless it reads, or sends, this much in these times. */
export const kafkaProgressBytes: number = 256 * KiB;
export const kafkaUnreadMs = 20_000;
export const kafkaUnsentMs = 5_000;
/** Produce requests share a timer, so one can time out this much late. */
export const kafkaTimeoutLateMsMax = 100;
/** FindCoordinator waits this long for a leader, which is enough for two elections, and checks at this interval. */
export const kafkaLeaderWaitMsMax = 1_000;
export const kafkaLeaderCheckMs = 50;
/** The same for changes of topics, which librdkafka does not repeat. Clients wait for 30 s or more. */
export const kafkaChangeWaitMsMax = 10_000;
/** The longest time that a request for new records waits. */
export const kafkaWaitMsMax = 60_000;
/** Different causes of closed connections that are logged; each is logged once. */
export const kafkaRefusalsLoggedMax = 100;
/** Reserved names of topics that are logged when clients ask for their creation; each is logged once. */
export const kafkaReservedNamesLoggedMax = 100;
/** The size of the requests of a Kafka client until it has authenticated. */
export const kafkaLoginBytesMax: number = 64 * KiB;

/** Partitions to which idempotent producers write over one connection, with batches in flight or refused. */
export const kafkaProducersMax = 10_000;
/** Elements of an answer that are encoded in one turn of the event loop. */
export const kafkaElementsPerTurn = 1_000;
/** The partitions, and the topics, in one answer to DescribeTopicPartitions; Kafka's default. */
export const kafkaPagePartitionsMax = 2_000;
/** A modern group with more memory than this is described in a turn of its own. */
export const kafkaLargeGroupBytes: number = 16 * 1024;
