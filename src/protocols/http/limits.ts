import { recordBytesMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;

/** Headers of an HTTP/1.1 request. */
export const httpHeadersTimeoutMs = 10_000;
export const httpHeaderBytesMax: number = 16 * KiB;
/** A JSON body. Base64 adds a third, and there are field names. */
export const httpBodyBytesMax: number = 1.5 * recordBytesMax;
/** The pause before each step of parsing a larger one, in which the server sends its heartbeats. */
export const largeJsonPauseMs = 10;
/** A whole HTTP/1.1 request, including its body. */
export const httpRequestTimeoutMs = 60_000;
/** A connection without a request. Longer than the idle timeout of common load balancers (60 s). */
export const httpIdleTimeoutMs = 75_000;
/** The interval at which these timeouts are checked. */
export const httpTimeoutsCheckIntervalMs = 1_000;
/** Time and data that are discarded after a refused request, so that its error can be read. */
export const httpLingerMs = 5_000;
export const httpLingerBytesMax: number = 64 * MiB;
/** Records of one `POST /v1/records`. */
export const httpRecordsMax = 10_000;
/** Requests that an HTTP/1.1 connection may send before it reads the answers. */
export const httpRequestsAheadMax = 1_000;
/**
 * Partitions of a stream whose event ids have an offset for each. Every event repeats them, and the
 * client sends the last id in a header: at most 2.2 KB, which proxies accept.
 */
export const eventIdPartitionsMax = 128;
/** The settings of a topic in one request that are checked for a warning. Kafka has fewer. */
export const settingsWarnedMax = 100;
/** Brackets and commas in the call of a worker: enough for all outputs with a key and two headers. */
export const workMarksMax = 250_000;
