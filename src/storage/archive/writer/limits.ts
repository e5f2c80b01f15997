const MiB = 1024 * 1024;
const MINUTE_MS = 60 * 1000;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** The limits of a writer. Tests and the simulator lower them. */
export interface WriterLimits {
  /** Tail uploads pause while more closed segments than this wait to be packed: their packs hold the same entries. */
  readonly waitingSegmentsMax: number;
  /**
   * New entries of at least this size skip the tail and go straight into an *early pack*. Lower values produce more
   * catalog rows.
   */
  readonly earlyPackBytesMin: number;
  /** The entries of an early pack must also be this many times as large as the state that each pack begins with. */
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
  /** The maximum number of packs being read or uploaded concurrently. A backup has a temporary file for each. */
  readonly packUploadsMax: number;
  /** The interval between checks for closed segments, and between writes of `head` that list packs. */
  readonly packIntervalMs: number;
  /** While packs take longer than this, the tail is uploaded twice in each interval. */
  readonly slowPackMs: number;
  /** The time between two rounds of erasure and retention. */
  readonly maintenanceIntervalMs: number;
  /** A backup applies erasures before it has finished copying if this many are pending in `head`. */
  readonly pendingErasuresMax: number;
  /** The rate at which a server rewrites packs. */
  readonly rewriteBytesPerSecond: number;
  /** The packs that a server examines for removed records in one round. */
  readonly examinedPacksMax: number;
  /** The maximum interval between sweeps. Only a sweep finds the late uploads of previous writers. */
  readonly sweepIntervalMs: number;
  /** How often the store's listings are compared with `head`, and how often the scrub checks for new objects. */
  readonly checkIntervalMs: number;
  /** The scrub begins again with the oldest pack after this time, or when it has read them all if that takes longer. */
  readonly scrubRoundMs: number;
  /**
   * The leader reads `head` this often. So does a follower while a closed segment waits, but less often
   * while nothing changes.
   */
  readonly headPollMs: number;
  /** Default: `pageRowsMax` in `../limits.ts`. */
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

/**
 * With a short retention, the leader checks for merges this many times per retention period, and not only in each
 * maintenance round.
 */
export const mergePassesPerRetentionMin = 4;
/** The minimum interval at which a running scrub stores its progress. A new leader repeats the work since then. */
export const scrubStoreIntervalMs = 2_000;
/**
 * The maximum number of damaged or unread objects in the stored scrub progress. After a leader change, any others wait
 * for the next round.
 */
export const scrubUnprovenMax = 10_000;
/** The size of the stored scrub progress. It fits the keys of `scrubUnprovenMax` objects. */
export const scrubProgressBytesMax: number = MiB;
/** The bytes that a request is charged against the scrub's rate limit, so that small objects are throttled too. */
export const scrubRequestBytes: number = MiB / 4;
/** An object counts as lost only after two failed reads. This is the delay between them. */
export const secondReadAfterMs = 500;
/**
 * How many times a backup may extend its target to a later read barrier, because the server deleted records meanwhile.
 */
export const backupRoundsMax = 64;
/** How long a server retries a failed request before the task reports the failure and restarts. */
export const requestRetriesMsMax = 2_000;
