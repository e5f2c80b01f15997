import { equalBytes } from "#base";
import type { GroupContext, Replacement } from "./context.ts";
import { GROUP_ERROR } from "./error-codes.ts";
import type { JoinEvent } from "./event.ts";
import * as limits from "./limits.ts";
import { type Member, memberBytes } from "./members.ts";
import { rebalance } from "./rebalance.ts";
import { joined, joinError, rejectParked, rejoined } from "./replies.ts";
import { NO_BYTES } from "./stored.ts";
import type { GroupProtocol } from "./stored.ts";
import { storeGroup } from "./storing.ts";

/** The first JoinGroup version in which a new member must obtain a member id, and then join again with it (KIP-394). */
const ID_REQUIRED_SINCE = 4;
/**
 * How many characters of the client id are copied into a generated member id. A client id can have 32,767 characters.
 * Truncating it is safe, because the UUID that follows makes the member id unique.
 */
const ID_PREFIX_CHARS_MAX = 200;

/** JoinGroup. */
export function join(group: GroupContext, event: JoinEvent): void {
  const errorCode = rejectionOfJoin(group, event);
  if (errorCode !== undefined) rejectJoin(group, event, errorCode);
  else if (event.memberId === "") joinWithoutId(group, event);
  else joinWithId(group, event);
}

function rejectJoin(group: GroupContext, event: JoinEvent, errorCode: number): void {
  group.reply(event.request, joinError(errorCode, event.version, event.memberId));
}

function rejectionOfJoin(group: GroupContext, event: JoinEvent): number | undefined {
  const { sessionTimeoutMs, memberId, protocolType, protocols } = event;
  const { groupNameCharsMax } = limits;
  const { sessionMs } = group.host;
  if (sessionTimeoutMs < sessionMs.min || sessionTimeoutMs > sessionMs.max) {
    return GROUP_ERROR.invalidSessionTimeout;
  }
  // A group can switch between the classic and modern protocols only while it has no members.
  if (group.modern !== undefined && group.hasMembers) return GROUP_ERROR.inconsistentProtocol;
  if (group.hasJournal) return GROUP_ERROR.coordinatorLoading;
  if (memberId !== "" && !group.isKnown) return GROUP_ERROR.unknownMember;
  const names = [event.instanceId ?? "", protocolType, ...protocols.map(({ name }) => name)];
  if (names.some(({ length }) => length > groupNameCharsMax)) return GROUP_ERROR.invalidRequest;
  if (isFull(group, event)) return GROUP_ERROR.groupFull;
  if (protocolType === "" || protocols.length === 0) return GROUP_ERROR.inconsistentProtocol;
  const { members } = group;
  const isConsistent = protocolType === group.protocolType && members.shareOneOf(protocols);
  return members.size === 0 || isConsistent ? undefined : GROUP_ERROR.inconsistentProtocol;
}

/** Whether accepting this JoinGroup would exceed the group's member limit, its size limit, or its owner's share. */
function isFull(group: GroupContext, event: JoinEvent): boolean {
  const { members, pending } = group;
  const { shares } = group.host;
  const { memberId, instanceId } = event;
  const knownId = memberId === "" && instanceId !== null ? members.idOf(instanceId) : memberId;
  const known = members.get(knownId ?? "");
  const isNew = known === undefined && !pending.has(memberId);
  const count = members.size + pending.size + 1;
  if (isNew && !shares.admitsSize(group, count, limits.groupMembersMax)) return true;
  const bytes = memberBytes(event) - (known === undefined ? 0 : memberBytes(known));
  const allBytes = members.bytes + bytes;
  if (bytes > 0 && !shares.admitsSize(group, allBytes, limits.groupEntryBytesMax)) return true;
  return !shares.admits(group, "members", bytes);
}

function joinWithoutId(group: GroupContext, event: JoinEvent): void {
  const { instanceId, clientId, uuid, version, request } = event;
  const id = `${instanceId ?? clientId.slice(0, ID_PREFIX_CHARS_MAX)}-${uuid}`;
  const previousId = instanceId === null ? undefined : group.members.idOf(instanceId);
  const previous = previousId === undefined ? undefined : group.members.get(previousId);
  if (previous !== undefined) {
    replace(group, previous, id, event);
  } else if (instanceId === null && version >= ID_REQUIRED_SINCE) {
    // Only hand out the id for now; the client must send a second JoinGroup with it (KIP-394). If the member were added
    // immediately and the response were lost, the client's retry would leave an orphaned member in the group.
    const pending = { kind: "pending", id } as const;
    group.isKnown = true;
    group.pending.set(id, pending);
    group.deadlines.set(pending, group.nowMs + event.sessionTimeoutMs);
    group.reply(request, joinError(GROUP_ERROR.memberIdRequired, version, id));
  } else {
    add(group, id, event);
  }
}

function joinWithId(group: GroupContext, event: JoinEvent): void {
  const { memberId, instanceId } = event;
  if (instanceId === null && group.dropPending(memberId)) {
    add(group, memberId, event);
    return;
  }
  const member = group.senderOf(event);
  if (typeof member === "number") rejectJoin(group, event, member);
  else joinAgain(group, member, event);
}

function add(group: GroupContext, id: string, event: JoinEvent): void {
  const member: Member = {
    kind: "member",
    id,
    instanceId: event.instanceId,
    clientId: event.clientId,
    clientHost: event.clientHost,
    ...settingsOf(event),
    assignment: NO_BYTES,
    isNew: true,
    mustSync: false,
    parked: { kind: "join", request: event.request, version: event.version },
  };
  group.isKnown = true;
  if (group.members.size === 0) {
    group.modern = undefined;
    group.leader = id;
    group.protocolType = event.protocolType;
  }
  group.members.add(member);
  group.deadlines.set(member, group.nowMs + limits.groupNewMemberMs);
  if (group.initial !== undefined) group.initial.isAwaited = true;
  rebalance(group);
}

/**
 * Handles a JoinGroup from an existing member, which is either joining a rebalance or retrying after a lost response.
 */
function joinAgain(group: GroupContext, member: Member, event: JoinEvent): void {
  const { state, leader } = group;
  const isSame = equalProtocols(member.protocols, event.protocols);
  // A member that rejoins with unchanged protocols can be sent the current generation again, without a rebalance. The
  // exception is the leader of a stable group: it rejoins when it has seen a topic change and wants to reassign.
  const isPresent = state === "completing" || (state === "stable" && leader !== member.id);
  if (isPresent && isSame) {
    group.reply(event.request, joined(group, member));
    group.renew(member);
    return;
  }
  update(group, member, event);
  rebalance(group);
}

function update(group: GroupContext, member: Member, event: JoinEvent): void {
  rejectParked(group, member, GROUP_ERROR.unknownMember);
  group.members.update(member, () => Object.assign(member, settingsOf(event)));
  group.park(member, { kind: "join", request: event.request, version: event.version });
}

/**
 * Handles the restart of a static member (KIP-345). The member keeps its assignment under a new member id, and requests
 * with the previous id are rejected from now on.
 */
function replace(group: GroupContext, previous: Member, id: string, event: JoinEvent): void {
  rejectParked(group, previous, GROUP_ERROR.fencedInstance);
  group.members.remove(previous);
  group.deadlines.delete(previous);
  const { clientId, clientHost, request, version } = event;
  const member: Member = { ...previous, id, clientId, clientHost, ...settingsOf(event) };
  member.parked = { kind: "join", request, version };
  group.members.add(member);
  if (group.leader === previous.id) group.leader = id;
  if (member.isNew) group.deadlines.set(member, group.nowMs + limits.groupNewMemberMs);
  if (group.state === "stable" && group.members.vote() === group.protocol) {
    group.replacements.push({ member, previousId: previous.id, request });
    storeReplacements(group);
  } else {
    rebalance(group);
  }
}

/**
 * Stores the new ids of restarted static members. Each such entry contains the whole group, so only one is in flight at
 * a time, and members that restart in the meantime are batched into the next one.
 */
function storeReplacements(group: GroupContext): void {
  if (group.isAppending("replacements")) return;
  const replacements = group.replacements.splice(0);
  // If a rebalance has started in the meantime, these members get their JoinGroup responses as part of that rebalance.
  if (replacements.length === 0 || group.state !== "stable") return;
  if (storeGroup(group, { kind: "replacements", replacements }) === undefined) rebalance(group);
}

/**
 * Called when the append that stores the new ids of restarted static members has committed or failed. Responds to their
 * JoinGroup requests, and then stores the ids of members that have restarted in the meantime.
 */
export function endReplacements(
  group: GroupContext,
  replacements: readonly Replacement[],
  isCommitted: boolean,
): void {
  for (const replacement of replacements) endReplacement(group, replacement, isCommitted);
  storeReplacements(group);
}

function endReplacement(
  group: GroupContext,
  { member, previousId, request }: Replacement,
  isCommitted: boolean,
): void {
  const { parked } = member;
  const isWaiting = parked?.kind === "join" && parked.request === request;
  if (!isWaiting || group.state !== "stable") return;
  if (isCommitted) {
    group.release(member);
    group.reply(request, rejoined(group, member, previousId, parked.version));
  } else {
    rejectParked(group, member, GROUP_ERROR.notCoordinator);
  }
  group.renew(member);
}

type Settings = Pick<Member, "sessionTimeoutMs" | "rebalanceTimeoutMs" | "protocols">;

function settingsOf({ sessionTimeoutMs, rebalanceTimeoutMs, protocols }: JoinEvent): Settings {
  const askedMs = rebalanceTimeoutMs < 0 ? sessionTimeoutMs : rebalanceTimeoutMs;
  return {
    sessionTimeoutMs,
    rebalanceTimeoutMs: Math.max(limits.rebalanceTimeoutMsMin, askedMs),
    protocols,
  };
}

function equalProtocols(a: readonly GroupProtocol[], b: readonly GroupProtocol[]): boolean {
  return (
    a.length === b.length &&
    a.every(({ name, metadata }, at) => {
      const other = b[at];
      return name === other?.name && equalBytes(metadata, other.metadata);
    })
  );
}
