import { readableBatchBytesMax, readableHeadersMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** The size after which such a message is sent, so that the server can start early. */
export const produceGroupBytesMax: number = 256 * KiB;
/** After this time, a client opens a new stream for them: the leader may have changed. */
export const produceGroupsMs = 5_000;
/** A stream without pending requests is closed after this time, so that the program can end. */
export const produceGroupsIdleMs = 100;
/** While the servers offer no producer for plain appends, a client asks again after this time. */
export const produceUnstampedMs = 10_000;
/** Producers that the plain appends of a partition lose in a row, before they are sent without one. */
export const produceRenewalsMax = 3;
/** Partitions for which a client keeps the sequences of plain appends, before it takes a new producer. */
export const producePartitionsMax = 100_000;
/** A plain append waits this long beyond its deadline for the error of its request, which says more. */
export const produceDeadlineGraceMs = 20;
/** Below the two minutes for which the servers remember a producer's batches in a partition. */
export const produceRememberedMs = 100_000;
/** A producer that was idle this long in a partition is replaced. The rest of the two minutes is for retries. */
export const produceIdleMsMax = 60_000;
/** A delayed record is sent again only if it is due this long after the call's deadline: clocks differ. */
export const scheduleRepeatMarginMs = 10_000;
/**
 * The interval at which a client notes that its process runs, and the gap after which it reconnects. A
 * server drops a connection that has not responded to a ping for ten seconds.
 */
export const freezeCheckIntervalMs = 2_000;
export const freezeMsMin = 9_000;
/** Results of workers that follow each other within this time use a stream. */
export const workStreamIdleMs = 100;
/** While the event loop is blocked, leases are extended for at most this multiple of their duration. */
export const blockedLeasesMax = 10;
/** The thread for that looks at a worker so often within the duration of a lease. */
export const leaseChecksPerLease = 12;
/** Its call: `workLeasesMax` of the longest tokens, and the settings. */
export const leasePlanBytesMax = 262_144;
/** A gRPC answer: the largest record of a compressed batch, with the tags of its headers. */
export const grpcAnswerBytesMax: number = readableBatchBytesMax + 8 * readableHeadersMax;
/** A unary call of a client, including all attempts. */
export const callTimeoutMs = 30_000;
/** A stream is left only after this time without a record, and asks the leader no more often. */
export const followSilenceMsMin = 250;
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
/** How long a client avoids a server that has refused a call, or whose stream was silent. */
export const leavingPassedOverMs = 2_000;
/** The attempts of an operator's call that servers refuse before it begins. */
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
 * A stream waits for `followSilenceMsMin` before it leaves a server that is not ready. Each move without a
 * record doubles that time, because a slow connection also delays health checks. The doubling begins again
 * after a server that stayed ready for this much longer, or the restarts of months would add up.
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
/** Retries of all calls of a client: per second, and at once after a quiet period. */
export const retriesPerSecondMax = 200;
export const retriesBurstMax = 50;
/** After this time without an answer, a producer repeats its batches on a new stream. */
export const producerStallMsMin = 3_000;
/** The total time without an answer after which a producer gives up. */
export const deliveryTimeoutMs = 60_000;
/** A closing client waits so long for the records of its producers: enough for an election, and short for a shutdown. */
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
/** Calls of `send` that may wait for space in one producer; further ones are refused. */
export const producerWaitingMax = 10_000;
/** Data that a server may send before the client reads it (HTTP/2 window). */
export const clientWindowBytes: number = 1 * MiB;
/** The small messages that a read stream queues besides that window. */
export const clientUnreadMessagesMax = 16;
/** The time to find out whether a server that closes the connection requires TLS. */
export const tlsProbeTimeoutMs = 2_000;
/**
 * The number of consecutive connections closed after the TLS handshake that a client interprets as
 * a refused certificate. A single one may come from a server that is stopping.
 */
export const tlsHangUpsMin = 2;

/** Unanswered batches of a client's producer that writes to many topics. At 1,024, a server pauses the stream. */
export const producerBatchesSentMax = 1_000;
/** Small batches share a message up to this size, without compression. */
export const producerMessageBytesMax: number = 256 * KiB;
/** The buffers that a producer keeps for the records of its next batches. */
export const producerSpareBytesMax: number = 8 * MiB;
/** While this fraction of the buffer is in flight, the batches of several partitions go on growing. */
export const producerSealedFraction: number = 1 / 4;
/** With this fraction of the buffer in open batches, a loop of `send` lets the producer send some. */
export const producerGrownFraction: number = 5 / 8;
/** A batch that is due stops growing when the producer has sent this many times its buffer without it. */
export const producerTurnoversMax = 2;
/** Records that a producer of a whole topic accepts before it knows the number of partitions. */
export const producerUnplacedRecordsMax = 10_000;
/** Batches that a producer compresses at once. Node's thread pool has four threads for all work. */
export const producerCompressionsMax = 2;

/** The age at which a client asks again for the number of partitions of a topic. */
export const partitionCountMs = 30_000;
/** A reader waits so long for the number that the leader confirms, then uses that of any server. */
export const partitionCountTimeoutMs = 2_000;
/** If a server refuses the stream of a whole topic, its partitions are read separately for this time. */
export const topicFallbackMs = 30_000;
/** The partitions that are then read at once. */
export const topicStreamsMax = 32;
/** The data that those streams request together. Each may exceed its share by one batch. */
export const topicStreamsBytesMax: number = 32 * MiB;
/** The pause between polls for their ends: ten times the duration of the last one, within these bounds. */
export const topicPollMsMin = 50;
export const topicPollMsMax = 1_000;
export const topicPollPausePerDuration = 10;

/** A topic that is used without a partition is looked up again after this time. */
export const unnamedTopicMs = 60_000;
/** Lookups of such topics without a pause, and the pause between further ones. */
export const unnamedLookupsBurstMax = 16;
export const unnamedLookupPauseMs = 1_000;
/** Topics that one lookup lists for each topic that it needs: others can lie between them. */
export const unnamedListedPerTopic = 4;
/** Failed lookups in a row, after which the client gives up until `unnamedTopicMs` has passed. */
export const unnamedLookupAttemptsMax = 5;
/** The time limit of a lookup, and the time that `close` waits for one. */
export const unnamedLookupTimeoutMs = 2_000;
export const unnamedCloseMs = 250;

/** The changes that share a call of `Schedule`, unless one is larger. To release one, the leader reads all of them. */
export const scheduleCallBytes: number = 64 * 1024;

/** The time that a server has to end the stream after the client has ended its side. */
export const halfCloseTimeoutMs = 1_000;

/** The fields of one value for which a schema is probed, and those of all values whose result is kept. */
export const probedFieldsMax = 64;
export const knownFieldsMax = 1_000;
/** The parts of a schema that are searched for transformations. A larger one is taken to have some. */
export const schemaPartsMax = 20_000;
/** The corrections of what is stored for one value. Most libraries name all issues at once, so one is usual. */
export const storedFormRoundsMax = 8;
/** How long a registered codec relies on whether its topic validates records, and waits to learn it. */
export const topicValidatesMs = 10_000;
export const topicValidatesTimeoutMs = 2_000;
