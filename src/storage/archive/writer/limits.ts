const MiB = 1024 * 1024;
const MINUTE_MS = 60 * 1000;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** The limits of a writer. Tests and the simulator lower them. */
export interface WriterLimits {
  /** The tail pauses while more closed segments wait for their packs, which have the same entries. */
  readonly waitingSegmentsMax: number;
  /** New entries of this size go into a pack without a tail. A lower value makes more rows in the catalog. */
  readonly earlyPackBytesMin: number;
  /** They must also be this many times as large as the state that each pack begins with. */
  readonly earlyPackSidesMin: number;
  /**
   * With tiering, an archive with this many packs gets no early ones. A new server makes a cold segment of each
   * pack, and evicts nothing once it has `coldSegmentsMax` of them.
   */
  readonly earlyPackRowsMax: number;
  /** A pack is made before its segment ends if the tail has this many objects or epochs, or this age. */
  readonly tailObjectsMax: number;
  readonly tailEpochsMax: number;
  readonly tailAgeMsMax: number;
  /** Packs that are being read or uploaded. A backup has a temporary file for each. */
  readonly packUploadsMax: number;
  /** The time between two looks for closed segments, and between two writes of `head` for packs. */
  readonly packIntervalMs: number;
  /** While packs take longer than this, the tail is uploaded twice in each interval. */
  readonly slowPackMs: number;
  /** The time between two rounds of erasure and retention. */
  readonly maintenanceIntervalMs: number;
  /** A backup rewrites packs before its end if `head` has this many erasures. */
  readonly pendingErasuresMax: number;
  /** The rate at which a server rewrites packs. */
  readonly rewriteBytesPerSecond: number;
  /** The packs that a server examines for removed records in one round. */
  readonly examinedPacksMax: number;
  /** The longest time between two sweeps. Only they find the late uploads of former writers. */
  readonly sweepIntervalMs: number;
  /** The time between two comparisons of the listings with `head`, and between two looks of the scrub for new objects. */
  readonly checkIntervalMs: number;
  /** The scrub begins again with the oldest pack after this time, or when it has read them all if that takes longer. */
  readonly scrubRoundMs: number;
  /**
   * The leader reads `head` this often. So does a follower while a closed segment waits, but less often
   * while nothing changes.
   */
  readonly headPollMs: number;
  /** Default: that of the catalog. */
  readonly pageRowsMax?: number;
}

export const writerLimits: WriterLimits = {
  waitingSegmentsMax: 2,
  earlyPackBytesMin: 32 * MiB,
  earlyPackSidesMin: 64,
  earlyPackRowsMax: 10_000,
  tailObjectsMax: 3_600,
  tailEpochsMax: 64,
  tailAgeMsMax: DAY_MS,
  packUploadsMax: 2,
  packIntervalMs: 1_000,
  slowPackMs: 200,
  maintenanceIntervalMs: 10 * MINUTE_MS,
  pendingErasuresMax: 20_000,
  rewriteBytesPerSecond: 32 * MiB,
  examinedPacksMax: 600,
  sweepIntervalMs: DAY_MS,
  checkIntervalMs: 10 * MINUTE_MS,
  scrubRoundMs: 7 * DAY_MS,
  headPollMs: 10_000,
};

/** With a short retention, the leader looks for merges this often in its time, and not only at each maintenance. */
export const mergePassesPerRetentionMin = 4;
/** The scrub stores its progress at most this often while it reads. A new leader repeats that much of it. */
export const scrubStoreIntervalMs = 2_000;
/** The damaged or unread objects that the progress lists. After a change of leader, others wait for the next round. */
export const scrubUnprovenMax = 10_000;
/** It has room for the keys of those objects. */
export const scrubProgressBytesMax: number = MiB;
/** What a request counts for the rate of the scrub, so that small objects are read slowly too. */
export const scrubRequestBytes: number = MiB / 4;
/** The time between the two reads that show an object to be lost. */
export const secondReadAfterMs = 500;
/** How often a backup continues to a later read barrier, because the server deleted records meanwhile. */
export const backupRoundsMax = 64;
/** The time for which a server repeats a failed request, before its task reports that and begins again. */
export const requestRetriesMsMax = 2_000;
