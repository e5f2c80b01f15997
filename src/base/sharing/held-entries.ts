/**
 * Counts memory that belongs to no connection: entries above `entryPayloadBytesMax` that are being read from disk or
 * kept for followers, entries fetched from an archive, schema threads, shared read windows, and batches being decoded.
 * The counter lives here because the memory meter is in a higher layer than the code that holds this memory.
 */
export const heldEntries: { bytes: number } = { bytes: 0 };
