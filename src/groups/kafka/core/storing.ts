import type { GroupContext, Purpose } from "./context.ts";
import { encodeGroupEntry } from "./entry-codec.ts";
import * as limits from "./limits.ts";
import { flushOffsets } from "./offsets.ts";
import { NO_BYTES } from "./stored.ts";

/**
 * Appends an entry with the group's generation, members and assignments. `assignments` defaults to the members' current
 * ones. Returns the append's token, or undefined if the entry would exceed the size limit or the owner's share.
 */
export function storeGroup(
  group: GroupContext,
  purpose: Purpose,
  assignments?: ReadonlyMap<string, Uint8Array>,
): number | undefined {
  const { generation, protocolType, protocol, leader } = group;
  const members = Array.from(group.members, (member) => {
    if (assignments === undefined) return member;
    return { ...member, assignment: assignments.get(member.id) ?? NO_BYTES };
  });
  const stored = { generation, protocolType, protocol, leader, members };
  const { table, shares } = group.host;
  let payload = encodeGroupEntry(group.id, stored);
  const growth = table.growthTo(group.id, payload.length);
  const fits =
    shares.admitsSize(group, payload.length, limits.groupEntryBytesMax) &&
    shares.admits(group, "assignments", growth);
  if (!fits && members.length > 0) return undefined;
  // The entry that marks the group as empty must be stored even if it exceeds a limit. Shrink it by clearing the
  // protocol type, which is the only part of an empty group's state that can be long.
  if (!fits) payload = encodeGroupEntry(group.id, { ...stored, protocolType: "" });
  // Append the queued offset commits before the new assignments. A member that takes over a partition then sees every
  // offset that was accepted before the reassignment.
  flushOffsets(group);
  if (fits) group.reserve(growth);
  return group.append(payload, purpose);
}
