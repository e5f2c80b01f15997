const KiB = 1024;
const MiB = 1024 * KiB;

/**
 * The decompressed size of the unanswered batches of a stream after which the server stops reading.
 * One batch per stream is decompressed at a time; a few more are enough to keep this going.
 */
export const streamInflatedBytesMax: number = 64 * MiB;

/** Answers of a stream in the socket's buffer: the size of one write. */
export const streamWindowBytes: number = 64 * KiB;
/** The stream of a topic gathers batches into one message up to this size, while it has more to read. */
export const topicMessageBytes: number = 64 * KiB;
/** Slow reads delay the batches that it has gathered at most so long. */
export const topicMessageDelayMsMax = 20;
/** Unanswered requests per stream. */
export const streamInFlightMax = 1_024;
/** The same in bytes. Large enough that the next group fills while one is written. */
export const streamInFlightBytesMax: number = 8 * MiB;
/** Unread data of a client (HTTP/2 window), per stream and per connection. */
export const serverWindowBytes: number = 1 * MiB;
/** Concurrent calls per connection (HTTP/2 `MAX_CONCURRENT_STREAMS`). */
export const connectionStreamsMax = 10_000;
/** After this number of new calls, a connection is not read until the next event loop turn. */
export const connectionCallsPerTurn = 100;
/** The minimum interval between logs of refused calls. */
export const callsRefusedLogIntervalMs = 60_000;
/**
 * If a gRPC connection has sent no byte for this many checks (2 s), it gets a few answers beyond its
 * memory limit. For example, its client may read stream A only after it has received data of stream B.
 */
export const stillChecksMin = 4;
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
/** Concurrent calls per health connection. */
export const healthStreamsMax = 16;
/** The memory for its calls, and the same for their growth. */
export const healthBytesMax: number = 16 * MiB;
/** A health check request, which contains only a name. */
export const healthMessageBytesMax = 4_096;
/** Backups that one server answers at a time, and those of one subject. Each reads the disk at full speed. */
export const backupsMax = 4;
export const backupsPerSubjectMax = 2;
