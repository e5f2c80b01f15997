/**
 * The bytes of entries above `entryPayloadBytesMax` that this process is reading from a disk, or keeps for
 * followers, and of entries that it has fetched from an archive. Also the memory of the threads for schemas, of the
 * windows that readers share, and of the batches that are being decoded. All of it belongs to no connection. The
 * memory meter reads this count, because it is in a higher layer than the code that holds them.
 */
export const heldEntries: { bytes: number } = { bytes: 0 };
