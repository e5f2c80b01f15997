import type { GroupContext, GroupState } from "./context.ts";
import { subscriptionOf } from "./replies.ts";
import { NO_BYTES } from "./stored.ts";

/** Kafka's names of the states. */
const STATE_NAME: Readonly<Record<GroupState, string>> = {
  empty: "Empty",
  preparing: "PreparingRebalance",
  completing: "CompletingRebalance",
  stable: "Stable",
};

/** A group as DescribeGroups returns it. */
export interface GroupDescription {
  readonly groupId: string;
  readonly groupState: string;
  readonly protocolType: string;
  /** The chosen protocol; empty unless the group is stable. */
  readonly protocolData: string;
  readonly members: readonly {
    readonly memberId: string;
    readonly groupInstanceId: string | null;
    readonly clientId: string;
    readonly clientHost: string;
    /** Its subscription; empty unless the group is stable. */
    readonly memberMetadata: Uint8Array;
    /** Its last assignment. */
    readonly memberAssignment: Uint8Array;
  }[];
}

export function describe(group: GroupContext): GroupDescription {
  const isStable = group.state === "stable";
  return {
    groupId: group.id,
    groupState: STATE_NAME[group.state],
    protocolType: group.protocolType,
    protocolData: isStable ? group.protocol : "",
    members: Array.from(group.members, (member) => ({
      memberId: member.id,
      groupInstanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      memberMetadata: isStable ? subscriptionOf(group, member) : NO_BYTES,
      memberAssignment: member.assignment,
    })),
  };
}
