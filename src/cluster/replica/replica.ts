import {
  abortError,
  COMPACTION_LEVEL,
  DEFAULT_TARGET,
  DEFAULT_TOPIC,
  Deferred,
  offsetOutOfRange,
  PLACEMENT_LEVEL,
  ProglogError,
  silentObserver,
  systemClock,
  systemRandom,
  TOPICS_LEVEL,
  unknownTopic,
} from "#base";
import type {
  AppendAnswer,
  AppendedBatch,
  AppendOptions,
  AppendOrigin,
  Configuration,
  ConfigurationMember,
  Isolation,
  ProducerIdentity,
  ReclaimStatus,
  RecordInput,
  ServerInfo,
  ServersInfo,
  TargetedBatch,
  TopicPartition,
} from "#base";
import {
  awaitsCopy,
  checkErasure,
  checkRoomForErasures,
  partitionNamed,
  Partitions,
  topicNamed,
  tryErasure,
} from "#storage/log";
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
import type { PeerMessage, ReadState, ReplicaId } from "#cluster/raft";
import { Appends } from "./appends/appends.ts";
import { checkOffset } from "./appends/checks.ts";
import { levelRefusal } from "./appends/topic-rules.ts";
import { Compaction } from "./compaction/compaction.ts";
import { Consensus } from "./consensus/consensus.ts";
import { noPeers } from "./dependencies.ts";
import type { ReplicaPorts } from "./dependencies.ts";
import * as raftLimits from "../raft/limits.ts";
import * as limits from "./limits.ts";
import { ReadRounds } from "./linearizable-reads.ts";
import { Members } from "./members.ts";
import type {
  AppendAllOptions,
  PeerDescription,
  ReplicaOptions,
  ReplicaStatus,
  ReplicaTiming,
} from "./options.ts";
import { PeerEntries } from "./peer-entries.ts";
import { Repair } from "./repair.ts";
import { Retention } from "./retention.ts";
import type { RetentionRule } from "./retention.ts";
import { ReplicaTransactions } from "./transactions/replica-transactions.ts";

/**
 * One replica of a log, with the operations that its server offers: appends, committed reads,
 * retention, repair and membership changes.
 */
export class Replica implements AsyncDisposable {
  readonly name: string;
  /** This replica in the log's configuration. */
  readonly replicaId: ReplicaId;
  readonly appends: Appends;
  readonly transactions: ReplicaTransactions;
  readonly compaction: Compaction;
  /** The committed records of all partitions, including that of `default`. */
  readonly partitions: Partitions;
  /** Membership changes; only the leader can make them. */
  readonly members: Members;
  readonly #options: ReplicaOptions;
  readonly #consensus: Consensus;
  readonly #reads: ReadRounds;
  readonly #retention: Retention;
  readonly #peerEntries: PeerEntries;
  readonly #repair: Repair;
  readonly #changeListeners = new Set<() => void>();
  /** The configuration last reported to the change listeners. */
  #configuration: Configuration;
  #wasEstablished = false;
  #lackedTopics: boolean;
  /** The high watermark last reported to the commit listeners. */
  #highWatermark: number;
  /**
   * Settled when a sole voter leads for the first time, or cannot because its disk is full or its
   * log failed.
   */
  #starting: Deferred<void> | undefined;

  private constructor(options: ReplicaOptions, ports: ReplicaPorts, consensus: Consensus) {
    const { log, producers, replicaId, inflate, olderServers = () => [] } = options;
    this.name = options.name ?? DEFAULT_TOPIC;
    this.replicaId = replicaId;
    this.#options = options;
    this.#consensus = consensus;
    this.#highWatermark = consensus.commitOffset;
    this.partitions = new Partitions(log, () => this.#highWatermark);
    this.#configuration = consensus.configuration;
    const leader = (): { name: string; rpcAddress: string } | undefined => this.#leaderServer();
    const appends = { log, producers, inflate, consensus, leader, olderServers, ...ports };
    this.appends = new Appends(appends);
    this.transactions = new ReplicaTransactions({
      log,
      producers,
      propose: (asked, call) => this.appends.changeTransaction(asked, call),
    });
    this.#reads = new ReadRounds({
      begin: () => consensus.readIndex(),
      appliedIndex: () => (this.lacksTopics ? -1 : consensus.commitIndex),
      wake: () => consensus.wake(),
      roundMs: consensus.timing.tickMs * consensus.timing.electionTimeoutTicks,
      ...ports,
    });
    const tooEarly = (): ProglogError | undefined => this.levelRefusal(COMPACTION_LEVEL);
    const parts = { log, appends: this.appends, consensus, levelRefusal: tooEarly, ...ports };
    this.compaction = new Compaction(parts, options.compaction);
    this.#retention = new Retention({
      log,
      appends: this.appends,
      trimMore: () => consensus.trimMore(),
      total: options.totalRetention,
      isCompacting: (id) => this.compaction.isRunningOn(id),
      relocate: (id) => this.compaction.relocate(id),
      ...ports,
    });
    const peerEntries = (this.#peerEntries = new PeerEntries({
      log,
      name: this.name,
      replicaId,
      consensus,
      readBarrier: () => this.readBarrier(),
      ...ports,
    }));
    log.tiering.copyLostFrom({
      exist: () => !consensus.isAlone,
      haveLeader: () => consensus.leader !== 0,
      read: (range) => peerEntries.fromAny(range),
    });
    this.members = new Members(consensus, ports.clock, peerEntries);
    this.#repair = new Repair({
      log,
      peerEntries,
      // Includes committed entries that cannot be applied because they are damaged.
      commitIndex: () => consensus.agreedIndex,
      sources: () => this.#sources(),
      lastSource: options.lastSource,
      keepIndex: () => (consensus.damaged ? consensus.commitIndex : Number.MAX_SAFE_INTEGER),
      inTurn: consensus.inTurn,
      onRepaired: () => this.#coreRestarted(),
      onFailed: (error) => consensus.fail(error),
      onTried: () => this.#checkTopics(),
      ...ports,
    });
    this.#lackedTopics = this.lacksTopics;
  }

  /**
   * Opens the log for the cluster. A sole voter is the leader when this resolves, and its vote and
   * the first entry of its new term are durable. If its disk is full, this entry is delayed: reads
   * work, and each append tries again. With other voters, this resolves before a leader is known.
   */
  static async start(options: ReplicaOptions): Promise<Replica> {
    const ports = portsOf(options);
    const { log, replicaId, name = DEFAULT_TOPIC } = options;
    const { catchUpBytesPerSecond = limits.catchUpBytesPerSecond } = options;
    const consensus = await Consensus.open({
      log,
      name,
      replicaId,
      catchUpBytesPerSecond,
      timing: timingOf(options),
      ...ports,
    });
    const replica = new Replica(options, ports, consensus);
    await replica.#start();
    return replica;
  }

  /** Receives a message from another replica. The link has verified the sender. */
  receive(message: PeerMessage): void {
    this.#consensus.receive(message);
  }

  /** Reports a broken link: messages in flight may be lost. */
  unreachable(replicaId: ReplicaId): void {
    this.#consensus.unreachable(replicaId);
  }

  get status(): ReplicaStatus {
    const { role, term, leader, commitIndex, lastIndex, configuration, damaged } = this.#consensus;
    return { role, term, leader, commitIndex, lastIndex, configuration, damaged };
  }

  /** Whether this replica leads and can decide appends and membership changes. */
  get isLeading(): boolean {
    return this.appends.isLeading;
  }

  /**
   * Sets the initial configuration of a new cluster. Ignored if a configuration is already known.
   */
  begin(configuration: Configuration): Promise<void> {
    return this.#consensus.begin(configuration);
  }

  /**
   * Starts a leadership transfer to another voter. It takes up to an election timeout and may fail.
   */
  transferLeadership(target: ReplicaId): void {
    this.#consensus.transferLeadership(target);
  }

  get term(): number {
    return this.#consensus.term;
  }

  /** Whether this replica is the leader, or is alone and will be. */
  get decides(): boolean {
    return this.#consensus.isLeader || this.#consensus.isAlone;
  }

  /** The leader, if it is known. */
  get leader(): ConfigurationMember | undefined {
    const { leader, configuration } = this.#consensus;
    const { voters, votersOutgoing, learners } = configuration;
    if (leader === 0) return undefined;
    return [...voters, ...votersOutgoing, ...learners].find(
      ({ replicaId }) => replicaId === leader,
    );
  }

  /** The error for requests to a server that is not the leader. */
  notLeader(): ProglogError {
    return this.appends.notLeader();
  }

  get committedIndex(): number {
    return this.#consensus.commitIndex;
  }

  /** The first readable offset. */
  get lowestOffset(): number {
    return this.partitions.default.lowestOffset;
  }

  /** The offset after the last committed record. */
  get highWatermark(): number {
    return this.#highWatermark;
  }

  /** See `Appends.append`. */
  append(record: RecordInput, options?: AppendOptions): Promise<AppendAnswer> {
    return this.appends.append(record, options);
  }

  /** See `Appends.appendBatch`. */
  appendBatch(batch: Uint8Array, options?: AppendOptions): Promise<AppendAnswer> {
    return this.appends.appendBatch(batch, options);
  }

  /** See `Appends.createProducer`. */
  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity> {
    return this.appends.createProducer(name, signal, origin);
  }

  /** See `Appends.appendAll`. */
  appendAll(
    batches: readonly TargetedBatch[],
    options?: AppendAllOptions,
  ): Promise<readonly AppendedBatch[]> {
    return this.appends.appendAll(batches, options);
  }

  /** The committed topics besides `default`. */
  get topicTable(): TopicTable {
    return this.#options.log.committedTopics.table;
  }

  /** Another number after each erasure of records. Batches that were read before may have them. */
  get erasures(): number {
    return this.#options.log.committedTopics.erasures;
  }

  /** Whether a record of the range may have changed since `erasures` had this value. */
  hasChanged(erasures: number, of: PartitionId, range: OffsetRange): boolean {
    return this.#options.log.committedTopics.changes.hasSince(erasures, of, range);
  }

  /** The removed records on this replica's disk. */
  get reclaimStatus(): ReclaimStatus {
    return this.#options.log.reclaimStatus;
  }

  get tiering(): TieringStatus {
    return this.#options.log.tiering.status;
  }

  /** See `PeerEntries.isIncomplete`. */
  get isIncomplete(): boolean {
    return this.#peerEntries.isIncomplete;
  }

  /** See `Repair.lacksTopics`. No read barrier passes meanwhile, and the end is reported to `onChange`. */
  get lacksTopics(): boolean {
    return this.#repair.lacksTopics;
  }

  /** The committed records of a partition in `topicTable`; undefined if it is not there. */
  recordsAt({ topic, partition }: TopicPartition): CommittedPartition | undefined {
    const found = this.topicTable.named(topic)?.partitions[partition];
    return found && this.recordsOf(found);
  }

  /** The committed records of a partition in `topicTable`. */
  recordsOf(partition: Partition): CommittedPartition {
    return this.#options.log.partition(partition);
  }

  /** Returns whole batches of committed records; see `PartitionReader.read`. */
  async read(
    offset: number,
    maxBytes: number,
    signal?: AbortSignal,
    from: CommittedRecords = this.partitions.default,
    isolation?: Isolation,
  ): Promise<readonly Uint8Array[]> {
    if (signal?.aborted === true) throw abortError(signal);
    checkOffset(offset);
    // The leader may have committed more than this replica knows. Offsets below the start were
    // deleted everywhere.
    if (offset > from.highWatermark) await this.readBarrier(signal);
    const { lowestOffset, highWatermark: limitOffset } = from;
    if (offset < lowestOffset || offset > limitOffset) throw offsetOutOfRange(offset, from);
    if (offset === limitOffset) return [];
    const options = { maxBytes, limitOffset, isolation };
    try {
      return await from.readBatches(offset, options);
    } catch (error) {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      return this.#caughtUp(() => from.readBatches(offset, options), signal);
    }
  }

  /**
   * Repeats a read of records that other replicas have compacted, when this one has their copy. If the
   * leader has none either, as after a forced recovery, they are lost.
   */
  async #caughtUp<T>(read: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    const { erasures } = this;
    await this.readBarrier(signal);
    return read().catch((error: unknown) => {
      if (!awaitsCopy(error)) throw this.#temporaryIfRepairable(error);
      if (erasures === this.erasures) throw error;
      const message = "this server is behind a further round of compaction: try again";
      throw new ProglogError("UNAVAILABLE", message, { cause: error });
    });
  }

  /**
   * Records that this disk has lost are being restored from other servers, so the error is
   * temporary.
   */
  #temporaryIfRepairable(error: unknown): unknown {
    if (!(error instanceof ProglogError) || error.code !== "DATA_LOSS") return error;
    if (!this.#repair.hasUntriedSources || "cold" in error.details) return error;
    const { details } = error;
    const orArchive = this.#options.lastSource === undefined ? "" : " or the archive";
    const message = `${error.message}; they are being restored from the other servers${orArchive}`;
    return new ProglogError("UNAVAILABLE", message, { cause: error, details });
  }

  /**
   * Like `read`, but from memory. Returns undefined if a disk read is needed or the offset is out
   * of range.
   */
  readCached(
    offset: number,
    maxBytes: number,
    from: CommittedRecords = this.partitions.default,
    isolation?: Isolation,
  ): readonly Uint8Array[] | undefined {
    const { lowestOffset, highWatermark: limitOffset } = from;
    if (!(offset >= lowestOffset && offset <= limitOffset)) return undefined;
    if (offset === limitOffset) return [];
    return from.readCached(offset, { maxBytes, limitOffset, isolation });
  }

  /**
   * Resolves when this replica has everything that was committed before the call (ReadIndex).
   * Rejects with `UNAVAILABLE` if no leader confirms it in time. Resolves at once if the replica is
   * alone. See `ReadRounds.barrier` for `onConfirmed`.
   */
  readBarrier(signal?: AbortSignal, onConfirmed?: () => void): Promise<void> {
    if (signal?.aborted === true) return Promise.reject(abortError(signal));
    if (this.#consensus.isAlone && !this.lacksTopics) return Promise.resolve();
    return this.#reads.barrier(signal, onConfirmed);
  }

  /** The first committed offset with a timestamp at or after `timestampMs` (ms since 1970). */
  offsetAtTime(
    timestampMs: number,
    signal?: AbortSignal,
    from: PartitionRecords = this.partitions.default,
  ): Promise<number | undefined> {
    if (signal?.aborted === true) return Promise.reject(abortError(signal));
    return from.offsetAtTime(timestampMs).catch((error: unknown) => {
      if (!awaitsCopy(error)) throw error;
      return this.#caughtUp(() => from.offsetAtTime(timestampMs), signal);
    });
  }

  /**
   * Registers a listener that is called whenever the high watermark rises; returns the unsubscribe
   * function.
   */
  onCommit(listener: () => void): () => void {
    return this.partitions.default.onCommit(listener);
  }

  /**
   * Registers a listener that is called when the known leader or the membership changes; returns
   * the unsubscribe function.
   */
  onChange(listener: () => void): () => void {
    this.#changeListeners.add(listener);
    return () => {
      this.#changeListeners.delete(listener);
    };
  }

  /**
   * The servers of the cluster as known to this replica. Only the leader knows the high watermarks of
   * the others, from their acknowledgements.
   */
  servers(): ServersInfo {
    const { replicaId, isLeading, highWatermark } = this;
    const { describe, describePeer } = this.#options;
    const consensus = this.#consensus;
    const own = describe();
    const { voters, votersOutgoing, learners, learnersNext } = consensus.configuration;
    const servers = new Map<ReplicaId, ServerInfo>();
    const add = (member: ConfigurationMember, role: ServerInfo["role"]): void => {
      const isOwn = member.replicaId === replicaId;
      const described: PeerDescription = (isOwn ? own : describePeer?.(member)) ?? {};
      const { rpcAddress = "", httpAddress = "", fsyncRelaxed = false } = described;
      servers.set(member.replicaId, {
        id: isOwn ? own.id : member.name,
        rpcAddress,
        httpAddress,
        fsyncRelaxed,
        role,
        isLeader: isOwn ? isLeading : member.replicaId === consensus.leader,
        highWatermark: isOwn ? highWatermark : consensus.highWatermarkOf(member.replicaId),
      });
    };
    for (const member of [...learners, ...learnersNext]) add(member, "learner");
    for (const member of [...votersOutgoing, ...voters]) add(member, "voter");
    return { clusterId: own.clusterId, term: consensus.term, servers: [...servers.values()] };
  }

  /** The feature level of the log. Versions that support only lower ones cannot read it. */
  get featureLevel(): number {
    return this.#options.log.control.featureLevel;
  }

  /** Why this cluster cannot have topics yet; undefined if it can. */
  get topicsRefusal(): ProglogError | undefined {
    return this.levelRefusal(TOPICS_LEVEL);
  }

  /** Why the log cannot be raised to a feature level yet; undefined if it can, or has it. */
  levelRefusal(level: number): ProglogError | undefined {
    const { log, olderServers } = this.#options;
    return olderServers && levelRefusal(level, { log, olderServers });
  }

  /** Whether the leader is known, and has said that it checks `partitionCount` of appends. */
  get isPlacementChecked(): boolean {
    const { leader } = this;
    const older = this.#options.olderServers?.(PLACEMENT_LEVEL) ?? [];
    return leader !== undefined && !older.some(({ name }) => name === leader.name);
  }

  /** Whether that also holds for any next leader. */
  get isPlacementAlwaysChecked(): boolean {
    return this.isPlacementChecked && !this.#options.olderServers?.(PLACEMENT_LEVEL).length;
  }

  /** Creates, changes or deletes a topic on all replicas. See `Appends.changeTopic`. */
  changeTopic(request: TopicRequest, signal?: AbortSignal): Promise<void> {
    return this.appends.changeTopic(request, signal);
  }

  /** The size of this replica's segments. */
  get sizeBytes(): number {
    return this.#options.log.sizeBytes;
  }

  /** The limit for `sizeBytes` that this replica applies while it leads; 0: none. */
  get retentionTotalBytes(): number {
    return this.#options.totalRetention?.bytesMax ?? 0;
  }

  /** The current retention rule of `default`, as last decided. */
  get retention(): RetentionRule {
    const { retentionBytes, retentionMs } = this.#options.log.control.logStart;
    return { retentionBytes, retentionMs };
  }

  /** Sets the retention rule on all replicas, durably. */
  setRetention(rule: RetentionRule): Promise<void> {
    return this.#retention.set(rule);
  }

  /** `removeBefore` for `default`. */
  deleteBefore(offset: number): Promise<void> {
    return this.removeBefore(DEFAULT_TARGET, offset);
  }

  /**
   * Removes the records of a partition below `offset`. Rejects with `UNKNOWN_LOG`, and with
   * `OFFSET_OUT_OF_RANGE` above the high watermark.
   */
  async removeBefore(of: TopicPartition, offset: number): Promise<void> {
    checkOffset(offset);
    const records = this.partitions.find(of, this.#options.log.topics);
    // A partition has no records until its creation is committed.
    const isCommitted = partitionNamed(this.topicTable, of)?.topicId === records.topicId;
    const range = isCommitted ? records : { lowestOffset: 0, highWatermark: 0 };
    if (offset > range.highWatermark) throw offsetOutOfRange(offset, range);
    if (isCommitted) await this.#retention.removeBefore(records, offset);
  }

  /** Removes all records of a topic. Resolves with the end of each partition, or rejects with `UNKNOWN_LOG`. */
  async truncateTopic(name: string, signal?: AbortSignal): Promise<number[]> {
    // A leader that was replaced would find nothing to remove, and report success.
    await this.readBarrier(signal);
    const topic = topicNamed(this.topicTable, name);
    if (topic === undefined) throw unknownTopic(name, this.topicTable.names);
    return this.#retention.removeAll(topic.partitions.map((id) => this.partitions.recordsOf(id)));
  }

  /**
   * Erases the content of records for good; see `EraseRecords` of the protocol. Tries it first,
   * because each server has to be able to do it. Rejects with `UNKNOWN_LOG`, with `OFFSET_OUT_OF_RANGE` unless all of the records
   * were appended, and with the errors of `tryErasure`. `prepare` runs between these checks and the erasure.
   */
  async eraseRecords(
    of: TopicPartition,
    range: OffsetRange,
    prepare?: () => Promise<void>,
  ): Promise<void> {
    const { log } = this.#options;
    const records = this.partitions.find(of, log.topics);
    const { topicId, partition } = records;
    const erasure = { topicId, partition, from: range.from, to: range.to };
    checkErasure(records, erasure, log.topics.erasures);
    await tryErasure(records, range);
    if (prepare !== undefined) await prepare();
    await this.#retention.erase([erasure]);
  }

  /** Erases committed records that the caller has tried to erase. Rejects like `checkRoomForErasures`. */
  async eraseAll(erasures: readonly Erasure[]): Promise<void> {
    this.checkRoomForErasures(erasures.length);
    await this.#retention.erase(erasures);
  }

  /** Throws `RESOURCE_EXHAUSTED` unless the log can remember `count` more ranges of erased records. */
  checkRoomForErasures(count: number): void {
    checkRoomForErasures(this.#options.log.topics.erasures, count);
  }

  /** Refuses new appends, answers the accepted ones, and removes all listeners. */
  async close(): Promise<void> {
    this.#retention.stop();
    const closed = new ProglogError("UNAVAILABLE", "the server is stopping");
    const compacted = this.compaction.close();
    await this.appends.close();
    await compacted;
    await this.#repair.close();
    this.#peerEntries.close();
    await this.#consensus.close();
    this.#reads.fail(closed);
    this.members.fail(closed);
    this.partitions.default.listeners.clear();
    this.#changeListeners.clear();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #start(): Promise<void> {
    if (this.#consensus.isAlone) this.#starting = new Deferred();
    const started = this.#starting?.promise;
    this.#consensus.start({
      turn: () => this.#turn(),
      decide: () => this.appends.decide(),
      agreed: (index) => this.appends.agreed(index),
      committed: () => this.#committed(),
      roleChanged: () => this.#roleChanged(),
      confirmed: (reads) => this.#confirmed(reads),
      coreRestarted: () => this.#coreRestarted(),
      diskFull: (error) => this.#diskFull(error),
      logFailed: (error) => this.#logFailed(error),
      received: (message) => this.#peerEntries.take(message),
      holdsAppends: () => this.#repair.holdsAppends,
    });
    this.#retention.start();
    this.compaction.start();
    if (started === undefined || this.#options.lastSource !== undefined) this.#repair.start();
    await started;
    this.#coreRestarted();
  }

  /**
   * If no committed damage is left to repair, reports the log as repaired; the rest is the leader's
   * confirmation.
   */
  #coreRestarted(): void {
    if (!this.#consensus.damaged || this.#repair.isNeeded()) return;
    // The entry that moved the log start may have been among the lost ones.
    this.#consensus.trim();
    this.#consensus.repaired();
  }

  #turn(): void {
    this.#reads.start();
    this.appends.campaignIfWanted();
  }

  #committed(): void {
    if (this.appends.isLeading) this.#starting?.resolve();
    this.appends.committed();
    this.#reads.applied();
    this.members.applied();
    this.#tellListeners();
    this.#configured();
    this.#checkTopics();
  }

  #checkTopics(): void {
    if (this.#lackedTopics === this.lacksTopics) return;
    this.#lackedTopics = this.lacksTopics;
    this.#reads.applied();
    this.#tellChange();
  }

  /** Listeners are also called when the leader becomes able to make changes. */
  #configured(): void {
    const { configuration, isEstablished } = this.#consensus;
    if (configuration === this.#configuration && isEstablished === this.#wasEstablished) return;
    this.#configuration = configuration;
    // A replica that was alone now has other replicas to repair from.
    if (!this.#consensus.isAlone) this.#repair.start();
    this.#tellChange();
  }

  #tellChange(): void {
    this.#wasEstablished = this.#consensus.isEstablished;
    for (const listener of this.#changeListeners) listener();
  }

  #roleChanged(): void {
    this.appends.roleChanged();
    if (!this.#consensus.isLeader) this.members.leadershipLost();
    this.#tellChange();
  }

  #confirmed(reads: readonly ReadState[]): void {
    for (const read of reads) {
      this.appends.confirmed(read.readId);
      this.#reads.answered(read);
    }
  }

  #diskFull(error: ProglogError): void {
    this.#starting?.resolve();
    this.appends.diskFull(error);
    this.#tellListeners();
  }

  #logFailed(error: ProglogError): void {
    this.#starting?.reject(error);
    this.appends.logFailed(error);
    this.#reads.fail(error);
    this.members.fail(error);
  }

  #sources(): readonly ReplicaId[] {
    const { voters, votersOutgoing } = this.#consensus.configuration;
    const { leader } = this.#consensus;
    const others = [...voters, ...votersOutgoing].map(({ replicaId }) => replicaId);
    const ids = new Set(leader === 0 ? others : [leader, ...others]);
    ids.delete(this.#options.replicaId);
    return [...ids];
  }

  #leaderServer(): { name: string; rpcAddress: string } | undefined {
    const { leader } = this;
    if (leader === undefined) return undefined;
    const { describe, describePeer, replicaId } = this.#options;
    const isOwn = leader.replicaId === replicaId;
    const { rpcAddress = "" } = (isOwn ? describe() : describePeer?.(leader)) ?? {};
    return { name: leader.name, rpcAddress };
  }

  #tellListeners(): void {
    this.#options.log.committedTopics.tell();
    const { commitOffset } = this.#consensus;
    if (commitOffset === this.#highWatermark) return;
    this.#highWatermark = commitOffset;
    for (const listener of this.partitions.default.listeners) listener();
  }
}

/** The committed records of one partition. */
export type CommittedRecords = Pick<
  CommittedPartition,
  "highWatermark" | "lowestOffset" | "readBatches" | "readCached"
>;

function portsOf(options: ReplicaOptions): ReplicaPorts {
  return {
    peers: options.peers ?? noPeers,
    clock: options.clock ?? systemClock,
    random: options.random ?? systemRandom,
    observer: options.observer ?? silentObserver,
    schedule: options.schedule ?? ((task: () => void) => void setImmediate(task)),
  };
}

function timingOf({ timing }: ReplicaOptions): ReplicaTiming {
  const { tickMs, heartbeatTicks, electionTimeoutTicks } = raftLimits;
  return { tickMs, heartbeatTicks, electionTimeoutTicks, ...timing };
}
