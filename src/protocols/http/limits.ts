import { recordBytesMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** The time limit for receiving the headers of an HTTP/1.1 request. */
export const httpHeadersTimeoutMs = 10_000;
export const httpHeaderBytesMax: number = 32 * KiB;
/** The maximum size of a JSON body. It exceeds the record limit to allow for base64 (a third more) and field names. */
export const httpBodyBytesMax: number = 1.5 * recordBytesMax;
/** The pause before each step of parsing a body above `httpBodyBytesMax`, so that the server can send heartbeats. */
export const largeJsonPauseMs = 10;
/** The time limit for receiving a whole HTTP/1.1 request, including its body. */
export const httpRequestTimeoutMs = 60_000;
/** Idle connections are closed after this time. It is longer than the idle timeout of common load balancers (60 s). */
export const httpIdleTimeoutMs = 75_000;
/** How often Node checks the HTTP connections for expired header and request timeouts. */
export const httpTimeoutsCheckIntervalMs = 1_000;
/**
 * After rejecting a request, the server discards the rest of its body up to this time and size, so that the client can
 * read the error before the connection closes.
 */
export const httpLingerMs = 5_000;
export const httpLingerBytesMax: number = 64 * MiB;
/** The maximum number of records in one `POST /v1/records`. */
export const httpRecordsMax = 10_000;
/** Pipelined requests that an HTTP/1.1 client may send before it reads the responses. */
export const httpRequestsAheadMax = 1_000;
/**
 * The most partitions for which a stream can have event ids. Each id lists one offset per partition, and a client that
 * reconnects sends the last id in a header. With this limit an id has at most 2.2 KB, which proxies accept.
 */
export const eventIdPartitionsMax = 128;
/**
 * Only this many topic settings of a request are checked for warnings. That is more than the number of settings that
 * Kafka defines.
 */
export const settingsWarnedMax = 100;
/**
 * The maximum number of JSON brackets and commas in a worker's request. The limit allows each output record in the
 * request to have a key and two headers.
 */
export const workMarksMax = 250_000;
/** How much of a large value is converted to base64 at a time. A multiple of 3, so that only the end has padding. */
export const base64StepBytes: number = 48 * 1024;
