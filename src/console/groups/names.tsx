/** The words for the kinds and states of groups. */
import type { VNode } from "preact";
import type { GroupKind } from "#clients/browser";
import type { Tone } from "../kit/index.ts";

export const KIND_NAMES: Readonly<Record<GroupKind, string>> = {
  consumer: "proglog",
  kafka: "Kafka",
};

/** By Kafka's names of the states. */
const STATES: ReadonlyMap<string, readonly [string, Tone?]> = new Map([
  ["Stable", ["Active", "good"]],
  ["Empty", ["Idle"]],
  ["PreparingRebalance", ["Rebalancing", "warning"]],
  ["CompletingRebalance", ["Rebalancing", "warning"]],
]);

export function GroupState({
  state,
  isBadge,
}: {
  readonly state: string;
  readonly isBadge?: boolean;
}): VNode {
  const [text, tone] = STATES.get(state) ?? [state];
  return (
    <span class={`${isBadge ? "badge" : "row"} with-dot ${tone ?? "muted"}`} title={state}>
      {text}
    </span>
  );
}
