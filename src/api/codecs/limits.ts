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
/** Warnings about ignored fields in one response. */
export const jsonWarningsMax = 10;
/** The length of an error message or detail after gRPC has percent-encoded it for a header. */
export const errorHeaderCharsMax = 1_536;

/** The chunk size in which an oversized record is converted to JSON. */
export const jsonPieceBytes: number = 64 * KiB;

/** The timeout of an erasure, which can read a whole topic and the archive. Other `slow` methods use it too. */
export const erasureTimeoutMs: number = 60 * 60_000;
