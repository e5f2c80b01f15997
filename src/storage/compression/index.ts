/**
 * # storage/compression: the codecs of record batches
 *
 * The `base` module parses and validates batches, but must also run in browsers. This folder provides the decompression
 * functions that `base` uses in Node. Each function enforces a limit on the decompressed size.
 */
export { compressBatch, type EncodedCodec } from "./compress-batch.ts";
export { inflateBounded, inflateInChunks, inflateWhole } from "./inflate.ts";
export { encodeLz4 } from "./lz4-encoder.ts";
export {
  cursorIn,
  inflateBatch,
  inflateSmallBatch,
  isUnreadable,
  openBatch,
} from "./stored-batch.ts";
