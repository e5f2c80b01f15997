/** How long `idle` waits for workers by default. In `advance`, the timeout restarts at each step of the clock. */
export const idleTimeoutMs = 10_000;
/**
 * How long `advance` waits for handlers that were already running. The wait is limited because the test may let them
 * finish only afterwards.
 */
export const earlierHandlersWaitMs = 2_000;
/** The polling interval of waits, for changes that no event reports. */
export const lookIntervalMs = 10;
/** The timeout for an election, or for a replica to join its cluster. */
export const clusterTimeoutMs = 60_000;
/** The maximum number of retention passes at one point in time. Each deletes at least a tenth of what is due. */
export const retentionPassesMax = 100;
/** The maximum number of items, such as handlers or groups, that an error message lists. */
export const namedInErrorMax = 10;
/** The maximum number of connections that may wait at a port for the end of a reset. Further ones are closed. */
export const heldConnectionsMax = 1_024;
/**
 * Each reset raises new producer ids by this amount, so that they cannot collide with the ids of producers that are
 * still running from before the reset.
 */
export const producerIdsPerReset: number = 2 ** 32;
/** The largest argument of `advance`: a thousand years, so that times stay within the range of `Date`. */
export const advanceMsMax: number = 1_000 * 365 * 24 * 3_600_000;
/** Without `strict`, and in `clear`, the wait for a Kafka consumer or a table ends after this long without progress. */
export const stalledMs = 2_000;
/** `clear` waits this long for the handlers that it has aborted, because they may still append. */
export const abortedHandlersWaitMs = 1_000;
/** `close` waits this long for the handlers of a client, and then aborts them. */
export const closeHandlersWaitMs = 2_000;
/** An empty fetch returns after this time, because kafkajs disconnects and rebalances only between fetches. */
export const emptyFetchMs = 50;
/**
 * The heartbeat interval for `group.protocol=consumer`. It is short because members learn of a rebalance only through
 * heartbeats.
 */
export const heartbeatIntervalMs = 100;
/** A consumer that does not fetch for this long counts as paused. */
export const nextFetchWaitMs = 500;
/** A client that has looked up the coordinator of a group is expected to join within this time. */
export const joinWaitMs = 3_000;
/** An in-flight Kafka request other than Fetch delays a wait for at most this time. */
export const requestWaitMs = 1_000;
/**
 * The maximum number of group members, coordinator lookups and deliveries that are remembered. The oldest are dropped.
 */
export const trackedMax = 100_000;
/** The pause after a table has failed to catch up. */
export const tableRetryMs = 250;
/**
 * During `advance`, the server's clock should gain on real time. While its lead changes by no more than this,
 * `SelfScheduling` considers it stuck at real-time speed.
 */
export const creepToleranceMs = 1_000;
/** How many steps of `advance` must schedule a record with `at` before a job counts as scheduling itself. */
export const creepStepsMin = 5;
/** The maximum number of bytes of a key or a value that an error shows. */
export const shownBytesMax = 100;
/** A connection that has only bootstrapped is expected to send its next request within this time. */
export const newConnectionWaitMs = 150;
/**
 * How long to wait before classifying a member's departure. By then its connections should have closed, and the other
 * members should have fetched again.
 */
export const departureWaitMs = 500;
/**
 * A consumer that refetches one record this many times counts as failing. kafkajs's default backoff gets there in about
 * 2 s.
 */
export const refetchesMax = 3;
/**
 * The maximum number of closed connections that are remembered for each partition and client id. The oldest are
 * dropped.
 */
export const closedPositionsMax = 100;
/** A topic name that is at most this many edits from another one may be a typo. */
export const typoDistanceMax = 1;
