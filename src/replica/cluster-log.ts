import {
  ProglogError,
  silentObserver,
  spanErrorOf,
  systemClock,
  systemRandom,
} from "../base/index.ts";
import type {
  AppendAnswer,
  AppendedBatch,
  AppendOptions,
  AppendOrigin,
  Clock,
  Labels,
  Observer,
  ProducerIdentity,
  Random,
  ReclaimStatus,
  RecordInput,
  ServersInfo,
  Span,
  TargetedBatch,
  TopicPartition,
} from "../base/index.ts";
import type { CommittedPartition, Partition, Topic } from "../log/index.ts";
import type { ReplicaId } from "../raft/index.ts";
import { refuseEarly } from "./appends/checks.ts";
import { LeaderWait } from "./forward/leader-wait.ts";
import { ForwardedAppends } from "./forward/receiver.ts";
import type { ResumeTrace } from "./forward/receiver.ts";
import { Forwarder } from "./forward/sender.ts";
import type { AskLeader } from "./forward/sender.ts";
import type { AppendAllOptions } from "./options.ts";
import type { CommittedRecords, Replica } from "./replica.ts";

const FROM_MEMORY: Labels = { from: "memory" };
const FROM_DISK: Labels = { from: "disk" };

/** Controls whether this server accepts appends, and counts the unanswered ones. */
export interface AppendGate {
  /**
   * Returns the reason to refuse an append. If undefined, the append is accepted and counted until
   * `leave`.
   */
  enter(): ProglogError | undefined;
  leave(): void;
}

export interface ClusterLogOptions {
  readonly ask: AskLeader;
  readonly gate: AppendGate;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly observer?: Observer | undefined;
  /**
   * Creates the span of an append below the span of its call; returns undefined if it is not
   * traced.
   */
  readonly trace?: ((call: Span) => Span | undefined) | undefined;
  readonly resumeTrace?: ResumeTrace | undefined;
  /** Default: `setImmediate`. */
  readonly schedule?: ((task: () => void) => void) | undefined;
}

/**
 * The log of the cluster for the clients of this server. Appends are forwarded to the leader; reads
 * are served locally. Both are measured.
 *
 * An append that fails because of an election is retried for a short time (`LeaderWait`).
 */
export class ClusterLog {
  readonly name: string;
  readonly #replica: Replica;
  readonly #gate: AppendGate;
  readonly #clock: Clock;
  readonly #observer: Observer;
  readonly #trace: (call: Span) => Span | undefined;
  readonly #forwarder: Forwarder;
  readonly #forwarded: ForwardedAppends;
  readonly #wait: LeaderWait;
  /** One object for each partition, so that its readers share their work. */
  readonly #partitions = new WeakMap<Partition, PartitionLog>();

  constructor(replica: Replica, options: ClusterLogOptions) {
    const { ask, gate, clock = systemClock, observer = silentObserver } = options;
    const {
      random = systemRandom,
      schedule = (task: () => void): void => void setImmediate(task),
    } = options;
    this.name = replica.name;
    this.#replica = replica;
    this.#gate = gate;
    this.#clock = clock;
    this.#observer = observer;
    this.#trace = options.trace ?? (() => undefined);
    this.#forwarder = new Forwarder({ local: replica, ask, clock, random, observer, schedule });
    this.#forwarded = new ForwardedAppends({
      local: replica,
      clock,
      observer,
      resumeTrace: options.resumeTrace,
    });
    this.#wait = new LeaderWait(replica, clock);
  }

  /** Answers appends that another server has forwarded. */
  answer(payload: Uint8Array, from: ReplicaId): Promise<Uint8Array> {
    return this.#forwarded.answer(payload, from);
  }

  append(record: RecordInput, options: AppendOptions = {}): Promise<AppendAnswer> {
    const bytes = (record.value?.length ?? 0) + (record.key?.length ?? 0);
    return this.#append(bytes, options, (traced) =>
      this.#forwarder.isNeeded(traced)
        ? this.#forwarder.append(record, traced)
        : this.#replica.appends.append(record, traced),
    );
  }

  appendBatch(batch: Uint8Array, options: AppendOptions = {}): Promise<AppendAnswer> {
    return this.#append(batch.length, options, (traced) =>
      traced.adoptsProducer !== true && this.#forwarder.isNeeded(traced)
        ? this.#forwarder.appendBatch(batch, traced)
        : this.#replica.appends.appendBatch(batch, traced),
    );
  }

  /**
   * Appends batches to several partitions of topics, all or none. See `Appends.appendAll`; the
   * outcome of a failed append can be unknown.
   */
  appendAll(
    batches: readonly TargetedBatch[],
    options: AppendAllOptions = {},
  ): Promise<readonly AppendedBatch[]> {
    const refusal = this.#replica.topicsRefusal ?? this.#gate.enter();
    if (refusal !== undefined) return Promise.reject(refuseEarly(refusal, {}));
    const appended = this.#withLeader(options, () =>
      this.#forwarder.isNeeded(options)
        ? this.#forwarder.appendAll(batches, options)
        : this.#replica.appends.appendAll(batches, options),
    );
    return appended.finally(() => this.#gate.leave());
  }

  /** The committed topics besides `default`, in the order of their creation. */
  topics(): Iterable<Topic> {
    return this.#replica.topicTable.all;
  }

  topicWithId(id: number): Topic | undefined {
    return this.#replica.topicTable.withId(id);
  }

  /** Another number after each erasure of records. */
  get erasures(): number {
    return this.#replica.erasures;
  }

  /** The removed records on this server's disk. */
  get reclaimStatus(): ReclaimStatus {
    return this.#replica.reclaimStatus;
  }

  /** The log of a topic's partition; undefined if this server does not know it, or not yet. */
  partition(to: TopicPartition): PartitionLog | undefined {
    const known = this.#replica.topicTable.named(to.topic)?.partitions[to.partition];
    if (known === undefined) return undefined;
    let log = this.#partitions.get(known);
    if (log === undefined) {
      log = new PartitionLog(this, to, this.#replica.recordsOf(known));
      this.#partitions.set(known, log);
    }
    return log;
  }

  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity> {
    const options = { signal, origin };
    const refusal = this.#gate.enter();
    if (refusal !== undefined) return Promise.reject(refusal);
    const created = this.#withLeader(options, () =>
      this.#forwarder.isNeeded(options)
        ? this.#forwarder.createProducer(name, signal, origin)
        : this.#replica.appends.createProducer(name, signal, origin),
    );
    return created.finally(() => this.#gate.leave());
  }

  #append(
    bytes: number,
    options: AppendOptions,
    attempt: (options: AppendOptions) => Promise<AppendAnswer>,
  ): Promise<AppendAnswer> {
    // A leader of an older version could not read the forwarded append.
    const tooEarly = options.to === undefined ? undefined : this.#replica.topicsRefusal;
    const refusal = tooEarly ?? this.#gate.enter();
    if (refusal !== undefined) {
      this.#observer.count("append_failures_total", 1, { code: refusal.code });
      return Promise.reject(refuseEarly(refusal, options));
    }
    const startedAt = this.#clock.monotonic();
    const span = options.span && this.#trace(options.span);
    const traced = span === undefined ? options : { ...options, span };
    const answer = this.#withLeader(traced, () => attempt(traced));
    answer.then(
      ({ recordCount, duplicate }) => {
        this.#gate.leave();
        span?.end();
        this.#observer.measure("append_duration_seconds", this.#secondsSince(startedAt));
        if (duplicate) return;
        this.#observer.count("appended_records_total", recordCount);
        this.#observer.count("appended_bytes_total", bytes);
      },
      (caught: unknown) => {
        const error = ProglogError.from(caught);
        this.#gate.leave();
        span?.end(spanErrorOf(error));
        this.#observer.count("append_failures_total", 1, { code: error.code });
      },
    );
    return answer;
  }

  /** Retries during an election, if the attempt certainly appended nothing. */
  #withLeader<T>(options: AppendOptions, attempt: () => Promise<T>): Promise<T> {
    const seen = this.#wait.changes;
    return attempt().catch((error: unknown) => this.#wait.again(error, seen, attempt, options));
  }

  get lowestOffset(): number {
    return this.#replica.lowestOffset;
  }

  get highWatermark(): number {
    return this.#replica.highWatermark;
  }

  /** `from` is the partition of a topic; default: `default`. */
  async read(
    offset: number,
    maxBytes: number,
    signal?: AbortSignal,
    from?: CommittedRecords,
  ): Promise<readonly Uint8Array[]> {
    const startedAt = this.#clock.monotonic();
    const batches = await this.#replica.read(offset, maxBytes, signal, from);
    this.#observer.measure("read_duration_seconds", this.#secondsSince(startedAt));
    this.#observer.count("reads_total", 1, FROM_DISK);
    return batches;
  }

  readCached(
    offset: number,
    maxBytes: number,
    from?: CommittedRecords,
  ): readonly Uint8Array[] | undefined {
    const batches = this.#replica.readCached(offset, maxBytes, from);
    if (batches !== undefined) this.#observer.count("reads_total", 1, FROM_MEMORY);
    return batches;
  }

  readBarrier(signal?: AbortSignal): Promise<void> {
    return this.#replica.readBarrier(signal);
  }

  offsetAtTime(timestampMs: number, signal?: AbortSignal): Promise<number | undefined> {
    return this.#replica.offsetAtTime(timestampMs, signal);
  }

  onCommit(listener: () => void): () => void {
    return this.#replica.onCommit(listener);
  }

  servers(): ServersInfo {
    return this.#replica.servers();
  }

  #secondsSince(startedAt: number): number {
    return (this.#clock.monotonic() - startedAt) / 1_000;
  }
}

/**
 * One partition of a topic for the clients of this server, with the methods that `ClusterLog` has for
 * `default`. After the deletion of the topic, all methods about its records fail with `UNKNOWN_LOG`,
 * even if a new topic has the same name.
 */
export class PartitionLog {
  /** The name of the topic. */
  readonly name: string;
  readonly #log: ClusterLog;
  readonly #to: TopicPartition;
  readonly #records: CommittedPartition;

  constructor(log: ClusterLog, to: TopicPartition, records: CommittedPartition) {
    this.name = to.topic;
    this.#log = log;
    this.#to = to;
    this.#records = records;
  }

  append(record: RecordInput, options: AppendOptions = {}): Promise<AppendAnswer> {
    return this.#log.append(record, { ...options, to: this.#to });
  }

  appendBatch(batch: Uint8Array, options: AppendOptions = {}): Promise<AppendAnswer> {
    return this.#log.appendBatch(batch, { ...options, to: this.#to });
  }

  createProducer(
    name: string,
    signal?: AbortSignal,
    origin?: AppendOrigin,
  ): Promise<ProducerIdentity> {
    return this.#log.createProducer(name, signal, origin);
  }

  get erasures(): number {
    return this.#log.erasures;
  }

  /** Later topics with the same name have a higher one. */
  get topicEpoch(): number {
    return this.#records.topicId;
  }

  get lowestOffset(): number {
    return this.#records.lowestOffset;
  }

  get highWatermark(): number {
    return this.#records.highWatermark;
  }

  read(offset: number, maxBytes: number, signal?: AbortSignal): Promise<readonly Uint8Array[]> {
    return this.#log.read(offset, maxBytes, signal, this.#records);
  }

  readCached(offset: number, maxBytes: number): readonly Uint8Array[] | undefined {
    return this.#log.readCached(offset, maxBytes, this.#records);
  }

  readBarrier(signal?: AbortSignal): Promise<void> {
    return this.#log.readBarrier(signal);
  }

  async offsetAtTime(timestampMs: number, signal?: AbortSignal): Promise<number | undefined> {
    signal?.throwIfAborted();
    return this.#records.offsetAtTime(timestampMs);
  }

  onCommit(listener: () => void): () => void {
    return this.#records.onCommit(listener);
  }

  servers(): ServersInfo {
    return this.#log.servers();
  }
}
