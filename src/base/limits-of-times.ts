/** The limits of searches by time; part of `limits.ts`. */
const MiB = 1024 * 1024;

/** For this many bytes, a search by the times of records relies on neither headers nor clocks. */
export const searchThoroughBytes: number = 4 * MiB;
/** It begins at the start of a partition if at most so many records were appended before the time. */
export const searchLookBackRecordsMax = 10_000;
/** Records that it looks at in one turn of the event loop. */
export const searchRecordsPerTurn = 20_000;
