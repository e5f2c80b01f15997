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
  Sender,
  Sharer,
  TopicPartition,
  TopicState,
  WorkRequest,
  WorkResponse,
} from "#base";

/**
 * The client that sent a worker call. The gRPC or HTTP layer has already checked the client's permissions. Its subject
 * is charged for the groups, lanes and dead-letter topics that the call creates.
 */
export interface WorkCaller extends Sender {
  /** Aborting this signal stops the wait for a response. The results that the worker sent may still be committed. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Set for a poll that a follower has forwarded: how long the follower keeps the poll waiting if the leader returns no
   * leases.
   */
  readonly heldMs?: number | undefined;
}

export function workCallerOf(sender: Sender, signal?: AbortSignal, heldMs?: number): WorkCaller {
  const { subject, clientId, connection } = sender;
  return { subject, clientId, connection, signal, heldMs };
}

/**
 * Handles requests from workers. On the leader, the `consumers` module implements this interface. Other servers forward
 * the requests to the leader.
 */
export interface WorkControl {
  /** It is safe to retry a failed call with the same `requestId`, whether or not the first attempt took effect. */
  work(request: WorkRequest, caller: WorkCaller): Promise<WorkResponse>;
  /**
   * The caller must first validate the request with `checkSchedule`. If the promise rejects with an error that does not
   * have `notAppended`, the request may still have been applied.
   */
  schedule(request: ScheduleRequest, caller: WorkCaller): Promise<ScheduleResult[]>;
}

/** A consumer group is identified by its name and its topic. The same name can be used with several topics. */
export interface ConsumerKey {
  readonly group: string;
  readonly topic: string;
}

export interface ConsumerSummary extends ConsumerKey, Omit<GroupTopic, "lanes" | "settled"> {
  /** The subject whose share the group counts against. */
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
   * The group's new ordering mode. If it differs from the current mode, each partition that is not listed in `offsets`
   * resumes at its lowest unfinished offset.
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
 * The leader's view of the consumer groups. A method that changes a group resolves once the change is committed. It
 * rejects with `UNKNOWN_GROUP` if the group does not exist, and with `NOT_LEADER` if this server is no longer the
 * leader. The methods do not check permissions, so the calling code must.
 */
export interface ConsumerTable {
  /** The distinct group names. */
  readonly names: Iterable<string>;
  /**
   * Returns the topics that have a consumer group with this name, or an empty list if there are none. A group counts
   * even if its creation is not committed yet.
   */
  topicsOf(group: string): readonly string[];
  namesReading(topic: string): readonly string[];
  /**
   * Returns each group's progress in a partition. For a dead-letter topic, the result includes the group whose dead
   * letters it holds. For that group, only records that are being redelivered (redriven) count as unfinished.
   */
  progressIn(topic: TopicState, partition: number): GroupProgress[];
  /**
   * Waits until this table has no uncommitted changes and then calls `read`, so that `read` sees only committed state.
   * Appends nothing to the log.
   */
  whenCommitted<T>(read: () => T | Promise<T>): Promise<T>;
  summary(key: ConsumerKey): ConsumerSummary | undefined;
  describe(key: ConsumerKey, lanesMax: number): ConsumerDescription | undefined;
  /**
   * Returns a prefix of the record key at each position. An element is null if the record has no key, or if the record
   * cannot be read quickly.
   */
  keysAt(lanes: readonly LanePosition[], sender: Sharer): Promise<(string | null)[]>;
  /** Reads the errors that `describe` does not have in memory. An error that cannot be read quickly is empty. */
  errorsAt(key: ConsumerKey, lanes: readonly LanePosition[], sender: Sharer): Promise<string[]>;
  /**
   * Resets the group's offsets. Both `reset` and `delete` reject with `GROUP_IN_USE` while a worker of the group holds
   * a lease or is polling.
   */
  reset(request: ConsumerReset): Promise<void>;
  /**
   * Deletes the group. Its dead-letter topic is kept for the group's `deadKeptMs`, or indefinitely if that is not set.
   */
  delete(key: ConsumerKey): Promise<void>;
  /** Redelivers all of the group's current dead letters. Resolves with their count. */
  redrive(key: ConsumerKey): Promise<number>;
  /** Dead-letters the first record of a lane immediately. */
  skip(key: ConsumerKey, lane: LanePosition): Promise<void>;
  /** Changes a group, for example by pausing it. */
  change(request: ConsumerChange): Promise<ChangeGroupResponse>;
}

/** The stored consumer groups, for the Kafka group coordinator and for operators. */
export interface ConsumerControl {
  /** The consumer groups. Undefined unless this server is the leader and has loaded the groups from the log. */
  readonly table: ConsumerTable | undefined;
  /** Set if this leader cannot load the stored group state. It stays set until that state is repaired or deleted. */
  readonly damage?: ProglogError | undefined;
  /** Waits until this server has read the stored groups. Rejects with `NOT_LEADER`, or with the error in `damage`. */
  loaded(signal?: AbortSignal): Promise<ConsumerTable>;
}
