/** Tracks which authenticated client owns a group. Also provides the group's owner and topics for permission checks. */
import type { GroupContext } from "./context.ts";
import { encodeOwnerEntry } from "./entry-codec.ts";
import type { GroupRequest } from "./event.ts";
import { EPOCH } from "./modern/group.ts";
import { CONSUMER } from "./subscription.ts";

/**
 * The information needed to decide whether a client may use a group. Each topic list remains the same array until its
 * content changes, because permission decisions are cached by array identity.
 */
export interface GroupUse {
  /** The principal that owns the group, normally the first to join it or commit offsets. Empty if unknown. */
  readonly owner: string;
  /** The topics that the group's members subscribe to. */
  readonly subscribed: readonly string[];
  /**
   * The ids of the topics for which the group has offsets, both in the table and still being appended, and of those
   * whose records it holds after its members have left. May include the ids of deleted topics.
   */
  readonly topicIds: readonly (readonly number[])[];
  /**
   * Whether only the owner may use the group while the group has no topics. (If it has topics, the permissions for
   * those topics decide.) False for a consumer group without members, so that another client can reuse the group.
   */
  readonly isTaken: boolean;
}

const NO_TOPICS: readonly string[] = [];

export function useOf(group: GroupContext): GroupUse {
  const { id, owner, members, modern, protocolType, comingTopicIds, host } = group;
  return {
    owner,
    subscribed: protocolType === CONSUMER ? (modern ?? members).subscribers.topics : NO_TOPICS,
    topicIds: [host.table.topicIdsOf(id), comingTopicIds, host.table.vacatedTopicIdsOf(id)],
    isTaken: group.hasMembers || (protocolType !== CONSUMER && protocolType !== ""),
  };
}

/** Whether the request can add a member or offsets. */
export function canGrowBy(request: GroupRequest): boolean {
  if (request.kind === "consumerHeartbeat") return request.memberEpoch === EPOCH.join;
  return request.kind === "join" || request.kind === "commit";
}

/**
 * Makes the requesting client the group's owner if two conditions hold. First, the group has no owner, is unused, or
 * should be transferred because of its owner's usage (see `suggestsTakeover`). Second, the client is a member of the
 * group. If the group has no members, a request to join or to commit offsets is enough.
 */
export function claim(group: GroupContext, request: GroupRequest): void {
  const { id, owner, subject, hasMembers, host } = group;
  if (subject === "" || subject === owner || !("memberId" in request)) return;
  const isMember = (group.modern ?? group).members.get(request.memberId) !== undefined;
  const isFirst = !hasMembers && canGrowBy(request);
  const bytes = host.table.bytesOf(id) + group.reserved.bytes;
  const isUnused = bytes === 0 && !hasMembers;
  const isOpen = owner === "" || isUnused || host.shares.suggestsTakeover(group, bytes);
  if (isOpen && (isMember || isFirst)) group.owner = subject;
}

/**
 * Appends an entry that records the group's owner, if the table does not show that owner yet. The entry is placed
 * before the other entries of the current event, so that their bytes count against the right share from the start.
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
