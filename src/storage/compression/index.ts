/**
 * # storage/compression: the codecs of record batches
 *
 * `base` reads and checks batches, and also runs in browsers. In Node, this folder supplies its decompression
 * functions. Every call limits the decompressed size.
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
