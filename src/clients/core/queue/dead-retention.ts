/** Applies the option `deadRetention` to a queue's dead-letter topic. */
import {
  deadTopicOf,
  hasCode,
  ProglogError,
  rejected,
  RETENTION_SETTINGS,
  RETENTION_UNFINISHED,
  statesTopicSettings,
  topicDifference,
} from "#base";
import type { TopicInfo } from "#base";
import { topicChangeOf, type TopicRetention } from "../admin/options.ts";
import type { QueueContext, QueuePorts } from "./ports.ts";

type TopicChange = ReturnType<typeof topicChangeOf>;

/** Validates the option. Returns undefined if it sets nothing. */
export function deadRetentionOf(
  { topic, group }: Pick<QueueContext, "topic" | "group">,
  retention: TopicRetention | undefined,
): TopicChange | undefined {
  try {
    const change = topicChangeOf(deadTopicOf({ topic, name: group }), { retention });
    return statesTopicSettings(change) ? change : undefined;
  } catch (error) {
    throw rejected(`deadRetention is invalid: ${ProglogError.from(error).message}`);
  }
}

/** Call it once the queue's group exists: the server then creates the dead-letter topic when a client changes it. */
export async function ensureDeadRetention(
  admin: QueuePorts["admin"],
  wanted: TopicChange,
  mayCreate: boolean,
  signal: AbortSignal | undefined,
): Promise<void> {
  try {
    const existing = await admin.describeTopic(wanted.name, signal).catch((error: unknown) => {
      if (!mayCreate || !hasCode(error, "UNKNOWN_LOG")) throw error;
    });
    if (existing !== undefined) {
      const difference = topicDifference(wanted, existing);
      if (difference === undefined) return;
      if (!mayCreate || !isBlank(existing)) throw rejected(difference);
    }
    await admin.call("SetTopic", wanted, signal);
  } catch (error) {
    if (!hasCode(error, "UNKNOWN_LOG") && !hasCode(error, "PERMISSION_DENIED")) throw error;
    const cause = ProglogError.from(error);
    const message = `deadRetention could not be applied to the topic "${wanted.name}": ${cause.message}`;
    throw new ProglogError(cause.code, message, { cause, details: cause.details });
  }
}

/** Creating and changing the topic are two steps. Another process can be between them, or can have crashed there. */
function isBlank({ settings, partitions }: TopicInfo): boolean {
  const isSet = [...RETENTION_SETTINGS, RETENTION_UNFINISHED].some((name) => name in settings);
  return !isSet && partitions.every(({ next }) => next === 0);
}
