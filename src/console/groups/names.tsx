/** The words for the kinds and states of groups. */
import type { VNode } from "preact";
import type { GroupKind } from "#clients/browser";
import { type Column, Notice, type Tone } from "../kit/index.ts";

export const KIND_NAMES: Readonly<Record<GroupKind, string>> = {
  consumer: "proglog",
  kafka: "Kafka",
};

export const KIND_COLUMN: Column<{ readonly kind: GroupKind }> = {
  title: "Clients",
  width: "s",
  cell: ({ kind }) => <span class="muted">{KIND_NAMES[kind]}</span>,
};

/** Says why a list lacks the groups of consumers. */
export function OnlyKafka({ problem }: { readonly problem: string | undefined }): VNode | null {
  if (problem === undefined) return null;
  return <Notice tone="warning">Only the groups of Kafka’s clients are listed: {problem}</Notice>;
}

/** The states but `Paused` have Kafka's names, as on the command line. */
const STATES: ReadonlyMap<string, readonly [meaning: string, tone?: Tone]> = new Map([
  ["Stable", ["The group has members", "good"]],
  ["Paused", ["An operator has paused the group", "warning"]],
  ["Empty", ["The group has no members"]],
  ["PreparingRebalance", ["The group waits for its members to join", "warning"]],
  ["CompletingRebalance", ["The members wait for their partitions", "warning"]],
  ["Assigning", ["The server divides the partitions among the members", "warning"]],
  ["Reconciling", ["Partitions move between the members", "warning"]],
]);

export function GroupState({
  state,
  isBadge,
}: {
  readonly state: string;
  readonly isBadge?: boolean;
}): VNode {
  const [meaning, tone] = STATES.get(state) ?? [];
  return (
    <span class={`${isBadge ? "badge" : "row"} with-dot ${tone ?? "muted"}`} title={meaning}>
      {state}
    </span>
  );
}
