const MiB = 1024 * 1024;

// The catalog

/** The pending erasures for which `head` has room beside its rows. */
export const headErasuresMax = 100_000;
/** A pack ends, and packs are listed, when their entries have erased so many ranges. */
export const listedErasuresMax = 20_000;
/** `head`, with its newest rows and its pending erasures. */
export const headBytesMax: number = 4 * MiB;
/** The rows of a page. `head` has fewer. */
export const pageRowsMax = 4_096;
/** Pages or rows of tail objects that are requested at a time. */
export const catalogReadsMax = 16;
/** How often an archive is read again, because its writer has deleted an object meanwhile. */
export const viewAttemptsMax = 32;
/** How often a claim begins again, because `head` has changed meanwhile. */
export const claimAttemptsMax = 4;
/** The keys that a sweep deletes at a time. */
export const sweptKeysMax = 1_000;
/** A rebuilt `head` skips this many epochs: their writers may have stored nothing yet. */
export const rebuildEpochsSkipped = 1_000;
/** How long a start waits for a sign that the owner runs. The owner looks for the question every ten seconds. */
export const ownerAnswerMsMax = 25_000;
/** The time between two looks for that sign. */
export const ownerAnswerPollMs = 500;
/** The time for which a command repeats a failed request. */
export const commandRetriesMsMax = 60_000;

// Packs, restores and repair

/** A pack ends after this size of entries. It is a little more than a segment of the default size has. */
export const packBytesMax: number = 129 * MiB;
/** A pack that is received, rewritten or merged keeps this much in memory, and the rest in a temporary file. */
export const spoolMemoryBytesMax: number = MiB;
/** One read or write of that file. */
export const spoolBlockBytes: number = MiB / 2;
/** The free space that its disk must have. A backup has two such files at a time. */
export const spoolFreeBytesMin: number = 3 * packBytesMax;
/**
 * The entry that a read cuts is read again, so a read of the log is as long as this many entries like
 * the last one, within `copyStepBytes` and this size.
 */
export const readEntriesMin = 16;
export const readBytesMax: number = 2 * MiB;
/** A pack is rewritten, or merged on its own, if removed records are at least this fraction of its entries. */
export const rewrittenFractionMin = 0.5;
/** The live batches of a merge of several packs. With their frames and skips, they still fit into a pack. */
export const mergedPackBytesMax: number = 32 * MiB;
/** A pack with so few live entries is merged with any neighbour: a download of them costs about one request. */
export const smallPackBytesMax: number = 64 * 1024;
/** The entries that a restore has appended and that are not durable yet: twice this size. */
export const restoreSyncBytes: number = 4 * MiB;
/** The objects that a restore or a check downloads at a time. The memory plan limits their size. */
export const readAheadObjectsMax = 16;
/** About the size of an entry whose records are removed: as it is appended, and in a rewritten segment. */
export const emptiedEntryBytes = 144;
export const packedEntryBytes = 8;
/** A restore rewrites its segments when it has added this size of such entries, and this fraction of the log. */
export const restoreReclaimBytesMin: number = MiB;
export const restoreReclaimFractionMin: number = 1 / 8;
/** How often a restore or a check reads `head` again without getting further. */
export const rereadsMax = 8;
/** What an entry counts for `restoreSyncBytes` besides its payload: about its memory. */
export const restoredEntryBytes = 256;
/** The time for which repair keeps a catalog, and waits after the archive did not have its entries. */
export const repairPauseMs = 30_000;
/** The time for which repair repeats a failed request. */
export const repairRetriesMsMax = 5_000;

// Jobs

/** Smaller objects and ranges stay on the event loop, so that a quiet server starts no thread. */
export const jobBytesMin: number = 256 * 1024;
/** One read of a job from the log's files. The other jobs of its thread wait for the hashes of that much. */
export const jobStepBytes: number = MiB;
/** A job returns a range of a pack at once, so longer ones are streamed on the event loop. */
export const jobRangeBytesMax: number = 8 * MiB;
/** After this time it returns what it has. A reader that receives nothing for `fetchMsMax` fails. */
export const jobRangeMsMax = 5_000;

// Tiering

/** The offset indexes of packs in memory. Each has less than 1 % of the size of its pack. */
export const packIndexesMax = 32;
/** A request of this size is part of a replay, which will soon need the index of the next pack. */
export const replayRequestBytesMin: number = MiB;
/** The time for which a fetch repeats a failed request. */
export const coldRetriesMsMax = 2_000;
/** The time for which a server uses a `head` for evictions. */
export const coldHeadAgeMsMax = 500;

/** The downloads of entries in this process. Each is in memory until its entries are taken. */
export const entryDownloadsMax = 8;

/** The objects, topics and copies that a server remembers between searches in the archive. */
export const searchRememberedMax = 500_000;

/**
 * Rewritten packs up to this size and number share one write of `head`. It has all pending erasures, and each
 * write also replaces a page, so it can be far larger than a pack.
 */
export const unlistedRewriteBytesMax: number = 32 * 1024 * 1024;
export const unlistedRewritePacksMax = 256;
/** An election discards unlisted packs, so they are also listed after this time, which then doubles. */
export const unlistedRewriteFirstMs = 500;

/** Entries that need more requests than this are restored from a download of their whole sorted chunk. */
export const chunkRequestsMax = 4;
/** The ranges that are restored from sorted chunks at a time, and the size of each. */
export const chunkRestoresMax = 2;
export const chunkRestoreBytes: number = 1024 * 1024;
/** The sorted packs whose directories stay in memory. A reader looks ahead into several. */
export const sortedPacksMax = 16;
/** Of their directories, this much stays decoded besides those of the last pack. That takes about ten times the memory. */
export const decodedDirectoryBytesMax: number = MiB / 4;
/** A chunk is sorted in one step, so the event loop makes smaller ones than a thread. This takes about 10 ms. */
export const eventLoopChunkBytes: number = 1 * MiB;
