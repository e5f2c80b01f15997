/** The length of a Raft tick, and the heartbeat interval in ticks. */
export const tickMs = 10;
export const heartbeatTicks = 5;
/** The minimum election timeout. The actual timeout is random, between one and two times this (250 to 500 ms). */
export const electionTimeoutTicks = 25;
/**
 * The adaptive election timeout, as a multiple of the measured response time. A leadership transfer must fit into one
 * timeout, and takes four such delays: two commits, and two fsyncs for the vote.
 */
export const timeoutPerResponseTime = 4;
/**
 * After each response, the response time estimate drops to this fraction of its previous value, unless the new
 * measurement is higher.
 */
export const responseTimeKeptFraction = 0.75;
/** A leader's timeout is at most this multiple of the configured one: 10 s by default. */
export const leaderStretchMax = 40;
/**
 * A follower's or candidate's timeout is at most this multiple of the configured one: 2 s by default. A campaign only
 * has to outlast network delays, and each lost message costs a whole timeout.
 */
export const campaignStretchMax = 8;
/**
 * After a slow write of its own vote, a replica waits equally long for the other voters, but at most this many election
 * timeouts: 5 s by default.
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
/** For larger entries, `commitTimeoutMs` applies per 4 MiB of the entry. */
export const commitTimeoutBytes: number = 4 * 1024 * 1024;

/** A probe omits its entries if they exceed this size. They then follow one round trip later. */
export const probeBytesMax = 4096;
/** The maximum number of reads that wait for confirmation by a quorum. Further reads are rejected. */
export const raftReadsMax = 10_000;
/** The largest accepted term increase. Elections cannot cause more: it would take one per second for 136 years. */
export const raftTermJumpMax: number = 2 ** 32;
/** The maximum number of members in a configuration. Raft already becomes slow below this number. */
export const raftMembersMax = 256;
