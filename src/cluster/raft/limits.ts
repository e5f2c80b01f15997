/** The length of a Raft tick, and the heartbeat interval in ticks. */
export const tickMs = 10;
export const heartbeatTicks = 5;
/** The minimum election timeout. The actual timeout is random, between one and two times this (250 to 500 ms). */
export const electionTimeoutTicks = 25;
/**
 * The adaptive election timeout is the measured response time multiplied by this factor. A leadership transfer must
 * finish within one timeout, and takes about four response times: two for commits, and two for the election's fsyncs.
 */
export const timeoutPerResponseTime = 4;
/**
 * After each response, the response time estimate drops to this fraction of its previous value, unless the new
 * measurement is higher.
 */
export const responseTimeKeptFraction = 0.75;
/** A leader's adaptive election timeout is capped at this multiple of the configured timeout (10 s by default). */
export const leaderStretchMax = 40;
/**
 * A follower's or candidate's adaptive election timeout is capped at this multiple of the configured timeout (2 s by
 * default). The cap is lower than a leader's, because this timeout only needs to cover network delays, and because a
 * lost message can delay the election by a full timeout.
 */
export const campaignStretchMax = 8;
/**
 * The time that a replica spends persisting its vote is added to its election timeout, because the other voters' disks
 * may be just as slow. This constant caps the added time, in election timeouts (5 s by default).
 */
export const storingCreditTimeoutsMax = 20;
/** A leader resigns because of a slow disk or a stalled commit only after this many of its election timeouts. */
export const resignAfterTimeouts = 2;
/** A leader resigns if it commits nothing for this long, although the other voters respond. */
export const commitTimeoutMs = 5_000;
/**
 * A `reportHung` call expires after this many commit timeouts. If the fault persists, the replacement connection hangs
 * within two commit timeouts, so the report is renewed before it expires.
 */
export const hungCommitTimeouts = 3;
/** If the next entry to commit is larger than this, `commitTimeoutMs` grows in proportion to the entry's size. */
export const commitTimeoutBytes: number = 4 * 1024 * 1024;

/**
 * If the entries for a follower in the `probe` state exceed this size, the leader probes with an empty append instead.
 * It sends the entries once the follower has accepted the probe.
 */
export const probeBytesMax = 4096;
/** The maximum number of reads that wait for confirmation by a quorum. Further reads are rejected. */
export const raftReadsMax = 10_000;
/**
 * A message is rejected if its term exceeds the local term by more than this. Real elections cannot cause such a gap:
 * that would take one election per second for 136 years.
 */
export const raftTermJumpMax: number = 2 ** 32;
/** The maximum number of members in a configuration. It is far more than Raft can handle efficiently. */
export const raftMembersMax = 256;
