import { topicStateBytesMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;
const DAY_MS = 24 * 60 * 60 * 1000;

/**
 * The maximum number of erased record ranges that a log tracks. A range can be forgotten once its records are removed.
 */
export const erasedRangesMax = 50_000;
/** The pause between searches for erased ranges to forget, and the shorter pause while the archive is erasing them. */
export const forgettingPauseMs = 5_000;
export const forgettingBusyPauseMs = 500;
/**
 * A leader waits until it can forget this fraction of `Forgetter.crowdedRanges` in one pass, unless a new erasure would
 * exceed `erasedRangesMax`.
 */
export const forgottenFractionMin = 0.1;
/**
 * How long an erasure that would exceed `erasedRangesMax` waits for the archive to finish earlier erasures. Clients of
 * 0.3.0 wait 30 s.
 */
export const forgettingWaitMsMax = 20_000;
/**
 * The recent erasures and compaction rounds that a log keeps, to check whether they affect a running read. If more than
 * this happen during a read, the read is retried.
 */
export const recentChangesMax = 4_096;
/** The largest damaged range that recovery parses to find out which partitions the lost entries belonged to. */
export const lostBytesSearchedMax: number = 32 * MiB;
/**
 * An upper bound on the offsets in one entry of topic records. If the partitions of lost entries are unknown, every
 * partition skips this many offsets per lost entry, so that no offset is reused.
 */
export const lostOffsetsPerEntry: number = 2 ** 24;
/** Topics or partitions that retention and rewriting look at in one turn of the event loop. */
export const looksPerTurn = 5_000;
/**
 * The partitions or index rows that a merge or a rewrite handles in one turn of the event loop. A slice takes less than
 * 1 ms, even before V8 has optimized the code.
 */
export const rowsPerSlice = 512;
/** The blocks of live entries that a merge finds in the indexes in one turn. Each needs a binary search. */
export const blocksPerTurn = 256;
/** The maximum number of empty topics that one retention pass deletes. Only topics configured for this are deleted. */
export const topicsEmptiedMax = 100;

/** The initial size of the buffer for a write. */
export const writeBufferBytesInitial: number = 256 * KiB;

/**
 * The appender starts to write zeros ahead after `zerosAfterGroups` consecutive group commits of at most
 * `zerosGroupBytesMax` each. An idle fence resets the count.
 */
export const zerosAfterGroups = 8;
export const zerosGroupBytesMax: number = 64 * KiB;
/** The size of one write of zeros. That write adds latency to the append that triggers it. */
export const zerosBytesMin: number = 64 * KiB;
export const zerosBytesMax: number = 1 * MiB;

/** The offset index also gets a row after this many entries, because thousands of emptied entries fit into 4 KiB. */
export const indexIntervalEntries = 1_000;
/** The time budget of a partition read. After it, a read that has found a batch starts no further disk call. */
export const partitionReadMs = 250;
/**
 * The size of a window: the range of a segment that is loaded once for all readers of interleaved partitions. The last
 * entry can extend a window up to `windowBytesMax`.
 */
export const windowBytes: number = 4 * MiB;
export const windowBytesMax: number = windowBytes + 1 * MiB;
/** A window is read and verified in steps of this size, which fit into the CPU cache. */
export const windowStepBytes: number = 256 * KiB;
/** A smaller window is scanned on the event loop, because a worker thread would not pay off. */
export const windowThreadBytesMin: number = 1 * MiB;
/** The maximum number of windows that a log loads concurrently, and that a single read may load. */
export const windowLoadsMax = 2;
export const windowsPerReadMax = 16;
/**
 * A read that caches its whole topic stops after scanning this fraction of the window cache's size. Otherwise the
 * topic's first reader could get so far ahead that batches are evicted before the other readers reach them.
 */
export const windowFirstReadFraction: number = 1 / 4;
/** The number of cached windows, and the idle time after which a window is dropped. */
export const windowsMax = 1_024;
export const windowIdleMs = 2_000;
/** The break-even point for windows: loading this many bytes costs as much as reading one batch through the index. */
export const windowBytesPerBatchMax: number = 128 * KiB;
/** Batches above this size bypass the shared windows and are read through the index, which avoids a copy. */
export const windowBatchBytesMax: number = 16 * KiB;
/** A read below this size counts as a point lookup, and does not load a window. */
export const windowReadBytesMin: number = 1 * KiB;
/** The number of partitions with which a first read expects to share its window, unless its topic has more. */
export const windowReadersExpected = 16;
/**
 * The first reads of a partition that load windows, up to this number, cache the batches of the whole topic. Later
 * loads cache only the partitions that are being read.
 */
export const windowWholeTopicReadsMax = 4;
/**
 * A window also caches a partition of another topic if that partition's reader has at most about this many bytes to
 * read before it reaches the window.
 */
export const windowNearBytes: number = 2 * MiB;
/**
 * The index rows that one row scan (`read/row-scan.ts`) follows for a reader that shares no window. Fewer rows than the
 * minimum do not justify a job.
 */
export const rowScanRowsMin = 64;
export const rowScanRowsMax = 1_024;
/**
 * The time budget of a row scan: a base allowance, plus an amount per read and per byte. A row scan reads one entry at
 * a time, which is fast only from the page cache, so it stops when it exceeds the budget.
 */
export const rowScanAllowanceMs = 5;
export const rowScanMsPerRead = 0.05;
export const rowScanBytesPerMs: number = 512 * KiB;
/** `BatchPlaces` uses a worker thread only to load at least this many batches. */
export const placesThreadRowsMin = 16;
/** The target size of a run in a sorted chunk. Reads verify whole runs, so this bounds the overhead of a short read. */
export const sortedRunBytes: number = 32 * KiB;
/** Batches above this size are cheap to read wherever they are, so they do not justify sorting a segment. */
export const sortedBatchBytesMax: number = 8 * KiB;
/** Entries are sorted only if that saves readers at least one disk call or archive request per 128 KiB. */
export const sortedBytesPerGatheredBatchMax: number = 128 * KiB;
/**
 * A partition justifies sorting only if the distance between its batches is at least `sortedSpacingRatioMin` times
 * their size, and it has at least `sortedBatchesPerChunkMin` batches per chunk.
 */
export const sortedSpacingRatioMin = 3;
export const sortedBatchesPerChunkMin = 3;
/** A segment that is smaller than this fraction of the chunk size is not sorted. */
export const sortedSegmentFractionMin: number = 1 / 8;
/** Records do not justify sorting if retention removes them within this time, or within this many segments. */
export const sortedLifetimeMsMin: number = 5 * 60 * 1000;
export const sortedLifetimeSegmentsMin = 3;
/** Added to the backlog from which the sorter's write rate is computed, so the rate is at least about 50 MB/s. */
export const sortBacklogBytesMin: number = 256 * MiB;
/** The pause before a pass of the sorter, so that one pass serves a burst of commits. */
export const sortPauseMs = 10;
/** How long a sort waits for the segment's upload to the archive. */
export const sortUploadWaitMsMax = 15_000;
/** The pause before a failed or postponed sort is tried again. */
export const sortRetryMs = 10_000;
/**
 * A sorted chunk is written and fsynced in steps of this size, because an append may have to wait for such an fsync.
 */
export const sortedWriteBytes: number = 1 * MiB;
/** Extra capacity in a chunk's buffer, because a chunk ends only at the first fence after its target size. */
export const sortedChunkSlackBytes: number = 256 * KiB;
/** If restoring a range of frames needs more slices of a sorted chunk than this, the whole chunk is loaded. */
export const sortedSlicesMax = 48;
/**
 * If the whole chunk does not fit into the cache, a read loads up to this multiple of the slice limit. That is still
 * cheaper than loading the whole chunk for a single read.
 */
export const sortedSliceRoundsMax = 4;
/** The idle time after which a sorted chunk is dropped from the cache. */
export const sortedChunkIdleMs = 1_000;
/** The maximum number of chunks from which one partition read loads runs concurrently. */
export const sortedReadsMax = 16;
/** A read may fall short of the requested size by this fraction, in order to stop at a chunk boundary. */
export const sortedPostponedFraction: number = 1 / 8;
/**
 * The maximum number and total size of adjacent reads that are merged into one system call. They are limited because
 * other I/O flows wait for the whole call.
 */
export const mergedReadsMax = 64;
export const mergedReadBytesMax: number = 1 * MiB;
/** The maximum number of segment files that are kept open for reading. */
export const openSegmentsMax = 64;
/**
 * The maximum number of segments being read ahead, across all readers of a log. Each costs an open file and the memory
 * for its batches.
 */
export const segmentsAheadMax = 12;
/** A read up to this size does not queue behind the replays of its topic. */
export const lookupBytesMax: number = 128 * KiB;
/**
 * The maximum number of large entries that a process loads concurrently. They need a limit of their own because their
 * size is unknown when a read begins.
 */
export const largeEntryReadsMax = 2;
/** Bytes per read when a whole segment is scanned. */
export const scanChunkBytes: number = 1 * MiB;
/** The total size of the entries that a copy of the log reads or decodes in one turn of the event loop. */
export const copyStepBytes: number = 512 * KiB;
/**
 * A copy of the log reuses an entry's stored frame, without encoding it again, if the payload has at least this size.
 */
export const reusedFrameBytesMin: number = 32 * KiB;
/** The maximum size of a segment's side or index file. Larger files are treated as invalid. */
export const sideFileBytesMax: number = 64 * MiB;
/** After this time without an append, an idle fence is written and the synced mark is updated. */
export const idleFenceMs = 20;
/** The maximum age of the synced mark during appends. */
export const syncedMarkIntervalMs = 1_000;
/** The read rate of the scrub, which verifies sealed segments in the background. */
export const scrubBytesPerSecond: number = 8 * MiB;
/** The interval between the scrub's reads, and its pause after it has checked the whole log. */
export const scrubStepMs = 125;
export const scrubPauseMs: number = 60 * 60 * 1000;
/** The scrub stores its position this often. A restart repeats about that much of its work. */
export const scrubSaveIntervalMs = 2_000;
/** The delay after startup before the scrub begins to check the `.side` files. */
export const scrubSideStartMs = 15_000;
/** How long a sole voter waits for its archive to repair the active segment, before it seals that segment. */
export const archiveRepairWaitMs = 60_000;
/**
 * The interval between scrub steps while worker threads verify the data. A step then takes the same time on the event
 * loop regardless of its size.
 */
export const scrubThreadStepMs = 500;
/**
 * After appends at this rate, the next `scrubBusySteps` scrub steps use worker threads, because one burst of appends is
 * usually followed by another.
 */
export const scrubBusyEntriesPerSecond = 20;
export const scrubBusySteps = 20;
/**
 * The maximum size of the changes that a read-only log buffers in memory: recovery's few writes, and rebuilt indexes.
 */
export const overlayBytesMax: number = 256 * MiB;
/** The maximum size of `meta.json`, which holds only a few names and numbers. */
export const metaBytesMax: number = 64 * KiB;
/** A process that does not respond on its lock socket within this time counts as the holder of the data directory. */
export const lockResponseTimeoutMs = 250;
/** The size of a response on a lock socket, which contains a pid and a host name. */
export const lockResponseBytesMax = 1_024;
/**
 * The maximum number of concurrent connections to a lock holder. The holder closes any further connection, which still
 * shows that it is alive.
 */
export const lockConnectionsMax = 16;
/**
 * If two processes compete for a directory: how many times, and at what interval, the winner checks whether the other
 * has withdrawn its claim.
 */
export const lockRoundsMax = 50;
export const lockRoundMs = 10;
/** New data is rejected if free space is below this, or below the size of one segment. */
export const freeBytesMin: number = 64 * MiB;
/** The interval for reading the free space. */
export const freeBytesCheckIntervalMs = 1_000;
/** After this many written bytes, the free space is read again without waiting for the interval. */
export const freeBytesCheckBytes: number = 4 * MiB;
/** The fraction of segments that one retention pass may delete; at least one segment. */
export const retentionFractionMax = 0.1;
/**
 * A retention pass may also delete as many segments as were filled in this time. The time spans several passes, so
 * retention catches up with appends.
 */
export const retentionCatchUpMs = 30_000;
/** The uncompressed size of a run of emptied entries, which a segment stores as a single frame. */
export const emptiedRunBytesMax: number = 128 * KiB;
/** The target size of a run of emptied entries. It is small because compressing a run blocks the event loop. */
export const emptiedRunBytesWanted: number = 16 * KiB;
/** A segment is rewritten if it has at least this fraction of removed records. */
export const reclaimFractionMin = 0.25;
/**
 * These replace `reclaimFractionMin` while the disk is filling up, and while appends are rejected
 * (`reclaim/shortage.ts`).
 */
export const reclaimShortFractionMin = 0.05;
export const reclaimFullFractionMin = 0.001;
/** The part of the reserve that rewrites can use without causing rejected appends. The rest is for appends in flight. */
export const reserveLentFractionMax: number = 7 / 8;
/** Added to the space that an operator is asked to free for a rewrite, because its size is an estimate. */
export const rewriteMarginBytes: number = 1 * MiB;
/**
 * On a full disk, the active segment is sealed early if it is at least this large, and this much space is free for its
 * indexes.
 */
export const earlySealBytesMin: number = 1 * MiB;
/**
 * A merge of several segments plans to use at most this fraction of the free space, because the size of its result is
 * an estimate.
 */
export const mergeFreeSpaceFractionMax = 0.5;
/** The pause between searches for segments to reclaim, and the shorter pause after recent work or on a filling disk. */
export const reclaimPauseMs = 10_000;
export const reclaimBusyPauseMs = 1_000;
/** The time for which a rewrite waits if the next pass of retention may make it unnecessary. */
export const reclaimWaitMs = 15_000;
/**
 * Searches that find nothing to rewrite may take this fraction of the elapsed time. The pause between them is extended
 * accordingly, up to `reclaimSearchPauseMsMax`.
 */
export const reclaimSearchTimeRatioMax = 0.05;
export const reclaimSearchPauseMsMax = 60_000;
/** A cold segment is merged on its own only if that frees this fraction of it, because the merge needs a download. */
export const mergeColdFractionMin = 0.5;
/** The maximum number of input segments per merge, limited because readers wait while the inputs' files are deleted. */
export const mergeInputsMax = 64;
/**
 * Adjacent segments are merged if the result is smaller than `mergeSmallBytes`, or at least `mergeGrowthMin` times as
 * large as its largest input. `longestFrom` has the exceptions, such as for cold segments.
 */
export const mergeSmallBytes: number = 1 * MiB;
export const mergeGrowthMin = 4;
/** Replaces `mergeGrowthMin` if the next segment would not fit into the result. */
export const mergeFullGrowthMin = 1.5;
/**
 * With tiering, the records of a merged segment may span at most this fraction of the segment's age, or
 * `mergeSpanMsMin` if that is longer. Cold records expire only with their whole segment.
 */
export const mergeSpanFractionMax = 0.1;
export const mergeSpanMsMin: number = 10 * 60 * 1000;
/**
 * The highest ratio of a sparse segment's size to the size of its batches. In the worst case, each batch has the
 * minimum size and needs two headers and a skip.
 */
export const mergeFramedRatioMax = 3.5;
/** The maximum number of merge rounds per pass. Each round can merge the results of the previous one. */
export const mergeRoundsMax = 4;
/**
 * The backoff before merges retry a segment that could not be read, and the backoff for the inputs of a merge whose
 * result was rejected.
 */
export const mergeRetryMs = 30_000;
export const mergeRejectedRetryMs: number = 10 * 60 * 1000;
/** How long a merge postpones a large download if retention is partway through the cold segment. */
export const mergeColdWaitMs: number = 60 * 60 * 1000;
/** The time for which a running merge keeps its segments from being evicted or fetched back. */
export const mergeHoldMsMax = 30_000;
/** Sparse segments below `mergeSmallBytes` are not evicted, up to this fraction of `localBytes`. */
export const sparseLocalFractionMax = 0.25;
/** Sparse segments of at most one disk page are never evicted, unless they exceed this fraction of the segment size. */
export const sparseTinyFractionMax: number = 1 / 16;
/** How many times a read or task is retried after a concurrent edit has changed its segments. */
export const editRetriesMax = 16;
/** How many times, and at what interval, an erasure checks whether the segment that it has sealed is committed. */
export const erasureCommitChecksMax = 50;
export const erasureCommitCheckMs = 100;
/** The minimum write rate of rewrites. The rate is raised if the backlog would take longer than `rewriteBacklogMs`. */
export const rewriteBytesPerSecondMin: number = 8 * MiB;
export const rewriteBacklogMs = 5_000;
/** The maximum number of small segments that are rewritten concurrently to reclaim space. */
export const rewritesMax = 4;
/** How much a rewrite reads per event loop turn: the limit while the log is idle, and the upper limit under load. */
export const rewriteStepAtRest: StepLimit = { entries: 128, bytes: 256 * KiB };
export const rewriteStepMax: StepLimit = { entries: 4_096, bytes: 8 * MiB };
/**
 * The corresponding limits for a step in a worker thread. Each step costs the event loop several calls, and delays the
 * thread's other jobs.
 */
export const threadStepAtRest: StepLimit = { entries: 8_192, bytes: 4 * MiB };
export const threadStepMax: StepLimit = { entries: 16_384, bytes: 8 * MiB };
/** A smaller chunk is processed on the event loop, so that a small task does not start a worker thread. */
export const threadChunkBytesMin: number = 64 * KiB;
/** A merge reads through a gap of removed entries up to this size, which is cheaper than starting another chunk. */
export const chunkGapBytesMax: number = 256 * KiB;
/** The maximum number of contiguous ranges of live entries per chunk. Each needs a binary search on the event loop. */
export const chunkStretchesMax = 512;
export interface StepLimit {
  readonly entries: number;
  readonly bytes: number;
}
/** The rate limit for erasure rounds: the mean interval between rounds, and the burst size. */
export const erasingPauseMs = 600_000;
export const erasingBurstRounds = 30;
/** For the file that replaces a segment: the size of one read or write, and the bytes written between fsyncs. */
export const replacementStepBytes: number = 32 * KiB;
export const replacementSyncBytes: number = 4 * MiB;
/**
 * A deleted segment's file is truncated in steps, because freeing it in one call would delay fsyncs. The step size is
 * this value times the number of files waiting to be freed.
 */
export const freedStepBytes: number = 1 * MiB;

/** On Windows: how long a call is repeated while another program holds its file, and the pause between attempts. */
export const heldFileWaitMs = 5_000;
export const heldFilePauseMs = 20;

/** The maximum length of a Unix socket path. macOS allows 104 bytes and Linux 108, including the terminating NUL. */
export const socketPathBytesMax = 103;

/**
 * The size of the spare file in each data directory, which is freed if a full disk has no space to overwrite a file. It
 * is freed in chunks, because other programs may take the free space. Overwriting `raft.state` needs 12 KiB.
 */
export const spareBytes: number = 1024 * 1024;
export const spareChunkBytes: number = 128 * 1024;
/**
 * The part of the spare file that is reserved for overwrites. The rest can be freed for entries that delete records.
 */
export const spareKeptBytes: number = spareBytes - 2 * spareChunkBytes;

/**
 * File descriptors reserved for the log of each data directory. A new segment needs three at a
 * time, and some of libuv's four threads may be opening files for readers.
 */
export const spareDescriptors = 8;
export const spareDescriptorsIntervalMs = 1_000;

/** A clock reading before this time is certainly wrong. Machines without a clock battery often boot in 1970. */
export const clockMsMin: number = Date.UTC(2026, 0, 1);
/**
 * If two consecutive timestamps in a log differ by more than this, a clock was wrong, and the time
 * has not really passed. If a segment really took longer to fill, it is deleted later than
 * necessary, never earlier.
 */
export const clockErrorMsMin: number = 365 * DAY_MS;
/** If the wall clock moves by more than this relative to the monotonic clock, it is considered to have jumped. */
export const clockJumpMsMin = 1_000;
/** Time-based retention trusts the wall clock only after this long without a clock jump. */
export const clockSettledMs: number = 60 * 60 * 1000;
/** If the clock is behind the log's last entry by more than this, a warning is logged. */
export const clockBehindMsMin = 60_000;

/** The maximum size of an encoded configuration, which must fit into a `raft.state` slot along with the header. */
export const configurationBytesMax: number = 8 * KiB - 56;

/** The page size of disks and of the page cache, which is the unit of read errors. */
export const diskPageBytes = 4_096;

/** The large batches that are cached after their records were erased, so that the next read need not erase again. */
export const erasedBatchesKeptMax = 8;

/**
 * Retention removes batches from within a segment only once a partition exceeds its limit by some slack: a fraction of
 * the time limit, capped at `retentionSlackMsMax`, or a fraction of the size limit. Busy partitions drop whole segments
 * before that, which needs no reads.
 */
export const retentionSlackFraction = 0.01;
export const retentionSlackMsMax: number = 10 * 60 * 1000;
export const retentionSlackBytesFraction = 0.1;
/** The read budget of one retention pass, and the minimum that each read is charged against it. */
export const retentionReadBytesMax: number = 32 * MiB;
export const retentionReadBytesMin: number = 16 * 1024;
/**
 * How much segment data one retention pass scans to count the bytes of the topic `default`, and the size of each read.
 */
export const retentionCountBytesMax: number = 1024 * MiB;
export const retentionCountStepBytes: number = 256 * 1024;
/** How many retention passes skip a partition after a failed read, because each attempt can scan a whole segment. */
export const retentionFailedPasses = 60;

/**
 * Extra topics beyond `partitionsMax` and `topicStateBytesMax`, so that subjects (client identities) can still
 * auto-create topics after another subject has filled the topic table. The extra topics need at most 1 MiB.
 */
export const topicsReserved = 2_000;
/**
 * Once the topic table exceeds this size, compaction creates no copies for further partitions, because a full table
 * rejects every topic change.
 */
export const copyingStateBytesMax: number = topicStateBytesMax - 1 * MiB;

/** The points (16 bytes each) with which `RecordCounts` tracks hidden offsets: per partition, and in total. */
export const hiddenPointsMax = 1_024;
export const hiddenPointsTotalMax = 1_000_000;

/** The interval at which a log looks for segments to evict or to fetch back, and its pause after a failure. */
export const tieringStepMs = 250;
export const tieringRetryMs = 5_000;
/** The minimum interval between two warnings about a tiering failure. */
export const tieringReportMs = 60_000;
/** The interval at which a log asks whether the archive has applied its pending erasures. */
export const coldErasuresPollMs = 5_000;
/**
 * Above this multiple of `localBytes`, an eviction saves time by not decompressing batches to find their timestamps.
 */
export const hurriedEvictionRatio = 1.5;
/**
 * The number of newest segments that are never evicted. If the active segment's `.side` file is damaged, recovery
 * recomputes it from the entries of the previous segment.
 */
export const unevictedSegmentsMin = 2;
/** The maximum number of cold segments per log, limited because each eviction rewrites the whole `cold.list`. */
export const coldSegmentsMax = 100_000;
/** Delayed records of cold segments stay on the disk up to this fraction of `localBytes`. */
export const keptDelayedFractionMax = 0.5;
/** The time for which fetched entries stay in memory without a read. */
export const fetchedIdleMs = 30_000;
/** The maximum number of cold segments that one read-ahead spans. */
export const coldReadAheadSegmentsMax = 8;
/** The fractions of the cold cache that prefetched, unread entries may use: in total, per subject, and per reader. */
export const aheadFraction: number = 3 / 4;
export const subjectAheadFraction: number = 5 / 12;
export const readerAheadFraction: number = 1 / 3;
/**
 * After a reader has been idle this long, its prefetched entries no longer count against its subject's share, because
 * the reader may have finished.
 */
export const aheadClaimMs = 500;
/** After a reader has been idle this long, its prefetched entries can be freed like entries that were already read. */
export const coldReaderIdleMs = 5_000;
/** The size of a request for consecutive entries, unless one entry is larger. */
export const fetchBytesMin: number = 256 * KiB;
export const fetchBytesMax: number = 4 * MiB;
/** A download includes a gap of other partitions' entries up to this size, which is cheaper than another request. */
export const fetchGapBytesMax: number = 32 * KiB;
/** A shorter run is charged this size against the read-ahead budget, because it may need a request of its own. */
export const coldRunBytesMin: number = 16 * KiB;
/** The request for a run also downloads the queued runs that begin within this distance of it. */
export const coldRunSpanBytes: number = 1 * MiB;
/** Archive requests for cold entries: running in total, running per subject, and queued. */
export const fetchesMax = 24;
export const subjectFetchesMax = 16;
export const waitingFetchesMax = 2_048;
/** An archive request times out after this long in the queue, or without receiving data. */
export const fetchMsMax = 30_000;
/** The interval at which the archive is asked again for entries that it has lost. */
export const lostRetryMs = 10_000;
/** The interval at which a log asks the archive which entries it has lost, and the other replicas for them. */
export const lostPollMs = 30_000;
/**
 * The pause between searches for segments to salvage, and the delay before a segment that has lost live records is
 * surveyed again.
 */
export const salvagePauseMs = 2_000;
export const salvageRetryMs = 600_000;
/**
 * Readers get `DATA_LOSS` for this long after a loss was last confirmed. The loss is then forgotten, because the
 * entries may have been restored.
 */
export const lossFinalMs = 300_000;
/**
 * The maximum number of entries suspected to be lost: replicas could not find them in the archive, and the leader has
 * not checked their packs yet.
 */
export const suspectedEntriesMax = 1_024;
/** The time for which a segment with entries from another replica is not evicted. */
export const copyKeptMs = 30_000;
/** Copying lost entries from another replica must leave disk space for this many segments, so that appends continue. */
export const spareSegmentsMin = 2;
/** The maximum number of cold segments whose indexes stay in memory. */
export const coldIndexesMax = 16;
