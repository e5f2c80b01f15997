import { principalOf, withPrincipal } from "#base";
import type { Sharer } from "#base";

/**
 * Returns the name under which a read waits for memory. For anonymous clients, the topic takes the place of the
 * principal. A replay of one topic therefore cannot delay the readers of others, however many connections it uses.
 */
export function readQueueOf(sender: Sharer, { topicId }: { readonly topicId: number }): Sharer {
  return principalOf(sender) === "" ? withPrincipal(sender, `topic ${topicId}`) : sender;
}
