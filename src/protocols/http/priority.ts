/** The `priority` parameter of appends, which selects the partition in a topic with priorities. */
import {
  hasPriorities,
  invalid,
  isPriority,
  lacksPriorities,
  needsPriorities,
  PRIORITY_PARTITIONS,
  PRIORITY_WITH_PARTITION,
  unknownPriority,
} from "#base";
import type { GatewayContext } from "./context.ts";
import type { HttpExchange } from "./exchange.ts";

/**
 * Returns the partition of a priority, or undefined for the normal one in a topic without priorities. `named` has the
 * partition numbers that the request also specifies. Throws if one of them differs.
 */
export async function priorityPartition(
  { topics }: GatewayContext,
  exchange: HttpExchange,
  topic: string,
  priority: string,
  named: readonly (number | undefined)[],
): Promise<number | undefined> {
  if (!isPriority(priority)) throw unknownPriority(priority);
  if (!hasPriorities(topics.named(topic))) {
    // This server may not have applied the topic's creation yet.
    await topics.readBarrier(exchange.signal);
    exchange.throwIfRevoked();
  }
  if (!hasPriorities(topics.named(topic))) {
    if (needsPriorities(priority)) throw lacksPriorities(topic);
    return undefined;
  }
  const partition = PRIORITY_PARTITIONS[priority];
  if (named.some((each = partition) => each !== partition)) throw invalid(PRIORITY_WITH_PARTITION);
  return partition;
}
