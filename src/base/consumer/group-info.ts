/** Consumer groups as operators see them, over gRPC and over HTTP. */
import type { ConsumerOrder } from "./work.ts";

/** The clients that use the name of a group: consumers, or Kafka's clients. */
export type GroupKind = "consumer" | "kafka";

/** A group in a list. For consumers, the numbers are sums over the topics of the name. */
export interface GroupSummary {
  readonly name: string;
  readonly kind: GroupKind;
  /** Kafka's name of the state, such as `Stable` or `Empty`. */
  readonly state: string;
  /** The number of members, or of workers. */
  readonly members: number;
  /** The sum over all partitions with a committed offset or a member. */
  readonly lagRecords: number;
  /** The subject in whose share the group is; empty if clients have no names, or if it is not known yet. */
  readonly owner: string;
  /** Its size in that share. */
  readonly sizeBytes: number;
  /** As in `GroupTopic`; 0 for Kafka's clients. */
  readonly waitingLanes: number;
  readonly deadRecords: number;
}

export interface GroupPage {
  readonly groups: readonly GroupSummary[];
  /** There are more groups after the last one. */
  readonly more: boolean;
}

/** A group that reads a topic. */
export interface TopicReader {
  readonly topic: string;
  readonly group: string;
  readonly kind: GroupKind;
  /** Its lag in that topic. */
  readonly lagRecords: number;
}

export interface TopicReaders {
  /** By topic, in the order of the request, and then by group. */
  readonly readers: readonly TopicReader[];
  /** The topics that have more groups than the answer names. */
  readonly incomplete: readonly string[];
}

export interface GroupMember {
  readonly id: string;
  /** The name of a static member; null for others. */
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
}

export interface GroupPartition {
  readonly topic: string;
  readonly partition: number;
  /** The offset of the next record to process; null if none is committed. */
  readonly committed: number | null;
  /** One past the highest committed record of the partition. */
  readonly end: number;
  /**
   * The records from `committed` on that are not deleted; all of them without a committed offset, for
   * which a server of release 0.2.0 answers null.
   */
  readonly lagRecords: number | null;
  /** The id of the member that has the partition; null if none has it. */
  readonly member: string | null;
  /** Why consumers cannot get the records of the partition; null if they can. */
  readonly problem: string | null;
}

/** The first record of a lane that is leased, or that waits for its next attempt. */
export interface GroupLane {
  readonly partition: number;
  readonly offset: number;
  /** The record is a dead letter that is handled again: `partition` and `offset` are those in `deadTopic`. */
  readonly redriven: boolean;
  /** Null if the lane waits. */
  readonly worker: string | null;
  /** The attempts that have failed, and the leases that have expired. */
  readonly failures: number;
  readonly expiries: number;
  /** The time until the next attempt. */
  readonly waitMs: number;
  /** The time since the record was first leased. */
  readonly ageMs: number;
  /** The beginning of the last error, as the worker reported it. */
  readonly error: string;
}

/** The state of consumers in one topic. */
export interface GroupTopic {
  readonly topic: string;
  readonly order: ConsumerOrder;
  /** Those that have a lease, or have called recently. */
  readonly workers: readonly string[];
  readonly lagRecords: number;
  readonly leasedRecords: number;
  /** Lanes whose first record waits for its next attempt. */
  readonly waitingLanes: number;
  readonly deadTopic: string;
  /** Dead letters that no redrive has covered. */
  readonly deadRecords: number;
  /** Records that were erased, or removed by retention, before the group had finished them. */
  readonly skippedRecords: number;
  /** The oldest first. */
  readonly lanes: readonly GroupLane[];
}

export interface GroupDetails {
  readonly name: string;
  readonly kind: GroupKind;
  readonly state: string;
  /** `consumer` for consumers; empty for a group that has only committed offsets. */
  readonly protocolType: string;
  readonly lagRecords: number;
  /** Only for Kafka's clients. */
  readonly members: readonly GroupMember[];
  /** Only for consumers, by name. */
  readonly topics: readonly GroupTopic[];
  /** By topic and partition: those with a committed offset, and those that a member has. */
  readonly partitions: readonly GroupPartition[];
  /** The elements of all lists that are missing, because the answer would be too large. */
  readonly omitted: number;
}

/** A position in a partition: its start or end, an offset, or the first record since a time. */
export type GroupPosition = "start" | "end" | number | Date;

export interface ResetPartition {
  readonly partition: number;
  /** Null if none was committed. */
  readonly oldOffset: number | null;
  readonly newOffset: number;
}
