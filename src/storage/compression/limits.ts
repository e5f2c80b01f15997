const KiB = 1024;
const MiB = 1024 * KiB;

/** The maximum number of concurrent decompressions, limited because each keeps its output in memory. */
export const inflationsMax = 2;
/** Decompressed bytes validated per event loop turn: about 1 ms for very small records. */
export const inflatedChunkBytes: number = 256 * KiB;

/** zstd output up to this size is decompressed in the calling thread, in a few ms. Larger output uses a worker. */
export const zstdInlineBytesMax: number = 1 * MiB;
/** An idle worker thread exits after this time, which frees its memory. */
export const zstdWorkerIdleMs = 1_000;
