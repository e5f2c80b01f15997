/** The limits of the port for Kafka's clients. `limits` has them with all others. */
const KiB = 1024;
const MiB = 1024 * KiB;

/** A request of Kafka's protocol. Java's clients send up to 1 MiB, others more. */
export const kafkaRequestBytesMax: number = 32 * MiB;
/** Requests of a connection without an answer. Beyond it, or beyond the size of one request, the server reads no more. */
export const kafkaRequestsAheadMax = 64;
/** Time without any data after which a connection is closed. Java's clients close it after 9 minutes themselves. */
export const kafkaIdleMs = 660_000;
/** Time without any data within a request. */
export const kafkaRequestSilentMs = 30_000;
/** The records in an answer, apart from its first batch. Clients ask for up to 50 MiB, and take less. */
export const kafkaFetchBytesMax: number = 8 * MiB;
/** The shares of the meter's limit for the pools of `kafka/room.ts`. The rest is for the other ports. */
export const kafkaRequestsShare: number = 3 / 16;
export const kafkaWorkShare: number = 4 / 16;
export const kafkaAnswersShare: number = 4 / 16;
export const kafkaReadsShare: number = 2 / 16;
/** A connection is read this far without room. A request up to this size needs none to arrive. */
export const kafkaReadAheadBytes: number = 16 * KiB;
/** The memory of a request without elements. */
export const kafkaRequestCostBytes: number = 2 * KiB;
/** The memory of an element of a request, with its state and its answer; and that of a batch to append. */
export const kafkaElementBytes = 512;
export const kafkaAppendBytes: number = 2 * KiB;
/** While requests wait for room: the interval in which those that hold it are checked. */
export const kafkaRoomCheckMs = 100;
/** The age from which a fetch is then answered early. Java's clients wait as long, so it adds no load. */
export const kafkaGiveWayMs = 500;
/** A connection that holds room is then closed unless it reads, or sends, this much in these times. */
export const kafkaProgressBytes: number = 256 * KiB;
export const kafkaUnreadMs = 20_000;
export const kafkaUnsentMs = 5_000;
/** The longest time that a request for new records waits. */
export const kafkaWaitMsMax = 60_000;
/** How far a search for a time looks behind the place where the log found it, and in which steps. */
export const kafkaSearchBytesMax: number = 64 * MiB;
export const kafkaSearchStepBytes: number = 256 * KiB;
/** Different causes of closed connections that are logged; each is logged once. */
export const kafkaRefusalsLoggedMax = 100;
/** The time in which a Kafka client must authenticate, and the size of its requests until then. */
export const kafkaLoginTimeoutMs = 30_000;
export const kafkaLoginBytesMax: number = 64 * KiB;
/** The time until a connection is closed after a wrong password, as in Kafka. */
export const kafkaLoginFailedMs = 100;

/** Members of one consumer group, with those that only have an id yet. */
export const groupMembersMax = 2_000;
/** One entry about a group: all members with their subscriptions and assignments, or offsets. */
export const groupEntryBytesMax: number = 1 * MiB - 4 * KiB;
/** The table of groups, which a new leader reads before it coordinates. All subjects share it. */
export const groupTableBytesMax: number = 12 * MiB;
/**
 * The share of a subject, as a part of the room that is still free. A subject alone gets 3 MiB for
 * offsets, 4 MiB with members, and 6 MiB with their assignments.
 */
export const groupSharesOfFree: Readonly<Record<"offsets" | "members" | "assignments", number>> = {
  offsets: 1 / 3,
  members: 1 / 2,
  assignments: 1,
};
/**
 * Members of all groups in the memory of the leader. A rebalance is not in the table yet. A subject gets
 * as much as is still free, so half of it alone.
 */
export const groupsHeldBytesMax: number = 128 * MiB;
/** Groups without members and offsets are forgotten after this time, as in Kafka, or beyond this size. */
export const groupUnusedMs: number = 10 * 60 * 1000;
export const groupsUnusedBytesMax: number = 512 * KiB;
/** The change of the groups' size after which the usage of the shares is computed again. */
export const groupUsageStepBytes: number = 16 * KiB;
/** The session timeout that a member may ask for; Kafka's range. */
export const groupSessionMsMin = 6_000;
export const groupSessionMsMax: number = 30 * 60 * 1000;
/** A new member is removed if the rebalance that it joined takes longer than this. */
export const groupNewMemberMs: number = 5 * 60 * 1000;
/** The wait for further members before the first rebalance of an empty group; Kafka's default. */
export const groupInitialDelayMs = 3_000;
/** Names of groups, static members and protocols. Kafka's texts have at most 32,767 bytes. */
export const groupNameCharsMax = 8_000;
/** The text that a client stores with an offset; Kafka's default. */
export const groupOffsetTextBytesMax = 4_096;
/** Partitions to which idempotent producers write over one connection, with batches in flight or refused. */
export const kafkaProducersMax = 10_000;
/** How far the clock of a producer may be ahead, for searches by time. */
export const kafkaClockAheadMs = 10_000;
/** Elements of an answer that are encoded in one turn of the event loop. */
export const kafkaElementsPerTurn = 1_000;
/** Entries about groups, after which the whole table is stored, beyond twice its size. */
export const groupTableEveryBytes: number = 1 * MiB;
/** The pause before a coordinator reads the groups again after a failed append. */
export const groupReloadPauseMs = 100;

/** Consumer groups in one answer to an operator, and partitions of one group. */
export const groupsListedMax = 1_000;
export const groupPartitionsShownMax = 10_000;
/** The approximate size of such an answer. */
export const groupAnswerBytesMax: number = 1 * MiB;
/** Pairs of a group and a topic whose lag is a metric. Others have a smaller one. */
export const groupLagSeriesMax: number = 200;
/** The name of a group in the label of a metric. Names with the same beginning share it. */
export const groupLabelCharsMax = 249;
