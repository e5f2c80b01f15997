/** Display names for group kinds and states. */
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

/** Explains why worker groups are missing from a list. */
export function OnlyKafka({ problem }: { readonly problem: string | undefined }): VNode | null {
  if (problem === undefined) return null;
  return <Notice tone="warning">Only Kafka consumer groups are listed: {problem}</Notice>;
}

/** All states except `Paused`, `Degraded` and `Lagging` have Kafka's names, as on the command line. */
const STATES: ReadonlyMap<string, readonly [meaning: string, tone?: Tone]> = new Map([
  ["Stable", ["The group has members", "good"]],
  ["Degraded", ["The group has workers, but some records are stuck", "warning"]],
  ["Lagging", ["The group has members, but its lag keeps growing", "warning"]],
  ["Paused", ["An operator has paused the group", "warning"]],
  ["Empty", ["The group has no members"]],
  ["PreparingRebalance", ["Waiting for members to join", "warning"]],
  ["CompletingRebalance", ["Members are waiting for their assignments", "warning"]],
  ["Assigning", ["The server is assigning partitions", "warning"]],
  ["Reconciling", ["Partitions are moving between members", "warning"]],
]);

export function GroupState({
  state,
  isPaused,
  isStuck,
  isLagging,
  isBadge,
}: {
  readonly state: string;
  readonly isPaused: boolean;
  readonly isStuck: boolean;
  readonly isLagging: boolean;
  readonly isBadge?: boolean;
}): VNode {
  const running = isStuck ? "Degraded" : isLagging ? "Lagging" : state;
  const shown = isPaused ? "Paused" : state === "Stable" ? running : state;
  const [meaning, tone] = STATES.get(shown) ?? [];
  return (
    <span class={`${isBadge ? "badge" : "row"} with-dot ${tone ?? "muted"}`} title={meaning}>
      {shown}
    </span>
  );
}
