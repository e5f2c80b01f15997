import { CONSUMERS_TOPIC, GROUPS_TOPIC, isDerivedName, ProglogError } from "#base";
import type { TopicPartition } from "#base";
import type { ProducerBatch } from "../producers/codec.ts";
import type { ProducerDecision } from "../producers/producers.ts";
import { needsSpace } from "./compaction-rules.ts";
import type { Content, Proposal } from "./proposals.ts";

/** The inputs shared by all proposals in one decision round, which is one synchronous run of `Decider.decide`. */
export interface DecisionRound {
  readonly term: number;
  readonly committedIndex: number;
  /** The timestamp for the new entries, in milliseconds since 1970. Never earlier than that of the previous entry. */
  readonly appendedAt: number;
  /** The reason to reject new data: a voter's disk is nearly full. Undefined if there is none. */
  readonly admission: ProglogError | undefined;
  /** Whether consumer groups may store their progress even while a nearly full disk blocks new data. See `isExempt`. */
  readonly admitsProgress?: boolean;
  /**
   * Whether a rejection must wait until a quorum has confirmed that this replica is still the leader. A deposed leader
   * could otherwise reject an append based on an outdated log.
   */
  readonly confirmsRejections: boolean;
}

/** The end of the log, including uncommitted entries. */
export interface Tail {
  readonly lastIndex: number;
  readonly nextOffset: number;
}

export type Decision =
  | { readonly kind: "append" }
  /**
   * The append is a retry: the log already has a batch with the same producer id, epoch and sequence. If the records
   * are equal too, the append is acknowledged with that batch's offset.
   */
  | { readonly kind: "repeat"; readonly batch: ProducerBatch }
  /** The rejection is sent after the entry at `waitIndex` is committed, because the decision depends on that entry. */
  | { readonly kind: "refuse"; readonly error: ProglogError; readonly waitIndex: number };

const APPEND: Decision = { kind: "append" };

/**
 * Decides whether a proposal is appended, acknowledged as a duplicate, or rejected.
 *
 * The duplicate check must come before the checks for disk space and the expected offset. A duplicate needs no space,
 * and its expected offset no longer matches because the first attempt was appended. In the opposite order, the retry of
 * a successful append would be rejected.
 */
export function decide(
  proposal: Proposal,
  round: DecisionRound,
  { lastIndex, nextOffset }: Tail,
  decideStamp: () => ProducerDecision,
): Decision {
  const { content, stamp, expectedOffset, stream } = proposal;
  if (stream?.failed !== undefined) {
    return { kind: "refuse", error: followsFailure(stream.failed), waitIndex: 0 };
  }
  if (stamp !== undefined) {
    const known = decideStamp();
    if (known.kind === "duplicate") return { kind: "repeat", batch: known.batch };
    if (known.kind === "refuse") {
      return { kind: "refuse", error: known.error, waitIndex: lastIndex };
    }
  }
  if (round.admission !== undefined && isNewData(content) && !isExempt(proposal, round)) {
    return { kind: "refuse", error: round.admission, waitIndex: 0 };
  }
  if (expectedOffset !== undefined && expectedOffset !== nextOffset) {
    const error = offsetMismatch(expectedOffset, nextOffset);
    return { kind: "refuse", error, waitIndex: lastIndex };
  }
  return APPEND;
}

/** Whether a proposal may be appended although a disk is nearly full, because it stores consumer group progress. */
export function isExempt(
  { content, to, subject }: Proposal,
  { admitsProgress }: DecisionRound,
): boolean {
  if (admitsProgress !== true || subject !== undefined) return false;
  // Also allow the server to create a dead-letter topic. A group cannot finish a permanently failed record until its
  // dead letter is stored.
  if (content.kind === "topic") {
    return content.request.isOfServer === true && isDerivedName(content.request.name);
  }
  const topic = (content.kind === "batches" ? content.batches[0]?.to : to)?.topic;
  return topic === CONSUMERS_TOPIC || topic === GROUPS_TOPIC;
}

/** False for changes that free space. They may use the disk reserve, because a full disk would otherwise stay full. */
function isNewData(content: Content): boolean {
  // A topic update may lower the retention and so free space. Clients send that change together with the topic's other
  // settings and its partition count, so every update is allowed. Only a creation counts as new data.
  if (content.kind === "topic") return content.request.kind === "create";
  if (content.kind === "compaction") return needsSpace(content);
  return content.kind !== "logStart" && content.kind !== "removal" && content.kind !== "level";
}

export function offsetMismatch(expected: number, next: number, to?: TopicPartition): ProglogError {
  const where = to === undefined ? "" : ` of partition ${to.partition} of "${to.topic}"`;
  const which = to && { topic: to.topic, partition: String(to.partition) };
  return new ProglogError(
    "OFFSET_MISMATCH",
    `the next offset${where} is ${next}, but the append expected ${expected}`,
    { details: { expected: String(expected), next: String(next), ...which }, notAppended: true },
  );
}

/** An append after a failed one on the same stream gets the same error, marked as not appended. */
function followsFailure({ code, message, details }: ProglogError): ProglogError {
  return new ProglogError(code, message, { details, notAppended: true });
}
