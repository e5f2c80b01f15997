/** The `priority` parameter of appends, which selects the partition in a topic with priorities. */
import {
  hasPriorities,
  invalid,
  isPriority,
  lacksPrioritiesWarning,
  PRIORITY_PARTITIONS,
  PRIORITY_WITH_PARTITION,
  UNKNOWN_PRIORITY_WARNING,
} from "#base";
import type { GatewayContext } from "./context.ts";
import type { HttpExchange } from "./exchange.ts";

/** The partition of a priority, or the reason why the priority is ignored. */
export interface PriorityChoice {
  readonly partition?: number;
  readonly warnings?: readonly string[];
}

/** `named` has the partition numbers that the request also specifies. Throws if one of them differs. */
export async function choosePriority(
  { topics }: GatewayContext,
  exchange: HttpExchange,
  topic: string,
  priority: string,
  named: readonly (number | undefined)[],
): Promise<PriorityChoice> {
  if (!isPriority(priority)) return { warnings: [UNKNOWN_PRIORITY_WARNING] };
  if (!hasPriorities(topics.named(topic))) {
    // This server may not have applied the topic's creation yet.
    await topics.readBarrier(exchange.signal);
    exchange.throwIfRevoked();
    if (!hasPriorities(topics.named(topic))) return { warnings: [lacksPrioritiesWarning(topic)] };
  }
  const partition = PRIORITY_PARTITIONS[priority];
  if (named.some((each = partition) => each !== partition)) throw invalid(PRIORITY_WITH_PARTITION);
  return { partition };
}

/** The `warnings` member of a JSON response with its leading comma, or an empty string. */
export function warningsMember(choice: PriorityChoice | undefined): string {
  return choice?.warnings === undefined ? "" : `,"warnings":${JSON.stringify(choice.warnings)}`;
}
