import type { GroupContext, Purpose } from "./context.ts";
import { encodeGroupEntry } from "./entry-codec.ts";
import * as limits from "./limits.ts";
import { flushOffsets } from "./offsets.ts";
import { NO_BYTES } from "./stored.ts";

/**
 * Appends the result of a rebalance, with the given assignments or else the current ones. Returns the token, or
 * undefined if the entry exceeds the size limit or the owner's quota.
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
  const { table, quota } = group.host;
  let payload = encodeGroupEntry(group.id, stored);
  const growth = table.growthTo(group.id, payload.length);
  const fits =
    quota.admitsSize(group, payload.length, limits.groupEntryBytesMax) &&
    quota.admits(group, "assignments", growth);
  if (!fits && members.length > 0) return undefined;
  // The departure of the last member must be stored. Only the protocol type can be long then, so it is dropped.
  if (!fits) payload = encodeGroupEntry(group.id, { ...stored, protocolType: "" });
  // Flush offsets first, so that a partition's new owner sees all commits accepted before the reassignment.
  flushOffsets(group);
  if (fits) group.reserve(growth);
  return group.append(payload, purpose);
}
