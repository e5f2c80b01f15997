/** Appends the journal of a modern group, one entry at a time. */
import { textFieldBytes } from "#base";
import type { GroupReply } from "../action.ts";
import { type GroupContext, RESUME } from "../context.ts";
import { encodeMemberChanges, encodeMembersEntry } from "../entry-codec.ts";
import { GROUP_ERROR } from "../error-codes.ts";
import type { RequestId } from "../event.ts";
import * as limits from "../limits.ts";
import { flushOffsets } from "../offsets.ts";
import { consumerError } from "../replies.ts";
import { NO_BYTES } from "../stored.ts";
import type { ModernGroup, ModernMember } from "./group.ts";
import { encodeMember } from "./member-codec.ts";

/** `previousId` is removed in the same change, so that the table never lacks a static member. */
export function storeMember(
  group: GroupContext,
  { journal }: ModernGroup,
  member: ModernMember,
  previousId: string = member.id,
): void {
  const bytes = encodeMember(member);
  journal.add(encodeMemberChanges(new Map([[previousId, NO_BYTES]]).set(member.id, bytes)));
  group.reserve(Math.max(0, bytes.length - member.storedBytes));
  member.storedBytes = bytes.length;
  member.lastChange = journal.last;
}

/** Whether a member may grow by these bytes. */
export function admitsGrowth(
  group: GroupContext,
  member: ModernMember,
  growth: "members" | "assignments",
  bytes: number,
): boolean {
  const { quota } = group.host;
  return (
    quota.admitsSize(group, member.storedBytes + bytes, limits.groupMemberBytesMax) &&
    quota.admits(group, growth, bytes)
  );
}

/** Responds once the change with this number is committed. */
export function replyAfter(
  group: GroupContext,
  change: number,
  request: RequestId,
  body: GroupReply,
): void {
  if (group.modern?.journal.holds({ change, request, body }) !== true) group.reply(request, body);
}

export function flushMembers(group: GroupContext, { journal }: ModernGroup): void {
  if (journal.bytes === 0 || group.isAppending("members")) return;
  // Flush offsets first, so that a partition's new owner sees all commits accepted before the reassignment.
  flushOffsets(group);
  const changes = journal.oldest(limits.groupEntryBytesMax - textFieldBytes(group.id));
  const payload = encodeMembersEntry(group.id, group.generation, changes);
  group.append(payload, { kind: "members", count: changes.length });
}

/** Handles the outcome of the entry with the oldest `count` changes. */
export function endMembers(
  group: GroupContext,
  modern: ModernGroup,
  count: number,
  isCommitted: boolean,
): void {
  if (isCommitted) {
    for (const { request, body } of modern.journal.commit(count)) group.reply(request, body);
    flushMembers(group, modern);
    return;
  }
  rejectWaiting(group, modern);
  group.deadlines.set(RESUME, group.nowMs + limits.groupAppendPauseMs);
}

/** Rejects the requests that wait for the journal. To a member, this is like a lost response. */
export function rejectWaiting(group: GroupContext, { journal }: ModernGroup): void {
  const errorCode = GROUP_ERROR.notCoordinator;
  for (const { request, body } of journal.takeWaiting()) {
    const isLeave = body.kind === "leave";
    group.reply(request, isLeave ? { ...body, errorCode, members: [] } : consumerError(errorCode));
  }
}
