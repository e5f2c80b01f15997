/** The timing of Raft. */
export const tickMs = 10;
export const heartbeatTicks = 5;
/** Time without a leader before a campaign: random, one to two times this (250 to 500 ms). */
export const electionTimeoutTicks = 25;
/** The timeout as a multiple of a slow answer. A transfer needs two commits, and two fsyncs for a vote. */
export const timeoutPerAnswer = 4;
/** The part of a slow answer that still counts after the next one. */
export const answerKeptFraction = 0.75;
/** A leader's timeout is at most this multiple of the configured one: 10 s by default. */
export const leaderStretchMax = 40;
/** The same without a leader: 2 s. It must outlast only the network, and each lost message costs this time. */
export const campaignStretchMax = 8;
/** After a slow write of its vote, a replica waits as long for the others, but at most so many timeouts: 5 s. */
export const storingCreditTimeoutsMax = 20;
/** A leader resigns for its disk or for a stalled commit after at least so many of its timeouts. */
export const resignAfterTimeouts = 2;
/** A leader resigns if it commits nothing for this time, while the other voters answer. */
export const commitTimeoutMs = 5_000;
/** A hung connection counts for so many commit timeouts. It is replaced and hangs again within two. */
export const hungCommitTimeouts = 3;
/** A larger entry has that time for each this many bytes. */
export const commitTimeoutBytes: number = 4 * 1024 * 1024;

/** A probe is sent without its entries if they are larger. They then follow one round trip later. */
export const probeBytesMax = 4096;
/** Reads that wait for a quorum round; further ones are refused. */
export const raftReadsMax = 10_000;
/** A higher jump of the term cannot result from elections: one per second for 136 years. */
export const raftTermJumpMax: number = 2 ** 32;
/** Members of a configuration. Raft is slow with fewer already. */
export const raftMembersMax = 256;
