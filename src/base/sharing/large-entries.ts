/**
 * The bytes of entries above `entryPayloadBytesMax` that this process is reading from a disk, or keeps for
 * followers. They belong to no connection. The memory meter reads this count, because it is in a higher layer
 * than the code that holds them.
 */
export const largeEntries: { bytes: number } = { bytes: 0 };
