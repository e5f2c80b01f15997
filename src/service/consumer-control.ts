import type { ConsumerOrder, WorkRequest, WorkResponse } from "../base/index.ts";

/** The client of a call. The port has checked its permissions. */
export interface WorkCaller {
  /** Its groups, lanes, polls and dead-letter topics count for this subject. Empty if clients have no names. */
  readonly subject: string;
  /** Ends a wait. Results may still be committed. */
  readonly signal?: AbortSignal | undefined;
  /** For a forwarded poll: how long it waits on the follower after an answer without leases. */
  readonly heldMs?: number | undefined;
}

/** Answers the calls of workers. On the leader, `consumers` does; other servers forward the calls. */
export interface WorkControl {
  /** A call that failed can be repeated with the same `requestId`, whatever its outcome was. */
  work(request: WorkRequest, caller: WorkCaller): Promise<WorkResponse>;
}

/** A group of consumers is a name and a topic. One name can have several topics. */
export interface ConsumerKey {
  readonly group: string;
  readonly topic: string;
}

export interface ConsumerPartition {
  readonly partition: number;
  /** The lowest unfinished offset. */
  readonly committed: number;
  readonly end: number;
  readonly lagRecords: number;
  /** Why its records cannot be read, if they cannot. */
  readonly problem: string | undefined;
}

/** The front of a lane that is leased, or that waits after a failure. */
export interface ConsumerLane {
  /** The group's topic, or that of its dead letters. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  /** Undefined unless the lane is leased. */
  readonly worker: string | undefined;
  readonly failures: number;
  readonly expiries: number;
  /** The time until the next attempt; 0 for a leased lane. */
  readonly waitMs: number;
  /** The time since the record was first leased. */
  readonly ageMs: number;
  readonly error: string;
}

export interface ConsumerSummary extends ConsumerKey {
  readonly order: ConsumerOrder;
  /** The subject in whose share of the tables the group is. */
  readonly owner: string;
  readonly sizeBytes: number;
  /** The workers that have a lease, or have called recently. */
  readonly workers: readonly string[];
  readonly lagRecords: number;
  readonly leasedRecords: number;
  /** Lanes whose first record waits for its next attempt. */
  readonly waitingLanes: number;
  /** The largest `ageMs` of its lanes; 0 without any. */
  readonly oldestAgeMs: number;
  readonly deadTopic: string;
  /** Dead letters that no redrive has covered. */
  readonly deadRecords: number;
  /** Records that were erased, or removed by retention, before the group had finished them. */
  readonly skippedRecords: number;
}

export interface ConsumerDescription extends ConsumerSummary {
  readonly partitions: readonly ConsumerPartition[];
  /** The oldest first. */
  readonly lanes: readonly ConsumerLane[];
  readonly omittedLanes: number;
}

export interface ConsumerReset extends ConsumerKey {
  /** Partitions that are missing here keep their progress. */
  readonly offsets: readonly { readonly partition: number; readonly offset: number }[];
  /** With another order, the other partitions continue at their lowest unfinished offset. */
  readonly order?: ConsumerOrder | undefined;
}

/**
 * The groups of consumers, as the leader has them. Changes resolve when they are committed. They reject
 * with `UNKNOWN_GROUP`, and with `NOT_LEADER` if another server leads. Callers check the permissions.
 */
export interface ConsumerTable {
  /** Each name once. */
  readonly names: Iterable<string>;
  /** Empty if no consumer has the name. Includes groups whose creation is not committed yet. */
  topicsOf(group: string): readonly string[];
  namesReading(topic: string): readonly string[];
  summary(key: ConsumerKey): ConsumerSummary | undefined;
  describe(key: ConsumerKey, lanesMax: number): ConsumerDescription | undefined;
  /** Rejects with `GROUP_IN_USE` while the group has leases or polls, as `delete` does. */
  reset(request: ConsumerReset): Promise<void>;
  /** The topic of its dead letters stays. */
  delete(key: ConsumerKey): Promise<void>;
  /** Lets the group handle its dead letters, up to their present end. Resolves with their number. */
  redrive(key: ConsumerKey): Promise<number>;
  /** Makes the first record of a lane a dead letter now. `lane` is a place as `describe` shows it. */
  skip(key: ConsumerKey, lane: Pick<ConsumerLane, "topic" | "partition" | "offset">): Promise<void>;
}

export interface ConsumerControl extends WorkControl {
  /** Undefined unless this server leads and has read the stored groups. */
  readonly table: ConsumerTable | undefined;
  /** Waits until this server has read the stored groups. Rejects with `NOT_LEADER`. */
  loaded(signal?: AbortSignal): Promise<ConsumerTable>;
}
