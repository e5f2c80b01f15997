/** Tracks which subject owns a group, and the facts that permission checks for the group rely on. */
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
   * The ids of the topics for which the group has offsets, both in the table and still being appended. May include the
   * ids of deleted topics.
   */
  readonly topicIds: readonly (readonly number[])[];
  /**
   * Access to a group normally depends on the permissions for its topics. If the group has no topics and this is true,
   * the group is reserved for its owner. False for a consumer group without members, so that another client can reuse
   * it.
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

/**
 * Makes the requesting client the group's owner, if the group has no owner, is unused, or should be transferred for
 * quota reasons (see `suggestsTakeover`). The client must be a member, or be joining or committing offsets to a group
 * that has no members.
 */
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
 * Appends an entry that records the group's owner, if the table does not show that owner yet. The entry is placed
 * before the other entries of the current event, so that their bytes count against the right quota from the start.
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
