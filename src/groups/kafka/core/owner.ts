/** Tracks which subject owns a group, and the facts that permission checks for the group rely on. */
import type { GroupContext } from "./context.ts";
import { encodeOwnerEntry } from "./entry-codec.ts";
import type { GroupRequest } from "./event.ts";
import { EPOCH } from "./modern/group.ts";
import { CONSUMER } from "./subscription.ts";

/** Each list keeps its array identity until its content changes. */
export interface GroupUse {
  /** The subject of the group's first member or commit; empty if it is not known. */
  readonly owner: string;
  /** The topics that the group's members subscribe to. */
  readonly subscribed: readonly string[];
  /** The topics in which the group has offsets, including uncommitted ones. Some topics may have been deleted. */
  readonly topicIds: readonly (readonly number[])[];
  /**
   * Whether the group is reserved for its owner even if it has no topics. A stopped consumer group is not: its next
   * member can be another subject with the same topics.
   */
  readonly isTaken: boolean;
}

const NO_TOPICS: readonly string[] = [];

export function useOf(group: GroupContext): GroupUse {
  const { id, owner, members, modern, protocolType, comingTopicIds, host } = group;
  return {
    owner,
    subscribed: protocolType === CONSUMER ? (modern ?? members).subscribers.topics : NO_TOPICS,
    topicIds: [host.table.topicIdsOf(id), comingTopicIds],
    isTaken: group.hasMembers || (protocolType !== CONSUMER && protocolType !== ""),
  };
}

/** Whether the request can add a member or offsets. */
export function canGrowBy(request: GroupRequest): boolean {
  if (request.kind === "consumerHeartbeat") return request.memberEpoch === EPOCH.join;
  return request.kind === "join" || request.kind === "commit";
}

/** Makes the subject of a request the owner, if the request begins to use the group. */
export function claim(group: GroupContext, request: GroupRequest): void {
  const { id, owner, subject, hasMembers, host } = group;
  if (subject === "" || subject === owner || !("memberId" in request)) return;
  const isMember = (group.modern ?? group).members.get(request.memberId) !== undefined;
  const isFirst = !hasMembers && canGrowBy(request);
  const bytes = host.table.bytesOf(id) + group.reserved.bytes;
  const isUnused = bytes === 0 && !hasMembers;
  const isOpen = owner === "" || isUnused || host.quota.suggestsTakeover(group, bytes);
  if (isOpen && (isMember || isFirst)) group.owner = subject;
}

/**
 * Appends the owner if the table does not have it. The entry goes before this event's other entries, so that they count
 * against the owner's quota from the start.
 */
export function storeOwner(group: GroupContext): void {
  const { id, owner, appends, actions, host } = group;
  if (owner === "" || host.table.owner(id) === owner || group.isAppending("owner")) return;
  const isStoring = actions.some(({ kind }) => kind === "append");
  if (!isStoring && host.table.bytesOf(id) === 0) return;
  const token = host.nextToken();
  appends.set(token, { kind: "owner" });
  actions.unshift({ kind: "append", token, payload: encodeOwnerEntry(id, owner) });
}
