import { assert } from "#base";
import { type GroupContext, PHASE, RESUME } from "./context.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { LeaveEvent, Sender } from "./event.ts";
import * as limits from "./limits.ts";
import { dismiss, endSession } from "./modern/sessions.ts";
import { replyAfter } from "./modern/storing.ts";
import { completeIfJoined, endPhase, rebalance, removeMember } from "./rebalance.ts";
import { storeGroup } from "./storing.ts";

/** The first LeaveGroup version in which one request can remove several members. */
const SEVERAL_SINCE = 3;

/** LeaveGroup. Several members that leave together cause one rebalance. */
export function leave(group: GroupContext, event: LeaveEvent): void {
  const sizeBefore = group.members.size;
  const members = event.members.map((sender) => ({
    memberId: sender.memberId,
    groupInstanceId: sender.instanceId,
    errorCode: leaveOne(group, sender),
  }));
  const isSingle = event.version < SEVERAL_SINCE;
  replyAfter(group, group.modern?.journal.last ?? 0, event.request, {
    kind: "leave",
    errorCode: isSingle ? (members[0]?.errorCode ?? GROUP_ERROR.none) : GROUP_ERROR.none,
    members: isSingle ? [] : members,
  });
  if (group.members.size < sizeBefore) rebalance(group);
  else completeIfJoined(group);
}

function leaveOne(group: GroupContext, sender: Sender): number {
  if (group.dropPending(sender.memberId)) return GROUP_ERROR.none;
  if (group.modern !== undefined) return dismiss(group, group.modern, sender);
  const { instanceId } = sender;
  const isRemoval = sender.memberId === "" && instanceId !== null;
  const memberId = isRemoval ? (group.members.idOf(instanceId) ?? "") : sender.memberId;
  const member = group.senderOf({ memberId, instanceId });
  if (typeof member === "number") return member;
  removeMember(group, member);
  return GROUP_ERROR.none;
}

/**
 * Called when the append that marks the group as empty has committed or failed. A failed one is retried, because the
 * stored members would otherwise hold their topics' records until the next election.
 */
export function endEmptying(group: GroupContext, token: number, isCommitted: boolean): void {
  if (group.emptying !== token) return;
  if (isCommitted) group.emptying = undefined;
  else group.deadlines.set(RESUME, group.nowMs + limits.groupAppendPauseMs);
}

function retryEmptying(group: GroupContext): void {
  if (group.emptying === undefined || group.state !== "empty") return;
  // An entry in flight may delete the group, and the retry would then create it again.
  if (group.appends.size > 0) group.deadlines.set(RESUME, group.nowMs + limits.groupAppendPauseMs);
  else group.emptying = storeGroup(group, { kind: "emptied" });
}

/** Handles all deadlines that have passed. */
export function expire(group: GroupContext): void {
  for (;;) {
    const due = group.deadlines.takeDue(group.nowMs);
    if (due === undefined) return;
    if (due.kind === PHASE.kind) {
      endPhase(group);
    } else if (due.kind === RESUME.kind) {
      retryEmptying(group);
    } else if (due.kind === "pending") {
      group.dropPending(due.id);
      completeIfJoined(group);
    } else if (due.kind === "modern") {
      assert(group.modern !== undefined, "a group keeps its protocol while it has members");
      endSession(group, group.modern, due);
    } else {
      // Either the member's session has expired, or it is new and its first JoinGroup has waited for longer than
      // `limits.groupNewMemberMs`.
      removeMember(group, due);
      rebalance(group);
    }
  }
}
