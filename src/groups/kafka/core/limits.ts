const KiB = 1024;
const MiB = 1024 * KiB;

/** The maximum members per group, including pending members, which have an id but have not joined yet. */
export const groupMembersMax = 2_000;
/**
 * The maximum size of one log entry for a group. Such an entry holds either committed offsets, or the full member list
 * with subscriptions and assignments.
 */
export const groupEntryBytesMax: number = 1 * MiB - 4 * KiB;
/**
 * The maximum size of the group table, summed over all group owners. A new leader must load the whole table before it
 * can serve group requests.
 */
export const groupTableBytesMax: number = 12 * MiB;
/**
 * Each owner's share of the group table, as a fraction of the space that is still free. The fraction depends on what a
 * request adds. For example, a sole owner can add offsets until its groups total 3 MiB (a third of the 9 MiB that are
 * then free), members until 4 MiB, and assignments until 6 MiB.
 */
export const groupSharesOfFree: Readonly<Record<"offsets" | "members" | "assignments", number>> = {
  offsets: 1 / 3,
  members: 1 / 2,
  assignments: 1,
};
/**
 * The memory that the leader may use for the members of all groups, including rebalance state that is not stored yet.
 * Each group owner may use only as much of this memory as it leaves free. A single owner can therefore use half.
 */
export const groupsHeldBytesMax: number = 128 * MiB;
/**
 * A group with no members and no offsets is deleted after `groupUnusedMs`, as in Kafka. Such groups are deleted sooner
 * if their combined size exceeds `groupsUnusedBytesMax`.
 */
export const groupUnusedMs: number = 10 * 60 * 1000;
export const groupsUnusedBytesMax: number = 512 * KiB;
/**
 * How long a group without offsets in a topic holds its records after the last assignment has ended. This lets a
 * failing consumer restart, while a consumer with a random group id cannot keep records forever.
 */
export const groupVacatedHoldMs: number = 60 * 60 * 1000;
/** The default range of session timeouts that a member may request; the same as in Kafka. */
export const groupSessionMsMin = 6_000;
export const groupSessionMsMax: number = 30 * 60 * 1000;
/** A new member is removed if the rebalance that it joined takes longer than this. */
export const groupNewMemberMs: number = 5 * 60 * 1000;
/** The wait for further members before the first rebalance of an empty group; Kafka's default. */
export const groupInitialDelayMs = 3_000;
/**
 * The maximum number of characters in a group id, instance id or protocol name. Encoded as UTF-8, such a name always
 * fits into a Kafka string (32,767 bytes).
 */
export const groupNameCharsMax = 8_000;
/** The maximum size of the metadata that a client stores with an offset; Kafka's default. */
export const groupOffsetTextBytesMax = 4_096;

/** The session timeout in modern groups, whose members cannot choose it; Kafka's default. */
export const groupModernSessionMs = 45_000;
/**
 * The normal heartbeat interval in modern (KIP-848) groups. A member that is waiting for partitions is given a shorter
 * interval, down to `groupHeartbeatMsMin`.
 */
export const groupHeartbeatMs = 3_000;
export const groupHeartbeatMsMin = 100;
/**
 * The maximum encoded size of one member of a modern group. It is below the entry size limit to leave room for the
 * group id, the member id and the previous member id, which go into the same entry.
 */
export const groupMemberBytesMax: number = groupEntryBytesMax - 72 * KiB;
/** The maximum size of member changes that wait to be appended. Beyond this, members must retry their heartbeats. */
export const groupJournalBytesMax: number = 2 * MiB;
/** How long a group waits before it retries an append that the log has rejected. */
export const groupAppendPauseMs = 1_000;
/** A group looks for new topics and partitions at most this often. */
export const groupLookUpEveryMs = 1_000;
/**
 * A KIP-848 group computes its target assignment in steps, to avoid blocking the event loop. One step advances the
 * computation's generator at most `groupWorkUnitsPerStep` times. One `tick` runs at most `groupStepsPerTick` steps.
 */
export const groupWorkUnitsPerStep = 4_000;
export const groupStepsPerTick = 8;
/** A new leader that is decoding the stored group members lets other work run after about this many bytes. */
export const groupRestoreStepBytes: number = 256 * KiB;

/** The minimum rebalance timeout. With a timeout of 0, a group would rebalance in a busy loop. */
export const rebalanceTimeoutMsMin = 1_000;
