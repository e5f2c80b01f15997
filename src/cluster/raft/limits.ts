/** The timing of Raft. */
export const tickMs = 10;
export const heartbeatTicks = 5;
/** Time without a leader before a campaign: random, one to two times this (250 to 500 ms). */
export const electionTimeoutTicks = 25;

/** Reads that wait for a quorum round; further ones are refused. */
export const raftReadsMax = 10_000;
/** A higher jump of the term cannot result from elections: one per second for 136 years. */
export const raftTermJumpMax: number = 2 ** 32;
/** Members of a configuration. Raft is slow with fewer already. */
export const raftMembersMax = 256;
