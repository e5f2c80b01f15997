import type { ConsumerHeartbeatReply, GroupReply, JoinReply } from "./action.ts";
import type { GroupContext } from "./context.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { GroupRequest } from "./event.ts";
import type { Member } from "./members.ts";
import { NO_BYTES } from "./stored.ts";

/**
 * `NULL_PROTOCOL_SINCE` is the first JoinGroup version whose response may have a null protocol name.
 * `SKIP_ASSIGNMENT_SINCE` is the first version whose response has the `skipAssignment` field.
 */
const NULL_PROTOCOL_SINCE = 7;
const SKIP_ASSIGNMENT_SINCE = 9;

export function joinError(errorCode: number, version: number, memberId: string): JoinReply {
  return {
    kind: "join",
    errorCode,
    generationId: -1,
    protocolType: null,
    protocolName: version >= NULL_PROTOCOL_SINCE ? null : "",
    leader: "",
    skipAssignment: false,
    memberId,
    members: [],
  };
}

/** The successful JoinGroup response for the current generation. Only the group leader gets the member list. */
export function joined(group: GroupContext, member: Member): JoinReply {
  return {
    kind: "join",
    errorCode: GROUP_ERROR.none,
    generationId: group.generation,
    protocolType: group.protocolType,
    protocolName: group.protocol,
    leader: group.leader,
    skipAssignment: false,
    memberId: member.id,
    members: group.leader === member.id ? subscriptions(group) : [],
  };
}

/**
 * The JoinGroup response for a static member that has restarted without causing a rebalance. If it is the group leader,
 * `skipAssignment` tells it not to compute a new assignment (KIP-814). Older JoinGroup versions lack that field, so the
 * response names the member's previous id as the leader, which makes the client act as a follower.
 */
export function rejoined(
  group: GroupContext,
  member: Member,
  previousId: string,
  version: number,
): JoinReply {
  const reply = joined(group, member);
  if (group.leader !== member.id) return reply;
  return version >= SKIP_ASSIGNMENT_SINCE
    ? { ...reply, skipAssignment: true }
    : { ...reply, leader: previousId, members: [] };
}

/** If the member has a JoinGroup or SyncGroup request that is waiting for its response, fails it with `errorCode`. */
export function rejectParked(group: GroupContext, member: Member, errorCode: number): void {
  const parked = group.release(member);
  if (parked === undefined) return;
  const { request } = parked;
  if (parked.kind === "sync") group.reply(request, syncError(errorCode));
  else group.reply(request, joinError(errorCode, parked.version, member.id));
}

export function syncError(errorCode: number): GroupReply {
  return {
    kind: "sync",
    errorCode,
    protocolType: null,
    protocolName: null,
    assignment: NO_BYTES,
  };
}

export function synced(group: GroupContext, member: Member): GroupReply {
  return {
    kind: "sync",
    errorCode: GROUP_ERROR.none,
    protocolType: group.protocolType,
    protocolName: group.protocol,
    assignment: member.assignment,
  };
}

export function consumerError(
  errorCode: number,
  errorMessage: string | null = null,
): ConsumerHeartbeatReply {
  return {
    kind: "consumerHeartbeat",
    errorCode,
    errorMessage,
    memberId: null,
    memberEpoch: 0,
    heartbeatIntervalMs: 0,
    assignment: null,
  };
}

/** Builds a reply that fails the whole request with `errorCode`. */
export function rejectionOf(event: GroupRequest, errorCode: number): GroupReply {
  switch (event.kind) {
    case "join":
      return joinError(errorCode, event.version, event.memberId);
    case "sync":
      return syncError(errorCode);
    case "consumerHeartbeat":
      return consumerError(errorCode);
    case "leave":
      return { kind: "leave", errorCode, members: [] };
    case "commit":
      return { kind: "commit", errorCodes: event.offsets.map(() => errorCode) };
    case "deleteOffsets":
      return { kind: "deleteOffsets", errorCode, errorCodes: [] };
    case "heartbeat":
    case "delete":
      return { kind: event.kind, errorCode };
  }
}

/** Builds the reply to OffsetCommit or OffsetDelete from per-partition error codes. */
export function offsetsReply(
  kind: "commit" | "deleteOffsets",
  errorCodes: readonly number[],
): GroupReply {
  return kind === "commit" ? { kind, errorCodes } : { kind, errorCode: 0, errorCodes };
}

function subscriptions(group: GroupContext): JoinReply["members"] {
  return Array.from(group.members, (member) => ({
    memberId: member.id,
    groupInstanceId: member.instanceId,
    metadata: subscriptionOf(group, member),
  }));
}

/** The bytes that a member sent for the chosen protocol. */
export function subscriptionOf({ protocol }: GroupContext, { protocols }: Member): Uint8Array {
  return protocols.find(({ name }) => name === protocol)?.metadata ?? NO_BYTES;
}
