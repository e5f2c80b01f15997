/** Session timeouts and member removal in modern (KIP-848) groups. */
import type { GroupContext } from "../context.ts";
import { encodeMemberChanges } from "../entry-codec.ts";
import { GROUP_ERROR } from "../error-codes.ts";
import type { Sender } from "../event.ts";
import { NO_BYTES } from "../stored.ts";
import { senderIn } from "./fencing.ts";
import type { ModernGroup, ModernMember } from "./group.ts";
import { outdateTargets } from "./targets.ts";

/** Renews the session, but never beyond the deadline of a pending revocation. */
export function renewSession(group: GroupContext, member: ModernMember): void {
  const { nowMs, host, deadlines } = group;
  member.revokeByMs =
    member.revoking.size === 0
      ? Infinity
      : Math.min(member.revokeByMs, nowMs + member.settings.rebalanceTimeoutMs);
  deadlines.set(member, Math.min(nowMs + host.modernSessionMs, member.revokeByMs));
}

export function endSession(group: GroupContext, modern: ModernGroup, member: ModernMember): void {
  modern.remove(member);
  modern.release(member.assigned);
  modern.release(member.revoking);
  modern.journal.add(encodeMemberChanges([[member.id, NO_BYTES]]));
  group.deadlines.delete(member);
  outdateTargets(group, modern);
}

/** Handles an admin's LeaveGroup, which may identify a static member by instance id alone. Returns the error code. */
export function dismiss(group: GroupContext, modern: ModernGroup, sender: Sender): number {
  const { memberId, instanceId } = sender;
  const named =
    memberId === "" && instanceId !== null ? modern.instances.get(instanceId) : undefined;
  const member = named ?? senderIn(modern, sender);
  if (typeof member === "number") return member;
  endSession(group, modern, member);
  return GROUP_ERROR.none;
}
