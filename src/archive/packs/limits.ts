export * from "../limits.ts";

const MiB = 1024 * 1024;

/**
 * A pack ends after this size of entries, because a backup and a rewrite keep it in memory. It is a
 * little more than a segment of the default size has.
 */
export const packBytesMax: number = 129 * MiB;
/** A tail object ends after this size of entries. */
export const tailObjectBytesMax: number = 16 * MiB;
/**
 * The entry that a read cuts is read again, so a read of the log is as long as this many entries like
 * the last one, within `copyStepBytes` and this size.
 */
export const readEntriesMin = 16;
export const readBytesMax: number = 2 * MiB;
/** A pack is rewritten if removed records are at least this share of its entries. */
export const rewrittenShareMin = 0.5;
/** The entries that a restore has appended and that are not durable yet: twice this size. */
export const restoreSyncBytes: number = 4 * MiB;
/** How often a restore or a check reads `head` again without getting further. */
export const rereadsMax = 8;
/** What an entry counts for `restoreSyncBytes` besides its payload: about its memory. */
export const restoredEntryBytes = 256;
/** The time for which repair keeps a catalog, and waits after the archive did not have its entries. */
export const repairPauseMs = 30_000;
