import { textFieldBytes } from "#base";
import type { GroupContext, WaitingOffsets } from "./context.ts";
import { encodeOffsetsEntry, ownerChange, removalOf } from "./entry-codec.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type {
  CommitEvent,
  CommittedPartition,
  DeleteOffsetsEvent,
  NamedPartition,
} from "./event.ts";
import * as limits from "./limits.ts";
import { rejectionOfMemberCommit } from "./modern/fencing.ts";
import { offsetsReply, subscriptionOf } from "./replies.ts";
import type { OffsetChange } from "./stored.ts";
import { CONSUMER, topicsIn } from "./subscription.ts";

/** The size of an encoded offset change, excluding its metadata. */
const CHANGE_BYTES = 24;
/**
 * The first versions of OffsetCommit and TxnOffsetCommit that return GROUP_ID_NOT_FOUND for an unknown group. Earlier
 * versions return ILLEGAL_GENERATION.
 */
const NOT_FOUND_SINCE = 9;
const TRANSACTIONAL_NOT_FOUND_SINCE = 6;

/** OffsetCommit. Partitions of unknown topics are rejected, and the others are stored. */
export function commit(group: GroupContext, event: CommitEvent): void {
  const rejection = rejectionOfCommit(group, event);
  const errorCodes = event.offsets.map((offset) => {
    // An unknown topic takes precedence over an error that concerns the whole group.
    if (offset.topicId === undefined) return GROUP_ERROR.unknownTopicOrPartition;
    return rejection ?? rejectionOfOffset(offset);
  });
  const changes = accepted(event.offsets, errorCodes).map(changeOf);
  const waiting: WaitingOffsets = { kind: "commit", request: event.request, errorCodes };
  const { table, shares } = group.host;
  const growth = table.growthBy(group.id, changes);
  if (
    !shares.admits(group, "offsets", growth) ||
    !shares.admitsSize(group, sizeOf(changes), limits.groupEntryBytesMax)
  ) {
    rejectOffsets(group, waiting, GROUP_ERROR.invalidCommitSize);
  } else if (event.isTransactional === true && changes.length > 0) {
    group.reply(event.request, { kind: "commit", errorCodes, entry: entryOf(group, changes) });
  } else {
    store(group, changes, waiting, growth);
  }
}

/**
 * Encodes a transaction's consumer offsets as an entry, to be appended when the transaction commits. The entry does not
 * count against the group owner's share until then, so the owner can end up over its share. The excess is bounded,
 * because the number of open transactions is limited.
 */
function entryOf({ id, owner }: GroupContext, changes: readonly OffsetChange[]): Uint8Array {
  // Include the owner, because this entry may create the group when the transaction commits: the group may be new, or
  // may have been deleted or expired by then.
  const all = owner === "" ? changes : [ownerChange(owner), ...changes];
  return encodeOffsetsEntry(id, all);
}

/**
 * Handles OffsetDelete. A topic's offsets cannot be deleted while a member subscribes to the topic, because that member
 * would commit them again.
 */
export function deleteOffsets(group: GroupContext, event: DeleteOffsetsEvent): void {
  const { request, partitions } = event;
  const subscribed = subscribedIn(group);
  const errorCodes = partitions.map(({ topicId, topic }) => {
    if (topicId === undefined) return GROUP_ERROR.unknownTopicOrPartition;
    return (subscribed?.has(topic) ?? true) ? GROUP_ERROR.subscribedToTopic : GROUP_ERROR.none;
  });
  const changes = accepted(partitions, errorCodes).map(removalOf);
  store(group, changes, { kind: "deleteOffsets", request, errorCodes }, 0);
}

/** Appends all queued offset changes as one entry. Batching matters because some clients commit after every record. */
export function flushOffsets(group: GroupContext): void {
  const { changes, requests } = group.waiting;
  if (requests.length === 0) return;
  const payload = encodeOffsetsEntry(group.id, [...changes.values()]);
  group.waiting.changes = new Map();
  group.waiting.requests = [];
  group.waiting.bytes = 0;
  group.append(payload, { kind: "offsets", waiting: requests });
}

/**
 * Called when the append of an offsets entry has committed or failed. Responds to the requests that the entry covered,
 * and appends the offset changes that were queued while it was in flight.
 */
export function endOffsets(
  group: GroupContext,
  requests: readonly WaitingOffsets[],
  isCommitted: boolean,
): void {
  for (const waiting of requests) {
    if (isCommitted) group.reply(waiting.request, offsetsReply(waiting.kind, waiting.errorCodes));
    else rejectOffsets(group, waiting, GROUP_ERROR.notCoordinator);
  }
  if (!group.isAppending("offsets")) flushOffsets(group);
}

/** Responds with `errorCode` for every partition that has no error yet. */
export function rejectOffsets(
  group: GroupContext,
  waiting: WaitingOffsets,
  errorCode: number,
): void {
  const errorCodes = waiting.errorCodes.map((code) => (code === 0 ? errorCode : code));
  group.reply(waiting.request, offsetsReply(waiting.kind, errorCodes));
}

function rejectionOfCommit(group: GroupContext, event: CommitEvent): number | undefined {
  const isMember = event.generationId >= 0;
  if (!isMember && !group.hasMembers) return undefined;
  const { isTransactional = false } = event;
  // TxnOffsetCommit has no member id or generation before version 3, so such a request skips the membership checks.
  if (isTransactional && !isMember && event.memberId === "" && event.instanceId === null) {
    return undefined;
  }
  if (!group.isKnown) {
    const since = isTransactional ? TRANSACTIONAL_NOT_FOUND_SINCE : NOT_FOUND_SINCE;
    return event.version >= since ? GROUP_ERROR.groupNotFound : GROUP_ERROR.illegalGeneration;
  }
  if (group.modern !== undefined) return rejectionOfMemberCommit(group.modern, event);
  const sender = group.senderOf(event);
  if (typeof sender === "number") return sender;
  if (!isMember && !isTransactional) return GROUP_ERROR.unknownMember;
  if (event.generationId !== group.generation) return GROUP_ERROR.illegalGeneration;
  // Accept a transactional commit during a rebalance, because the Java producer cannot recover from
  // `rebalanceInProgress`.
  if (isTransactional) return undefined;
  group.renew(sender);
  // Accept offset commits in the first phase of a rebalance (`preparing`), because members commit their offsets just
  // before they give up their partitions and rejoin.
  return group.state === "completing" ? GROUP_ERROR.rebalanceInProgress : undefined;
}

function rejectionOfOffset({ metadata }: CommittedPartition): number {
  const bytes = metadata === null ? 0 : textFieldBytes(metadata) - textFieldBytes("");
  return bytes > limits.groupOffsetTextBytesMax ? GROUP_ERROR.offsetTextTooLarge : GROUP_ERROR.none;
}

function accepted<P extends NamedPartition>(
  partitions: readonly P[],
  errorCodes: readonly number[],
): (P & { readonly topicId: number })[] {
  return partitions.flatMap((each, at) => {
    const { topicId } = each;
    return topicId === undefined || errorCodes[at] !== 0 ? [] : [{ ...each, topicId }];
  });
}

function changeOf(committed: CommittedPartition & { readonly topicId: number }): OffsetChange {
  const { topicId, partition, offset, leaderEpoch, metadata } = committed;
  return { topicId, partition, offset, leaderEpoch, metadata: metadata ?? "" };
}

function store(
  group: GroupContext,
  changes: readonly OffsetChange[],
  waiting: WaitingOffsets,
  growth: number,
): void {
  if (changes.length === 0) {
    group.reply(waiting.request, offsetsReply(waiting.kind, waiting.errorCodes));
    return;
  }
  group.isKnown = true;
  const bytes = sizeOf(changes);
  if (group.waiting.bytes + bytes > limits.groupEntryBytesMax) flushOffsets(group);
  if (growth > 0) {
    group.reserve(growth);
    const topicIds = changes.map(({ topicId }) => topicId);
    group.comingTopicIds = [...new Set([...group.comingTopicIds, ...topicIds])];
  }
  for (const change of changes) {
    group.waiting.changes.set(`${change.topicId}/${change.partition}`, change);
  }
  group.waiting.requests.push(waiting);
  group.waiting.bytes += bytes;
  if (!group.isAppending("offsets")) flushOffsets(group);
}

function sizeOf(changes: readonly OffsetChange[]): number {
  let bytes = 0;
  for (const { offset, metadata } of changes) {
    bytes += CHANGE_BYTES + textFieldBytes(metadata ?? "");
    // A negative offset is stored with an extra removal before it (see `NEGATIVE_TOPIC_IDS`).
    if (offset < 0) bytes += CHANGE_BYTES + textFieldBytes("");
  }
  return bytes;
}

/** Returns the topics that the group's members subscribe to, or undefined if any subscription cannot be parsed. */
function subscribedIn(group: GroupContext): ReadonlySet<string> | undefined {
  const subscribed = new Set(group.modern?.subscribers.topics);
  for (const member of group.members) {
    const topics =
      group.protocolType === CONSUMER ? topicsIn(subscriptionOf(group, member)) : undefined;
    if (topics === undefined) return undefined;
    for (const topic of topics) subscribed.add(topic);
  }
  return subscribed;
}
