import type { GroupContext, GroupState } from "./context.ts";
import { isReconciled, type ModernGroup } from "./modern/group.ts";
import type { MemberSettings } from "./modern/member-codec.ts";
import { byTopic, type TopicPartitions } from "./modern/partitions.ts";
import { isAssigning } from "./modern/targets.ts";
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
  /**
   * Set for a modern (KIP-848) group. Its members' metadata and assignments are empty here: see `ModernDescription`.
   */
  readonly isModern?: true;
  /** The chosen protocol; empty unless the group is stable. */
  readonly protocolData: string;
  readonly members: readonly {
    readonly memberId: string;
    readonly groupInstanceId: string | null;
    readonly clientId: string;
    readonly clientHost: string;
    /** The member's subscription; empty unless the group is stable. */
    readonly memberMetadata: Uint8Array;
    /** The member's last assignment. */
    readonly memberAssignment: Uint8Array;
  }[];
}

export function describe(group: GroupContext): GroupDescription {
  if (group.modern !== undefined) return summarize(group, group.modern);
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

function summarize(group: GroupContext, modern: ModernGroup): GroupDescription {
  return {
    groupId: group.id,
    groupState: stateOf(modern, group.generation),
    protocolType: group.protocolType,
    isModern: true,
    protocolData: "",
    members: Array.from(modern.members.values(), ({ id, settings }) => ({
      memberId: id,
      groupInstanceId: settings.instanceId,
      clientId: settings.clientId,
      clientHost: settings.clientHost,
      memberMetadata: NO_BYTES,
      memberAssignment: NO_BYTES,
    })),
  };
}

/** A group as ConsumerGroupDescribe returns it. */
export interface ModernDescription {
  readonly groupState: string;
  readonly groupEpoch: number;
  readonly assignorName: string;
  readonly members: readonly (MemberSettings & {
    readonly memberId: string;
    readonly memberEpoch: number;
    readonly assigned: readonly TopicPartitions[];
    readonly target: readonly TopicPartitions[];
  })[];
}

export function describeModern(
  { generation }: GroupContext,
  modern: ModernGroup,
): ModernDescription {
  return {
    groupState: stateOf(modern, generation),
    groupEpoch: generation,
    assignorName: modern.assignor,
    members: Array.from(modern.members.values(), (member) => ({
      memberId: member.id,
      memberEpoch: member.epoch,
      assigned: byTopic(member.assigned.keys()),
      target: byTopic(member.target),
      ...member.settings,
    })),
  };
}

function stateOf(modern: ModernGroup, epoch: number): string {
  if (modern.members.size === 0) return STATE_NAME.empty;
  if (isAssigning(modern) || modern.isTooLarge) return "Assigning";
  const isStable = [...modern.members.values()].every((member) => isReconciled(member, epoch));
  return isStable ? STATE_NAME.stable : "Reconciling";
}
