export * from "../base/limits.ts";

/** Reads that wait for a quorum round; further ones are refused. */
export const raftReadsMax = 10_000;
/** A higher jump of the term cannot result from elections: one per second for 136 years. */
export const raftTermJumpMax: number = 2 ** 32;
/** Members of a configuration. Raft is slow with fewer already. */
export const raftMembersMax = 256;
