/** Topic lookups and warnings for the commands that read, write or copy a topic. */
import {
  ALL_PARTITIONS,
  asksForPriorities,
  checkNewTopicSettings,
  DEFAULT_TOPIC,
  hasAppendTimes,
  hasPriorities,
  isInternalTopic,
  PRIORITIES_ENABLED,
  ProglogError,
  recordLimitOf,
  RETENTION_SETTINGS,
  RETENTION_UNFINISHED,
  settingsOfCopy,
  storedSettings,
} from "#base";
import type { TopicInfo, TopicSettings } from "#base";
import type { Client, OffsetsOptions, Topic } from "#clients/node";
import { notice } from "./output/notice.ts";
import { namesInWords } from "./output/words.ts";
import type { Context } from "./run.ts";

/** Everything needed to recreate a topic. */
export interface TopicShape {
  readonly name: string;
  readonly partitions: number;
  readonly settings: TopicSettings;
}

export const DEFAULT_SHAPE: TopicShape = { name: DEFAULT_TOPIC, partitions: 1, settings: {} };

export function shapeOf(topic: TopicInfo): TopicShape {
  return { name: topic.name, partitions: topic.partitions.length, settings: storedSettings(topic) };
}

/** The topic on a server; undefined if it does not exist, or if the client may not use it. */
export async function findTopic(
  client: Client,
  name: string,
  signal: AbortSignal,
): Promise<TopicInfo | undefined> {
  // An exact match sorts before all other names with that prefix, so only the first result matters.
  for await (const topic of client.topics({ prefix: name, signal })) {
    return topic.name === name ? topic : undefined;
  }
  return undefined;
}

/**
 * Like `findTopic`, but first waits for the server to catch up with the leader. If the topic is not found, it throws
 * the server's error, which suggests a similar topic or names the missing permission.
 */
export async function currentTopic(
  client: Client,
  name: string,
  signal: AbortSignal,
): Promise<TopicInfo> {
  await client.topic(name, { partition: 0 }).offsets({ signal });
  return client.describeTopic(name, { signal });
}

/** Like `currentTopic`; undefined if the topic does not exist. */
export function currentTopicIfAny(
  client: Client,
  name: string,
  signal: AbortSignal,
): Promise<TopicInfo | undefined> {
  return currentTopic(client, name, signal).catch((error: unknown) => {
    if (ProglogError.from(error).code !== "UNKNOWN_LOG") throw error;
    return undefined;
  });
}

/** Returns a function that fetches the topic's maximum record size. */
export function recordLimitIn(
  client: Client,
  name: string,
): (signal: AbortSignal) => Promise<number> {
  return async (signal) => {
    const topic =
      name === DEFAULT_TOPIC ? undefined : await currentTopicIfAny(client, name, signal);
    return recordLimitOf(topic?.settings);
  };
}

/** Fetches the partition's end offset with a linearizable read. Returns 0 if the topic does not exist yet. */
export async function endOf(log: Topic, signal: AbortSignal): Promise<number> {
  try {
    return (await log.offsets({ consistency: "linearizable", signal })).next;
  } catch (error) {
    if (ProglogError.from(error).code === "UNKNOWN_LOG") return 0;
    throw error;
  }
}

/** The number of partitions of a topic, including those that were just added. */
export async function partitionCountOf(
  client: Client,
  name: string,
  options: OffsetsOptions,
): Promise<number> {
  if (name === DEFAULT_TOPIC) return 1;
  return (await client.topic(name, { partition: ALL_PARTITIONS }).offsets(options)).length;
}

export function isPrioritized({ settings, partitions }: TopicShape): boolean {
  return hasPriorities({ settings, partitionCount: partitions });
}

/** Warns that only `default` is copied, in case the user expects a copy of all topics. */
export async function noticeOfOtherTopics(
  context: Context,
  client: Client,
  remedy: string,
): Promise<void> {
  const others: TopicInfo[] = [];
  try {
    for await (const topic of client.topics({ signal: context.signal })) others.push(topic);
  } catch {
    // The notice is optional, and the copy reports any error that affects it too.
  }
  noticeOfDefault(context, others, remedy);
}

export function noticeOfDefault(
  context: Context,
  others: readonly Pick<TopicShape, "name" | "settings">[],
  remedy: string,
): void {
  const names = others.filter((each) => !isInternalTopic(each)).map(({ name }) => name);
  if (names.length === 0) return;
  notice(context, `copying only the default topic, not ${namesInWords(names)}: ${remedy}`);
}

/**
 * Returns the name, partition count and settings for creating a copy of a topic. Compaction is enabled on the copy only
 * if it is enabled on the original. Stored settings that are invalid for a new topic are dropped, because they would make
 * the creation fail.
 */
export function creatable(context: Context, original: TopicShape): TopicShape {
  const { name, partitions } = original;
  const settings = settingsOfCopy(original.settings);
  const accepted = Object.entries(settings).filter(([key]) => {
    // The original may have this setting without being prioritized.
    if (key === PRIORITIES_ENABLED && asksForPriorities(settings)) return isPrioritized(original);
    const others = Object.entries(settings).filter(([other]) => other !== key);
    try {
      checkNewTopicSettings(settings, Object.fromEntries(others));
      return true;
    } catch (error) {
      notice(
        context,
        `one of the settings of ${name} cannot be copied: ${ProglogError.from(error).message}`,
      );
      return false;
    }
  });
  return { name, partitions, settings: Object.fromEntries(accepted) };
}

/** Creates a topic without the server's default retention, so that it keeps the same records as the original. */
export async function createCopy(
  client: Client,
  { name, partitions, settings }: TopicShape,
  signal: AbortSignal,
): Promise<void> {
  await client.createTopic(name, { partitions, settings, signal });
  const stored = (await currentTopic(client, name, signal)).settings;
  const added = [...RETENTION_SETTINGS, RETENTION_UNFINISHED].filter(
    (limit) => limit in stored && !(limit in settings),
  );
  if (added.length === 0) return;
  await client.changeTopic(name, {
    settings: Object.fromEntries(added.map((limit) => [limit, ""])),
    signal,
  });
}

/** Warns if an existing target's settings differ from the original's, because copying does not change them. */
export function noticeOfSettings(context: Context, original: TopicShape, copy: TopicShape): void {
  const wanted = settingsOfCopy(original.settings);
  const present = settingsOfCopy(copy.settings);
  const names = new Set([...Object.keys(wanted), ...Object.keys(present)]);
  const others = [...names].filter((name) => wanted[name] !== present[name]);
  if (others.length === 0) return;
  const text = `the target ${copy.name} will keep its own settings; these settings differ from the source topic's: ${others.sort().join(", ")}`;
  notice(context, text);
}

/** Warns if the target of a copy uses `LogAppendTime`, which replaces the timestamps of the copied records. */
export function noticeOfAppendTimes(
  context: Context,
  { name, settings }: Pick<TopicShape, "name" | "settings">,
): void {
  if (!hasAppendTimes(settings)) return;
  const text = `the target ${name} has message.timestamp.type=LogAppendTime, so records will get new timestamps when copied: change it to CreateTime to preserve the original timestamps`;
  notice(context, text);
}
