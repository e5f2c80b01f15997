/**
 * The type of `agent.replica` and of the result of `startReplica`: a wrapper that preserves the public API of release
 * 0.4.0. The server itself uses `Replica`. Anything added here becomes part of the public API.
 */
import { DEFAULT_TARGET, DEFAULT_TOPIC } from "#base";
import type {
  AppendResponse,
  AppendedBatch,
  AppendOptions,
  AppendOrigin,
  Configuration,
  ConfigurationMember,
  Isolation,
  ProducerIdentity,
  ProglogError,
  ReclaimStatus,
  RecordInput,
  ServersInfo,
  TargetedBatch,
  TopicPartition,
} from "#base";
import type {
  CommittedPartition,
  Erasure,
  OffsetRange,
  Partition,
  PartitionId,
  PartitionRecords,
  TieringStatus,
  TopicRequest,
  TopicTable,
} from "#storage/log";
import type { ReplicaId } from "#cluster/raft";
import { recordsAt } from "#cluster/replica";
import type { PeerMessage, Replica, ReplicaStatus, RetentionRule } from "#cluster/replica";
import { startReplica } from "../data-log.ts";
import { realDataLogOf } from "./log.ts";
import type { ReleasedDataLog } from "./log.ts";

// The public API exposes the replica's internal components directly, with their types narrowed to the properties below.
// Renaming one of these properties would break that API, so it causes a type error here.
type Appends = Pick<
  Replica["appends"],
  | "agreed"
  | "append"
  | "appendAll"
  | "appendBatch"
  | "appendRecords"
  | "campaignIfWanted"
  | "changeTopic"
  | "changeTransaction"
  | "close"
  | "committed"
  | "confirmed"
  | "createProducer"
  | "decide"
  | "diskFull"
  | "hold"
  | "isChanging"
  | "isLeading"
  | "logFailed"
  | "notLeader"
  | "propose"
  | "reportTables"
  | "roleChanged"
  | "validator"
>;
type Transactions = Pick<
  Replica["transactions"],
  | "abort"
  | "addOffsets"
  | "addPartitions"
  | "allPendingOffsets"
  | "describe"
  | "end"
  | "hasIds"
  | "init"
  | "list"
  | "pendingOffsets"
  | "producersOf"
  | "through"
>;
type Compaction = Pick<
  Replica["compaction"],
  "close" | "collect" | "deferredUntilMs" | "isRunningOn" | "look" | "relocate" | "start"
>;
type Partitions = Pick<Replica["partitions"], "countRecords" | "default" | "find" | "recordsOf">;
type Members = Pick<
  Replica["members"],
  | "addLearner"
  | "applied"
  | "fail"
  | "isCaughtUp"
  | "keepsPace"
  | "leadershipLost"
  | "matched"
  | "missedMs"
  | "promote"
  | "remove"
  | "silentMs"
>;

/** The properties and methods of `CommittedPartition` that `read` and `readCached` use. */
type CommittedRecords = Pick<
  CommittedPartition,
  "highWatermark" | "lowestOffset" | "readBatches" | "readCached"
>;

/** Starts a Raft replica on an open log. All appends must go through the replica, even if no server is running. */
export async function startReleasedReplica(
  data: ReleasedDataLog,
  options: Parameters<typeof startReplica>[1],
): Promise<ReleasedReplica> {
  return new ReleasedReplica(await startReplica(realDataLogOf(data), options));
}

const replicas = new WeakMap<ReleasedReplica, Replica>();

/**
 * Returns the internal `Replica` that a `ReleasedReplica` wraps, so that tests can inspect it or stub its methods. Not
 * part of the public API.
 */
export function replicaBehind(released: ReleasedReplica): Replica {
  return replicas.get(released) as Replica;
}

/** One replica of a log: appends, committed reads, retention, erasure and membership changes. */
export class ReleasedReplica implements AsyncDisposable {
  readonly name: string = DEFAULT_TOPIC;
  /** This replica's id in the Raft configuration. */
  readonly replicaId: ReplicaId;
  readonly appends: Appends;
  readonly transactions: Transactions;
  readonly compaction: Compaction;
  /** The committed records of all partitions, including that of `default`. */
  readonly partitions: Partitions;
  /** Membership changes; only the leader can make them. */
  readonly members: Members;
  readonly #replica: Replica;
  readonly #settle: () => Promise<void>;

  /** `settle` resolves when no follower can send removed records to a Kafka consumer. */
  constructor(replica: Replica, settle: () => Promise<void> = () => Promise.resolve()) {
    this.#settle = settle;
    this.replicaId = replica.replicaId;
    this.appends = replica.appends;
    this.transactions = replica.transactions;
    this.compaction = replica.compaction;
    this.partitions = replica.partitions;
    this.members = replica.members;
    this.#replica = replica;
    replicas.set(this, replica);
  }

  // --- Raft --------------------------------------------------------------------------------------

  /** Receives a message from another replica. The link has verified the sender. */
  receive(message: PeerMessage): void {
    this.#replica.consensus.receive(message);
  }

  /** Reports a broken link: messages in flight may be lost. */
  unreachable(replicaId: ReplicaId): void {
    this.#replica.consensus.unreachable(replicaId);
  }

  /** Sets the initial configuration of a new cluster. Ignored if a configuration is already known. */
  begin(configuration: Configuration): Promise<void> {
    return this.#replica.consensus.begin(configuration);
  }

  /** Starts a leadership transfer to another voter. It takes up to an election timeout and may fail. */
  transferLeadership(target: ReplicaId): void {
    this.#replica.consensus.transferLeadership(target);
  }

  get status(): ReplicaStatus {
    return this.#replica.status;
  }

  get term(): number {
    return this.#replica.consensus.term;
  }

  get committedIndex(): number {
    return this.#replica.consensus.commitIndex;
  }

  /** Whether this replica is the leader and is ready to process appends and membership changes. */
  get isLeading(): boolean {
    return this.#replica.isLeading;
  }

  /** Whether this replica is the leader, or is alone and about to become the leader. */
  get decides(): boolean {
    return this.#replica.decides;
  }

  /** The leader, if it is known. */
  get leader(): ConfigurationMember | undefined {
    return this.#replica.leader;
  }

  /** The error for requests to a server that is not the leader. */
  notLeader(): ProglogError {
    return this.appends.notLeader();
  }

  /**
   * Whether this new replica still has to copy entries from other replicas, because they were missing from the archive
   * from which it built its log.
   */
  get isIncomplete(): boolean {
    return this.#replica.peerEntries.isIncomplete;
  }

  /** Calls back when the known leader or the membership changes. Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void {
    return this.#replica.onChange(listener);
  }

  /** The servers of the cluster. Only the leader knows the high watermarks of the others. */
  servers(): ServersInfo {
    return this.#replica.servers();
  }

  // --- appends -----------------------------------------------------------------------------------

  /** See `Appends.append`. */
  append(record: RecordInput, options?: AppendOptions): Promise<AppendResponse> {
    return this.appends.append(record, options);
  }

  /** See `Appends.appendBatch`. */
  appendBatch(batch: Uint8Array, options?: AppendOptions): Promise<AppendResponse> {
    return this.appends.appendBatch(batch, options);
  }

  /** See `Appends.appendAll`. */
  appendAll(
    batches: readonly TargetedBatch[],
    options?: Parameters<Appends["appendAll"]>[1],
  ): Promise<readonly AppendedBatch[]> {
    return this.appends.appendAll(batches, options);
  }

  /** See `Appends.createProducer`. */
  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity> {
    return this.appends.createProducer(name, signal, origin);
  }

  /** Creates, changes or deletes a topic on all replicas. */
  changeTopic(request: TopicRequest, signal?: AbortSignal): Promise<void> {
    const changed = this.appends.changeTopic(request, signal);
    return request.kind === "delete" ? changed.then(this.#settle) : changed;
  }

  // --- reads -------------------------------------------------------------------------------------

  /** The first readable offset of `default`. */
  get lowestOffset(): number {
    return this.partitions.default.lowestOffset;
  }

  /** The offset after the last committed record of `default`. */
  get highWatermark(): number {
    return this.partitions.default.highWatermark;
  }

  /** Calls back whenever `highWatermark` rises. Returns a function that unsubscribes. */
  onCommit(listener: () => void): () => void {
    return this.partitions.default.onCommit(listener);
  }

  /** The committed topics other than `default`. */
  get topicTable(): TopicTable {
    return this.#replica.topicTable;
  }

  /** Returns a partition's committed records, or undefined if `topicTable` has no such partition. */
  recordsAt(of: TopicPartition): CommittedPartition | undefined {
    return recordsAt(this.#replica, of);
  }

  /** The committed records of a partition in `topicTable`. */
  recordsOf(partition: Partition): CommittedPartition {
    return this.#replica.log.records.partition(partition);
  }

  /**
   * Reads whole batches of committed records, from the topic `default` unless `from` is given. See `CommitLog.read`.
   */
  read(
    offset: number,
    maxBytes: number,
    signal?: AbortSignal,
    from?: CommittedRecords,
    isolation?: Isolation,
  ): Promise<readonly Uint8Array[]> {
    return this.#replica.reader(from as PartitionRecords).read(offset, maxBytes, signal, isolation);
  }

  /** Like `read`, but from memory. Undefined if a disk read is needed or the offset is out of range. */
  readCached(
    offset: number,
    maxBytes: number,
    from?: CommittedRecords,
    isolation?: Isolation,
  ): readonly Uint8Array[] | undefined {
    return this.#replica.reader(from as PartitionRecords).readCached(offset, maxBytes, isolation);
  }

  /** The first committed offset with a timestamp at or after `timestampMs` (ms since 1970). */
  offsetAtTime(
    timestampMs: number,
    signal?: AbortSignal,
    from?: PartitionRecords,
  ): Promise<number | undefined> {
    return this.#replica.reader(from).offsetAtTime(timestampMs, signal);
  }

  /** Resolves when this replica has everything that was committed before the call. */
  readBarrier(signal?: AbortSignal, onConfirmed?: () => void): Promise<void> {
    return this.#replica.readBarrier(signal, onConfirmed);
  }

  // --- feature levels ----------------------------------------------------------------------------

  /** The feature level of the log. Versions that support only lower ones cannot read it. */
  get featureLevel(): number {
    return this.#replica.levels.current;
  }

  /** Why the log cannot be raised to a feature level yet; undefined if it can, or is already at that level. */
  levelRefusal(level: number): ProglogError | undefined {
    return this.#replica.levels.rejection(level);
  }

  /** Why this cluster cannot have topics yet; undefined if it can. */
  get topicsRefusal(): ProglogError | undefined {
    return this.#replica.levels.topicsRejection;
  }

  /**
   * Whether the current leader is known to validate the `partitionCount` of appends. Such a leader rejects an append
   * whose keys were assigned to partitions using a different partition count from the topic's.
   */
  get isPlacementChecked(): boolean {
    return this.#replica.levels.isPlacementChecked;
  }

  /**
   * Like `isPlacementChecked`, but true only if every server validates `partitionCount`. Appends are then still
   * validated after a leader change.
   */
  get isPlacementAlwaysChecked(): boolean {
    return this.#replica.levels.isPlacementAlwaysChecked;
  }

  // --- retention ---------------------------------------------------------------------------------

  /** The size of this replica's segments. */
  get sizeBytes(): number {
    return this.#replica.log.entries.sizeBytes;
  }

  /** The progress of reclaiming disk space from removed records on this replica. */
  get reclaimStatus(): ReclaimStatus {
    return this.#replica.log.retention.reclaimStatus;
  }

  get tiering(): TieringStatus {
    return this.#replica.log.tiering.status;
  }

  /** The limit for `sizeBytes` that this replica applies while it leads; 0 means no limit. */
  get retentionTotalBytes(): number {
    return this.#replica.retention.totalBytesMax;
  }

  /** The current retention rule of the `default` topic, as stored in the log. */
  get retention(): RetentionRule {
    return this.#replica.retention.rule;
  }

  /** Sets the retention rule on all replicas, durably. */
  setRetention(rule: RetentionRule): Promise<void> {
    return this.#replica.retention.set(rule);
  }

  /** Removes the records of the `default` topic below `offset`. See `removeBefore`. */
  deleteBefore(offset: number): Promise<void> {
    return this.removeBefore(DEFAULT_TARGET, offset);
  }

  /** Removes the records of a partition below `offset`, which must not exceed the high watermark. */
  removeBefore(of: TopicPartition, offset: number): Promise<void> {
    return this.#replica.retention.removeBefore(of, offset).then(this.#settle);
  }

  /** Removes all records of a topic. Resolves with the end offset of each partition. */
  async truncateTopic(name: string, signal?: AbortSignal): Promise<number[]> {
    const ends = await this.#replica.retention.truncateTopic(name, signal);
    await this.#settle();
    return ends;
  }

  // --- erasure -----------------------------------------------------------------------------------

  /**
   * A counter that changes whenever records are erased. If it has changed since a batch was read, that batch may still
   * contain content that is now erased.
   */
  get erasures(): number {
    return this.#replica.log.committedTopics.erasures;
  }

  /**
   * Whether any record in `range` may have changed since an earlier read. Pass the value that the `erasures` property
   * had at the time of that read.
   */
  hasChanged(erasures: number, of: PartitionId, range: OffsetRange): boolean {
    return this.#replica.log.committedTopics.changes.hasSince(erasures, of, range);
  }

  /**
   * Permanently erases the content of the records in `range`. `prepare` is called after the request has been validated,
   * and before anything is erased.
   */
  eraseRecords(
    of: TopicPartition,
    range: OffsetRange,
    prepare?: () => Promise<void>,
  ): Promise<void> {
    return this.#replica.eraser.eraseRecords(of, range, prepare).then(this.#settle);
  }

  /**
   * Erases the given ranges of committed records. The caller must first have verified, with a dry run in memory, that
   * their batches can be rewritten. Rejects with `RESOURCE_EXHAUSTED` if the log cannot track that many more ranges.
   */
  eraseAll(erasures: readonly Erasure[]): Promise<void> {
    return this.#replica.eraser.eraseAll(erasures).then(this.#settle);
  }

  /**
   * Throws `RESOURCE_EXHAUSTED` if `count` more erased offset ranges would exceed the number that the log can track.
   */
  checkRoomForErasures(count: number): void {
    this.#replica.eraser.checkCapacity(count);
  }

  /** Rejects new appends, completes the accepted ones, and removes all listeners. */
  close(): Promise<void> {
    return this.#replica.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
