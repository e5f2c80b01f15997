/** The time that `idle` waits for workers, and `advance` at each point of time. */
export const idleTimeoutMs = 10_000;
/** `advance` waits so long for handlers that were running at its call. The test may end them only afterwards. */
export const earlierHandlersWaitMs = 2_000;
/** The interval at which a wait looks again, for the changes that no event reports. */
export const lookIntervalMs = 10;
/** The time for an election, or for a replica to join its cluster. */
export const clusterTimeoutMs = 60_000;
/** The passes of retention at one point of time. Each deletes at least a tenth of what is due. */
export const retentionPassesMax = 100;
/** The handlers and groups that an error names. */
export const namedInErrorMax = 10;
/** The connections that wait at a port for the end of a reset. Further ones are closed. */
export const heldConnectionsMax = 1_024;
/** The producer ids between two resets. */
export const producerIdsPerReset: number = 2 ** 32;
/** A thousand years. Times must stay within the range of `Date`. */
export const advanceMsMax: number = 1_000 * 365 * 24 * 3_600_000;
