import type { GroupContext } from "./context.ts";
import { PHASE } from "./context.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { HeartbeatEvent, SyncEvent } from "./event.ts";
import type { Member } from "./members.ts";
import { dropAssignments, rebalance } from "./rebalance.ts";
import { rejectParked, syncError, synced } from "./replies.ts";
import { NO_BYTES } from "./stored.ts";
import { storeGroup } from "./storing.ts";

/** Handles a Heartbeat. While a rebalance is being prepared, responds with an error that makes the member rejoin. */
export function heartbeat(group: GroupContext, event: HeartbeatEvent): void {
  const member = senderOf(group, event);
  const rejection = typeof member === "number" ? member : GROUP_ERROR.none;
  if (typeof member !== "number") group.renew(member);
  const isPreparing = group.state === "preparing" && rejection === GROUP_ERROR.none;
  const errorCode = isPreparing ? GROUP_ERROR.rebalanceInProgress : rejection;
  group.reply(event.request, { kind: "heartbeat", errorCode });
}

/** SyncGroup. */
export function sync(group: GroupContext, event: SyncEvent): void {
  const { request } = event;
  const member = senderOf(group, event);
  if (typeof member === "number") {
    group.reply(request, syncError(member));
  } else if (isOtherProtocol(group, event)) {
    group.reply(request, syncError(GROUP_ERROR.inconsistentProtocol));
  } else if (group.state === "completing") {
    rejectParked(group, member, GROUP_ERROR.unknownMember);
    member.mustSync = false;
    group.park(member, { kind: "sync", request });
    if (member.id === group.leader) assign(group, event);
  } else {
    const isPreparing = group.state === "preparing";
    if (!isPreparing) member.mustSync = false;
    const error = syncError(GROUP_ERROR.rebalanceInProgress);
    group.reply(request, isPreparing ? error : synced(group, member));
    group.renew(member);
  }
}

/**
 * Called when the append of a generation's assignments has committed or failed. On success, responds to the waiting
 * SyncGroup requests. On failure, starts another rebalance.
 */
export function endAssignment(
  group: GroupContext,
  token: number,
  assignments: ReadonlyMap<string, Uint8Array>,
  isCommitted: boolean,
): void {
  // If another rebalance has started since the append, these assignments are obsolete. The SyncGroup requests that
  // waited for them were already rejected when that rebalance started.
  if (group.assigning !== token) return;
  if (!isCommitted) {
    dropAssignments(group, GROUP_ERROR.notCoordinator);
    rebalance(group);
    return;
  }
  group.assigning = undefined;
  group.state = "stable";
  let isComplete = true;
  for (const member of group.members) {
    if (member.mustSync) isComplete = false;
    member.assignment = assignments.get(member.id) ?? NO_BYTES;
    const parked = group.release(member);
    if (parked !== undefined) group.reply(parked.request, synced(group, member));
    group.renew(member);
  }
  // Cancel the timeout of the sync phase only after every member has sent its SyncGroup request.
  if (isComplete) group.deadlines.delete(PHASE);
}

function assign(group: GroupContext, event: SyncEvent): void {
  // The assignments are already being stored: the group leader retries its request if the response is late.
  if (group.assigning !== undefined) return;
  const assignments = new Map(event.assignments.map((each) => [each.memberId, each.assignment]));
  group.assigning = storeGroup(group, { kind: "assignment", assignments }, assignments);
  if (group.assigning !== undefined) return;
  // The assignments are too large. Retrying cannot help, so return an error that clients do not retry.
  dropAssignments(group, GROUP_ERROR.unknown);
  rebalance(group);
}

/** Returns the member that sent the request, or an error code if it is unknown, fenced or in another generation. */
function senderOf(group: GroupContext, event: HeartbeatEvent | SyncEvent): Member | number {
  const member = group.senderOf(event);
  if (typeof member === "number") return member;
  return event.generationId === group.generation ? member : GROUP_ERROR.illegalGeneration;
}

function isOtherProtocol(group: GroupContext, event: SyncEvent): boolean {
  const { protocolType, protocolName } = event;
  const isOtherType = protocolType !== null && protocolType !== group.protocolType;
  return isOtherType || (protocolName !== null && protocolName !== group.protocol);
}
