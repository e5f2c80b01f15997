import {
  assert,
  BatchBuilder,
  hasAppendTimes,
  isGapBatch,
  LARGE_RECORDS_LEVEL,
  ProglogError,
  putU32,
  reported,
  stampAppendTime,
  stampBatch,
  TRANSACTIONS_LEVEL,
} from "#base";
import type { AppendAnswer, AppendedBatch, Observer, ProducerStamp, RecordInput } from "#base";
import {
  encodeLogStart,
  encodeParts,
  encodeTopicChange,
  ENTRY_TYPE,
  offsetsOf,
} from "#storage/log";
import type { EntryType, Partition, TopicChange, TopicPart, TransactionRow } from "#storage/log";
import type { NewEntry } from "#cluster/raft";
import type { Consensus } from "../consensus/consensus.ts";
import type { ReplicaLog } from "../dependencies.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { encodeProducerCreated, TRANSACTIONAL_EPOCHS } from "../producers/codec.ts";
import type { ProducerBatch } from "../producers/codec.ts";
import { aheadKey } from "../producers/partitions.ts";
import { APPEND, isNextOf, producerAfter } from "../producers/producers.ts";
import type { ProducerAhead, ProducerDecision, ProducerTable } from "../producers/producers.ts";
import { refusal } from "../transactions/errors.ts";
import type { TransactionRules, TransactionStep } from "../transactions/rules.ts";
import type { Answers } from "./answers.ts";
import { decide, offsetMismatch } from "./append-rules.ts";
import type { Decision, DecisionRound } from "./append-rules.ts";
import { notAppended } from "./checks.ts";
import type { Comparisons } from "./comparisons.ts";
import { batchIn, OpenParts } from "./open-parts.ts";
import { isSameTarget } from "./proposals.ts";
import type {
  BatchesContent,
  ProducerContent,
  Proposal,
  ProposalQueue,
  TopicContent,
  TransactionContent,
} from "./proposals.ts";
import type { Refusals } from "./refusals.ts";
import { needsLargeEntry } from "./size-rules.ts";
import type { TopicCreators } from "./topic-creators.ts";
import { levelOf, misplacement, TopicRules } from "./topic-rules.ts";
import type { CleanupContent, OlderServers } from "./topic-rules.ts";
import { missedValidation } from "./validation.ts";

/** Creating a topic takes as long as this number of appends, and turns should be short. */
const PROPOSALS_PER_TOPIC = 32;
/** The topics of a stream that are created together, and the share of that time that each then takes. */
const TOPICS_AHEAD_MAX = 127;
const AHEAD_SHARE = 1 / 8;

export interface DeciderDeps {
  readonly log: Pick<ReplicaLog, "control" | "topics">;
  readonly consensus: Pick<Consensus, "append" | "lastIndex" | "nextPlace">;
  /** The table that was passed to the log when it was opened; the log applies each entry to it. */
  readonly producers: ProducerTable;
  readonly olderServers: OlderServers;
  readonly creators: TopicCreators;
  readonly queue: ProposalQueue;
  readonly answers: Answers;
  readonly refusals: Refusals;
  readonly comparisons: Comparisons;
  readonly transactions: TransactionRules;
  readonly observer: Observer;
}

/**
 * Decides pending proposals in turns: which are appended, with which offsets, and in which entries.
 *
 * The log applies an entry to its tables when it receives it. Entries of a turn are passed to it
 * together, or earlier if a decision depends on them.
 */
export class Decider {
  readonly #consensus: DeciderDeps["consensus"];
  readonly #producers: ProducerTable;
  readonly #queue: ProposalQueue;
  readonly #answers: Answers;
  readonly #refusals: Refusals;
  readonly #comparisons: Comparisons;
  readonly #log: DeciderDeps["log"];
  readonly #transactions: TransactionRules;
  readonly #observer: Observer;

  readonly #builder = new BatchBuilder();
  /** The end of the log during a turn, including entries that are not passed to the log yet. */
  #lastIndex = 0;
  #nextOffset = 0;
  /** Entries of this turn that are not passed to the log yet. */
  #entries: NewEntry[] = [];
  /**
   * The producers of those entries, in their future state. For all others, the log's table is
   * current.
   */
  readonly #ahead = new Map<number | string, ProducerAhead>();
  /** Batches for topics that share the next entry. */
  readonly #parts = new OpenParts();
  readonly #topics: TopicRules;
  /** One of those entries changes a topic. */
  #hasTopicChange = false;
  readonly #isDeleted = (topicId: number): boolean =>
    this.#log.topics.withId(topicId) === undefined;
  /** One of those entries creates a producer, which can end other producers. */
  #hasNewProducer = false;
  /**
   * The payloads of all entries of this turn, which the log cannot return yet; the first has index
   * `#firstIndex`.
   */
  #payloads: Uint8Array[] = [];
  #firstIndex = 0;

  constructor(deps: DeciderDeps) {
    this.#log = deps.log;
    this.#consensus = deps.consensus;
    this.#producers = deps.producers;
    this.#queue = deps.queue;
    this.#answers = deps.answers;
    this.#refusals = deps.refusals;
    this.#comparisons = deps.comparisons;
    this.#transactions = deps.transactions;
    this.#observer = deps.observer;
    this.#topics = new TopicRules(deps);
  }

  /**
   * Decides all pending proposals, up to the limits of one round. Throws `UNAVAILABLE` if leadership is ending, and
   * errors of the log.
   */
  decide(round: DecisionRound): void {
    const { lastIndex, nextPlace } = this.#consensus;
    this.#lastIndex = lastIndex;
    this.#firstIndex = lastIndex + 1;
    this.#nextOffset = nextPlace.baseOffset;
    this.#topics.beginTurn(round.term);
    this.#producers.beginTurn(round.appendedAt);
    try {
      this.#decideWaiting(round);
      this.#handOver(round);
    } finally {
      this.#entries = [];
      this.#parts.forget();
      this.#ahead.clear();
      this.#transactions.releaseAll();
      this.#payloads = [];
      this.#hasTopicChange = false;
    }
  }

  #decideWaiting(round: DecisionRound): void {
    let bytes = 0;
    let count = 0;
    while (count < limits.roundProposalsMax) {
      const head = this.#queue.peek();
      if (head === undefined) return;
      if (bytes > 0 && bytes + head.bytes > baseLimits.writeBytesMax) return;
      if (this.#queue.isHeldUp(head)) {
        this.#queue.setAside();
        count += 1;
        continue;
      }
      const created = this.#createMissing(head, round);
      if (created === undefined) return;
      count += created * PROPOSALS_PER_TOPIC;
      const isLarge = head.bytes > baseLimits.recordBytesMax && needsLargeEntry(head.content);
      // An older server can have joined since the proposal was validated.
      const tooEarly = isLarge ? this.#topics.refusalOf(LARGE_RECORDS_LEVEL) : undefined;
      if (isLarge && (tooEarly ?? round.admission) === undefined) {
        if (!this.#handOver(round)) return;
        this.#raiseLevel(LARGE_RECORDS_LEVEL, round);
        if (!this.#handOver(round)) return;
      }
      const partition =
        tooEarly ??
        missedValidation(this.#log.topics, head) ??
        (head.to &&
          this.#topics.partitionFor(
            head.to,
            head.subject,
            round.admission,
            head.stamp !== undefined,
          ));
      if (partition instanceof ProglogError) {
        this.#queue.shift();
        count += 1;
        this.#refuse(head, round, partition, this.#tailIndex);
      } else if (head.content.kind === "transaction") {
        const written = this.#decideTransaction(head, head.content, round);
        if (written === undefined) return;
        bytes += written;
        count += 1;
      } else if (head.isPackable && round.admission === undefined) {
        const packed = this.#appendPacked(round, baseLimits.writeBytesMax - bytes, partition);
        bytes += packed.bytes;
        count += packed.count;
      } else {
        count += 1;
        if (this.#dependsOnEntries(head, partition) && !this.#handOver(round)) return;
        if (head.adoptsProducer && !this.#adoptProducer(head, round, partition)) return;
        const decision = this.#decide(head, round, partition);
        if (decision === undefined) {
          this.#queue.setAside();
          continue;
        }
        this.#queue.shift();
        bytes += head.bytes;
        this.#carryOut(head, round, decision, partition);
      }
    }
  }

  // --- transactions --------------------------------------------------------------------------------

  /**
   * Takes one step for the first proposal, and returns the size of its entry; undefined if the log has
   * failed. The log gets all entries before and after it, so that the markers follow all decided batches,
   * and later batches meet the changed table.
   */
  #decideTransaction(
    proposal: Proposal,
    content: TransactionContent,
    round: DecisionRound,
  ): number | undefined {
    if (!this.#handOver(round)) return undefined;
    const step = this.#stepFor(proposal, content, round);
    if (step instanceof ProglogError) {
      this.#queue.shift();
      this.#refuse(proposal, round, step, this.#lastIndex);
      return 0;
    }
    if (step.kind === "answer") {
      this.#queue.shift();
      content.producer = step.producer;
      this.#answerConfirmed(proposal, round);
      return 0;
    }
    this.#raiseLevel(TRANSACTIONS_LEVEL, round);
    if (step.kind === "append") {
      this.#queue.shift();
      content.producer = step.producer;
      this.#willAppend(proposal, round, this.#nextOffset, 0);
    }
    const ends = step.kind === "append" ? step.ends : "abort";
    if (ends !== undefined) content.ended.push(ends);
    this.#append(ENTRY_TYPE.transaction, round, 0, step.payload);
    return this.#handOver(round) ? step.payload.length : undefined;
  }

  #stepFor(
    { subject }: Proposal,
    { asked }: TransactionContent,
    { term, appendedAt, admission }: DecisionRound,
  ): TransactionStep | ProglogError {
    const tooEarly = asked.kind !== "abort" && this.#topics.refusalOf(TRANSACTIONS_LEVEL);
    if (tooEarly) return tooEarly.retryable ? tooEarly : refusal("older-servers", tooEarly.message);
    const index = this.#lastIndex + (this.#log.control.featureLevel < TRANSACTIONS_LEVEL ? 2 : 1);
    try {
      const step = this.#transactions.decide(asked, subject, { index, term, appendedAt });
      const isNewData = step.kind === "append" && step.ends === undefined;
      return isNewData && admission !== undefined ? notAppended(admission) : step;
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return notAppended(error);
    }
  }

  /**
   * Answers a request that needs no entry. A deposed leader would take the end of a transaction that it
   * does not know for a repetition, so a quorum must confirm this one.
   */
  #answerConfirmed(proposal: Proposal, round: DecisionRound): void {
    this.#answerAtEnd(proposal, round);
    if (round.confirmsRefusals) this.#refusals.add(proposal);
    else this.#answerOrWait(proposal, round);
  }

  /** Decides on the producer and the sequence of a transactional batch. */
  #decideTransactional(
    { content, subject, adoptsProducer }: Proposal,
    stamp: ProducerStamp,
    { committedIndex }: DecisionRound,
    partition: Partition | undefined,
  ): ProducerDecision {
    assert(content.kind === "batch" && content.transaction !== undefined, "it is transactional");
    const { transaction, recordCount } = content;
    const producer = { id: stamp.id, epoch: stamp.epoch - TRANSACTIONAL_EPOCHS };
    const isAhead = this.#ahead.has(aheadKey(stamp, partition));
    let row: TransactionRow;
    try {
      row = this.#transactions.checkBatch({ transaction, producer, subject, partition, isAhead });
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return { kind: "refuse", error };
    }
    assert(partition !== undefined, "the rules refuse `default`");
    if (isAhead) return APPEND;
    // With version 2, each transaction has its own epoch, whose sequences begin with 0.
    const isFirst = transaction.addsPartition && !row.open?.partitions.get(partition)?.records;
    const to = { partition, acceptsAnySequence: adoptsProducer && !isFirst };
    return this.#producers.decideTransactional(stamp, recordCount, committedIndex, row, to);
  }

  // --- topics --------------------------------------------------------------------------------------

  /** The last index of the log after this turn so far. */
  get #tailIndex(): number {
    return this.#lastIndex + (this.#parts.isEmpty ? 0 : 1);
  }

  /**
   * Creates the missing topics of an append that asks for it, and returns the work in topics; undefined if
   * the log has failed. If a topic cannot be created, the append is refused later.
   */
  #createMissing(proposal: Proposal, round: DecisionRound): number | undefined {
    if (this.#hasTopicChange && !this.#handOver(round)) return undefined;
    if (round.admission !== undefined) return 0;
    // The usual append has nothing to create.
    if (proposal.to?.create !== true && proposal.content.kind !== "batches") return 0;
    let count = 0;
    for (const change of this.#topics.missing(proposal)) {
      count += 1;
      this.#appendTopic(change, round);
      if (!this.#handOver(round)) return undefined;
    }
    if (count === 0) return 0;
    // Then the batches for these topics can share an entry.
    for (const change of this.#topics.missingAhead(this.#queue.following(TOPICS_AHEAD_MAX))) {
      count += AHEAD_SHARE;
      this.#appendTopic(change, round);
    }
    return this.#handOver(round) ? count : undefined;
  }

  /** Before the first entry that needs the level, so that older versions refuse the log. */
  #raiseLevel(level: number, round: DecisionRound): void {
    if (this.#log.control.featureLevel >= level) return;
    const payload = new Uint8Array(4);
    putU32(payload, 0, level);
    this.#append(ENTRY_TYPE.featureLevel, round, 0, payload);
  }

  #appendTopic(change: TopicChange, round: DecisionRound): void {
    this.#closeParts(round);
    this.#raiseLevel(levelOf(change, this.#log), round);
    this.#append(ENTRY_TYPE.topic, round, 0, encodeTopicChange(change));
    this.#hasTopicChange = true;
  }

  /** Appends the entry with the open batches for topics. */
  #closeParts(round: DecisionRound): void {
    if (!this.#parts.isEmpty) this.#append(ENTRY_TYPE.topicRecords, round, 0, this.#parts.take());
  }

  /**
   * Whether the decision depends on entries of this turn, through the producer table or the log
   * start. The log updates both when it receives an entry, so those entries are passed to it first.
   * The next batch of a known producer, the usual case, does not need this.
   */
  #dependsOnEntries(
    { content, stamp, subject }: Proposal,
    partition: Partition | undefined,
  ): boolean {
    if (content.kind !== "record" && content.kind !== "batch") return true;
    if (stamp === undefined) return false;
    const ahead = this.#ahead.get(aheadKey(stamp, partition));
    return this.#hasNewProducer || (ahead !== undefined && !isNextOf(ahead, stamp, subject));
  }

  /** Makes the producer of a batch known if Kafka's rule accepts it. Returns false if the log has failed. */
  #adoptProducer(
    { stamp, subject }: Proposal,
    round: DecisionRound,
    partition: Partition | undefined,
  ): boolean {
    const isKnown = stamp === undefined || this.#ahead.has(aheadKey(stamp, partition));
    if (isKnown || round.admission !== undefined) return true;
    if (stamp.epoch >= TRANSACTIONAL_EPOCHS || this.#plainRefusal(stamp) !== undefined) return true;
    const isDefault = partition === undefined;
    const created = this.#producers.adopted(stamp, this.#tailIndex + 1, subject, isDefault);
    if (created === undefined) return true;
    this.#closeParts(round);
    this.#append(ENTRY_TYPE.producerCreated, round, 0, encodeProducerCreated(created));
    return this.#handOver(round);
  }

  /** An idempotent producer from another cluster keeps its id, even if a transactional one gets it later. */
  #plainRefusal({ id }: ProducerStamp): ProglogError | undefined {
    return this.#producers.get(id) === undefined ? this.#transactions.plainRefusal(id) : undefined;
  }

  /**
   * Passes the entries of this turn to the log and to the other replicas. Returns false if the log
   * has failed.
   */
  #handOver(round: DecisionRound): boolean {
    this.#closeParts(round);
    if (this.#entries.length === 0) return true;
    const entries = this.#entries;
    const { lastIndex } = this.#consensus;
    assert(lastIndex + entries.length === this.#lastIndex, "the entries of a turn are consecutive");
    this.#entries = [];
    this.#parts.forget();
    this.#ahead.clear();
    this.#producers.releaseAll();
    this.#transactions.releaseAll();
    this.#hasNewProducer = false;
    this.#hasTopicChange = false;
    return this.#consensus.append(entries);
  }

  /**
   * Packs single records for one partition from the front of the queue into one batch. Returns their
   * size and number.
   */
  #appendPacked(
    round: DecisionRound,
    roundBytesMax: number,
    partition: Partition | undefined,
  ): Pick<Proposal, "bytes" | "count"> {
    const { to, isChecked } = this.#queue.peek() as Proposal;
    const isOpen = partition !== undefined && this.#parts.fits(0, undefined);
    if (!isOpen) this.#closeParts(round);
    const baseOffset =
      partition === undefined ? this.#nextOffset : this.#parts.nextOffset(partition);
    const bytesMax = partition === undefined ? roundBytesMax : limits.topicEntryBytes;
    let bytes = 0;
    let count = 0;
    while (count < limits.roundProposalsMax) {
      const head = this.#queue.peek();
      if (!head?.isPackable || !isSameTarget(head.to, to)) break;
      if (count > 0 && bytes + head.bytes > bytesMax) break;
      if (this.#queue.isHeldUp(head)) break;
      if (head.isChecked !== isChecked) break;
      if (!this.#pack(head, round, baseOffset + count, partition)) break;
      this.#queue.shift();
      this.#willAppend(head, round, baseOffset + count, head.count, partition);
      bytes += head.bytes;
      count += head.count;
    }
    const payload = this.#builder.finish({ baseOffset, leaderEpoch: round.term });
    if (partition === undefined) this.#append(ENTRY_TYPE.records, round, count, payload);
    else this.#parts.add(partition, timed(payload, partition, round));
    return { bytes, count };
  }

  /** Adds the records of a proposal to the open batch, all or none. Returns false if it is full. */
  #pack(
    { content, bytes }: Proposal,
    { term, appendedAt }: DecisionRound,
    baseOffset: number,
    partition: Partition | undefined,
  ): boolean {
    const builder = this.#builder;
    if (content.kind === "record") return builder.addChecked(content.record, appendedAt);
    assert(content.kind === "records", "only single records are packed");
    if (builder.count > 0 && builder.size + bytes > baseLimits.batchBytesMax) return false;
    content.answers = content.records.map((record, at) => {
      const added = builder.addChecked(record, appendedAt);
      assert(added, "the records of a proposal fit into one batch");
      const timestampMs = timeOf(record, appendedAt, partition);
      return answerOf(
        { baseOffset: baseOffset + at, recordCount: 1, term },
        timestampMs,
        false,
        partition,
      );
    });
    return true;
  }

  /** Returns undefined while the records are compared with those of the earlier batch. */
  #decide(
    proposal: Proposal,
    round: DecisionRound,
    partition: Partition | undefined,
  ): Decision | undefined {
    const nextOffset =
      partition === undefined ? this.#nextOffset : this.#parts.nextOffset(partition);
    const tail = { lastIndex: this.#tailIndex, nextOffset };
    const target = partition && {
      partition,
      isDeleted: this.#isDeleted,
      acceptsAnySequence: proposal.adoptsProducer,
    };
    const { content, stamp, subject } = proposal;
    const recordCount = content.kind === "batch" ? content.recordCount : 1;
    const decision = decide(proposal, round, tail, (given) => {
      if (given.epoch >= TRANSACTIONAL_EPOCHS) {
        return this.#decideTransactional(proposal, given, round, partition);
      }
      if (this.#ahead.has(aheadKey(given, partition))) return APPEND;
      const known = this.#producers.decide(
        given,
        recordCount,
        round.committedIndex,
        subject,
        target,
      );
      const error = known.kind === "refuse" ? this.#plainRefusal(given) : undefined;
      return error === undefined ? known : { kind: "refuse", error };
    });
    if (decision.kind === "append" && stamp !== undefined && partition !== undefined) {
      const error =
        misplacement(proposal.to, partition.topic.partitions.length) ??
        this.#producers.reserve(stamp, partition, round.appendedAt);
      if (error !== undefined) return { kind: "refuse", error, waitIndex: tail.lastIndex };
    }
    if (decision.kind !== "repeat" || stamp === undefined) return decision;
    const { batch } = decision;
    const payload = this.#payloads[batch.index - this.#firstIndex];
    const appended = payload && partition ? batchIn(payload, partition, batch) : payload;
    const outcome = this.#comparisons.compare(proposal, batch, appended, partition);
    if (outcome === undefined) return undefined;
    if (outcome === "same") return decision;
    if (outcome !== "other") return { kind: "refuse", error: outcome, waitIndex: 0 };
    const error = this.#producers.otherRecords(stamp, partition);
    return { kind: "refuse", error, waitIndex: this.#lastIndex };
  }

  #carryOut(
    proposal: Proposal,
    round: DecisionRound,
    decision: Decision,
    partition: Partition | undefined,
  ): void {
    switch (decision.kind) {
      case "append":
        this.#noteAhead(proposal, round, partition);
        if (partition === undefined) this.#appendAlone(proposal, round);
        else this.#appendPart(proposal, round, partition);
        break;
      case "repeat":
        this.#answerRepeat(proposal, round, decision.batch, partition);
        break;
      case "refuse":
        this.#refuse(proposal, round, decision.error, decision.waitIndex);
        break;
    }
  }

  /** Notes the producer's state after this batch. */
  #noteAhead(
    { content, stamp, subject }: Proposal,
    { committedIndex }: DecisionRound,
    partition: Partition | undefined,
  ): void {
    if (stamp === undefined) return;
    const count = content.kind === "batch" ? content.recordCount : 1;
    const key = aheadKey(stamp, partition);
    const ahead = this.#ahead.get(key);
    if (stamp.epoch >= TRANSACTIONAL_EPOCHS && ahead === undefined && partition !== undefined) {
      this.#transactions.acceptBatch(stamp.id, partition);
    }
    const unanswered =
      ahead?.unanswered ?? this.#producers.unanswered(stamp, committedIndex, partition);
    this.#ahead.set(key, producerAfter(stamp, count, subject, unanswered));
  }

  /** The batch of a proposal with one record or one batch, as the log stores it. */
  #batchAt(baseOffset: number, { content, stamp }: Proposal, round: DecisionRound): Uint8Array {
    if (content.kind === "batch") {
      stampBatch(content.batch, baseOffset, round.term);
      return content.batch;
    }
    assert(content.kind === "record", "partitions contain records");
    const added = this.#builder.addChecked(content.record, round.appendedAt);
    assert(added, "any valid record fits into an empty batch");
    return this.#builder.finish({ stamp, baseOffset, leaderEpoch: round.term });
  }

  /** Appends a record or a batch to a topic. */
  #appendPart(proposal: Proposal, round: DecisionRound, partition: Partition): void {
    const { content, stamp } = proposal;
    const baseOffset = this.#parts.nextOffset(partition);
    const batch = this.#batchAt(baseOffset, proposal, round);
    if (!this.#parts.fits(batch.length, stamp?.id)) this.#closeParts(round);
    const recordCount = content.kind === "batch" ? content.recordCount : 1;
    this.#willAppend(proposal, round, baseOffset, recordCount, partition);
    this.#parts.add(partition, timed(batch, partition, round), stamp?.id);
  }

  /** Appends all batches in one entry, or refuses all of them. */
  #appendBatches(proposal: Proposal, content: BatchesContent, round: DecisionRound): void {
    const offsets = new Map<Partition, number>();
    const appended: AppendedBatch[] = [];
    const parts: TopicPart[] = [];
    const hasGaps = content.batches.some(({ batch }) => isGapBatch(batch));
    // Older versions would take a gap batch for one whose records were removed.
    const tooEarly = hasGaps ? this.#topics.refusalOf(TRANSACTIONS_LEVEL) : undefined;
    for (const { to, batch, expectedOffset } of content.batches) {
      const partition =
        tooEarly ?? this.#topics.partitionFor(to, proposal.subject, round.admission);
      if (partition instanceof ProglogError) {
        this.#refuse(proposal, round, partition, this.#tailIndex);
        return;
      }
      const baseOffset = offsets.get(partition) ?? partition.nextOffset;
      if (expectedOffset !== undefined && expectedOffset !== baseOffset) {
        const error = offsetMismatch(expectedOffset, baseOffset, to);
        this.#refuse(proposal, round, error, this.#tailIndex);
        return;
      }
      stampBatch(batch, baseOffset, round.term);
      offsets.set(partition, offsetsOf(batch).to);
      const { topicId, partition: number } = partition;
      appended.push({ baseOffset, topicEpoch: topicId });
      parts.push({ topicId, partition: number, batch: timed(batch, partition, round) });
    }
    // Later appends of this turn follow these batches.
    for (const [partition, nextOffset] of offsets) this.#parts.appended(partition, nextOffset);
    content.appended = appended;
    if (hasGaps) this.#raiseLevel(TRANSACTIONS_LEVEL, round);
    this.#willAppend(proposal, round, 0, 0);
    this.#append(ENTRY_TYPE.topicRecords, round, 0, encodeParts(parts));
  }

  /** Appends the change of a topic, a removal, or an entry of compaction. */
  #change(proposal: Proposal, content: TopicContent | CleanupContent, round: DecisionRound): void {
    try {
      if (content.kind === "topic") {
        const change = this.#topics.plan(content.request);
        if (change !== undefined) this.#appendTopic(change, round);
      } else {
        const { level, type, payload } = this.#topics.cleanupEntry(content, round);
        this.#raiseLevel(level, round);
        this.#append(type, round, 0, payload);
      }
      this.#answerAtEnd(proposal, round);
      this.#answerOrWait(proposal, round);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      this.#refuse(proposal, round, error, this.#lastIndex);
    }
  }

  /** Gives a proposal without records its answer, which waits for all entries so far. */
  #answerAtEnd(proposal: Proposal, { term, appendedAt }: DecisionRound): void {
    const place = { baseOffset: this.#nextOffset, recordCount: 0, term };
    proposal.answer = answerOf(place, appendedAt, false, undefined);
    proposal.waitIndex = this.#lastIndex;
  }

  #appendAlone(proposal: Proposal, round: DecisionRound): void {
    this.#closeParts(round);
    const { content } = proposal;
    assert(content.kind !== "records", "records without conditions are packed or refused");
    assert(content.kind !== "transaction", "transactions have rules of their own");
    const baseOffset = this.#nextOffset;
    switch (content.kind) {
      case "batches":
        this.#appendBatches(proposal, content, round);
        break;
      case "topic":
      case "removal":
      case "compaction":
        this.#change(proposal, content, round);
        break;
      case "record":
      case "batch": {
        const count = content.kind === "batch" ? content.recordCount : 1;
        this.#willAppend(proposal, round, baseOffset, count);
        this.#append(ENTRY_TYPE.records, round, count, this.#batchAt(baseOffset, proposal, round));
        break;
      }
      case "producer":
        this.#willAppend(proposal, round, baseOffset, 0);
        this.#appendProducer(content, round, proposal.subject);
        break;
      case "logStart":
        this.#willAppend(proposal, round, baseOffset, 0);
        this.#append(ENTRY_TYPE.logStart, round, 0, encodeLogStart(content.plan()));
        break;
    }
  }

  #appendProducer(
    content: ProducerContent,
    round: DecisionRound,
    subject: string | undefined,
  ): void {
    const index = this.#lastIndex + 1;
    const created = this.#producers.nextIdentity(content.name, index, subject);
    this.#append(ENTRY_TYPE.producerCreated, round, 0, encodeProducerCreated(created));
    const id = created.id === 0 ? index : created.id;
    content.identity = { id, epoch: created.epoch };
    this.#hasNewProducer = true;
  }

  /**
   * Registers the proposal before its entry is passed to the log, so that a log failure can be
   * reported to its caller.
   */
  #willAppend(
    proposal: Proposal,
    round: DecisionRound,
    baseOffset: number,
    recordCount: number,
    partition?: Partition,
  ): void {
    const { term, appendedAt } = round;
    const timestampMs = timeOf(recordOf(proposal), appendedAt, partition);
    proposal.answer = answerOf({ baseOffset, recordCount, term }, timestampMs, false, partition);
    proposal.waitIndex = this.#lastIndex + 1;
    this.#answers.add(proposal);
  }

  #append(
    type: EntryType,
    { appendedAt }: DecisionRound,
    recordCount: number,
    payload: Uint8Array,
  ): void {
    const baseOffset = this.#nextOffset;
    this.#entries.push({ type, baseOffset, appendedAt, recordCount, payload });
    this.#payloads.push(payload);
    this.#lastIndex += 1;
    this.#nextOffset += recordCount;
  }

  #answerRepeat(
    proposal: Proposal,
    round: DecisionRound,
    batch: ProducerBatch,
    partition: Partition | undefined,
  ): void {
    const timestampMs = timeOf(recordOf(proposal), batch.appendedAt, partition);
    proposal.answer = answerOf(batch, timestampMs, true, partition);
    proposal.waitIndex = batch.index;
    this.#answerOrWait(proposal, round);
  }

  #refuse(proposal: Proposal, round: DecisionRound, error: ProglogError, waitIndex: number): void {
    const { content, subject } = proposal;
    const isCreation = content.kind === "topic" && content.request.kind === "create";
    reported(this.#observer, error, isCreation ? content.request.creator : subject);
    proposal.refuse(error, waitIndex);
    if (waitIndex > 0 && round.confirmsRefusals) this.#refusals.add(proposal);
    else this.#answerOrWait(proposal, round);
  }

  #answerOrWait(proposal: Proposal, round: DecisionRound): void {
    if (proposal.waitIndex <= round.committedIndex) this.#queue.settle(proposal);
    else this.#answers.add(proposal);
  }
}

function answerOf(
  { baseOffset, recordCount, term }: Pick<AppendAnswer, "baseOffset" | "recordCount" | "term">,
  timestampMs: number,
  duplicate: boolean,
  partition: Partition | undefined,
): AppendAnswer {
  return partition === undefined
    ? { baseOffset, recordCount, term, timestampMs, duplicate }
    : { baseOffset, recordCount, term, timestampMs, duplicate, topicEpoch: partition.topicId };
}

/** The batch, changed in place if its topic wants the time of the append. */
function timed(batch: Uint8Array, { topic }: Partition, { appendedAt }: DecisionRound): Uint8Array {
  if (hasAppendTimes(topic.settings) && !isGapBatch(batch)) stampAppendTime(batch, appendedAt);
  return batch;
}

/** The timestamp of a single record in the log. The records of a batch have their own. */
function timeOf(
  record: RecordInput | undefined,
  appendedAt: number,
  partition?: Partition,
): number {
  if (partition !== undefined && hasAppendTimes(partition.topic.settings)) return appendedAt;
  return record?.timestampMs || appendedAt;
}

function recordOf({ content }: Proposal): RecordInput | undefined {
  return content.kind === "record" ? content.record : undefined;
}
