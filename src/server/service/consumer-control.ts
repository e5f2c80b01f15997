import type {
  ChangeGroupRequest,
  ChangeGroupResponse,
  ConsumerOrder,
  GroupCounters,
  GroupLane,
  GroupPartition,
  GroupProgress,
  GroupRange,
  GroupTopic,
  ProglogError,
  ScheduleRequest,
  ScheduleResult,
  TopicPartition,
  TopicState,
  WorkRequest,
  WorkResponse,
} from "#base";

/** The client of a call. The port has checked its permissions. */
export interface WorkCaller {
  /**
   * The subject that is charged for the client's groups, lanes, polls and dead-letter topics. Empty if clients are
   * anonymous.
   */
  readonly subject: string;
  /** Aborts waiting. The results in the request may still be committed. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Set for a poll that a follower has forwarded: how long the follower keeps the poll waiting if the leader returns no
   * leases.
   */
  readonly heldMs?: number | undefined;
}

/** Handles the calls of workers. On the leader, `consumers` implements this; other servers forward the calls. */
export interface WorkControl {
  /** A call that failed can be retried with the same `requestId`, whatever its outcome was. */
  work(request: WorkRequest, caller: WorkCaller): Promise<WorkResponse>;
  /**
   * After a failure without `notAppended`, the changes may still have been applied. The request has passed
   * `checkSchedule`.
   */
  schedule(request: ScheduleRequest, caller: WorkCaller): Promise<ScheduleResult[]>;
}

/** A consumer group is identified by its name and its topic. The same name can be used with several topics. */
export interface ConsumerKey {
  readonly group: string;
  readonly topic: string;
}

export interface ConsumerSummary extends ConsumerKey, Omit<GroupTopic, "lanes" | "settled"> {
  /** The subject whose quota the group counts against. */
  readonly owner: string;
  readonly sizeBytes: number;
  /** The largest `ageMs` of its lanes; 0 without any. */
  readonly oldestAgeMs: number;
}

export interface ConsumerDescription extends ConsumerSummary {
  /** `committed` is the lowest unfinished offset. */
  readonly partitions: readonly (GroupPartition & { readonly committed: number })[];
  /** In the order of `GroupTopic.lanes`. */
  readonly lanes: readonly GroupLane[];
  readonly omittedLanes: number;
  readonly counters: GroupCounters;
  readonly settled: readonly GroupRange[];
}

export interface ConsumerReset extends ConsumerKey {
  /** Partitions that are missing here keep their progress. */
  readonly offsets: readonly { readonly partition: number; readonly offset: number }[];
  /**
   * If this changes the group's order, the partitions missing from `offsets` resume at their lowest unfinished offset.
   */
  readonly order?: ConsumerOrder | undefined;
}

/**
 * The position of a lane's first record. A redriven record (a dead letter that is being redelivered) is in the group's
 * dead-letter topic, `deadTopic`.
 */
export interface LanePosition extends TopicPartition {
  readonly offset: number;
}

export interface ConsumerChange extends ConsumerKey, Omit<ChangeGroupRequest, "topic" | "retry"> {
  readonly retry?: LanePosition | undefined;
}

/**
 * The leader's view of the consumer groups. Changes resolve when they are committed. They reject with `UNKNOWN_GROUP`,
 * and with `NOT_LEADER` if another server leads. Callers check the permissions.
 */
export interface ConsumerTable {
  /** The distinct group names. */
  readonly names: Iterable<string>;
  /** Empty if no consumer has the name. Includes groups whose creation is not committed yet. */
  topicsOf(group: string): readonly string[];
  namesReading(topic: string): readonly string[];
  /**
   * Returns each group's progress in a partition. For a dead-letter topic, the result includes the group whose dead
   * letters it holds. For that group, only records that are being redelivered (redriven) count as unfinished.
   */
  progressIn(topic: TopicState, partition: number): GroupProgress[];
  /**
   * Calls `read` once this table has no uncommitted changes, so that it sees only committed state. This needs no log
   * entry.
   */
  whenCommitted<T>(read: () => T | Promise<T>): Promise<T>;
  summary(key: ConsumerKey): ConsumerSummary | undefined;
  describe(key: ConsumerKey, lanesMax: number): ConsumerDescription | undefined;
  /** The beginning of each record's key; null if it has none, or cannot be read promptly. */
  keysAt(lanes: readonly LanePosition[], subject: string): Promise<(string | null)[]>;
  /** Rejects with `GROUP_IN_USE` while the group has leases or polls, as `delete` does. */
  reset(request: ConsumerReset): Promise<void>;
  /** The group's dead-letter topic remains, either indefinitely or for `deadKeptMs`. */
  delete(key: ConsumerKey): Promise<void>;
  /** Redelivers all of the group's current dead letters. Resolves with their count. */
  redrive(key: ConsumerKey): Promise<number>;
  /** Dead-letters the first record of a lane immediately. */
  skip(key: ConsumerKey, lane: LanePosition): Promise<void>;
  /**
   * Changes a group, for example by pausing it. First raises the log's feature level to `CONTROLS_LEVEL`, and rejects
   * if any server does not support that level.
   */
  change(request: ConsumerChange): Promise<ChangeGroupResponse>;
}

/** The stored consumer groups, for the Kafka group coordinator and for operators. */
export interface ConsumerControl {
  /** Undefined unless this server leads and has read the stored groups. */
  readonly table: ConsumerTable | undefined;
  /** Set if this leader cannot read the stored groups. The error persists until they are repaired or deleted. */
  readonly damage?: ProglogError | undefined;
  /** Waits until this server has read the stored groups. Rejects with `NOT_LEADER`, or with the error in `damage`. */
  loaded(signal?: AbortSignal): Promise<ConsumerTable>;
}
