/** Decides from the member id and epoch whether a request is accepted or fenced. */
import { GROUP_ERROR } from "../error-codes.ts";
import type { CommitEvent, Sender } from "../event.ts";
import type { ModernGroup, ModernMember } from "./group.ts";
import { keyOf } from "./partitions.ts";

/** The first versions of OffsetCommit and TxnOffsetCommit that can return the STALE_MEMBER_EPOCH error. */
const STALE_SINCE = 9;
const TRANSACTIONAL_STALE_SINCE = 6;

/** Returns the member that sent the request, or an error code if the member is unknown or fenced. */
export function senderIn(
  { members, instances }: ModernGroup,
  { memberId, instanceId }: Sender,
): ModernMember | number {
  const member = instanceId === null ? members.get(memberId) : instances.get(instanceId);
  if (member === undefined) return GROUP_ERROR.unknownMember;
  return member.id === memberId ? member : GROUP_ERROR.fencedInstance;
}

/** Whether the client could still be using `epoch`, given that responses with newer epochs may have been lost. */
export function isRecent(member: ModernMember, epoch: number): boolean {
  return epoch >= member.previousEpoch && epoch <= member.epoch;
}

/**
 * Whether a heartbeat may be stale and must be rejected. Also updates the member's `connections`.
 *
 * If a client gives up on a heartbeat and reconnects, that heartbeat can still arrive after newer ones. It does not
 * list the partitions that the member has received since, so it could be mistaken for confirming their revocation. A
 * heartbeat on an older connection is therefore accepted only when the client retries it on that same connection.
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
 * Validates the member id and epoch of an offset commit. Returns an error code, or undefined if they are accepted.
 *
 * An offset commit can race with the heartbeat that raises the member's epoch, and rejecting it would abort the
 * client's transaction. So an older epoch is accepted if the member has owned all partitions in the request since that
 * epoch.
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

/** Validates the member id and epoch of an OffsetFetch. Returns the error code, which is `none` if they are valid. */
export function fetchErrorOf(modern: ModernGroup, memberId: string, epoch: number): number {
  const member = modern.members.get(memberId);
  if (member === undefined) return GROUP_ERROR.unknownMember;
  return isRecent(member, epoch) ? GROUP_ERROR.none : GROUP_ERROR.staleMemberEpoch;
}
