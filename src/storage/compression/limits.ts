const KiB = 1024;
const MiB = 1024 * KiB;

/** Concurrent decompressions. Each holds the memory of its result. */
export const inflationsMax = 2;
/** Decompressed bytes validated per event loop turn: about 1 ms for very small records. */
export const inflatedPieceBytes: number = 256 * KiB;

/** zstd up to this size takes a few ms in the calling thread. More goes to a worker thread. */
export const zstdInlineBytesMax: number = 1 * MiB;
/** An unused worker thread ends after this time, which frees its memory. */
export const zstdWorkerIdleMs = 1_000;
