/** The limits for reading compressed batches; part of `limits.ts`. */
const KiB = 1024;
const MiB = 1024 * KiB;

/**
 * A stored batch after decompression. Topics store snappy, lz4 and zstd without a look inside, as
 * Kafka's clients expect, so this is above what those write: their whole buffer has 32 MiB.
 */
export const readableBatchBytesMax: number = 64 * MiB;
/** Headers of one record in such a batch. Clients make objects of all of them at once. */
export const readableHeadersMax: number = 2 ** 20;
/** A batch that decompresses to more than this is large: it waits for memory and for its turn. */
export const smallInflatedBytesMax: number = 2 * MiB;
/** Large batches of maximum size that a server holds for its readers. */
export const largeBatchesMax = 2;
/** The share of the memory for callers that one large batch, or one large record, waits for. */
export const largeBatchMeterShare: number = 1 / 3;
/**
 * While others wait, a large batch stays in memory for this time, or for this multiple of the time
 * of its decompression, which limits the share of repeated work.
 */
export const largeBatchTurnMs = 1_000;
export const largeBatchTurnPerLoad = 16;
/** A large batch that is not read leaves the memory after this time in any case. */
export const largeBatchIdleMs = 5_000;
/** The interval at which waiting readers of large batches check the free memory. */
export const largeBatchCheckMs = 10;
/**
 * If no memory became free for this time, one of them continues, and the meter closes the
 * connections that hold it.
 */
export const largeBatchPatienceMs = 10_000;
/** Bytes of an oversized record that are written as JSON at once. */
export const jsonPieceBytes: number = 64 * KiB;
/** zstd up to this size takes a few ms in the calling thread. More goes to a worker thread. */
export const zstdInlineBytesMax: number = 1 * MiB;
/** An unused worker thread ends after this time, which frees its memory. */
export const zstdWorkerIdleMs = 1_000;
/** Large batches without their erased records, which are kept for the next read. */
export const erasedBatchesKeptMax = 8;
