/** Decides which forwarded commands depend on the leader to apply the lines that deny `administer` for a topic. */
import { METHODS } from "#api/methods";
import type { LeaderMethodName } from "#api/methods";
import { deadTopicOf, GROUPS_TOPIC, SCHEMAS_TOPIC, WORKER_TOPICS } from "#base";
import { OPERATIONS } from "#server/service";
import type { CallAccess } from "#server/service";
import { partitionOf } from "./request-fields.ts";
import type { CommonFields } from "./request-fields.ts";

type Request = CommonFields & { readonly group?: string; readonly to?: unknown };

/** Whether the command changes groups, all schemas or a transaction, whose topics only the leader knows. */
export function changesUnnamedTopics(name: LeaderMethodName, request: Request): boolean {
  if (name === "DeleteTopic") {
    return [GROUPS_TOPIC, ...WORKER_TOPICS, SCHEMAS_TOPIC].includes(request.name ?? "");
  }
  return name === "AbortTransaction" || (METHODS[name].scope === "groups" && METHODS[name].changes);
}

/** Whether a deny line may forbid the command, so that the leader needs the client's identity. */
export function needsDenyLines(
  name: LeaderMethodName,
  request: Request,
  access: CallAccess,
): boolean {
  const changesJob = name === "CancelJob" || name === "CancelJobs" || name === "RetryJob";
  if (!changesJob && !changesUnnamedTopics(name, request)) return false;
  const topic = changesJob ? partitionOf(request).topic : request.topic;
  if (!topic) return access.isRestrictedAdministrator;
  // A reset can add its topic to a Kafka group, which changes the whole group.
  const mayAddTopic = name === "ResetGroup" && request.to !== undefined && request.to !== "none";
  if (mayAddTopic && access.isRestrictedAdministrator) return true;
  const changing = access.withPermission(OPERATIONS.changeGroup);
  const affected = [topic, deadTopicOf({ name: request.group ?? "", topic })];
  return changing.isGroupOperator && !affected.every((each) => changing.allows(each));
}
