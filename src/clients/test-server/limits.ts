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
/** Without `strict`, and in `clear`, the wait for a Kafka consumer or a table ends after this long without progress. */
export const stalledMs = 2_000;
/** `clear` waits this long for the handlers that it has aborted, because they may still append. */
export const abortedHandlersWaitMs = 1_000;
/** `close` waits this long for the handlers of a client, and then aborts them. */
export const closeHandlersWaitMs = 2_000;
/** An empty fetch returns after this time. kafkajs disconnects and rebalances only between fetches. */
export const emptyFetchMs = 50;
/** With `group.protocol=consumer`, a member learns of a rebalance only by its heartbeat. */
export const heartbeatIntervalMs = 100;
/** A consumer that does not fetch for this long counts as paused. */
export const nextFetchWaitMs = 500;
/** A client that has looked up the coordinator of a group is expected to join within this time. */
export const joinWaitMs = 3_000;
/** Other running Kafka requests delay a wait for at most this time. */
export const requestWaitMs = 1_000;
/** The group members, coordinator lookups and deliveries that are remembered. The oldest are dropped. */
export const trackedMax = 100_000;
/** The pause after a table has failed to catch up. */
export const tableRetryMs = 250;
/** The server's time merely follows the real time while their difference stays within this range. */
export const creepToleranceMs = 1_000;
/** The points of time with an `at` that show a job which schedules itself. */
export const creepStepsMin = 5;
/** The bytes of a key or a value that an error shows. */
export const shownBytesMax = 100;
/** A connection that has only bootstrapped is expected to send its next request within this time. */
export const newConnectionWaitMs = 150;
/** Within this time of a member's departure, its connections have closed, and those of other members have fetched. */
export const departureWaitMs = 500;
/** A consumer that refetches one record this often is failing. kafkajs's default backoff gets there in about 2 s. */
export const refetchesMax = 3;
/** The closed connections that are remembered for each partition and client id. The oldest are dropped. */
export const closedPositionsMax = 100;
/** A topic name that is at most this many edits from another one may be a typo. */
export const typoDistanceMax = 1;
