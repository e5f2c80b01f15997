import { assert } from "#base";
import { type GroupContext, PHASE } from "./context.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { Member } from "./members.ts";
import { joined, rejectParked } from "./replies.ts";
import { NO_BYTES } from "./stored.ts";
import { storeGroup } from "./storing.ts";

/** Starts a rebalance, or checks whether the current one is complete. */
export function rebalance(group: GroupContext): void {
  if (group.state === "preparing") completeIfJoined(group);
  else prepare(group);
}

function prepare(group: GroupContext): void {
  if (group.state === "completing") dropAssignments(group, GROUP_ERROR.rebalanceInProgress);
  const { initialDelayMs } = group.host;
  const isDelayed = group.state === "empty" && initialDelayMs > 0;
  group.state = "preparing";
  const timeoutMs = group.members.rebalanceTimeoutMs;
  if (isDelayed) {
    group.initial = { leftMs: Math.max(0, timeoutMs - initialDelayMs), isAwaited: false };
  }
  group.deadlines.set(PHASE, group.nowMs + (isDelayed ? initialDelayMs : timeoutMs));
  completeIfJoined(group);
}

/** Discards the members' assignments, and fails all waiting SyncGroup requests with `errorCode`. */
export function dropAssignments(group: GroupContext, errorCode: number): void {
  group.assigning = undefined;
  for (const member of group.members) {
    member.assignment = NO_BYTES;
    if (member.parked?.kind !== "sync") continue;
    rejectParked(group, member, errorCode);
    group.renew(member);
  }
}

/** Ends the join phase of the rebalance if every member has sent JoinGroup and any initial delay is over. */
export function completeIfJoined(group: GroupContext): void {
  const { state, initial, members, pending } = group;
  const isAwaited = initial !== undefined || members.joining < members.size || pending.size > 0;
  if (state === "preparing" && !isAwaited) complete(group);
}

/** Handles the expiry of the current rebalance phase. */
export function endPhase(group: GroupContext): void {
  if (group.state !== "preparing") removeUnsynced(group);
  else if (!waitsLonger(group)) complete(group);
}

/**
 * Members of a new group start one after another. The first rebalance is delayed while more keep arriving, so that each
 * of them does not trigger its own rebalance.
 */
function waitsLonger(group: GroupContext): boolean {
  const { initial } = group;
  if (initial?.isAwaited !== true || initial.leftMs === 0) return false;
  const delayMs = Math.min(group.host.initialDelayMs, initial.leftMs);
  initial.leftMs -= delayMs;
  initial.isAwaited = false;
  group.deadlines.set(PHASE, group.nowMs + delayMs);
  return true;
}

function complete(group: GroupContext): void {
  assert(group.state === "preparing", "only a rebalance in progress can be completed");
  const { members } = group;
  group.initial = undefined;
  // Remove the dynamic members that have not rejoined. A static member that has not rejoined may just be restarting, so
  // it stays until its session expires.
  for (const member of members) {
    if (member.parked === undefined && member.instanceId === null) removeMember(group, member);
  }
  if (members.size === 0) {
    becomeEmpty(group);
    return;
  }
  if (members.joining === 0) {
    group.deadlines.set(PHASE, group.nowMs + members.rebalanceTimeoutMs);
    return;
  }
  if (members.get(group.leader)?.parked === undefined) group.leader = firstJoined(members).id;
  group.generation += 1;
  group.protocol = members.vote();
  group.state = "completing";
  group.deadlines.set(PHASE, group.nowMs + members.rebalanceTimeoutMs);
  for (const member of members) {
    member.isNew = false;
    member.mustSync = true;
    const parked = group.release(member);
    if (parked !== undefined) group.reply(parked.request, joined(group, member));
    group.renew(member);
  }
}

function firstJoined(members: Iterable<Member>): Member {
  const first = [...members].find(({ parked }) => parked !== undefined);
  assert(first !== undefined, "a generation has a member that joined it");
  return first;
}

function becomeEmpty(group: GroupContext): void {
  group.state = "empty";
  group.generation += 1;
  group.protocol = "";
  group.leader = "";
  group.deadlines.delete(PHASE);
  group.emptying = storeGroup(group, { kind: "emptied" });
}

/** Members that did not ask for their assignment in time do not take part in the next generation. */
function removeUnsynced(group: GroupContext): void {
  const late = [...group.members].filter(({ mustSync }) => mustSync);
  for (const member of late) removeMember(group, member);
  if (late.length > 0) rebalance(group);
}

/** Removes a member. The caller starts the next rebalance, which may cover several removals. */
export function removeMember(group: GroupContext, member: Member): void {
  rejectParked(group, member, GROUP_ERROR.unknownMember);
  group.members.remove(member);
  group.deadlines.delete(member);
}
