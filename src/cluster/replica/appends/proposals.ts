import {
  assert,
  isInternalName,
  ProglogError,
  recordSize,
  UsageBySubject,
  RoundRobinQueue,
} from "#base";
import type {
  AppendResponse,
  AppendedBatch,
  AppendOptions,
  AppendStream,
  AppendTarget,
  ProducerIdentity,
  ProducerStamp,
  RecordInput,
  TargetedBatch,
  TransactionalAppend,
  TransactionResult,
} from "#base";
import { OPEN_BYTES } from "#storage/log";
import type { LogStart, TopicRequest } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import { TRANSACTIONAL_EPOCHS } from "../producers/codec.ts";
import type { TransactionRequest } from "../transactions/rules.ts";
import { leaderTarget } from "./checks.ts";
import type { CompactionContent } from "./compaction-rules.ts";
import { PendingAppends, quantaOfAppend } from "./pending-appends.ts";

/** The content of a proposal. */
export type Content =
  | RecordContent
  | RecordsContent
  | BatchContent
  | BatchesContent
  | ProducerContent
  | ExpiryContent
  | LogStartContent
  | TopicContent
  | RemovalContent
  | LevelContent
  | TransactionContent
  | CompactionContent;

/** A single record; the server creates the batch. */
export interface RecordContent {
  readonly kind: "record";
  readonly record: RecordInput;
}

/**
 * Independent records for one partition, which together fit into one batch. None of them has a producer stamp or an
 * expected offset.
 */
export interface RecordsContent {
  readonly kind: "records";
  /** Validation removes the invalid records, and stores their errors in `refusals` by original position. */
  records: readonly RecordInput[];
  refusals?: ReadonlyMap<number, ProglogError>;
  /** One response per element of `records`, set when the proposal is decided. */
  answers: readonly AppendResponse[] | undefined;
}

/** A validated batch from a client. */
export interface BatchContent {
  readonly kind: "batch";
  readonly batch: Uint8Array;
  readonly recordCount: number;
  /** See `AppendOptions.assignsTimes`. */
  readonly assignsTimes?: boolean | undefined;
  /** Set if the batch belongs to a transaction. Its header then has a producer id and the transactional flag. */
  readonly transaction?: TransactionalAppend | undefined;
}

/** A request about a transaction. */
export interface TransactionContent {
  readonly kind: "transaction";
  readonly asked: TransactionRequest;
  /** The producer id and epoch that result from the request. The leader sets this when it decides the proposal. */
  producer: ProducerIdentity | undefined;
  /** The result (commit or abort) of each transaction that this request has ended. */
  readonly ended: TransactionResult[];
}

/** Validated batches for several partitions of topics. All of them are appended, or none. */
export interface BatchesContent {
  readonly kind: "batches";
  readonly batches: readonly TargetedBatch[];
  /** One result per element of `batches`, set when the proposal is decided. */
  appended: readonly AppendedBatch[] | undefined;
}

/** Creates, changes or deletes a topic. */
export interface TopicContent {
  readonly kind: "topic";
  readonly request: TopicRequest;
}

/** Removes the oldest records of partitions, or erases records. */
export interface RemovalContent {
  readonly kind: "removal";
  /** Encoded by `encodeRemovals`. */
  readonly payload: Uint8Array;
  /** Called just before the leader builds the entry. Throws if an earlier proposal has made the removal out of date. */
  readonly verify?: () => void;
}

/**
 * Only raises the log's feature level. Normally, the first entry that uses a feature raises the level. This proposal is
 * for features that each server uses locally, without appending an entry.
 */
export interface LevelContent {
  readonly kind: "level";
  readonly level: number;
  /** What needs the level, for the event `log.level-raised`. */
  readonly reason?: string | undefined;
}

/** Creates a producer. */
export interface ProducerContent {
  readonly kind: "producer";
  readonly name: string;
  /** The new producer's id and epoch. The leader fills this in when it decides the proposal. */
  identity: ProducerIdentity | undefined;
}

/** A proposal to remove each transient producer whose last entry is at or below `throughIndex`. */
export interface ExpiryContent {
  readonly kind: "expiry";
  readonly throughIndex: number;
}

/** A new log start or retention rule. */
export interface LogStartContent {
  readonly kind: "logStart";
  /**
   * Computes the new log start. The leader calls this only when it decides the proposal, so that the result reflects
   * all earlier proposals.
   */
  readonly plan: () => LogStart;
}

/** Whether a repeated batch has the same records as the original, or why this is unknown. */
export type Outcome = "same" | "other" | ProglogError;

/** The bytes added to a proposal's size to account for the entry header, the batch header and the object in memory. */
export const PROPOSAL_BYTES = 128;

/** An append from its arrival until its response. `decider.ts` describes its states. */
export class Proposal {
  readonly content: Content;
  /** The stamp in the form that `ProducerTable` uses: a transactional epoch has `TRANSACTIONAL_EPOCHS` added. */
  readonly stamp: ProducerStamp | undefined;
  readonly expectedOffset: number | undefined;
  /**
   * The partition to append to. It is undefined for the `default` topic (see `leaderTarget`), and for proposals that
   * are not for a single partition.
   */
  readonly to: AppendTarget | undefined;
  readonly stream: AppendStream | undefined;
  /** Whether to accept an unknown producer id or a new epoch, as Kafka does. See `AppendOptions.adoptsProducer`. */
  readonly adoptsProducer: boolean;
  /** If true, schema validation is skipped. See `AppendOptions.isChecked`. */
  readonly isChecked: boolean;
  /** See `AppendOptions.isAdmitted`. */
  readonly isAdmitted: boolean;
  /** See `AppendOptions.isOfServer`. */
  readonly isOfServer: boolean;
  /** The caller's authenticated identity. Its producers and new topics count toward this subject's limits. */
  readonly subject: string | undefined;
  /** The proposal's size, as counted toward the byte limits on pending appends and on a decision round. */
  readonly bytes: number;
  /** How many appends this proposal counts as toward the limits. */
  readonly count: number;
  /** The caller's abort signal. It is cleared once an abort has been reported to the caller. */
  signal: AbortSignal | undefined;

  /** The result. It is sent when the entry at `waitIndex` is committed. */
  response: AppendResponse | undefined = undefined;
  rejection: ProglogError | undefined = undefined;
  waitIndex = 0;
  /**
   * For a retry, the result of comparing its records with the original batch. `index` and `term` identify the entry of
   * the original.
   */
  comparison:
    { readonly index: number; readonly term: number; readonly outcome: Outcome } | undefined =
    undefined;

  readonly #resolve: (response: AppendResponse) => void;
  readonly #reject: (error: ProglogError) => void;

  constructor(
    content: Content,
    bytes: number,
    options: AppendOptions,
    resolve: (response: AppendResponse) => void,
    reject: (error: ProglogError) => void,
  ) {
    this.content = content;
    const { stamp } = options;
    this.stamp =
      stamp !== undefined && content.kind === "batch" && content.transaction !== undefined
        ? { id: stamp.id, epoch: stamp.epoch + TRANSACTIONAL_EPOCHS, sequence: stamp.sequence }
        : stamp;
    this.expectedOffset = options.expectedOffset;
    this.to = leaderTarget(options.to);
    this.stream = options.stream;
    this.adoptsProducer = options.adoptsProducer === true;
    this.isChecked = options.isChecked === true;
    this.isOfServer = options.isOfServer === true;
    this.isAdmitted = options.isAdmitted === true;
    this.subject = options.origin?.subject;
    this.signal = options.signal;
    this.bytes = bytes;
    this.count = content.kind === "records" ? content.records.length : 1;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  /**
   * Whether this proposal's records may share a batch with those of other proposals. A record with a producer stamp or
   * an expected offset needs a batch of its own.
   */
  get isPackable(): boolean {
    return (
      (this.content.kind === "record" || this.content.kind === "records") &&
      this.stamp === undefined &&
      this.expectedOffset === undefined &&
      this.stream?.failed === undefined
    );
  }

  /** Rejects the proposal, and from now on all later ones on the same stream. */
  markRejected(error: ProglogError, waitIndex: number): void {
    this.rejection = error;
    this.waitIndex = waitIndex;
    if (this.stream !== undefined) this.stream.failed ??= error;
  }

  /** Sends the decided result to the caller. */
  settle(): void {
    if (this.rejection !== undefined) this.#reject(this.rejection);
    else if (this.response !== undefined) this.#resolve(this.response);
  }

  /** Sends `error` to the caller instead of any decided result. Later appends on the same stream fail too. */
  fail(error: ProglogError): void {
    if (this.stream !== undefined) this.stream.failed ??= error;
    this.#reject(error);
  }

  /**
   * If the caller's signal was aborted, rejects the caller's promise and returns true. This does not cancel the append,
   * which may still be committed.
   */
  abandonIfAborted(): boolean {
    if (this.signal?.aborted !== true) return false;
    this.#reject(ProglogError.from(this.signal.reason, "CANCELLED"));
    this.signal = undefined;
    return true;
  }
}

/** The number of records of a proposal with one record or one batch. */
export function recordCountOf({ content }: Proposal): number {
  return content.kind === "batch" ? content.recordCount : 1;
}

export function recordOf({ content }: Proposal): RecordInput | undefined {
  return content.kind === "record" ? content.record : undefined;
}

export function isRecordOrBatch({ content }: Proposal): boolean {
  return content.kind === "record" || content.kind === "batch";
}

/** Whether two appends are for the same partition. */
export function isSameTarget(a: AppendTarget | undefined, b: AppendTarget | undefined): boolean {
  return (
    a === b ||
    (a?.topic === b?.topic &&
      a?.partition === b?.partition &&
      a?.partitionCount === b?.partitionCount)
  );
}

/** The size of a proposal's content, as counted toward all limits. */
export function proposalBytes(content: Content): number {
  switch (content.kind) {
    case "record":
      return PROPOSAL_BYTES + recordSize(content.record);
    case "records":
      return content.records.reduce((sum, record) => sum + PROPOSAL_BYTES + recordSize(record), 0);
    case "batch":
      return PROPOSAL_BYTES + content.batch.length;
    case "producer":
      return PROPOSAL_BYTES + baseLimits.producerNameBytesMax;
    case "batches":
      return content.batches.reduce((sum, { batch }) => sum + PROPOSAL_BYTES + batch.length, 0);
    case "transaction":
      return PROPOSAL_BYTES + requestBytes(content.asked);
    case "compaction":
      return PROPOSAL_BYTES + (content.step.kind === "batches" ? content.step.payload.length : 0);
    case "logStart":
    case "topic":
    case "removal":
    case "level":
    case "expiry":
      return PROPOSAL_BYTES;
  }
}

function requestBytes({ kind, request }: TransactionRequest): number {
  const { length } = request.transactionalId;
  if (kind === "add") return length + request.partitions.length * OPEN_BYTES.partition;
  return kind === "offsets" ? length + request.entry.length : length;
}

/**
 * The queue of proposals that the leader has not decided yet. Authenticated clients (subjects) are served round robin,
 * and each client's proposals stay in arrival order. A dequeued proposal counts toward the limits on pending appends
 * until it gets its response.
 *
 * A proposal that cannot be decided yet is *set aside*, so that it does not block the queue. To preserve order, later
 * proposals on the same stream are set aside too. For proposals without a stream, the same applies per producer. Two
 * streams of one producer may overtake each other, because the producer's sequence numbers define the order.
 */
export class ProposalQueue {
  readonly #waiting = new RoundRobinQueue<Proposal>();
  readonly #aside = new Map<AppendStream | number | undefined, Proposal[]>();
  readonly #pending = new PendingAppends();
  /** The number of pending topic deletions and partition count changes, by topic name. */
  readonly #changes = new UsageBySubject();
  /** For each paused partition (`Hold`), the proposals that wait for the pause to end. */
  readonly #holds = new Map<Hold, Proposal[]>();

  /** The number of proposals that are ready to be decided. Proposals that were set aside are not counted. */
  get length(): number {
    return this.#waiting.length;
  }

  /** The number of appends without a response, in the queue or not. */
  get pendingCount(): number {
    return this.#pending.count;
  }

  hasCapacityFor(content: Content, bytes: number, options: AppendOptions): boolean {
    return (
      isServerWrite(content, options) || this.#pending.admits(options.origin?.subject ?? "", bytes)
    );
  }

  isChanging(topic: string): boolean {
    return this.#changes.of(topic) > 0;
  }

  push(proposal: Proposal): void {
    this.#waiting.push(proposal.subject ?? "", proposal);
    this.#count(proposal, 1);
  }

  peek(): Proposal | undefined {
    return this.#waiting.peek();
  }

  /**
   * Returns up to `count` proposals from directly behind the head of the queue, without dequeuing them. Stops at the
   * first proposal that is not on the same stream as the head.
   */
  following(count: number): Proposal[] {
    const stream = this.peek()?.stream;
    const found: Proposal[] = [];
    while (stream !== undefined && found.length < count) {
      const next = this.#waiting.behind(found.length + 1);
      if (next?.stream !== stream) break;
      found.push(next);
    }
    return found;
  }

  /**
   * Dequeues the first proposal. It still counts toward the limits on pending appends until `settle` or `fail` is
   * called.
   */
  shift(): Proposal | undefined {
    const first = this.#waiting.peek();
    return first && this.#waiting.shift(quantaOfAppend(first.count, first.bytes));
  }

  /**
   * Whether a proposal cannot be decided yet and must be set aside. That is the case if an earlier proposal of its
   * stream or producer was set aside, or if appends to its partition are paused (see `Hold`).
   */
  isHeldUp(proposal: Proposal): boolean {
    if (this.#aside.size > 0 && this.#aside.has(orderKeyOf(proposal))) return true;
    if (this.#holds.size === 0) return false;
    const { to, content, stream } = proposal;
    const targets = content.kind === "batches" ? content.batches.map((each) => each.to) : [to];
    for (const [{ topic, partition, except }, held] of this.#holds) {
      const isThere = targets.some((each) => each?.topic === topic && each.partition === partition);
      if (!isThere || stream === except) continue;
      held.push(proposal);
      return true;
    }
    return false;
  }

  /** Pauses the appends to a partition (see `Hold`). Returns a function that resumes them. */
  hold(hold: Hold): () => void {
    const held: Proposal[] = [];
    this.#holds.set(hold, held);
    return () => {
      this.#holds.delete(hold);
      for (const proposal of held.splice(0).reverse()) this.restore(proposal);
    };
  }

  /** Sets the first proposal aside until `restore`. */
  setAside(): void {
    const proposal = this.shift();
    assert(proposal !== undefined, "the queue is not empty");
    const aside = this.#aside.get(orderKeyOf(proposal));
    if (aside === undefined) this.#aside.set(orderKeyOf(proposal), [proposal]);
    else aside.push(proposal);
  }

  /**
   * Moves a proposal that was set aside back to the front of the queue, together with the proposals that were set aside
   * behind it. Does nothing if the proposal has received its response in the meantime.
   */
  restore(proposal: Proposal): void {
    const aside = this.#aside.get(orderKeyOf(proposal));
    if (aside?.[0] !== proposal) return;
    this.#aside.delete(orderKeyOf(proposal));
    for (const each of aside.reverse()) this.#waiting.unshift(each.subject ?? "", each);
  }

  restoreAll(): void {
    for (const [first] of [...this.#aside.values()]) if (first !== undefined) this.restore(first);
  }

  /** Sends the decided result of a dequeued proposal. */
  settle(proposal: Proposal): void {
    this.#count(proposal, -1);
    proposal.settle();
  }

  /** Fails a dequeued proposal with `error`, and stops counting it as pending. */
  fail(proposal: Proposal, error: ProglogError): void {
    this.#count(proposal, -1);
    proposal.fail(error);
  }

  *[Symbol.iterator](): Generator<Proposal, void> {
    for (const aside of this.#aside.values()) yield* aside;
    yield* this.#waiting;
  }

  #count({ subject = "", count, bytes, content }: Proposal, sign: 1 | -1): void {
    this.#pending.add(subject, sign * count, sign * bytes);
    if (content.kind !== "topic") return;
    const { request } = content;
    const isReshaped = request.kind === "set" && request.partitions !== undefined;
    if (isReshaped || request.kind === "delete") this.#changes.add(request.name, sign);
  }
}

/**
 * Whether this is a write by compaction or of consumer group state. These have their own limits, and bypass the limit
 * on pending appends. A rejection would discard all the work of a compaction round, or fail the consumer groups of all
 * clients.
 */
function isServerWrite(content: Content, { origin, to }: AppendOptions): boolean {
  if (content.kind === "compaction") return true;
  const target = content.kind === "batches" ? content.batches[0]?.to : to;
  return origin === undefined && target !== undefined && isInternalName(target.topic);
}

/** Pauses the appends to a partition, except those of one stream. */
export interface Hold {
  readonly topic: string;
  readonly partition: number;
  readonly except: AppendStream;
}

/** Proposals with the same key must not overtake each other. */
function orderKeyOf({ stream, stamp }: Proposal): AppendStream | number | undefined {
  return stream ?? stamp?.id;
}
