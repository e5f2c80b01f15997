/**
 * Counts memory that cannot be charged to any one connection. This includes oversized entries (above
 * `entryPayloadBytesMax`) being read from disk or cached for followers, entries downloaded from the archive, schema
 * worker threads, buffers shared by readers, and batches being decoded.
 *
 * The counter is in `base` because the code that allocates this memory cannot import the server's memory meter, which
 * is in a higher layer.
 */
export const heldEntries: { bytes: number } = { bytes: 0 };
