import { readableBatchBytesMax, readableHeadersMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** The size at which plain appends are split into another batch or message, so that the server can start early. */
export const produceGroupBytesMax: number = 256 * KiB;
/** The age at which a client replaces its `ProduceGroups` stream, because the leader may have changed. */
export const produceGroupsMs = 5_000;
/** A `ProduceGroups` stream without pending requests is closed after this time, so that the process can exit. */
export const produceGroupsIdleMs = 100;
/** If the servers offer no transient producer, plain appends are sent without a stamp for this long. */
export const produceUnstampedMs = 10_000;
/** How often in a row a partition may replace a rejected producer before its queued appends are sent unstamped. */
export const produceRenewalsMax = 3;
/** The partitions for which a transient producer tracks sequences. Above this, the client registers a new producer. */
export const producePartitionsMax = 100_000;
/**
 * A plain append waits this long beyond its deadline for its request to fail, because that error is more specific than
 * a timeout.
 */
export const produceDeadlineGraceMs = 20;
/**
 * How long a producer's first batch in a partition may be retried. It is below the two minutes for which the servers
 * remember the producer's batches there.
 */
export const produceRememberedMs = 100_000;
/** A producer that was idle this long in a partition is replaced. The rest of the two minutes is for retries. */
export const produceIdleMsMax = 60_000;
/**
 * A delayed append is safe to retry only while its record is pending, so the record must be due this long after the
 * call's deadline. The margin allows for clock skew.
 */
export const scheduleRepeatMarginMs = 10_000;
/**
 * The interval at which a client checks whether its process was frozen, and the gap between two checks after which it
 * reconnects. A server drops a connection that has not responded to a ping for ten seconds.
 */
export const freezeCheckIntervalMs = 2_000;
export const freezeMsMin = 9_000;
/** Workers send results on a stream if their calls are less than this far apart. Also the stream's idle timeout. */
export const workStreamIdleMs = 100;
/** While the event loop is blocked, leases are extended for at most this multiple of their duration. */
export const blockedLeasesMax = 10;
/** How many times per lease duration the lease thread checks whether a worker's leases need an extension. */
export const leaseChecksPerLease = 12;
/** The size of the request that the lease thread repeats: `workLeasesMax` of the longest tokens, plus the settings. */
export const leasePlanBytesMax = 262_144;
/** The maximum size of a gRPC response: the largest record of a compressed batch, with the tags of its headers. */
export const grpcAnswerBytesMax: number = readableBatchBytesMax + 8 * readableHeadersMax;
/** The default timeout of a unary call, including all attempts. */
export const callTimeoutMs = 30_000;
/**
 * The minimum time without a record before a stream switches servers. Also the minimum interval at which it asks the
 * leader whether its next record exists.
 */
export const followSilenceMsMin = 250;
/** Concurrent calls of a client. All of them fail if the connection is lost. */
export const clientCallsMax = 1_000;
/** The partitions for which a client remembers its last append, for read-your-writes consistency. */
export const clientPartitionsMax = 10_000;
/** The timeout of one attempt of a call that is safe to retry. */
export const attemptTimeoutMs = 10_000;
/** An attempt needs this much time before the deadline. With less, it could only make a known outcome unknown. */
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
/** How long a client avoids a server that has rejected a call, or whose stream was silent. */
export const leavingPassedOverMs = 2_000;
/** The attempts of a `ClusterClient` call, which is retried only if it was rejected before it began. */
export const refusedAttemptsMax = 5;
/** The timeout of a server list request. */
export const serversTimeoutMs = 2_000;
/**
 * The interval of health checks of the servers that reads use or appends wait for, and the time limit of
 * one. A frozen leader is noticed after their sum.
 */
export const healthIntervalMs = 1_000;
export const healthTimeoutMs = 1_000;
/**
 * A stream waits for `followSilenceMsMin` before it leaves a server that is not ready. Each move without a record
 * doubles that time, because a slow connection also delays health checks. The doubling is reset if a server stayed
 * ready for this much longer than that wait. Otherwise, occasional restarts would add up over months.
 */
export const readyLongMs = 10_000;
/** If the last health check of a server is older, a read waits for a new one. */
export const healthResultMsMax = 10_000;
/** The interval of a client's certificate checks. A change takes effect after two checks. */
export const clientFileCheckIntervalMs = 1_000;
/** Interval and timeout of pings on a client's gRPC connection with calls but no traffic. */
export const clientKeepaliveIntervalMs = 5_000;
export const clientKeepaliveTimeoutMs = 5_000;
/**
 * The maximum delay before a lost connection is reopened, so that a returning server is found
 * within about a second.
 */
export const reconnectDelayMsMax = 1_000;
/** The maximum delay after `NOT_LEADER`, because elections take less than a second. */
export const leaderRetryDelayMsMax = 250;
/** The retry budget that all calls of a client share: the rate per second, and the burst after a quiet period. */
export const retriesPerSecondMax = 200;
export const retriesBurstMax = 50;
/** After this time without a response, an idempotent producer resends its batches on a new stream. */
export const producerStallMsMin = 3_000;
/** The total time without a response after which a producer gives up. */
export const deliveryTimeoutMs = 60_000;
/** How long a closing client waits for its producers to flush: enough for an election, yet short for a shutdown. */
export const closeFlushMs = 2_000;
/** The size at which the client's producer sends a batch. */
export const producerBatchBytesMax: number = 256 * KiB;
/** Accepted records that are not durable yet. Above this, `send` waits. */
export const producerBufferBytesMax: number = 8 * MiB;
/**
 * Records in a producer's buffer of default size; a larger buffer may hold proportionally more. An
 * empty record needs 8 bytes in its batch, but up to 1 KiB of memory until it is acknowledged.
 */
export const producerBufferRecordsMax = 100_000;
/** Calls of `send` that may wait for space in one producer; further ones are rejected. */
export const producerWaitingMax = 10_000;
/** Data that a server may send before the client reads it (HTTP/2 window). */
export const clientWindowBytes: number = 1 * MiB;
/** The most unread messages that a read stream queues in addition to `clientWindowBytes`. Fewer if they are large. */
export const clientUnreadMessagesMax = 16;
/** The time to find out whether a server that closes the connection requires TLS. */
export const tlsProbeTimeoutMs = 2_000;
/**
 * The number of consecutive connections closed after the TLS handshake that a client interprets as a rejected
 * certificate. A single one may come from a server that is stopping.
 */
export const tlsHangUpsMin = 2;

/** The in-flight batches of a producer, over all its partitions. At 1,024, a server pauses the stream. */
export const producerBatchesSentMax = 1_000;
/** Small batches share a message up to this size, without compression. */
export const producerMessageBytesMax: number = 256 * KiB;
/** The buffers that a producer keeps for the records of its next batches. */
export const producerSpareBytesMax: number = 8 * MiB;
/** While this fraction of the buffer is in flight, the batches of several partitions stay open and keep growing. */
export const producerSealedFraction: number = 1 / 4;
/** When open batches fill this fraction of the buffer, `send` yields to the event loop so that some can be sent. */
export const producerGrownFraction: number = 5 / 8;
/** A due batch is sealed at the latest when batches of this many times the buffer's size have overtaken it. */
export const producerTurnoversMax = 2;
/** Records that a producer of a whole topic accepts before it knows the number of partitions. */
export const producerUnplacedRecordsMax = 10_000;
/** Batches that a producer compresses concurrently. Node's thread pool has four threads for all work. */
export const producerCompressionsMax = 2;

/** The age at which a client asks again for the number of partitions of a topic. */
export const partitionCountMs = 30_000;
/** How long a reader waits for a partition count confirmed by the leader, before it accepts any server's count. */
export const partitionCountTimeoutMs = 2_000;
/** If a server rejects the stream of a whole topic, its partitions are read separately for this time. */
export const topicFallbackMs = 30_000;
/** The partitions that are read concurrently during the fallback of `topicFallbackMs`. */
export const topicStreamsMax = 32;
/** The data that the fallback's streams request together. Each may exceed its share by one batch. */
export const topicStreamsBytesMax: number = 32 * MiB;
/**
 * The pause between the fallback's polls for end offsets: ten times the duration of the last poll, within these bounds.
 */
export const topicPollMsMin = 50;
export const topicPollMsMax = 1_000;
export const topicPollPausePerDuration = 10;

/** A topic that is used without a partition is looked up again after this time. */
export const unnamedTopicMs = 60_000;
/** The lookups that `UnnamedPartitions` makes in a burst, and the pause between further lookups. */
export const unnamedLookupsBurstMax = 16;
export const unnamedLookupPauseMs = 1_000;
/** A lookup's page size per topic that it needs. Unrelated topics can sort between the needed names. */
export const unnamedListedPerTopic = 4;
/** Failed lookups in a row, after which the client gives up until `unnamedTopicMs` has passed. */
export const unnamedLookupAttemptsMax = 5;
/** The time limit of a lookup, and the time that `close` waits for one. */
export const unnamedLookupTimeoutMs = 2_000;
export const unnamedCloseMs = 250;

/**
 * The size of the changes that share a `Schedule` call, unless a single change is larger. To release one record, the
 * leader reads all changes of its call.
 */
export const scheduleCallBytes: number = 64 * 1024;

/** The time that a server has to end the stream after the client has ended its side. */
export const halfCloseTimeoutMs = 1_000;

/** The fields that `StoredForm` probes per value, and the probe results that it caches per schema. */
export const probedFieldsMax = 64;
export const knownFieldsMax = 1_000;
/** The parts of a schema that are searched for transformations. A larger schema is assumed to have some. */
export const schemaPartsMax = 20_000;
/**
 * The rounds in which `StoredForm` corrects the value to store. Most schema libraries report all issues together, so
 * one round is usually enough.
 */
export const storedFormRoundsMax = 8;
/** How long a registered codec caches whether its topic validates records, and the timeout of that lookup. */
export const topicValidatesMs = 10_000;
export const topicValidatesTimeoutMs = 2_000;
