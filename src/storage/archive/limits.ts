const MiB = 1024 * 1024;

// The catalog

/** The number of pending erasures (not yet applied to every pack) that fit into `head` alongside its catalog rows. */
export const headErasuresMax = 100_000;
/**
 * The writer ends the current pack and adds the uploaded packs to `head` once their entries contain this many erasure
 * ranges. This limits how much one update adds to `head`.
 */
export const listedErasuresMax = 20_000;
/** The maximum size of the `head` object, which includes the newest catalog rows and the pending erasures. */
export const headBytesMax: number = 4 * MiB;
/** The number of rows (one per pack) in a catalog page. `head` stores the newest rows until they fill a page. */
export const pageRowsMax = 4_096;
/** The maximum number of concurrent requests when reading catalog pages or object footers. */
export const catalogReadsMax = 16;
/** The maximum number of attempts to read an archive. A read restarts if the writer concurrently deletes an object. */
export const viewAttemptsMax = 32;
/** The maximum number of attempts to become an archive's writer. An attempt fails if `head` changes concurrently. */
export const claimAttemptsMax = 4;
/** The maximum number of unreferenced objects that a sweep deletes in one batch. */
export const sweptKeysMax = 1_000;
/**
 * How far a rebuild advances the writer epoch beyond the highest one found in the store. A writer may have claimed a
 * higher epoch without uploading anything yet, and that epoch must not be reused.
 */
export const rebuildEpochsSkipped = 1_000;
/**
 * How long a starting server waits to learn whether the archive's owner is still running. The server uploads a probe
 * object, and a running owner responds by deleting it. The owner checks for that object every ten seconds (see
 * `catalog/presence.ts`).
 */
export const ownerResponseMsMax = 25_000;
/** How often the starting server polls for the owner's response. */
export const ownerResponsePollMs = 500;
/** How long a command retries a failed request. */
export const commandRetriesMsMax = 60_000;

// Packs, restores and repair

/** A pack ends when its entries reach this size, which is slightly above the default segment size. */
export const packBytesMax: number = 129 * MiB;
/**
 * How many bytes of a pack are buffered in memory while the pack is received, rewritten or merged. The rest goes to a
 * temporary file (the spool file).
 */
export const spoolMemoryBytesMax: number = MiB;
/** The size of one read or write of a spool file. */
export const spoolBlockBytes: number = MiB / 2;
/** A spool file is created only on a disk with this much free space. A backup uses two spool files at a time. */
export const spoolFreeBytesMin: number = 3 * packBytesMax;
/**
 * Each read of the log is sized to fit this many entries, estimated from the size of the previous entry. The read size
 * is clamped between `copyStepBytes` and `readBytesMax`. Reading many entries at once limits waste, because an entry
 * that is cut off at the end of a read must be read again.
 */
export const readEntriesMin = 16;
export const readBytesMax: number = 2 * MiB;
/**
 * Rewriting a single pack to drop its removed records is worthwhile if that saves at least this fraction of its bytes.
 * The same threshold applies to a merge with only one input pack.
 */
export const rewrittenFractionMin = 0.5;
/**
 * The maximum total size of the live batches in packs that are merged together. It leaves enough room for framing and
 * skip entries, so that the result fits into one pack.
 */
export const mergedPackBytesMax: number = 32 * MiB;
/**
 * A pack with at most this many bytes of live records may be merged with any adjacent pack. Including such a small pack
 * in a merge is cheap, because its live records can be downloaded with about one request.
 */
export const smallPackBytesMax: number = 64 * 1024;
/** A restore starts an fsync after this many bytes, so up to twice as many may be appended but not yet durable. */
export const restoreSyncBytes: number = 4 * MiB;
/**
 * The maximum number of objects that a restore or an archive verification downloads concurrently.
 * `memoryPlan().restoreReadAheadBytes` limits their total size.
 */
export const readAheadObjectsMax = 16;
/**
 * The approximate disk size of an entry whose records have been removed. It takes `emptiedEntryBytes` when first
 * appended, and shrinks to `packedEntryBytes` when its segment is rewritten.
 */
export const emptiedEntryBytes = 144;
export const packedEntryBytes = 8;
/**
 * A restore rewrites segments to free the disk space taken by emptied entries (entries whose records were removed). It
 * does so when the emptied entries appended since the last rewrite reach both this size and this fraction of the log.
 */
export const restoreReclaimBytesMin: number = MiB;
export const restoreReclaimFractionMin: number = 1 / 8;
/** How many times an archive reader reloads `head` without making progress before it gives up. */
export const rereadsMax = 8;
/**
 * The approximate memory overhead of an entry. A restore adds this overhead to each entry's payload size when it counts
 * bytes towards `restoreSyncBytes`.
 */
export const restoredEntryBytes = 256;
/**
 * When a damaged log is repaired from the archive, the catalog is cached for this long. If the archive lacks the
 * requested entries, the repair also waits this long before it queries the archive again.
 */
export const repairPauseMs = 30_000;
/** How long repair retries a failed request. */
export const repairRetriesMsMax = 5_000;

// Jobs

/**
 * Objects and byte ranges below this size are processed on the event loop instead of in a worker thread job, so that a
 * server with little traffic never starts a thread.
 */
export const jobBytesMin: number = 256 * 1024;
/**
 * How many bytes a worker thread reads from the log's files at a time. While the thread hashes these bytes, its other
 * jobs cannot run.
 */
export const jobStepBytes: number = MiB;
/**
 * The largest byte range of a pack that a worker thread downloads. The thread returns the range in a single buffer, so
 * larger ranges are streamed on the main thread instead.
 */
export const jobRangeBytesMax: number = 8 * MiB;
/**
 * The time limit for a range download in a worker thread. When it expires, the thread returns the frames received so
 * far. Otherwise a slow download would deliver nothing for `fetchMsMax`, and the read would time out.
 */
export const jobRangeMsMax = 5_000;

// Tiering

/** The number of pack offset indexes that are cached. Each is less than 1 % of the size of its pack. */
export const packIndexesMax = 32;
/** A read of at least this size is assumed to be part of a sequential scan, so the next pack's index is prefetched. */
export const replayRequestBytesMin: number = MiB;
/** How long a fetch of cold entries retries a failed request. */
export const coldRetriesMsMax = 2_000;
/** The maximum age of the cached `head` that a server uses to decide whether a local segment may be evicted. */
export const coldHeadAgeMsMax = 500;

/**
 * The maximum number of concurrent entry downloads per process. Each stays in memory until its entries are consumed.
 */
export const entryDownloadsMax = 8;

/**
 * The maximum number of items in the `ArchivedBatches` cache, which lists the topics and compaction copies that each
 * archive object contains. An object counts as one item, plus one for each element of its list.
 */
export const searchRememberedMax = 500_000;

/**
 * Rewritten packs are added to the catalog in batches of up to this total size and count. Updating the catalog for each
 * pack could upload far more than the pack itself, because every update writes all pending erasures in `head` and also
 * replaces a catalog page.
 */
export const unlistedRewriteBytesMax: number = 32 * 1024 * 1024;
export const unlistedRewritePacksMax = 256;
/**
 * A partial batch of rewritten packs is added to the catalog after this delay, which doubles each time. This limits the
 * work lost in a leader change, which discards rewritten packs that are not in the catalog yet.
 */
export const unlistedRewriteFirstMs = 500;

/**
 * Sorting scatters consecutive entries across a chunk. If reading them would take more range requests than this, the
 * whole chunk is downloaded instead.
 */
export const chunkRequestsMax = 4;
/** Limits for converting sorted chunks back to log order: the number of concurrent reads, and the size of each. */
export const chunkRestoresMax = 2;
export const chunkRestoreBytes: number = 1024 * 1024;
/**
 * The number of sorted packs whose chunk directories are cached. Even a single reader needs several, because it
 * prefetches from multiple packs.
 */
export const sortedPacksMax = 16;
/**
 * How many bytes of the cached packs' directories stay decoded, not counting the most recently used pack. A decoded
 * directory takes about ten times its encoded size in memory.
 */
export const decodedDirectoryBytesMax: number = MiB / 4;
/**
 * The maximum chunk size when a pack is sorted on the main thread. Sorting a chunk blocks the event loop, for about 10
 * ms at this size. Worker threads can use larger chunks.
 */
export const eventLoopChunkBytes: number = 1 * MiB;
