/** The limits of searches by time, and of retention inside segments; part of `limits.ts`. */
const MiB = 1024 * 1024;

/** For this many bytes, a search by the times of records relies on neither headers nor clocks. */
export const searchThoroughBytes: number = 4 * MiB;
/** It begins at the start of a partition if at most so many records were appended before the time. */
export const searchLookBackRecordsMax = 10_000;
/** Records that it looks at in one turn of the event loop. */
export const searchRecordsPerTurn = 20_000;

/**
 * Retention looks inside a segment when a partition exceeds its limit by this share, at most by this
 * time. Busy partitions lose whole segments before that, which needs no read.
 */
export const retentionSlackShare = 0.01;
export const retentionSlackMsMax: number = 10 * 60 * 1000;
export const retentionSlackBytesShare = 0.1;
/** What one retention pass reads for this, and the least that it counts for each read. */
export const retentionReadBytesMax: number = 32 * MiB;
export const retentionReadBytesMin: number = 16 * 1024;
/** The passes for which a partition is skipped after a failed read, which can scan a whole segment. */
export const retentionFailedPasses = 60;
