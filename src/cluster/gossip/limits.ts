const KiB = 1024;

/** The size of a gossip packet, as in memberlist. It is not fragmented in any network. */
export const gossipPacketBytes = 1_400;
/** Known members, including recently failed ones; further ones are refused. */
export const gossipMembersMax = 16_384;
/** A member's name, as in Serf. */
export const gossipNameCharsMax = 128;
/** A member's encoded tags, which share packets with other messages. */
export const gossipMetaBytesMax = 512;
/** Queued broadcasts of one kind; in large clusters, twice the number of members. */
export const gossipQueueMax = 1_024;
/** Running probes on behalf of other members. */
export const gossipRelaysMax = 1_024;
/** Open TCP exchanges of the gossip core. */
export const gossipStreamsMax = 128;
/**
 * A member's incarnation is accepted up to `gossipIncarnationStepMax` above `gossipIncarnationMax` or above its known
 * incarnation, whichever is higher. It must stay below `gossipIncarnationLast`, the 32-bit maximum.
 */
export const gossipIncarnationMax: number = 2 ** 31;
export const gossipIncarnationStepMax = 64;
export const gossipIncarnationLast: number = 2 ** 32 - 1;
/** A Lamport time is accepted up to `gossipTimeMax`, or up to `gossipTimeStepMax` ahead of the local clock. */
export const gossipTimeMax: number = 2 ** 47;
export const gossipTimeStepMax: number = 2 ** 20;
/** Intents about unknown members, and how long they are kept. */
export const gossipIntentsMax = 4_096;
export const gossipIntentKeptMs: number = 5 * 60 * 1000;
/** Lamport times of events and queries that are remembered, so that each is delivered once. */
export const gossipEventTimes = 512;
/**
 * Events or queries with the same Lamport time, by number and by bytes. All remembered ones fit
 * into one push/pull.
 */
export const gossipEventsPerTimeMax = 16;
export const gossipEventBytesPerTimeMax: number = 16 * KiB;
/** The maximum size of an encoded query or response. */
export const gossipQueryBytesMax = 1_024;
/** Filters of a query; queries with more are refused. */
export const gossipQueryFiltersMax = 64;
/** Concurrent local queries. */
export const gossipQueriesMax = 256;
/** The maximum timeout of a query. */
export const gossipQueryTimeoutMsMax: number = 10 * 60 * 1000;
/** The maximum number of members that relay a copy of a query response. */
export const gossipRelayFactorMax = 5;
/**
 * The intervals for contacting failed members and for removing old ones, and how long gone members
 * are kept.
 */
export const gossipReconnectIntervalMs = 30_000;
export const gossipReapIntervalMs = 15_000;
export const gossipMemberKeptMs: number = 24 * 60 * 60 * 1000;
/** The time to send each of the two messages of a leave. */
export const gossipLeaveTimeoutMs = 5_000;
/** Members that a leaving member notifies directly, in addition to gossip. */
export const gossipFarewellsMax = 16;
/**
 * The minimum intervals between votes about this member's name, and between reminders to a returned
 * member.
 */
export const gossipConflictIntervalMs = 10_000;
export const gossipReminderIntervalMs = 1_000;
/** The minimum interval between logs of invalid packets or streams. All are counted. */
export const gossipComplaintIntervalMs = 1_000;
