import { recordHeadersMax } from "../../base/limits.ts";

const KiB = 1024;

/** Requests in one ProduceGroups message. */
export const produceGroupMax = 512;
/** `records` of one ProduceRequest. */
export const produceRecordsMax = 512;
/** The nesting depth of a protobuf message. */
export const messageDepthMax = 100;
/** The nesting depth of a JSON body. */
export const jsonDepthMax = 16;
/** Brackets and commas of one record in JSON. Each header has at most five. */
export const jsonMarksMax: number = 5 * recordHeadersMax + 100;
/** Ignored fields that one answer names. */
export const jsonWarningsMax = 10;
/** The same text after gRPC has encoded it for a header. */
export const errorHeaderCharsMax = 1_536;

/** Bytes of an oversized record that are written as JSON at once. */
export const jsonPieceBytes: number = 64 * KiB;

/** The time for an erasure, which can read a whole topic, and the archive. */
export const erasureTimeoutMs: number = 60 * 60_000;
