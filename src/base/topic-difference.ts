import { storedSettings } from "./compaction/settings.ts";
import type { TopicInfo } from "./gen/messages.ts";
import { printable } from "./printable.ts";
import { asksForPriorities } from "./priorities.ts";
import { keepsUnfinished } from "./retention.ts";
import type { TopicSettings } from "./topic.ts";
import { EFFECTIVE_SETTINGS, ERASED_RECORDS, retentionOf, skipsErased } from "./topic-settings.ts";

/** The most differences that one warning lists, and the most characters of each name and value. */
const DIFFERENCES_MAX = 10;
const SHOWN_CHARS_MAX = 100;

interface RequestedTopic {
  /** 0 or undefined if the request has no partition count. */
  readonly partitions: number | undefined;
  readonly settings: TopicSettings;
}

/** Whether a request to create a topic states anything in which an existing topic could differ. */
export function statesTopicSettings({ partitions = 0, settings }: RequestedTopic): boolean {
  return partitions > 0 || Object.keys(settings).length > 0;
}

/** Says how `topic` differs from a request to create it. Undefined if the topic has what was requested. */
export function topicDifference(
  { partitions = 0, settings }: RequestedTopic,
  topic: TopicInfo,
): string | undefined {
  const present = storedSettings(topic);
  const differences = Object.keys(settings).flatMap((name) => {
    const actual = valueInForce(present, name);
    const requested = valueInForce(settings, name);
    if (actual === requested) return [];
    return [`${shown(name)} is ${shown(actual)} instead of ${shown(requested)}`];
  });
  const count = topic.partitions.length;
  if (partitions > 0 && partitions !== count) {
    differences.push(`the partition count is ${count} instead of ${partitions}`);
  }
  if (differences.length === 0) return undefined;
  const more = differences.splice(DIFFERENCES_MAX).length;
  if (more > 0) differences.push(`and ${more} more`);
  const isFixed = asksForPriorities(settings) && !asksForPriorities(present);
  const remedy = isFixed
    ? "Only a new topic can get priorities"
    : "To change it, use changeTopic() or proglog topic set";
  return `the topic "${topic.name}" already exists and was not changed: ${differences.join(", ")}. ${remedy}`;
}

/** Whether the topic's retention deletes records that a topic with the requested settings would keep. */
export function deletesMore({ settings }: RequestedTopic, topic: TopicInfo): boolean {
  const present = storedSettings(topic);
  const requested = { ...present, ...settings };
  const lacksKeep = keepsUnfinished(requested) && !keepsUnfinished(present);
  return (["retentionMs", "retentionBytes"] as const).some((name) => {
    const limit = retentionOf(present)[name];
    const wanted = retentionOf(requested)[name];
    return limit >= 0 && (lacksKeep || wanted < 0 || wanted > limit);
  });
}

/** A setting's value or default, in a spelling that is equal for equivalent values. */
function valueInForce(settings: TopicSettings, name: string): string {
  if (name === ERASED_RECORDS) return skipsErased(settings) ? "skip" : "empty";
  const value = Object.hasOwn(settings, name) ? settings[name] : undefined;
  if (!Object.hasOwn(EFFECTIVE_SETTINGS, name)) return value ?? "";
  const { type, parse, fallback } = EFFECTIVE_SETTINGS[name as keyof typeof EFFECTIVE_SETTINGS];
  const parsed = value === undefined ? fallback : (parse(value) ?? (value || fallback));
  return type === "list" ? parsed.split(",").sort().join(",") : parsed;
}

function shown(text: string): string {
  return printable(text.slice(0, SHOWN_CHARS_MAX)) || "empty";
}
