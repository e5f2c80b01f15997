import { topicStateBytesMax } from "../../base/limits.ts";

const KiB = 1024;
const MiB = 1024 * KiB;
const DAY_MS = 24 * 60 * 60 * 1000;

/** Ranges of erased records that a log remembers. It can forget one when its records are removed. */
export const erasedRangesMax = 50_000;
/** The pause between two looks for ranges to forget; and the same while the archive is erasing them. */
export const forgettingPauseMs = 5_000;
export const forgettingBusyPauseMs = 500;
/** Unless an erasure lacks room, a leader forgets ranges only if they are this fraction of a crowded table. */
export const forgottenFractionMin = 0.1;
/** How long an erasure without room waits for the archive. Clients of 0.3.0 wait 30 s. */
export const forgettingWaitMsMax = 20_000;
/** Erasures and rounds of compaction that a log compares with a running read. After more, the read is repeated. */
export const recentChangesMax = 4_096;
/** Damaged bytes in which the server looks for the topics of lost entries. */
export const lostBytesSearchedMax: number = 32 * MiB;
/** More offsets than an entry for topics has. */
export const lostOffsetsPerEntry: number = 2 ** 24;
/** Topics or partitions that retention and rewriting look at in one turn of the event loop. */
export const looksPerTurn = 5_000;
/** The partitions or rows of an index that a merge or a rewrite handles in one turn: below 1 ms, also in cold code. */
export const rowsPerSlice = 512;
/** The blocks of live entries that a merge finds in the indexes in one turn. Each needs a binary search. */
export const blocksPerTurn = 256;
/** Empty topics that one retention pass deletes, if their settings ask for it. */
export const topicsEmptiedMax = 100;

/** The initial size of the buffer for a write. */
export const writeBufferBytesInitial: number = 256 * KiB;

/** Zeros are written ahead after this many groups of at most this size, without an idle fence. */
export const zerosAfterGroups = 8;
export const zerosGroupBytesMax: number = 64 * KiB;
/** The zeros that are written at once. The append that waits for them is slower. */
export const zerosBytesMin: number = 64 * KiB;
export const zerosBytesMax: number = 1 * MiB;

/** The offset index also gets a row after this many entries, because thousands of emptied ones fit into 4 KiB. */
export const indexIntervalEntries = 1_000;
/** After this time, a server's read of a partition begins no further disk call if it has a batch. */
export const partitionReadMs = 250;
/** The range of a segment that readers of interleaved partitions load together, and its size with its last entry. */
export const windowBytes: number = 4 * MiB;
export const windowBytesMax: number = windowBytes + 1 * MiB;
/** A window is read and verified in such steps, which fit into the processor's cache. */
export const windowStepBytes: number = 256 * KiB;
/** A smaller window is not worth a thread. */
export const windowThreadBytesMin: number = 1 * MiB;
/** Windows that are loaded at a time, and by one read. */
export const windowLoadsMax = 2;
export const windowsPerReadMax = 16;
/** The first topic of a reader must not get so far ahead that the cache cannot hold the distance for the others. */
export const windowFirstReadFraction: number = 1 / 4;
/** The windows whose batches are kept, and how long they stay unused. */
export const windowsMax = 1_024;
export const windowIdleMs = 2_000;
/** Loading this much of a window costs as much as reading one batch through the index. */
export const windowBytesPerBatchMax: number = 128 * KiB;
/** Larger batches are read through the index, which needs no copy. */
export const windowBatchBytesMax: number = 16 * KiB;
/** A smaller read is a lookup, and loads no window. */
export const windowReadBytesMin: number = 1 * KiB;
/** The number of partitions with which a first read expects to share its window, unless its topic has more. */
export const windowReadersExpected = 16;
/** In this many reads of a partition, windows keep its whole topic. Later they keep only the partitions that are read. */
export const windowWholeTopicReadsMax = 4;
/** A window keeps the batches of another topic's partition if its reader is within this many of its bytes. */
export const windowNearBytes: number = 2 * MiB;
/** The index rows that one scan follows for a lone reader. Fewer are not worth a job. */
export const rowScanRowsMin = 64;
export const rowScanRowsMax = 1_024;
/**
 * Such a scan reads one entry at a time, which is fast only in the page cache. It ends when it has taken longer than
 * this allowance, which grows with each read and with its size.
 */
export const rowScanAllowanceMs = 5;
export const rowScanMsPerRead = 0.05;
export const rowScanBytesPerMs: number = 512 * KiB;
/** Fewer batches at known places are not worth a thread. */
export const placesThreadRowsMin = 16;
/** A run of a sorted chunk ends at this size. A read verifies whole runs, so this bounds what a short one wastes. */
export const sortedRunBytes: number = 32 * KiB;
/** Larger batches are cheap to read wherever they are, and so are no reason to sort. */
export const sortedBatchBytesMax: number = 8 * KiB;
/** Entries are sorted if that saves readers a disk call or a request for each this many bytes. */
export const sortedBytesPerGatheredBatchMax: number = 128 * KiB;
/** A partition counts only if its batches are this many times their size apart, and a chunk has this many of them. */
export const sortedSpacingRatioMin = 3;
export const sortedBatchesPerChunkMin = 3;
/** A smaller segment is not sorted, as a fraction of the size of a chunk. */
export const sortedSegmentFractionMin: number = 1 / 8;
/** Records do not count if retention removes them within this time, or within this many segments. */
export const sortedLifetimeMsMin: number = 5 * 60 * 1000;
export const sortedLifetimeSegmentsMin = 3;
/** Sorting runs at least as fast as rewrites with this backlog, which is about 50 MB/s. */
export const sortBacklogBytesMin: number = 256 * MiB;
/** The pause before a pass of the sorter, so that one pass serves a burst of commits. */
export const sortPauseMs = 10;
/** How long a sort waits until the archive has the segment. */
export const sortUploadWaitMsMax = 15_000;
/** The pause before a failed or postponed sort is tried again. */
export const sortRetryMs = 10_000;
/** The part of a sorted chunk that is written and fsynced at once. An append can wait for that fsync. */
export const sortedWriteBytes: number = 1 * MiB;
/** The room in a chunk's buffer for the frames up to the next fence. */
export const sortedChunkSlackBytes: number = 256 * KiB;
/** Frames that need more parts of a sorted chunk than this are restored from the whole chunk. */
export const sortedSlicesMax = 48;
/** If the cache has no room for that chunk, this multiple of parts is still cheaper than loading it for one read. */
export const sortedSliceRoundsMax = 4;
/** How long such a chunk stays in memory unused. */
export const sortedChunkIdleMs = 1_000;
/** The chunks from which one read of a partition loads runs concurrently. */
export const sortedReadsMax = 16;
/** A read may return this fraction less than was requested, in order to end with a whole chunk. */
export const sortedPostponedFraction: number = 1 / 8;
/** The adjacent reads that share one system call, and their total size. Other flows wait for the whole call. */
export const mergedReadsMax = 64;
export const mergedReadBytesMax: number = 1 * MiB;
/** Segment files that are open for reading. */
export const openSegmentsMax = 64;
/** Segments that all readers of a log together read ahead. Each takes an open file and the memory of its batches. */
export const segmentsAheadMax = 12;
/** A read up to this size does not queue behind the replays of its topic. */
export const lookupBytesMax: number = 128 * KiB;
/** Large entries that all readers of a process load at a time. Their size is not known when a read begins. */
export const largeEntryReadsMax = 2;
/** Bytes per read when a whole segment is scanned. */
export const scanChunkBytes: number = 1 * MiB;
/** The entries that a copy of the log reads or decodes in one turn of the event loop. */
export const copyStepBytes: number = 512 * KiB;
/** A copy of the log uses the stored frame of an entry with this payload, instead of encoding it again. */
export const reusedFrameBytesMin: number = 32 * KiB;
/** A segment's side or index file; larger files are invalid. */
export const sideFileBytesMax: number = 64 * MiB;
/** After this time without an append, an idle fence is written and the synced mark is updated. */
export const idleFenceMs = 20;
/** The maximum age of the synced mark during appends. */
export const syncedMarkIntervalMs = 1_000;
/** The rate of the background check of sealed segments. */
export const scrubBytesPerSecond: number = 8 * MiB;
/** The interval of the background check's reads, and its pause after checking the whole log. */
export const scrubStepMs = 125;
export const scrubPauseMs: number = 60 * 60 * 1000;
/** The scrub stores its position this often. A restart repeats about that much of its work. */
export const scrubSaveIntervalMs = 2_000;
/** The time after a start at which the check of the `.side` files begins. */
export const scrubSideStartMs = 15_000;
/** How long a sole voter waits for its archive to repair the active segment, before it seals that segment. */
export const archiveRepairWaitMs = 60_000;
/** The interval if threads verify what is read. A step then costs the event loop the same at any size. */
export const scrubThreadStepMs = 500;
/** After appends at this rate, threads verify the next steps. A burst of appends is usually not the last. */
export const scrubBusyEntriesPerSecond = 20;
export const scrubBusySteps = 20;
/** Changes that a read-only log keeps in memory: recovery makes a few writes, and indexes. */
export const overlayBytesMax: number = 256 * MiB;
/** `meta.json`, which has only a few names and numbers. */
export const metaBytesMax: number = 64 * KiB;
/** A process that does not answer within this time is treated as the holder of a data directory. */
export const lockAnswerTimeoutMs = 250;
/** The answer of such a process: a pid and a host name. */
export const lockAnswerBytesMax = 1_024;
/** Concurrent requests to a lock holder. Further ones are closed, which shows that it is alive. */
export const lockConnectionsMax = 16;
/** If two processes request one directory: number and interval of the first one's checks. */
export const lockRoundsMax = 50;
export const lockRoundMs = 10;
/** Free space below which new data is refused; or the size of one segment, if that is larger. */
export const freeBytesMin: number = 64 * MiB;
/** The interval for reading the free space. */
export const freeBytesCheckIntervalMs = 1_000;
/** The number of written bytes after which the free space is read earlier. */
export const freeBytesCheckBytes: number = 4 * MiB;
/** The fraction of segments that one retention pass may delete; at least one segment. */
export const retentionFractionMax = 0.1;
/** It may also delete as many as were filled in this time. That is several passes, so it catches up. */
export const retentionCatchUpMs = 30_000;
/** The emptied entries that a segment stores as one, before their compression. */
export const emptiedRunBytesMax: number = 128 * KiB;
/** The size at which such a run ends. Compressing it blocks the event loop. */
export const emptiedRunBytesWanted: number = 16 * KiB;
/** A segment is rewritten if it has at least this fraction of removed records. */
export const reclaimFractionMin = 0.25;
/** The same while the disk is filling up, and while appends are rejected (`reclaim/shortage.ts`). */
export const reclaimShortFractionMin = 0.05;
export const reclaimFullFractionMin = 0.001;
/** The part of the reserve that rewrites can use without causing rejected appends. The rest is for appends in flight. */
export const reserveLentFractionMax: number = 7 / 8;
/** Added to the space that an operator is asked to free for a rewrite, because its size is an estimate. */
export const rewriteMarginBytes: number = 1 * MiB;
/** On a full disk, the active segment is sealed if it has this size, and this much is free for its indexes. */
export const earlySealBytesMin: number = 1 * MiB;
/** A merge of several segments plans to use at most this part of the free space, for the same reason. */
export const mergeRoomFractionMax = 0.5;
/** The pause between two searches for such segments; and the same while they are being found. */
export const reclaimPauseMs = 10_000;
export const reclaimBusyPauseMs = 1_000;
/** The time for which a rewrite waits if the next pass of retention may make it unnecessary. */
export const reclaimWaitMs = 15_000;
/** Searches that find nothing to rewrite use at most this part of the time, unless the pause would exceed the maximum. */
export const reclaimSearchTimeRatioMax = 0.05;
export const reclaimSearchPauseMsMax = 60_000;
/** A cold segment is merged on its own if this fraction of it would go, because that needs a download. */
export const mergeColdFractionMin = 0.5;
/** The segments of one merge. Their readers wait while their files are deleted. */
export const mergeInputsMax = 64;
/** Neighbours are merged if the result is below this size, or has this multiple of its largest input. */
export const mergeSmallBytes: number = 1 * MiB;
export const mergeGrowthMin = 4;
/** The multiple that is enough if the next neighbour does not fit into the result. */
export const mergeFullGrowthMin = 1.5;
/** With tiering, a result with records spans at most this fraction of its age, or this time if that is more. */
export const mergeSpanFractionMax = 0.1;
export const mergeSpanMsMin: number = 10 * 60 * 1000;
/** The most bytes of a sparse segment for one byte of a batch: the smallest batch, its two headers, and a skip. */
export const mergeFramedRatioMax = 3.5;
/** How often one pass merges the results of its own merges. */
export const mergeRoundsMax = 4;
/** The time for which merges leave out a segment that could not be read, and those of a merge that was refused. */
export const mergeRetryMs = 30_000;
export const mergeRefusedRetryMs: number = 10 * 60 * 1000;
/** The time for which a large download for a merge waits if retention is in the middle of its segment. */
export const mergeColdWaitMs: number = 60 * 60 * 1000;
/** The time for which a running merge keeps its segments from being evicted or fetched back. */
export const mergeHoldMsMax = 30_000;
/** Sparse segments below `mergeSmallBytes` are not evicted, up to this fraction of `localBytes`. */
export const sparseLocalFractionMax = 0.25;
/** Those of one page are never evicted, unless that is more than this fraction of a segment. */
export const sparseTinyFractionMax: number = 1 / 16;
/** How often one read or task starts again because an edit has changed its segments. */
export const editRetriesMax = 16;
/** How often, and at which interval, an erasure looks whether the segment that it has ended is committed. */
export const erasureCommitChecksMax = 50;
export const erasureCommitCheckMs = 100;
/** Rewrites write at this rate, or faster if all that are due would take longer than this time. */
export const rewriteBytesPerSecondMin: number = 8 * MiB;
export const rewriteBacklogMs = 5_000;
/** Small segments that are rewritten at a time to free their space. */
export const rewritesMax = 4;
/** What a rewrite reads in one turn of the event loop: without appends, and at most. */
export const rewriteStepAtRest: StepLimit = { entries: 128, bytes: 256 * KiB };
export const rewriteStepMax: StepLimit = { entries: 4_096, bytes: 8 * MiB };
/** The same for a step in another thread. Each costs the event loop several calls, and delays the thread's other jobs. */
export const threadStepAtRest: StepLimit = { entries: 8_192, bytes: 4 * MiB };
export const threadStepMax: StepLimit = { entries: 16_384, bytes: 8 * MiB };
/** A smaller chunk stays on the event loop, so that little work starts no thread. */
export const threadChunkBytesMin: number = 64 * KiB;
/** A merge loads the removed entries between live ones up to this size, which costs less than another chunk. */
export const chunkGapBytesMax: number = 256 * KiB;
/** The stretches of live entries in one chunk. Each needs a binary search on the event loop. */
export const chunkStretchesMax = 512;
export interface StepLimit {
  readonly entries: number;
  readonly bytes: number;
}
/** The mean time between two rounds of erasing, and the rounds that can run ahead of that rate. */
export const erasingPauseMs = 600_000;
export const erasingBurstRounds = 30;
/** Bytes that are read or written at once for the new file of a segment, and until its next fsync. */
export const replacementStepBytes: number = 32 * KiB;
export const replacementSyncBytes: number = 4 * MiB;
/** The part of a deleted segment that is given back to the file system at once. */
export const freedStepBytes: number = 1 * MiB;

/** On Windows: how long a call is repeated while another program holds its file, and the pause between attempts. */
export const heldFileWaitMs = 5_000;
export const heldFilePauseMs = 20;

/** The path of a Unix socket: 104 bytes on macOS, 108 on Linux, with a terminating zero. */
export const socketPathBytesMax = 103;

/**
 * The spare file in each data directory, which is freed if a full disk has no space to overwrite a
 * file. It is freed in pieces, because other programs may take the free space. Overwriting
 * `raft.state` needs 12 KiB.
 */
export const spareBytes: number = 1024 * 1024;
export const sparePieceBytes: number = 128 * 1024;
/** This much of it is kept for overwriting. The rest makes room for entries that delete records. */
export const spareKeptBytes: number = spareBytes - 2 * sparePieceBytes;

/**
 * File descriptors reserved for the log of each data directory. A new segment needs three at a
 * time, and some of libuv's four threads may be opening files for readers.
 */
export const spareDescriptors = 8;
export const spareDescriptorsIntervalMs = 1_000;

/** Earlier times are certainly wrong. Machines without a battery often start in 1970. */
export const clockMsMin: number = Date.UTC(2026, 0, 1);
/**
 * If two consecutive timestamps in a log differ by more than this, a clock was wrong, and the time
 * has not really passed. If a segment really took longer to fill, it is deleted later than
 * necessary, never earlier.
 */
export const clockErrorMsMin: number = 365 * DAY_MS;
/** If the wall clock differs from the monotonic clock by more than this, it was changed. */
export const clockJumpMsMin = 1_000;
/** The time without a clock jump after which records may be deleted by the wall clock. */
export const clockSettledMs: number = 60 * 60 * 1000;
/** If the clock is behind the log's last entry by more than this, a warning is logged. */
export const clockBehindMsMin = 60_000;

/** An encoded configuration. It must fit into a slot of `raft.state` next to the header. */
export const configurationBytesMax: number = 8 * KiB - 56;

/** The page size of disks and of the page cache, which is the unit of read errors. */
export const diskPageBytes = 4_096;

/** Large batches without their erased records, which are kept for the next read. */
export const erasedBatchesKeptMax = 8;

/**
 * Retention looks inside a segment when a partition exceeds its limit by this fraction, at most by this
 * time. Busy partitions lose whole segments before that, which needs no read.
 */
export const retentionSlackFraction = 0.01;
export const retentionSlackMsMax: number = 10 * 60 * 1000;
export const retentionSlackBytesFraction = 0.1;
/** What one retention pass reads for this, and the least that it counts for each read. */
export const retentionReadBytesMax: number = 32 * MiB;
export const retentionReadBytesMin: number = 16 * 1024;
/** The size of the segments in which one pass counts the bytes of `default`, and the size of one such read. */
export const retentionCountBytesMax: number = 1024 * MiB;
export const retentionCountStepBytes: number = 256 * 1024;
/** The passes for which a partition is skipped after a failed read, which can scan a whole segment. */
export const retentionFailedPasses = 60;

/**
 * Topics beyond `partitionsMax` and `topicStateBytesMax` that subjects can create on first use, after
 * another subject has filled the table. They need at most 1 MiB.
 */
export const topicsReserved = 2_000;
/** A larger table gets no further copies, because a full one refuses every change of a topic. */
export const copyingStateBytesMax: number = topicStateBytesMax - 1 * MiB;

/** The points of 16 bytes in which `RecordCounts` remembers hidden offsets: of a partition, and of all. */
export const hiddenPointsMax = 1_024;
export const hiddenPointsTotalMax = 1_000_000;

/** The interval at which a log looks for segments to evict or to fetch back, and its pause after a failure. */
export const tieringStepMs = 250;
export const tieringRetryMs = 5_000;
/** The shortest time between two warnings about such failures. */
export const tieringReportMs = 60_000;
/** The interval at which a log asks whether the archive has applied its pending erasures. */
export const coldErasuresPollMs = 5_000;
/** Above this multiple of `localBytes`, an eviction saves the time to decompress batches for their timestamps. */
export const hurriedEvictionRatio = 1.5;
/**
 * The newest segments, which are never evicted. If the `.side` file of the active one is damaged, recovery computes that
 * state from the entries of the one before it.
 */
export const unevictedSegmentsMin = 2;
/** Cold segments of one log. Each eviction writes the list of all. */
export const coldSegmentsMax = 100_000;
/** Delayed records of cold segments stay on the disk up to this fraction of `localBytes`. */
export const keptDelayedFractionMax = 0.5;
/** The time for which fetched entries stay in memory without a read. */
export const fetchedIdleMs = 30_000;
/** The cold segments that a read-ahead looks at. */
export const coldReadAheadSegmentsMax = 8;
/** The parts of the cold cache for entries that were fetched ahead and not read yet: of all subjects, of one, and of one reader. */
export const aheadFraction: number = 3 / 4;
export const subjectAheadFraction: number = 5 / 12;
export const readerAheadFraction: number = 1 / 3;
/** After this time without a read, a reader's entries no longer use the share of its subject: it may have ended. */
export const aheadClaimMs = 500;
/** After this time without a read, they are freed like entries that were read. */
export const coldReaderIdleMs = 5_000;
/** The size of a request for consecutive entries, unless one entry is larger. */
export const fetchBytesMin: number = 256 * KiB;
export const fetchBytesMax: number = 4 * MiB;
/** Entries of other partitions that are cheaper to download than a further request. */
export const fetchGapBytesMax: number = 32 * KiB;
/** A read-ahead counts a shorter run as this size, because it may need a request of its own. */
export const coldRunBytesMin: number = 16 * KiB;
/** A request for a run also gets the waiting ones that begin within this distance. */
export const coldRunSpanBytes: number = 1 * MiB;
/** Running requests for cold entries, those of one subject, and waiting ones. */
export const fetchesMax = 24;
export const subjectFetchesMax = 16;
export const waitingFetchesMax = 2_048;
/** The time for which such a request may wait, or receive nothing. */
export const fetchMsMax = 30_000;
/** The interval at which the archive is asked again for entries that it has lost. */
export const lostRetryMs = 10_000;
/** The interval at which a log asks the archive which entries it has lost, and the other replicas for them. */
export const lostPollMs = 30_000;
/** The pause between two looks for segments to salvage, and until one with lost live records is surveyed again. */
export const salvagePauseMs = 2_000;
export const salvageRetryMs = 600_000;
/** Readers get `DATA_LOSS` for this time after a loss was last confirmed. Then the entries may be back. */
export const lossFinalMs = 300_000;
/** Entries that replicas have missed in the archive, and whose packs the leader has not checked yet. */
export const doubtedEntriesMax = 1_024;
/** The time for which a segment with entries from another replica is not evicted. */
export const copyKeptMs = 30_000;
/** A copy of such entries leaves room for this many segments, so that appends continue. */
export const spareSegmentsMin = 2;
/** Cold segments whose indexes stay in memory. */
export const coldIndexesMax = 16;
