/** Decides from the member id and epoch whether a request is accepted or fenced. */
import { GROUP_ERROR } from "../error-codes.ts";
import type { CommitEvent, Sender } from "../event.ts";
import type { ModernGroup, ModernMember } from "./group.ts";
import { keyOf } from "./partitions.ts";

/** The first versions of OffsetCommit and TxnOffsetCommit with `staleMemberEpoch`. */
const STALE_SINCE = 9;
const TRANSACTIONAL_STALE_SINCE = 6;

/** The member that sent a request, or the error for the request. */
export function senderIn(
  { members, instances }: ModernGroup,
  { memberId, instanceId }: Sender,
): ModernMember | number {
  const member = instanceId === null ? members.get(memberId) : instances.get(instanceId);
  if (member === undefined) return GROUP_ERROR.unknownMember;
  return member.id === memberId ? member : GROUP_ERROR.fencedInstance;
}

/** Whether `epoch` could be the last epoch that the member has received. */
export function isRecent(member: ModernMember, epoch: number): boolean {
  return epoch >= member.previousEpoch && epoch <= member.epoch;
}

/**
 * A heartbeat that the client has abandoned can arrive after later ones. It would confirm the revocation of partitions
 * that the member has received since. So a heartbeat from an older connection counts only if the client retries it on
 * that connection. This function also records the connection.
 */
export function mayBeDelayed({ connections }: ModernMember, connection = 0): boolean {
  const isSuspected = connection < connections.last && connection !== connections.suspected;
  Object.assign(
    connections,
    isSuspected ? { suspected: connection } : { last: connection, suspected: 0 },
  );
  return isSuspected;
}

/**
 * A commit can race with the heartbeat that raises the epoch. Rejecting it would abort a transaction, so an older epoch
 * is enough for partitions that the member has held since then.
 */
export function rejectionOfMemberCommit(
  modern: ModernGroup,
  event: CommitEvent,
): number | undefined {
  const { generationId: epoch, version, isTransactional = false } = event;
  const member = modern.members.get(event.memberId);
  if (member === undefined) return GROUP_ERROR.unknownMember;
  if (!isTransactional && version < STALE_SINCE) return GROUP_ERROR.unsupportedVersion;
  if (epoch === member.epoch) return undefined;
  const isHeld = event.offsets.every(({ topicId, partition }) => {
    if (topicId === undefined) return true;
    const key = keyOf(topicId, partition);
    return (member.assigned.get(key) ?? member.revoking.get(key) ?? Infinity) <= epoch;
  });
  if (isHeld && epoch < member.epoch) return undefined;
  return isTransactional && version < TRANSACTIONAL_STALE_SINCE
    ? GROUP_ERROR.illegalGeneration
    : GROUP_ERROR.staleMemberEpoch;
}

/** The error code for OffsetFetch. */
export function fetchErrorOf(modern: ModernGroup, memberId: string, epoch: number): number {
  const member = modern.members.get(memberId);
  if (member === undefined) return GROUP_ERROR.unknownMember;
  return isRecent(member, epoch) ? GROUP_ERROR.none : GROUP_ERROR.staleMemberEpoch;
}
