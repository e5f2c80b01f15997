import { isInternalName } from "#base";
import type { ClientPermissions, TopicLookup } from "#base";
import type { CallAccess } from "./call-access.ts";
import { OPERATIONS } from "./permissions.ts";
import type { Operation } from "./permissions.ts";

/** Reports a client's permissions, using the same checks as the operations themselves. Logs no denials. */
export function permissionsOf(
  access: CallAccess | undefined,
  names: readonly string[],
  topics: TopicLookup,
): ClientPermissions {
  const accessTo = (operation: Operation): CallAccess | undefined =>
    access?.withPermission(OPERATIONS[operation]);
  const may = (operation: Operation, topic: string): boolean =>
    accessTo(operation)?.allows(topic) ?? true;
  return {
    subject: access?.caller.subject ?? "",
    monitor: accessTo("monitor")?.allowsSomething ?? true,
    createTopics: accessTo("administerTopic")?.allowsSomething ?? true,
    topics: names.map((topic) => ({
      topic,
      produce: may("produce", topic) && !isInternalName(topic, topics),
      consume: may("consume", topic),
      administer: may("administerTopic", topic),
      changeGroups: may("changeGroup", topic),
    })),
  };
}
